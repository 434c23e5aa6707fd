//! The process of a server: the steps of `sisyphus serve`, from the opening of the data directory to the graceful stop.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
};

use async_trait::async_trait;
use parking_lot::Mutex;
use sisyphus::{
    api::{
        auth::{Authenticator, Passwords, Tokens},
        grpc::{ClusterService, Frontend},
    },
    client::ClientSecurity,
    cluster::{AcceptedStream, Directory, Roster},
    config::Config,
    env::{
        Clock, Disk, DiskResult,
        task::{Tasks, watch},
    },
    gateway::{Gateway, SHARD},
    lifecycle::{
        AssembledNode, Dialer, DirectoryAccess, DirectoryOpening, InitialCluster, KubernetesServer,
        LocalMember, NodeAssembly, StartError, StatefulSet, enter, node_config,
    },
    node::{Environment, Node},
    rpc::proto::etcdserverpb::cluster_server::ClusterServer,
    types::{Endpoint, NodeId},
};
use tokio::sync::Notify;

use super::{
    ProcessExit, Site, address_of,
    ledger::{ClaimedMember, MemberObserver},
    links::{IncomingLinks, OutgoingLinks},
    peer_address_of, station,
};
use crate::{
    disk::Drive,
    draw::{Stream, draw},
    oracle::Violation,
};

/// The randomness of a start.
const START: Stream = Stream::new("deployed node");

/// The command line of a server.
#[derive(Clone)]
pub(in crate::deployment) struct ServerLaunch {
    pub config: Config,
    /// The URL at which it listens for peers.
    pub peer_url: Endpoint,
    /// The secrets that it accepts from peers. It sends the first one. `None` stands for a peer without one.
    pub secrets: Vec<Option<String>>,
    pub way_in: WayIn,
}

/// The rules by which a server finds its place.
#[derive(Clone)]
pub(in crate::deployment) enum WayIn {
    /// Those of the server's own settings.
    Configured,
    /// The same in a StatefulSet, with the means to connect to the Kubernetes API.
    Pod(Arc<dyn Fn() -> Arc<dyn KubernetesServer> + Send + Sync>),
    /// Those of etcd.
    Etcd(InitialCluster),
}

/// A node that has started.
pub(in crate::deployment) struct ServingNode {
    pub machine: usize,
    pub member: ClaimedMember,
    pub host: Node,
    pub gateway: Gateway,
    /// Its applied membership.
    pub roster: watch::Receiver<Roster>,
    /// True if a peer has sent it a list of members while it looked for its place.
    pub was_informed: bool,
    /// False if the member has served from another data directory before.
    pub(super) has_its_disk: bool,
    pub(super) directory: Directory,
    pub(super) peer_url: Endpoint,
    pub(super) secrets: Vec<Option<String>>,
    /// The accepted streams by machine, with their senders.
    pub(super) streams: Mutex<BTreeMap<usize, (Weak<ServingNode>, AcceptedStream)>>,
    is_open: AtomicBool,
    /// True once it has stopped, which ends the connections of its clients. Its process may continue.
    pub(super) has_stopped: watch::Sender<bool>,
}

/// A process of the server.
struct ServerProcess {
    site: Arc<Site>,
    machine: usize,
    launch: ServerLaunch,
}

/// The data directory on a drive, as one process sees it.
struct DriveDirectory {
    drive: Drive,
    disk: Arc<dyn Disk>,
}

impl ServerLaunch {
    /// Returns the launch of a server that listens at its configured URL, and has no secret.
    pub fn new(config: Config, way_in: WayIn) -> ServerLaunch {
        let peer_url = config.member().peer.parse();
        ServerLaunch {
            peer_url: peer_url.expect("a configuration has a valid address"),
            config,
            secrets: vec![None],
            way_in,
        }
    }

    /// Returns etcd's settings, if the server has them.
    fn initial_cluster(&self) -> Option<&InitialCluster> {
        match &self.way_in {
            WayIn::Etcd(initial) => Some(initial),
            WayIn::Configured | WayIn::Pod(_) => None,
        }
    }
}

impl ServingNode {
    /// Returns true until it closes its port for clients.
    pub fn is_open(&self) -> bool {
        self.is_open.load(Ordering::Relaxed)
    }

    /// Returns the leader that it knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.host.leader(SHARD)
    }
}

