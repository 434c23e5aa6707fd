//! Listening sockets of a node.

use std::{collections::BTreeSet, fmt, io, net::SocketAddr};

use tokio::net::{TcpListener, TcpSocket, lookup_host};

use super::options::Settings;
use crate::{
    config::{Config, ConfigError},
    lifecycle::StartError,
};

/// Maximum number of connections that wait to be accepted. The system may allow fewer.
const BACKLOG: u32 = 4_096;

/// The listening sockets of a node. They are bound before the data directory is opened, so that a port in
/// use is reported before any data is written.
#[derive(Debug)]
pub struct Listeners {
    /// For peers.
    pub peer: TcpListener,
    /// For clients.
    pub client: TcpListener,
    /// For probes and metrics, if they have a port of their own.
    pub metrics: Option<TcpListener>,
}

/// The addresses that a node listens on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// For peers.
    pub peer: SocketAddr,
    /// For clients.
    pub client: SocketAddr,
    /// For probes and metrics, if they have a port of their own.
    pub metrics: Option<SocketAddr>,
}

impl Listeners {
    /// Binds the configured addresses. Port 0 selects any free port.
    pub async fn bind(config: &Config) -> Result<Listeners, StartError> {
        Listeners::bind_naming(config, "").await
    }

    /// Does the same. A remedy names the flags with this suffix.
    pub(super) async fn bind_naming(
        config: &Config,
        suffix: &str,
    ) -> Result<Listeners, StartError> {
        let flag = |purpose| format!("--listen-{purpose}{suffix}");
        let metrics = match &config.listen.metrics {
            Some(address) => Some(bind("metrics", address.clone(), &flag("metrics")).await?),
            None => None,
        };
        Ok(Listeners {
            peer: bind("peers", config.listen_peer(), &flag("peer")).await?,
            client: bind("clients", config.listen_client(), &flag("client")).await?,
            metrics,
        })
    }

    /// The addresses of the sockets.
    pub fn addresses(&self) -> Addresses {
        let address = |listener: &TcpListener| {
            listener
                .local_addr()
                .expect("a bound socket has an address")
        };
        Addresses {
            peer: address(&self.peer),
            client: address(&self.client),
            metrics: self.metrics.as_ref().map(address),
        }
    }
}

/// The sockets that serve the same as one of [`Listeners`], and those for HTTP alone and for Redis clients.
#[derive(Debug, Default)]
pub(super) struct FurtherListeners {
    /// For clients.
    pub clients: Vec<TcpListener>,
    /// For probes, metrics and etcd's JSON API alone.
    pub http: Vec<TcpListener>,
    /// For peers.
    pub peers: Vec<TcpListener>,
    /// For probes and metrics.
    pub metrics: Vec<TcpListener>,
    /// For Redis clients.
    pub resp: Option<TcpListener>,
}

/// An address that one of the lists of [`FurtherListeners`] must have.
struct FurtherSocket {
    purpose: &'static str,
    flag: &'static str,
    address: String,
    listeners: ListenersOf,
}

/// Selects one of the lists.
type ListenersOf = fn(&mut FurtherListeners) -> &mut Vec<TcpListener>;

/// Returns all listen URLs but the first of each list, in their order, and the address for HTTP that release 0.1 had.
fn further_sockets(config: &Config, settings: &Settings) -> Vec<FurtherSocket> {
    let mut sockets = Vec::new();
    let mut add = |purpose, flag, addresses: Vec<String>, listeners: ListenersOf| {
        sockets.extend(addresses.into_iter().map(|address| FurtherSocket {
            purpose,
            flag,
            address,
            listeners,
        }));
    };
    let [clients, peers, metrics] = (settings.startup.addresses())
        .map(|urls| urls.into_iter().skip(1).map(|url| url.address).collect());
    add("clients", "--listen-client-urls", clients, |it| {
        &mut it.clients
    });
    add("peers", "--listen-peer-urls", peers, |it| &mut it.peers);
    add("metrics", "--listen-metrics-urls", metrics, |it| {
        &mut it.metrics
    });
    let http = settings.startup.http_addresses().into_iter();
    let http = http.map(|url| url.address).collect();
    add("HTTP clients", "--listen-client-http-urls", http, |it| {
        &mut it.http
    });
    if config.listen_http() != config.listen_client() {
        let former = vec![config.listen_http()];
        add("HTTP clients", "--listen-http", former, |it| {
            &mut it.clients
        });
    }
    sockets
}

