//! The process of a node: the product, under the supervisor of `sisyphus serve`, on a simulated platform. It finds out
//! by itself which member it is.

use std::{
    future::pending,
    sync::{Arc, Weak},
    time::Duration,
};

use async_trait::async_trait;
use sisyphus::{
    api::{
        auth::{Authenticator, Passwords, Tokens},
        grpc::Frontend,
    },
    cluster::Directory,
    config::Config,
    env::{
        Clock, Transport,
        task::{Tasks, watch},
    },
    gateway::{Gateway, SHARD},
    lifecycle::{
        AssembledNode, Attachments, Dialer, DirectoryAccess, LocalMember, NodeEnd, PeerPorts,
        Platform, StartError, Supervisor, is_stranded, settings::Settings,
    },
    machine::{Command, Request, TEST_VERSION},
    node::{FailureReason, Node, look},
    rng::Rng,
    rpc::proto::{
        etcdserverpb::{
            auth_server::AuthServer, cluster_server::ClusterServer, kv_server::KvServer,
            maintenance_server::MaintenanceServer,
        },
        sisyphuspb::discovery_server::DiscoveryServer,
    },
    types::{Endpoint, NodeId},
};

use super::{
    World,
    backups::DrainedNode,
    fleet::{LaunchSpec, address_of},
    observer::ProcessObserver,
    peer_links::{PeerReceiver, PeerSender},
    peer_ports::PeerPortClient,
};
use crate::{
    api::{CallerConnections, RedisFrontEnd, Services},
    draw::{Stream, draw},
    plan::Deployment,
    server::{AcceptedStreams, ProcessDirectory, open_streams},
};

/// The randomness of a process.
const NODE: Stream = Stream::new("node");

/// The time between two test commands of a node.
const TEST_COMMAND_INTERVAL: Duration = Duration::from_millis(50);

/// The time after which an operator helps a node that has moved and finds no other member.
const STRANDED_TIME: Duration = Duration::from_secs(1);

/// The pause between two attempts to bind the port for clients.
const BIND_INTERVAL: Duration = Duration::from_millis(10);

/// Starts the founders of the cluster.
pub(super) fn start_founders(world: &Arc<World>) {
    for node in world.plan.node_ids() {
        let mut launch = world.founder_launch(node);
        if world.plan.is_late_founder(node) {
            launch.join = world.addresses_for(node);
        }
        start(world, node, launch);
    }
}

/// Creates a machine for `node`, and starts its process.
pub(super) fn start(world: &Arc<World>, node: NodeId, launch: LaunchSpec) {
    world.register(node, launch);
    // The world owns the machines, so they must not keep it alive.
    let weak = Arc::downgrade(world);
    let builder = world.handle.create_node().name(node.to_string());
    let machine = builder
        .ip(address_of(node).ip())
        .init(move || {
            let world = weak.upgrade().expect("processes end before their world");
            run(world, node)
        })
        .build();
    world.with_node(node, |state| state.sim_node = Some(machine.id()));
}

/// A process, as the platform of its node.
struct Process {
    world: Arc<World>,
    node: NodeId,
    /// The number of the present start, which also changes when the node starts again within the process.
    incarnation: u64,
    directory: ProcessDirectory,
    clock: Clock,
    rng: Rng,
    /// The URL at which it listens for peers.
    peer_url: Endpoint,
    transport: Option<Arc<dyn Transport>>,
    /// The signal that ends the streams of clients, and the task of their port.
    client_port: Option<(watch::Sender<bool>, Tasks)>,
    drained: Option<DrainedNode>,
    /// The time at which its port for peers was closed, in microseconds.
    closed_us: Option<u64>,
}

/// Runs the process on `machine` until it is killed. A failure that no fault explains is a violation.
async fn run(world: Arc<World>, machine: NodeId) {
    let node = world.occupant(machine);
    let incarnation = world.incarnation(node);
    let clock = Clock::system();
    let (offset_ms, drift_ppm) = world.with_node(node, |state| {
        state.clock = Some(clock.clone());
        state.clock_error
    });
    clock.set_skew(offset_ms, drift_ppm);
    let mut settings = world.next_command_line(node);
    settings.startup.zone = world.zone(node);
    let directory = ProcessDirectory::from(world.drive(node));
    // On an empty disk it would join again. The operator who removed it does not want that.
    if !world.is_present(node) && matches!(look(directory.unlocked().as_ref()).await, Ok(None)) {
        return pending().await;
    }
    let process = Process {
        rng: draw(world.seed.get(), NODE.of(node), incarnation),
        peer_url: world.listening_url(node),
        world: world.clone(),
        node,
        incarnation,
        directory,
        clock,
        transport: None,
        client_port: None,
        drained: None,
        closed_us: None,
    };
    let started = Box::pin(Supervisor::start(settings, process)).await;
    // The node may have turned out to be another member.
    let node = world.occupant(machine);
    match started {
        Ok(supervisor) => Box::pin(supervise(supervisor)).await,
        // A fault has ended the process during the last step.
        Err(_) if !world.is_running(node) => {}
        Err(error) => world.start_failed(node, error),
    }
    pending().await
}

