//! The ports of a node and what each of them serves.

mod client_filter;
mod http_only;
mod member_list;

use std::{sync::Arc, time::Duration};

use sisyphus_resp::RespServer;

use self::{client_filter::ClientFilter, http_only::HttpOnlyHandler, member_list::PeerHandler};
use super::{
    certificates::Certificates,
    connections::{
        BodyRules, ConnectionLimits, FileShares, Http2Settings, NodeMemory, RespPort, ServerPort,
        SharedHandler,
    },
    dispatch::ServiceHandler,
    http::App,
    listen::NodeSockets,
    metrics::Metrics,
    os_platform::process_budget,
    process_health::ProcessHealth,
    timeline::NodeTimeline,
};
use crate::{
    api::{access::LastingCall, auth::Tokens, grpc::ClusterService, resp::SharedServices},
    cluster::Directory,
    config::Limits,
    env::{
        Clock, ProcessUsage, machine_rng,
        task::{JoinHandle, Tasks, spawn, timeout, watch},
    },
    gateway::{Gateway, admission::ClientAdmission},
    lifecycle::{Mirror, settings::Settings},
    node::Node,
    peers::{PeerService, PeerTraffic},
};

pub(super) use self::member_list::{ANSWER_BYTES_MAX, OtherPeers, REPORT_PATH, ask, fetch};

/// Maximum size in bytes of the first message of a peer, which identifies it.
const HELLO_BYTES_MAX: usize = 4 << 10;

/// Time that requests in progress have to complete at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(8);

/// Memory for large requests to ports that expect none.
const SMALL_BUDGET: usize = 4 << 20;

/// Everything that the ports need.
pub(super) struct Ports<'a> {
    pub settings: &'a Settings,
    pub host: &'a Node,
    pub gateway: &'a Gateway,
    pub mirror: &'a Mirror,
    pub directory: Directory,
    pub metrics: Arc<Metrics>,
    pub traffic: PeerTraffic,
    pub certificates: Certificates,
    pub tokens: Tokens,
    pub health: ProcessHealth,
    pub timeline: NodeTimeline,
    pub clock: Clock,
}

