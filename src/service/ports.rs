//! The ports of a node and what each of them serves.

use std::{sync::Arc, time::Duration};

use super::{
    auth::Tokens,
    certificates::Certificates,
    client_services::STREAMING_SERVICES,
    connections::{BodyRules, ConnectionLimits, FileShares, Http2Settings, ServerPort},
    dispatch::{ClientHandler, ServiceHandler},
    http::App,
    listen::{FurtherListeners, Listeners},
    metrics::Metrics,
    options::NodeOptions,
    server::ListenerGroup,
};
use crate::{
    cluster::Directory,
    config::{Config, Limits},
    env::{
        Clock,
        task::{Tasks, spawn, watch},
    },
    gateway::Gateway,
    node::Node,
    rpc::{
        peers::{PeerService, PeerTraffic},
        proto::peer::peer_server::PeerServer,
    },
    types::NodeId,
};

/// Maximum size in bytes of the first message of a peer, which identifies it.
const HELLO_BYTES_MAX: usize = 4 << 10;

/// Memory for large requests to ports that expect none.
const SMALL_BUDGET: usize = 4 << 20;

/// Everything that the ports need.
pub(super) struct Ports<'a> {
    pub config: &'a Config,
    pub options: &'a NodeOptions,
    pub node: NodeId,
    pub host: &'a Node,
    pub gateway: &'a Gateway,
    pub directory: Directory,
    pub metrics: Arc<Metrics>,
    pub traffic: PeerTraffic,
    pub certificates: Certificates,
    pub tokens: Tokens,
    pub clock: Clock,
}

impl Ports<'_> {
    /// Starts to serve. Returns the listeners for clients and those for peers.
    pub fn serve(
        self,
        listeners: Listeners,
        further: FurtherListeners,
        tasks: &mut Tasks,
    ) -> (ListenerGroup, ListenerGroup) {
        let (close_clients, stopping) = watch::channel(false);
        let (close_peers, parting) = watch::channel(false);
        let app = self.app();
        let files = FileShares::of_node();
        // Clones of the port share its limits and certificates.
        let port = self.client_port(app.clone(), files, tasks, stopping.clone());
        let sockets = std::iter::once(listeners.client).chain(further.0);
        let mut clients: Vec<_> = sockets
            .map(|listener| spawn(port.clone().serve(listener, stopping.clone())))
            .collect();
        if let Some(listener) = listeners.metrics {
            let port = self.small_port("metrics", files.metrics, ServiceHandler(app.probes()));
            clients.push(spawn(port.serve(listener, stopping)));
        }
        let peers = self.peer_port(files.peers, parting.clone());
        (
            ListenerGroup {
                close: close_clients,
                serving: clients,
            },
            ListenerGroup {
                close: close_peers,
                serving: vec![spawn(peers.serve(listeners.peer, parting))],
            },
        )
    }

    fn client_port(
        &self,
        app: App,
        files: FileShares,
        tasks: &mut Tasks,
        stopping: watch::Receiver<bool>,
    ) -> ServerPort<ClientHandler> {
        let Limits {
            value_bytes_max,
            connections_max,
            message_bytes_max,
            ..
        } = self.config.limits;
        let connections = connections_max.min(files.clients);
        let limits = ConnectionLimits::new(connections, message_bytes_max, &self.clock);
        self.metrics.collect_connections(limits.clone());
        ServerPort {
            name: "client",
            tls: self.certificates.client.clone(),
            allow_plain: self.config.tls.client.allow_plain,
            http2: Http2Settings::CLIENTS,
            bodies: BodyRules::Single {
                timeout: self.body_timeout(),
                assumed_bytes: value_bytes_max,
            },
            streams: STREAMING_SERVICES,
            limits,
            handler: self.client_handler(app, files, tasks, stopping),
        }
    }

    fn peer_port(
        &self,
        connections: usize,
        stopping: watch::Receiver<bool>,
    ) -> ServerPort<ServiceHandler<PeerServer<PeerService>>> {
        let inbound = Arc::new(self.host.clone());
        let security = self.certificates.peer.clone();
        let tls = security.tls.clone();
        let (directory, traffic) = (self.directory.clone(), self.traffic.clone());
        let service = PeerService::service(directory, inbound, security, traffic, stopping);
        ServerPort {
            tls,
            // The service decides it for each member.
            allow_plain: true,
            http2: Http2Settings::PEERS,
            bodies: BodyRules::Stream {
                timeout: self.body_timeout(),
                first_bytes_max: HELLO_BYTES_MAX,
            },
            ..self.small_port("peer", connections, ServiceHandler(service))
        }
    }

    /// Returns a port for few connections and small requests, without encryption.
    fn small_port<H>(&self, name: &'static str, connections: usize, handler: H) -> ServerPort<H> {
        ServerPort {
            name,
            tls: None,
            allow_plain: true,
            http2: Http2Settings::CLIENTS,
            bodies: BodyRules::Single {
                timeout: self.body_timeout(),
                assumed_bytes: SMALL_BUDGET,
            },
            streams: &[],
            limits: ConnectionLimits::new(connections, SMALL_BUDGET, &self.clock),
            handler,
        }
    }

    fn body_timeout(&self) -> Duration {
        Duration::from_millis(self.config.limits.request_timeout_ms)
    }
}
