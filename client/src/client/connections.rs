//! Connections to the endpoints, one each, established on first use.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use sisyphus_env::task::boxed;
use tonic::transport::{self, Channel};

use super::{
    Login,
    dial::{TlsContext, open},
    login::SharedToken,
    routes::ShardRoutes,
};
use crate::{
    env::task::{spawn, timeout, watch},
    types::{Endpoint, Scheme},
};

/// Timeout of a connection attempt.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Interval and timeout of keep-alive pings.
const KEEP_ALIVE: Duration = Duration::from_secs(2);

/// The certificates and the user for connections to a cluster. The default is a connection without encryption.
#[derive(Clone, Debug, Default)]
pub struct ClientSecurity {
    /// `None`: endpoints with the scheme `https` are rejected.
    pub tls: Option<TlsContext>,
    /// The user who logs in; `None` for none.
    pub login: Option<Login>,
}

/// The endpoints of a cluster and the connections to them, shared by clones.
#[derive(Clone, Debug)]
pub struct Connections {
    endpoints: Arc<Vec<ClientEndpoint>>,
    security: ClientSecurity,
    token: SharedToken,
    pub(super) routes: Arc<Mutex<ShardRoutes>>,
}

#[derive(Debug)]
struct ClientEndpoint {
    endpoint: Endpoint,
    /// `host:port`, or the URL of a Unix socket, for messages.
    address: String,
    connection: Mutex<Connection>,
}

/// The connection to an endpoint. The number identifies it, so that a caller that finds it broken does not
/// discard its successor.
#[derive(Debug, Default)]
struct Connection {
    number: u64,
    state: ConnectionState,
}

#[derive(Debug, Default)]
enum ConnectionState {
    #[default]
    Disconnected,
    /// A task is connecting. All clients wait for it, so that a thousand clients that start together open a
    /// single connection.
    Connecting(watch::Receiver<ConnectResult>),
    Connected(Channel),
}

/// The result of a connection attempt: `None` while it is in progress, then the connection with its number,
/// or the error.
type ConnectResult = Option<Result<(u64, Channel), String>>;

impl Connections {
    /// Parses `endpoints`, each `host:port` or `http://host:port`, without connecting. Errors: the invalid
    /// endpoint.
    pub fn new(endpoints: &[String]) -> Result<Connections, String> {
        Connections::secured(endpoints, ClientSecurity::default())
    }

    /// Does the same with certificates. Endpoints without a scheme are then encrypted.
    pub fn secured(endpoints: &[String], security: ClientSecurity) -> Result<Connections, String> {
        if endpoints.is_empty() {
            return Err("no endpoints given; use host:port".to_owned());
        }
        let endpoints = endpoints.iter().map(|text| {
            let endpoint: Option<Endpoint> = text.trim().parse().ok();
            let endpoint = endpoint.map(|endpoint| match text.contains("://") {
                true => endpoint,
                false => endpoint.with_scheme(security.default_scheme()),
            });
            match endpoint.filter(|endpoint| endpoint.port > 0) {
                Some(endpoint) if is_url(&endpoint) => Ok(ClientEndpoint {
                    address: match endpoint.socket_path() {
                        Some(_) => endpoint.to_string(),
                        None => endpoint.authority(),
                    },
                    endpoint,
                    connection: Mutex::default(),
                }),
                _ => Err(format!("endpoint {text:?} is invalid; use host:port")),
            }
        });
        Ok(Connections {
            endpoints: Arc::new(endpoints.collect::<Result<_, _>>()?),
            security,
            token: SharedToken::default(),
            routes: Arc::default(),
        })
    }

    pub(super) fn login(&self) -> Option<&Login> {
        self.security.login.as_ref()
    }

    pub(super) fn shared_token(&self) -> &SharedToken {
        &self.token
    }

    /// Returns true if endpoints without a scheme are encrypted.
    pub fn uses_tls(&self) -> bool {
        self.tls().is_some()
    }

    /// Returns the certificates for encrypted endpoints.
    #[doc(hidden)]
    pub fn tls(&self) -> Option<&TlsContext> {
        self.security.tls.as_ref()
    }

