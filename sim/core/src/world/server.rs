//! The process of a node: the product, assembled as by `sisyphus serve`, on simulated interfaces. It finds out
//! by itself which member it is.

use std::{
    future::pending,
    sync::{Arc, Weak},
    time::Duration,
};

use parking_lot::Mutex;
use sisyphus::{
    api::{
        auth::{Authenticator, Passwords, Tokens},
        grpc::Frontend,
    },
    cluster::Directory,
    config::Config,
    env::{Clock, task::watch},
    gateway::{Gateway, SHARD},
    lifecycle::{
        AssembledNode, Dialer, LocalMember, NodeAssembly, StartError, bootstrap, cluster_view,
        is_stranded, node_config,
    },
    machine,
    machine::{Command, Request, TEST_VERSION},
    node::{Environment, Node, NodeConfig, look},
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
    monitor::ProcessObserver,
    peer_links::{PeerReceiver, PeerSender, open_streams},
};
use crate::{
    api::{RedisFrontEnd, Services},
    draw::{Stream, draw},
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
        let mut launch = LaunchSpec::founder(node);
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
    /// Returns the means to ask other members. The label selects the random numbers.
    fn dialer(&self, label: &str) -> Dialer {
        Dialer {
            security: self.world.security(),
            clock: self.clock.clone(),
            rng: self.rng.fork(label),
        }
    }

    async fn run(mut self) {
        let (world, node) = (&self.world, self.node);
        let mut config = world.config(node);
        if world.with_node(node, |state| std::mem::take(&mut state.needs_addresses)) {
            config.join = world.addresses_for(node);
        }
        let disk = self.world.drives[&self.node].boot();
        // On an empty disk it would join again. The operator who removed it does not want that.
        if !self.world.is_present(self.node) && matches!(look(disk.as_ref()).await, Ok(None)) {
            return;
        }
        let local = bootstrap(&config, &disk, &self.dialer("entry")).await;
        if !self.world.is_alive(self.node, self.incarnation) {
            return;
        }
        match local {
            Ok(local) => {
                self.become_member(local.node);
                self.serve(config, local).await;
            }
            Err(StartError::Join { .. }) => {
                self.world.start_later(self.node);
            }
            Err(error) => self.fail(&format!("refuses to start: {error}")),
        }
    }

    /// Takes over the machine for the member that the process turns out to be.
    fn become_member(&mut self, node: NodeId) {
        if node != self.node && self.world.hand_over(self.node, node) {
            self.node = node;
            self.incarnation = self.world.incarnation(node);
        }
    }

    async fn serve(self, config: Config, local: LocalMember) {
        let (world, node) = (&self.world, self.node);
        let data_dir_id = local.data_dir_id;
        let directory = NodeAssembly::directory(&config, &local, false, &self.clock);
        let peer_url = cluster_view(&config, &local).peer_url;
        world.with_node(node, |state| {
            (state.directory, state.peer_url) = (Some(directory.clone()), peer_url);
        });
        let transport = Arc::new(PeerSender {
            world: Arc::downgrade(world),
            directory: directory.clone(),
            port: world.net.boot(node),
        });
        let assembly = NodeAssembly {
            node_config: NodeConfig {
                supported_version: self.supported_version(),
                ..node_config(&config, &local)
            },
            config: config.clone(),
            zone: world.zone(node),
            local,
            directory: directory.clone(),
            environment: Environment {
                disk: world.drives[&node].boot(),
                transport: transport.clone(),
                clock: self.clock.clone(),
                rng: self.rng.fork("host"),
                observer: Some(Arc::new(ProcessObserver::new(
                    world,
                    node,
                    self.incarnation,
                ))),
            },
            dialer: self.dialer("presence"),
            listed_url: None,
            operations_max: None,
            backups: Some(world.backup_target(node)),
            orchestrator: None,
        };
        let mut assembled = match assembly.start().await {
            Ok(assembled) => assembled,
            Err(error) => return self.fail(&format!("refuses to start: {error}")),
        };
        // A fault may have struck during the last step of the start.
        if !world.is_alive(node, self.incarnation) {
            return;
        }
        let AssembledNode {
            host,
            gateway,
            tasks,
            ..
        } = &mut assembled;
        world.with_node(node, |state| state.server = Some(host.clone()));
        let receiver = PeerReceiver {
            world: Arc::downgrade(world),
            node,
            directory: directory.clone(),
            server: host.clone(),
            streams: Mutex::default(),
        };
        world.net.attach(node, Arc::new(receiver));
        let clock = &self.clock;
        tasks.spawn(open_streams(directory.clone(), transport, clock.clone()));
        if world.has_moved(node) && is_stranded(host, &directory) {
            let world = Arc::downgrade(world);
            tasks.spawn(help_stranded(world, host.clone(), directory.clone()));
        }
        if host.supported_version() == TEST_VERSION {
            let world = Arc::downgrade(world);
            tasks.spawn(send_test_commands(world, host.clone(), clock.clone()));
        }
        let (closes, stopping) = watch::channel(false);
        let auth = self.authenticator(&config, gateway).await;
        let redis = (world.plan.has_redis())
            .then(|| RedisFrontEnd::new(gateway, auth.clone(), clock, &self.rng));
        let frontend = Frontend::new(
            gateway.clone(),
            auth,
            config.cluster_id(),
            node,
            &config.limits,
        );
        let services = Services::new(gateway.clone(), frontend, directory, stopping, redis);
        let services = Arc::new(services);
        world.with_node(node, |state| state.service = Some(services.clone()));
        world.api.serves(node);
        let serving = tonic::transport::Server::builder()
            .add_service(KvServer::new(services.kv.clone()))
            .add_service(AuthServer::new(services.auth.clone()))
            .add_service(MaintenanceServer::new(services.maintenance.clone()))
            .add_service(ClusterServer::new(services.cluster.clone()))
            .serve(world.address(node));
        let failure = host.failure();
        let reason = tokio::select! {
            biased;
            reason = failure.wait() => format!("has stopped serving: {reason}"),
            Err(error) = serving => format!("cannot serve: {error}"),
            Ok(()) = world.stop_signal(node) => {
                let close_clients = || {
                    closes.send_replace(true);
                    world.with_node(node, |state| state.service.take());
                };
                return world.stop_gracefully((node, data_dir_id), assembled, close_clients).await;
            }
        };
        world.with_node(node, |state| state.service.take());
        match failure.is_repairable() {
            true => world.process_repairs(node, &reason),
            false => self.fail(&reason),
        }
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
