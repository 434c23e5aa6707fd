//! The platform of a server of either cluster: its peers, and its port for clients.

use std::{net::SocketAddr, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use sisyphus::{
    api::{
        auth::{Authenticator, Passwords, Tokens},
        grpc::{
            AuthService, ClusterService, DiscoveryService, Frontend, KvService, LeaseService,
            MaintenanceService, WatchService,
        },
    },
    client::ClientSecurity,
    cluster::Directory,
    env::{Clock, Inbound, Transport, task::watch},
    lifecycle::{
        AssembledNode, Attachments, Dialer, DirectoryAccess, LocalMember, PeerPorts, Platform,
        settings::Settings,
    },
    node::Node,
    rng::Rng,
    rpc::proto::{
        etcdserverpb::{
            auth_server::AuthServer, cluster_server::ClusterServer, kv_server::KvServer,
            lease_server::LeaseServer, maintenance_server::MaintenanceServer,
            watch_server::WatchServer,
        },
        sisyphuspb::discovery_server::DiscoveryServer,
    },
    types::NodeId,
};
use tokio::time::sleep;

use super::{
    PAUSE,
    machines::{SiteMachine, SitePeers, SiteServer, address},
};
use crate::server::{
    AcceptedStreams, ClosedPorts, ProcessDirectory, open_streams, plain_attachments,
};

/// The platform of one process.
pub(super) struct SitePlatform {
    machine: Arc<SiteMachine>,
    process: u64,
    directory: ProcessDirectory,
    clock: Clock,
    rng: Rng,
    transport: Option<Arc<dyn Transport>>,
    /// Ends the streams of clients when it is dropped.
    stopping: watch::Sender<bool>,
}

/// The incoming side of one process.
struct SiteReceiver {
    peers: Arc<SitePeers>,
    host: Node,
    streams: AcceptedStreams,
}

impl SitePlatform {
    /// Creates that of the process with this number.
    pub fn new(machine: Arc<SiteMachine>, process: u64, rng: Rng) -> SitePlatform {
        SitePlatform {
            directory: ProcessDirectory::from(&machine.drive),
            machine,
            process,
            clock: Clock::system(),
            rng,
            transport: None,
            stopping: watch::Sender::new(false),
        }
    }
}

impl Inbound for SiteReceiver {
    fn deliver(&self, from: NodeId, frame: Bytes) {
        let Some(sender) = self.peers.directories.lock().get(&from).cloned() else {
            return;
        };
        if self.streams.accept(from, &sender, || false).is_ok() {
            sender.accepted_by(self.host.id());
            if !frame.is_empty() {
                self.host.deliver(from, frame);
            }
        }
    }
}

#[async_trait]
impl Platform for SitePlatform {
    fn directory(&self) -> &dyn DirectoryAccess {
        &self.directory
    }

    fn dialer(&self) -> Dialer {
        Dialer {
            security: ClientSecurity::default(),
            clock: self.clock.clone(),
            rng: self.rng.clone(),
        }
    }

    fn peer_ports(&self) -> Arc<dyn PeerPorts> {
        Arc::new(ClosedPorts)
    }

    fn source_security(&self) -> Option<ClientSecurity> {
        Some(ClientSecurity::default())
    }

    async fn connect(&mut self, local: &LocalMember, directory: &Directory) -> Attachments {
        let peers = &self.machine.peers;
        *self.machine.member.lock() = Some(local.node);
        peers
            .directories
            .lock()
            .insert(local.node, directory.clone());
        plain_attachments(self.transport.insert(peers.net.boot(local.node)).clone())
    }

    async fn serve(&mut self, settings: &Settings, node: &mut AssembledNode) {
        let SitePlatform { machine, clock, .. } = self;
        let AssembledNode {
            host,
            gateway,
            directory,
            ..
        } = node;
        let receiver = SiteReceiver {
            peers: machine.peers.clone(),
            host: host.clone(),
            streams: AcceptedStreams::new(host.id(), directory.clone()),
        };
        machine.peers.net.attach(host.id(), Arc::new(receiver));
        let transport = self.transport.take().expect("it is connected");
        node.tasks
            .spawn(open_streams(directory.clone(), transport, clock.clone()));

        let config = &settings.config;
        let tokens = Tokens::load(&config.auth, clock)
            .await
            .expect("there are no keys");
        let auth = Authenticator::new(
            gateway.clone(),
            tokens,
            Passwords::new(config.auth.bcrypt_cost),
        );
        let cluster = gateway.status().cluster;
        let frontend = Frontend::new(gateway.clone(), auth, cluster, host.id(), &config.limits);
        self.stopping = watch::Sender::new(false);
        let port = serve_clients(
            frontend,
            directory.clone(),
            self.stopping.subscribe(),
            address(machine.label),
        );
        node.tasks.spawn(port);
        *machine.serving.lock() = Some(SiteServer {
            process: self.process,
            host: host.clone(),
            gateway: gateway.clone(),
            mirror: node.mirror.clone(),
        });
    }
}

async fn serve_clients(
    frontend: Frontend,
    directory: Directory,
    stopping: watch::Receiver<bool>,
    address: SocketAddr,
) {
    loop {
        let of = || frontend.clone();
        let served = tonic::transport::Server::builder()
            .add_service(KvServer::new(KvService::new(of())))
            .add_service(WatchServer::new(WatchService::new(of(), stopping.clone())))
            .add_service(LeaseServer::new(LeaseService::new(of(), stopping.clone())))
            .add_service(AuthServer::new(AuthService::new(of())))
            .add_service(MaintenanceServer::new(MaintenanceService::new(of())))
            .add_service(ClusterServer::new(ClusterService::new(
                of(),
                directory.clone(),
            )))
            .add_service(DiscoveryServer::new(DiscoveryService::new(
                of(),
                directory.clone(),
            )))
            .serve(address);
        // Unlike a kernel, madsim keeps a port taken until the last call to the previous start has ended.
        let _ = served.await;
        sleep(PAUSE).await;
    }
}