impl FurtherListeners {
    /// Binds the sockets that the settings name. For clients it adds those of `optional` that are free.
    pub(super) async fn bind(
        config: &Config,
        settings: &Settings,
        optional: Vec<SocketAddr>,
    ) -> Result<FurtherListeners, StartError> {
        let mut further = FurtherListeners::default();
        for socket in further_sockets(config, settings) {
            let listener = bind(socket.purpose, socket.address, socket.flag).await?;
            (socket.listeners)(&mut further).push(listener);
        }
        further
            .clients
            .extend(optional.into_iter().flat_map(listen_on));
        if let Some(address) = settings.resp.listen.clone() {
            let bind = |address| bind("Redis clients", address, "--listen-resp");
            further.resp = Some(match bind(address).await {
                Err(_) if settings.resp.has_fallback => bind("127.0.0.1:0".to_owned()).await?,
                bound => bound?,
            });
        }
        Ok(further)
    }

    /// The addresses of the sockets.
    pub(super) fn addresses(&self) -> Vec<SocketAddr> {
        let all = self
            .clients
            .iter()
            .chain(&self.http)
            .chain(&self.peers)
            .chain(&self.metrics);
        all.flat_map(TcpListener::local_addr).collect()
    }
}

/// Checks that no two sockets of a node have the same address.
pub(super) fn check_addresses(settings: &Settings) -> Result<(), ConfigError> {
    let config = settings.starting_config();
    let mut addresses = vec![config.listen_peer(), config.listen_client()];
    let further = further_sockets(&config, settings).into_iter();
    addresses.extend(further.map(|socket| socket.address));
    addresses.extend(config.listen.metrics);
    addresses.extend((settings.resp.listen.clone()).filter(|_| !settings.resp.has_fallback));
    let mut taken = BTreeSet::new();
    for address in addresses.iter().filter(|address| !address.ends_with(":0")) {
        if !taken.insert(address) {
            let problem = "is the address of two listeners";
            let remedy = "give peers, clients, metrics and Redis clients a port each";
            return Err(ConfigError::new("listen", address, problem, remedy));
        }
    }
    Ok(())
}

async fn bind(
    purpose: &'static str,
    address: String,
    flag: &str,
) -> Result<TcpListener, StartError> {
    listen(&address).await.map_err(|reason| {
        let remedy = match reason.kind() {
            io::ErrorKind::AddrInUse => {
                format!("stop the program that uses this address, or set another one with {flag}")
            }
            _ => format!("set an address of this machine with {flag}"),
        };
        StartError::Listen {
            purpose,
            address,
            reason,
            remedy,
        }
    })
}

/// Listens on the first usable address of a host.
async fn listen(address: &str) -> io::Result<TcpListener> {
    let mut result = Err(io::ErrorKind::AddrNotAvailable.into());
    for candidate in lookup_host(address).await? {
        result = listen_on(candidate);
        if result.is_ok() {
            break;
        }
    }
    result
}

/// Listens on an address. `[::]` accepts IPv4 as well; on a host without IPv6 it stands for `0.0.0.0`.
fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4(),
        SocketAddr::V6(_) => TcpSocket::new_v6(),
    }
    .and_then(|socket| {
        // A restarted server takes over the port of connections that are still closing.
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    });
    match listener {
        Err(error)
            if address.is_ipv6()
                && address.ip().is_unspecified()
                && error.kind() != io::ErrorKind::AddrInUse =>
        {
            listen_on(([0, 0, 0, 0], address.port()).into())
        }
        result => result,
    }
}

impl fmt::Display for Addresses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "clients {} peers {}", self.client, self.peer)?;
        match self.metrics {
            Some(metrics) => write!(f, " metrics {metrics}"),
            None => Ok(()),
        }
    }
}