/// Runs a node until it ends by itself, or has obeyed the signal to stop.
async fn supervise(mut supervisor: Supervisor<Process>) {
    let world = supervisor.platform.world.clone();
    let signal = world.stop_signal(supervisor.platform.node);
    let signal = async {
        if signal.await.is_err() {
            pending().await
        }
    };
    let ended = supervisor.run(signal).await;
    supervisor.platform.await_life().await;
    let node = supervisor.platform.node;
    let Err(end) = ended else {
        supervisor.stop().await;
        return world.exit_gracefully(node, supervisor.platform.closed_us);
    };
    world.with_node(node, |state| {
        (state.service.take(), state.peer_service.take())
    });
    match end {
        NodeEnd::Failed(_, reason) => {
            let text = format!("has stopped serving: {reason}");
            world.process_failed(node, &FailureReason { text, ..reason });
        }
        NodeEnd::Unreleased(_, reason) => {
            world.process_repairs(node, &reason);
            world.start_later(node);
        }
        NodeEnd::Start(error) => world.start_failed(node, error),
    }
}

#[async_trait]
impl Platform for Process {
    fn directory(&self) -> &dyn DirectoryAccess {
        &self.directory
    }

    fn dialer(&self) -> Dialer {
        Dialer {
            security: self.world.security(),
            clock: self.clock.clone(),
            rng: self.rng.clone(),
        }
    }

    fn peer_ports(&self) -> Arc<dyn PeerPorts> {
        Arc::new(PeerPortClient::new(&self.world, Some(self.node)))
    }

    async fn connect(&mut self, local: &LocalMember, directory: &Directory) -> Attachments {
        self.await_life().await;
        self.become_member(local.node);
        let (world, node) = (&self.world, self.node);
        world.with_node(node, |state| {
            state.directory = Some(directory.clone());
            state.peer_url = Some(self.peer_url.clone());
        });
        let transport = Arc::new(PeerSender {
            world: Arc::downgrade(world),
            directory: directory.clone(),
            port: world.net.boot(node),
        });
        self.transport = Some(transport.clone());
        Attachments {
            transport,
            observer: Some(Arc::new(ProcessObserver::new(
                world,
                node,
                self.incarnation,
            ))),
            supported_version: world.installed_version(node),
            backups: Some(world.backups.target(node)),
            orchestrator: world
                .kubernetes
                .orchestrator(node, self.dialer().fork("turns")),
        }
    }

    async fn serve(&mut self, settings: &Settings, server: &mut AssembledNode) {
        self.await_life().await;
        let (world, node, clock) = (&self.world, self.node, &self.clock);
        let AssembledNode {
            host,
            directory,
            tasks,
            ..
        } = server;
        world.with_node(node, |state| {
            state.server = Some(host.clone());
            state.introduced_us.clear();
        });
        let receiver = PeerReceiver {
            world: Arc::downgrade(world),
            node,
            server: host.clone(),
            secrets: world.with_node(node, |state| state.secrets.clone()),
            streams: AcceptedStreams::new(node, directory.clone()),
        };
        world.net.attach(node, Arc::new(receiver));
        let transport = self.transport.take().expect("it is connected");
        tasks.spawn(open_streams(directory.clone(), transport, clock.clone()));
        if world.has_moved(node) && !world.has_etcd_flags() && is_stranded(host, directory) {
            tasks.spawn(help_stranded(
                Arc::downgrade(world),
                host.clone(),
                directory.clone(),
            ));
        }
        if host.supported_version() == TEST_VERSION {
            tasks.spawn(send_test_commands(
                Arc::downgrade(world),
                host.clone(),
                clock.clone(),
            ));
        }
        let (closes, stopping) = watch::channel(false);
        let port = self.listen(
            &settings.config,
            &server.gateway,
            server.directory.clone(),
            stopping,
        );
        self.client_port = Some((closes, port.await));
    }

    async fn close_clients(&mut self, server: &AssembledNode, _: Clock) {
        if let Some((closes, _port)) = self.client_port.take() {
            closes.send_replace(true);
        }
        self.world
            .with_node(self.node, |state| state.service.take());
        self.drained = Some(self.world.backups.drain_clients(server).await);
    }

