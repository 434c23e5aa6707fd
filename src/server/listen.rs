//! Listening sockets of a node.

mod listener;

use std::{collections::BTreeSet, fmt, net::SocketAddr};

use tokio::net::TcpListener;

use self::listener::{NO_ADDRESS, bind_tcp, listen_on};
use crate::{
    config::{Config, ConfigError},
    lifecycle::{
        StartError,
        settings::{ListenAddress, Settings},
    },
};

pub(crate) use self::listener::{PortListener, socket_path};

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

/// The addresses that a node listens on. `0.0.0.0:0` stands for a Unix socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Addresses {
    /// For peers.
    pub peer: SocketAddr,
    /// For clients.
    pub client: SocketAddr,
    /// For probes and metrics, if they have a port of their own.
    pub metrics: Option<SocketAddr>,
}

/// All addresses that a node listens on.
#[derive(Clone, Debug)]
pub struct BoundAddresses {
    /// The first one of each kind.
    pub first: Addresses,
    /// The others, apart from the next one.
    pub further: Vec<SocketAddr>,
    /// The address for Redis clients; `None` if they are not served.
    pub resp: Option<SocketAddr>,
    /// The first two in words, with the paths of Unix sockets.
    pub description: String,
}

impl Listeners {
    /// Binds the addresses of an earlier start, whose ports may have been chosen freely. `None` if one is a Unix socket, or taken.
    pub(super) fn bind_again(addresses: Addresses) -> Option<Listeners> {
        let bind = |address| (address != NO_ADDRESS).then(|| listen_on(address).ok())?;
        Some(Listeners {
            peer: bind(addresses.peer)?,
            client: bind(addresses.client)?,
            metrics: match addresses.metrics {
                Some(address) => Some(bind(address)?),
                None => None,
            },
        })
    }

