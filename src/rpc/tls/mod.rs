//! TLS for the connections of clients and peers.
//!
//! A [`TlsContext`] holds the certificates of one port, for both directions: the connections that the port
//! accepts, and those that this process opens to the same port of others. It reads its files again when they
//! change, at the next connection. Files that are incomplete or do not match are reported once, and the previous
//! certificates stay in use.
//!
//! Certificates are accepted by the rules of Go, because they were usually made for etcd. The libraries do the
//! cryptography and build the paths:
//!
//! | concern | module |
//! |---|---|
//! | the decision in a handshake | `verifier` |
//! | a chain up to a trusted certificate | `authorities`, on webpki, which reads the copies of `adapted` |
//! | signatures and private keys | `algorithms`, `keys`, on ring and RustCrypto |
//! | the settings of a server | `policy`, `protocols`, `revocation` |
//! | telling members from clients | `members` |
//! | naming what is not supported | `support` |
//!
//! Invariants:
//! * The certificate of the other side is verified: its issuer, its dates, its usage, and the host name that was dialled. The
//!   one exception is a port with etcd's automatic TLS ([`PortPolicy::is_unverified`]).
//! * Private keys are never logged.
//!
//! Left out:
//! * The certificates of the operating system. Authorities come from `trusted_ca_file`.
//! * OpenSSL and AWS-LC, which would support more sizes of RSA keys. Both are long builds of C code, which every user of
//!   the client library would pay for.

mod adapted;
mod algorithms;
mod authorities;
mod certificate;
mod dial;
mod expiry;
mod explain;
mod fetch;
mod files;
mod keys;
mod members;
mod policy;
mod protocols;
mod revocation;
mod socket;
mod support;
#[cfg(test)]
mod tests;
mod verifier;

// The names by which the files of this crate import other layers.
use sisyphus_base::types;
use sisyphus_config as config;
use sisyphus_env as env;

use std::{borrow::Borrow, io, net::Ipv4Addr, path::PathBuf, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};
use tokio_rustls::{
    TlsAcceptor, TlsConnector, client,
    rustls::{ClientConfig, ServerConnection, pki_types::ServerName},
    server::TlsStream,
};

pub use dial::{AnyStream, connect, connect_any, connect_stream, explain_connection};
pub use expiry::expiry_of_file;
pub use explain::{explain, explain_with};
pub use fetch::{fetch, fetch_metrics};
pub use policy::{AllowedNames, PeerPolicy, PortPolicy};
pub use protocols::Protocols;
pub use socket::{as_stream, connect_socket};
pub use support::{Examined, examine_file, examine_server};

use self::{
    certificate::Certificate,
    files::{FileContents, RustlsSettings},
};
use crate::{
    config::{ConfigError, TlsFiles},
    env::Clock,
};

/// Minimum interval between two checks of the files.
const CHECK_INTERVAL_US: u64 = 1_000_000;

/// Timeout of a handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// The protection of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Security {
    /// Anyone can read and change the traffic.
    Plain,
    /// Encrypted. The client's certificate was verified if the port trusts any authority.
    Tls,
}

/// The certificates of one port. Clones share them.
#[derive(Clone, Debug)]
pub struct TlsContext {
    shared: Arc<SharedContext>,
    /// The name of the CA certificates in the errors of outgoing connections.
    ca_name: Arc<str>,
}

#[derive(Debug)]
struct SharedContext {
    files: TlsFiles,
    /// Further files with trusted authorities, for outgoing connections only.
    more_authorities: Vec<PathBuf>,
    policy: PortPolicy,
    /// The hosts of the members, on the port for peers.
    member_hosts: Mutex<Vec<String>>,
    clock: Clock,
    current: Mutex<Current>,
}

#[derive(Debug)]
struct Current {
    settings: RustlsSettings,
    contents: FileContents,
    checked_us: u64,
    /// The last problem with changed files, which is logged once.
    problem: Option<String>,
}

impl TlsContext {
    /// Reads the files of the port whose settings are at `path` in the configuration, such as `tls.client`.
    /// `more_authorities` are also trusted by outgoing connections. Errors: the field with the file that cannot
    /// be used.
    pub async fn load(
        path: &str,
        files: &TlsFiles,
        more_authorities: Vec<PathBuf>,
        clock: Clock,
    ) -> Result<TlsContext, ConfigError> {
        load_port(path, files, more_authorities, PortPolicy::default(), clock).await
    }

