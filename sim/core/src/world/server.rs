//! The process of a node: the product, assembled as by `sisyphus serve`, on simulated interfaces. It finds out
//! by itself which member it is.

use std::{
    future::pending,
    sync::{Arc, Weak},
    time::Duration,
};

use sisyphus::{
    api::{
        auth::{Authenticator, Passwords, Tokens},
        grpc::Frontend,
    },
    cluster::Directory,
    config::Config,
    env::{
        Clock,
        task::{Tasks, watch},
    },
    gateway::{Gateway, SHARD},
    lifecycle::{AssembledNode, Dialer, StartError, is_stranded},
    machine,
    machine::{Command, Request, TEST_VERSION},
    node::{Node, look},
    rng::Rng,
    rpc::proto::etcdserverpb::{
        auth_server::AuthServer, cluster_server::ClusterServer, kv_server::KvServer,
        maintenance_server::MaintenanceServer,
    },
    types::NodeId,
};

use super::{
    World,
    fleet::{LaunchSpec, address_of},
    observer::ProcessObserver,
    peer_links::{PeerReceiver, PeerSender},
    peer_ports::PeerPortClient,
};
use crate::{
    api::{CallerConnections, RedisFrontEnd, Services},
    draw::{Stream, draw},
    server::{AcceptedStreams, EnteredNode, forked, open_streams},
};

/// The randomness of a process.
const NODE: Stream = Stream::new("node");

/// The time between two test commands of a node.
const TEST_COMMAND_INTERVAL: Duration = Duration::from_millis(50);

/// The time after which an operator helps a node that has moved and finds no other member.
const STRANDED_TIME: Duration = Duration::from_secs(1);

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

/// A process that starts.
struct Process {
    world: Arc<World>,
    node: NodeId,
    incarnation: u64,
    clock: Clock,
    rng: Rng,
}

/// Runs the process on `machine` until it is killed. A failure without an excuse is a violation.
async fn run(world: Arc<World>, machine: NodeId) {
    let node = world.occupant(machine);
    let incarnation = world.incarnation(node);
    let clock = Clock::system();
    let (offset_ms, drift_ppm) = world.with_node(node, |state| {
        state.clock = Some(clock.clone());
        state.clock_error
    });
    clock.set_skew(offset_ms, drift_ppm);
    let rng = draw(world.seed.get(), NODE.of(node), incarnation);
    let process = Process {
        world,
        node,
        incarnation,
        clock,
        rng,
    };
    process.run().await;
    pending().await
}

impl Process {
    /// Returns the means to ask other members.
    fn dialer(&self) -> Dialer {
        Dialer {
            security: self.world.security(),
            clock: self.clock.clone(),
            rng: self.rng.clone(),
        }
    }