    /// Returns true if there is no user, and no endpoint is encrypted.
    pub fn is_anonymous_and_plain(&self) -> bool {
        let is_plain = |to: &ClientEndpoint| to.endpoint.scheme == Scheme::Http;
        self.login().is_none() && self.endpoints.iter().all(is_plain)
    }

    /// Number of endpoints; at least one.
    #[expect(clippy::len_without_is_empty, reason = "it is never empty")]
    pub fn len(&self) -> usize {
        self.endpoints.len()
    }

    /// Address of the endpoint at index `at`.
    pub fn address(&self, at: usize) -> &str {
        &self.endpoints[at].address
    }

    /// The endpoint at index `at`.
    #[doc(hidden)]
    pub fn endpoint(&self, at: usize) -> &Endpoint {
        &self.endpoints[at].endpoint
    }

    /// Returns the connection to an endpoint and its number. Connects first if necessary, within `within`.
    pub fn connect(
        &self,
        at: usize,
        within: Duration,
    ) -> impl Future<Output = Result<(u64, Channel), String>> + Send {
        boxed(async move {
            let mut connecting = match self.connected_or_connecting(at) {
                Ok(connected) => return Ok(connected),
                Err(connecting) => connecting,
            };
            match timeout(within, connecting.wait_for(Option::is_some)).await {
                Ok(Ok(result)) => result.clone().expect("the attempt has completed"),
                Ok(Err(closed)) => Err(closed.to_string()),
                Err(_) => Err(format!("not connected within {within:?}")),
            }
        })
    }

    /// Returns the connection, or the attempt to establish it.
    fn connected_or_connecting(
        &self,
        at: usize,
    ) -> Result<(u64, Channel), watch::Receiver<ConnectResult>> {
        let mut connection = self.endpoints[at].connection.lock();
        match &connection.state {
            ConnectionState::Connected(channel) => Ok((connection.number, channel.clone())),
            // A closed channel means that the attempt has ended with its runtime.
            ConnectionState::Connecting(attempt) if !attempt.is_closed() => Err(attempt.clone()),
            ConnectionState::Disconnected | ConnectionState::Connecting(_) => {
                let (result, attempt) = watch::channel(None);
                connection.state = ConnectionState::Connecting(attempt.clone());
                // In a task of its own, because the caller may time out while others wait.
                spawn(self.clone().establish(at, result));
                Err(attempt)
            }
        }
    }

    /// Establishes a connection, stores it, and notifies all waiting clients.
    async fn establish(self, at: usize, waiting: watch::Sender<ConnectResult>) {
        let endpoint = &self.endpoints[at];
        let result = dial(&endpoint.endpoint, &self.security).await;
        let result = {
            let mut connection = endpoint.connection.lock();
            connection.state = ConnectionState::Disconnected;
            result.map(|channel| {
                connection.number += 1;
                connection.state = ConnectionState::Connected(channel.clone());
                (connection.number, channel)
            })
        };
        waiting.send_replace(Some(result));
    }

    /// Discards the connection with this number.
    #[doc(hidden)]
    pub fn discard(&self, at: usize, number: u64) {
        let mut connection = self.endpoints[at].connection.lock();
        if connection.number == number && matches!(connection.state, ConnectionState::Connected(_))
        {
            connection.state = ConnectionState::Disconnected;
        }
    }
}

impl ClientSecurity {
    /// The scheme of endpoints that state none.
    fn default_scheme(&self) -> Scheme {
        match self.tls {
            Some(_) => Scheme::Https,
            None => Scheme::Http,
        }
    }
}

async fn dial(endpoint: &Endpoint, security: &ClientSecurity) -> Result<Channel, String> {
    match timeout(CONNECT_TIMEOUT, open(endpoint, security, configure)).await {
        Ok(result) => result,
        Err(_) => Err(format!("not connected within {CONNECT_TIMEOUT:?}")),
    }
}

fn is_url(endpoint: &Endpoint) -> bool {
    transport::Endpoint::from_shared(endpoint.http_url()).is_ok()
}

fn configure(endpoint: transport::Endpoint) -> transport::Endpoint {
    endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE)
}

#[cfg(test)]
mod tests;
