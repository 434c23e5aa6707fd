//! The connections of the proxy, each of them plain or encrypted.

use std::io;

use tokio::net::TcpStream;

use super::RecordArgs;
use crate::{
    CommandError,
    common::Common,
    connect::load_tls,
    tls::{AnyStream, TlsContext, connect_any},
    types::{Endpoint, Scheme},
};

/// A connection to a client or to the server.
pub(super) type ProxyStream = Box<dyn AnyStream>;

/// The server, and the certificates for both sides.
pub(super) struct ProxyLinks {
    pub server: Endpoint,
    /// `None` if the server's port is plain.
    pub to_server: Option<TlsContext>,
    /// `None` if the proxy's port is plain.
    for_clients: Option<TlsContext>,
}

impl ProxyLinks {
    /// Reads the certificates. Errors: the address or a file cannot be used.
    pub async fn load(args: &RecordArgs, common: &Common) -> Result<ProxyLinks, CommandError> {
        let to = args.to.replacen("rediss://", "https://", 1);
        let server = to.replacen("redis://", "http://", 1).parse::<Endpoint>();
        let server =
            server.map_err(|error| CommandError::usage(format!("--to {}: {error}", args.to)))?;
        let to_server = match server.scheme {
            Scheme::Http => None,
            Scheme::Https if common.cacert.is_none() => {
                let problem = format!("--to {} needs the server's CA in --cacert", args.to);
                return Err(CommandError::usage(problem));
            }
            Scheme::Https => load_tls("--", [&common.cert, &common.key, &common.cacert]).await?,
        };
        let own = [&args.listen_cert, &args.listen_key, &args.listen_cacert];
        Ok(ProxyLinks {
            server,
            to_server,
            for_clients: load_tls("--listen-", own).await?,
        })
    }

    /// Returns the connection of a client, after its handshake.
    pub async fn accept(&self, stream: TcpStream) -> io::Result<ProxyStream> {
        stream.set_nodelay(true)?;
        Ok(match &self.for_clients {
            Some(tls) => Box::new(tls.accept(stream).await?),
            None => Box::new(stream),
        })
    }

    /// Opens a connection to the server. Errors: the cause in words.
    pub async fn connect(&self) -> Result<ProxyStream, String> {
        connect_any(&self.server, self.to_server.as_ref()).await
    }
}
