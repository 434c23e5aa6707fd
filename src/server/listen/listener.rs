//! A listening socket, of TCP or of Unix.

use std::{
    fmt, fs, io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    os::unix::fs::FileTypeExt,
};

use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream, lookup_host};

use crate::{lifecycle::StartError, tls::as_stream, types::Endpoint};

/// Maximum number of connections that wait to be accepted. The system may allow fewer.
const BACKLOG: u32 = 4_096;

/// The address that stands for either side of a Unix socket.
pub(super) const NO_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0);

/// Returns the path of the Unix socket that a listening address stands for; `None` for an address of TCP.
pub(crate) fn socket_path(address: &str) -> Option<String> {
    address.parse::<Endpoint>().ok()?.socket_path()
}

/// A listening socket.
#[derive(Debug)]
pub(crate) enum PortListener {
    Tcp(TcpListener),
    /// With the path of its file, which is removed when this is dropped.
    Unix(UnixListener, String),
}

impl PortListener {
    /// Binds an address. Errors: the reason, with the purpose and the flag that sets another address.
    pub(super) async fn bind(
        purpose: &'static str,
        address: String,
        flag: &str,
    ) -> Result<PortListener, StartError> {
        let Some(path) = socket_path(&address) else {
            return bind_tcp(purpose, address, flag)
                .await
                .map(PortListener::Tcp);
        };
        match listen_at(&path).await {
            Ok(listener) => Ok(PortListener::Unix(listener, path)),
            Err(reason) => Err(unusable(
                purpose,
                path,
                reason,
                flag,
                "a new file in a directory that this user can write",
            )),
        }
    }

    /// Accepts a connection. Returns it with the address of the other side.
    pub async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            PortListener::Tcp(listener) => listener.accept().await,
            PortListener::Unix(listener, _) => {
                let (connection, _) = listener.accept().await?;
                Ok((as_stream(connection)?, NO_ADDRESS))
            }
        }
    }

    /// Returns the address; `None` for a Unix socket.
    pub fn address(&self) -> Option<SocketAddr> {
        match self {
            PortListener::Tcp(listener) => listener.local_addr().ok(),
            PortListener::Unix(..) => None,
        }
    }
}

impl Drop for PortListener {
    fn drop(&mut self) {
        if let PortListener::Unix(_, path) = self {
            // The next start removes a file that stays.
            let _ = remove_socket(path);
        }
    }
}

impl fmt::Display for PortListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PortListener::Tcp(_) => self.address().unwrap_or(NO_ADDRESS).fmt(f),
            PortListener::Unix(_, path) => write!(f, "unix://{path}"),
        }
    }
}

/// Does the same as [`PortListener::bind`] for an address of TCP.
pub(super) async fn bind_tcp(
    purpose: &'static str,
    address: String,
    flag: &str,
) -> Result<TcpListener, StartError> {
    let listener = listen(&address).await;
    listener
        .map_err(|reason| unusable(purpose, address, reason, flag, "an address of this machine"))
}

fn unusable(
    purpose: &'static str,
    address: String,
    reason: io::Error,
    flag: &str,
    usable: &str,
) -> StartError {
    let remedy = match reason.kind() {
        io::ErrorKind::AddrInUse => {
            format!("stop the program that uses this address, or set another one with {flag}")
        }
        _ => format!("set {usable} with {flag}"),
    };
    StartError::Listen {
        purpose,
        address,
        reason,
        remedy,
    }
}

/// Listens on a Unix socket. It replaces one that a crash has left. Unlike etcd, it removes neither one in use nor another file.
async fn listen_at(path: &str) -> io::Result<UnixListener> {
    match fs::symlink_metadata(path) {
        Ok(file) if file.file_type().is_socket() => {
            let connected = UnixStream::connect(path).await;
            if connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
                remove_socket(path)?;
            }
        }
        Ok(_) => return Err(io::Error::other("this file exists, and is no socket")),
        Err(_) => {}
    }
    UnixListener::bind(path)
}

#[expect(
    clippy::disallowed_methods,
    reason = "a socket is no file of the store"
)]
fn remove_socket(path: &str) -> io::Result<()> {
    fs::remove_file(path)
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
pub(super) fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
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