impl Site {
    /// Starts a server on an idle machine.
    pub fn start_server(self: &Arc<Self>, machine: usize, launch: ServerLaunch) {
        let site = self.clone();
        self.start_program(machine, |signal| {
            ServerProcess {
                site,
                machine,
                launch,
            }
            .run(signal)
        });
    }
}

impl ServerProcess {
    /// Serves until the signal or a failure. A node that repairs itself starts again within the process.
    async fn run(self, signal: Arc<Notify>) -> ProcessExit {
        loop {
            let started = tokio::select! {
                biased;
                () = signal.notified() => return ProcessExit::Stopped,
                started = Box::pin(self.start()) => started,
            };
            let (running, node, [clients, peers]) = match started {
                Ok(started) => started,
                Err(StartError::Join { .. }) => return ProcessExit::NotJoined,
                Err(error) => return ProcessExit::Refused(error.to_string()),
            };
            let failure = running.host.failure();
            let failed = tokio::select! {
                biased;
                () = signal.notified() => None,
                reason = failure.wait() => Some(reason),
            };
            let close_clients = |_| async {
                node.is_open.store(false, Ordering::Relaxed);
                drop(clients);
            };
            let close_peers = |_| async {
                self.site.ledger.lock().learn(&node);
                self.site.close_peer_port(self.machine);
                drop(peers);
            };
            Box::pin(running.stop(close_clients, close_peers)).await;
            node.has_stopped.send_replace(true);
            match failed {
                None => return ProcessExit::Stopped,
                Some(reason) if !failure.is_repairable() => return ProcessExit::Failed(reason),
                Some(reason) => self.site.note(format_args!(
                    "machine {} starts again: {reason}",
                    self.machine
                )),
            }
        }
    }

    /// Opens the data directory, finds the member, and starts it. Also returns the tasks of its ports.
    async fn start(&self) -> Result<(AssembledNode, Arc<ServingNode>, [Tasks; 2]), StartError> {
        let (site, machine, mut config) = (&self.site, self.machine, self.launch.config.clone());
        let rng = draw(site.seed, START.at(machine as u64), site.now_ms());
        let clock = Clock::system();
        let drive = site.drive(machine).clone();
        let dialer = Dialer {
            security: ClientSecurity::default(),
            clock: clock.clone(),
            rng: rng.fork("dialer"),
        };
        let tokens = Tokens::load(&config.auth, &clock).await?;
        let initial = self.launch.initial_cluster();
        let has_etcd_settings = initial.is_some();
        let opening = DirectoryOpening {
            config: &config,
            access: &DriveDirectory {
                disk: drive.boot(),
                drive,
            },
            has_etcd_settings,
            serves_etcd_jobs: false,
            rng: rng.fork("opening"),
        };
        let disk = opening.open().await?;
        let (local, was_informed) = self.enter(&mut config, &disk, &dialer).await?;
        let member = ClaimedMember {
            cluster: config.cluster_id(),
            node: local.node,
            data_dir_id: local.data_dir_id,
        };
        let directory = NodeAssembly::directory(&config, &local, has_etcd_settings, &clock);
        let environment = Environment {
            disk,
            transport: Arc::new(OutgoingLinks {
                site: Arc::downgrade(site),
                directory: directory.clone(),
                port: site.net.boot(station(machine)),
            }),
            clock: clock.clone(),
            rng: rng.fork("host"),
            observer: Some(Arc::new(MemberObserver {
                site: Arc::downgrade(site),
                member,
            })),
        };
        let bcrypt_cost = config.auth.bcrypt_cost;
        let assembly = NodeAssembly {
            node_config: node_config(&config, &local),
            listed_url: initial.map(|initial| initial.client_url.clone()),
            orchestrator: self.stateful_set(&dialer)?,
            config,
            local,
            directory: directory.clone(),
            environment,
            dialer,
            operations_max: None,
            zone: String::new(),
            backups: None,
        };
        let mut running = assembly.start().await?;
        let (gateway, passwords) = (running.gateway.clone(), Passwords::new(bcrypt_cost));
        let auth = Authenticator::new(gateway.clone(), tokens, passwords);
        let node = Arc::new(ServingNode {
            machine,
            member,
            host: running.host.clone(),
            gateway: running.gateway.clone(),
            roster: running.host.roster(SHARD).expect("the only shard"),
            was_informed,
            has_its_disk: site.ledger.lock().enrol(member),
            directory,
            peer_url: self.launch.peer_url.clone(),
            secrets: self.launch.secrets.clone(),
            streams: Mutex::default(),
            is_open: AtomicBool::new(true),
            has_stopped: watch::Sender::new(false),
        });
        running
            .tasks
            .spawn(site.clone().keep_streams_open(node.clone()));
        let ports = self.listen(&node, auth);
        Ok((running, node, ports))
    }

