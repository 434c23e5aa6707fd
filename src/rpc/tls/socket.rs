//! Connections over TCP and over Unix sockets.
//!
//! The system reads and writes a connected socket of either family alike. So both are a [`TcpStream`] here, and the handshakes and
//! protocols exist once. Only the options of TCP and the address of the other side are missing for a Unix socket.

use std::{io, os::fd::OwnedFd};

use tokio::net::{TcpStream, UnixStream};

use crate::types::Endpoint;

/// Opens a connection without encryption, whatever the scheme is.
pub async fn connect_socket(endpoint: &Endpoint) -> io::Result<TcpStream> {
    if let Some(path) = endpoint.socket_path() {
        return as_stream(UnixStream::connect(path).await?);
    }
    let stream = TcpStream::connect(endpoint.authority()).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Converts the connection of a Unix socket.
pub fn as_stream(connection: UnixStream) -> io::Result<TcpStream> {
    TcpStream::from_std(OwnedFd::from(connection.into_std()?).into())
}