impl Ports<'_> {
    /// Starts to serve. Returns the listeners for clients and those for peers.
    pub fn serve(self, sockets: NodeSockets, tasks: &mut Tasks) -> (ListenerGroup, ListenerGroup) {
        let (close_clients, stopping) = watch::channel(false);
        let (close_peers, parting) = watch::channel(false);
        let app = self.app();
        let files = FileShares::of_node();
        let [client_urls, _, metrics_urls] = self.settings.startup.addresses();
        let options = Arc::new(self.settings.startup.clone());
        let services = self.client_handler(app.clone(), files, tasks, stopping.clone());
        let services: SharedHandler = Arc::new(services);
        let filtered = ClientFilter {
            options: options.clone(),
            inner: services.clone(),
        };
        // Clones of a port share its limits and certificates.
        let client = self.client_port(files, Arc::new(filtered));
        let budget_bytes = process_budget(self.settings);
        tasks.spawn((client.limits.clone()).guard_memory(self.gateway.clone(), budget_bytes));
        let mut clients = Vec::new();
        for (at, listener) in sockets.clients.into_iter().enumerate() {
            let mut port = client.clone();
            if let Some(url) = client_urls.get(at) {
                port.tls = port.tls.filter(|_| url.is_encrypted);
                port.allow_plain |= url.is_plain;
            }
            clients.push(spawn(port.serve(listener, stopping.clone())));
        }
        let needs_tls = !client.allow_plain && client_urls.iter().all(|url| !url.is_plain);
        let http: SharedHandler = Arc::new(ClientFilter {
            options,
            inner: Arc::new(HttpOnlyHandler {
                json: services,
                probes: ServiceHandler(app.clone().probes()),
                client_tls: client.tls.clone().filter(|_| needs_tls),
            }),
        });
        for (listener, url) in sockets
            .http
            .into_iter()
            .zip(self.settings.startup.http_addresses())
        {
            let mut port = client.speaking("HTTP", http.clone());
            port.tls = port.tls.filter(|_| url.is_encrypted);
            port.allow_plain = url.is_plain;
            clients.push(spawn(port.serve(listener, stopping.clone())));
        }
        if let Some(listener) = sockets.resp {
            let port = client.speaking("Redis", self.resp_port(&app, client.limits.clone()));
            clients.push(spawn(port.serve(listener, stopping.clone())));
        }
        let peer = self.peer_port(&app, files.peers, parting.clone());
        let probes = Arc::new(ServiceHandler(app.probes()));
        let metrics = self.small_port("metrics", files.metrics, probes);
        for (at, listener) in sockets.metrics.into_iter().enumerate() {
            let mut port = metrics.clone();
            if let Some(url) = metrics_urls.get(at) {
                port.tls = client.tls.clone().filter(|_| url.is_encrypted);
                port.allow_plain = url.is_plain;
            }
            clients.push(spawn(port.serve(listener, stopping.clone())));
        }
        let peers = sockets.peers.into_iter();
        let peers = peers.map(|listener| spawn(peer.clone().serve(listener, parting.clone())));
        (
            ListenerGroup {
                close: close_clients,
                serving: clients,
            },
            ListenerGroup {
                close: close_peers,
                serving: peers.collect(),
            },
        )
    }

    fn client_port(&self, files: FileShares, handler: SharedHandler) -> ServerPort {
        let Limits {
            value_bytes_max,
            connections_max,
            ..
        } = self.settings.config.limits;
        let connections = connections_max.min(files.clients);
        let budget = process_budget(self.settings);
        let memory = budget.map(|budget_bytes| NodeMemory {
            budget_bytes,
            gateway: self.gateway.clone(),
        });
        let admission = self.gateway.admission().clone();
        let limits = ConnectionLimits::new(connections, admission, memory, &self.clock);
        self.metrics.collect_connections(limits.clone());
        ServerPort {
            name: "client",
            tls: self.certificates.client.clone(),
            allow_plain: self.settings.config.tls.client.allow_plain,
            http2: Http2Settings::CLIENTS,
            bodies: BodyRules::Single {
                timeout: self.body_timeout(),
                assumed_bytes: value_bytes_max,
            },
            is_stream: |path| LastingCall::of(path) == Some(LastingCall::Stream),
            limits,
            handler,
        }
    }

    fn resp_port(&self, app: &App, limits: ConnectionLimits) -> RespPort {
        let metrics = self.metrics.clone();
        let host = Box::new(SharedServices {
            auth: app.authenticator().clone(),
            count: move |operation, result, us| {
                metrics.count("resp", operation, result, us as f64 / 1e6);
            },
            resident_bytes: || Some(ProcessUsage::measure()?.resident_bytes),
        });
        let (gateway, clock) = (self.gateway.clone(), self.clock.clone());
        let settings = self.settings.resp.settings();
        let settings = settings.expect("the options were checked");
        RespPort {
            server: RespServer::new(
                gateway,
                host,
                Box::new(limits),
                clock,
                machine_rng(),
                settings,
            ),
            ignores_common_name: self.settings.startup.ignores_common_name,
        }
    }

    fn peer_port(
        &self,
        app: &App,
        connections: usize,
        stopping: watch::Receiver<bool>,
    ) -> ServerPort {
        let inbound = Arc::new(self.host.clone());
        let security = self.certificates.peer.clone();
        let tls = security.tls.clone();
        let (directory, traffic) = (self.directory.clone(), self.traffic.clone());
        let service = PeerService::service(directory, inbound, security, traffic, stopping);
        let handler = PeerHandler {
            streams: ServiceHandler(service),
            members: ClusterService::new(self.frontend(app), self.directory.clone()),
            gateway: self.gateway.clone(),
            security: self.certificates.peer.clone(),
            app: app.clone(),
        };
        ServerPort {
            tls,
            // The service decides it for each member.
            allow_plain: true,
            http2: Http2Settings::PEERS,
            bodies: BodyRules::Stream {
                timeout: self.body_timeout(),
                first_bytes_max: HELLO_BYTES_MAX,
            },
            ..self.small_port("peer", connections, Arc::new(handler))
        }
    }

    /// Returns a port for few connections and small requests, without encryption.
    fn small_port(
        &self,
        name: &'static str,
        connections: usize,
        handler: SharedHandler,
    ) -> ServerPort {
        let admission = ClientAdmission::new(SMALL_BUDGET, self.body_timeout(), self.clock.clone());
        ServerPort {
            name,
            tls: None,
            allow_plain: true,
            http2: Http2Settings::CLIENTS,
            bodies: BodyRules::Single {
                timeout: self.body_timeout(),
                assumed_bytes: SMALL_BUDGET,
            },
            is_stream: |_| false,
            limits: ConnectionLimits::new(connections, admission, None, &self.clock),
            handler,
        }
    }

    fn body_timeout(&self) -> Duration {
        Duration::from_millis(self.settings.config.limits.request_timeout_ms)
    }
}

/// Listeners that are closed together.
pub(super) struct ListenerGroup {
    close: watch::Sender<bool>,
    serving: Vec<JoinHandle<()>>,
}

impl ListenerGroup {
    /// Closes the listeners and waits for current requests, until [`DRAIN_TIMEOUT`] on a clock that was
    /// started at shutdown.
    pub async fn close(self, clock: Clock) {
        self.close.send_replace(true);
        for mut listener in self.serving {
            let left = DRAIN_TIMEOUT.saturating_sub(Duration::from_micros(clock.now_us()));
            if timeout(left, &mut listener).await.is_err() {
                tracing::warn!("aborting requests still in progress after {DRAIN_TIMEOUT:?}");
                listener.abort();
            }
        }
    }
}