    /// Determines which member the node is. Also returns true if it has received a list from the port of a peer.
    async fn enter(
        &self,
        config: &mut Config,
        disk: &Arc<dyn Disk>,
        dialer: &Dialer,
    ) -> Result<(LocalMember, bool), StartError> {
        let was_informed = Arc::new(AtomicBool::new(false));
        let ask = |address: &str, is_linearizable| {
            let (site, address, was_informed) =
                (self.site.clone(), address.to_owned(), was_informed.clone());
            async move {
                let list = site.ask_peer(&address, is_linearizable).await?;
                was_informed.fetch_or(!list.members.is_empty(), Ordering::Relaxed);
                Ok(list)
            }
        };
        let local = enter(
            config,
            self.launch.initial_cluster(),
            false,
            disk,
            dialer,
            ask,
        )
        .await?;
        Ok((local, was_informed.load(Ordering::Relaxed)))
    }

    /// Returns the StatefulSet of a pod.
    fn stateful_set(&self, dialer: &Dialer) -> Result<Option<StatefulSet>, StartError> {
        let ServerLaunch { config, way_in, .. } = &self.launch;
        let (WayIn::Pod(connect), Some(name)) = (way_in, &config.stateful_set) else {
            return Ok(None);
        };
        let ordinal = StatefulSet::ordinal_of(name, &config.member().name)?;
        Ok(Some(StatefulSet::new(
            name,
            ordinal,
            connect(),
            dialer.clone(),
            self.site.clone(),
        )))
    }

    /// Opens the ports of a node. Returns the tasks of those for clients and for peers.
    fn listen(&self, node: &Arc<ServingNode>, auth: Authenticator) -> [Tasks; 2] {
        let (site, machine, id) = (&self.site, self.machine, node.member.node);
        site.note(format_args!("machine {machine} serves as {id}"));
        // A founder that reaches no other one cannot know that it has lost its disk. The others must reject it.
        let is_founder = self
            .launch
            .initial_cluster()
            .is_some_and(|initial| !initial.is_existing);
        if !node.has_its_disk && (node.was_informed || !is_founder) {
            let what = format!("{id} returns under its id with an empty disk");
            site.report(Err(Violation::new("BOOT", what)));
        }
        site.machines[machine].state.lock().serving = Some(node.clone());
        let incoming = IncomingLinks {
            site: Arc::downgrade(site),
            node: node.clone(),
        };
        site.net.attach(station(machine), Arc::new(incoming));

        let gateway = node.gateway.clone();
        let limits = &self.launch.config.limits;
        let frontend = Frontend::new(gateway, auth, node.member.cluster, id, limits);
        let members = ClusterService::new(frontend, node.directory.clone());
        [address_of(machine), peer_address_of(machine)].map(|address| {
            let (members, mut port) = (ClusterServer::new(members.clone()), Tasks::default());
            port.spawn(async move {
                let server = tonic::transport::Server::builder().add_service(members);
                server.serve(address).await.expect("the port is free");
            });
            port
        })
    }
}

#[async_trait]
impl DirectoryAccess for DriveDirectory {
    fn unlocked(&self) -> Arc<dyn Disk> {
        self.disk.clone()
    }

    fn lock(&self) -> DiskResult<Arc<dyn Disk>> {
        Ok(self.disk.clone())
    }

    async fn remove_tree(&self, name: &str) -> DiskResult<()> {
        for entry in self.disk.list(name).await? {
            let path = format!("{name}/{entry}");
            match path.strip_suffix('/') {
                Some(dir) => self.remove_tree(dir).await?,
                None => self.disk.remove(&path).await?,
            }
        }
        self.drive.remove_empty_dir(name);
        Ok(())
    }
}