    /// Performs the handshake of an accepted connection. Errors: the kind `InvalidData` if either side refuses the
    /// other.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<TlsStream<TcpStream>> {
        self.accept_on(stream).await
    }

    /// Does the same on a stream that wraps the socket.
    #[doc(hidden)]
    pub async fn accept_on<S>(&self, stream: S) -> io::Result<TlsStream<S>>
    where
        S: AsyncRead + AsyncWrite + Borrow<TcpStream> + Unpin,
    {
        self.refresh().await;
        let settings = self.shared.current.lock().settings.server.clone();
        let settings = settings.ok_or_else(|| io::Error::other("this port has no certificate"))?;
        let stream = within(TlsAcceptor::from(settings).accept(stream)).await?;
        let policy = &self.shared.policy;
        if policy.recognises_members()
            && policy
                .peers
                .as_ref()
                .is_some_and(|peers| !peers.skips_names)
        {
            let (socket, connection) = stream.get_ref();
            self.check_member(socket.borrow(), connection).await?;
        }
        Ok(stream)
    }

    /// Returns true if this port would accept a connection from its own node, as of the time when the files were read.
    #[doc(hidden)]
    pub fn accepts_itself(&self) -> bool {
        self.shared.current.lock().settings.accepts_itself
    }

    /// Returns the files with certificates in use, each with the last second of their validity since 1970.
    #[doc(hidden)]
    pub fn expiries(&self) -> Vec<(PathBuf, u64)> {
        self.shared.current.lock().settings.expiries.clone()
    }

    /// Compares the names in a peer's certificate. This may need DNS, which a handshake cannot wait for.
    async fn check_member(
        &self,
        socket: &TcpStream,
        connection: &ServerConnection,
    ) -> io::Result<()> {
        let leaf = connection.peer_certificates().and_then(<[_]>::first);
        let leaf = leaf.and_then(|leaf| Certificate::parse(leaf).ok());
        let leaf =
            leaf.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "no certificate"))?;
        let hosts = self.shared.member_hosts.lock().clone();
        // The other side of a Unix socket has no address, and is on this machine.
        let remote = (socket.peer_addr()).map_or(Ipv4Addr::LOCALHOST.into(), |it| it.ip());
        let check = members::check_names(&leaf, &hosts, remote);
        let checked = timeout(HANDSHAKE_TIMEOUT, check).await;
        checked.unwrap_or_else(|_| Err(members::unknown_host(&leaf)))
    }

    /// Performs the handshake of an HTTP/2 connection that was opened to `host`.
    async fn secure(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> io::Result<client::TlsStream<TcpStream>> {
        let settings = self.client_settings(b"h2").await;
        let host = host.trim_matches(['[', ']']).to_owned();
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        within(TlsConnector::from(settings).connect(name, stream)).await
    }

    /// Returns the current settings of outgoing connections, for an application protocol such as `h2`.
    async fn client_settings(&self, protocol: &[u8]) -> Arc<ClientConfig> {
        self.refresh().await;
        let mut settings = self.shared.current.lock().settings.client.clone();
        if settings.alpn_protocols != [protocol] {
            Arc::make_mut(&mut settings).alpn_protocols = vec![protocol.to_vec()];
        }
        settings
    }

    /// Reads the files again if the last check was long enough ago.
    #[doc(hidden)]
    pub async fn refresh(&self) {
        let now_us = self.shared.clock.now_us();
        {
            let mut current = self.shared.current.lock();
            if now_us < current.checked_us + CHECK_INTERVAL_US {
                return;
            }
            // Other connections do not wait for the files.
            current.checked_us = now_us;
        }
        let (files, policy) = (&self.shared.files, &self.shared.policy);
        let read = FileContents::read(files, &self.shared.more_authorities, policy).await;
        let mut current = self.shared.current.lock();
        let changed = match read {
            Ok(contents) if contents == current.contents => return,
            Ok(contents) => {
                RustlsSettings::new(files, policy, &contents).map(|settings| (settings, contents))
            }
            Err(problem) => Err(problem),
        };
        match changed {
            Ok((settings, contents)) => {
                (current.settings, current.contents, current.problem) = (settings, contents, None);
                tracing::info!(cert_file = ?files.cert_file, "certificates reloaded");
            }
            Err(problem) => {
                let problem = problem.to_string();
                if current.problem.as_ref() != Some(&problem) {
                    tracing::warn!("changed certificates are not used: {problem}");
                    current.problem = Some(problem);
                }
            }
        }
    }
}

/// Does the same as [`TlsContext::load`] for a port with restrictions.
pub async fn load_port(
    path: &str,
    files: &TlsFiles,
    more_authorities: Vec<PathBuf>,
    policy: PortPolicy,
    clock: Clock,
) -> Result<TlsContext, ConfigError> {
    let unusable = |problem: files::FileProblem| problem.into_config_error(path);
    let contents = FileContents::read(files, &more_authorities, &policy).await;
    let contents = contents.map_err(unusable)?;
    let settings = RustlsSettings::new(files, &policy, &contents).map_err(unusable)?;
    let current = Mutex::new(Current {
        settings,
        contents,
        checked_us: clock.now_us(),
        problem: None,
    });
    let shared = SharedContext {
        files: files.clone(),
        more_authorities,
        policy,
        member_hosts: Mutex::default(),
        clock,
        current,
    };
    Ok(TlsContext {
        shared: Arc::new(shared),
        ca_name: explain::CA_SETTING.into(),
    })
}

/// Returns the context of a program whose user knows the CA certificates by another name than the setting of a node.
pub fn with_ca_name(tls: TlsContext, name: &str) -> TlsContext {
    TlsContext {
        ca_name: name.into(),
        ..tls
    }
}

/// Returns true if a port verifies the certificates of other members.
pub fn verifies_members(port: &TlsContext) -> bool {
    !port.shared.policy.is_unverified
}

/// Sets the hosts of all members, by which the port for peers recognises their certificates.
pub fn set_member_hosts(peers: &TlsContext, hosts: Vec<String>) {
    *peers.shared.member_hosts.lock() = hosts;
}

async fn within<T>(handshake: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    let late = |_| io::Error::new(io::ErrorKind::TimedOut, "no TLS handshake in time");
    timeout(HANDSHAKE_TIMEOUT, handshake).await.map_err(late)?
}