    async fn close_peers(&mut self, server: &AssembledNode, _: Clock) {
        let (world, node) = (&self.world, self.node);
        self.closed_us = Some(world.now_us());
        let port = world.with_node(node, |state| state.peer_service.take());
        (world.nemesis).drop_later(Box::new((port, world.net.stop(node))));
        if let Some(drained) = self.drained.take() {
            world.backups.check_last_archive(server, drained);
        }
    }

    async fn renew(&mut self, _: &Settings, reason: &FailureReason) -> Result<(), StartError> {
        self.await_life().await;
        let (world, node) = (&self.world, self.node);
        world.process_repairs(node, reason);
        self.incarnation = world.renew(node);
        self.rng = draw(world.seed.get(), NODE.of(node), self.incarnation);
        self.closed_us = None;
        Ok(())
    }
}

impl Process {
    /// Never returns if a fault has ended the process during its last step.
    async fn await_life(&self) {
        if !self.world.is_alive(self.node, self.incarnation) {
            pending().await
        }
    }

    /// Takes over the machine for the member that the process turns out to be.
    fn become_member(&mut self, node: NodeId) {
        if node != self.node {
            self.world.hand_over(self.node, node);
            self.node = node;
            self.incarnation = self.world.incarnation(node);
        }
    }

    /// Offers the services to clients and peers. Returns the task of the port for clients.
    async fn listen(
        &self,
        config: &Config,
        gateway: &Gateway,
        directory: Directory,
        stopping: watch::Receiver<bool>,
    ) -> Tasks {
        let world = &self.world;
        let node = self.node;
        let auth = self.authenticator(config, gateway).await;
        let timeout = world.plan.redis_timeout();
        let redis = (world.plan.has_redis())
            .then(|| RedisFrontEnd::new(gateway, auth.clone(), &self.clock, &self.rng, timeout));
        let cluster = gateway.status().cluster;
        let frontend = Frontend::new(gateway.clone(), auth, cluster, node, &config.limits)
            .with_etcd_answers(world.plan.deployment == Deployment::EtcdFlags);
        let weak = Arc::downgrade(world);
        let is_healed = move || weak.upgrade().is_none_or(|world| world.nemesis.is_healed());
        let connections = CallerConnections::new(gateway, self.rng.fork("memory"), is_healed);
        let services = Services::new(
            gateway.clone(),
            frontend,
            directory,
            stopping,
            redis,
            connections,
        );
        let services = Arc::new(services);
        world.with_node(node, |state| {
            state.service = Some(services.clone());
            state.peer_service = Some(services.clone());
        });
        world.api.serves(node);
        let (address, mut port) = (world.address(node), Tasks::default());
        let serve = move || {
            tonic::transport::Server::builder()
                .add_service(KvServer::new(services.kv.clone()))
                .add_service(AuthServer::new(services.auth.clone()))
                .add_service(MaintenanceServer::new(services.maintenance.clone()))
                .add_service(ClusterServer::new(services.cluster.clone()))
                .add_service(DiscoveryServer::new(services.discovery.clone()))
                .serve(address)
        };
        port.spawn(async move {
            // Unlike a kernel, madsim keeps a port taken until the last call to the previous start has ended.
            while serve().await.is_err() {
                tokio::time::sleep(BIND_INTERVAL).await;
            }
        });
        port
    }

    async fn authenticator(&self, config: &Config, gateway: &Gateway) -> Authenticator {
        let tokens = Tokens::load(&config.auth, &self.clock).await;
        let tokens = tokens.expect("a plan's tokens are valid");
        let passwords = Passwords::new(config.auth.bcrypt_cost);
        Authenticator::new(gateway.clone(), tokens, passwords)
    }
}

/// Sends commands of the kind that the newer cluster version introduces, from before the cluster runs at that
/// version. A node that received one too early would stop. Ends with the fault phase, so that the replicas can
/// agree afterwards.
async fn send_test_commands(world: Weak<World>, node: Node, clock: Clock) {
    for number in 0.. {
        clock.sleep(TEST_COMMAND_INTERVAL).await;
        if world
            .upgrade()
            .is_none_or(|world| world.nemesis.is_healed())
        {
            return;
        }
        let command = Command::anonymous(Request::Test(number)).encode();
        // The outcome does not matter: the oracles compare the state of all nodes.
        drop(node.write(SHARD, command, clock.now_us()).await);
    }
}

/// Does what a stranded node asks of its operator: restarts it with the addresses of the others in `join`.
async fn help_stranded(world: Weak<World>, host: Node, directory: Directory) {
    tokio::time::sleep(STRANDED_TIME).await;
    let node = host.id();
    if let Some(world) = world.upgrade()
        && world.is_present(node)
        && is_stranded(&host, &directory)
    {
        world.with_node(node, |state| state.needs_addresses = true);
        world.start_later(node);
    }
}