    /// Binds the configured addresses. Port 0 selects any free port.
    pub async fn bind(config: &Config) -> Result<Listeners, StartError> {
        let metrics = match config.listen.metrics.clone() {
            Some(address) => Some(bind_tcp("metrics", address, "--listen-metrics").await?),
            None => None,
        };
        Ok(Listeners {
            peer: bind_tcp("peers", config.listen_peer(), "--listen-peer").await?,
            client: bind_tcp("clients", config.listen_client(), "--listen-client").await?,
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

/// All listening sockets of a node. Each list has the order of its listen URLs.
#[derive(Debug, Default)]
pub(super) struct NodeSockets {
    /// For clients; at least one.
    pub clients: Vec<PortListener>,
    /// For probes, metrics and etcd's JSON API alone.
    pub http: Vec<PortListener>,
    /// For peers; at least one.
    pub peers: Vec<PortListener>,
    /// For probes and metrics.
    pub metrics: Vec<PortListener>,
    /// For Redis clients.
    pub resp: Option<PortListener>,
}

/// The addresses that one flag sets, and the list of [`NodeSockets`] that gets their sockets.
struct SocketList {
    purpose: &'static str,
    flag: String,
    addresses: Vec<String>,
    listeners: fn(&mut NodeSockets) -> &mut Vec<PortListener>,
}

/// Returns the addresses that the settings name, apart from that for Redis clients.
fn socket_lists(settings: &Settings) -> [SocketList; 5] {
    let config = &settings.config;
    let [clients, peers, metrics] = settings.startup.addresses();
    let list =
        |purpose, flag: &str, urls: Vec<ListenAddress>, single: Option<String>, listeners| {
            let (suffix, addresses) = match urls.is_empty() {
                true => ("", Vec::from_iter(single)),
                false => (
                    "-urls",
                    Vec::from_iter(urls.into_iter().map(|url| url.address)),
                ),
            };
            SocketList {
                purpose,
                flag: format!("--listen-{flag}{suffix}"),
                addresses,
                listeners,
            }
        };
    let http = settings.startup.http_addresses();
    let former = settings
        .listen_http
        .clone()
        .filter(|it| *it != config.listen_client());
    [
        list(
            "metrics",
            "metrics",
            metrics,
            config.listen.metrics.clone(),
            |it| &mut it.metrics,
        ),
        list("peers", "peer", peers, Some(config.listen_peer()), |it| {
            &mut it.peers
        }),
        list(
            "clients",
            "client",
            clients,
            Some(config.listen_client()),
            |it| &mut it.clients,
        ),
        list("HTTP clients", "client-http", http, None, |it| &mut it.http),
        list("HTTP clients", "http", Vec::new(), former, |it| {
            &mut it.clients
        }),
    ]
}

impl NodeSockets {
    /// Binds the sockets that the settings name. `bound` are the first ones of their lists. For clients it adds those of `optional`
    /// that are free.
    pub(super) async fn bind(
        settings: &Settings,
        bound: Option<Listeners>,
        optional: Vec<SocketAddr>,
    ) -> Result<NodeSockets, StartError> {
        let mut sockets = NodeSockets::default();
        let mut firsts = Vec::new().into_iter();
        if let Some(bound) = bound {
            firsts = vec![bound.metrics, Some(bound.peer), Some(bound.client)].into_iter();
        }
        for list in socket_lists(settings) {
            let listeners = (list.listeners)(&mut sockets);
            let first = firsts.next();
            let skipped = usize::from(first.is_some());
            listeners.extend(first.flatten().map(PortListener::Tcp));
            for address in list.addresses.into_iter().skip(skipped) {
                listeners.push(PortListener::bind(list.purpose, address, &list.flag).await?);
            }
        }
        let free = optional.into_iter().flat_map(listen_on);
        sockets.clients.extend(free.map(PortListener::Tcp));
        if let Some(address) = settings.resp.listen.clone() {
            let bind = |address| PortListener::bind("Redis clients", address, "--listen-resp");
            sockets.resp = Some(match bind(address).await {
                Err(_) if settings.resp.has_fallback => bind("127.0.0.1:0".to_owned()).await?,
                bound => bound?,
            });
        }
        Ok(sockets)
    }

    /// Returns the addresses of the sockets.
    pub(super) fn addresses(&self) -> BoundAddresses {
        let address = |listener: &PortListener| listener.address().unwrap_or(NO_ADDRESS);
        BoundAddresses {
            first: Addresses {
                peer: address(&self.peers[0]),
                client: address(&self.clients[0]),
                metrics: self.metrics.first().map(address),
            },
            further: self.further().flat_map(PortListener::address).collect(),
            resp: self.resp.as_ref().and_then(PortListener::address),
            description: self.to_string(),
        }
    }

    /// Returns the sockets after the first one of each kind, apart from that for Redis clients.
    fn further(&self) -> impl Iterator<Item = &PortListener> {
        let lists = [
            (&self.clients, 1),
            (&self.http, 0),
            (&self.peers, 1),
            (&self.metrics, 1),
        ];
        lists
            .into_iter()
            .flat_map(|(list, first)| list.iter().skip(first))
    }
}

impl fmt::Display for NodeSockets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "clients {} peers {}", self.clients[0], self.peers[0])?;
        if let Some(metrics) = self.metrics.first() {
            write!(f, " metrics {metrics}")?;
        }
        self.further().try_for_each(|it| write!(f, " also {it}"))
    }
}

/// Checks that no two sockets of a node have the same address.
pub(super) fn check_addresses(settings: &Settings) -> Result<(), ConfigError> {
    let listed = socket_lists(settings)
        .into_iter()
        .flat_map(|it| it.addresses);
    let resp = (settings.resp.listen.clone()).filter(|_| !settings.resp.has_fallback);
    let mut taken = BTreeSet::new();
    for address in listed.chain(resp).filter(|it| !it.ends_with(":0")) {
        if !taken.insert(address.clone()) {
            let problem = "is the address of two listeners";
            let remedy = "give peers, clients, metrics and Redis clients a port each";
            return Err(ConfigError::new(
                "listen",
                socket_path(&address).unwrap_or(address),
                problem,
                remedy,
            ));
        }
    }
    Ok(())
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
