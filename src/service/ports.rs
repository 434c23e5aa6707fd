//! The ports of a node and what each of them serves.

use std::{sync::Arc, time::Duration};

use axum::{http::Uri, response::Response};
use tonic::{Status, service::Routes};

use super::{
    auth::{Authenticator, Passwords, Tokens},
    certificates::Certificates,
    connections::{
        BodyRules, ConnectionLimits, FileShares, Http2Settings, STREAM_MESSAGE_BYTES_MAX,
        ServerPort,
    },
    console,
    dispatch::{ClientHandler, GrpcServices, ServiceHandler},
    grpc::{
        AuthService, ClusterService, ConcurrencyService, Frontend, KvService, LeaseService,
        MaintenanceService, WatchService,
    },
    health,
    http::App,
    json,
    listen::{FurtherListeners, Listeners},
    metrics::Metrics,
    server::ListenerGroup,
};
use crate::{
    cluster::Directory,
    config::{Config, Limits},
    env::{
        Clock,
        task::{Semaphore, Tasks, spawn, watch},
    },
    gateway::Gateway,
    node::Node,
    rpc::{
        peers::{PeerService, PeerTraffic},
        proto::{
            etcdserverpb::{
                auth_server::AuthServer, cluster_server::ClusterServer, lease_server::LeaseServer,
                maintenance_server::MaintenanceServer, watch_server::WatchServer,
            },
            peer::peer_server::PeerServer,
            v3electionpb::election_server::ElectionServer,
            v3lockpb::lock_server::LockServer,
        },
    },
    types::NodeId,
};

/// Maximum size of a gRPC message in addition to two of the largest values: keys and small operations. The
/// transport rejects larger messages; up to this size, validation names the field that is too large.
const MESSAGE_OVERHEAD: usize = 2 << 20;

/// The paths of client calls whose messages may begin at any time.
const STREAMING_SERVICES: &[&str] = &[
    "/etcdserverpb.Watch/",
    "/etcdserverpb.Lease/LeaseKeepAlive",
    "/grpc.health.v1.Health/Watch",
];

/// Maximum size in bytes of the first message of a peer, which identifies it.
const HELLO_BYTES_MAX: usize = 4 << 10;

/// Memory for large requests to ports that expect none.
const SMALL_BUDGET: usize = 4 << 20;

/// Everything that the ports need.
pub(super) struct Ports<'a> {
    pub config: &'a Config,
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
        let passwords = Passwords::new(self.config.auth.bcrypt_cost);
        let auth = Authenticator::new(self.gateway.clone(), self.tokens.clone(), passwords);
        let app = App::new(
            self.gateway.clone(),
            auth,
            self.metrics.clone(),
            self.config,
            self.certificates.client.clone(),
        );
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

    fn client_handler(
        &self,
        app: App,
        files: FileShares,
        tasks: &mut Tasks,
        stopping: watch::Receiver<bool>,
    ) -> ClientHandler {
        let limits = &self.config.limits;
        let cluster = self.config.cluster_id();
        let auth = app.authenticator().clone();
        let frontend = Frontend::new(self.gateway.clone(), auth, cluster, self.node, limits);
        let watches = WatchService::new(frontend.clone(), stopping.clone());
        let watches = WatchServer::new(watches).max_decoding_message_size(STREAM_MESSAGE_BYTES_MAX);
        let leases = LeaseService::new(frontend.clone(), stopping.clone());
        let leases = LeaseServer::new(leases).max_decoding_message_size(STREAM_MESSAGE_BYTES_MAX);
        let queues = ConcurrencyService::new(frontend.clone(), stopping.clone());
        let health = health::service(tasks, self.gateway.clone(), self.clock.clone(), stopping);
        let health = health.max_decoding_message_size(STREAM_MESSAGE_BYTES_MAX);
        let message_bytes = 2 * limits.value_bytes_max + MESSAGE_OVERHEAD;
        let kv = KvService::new(frontend.clone());
        let others = Routes::new(ClusterServer::new(ClusterService::new(
            frontend.clone(),
            self.directory.clone(),
        )))
        .add_service(MaintenanceServer::new(MaintenanceService::new(
            frontend.clone(),
        )))
        .add_service(AuthServer::new(AuthService::new(frontend)))
        .add_service(watches)
        .add_service(leases)
        .add_service(LockServer::new(queues.clone()))
        .add_service(ElectionServer::new(queues))
        .add_service(health);
        let others = Routes::from(others.into_axum_router().fallback(unsupported_method));
        let grpc = GrpcServices::new(kv, message_bytes, others, self.metrics.clone());
        let others = json::routes(grpc.clone()).merge(console::routes());
        ClientHandler {
            http: ServiceHandler(app.router(others)),
            grpc,
            reports: Arc::new(Semaphore::new(files.reports)),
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

/// Handles methods of etcd that are not supported.
async fn unsupported_method(uri: Uri) -> Response {
    let method = uri.path();
    Status::unimplemented(format!("etcdserver: {method} is not supported")).into_http()
}