    async fn run(mut self) {
        let world = self.world.clone();
        let node = self.node;
        let line = world.next_command_line(node);
        let drive = world.drive(node);
        let peer_url = world.listening_url(node);
        // On an empty disk it would join again. The operator who removed it does not want that.
        if !world.is_present(node) && matches!(look(drive.boot().as_ref()).await, Ok(None)) {
            return;
        }
        let ports = PeerPortClient::new(&world, Some(node));
        let ask =
            |address: &str, is_linearizable| ports.clone().ask(address.to_owned(), is_linearizable);
        let entered = Box::pin(line.enter(drive, self.dialer(), ask)).await;
        if !world.is_alive(node, self.incarnation) {
            return;
        }
        match entered {
            Ok(entered) => {
                self.become_member(entered.local.node);
                world.with_node(self.node, |state| {
                    state.directory = Some(entered.directory.clone());
                    state.peer_url = Some(peer_url);
                });
                self.serve(entered).await;
            }
            Err(StartError::Join { .. }) => world.start_later(node),
            Err(error) => self.fail(&format!("refuses to start: {error}")),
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

    /// Serves until a failure or the signal to stop.
    async fn serve(self, entered: EnteredNode) {
        let world = &self.world;
        let node = self.node;
        let data_dir_id = entered.local.data_dir_id;
        let config = entered.config.clone();
        let directory = entered.directory.clone();
        let assembled = match Box::pin(self.assemble(entered)).await {
            Ok(Some(assembled)) => assembled,
            Ok(None) => return,
            Err(error) => return self.fail(&format!("refuses to start: {error}")),
        };
        let (closes, stopping) = watch::channel(false);
        let client_port = self
            .listen(&config, &assembled.gateway, directory, stopping)
            .await;
        let failure = assembled.host.failure();
        let reason = tokio::select! {
            biased;
            reason = failure.wait() => format!("has stopped serving: {reason}"),
            Ok(()) = world.stop_signal(node) => {
                let close_clients = || {
                    closes.send_replace(true);
                    drop(client_port);
                    world.with_node(node, |state| state.service.take());
                };
                return world.stop_gracefully((node, data_dir_id), assembled, close_clients).await;
            }
        };
        world.with_node(node, |state| {
            (state.service.take(), state.peer_service.take())
        });
        match failure.is_repairable() {
            true => world.process_repairs(node, &reason),
            false => self.fail(&reason),
        }
    }

    /// Starts the node, and connects it to its peers. Returns `None` if a fault has ended the process during the last step.
    async fn assemble(&self, entered: EnteredNode) -> Result<Option<AssembledNode>, StartError> {
        let world = &self.world;
        let node = self.node;
        let clock = &self.clock;
        let directory = entered.directory.clone();
        let transport = Arc::new(PeerSender {
            world: Arc::downgrade(world),
            directory: directory.clone(),
            port: world.net.boot(node),
        });
        let observer = ProcessObserver::new(world, node, self.incarnation);
        let mut assembly = entered.assembly(transport.clone());
        assembly.node_config.supported_version = self.supported_version();
        assembly.environment.observer = Some(Arc::new(observer));
        assembly.peer_ports = Some(Arc::new(PeerPortClient::new(world, Some(node))));
        assembly.options.zone = world.zone(node);
        assembly.backups = Some(world.backup_target(node));
        assembly.orchestrator = world.orchestrator(node, forked(&self.dialer(), "turns"));
        let mut assembled = assembly.start().await?;
        if !world.is_alive(node, self.incarnation) {
            return Ok(None);
        }
        let AssembledNode { host, tasks, .. } = &mut assembled;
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
        tasks.spawn(open_streams(directory.clone(), transport, clock.clone()));
        if world.has_moved(node) && !world.has_etcd_flags() && is_stranded(host, &directory) {
            tasks.spawn(help_stranded(
                Arc::downgrade(world),
                host.clone(),
                directory,
            ));
        }
        if host.supported_version() == TEST_VERSION {
            let world = Arc::downgrade(world);
            tasks.spawn(send_test_commands(world, host.clone(), clock.clone()));
        }
        Ok(Some(assembled))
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
        let redis = (world.plan.has_redis())
            .then(|| RedisFrontEnd::new(gateway, auth.clone(), &self.clock, &self.rng));
        let cluster = config.cluster_id();
        let frontend = Frontend::new(gateway.clone(), auth, cluster, node, &config.limits);
        let weak = Arc::downgrade(world);
        let is_healed = move || weak.upgrade().is_none_or(|world| world.is_healed());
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
        let serving = tonic::transport::Server::builder()
            .add_service(KvServer::new(services.kv.clone()))
            .add_service(AuthServer::new(services.auth.clone()))
            .add_service(MaintenanceServer::new(services.maintenance.clone()))
            .add_service(ClusterServer::new(services.cluster.clone()))
            .serve(world.address(node));
        let mut port = Tasks::default();
        port.spawn(async move { serving.await.expect("the port is free") });
        port
    }

    async fn authenticator(&self, config: &Config, gateway: &Gateway) -> Authenticator {
        let tokens = Tokens::load(&config.auth, &self.clock).await;
        let tokens = tokens.expect("a plan's tokens are valid");
        let passwords = Passwords::new(config.auth.bcrypt_cost);
        Authenticator::new(gateway.clone(), tokens, passwords)
    }

    /// Returns the newest cluster version that the process supports.
    fn supported_version(&self) -> u32 {
        let is_upgraded = |ms| self.world.now_us() >= ms * 1_000;
        match self.world.plan.upgrade_ms.is_some_and(is_upgraded) {
            true => TEST_VERSION,
            false => machine::VERSION,
        }
    }

    /// Reports that the process cannot continue.
    fn fail(&self, reason: &str) {
        self.world.process_failed(self.node, reason);
    }
}

/// Sends commands of the kind that the newer cluster version introduces, from before the cluster runs at that
/// version. A node that received one too early would stop. Ends with the fault phase, so that the replicas can
/// agree afterwards.
async fn send_test_commands(world: Weak<World>, node: Node, clock: Clock) {
    for number in 0.. {
        clock.sleep(TEST_COMMAND_INTERVAL).await;
        if world.upgrade().is_none_or(|world| world.is_healed()) {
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
