//! Start and stop of a complete node: storage, consensus, connections to peers, and front ends.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use super::{
    certificates::Certificates,
    listen::{Addresses, Listeners, NodeSockets, PortListener, check_addresses},
    metrics::Metrics,
    options::{SecurityOptions, Settings},
    ports::{OtherPeers, Ports, ask_peer},
    process_health::{BackupResults, ProcessHealth},
    self_signed,
    timeline::{NodeTimeline, ObservedNode},
};
use crate::{
    api::auth::Tokens,
    backup::BackupStore,
    config::{BackupSchedule, Config, ConfigError, TlsFiles},
    data_directory,
    env::{
        Clock, Disk, machine_rng,
        task::{JoinHandle, timeout, watch},
    },
    gateway::Gateway,
    lifecycle::{
        AssembledNode, BackupTarget, DISCOVERY_TIMEOUT, Dialer, NodeAssembly, StartError, enter,
        has_client_address, known_members, node_config, others, stateful_set::StatefulSet,
    },
    node::{Environment, Failure, NodeOptions},
    peers::PeerTransport,
    pod_account,
    types::NodeId,
};

/// Time that requests in progress have to complete at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(8);

/// Time that the tasks of a stopped node have to release its data directory.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// A running node. Dropping it without [`Server::stop`] has the effect of a crash.
pub struct Server {
    node: NodeId,
    addresses: Addresses,
    /// Further addresses that the node listens on.
    further_addresses: Vec<SocketAddr>,
    /// The address for Redis clients.
    resp_address: Option<SocketAddr>,
    /// All addresses in words.
    description: String,
    running: AssembledNode,
    /// Listeners for clients.
    clients: ListenerGroup,
    /// Listeners for peers.
    peers: ListenerGroup,
    disk: Arc<dyn Disk>,
}

/// Listeners that are closed together.
pub(super) struct ListenerGroup {
    pub close: watch::Sender<bool>,
    pub serving: Vec<JoinHandle<()>>,
}

/// The certificates, keys, secrets and places that the settings name.
struct NamedFiles {
    /// The place of scheduled backups, and their schedule.
    backups: Option<(BackupStore, BackupSchedule)>,
    certificates: Certificates,
    tokens: Tokens,
    stateful_set: Option<StatefulSet>,
}

impl NamedFiles {
    /// Reads the files, and changes none. Errors: the first one that cannot be used.
    async fn load(
        config: &Config,
        security: &SecurityOptions,
        clock: &Clock,
    ) -> Result<NamedFiles, ConfigError> {
        let backups = match config.backup.clone() {
            Some(schedule) => Some((open_backups(&schedule)?, schedule)),
            None => None,
        };
        let certificates = Certificates::load(config, security, clock).await?;
        Ok(NamedFiles {
            backups,
            tokens: Tokens::load(&config.auth, clock).await?,
            stateful_set: pod_account::stateful_set(config, &certificates, clock).await?,
            certificates,
        })
    }
}

impl Server {
    /// Binds the configured addresses, recovers the data directory, and starts serving.
    pub async fn start(config: Config) -> Result<Server, StartError> {
        config.check()?;
        Server::start_with(config.into()).await
    }

    /// Reads the files that valid settings name, as a start does. It neither binds nor connects, and does not open the data
    /// directory. Errors: an address that is used twice, or the first file that cannot be used.
    #[doc(hidden)]
    pub async fn check(settings: &Settings) -> Result<(), ConfigError> {
        check_addresses(settings)?;
        let mut config = settings.starting_config();
        // A start generates these.
        if settings.security.auto_tls {
            config.tls.client = TlsFiles::default();
        }
        if settings.security.peer_auto_tls {
            config.tls.peer = TlsFiles::default();
        }
        let loaded = NamedFiles::load(&config, &settings.security, &Clock::system()).await;
        loaded.map(drop)
    }

    /// Does the same as [`Server::start`] with all settings, which must be valid.
    #[doc(hidden)]
    pub async fn start_with(settings: Settings) -> Result<Server, StartError> {
        check_addresses(&settings)?;
        sisyphus_env::task::boxed(Server::assemble(settings, None, Vec::new())).await
    }

    /// Recovers the data directory and starts serving on `listeners`.
    pub fn start_on(
        config: Config,
        listeners: Listeners,
    ) -> impl Future<Output = Result<Server, StartError>> + Send {
        Server::start_with_optional(config.into(), listeners, Vec::new())
    }

    /// Does the same, and also serves clients on those of the `optional` addresses that are free.
    #[doc(hidden)]
    pub fn start_with_optional(
        settings: Settings,
        listeners: Listeners,
        optional: Vec<SocketAddr>,
    ) -> impl Future<Output = Result<Server, StartError>> + Send {
        sisyphus_env::task::boxed(Server::assemble(settings, Some(listeners), optional))
    }

    async fn assemble(
        settings: Settings,
        listeners: Option<Listeners>,
        optional: Vec<SocketAddr>,
    ) -> Result<Server, StartError> {
        let mut config = settings.starting_config();
        let sockets = NodeSockets::bind(&settings, listeners, optional).await?;
        let clock = Clock::system();
        self_signed::generate(&settings, &clock).await?;
        let NamedFiles {
            backups,
            certificates,
            tokens,
            stateful_set,
        } = NamedFiles::load(&config, &settings.security, &clock).await?;
        let metrics = Arc::new(Metrics::new(clock.clone()));
        let disk = metrics.measure_disk(data_directory::open(&config, &settings).await?);
        let own_disk = disk.clone();
        let dialer = Dialer {
            security: certificates.for_clients(),
            clock: clock.clone(),
            rng: machine_rng(),
        };
        let startup = &settings.startup;
        let peers = &certificates.peer;
        let initial = startup.initial_cluster();
        let initial = initial.as_ref();
        let forces = startup.force_new_cluster;
        let ask =
            |peer: &str, is_linearizable| ask_peer(peers.clone(), peer.to_owned(), is_linearizable);
        let local = enter(&mut config, initial, forces, &disk, &dialer, ask).await?;
        let directory = NodeAssembly::directory(&config, &local, initial.is_some(), &dialer);
        let transport = PeerTransport::start(&directory, &clock, certificates.peer.clone());
        let traffic = transport.traffic();
        metrics.collect_peers(traffic.clone());
        let environment = Environment {
            disk,
            transport: Arc::new(transport),
            clock: clock.clone(),
            rng: machine_rng(),
            observer: None,
        };
        let node = local.node;
        let schedule = backups.as_ref().map(|(_, schedule)| schedule);
        let results = schedule.map(|schedule| BackupResults::new(schedule, &metrics));
        let health = ProcessHealth::new(
            &certificates,
            results.clone(),
            &metrics,
            &config.data_dir,
            startup.quota_bytes.map(u64::from),
        );
        let assembly = NodeAssembly {
            node_config: node_config(&config, &local),
            config: config.clone(),
            local,
            directory: directory.clone(),
            environment,
            dialer,
            listed_url: initial.map(|initial| initial.client_url.clone()),
            peer_ports: Some(Arc::new(OtherPeers(certificates.peer.clone()))),
            operations_max: startup.max_txn_ops,
            options: NodeOptions {
                compaction_interval_ms: startup.compaction_interval_ms,
                zone: startup.zone.clone(),
            },
            backups: backups
                .zip(results)
                .map(|((store, _), observer)| BackupTarget { store, observer }),
            orchestrator: stateful_set,
        };
        let mut running = sisyphus_env::task::boxed(assembly.start()).await?;
        if let Some(shards) = startup.shards.filter(|shards| *shards > 1) {
            let (gateway, from_bytes) = (running.gateway.clone(), startup.split_at_bytes);
            (running.tasks).spawn(gateway.split_from_size(shards, from_bytes));
        }
        metrics.collect_health(
            running.gateway.clone(),
            config.cluster.clone(),
            health.clone(),
        );
        (running.tasks).spawn(health.clone().refresh(clock.clone()));
        let timeline = NodeTimeline::load(own_disk.as_ref()).await;
        (running.tasks).spawn(timeline.clone().observe(ObservedNode {
            host: running.host.clone(),
            gateway: running.gateway.clone(),
            metrics: metrics.clone(),
            process: health.clone(),
            disk: own_disk.clone(),
            clock: clock.clone(),
        }));
        let addresses = sockets.addresses();
        let further_addresses = Vec::from_iter(sockets.further().flat_map(PortListener::address));
        let resp_address = sockets.resp.as_ref().and_then(PortListener::address);
        let description = sockets.to_string();
        let ports = Ports {
            config: &config,
            settings: &settings,
            node,
            host: &running.host,
            gateway: &running.gateway,
            directory,
            metrics,
            traffic,
            certificates,
            tokens,
            health,
            timeline,
            clock: clock.clone(),
        };
        let (clients, peers) = ports.serve(sockets, &mut running.tasks);
        running.await_first_election().await;
        tracing::info!(node = node.0, cluster = config.cluster, addresses = %description, "serving");
        Ok(Server {
            node,
            addresses,
            further_addresses,
            resp_address,
            description,
            running,
            clients,
            peers,
            disk: own_disk,
        })
    }

    /// Id of the node.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The addresses that the node listens on.
    pub fn addresses(&self) -> Addresses {
        self.addresses
    }

    /// The addresses that it listens on beside those.
    #[doc(hidden)]
    pub fn further_addresses(&self) -> &[SocketAddr] {
        &self.further_addresses
    }

    /// Describes all addresses that the node listens on.
    #[doc(hidden)]
    pub fn describe_addresses(&self) -> String {
        self.description.clone()
    }

    /// The address for Redis clients; `None` if they are not served.
    #[doc(hidden)]
    pub fn resp_address(&self) -> Option<SocketAddr> {
        self.resp_address
    }

    /// The gateway, for direct access without a protocol.
    pub fn gateway(&self) -> &Gateway {
        &self.running.gateway
    }

    /// Reports whether the node has failed.
    pub fn failure(&self) -> Failure {
        self.running.host.failure()
    }

    /// Stops gracefully within a bounded time: transfers leadership, rejects new requests, completes current
    /// ones, archives the last writes, leaves the cluster if it was scaled down, and releases the data directory.
    /// Acknowledged writes do not depend on this: they are on disk.
    pub async fn stop(self) {
        let (clients, peers) = (self.clients, self.peers);
        let stopped = (self.running).stop(|clock| clients.close(clock), |clock| peers.close(clock));
        sisyphus_env::task::boxed(stopped).await;
        if timeout(RELEASE_TIMEOUT, released(self.disk, &Clock::system()))
            .await
            .is_err()
        {
            tracing::warn!("the data directory is still in use by an open connection");
        }
    }
}

impl ListenerGroup {
    /// Closes the listeners and waits for current requests, until [`DRAIN_TIMEOUT`] on a clock that was
    /// started at shutdown.
    async fn close(self, clock: Clock) {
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

/// Returns true if a node belongs to a cluster that is running: it joins one, or other initial members have formed it.
/// Without its data directory, it receives its data from there.
pub async fn has_started(config: &Config) -> Result<bool, StartError> {
    if !config.join.is_empty() {
        return Ok(true);
    }
    let clock = Clock::system();
    let certificates = Certificates::load(config, &SecurityOptions::default(), &clock).await?;
    let dialer = Dialer {
        security: certificates.for_clients(),
        clock,
        rng: machine_rng(),
    };
    let mut lists = known_members(config, &others(config, &config.member()), &dialer).await;
    // etcd's settings have only the peer addresses of the others.
    for member in config
        .members
        .iter()
        .filter(|member| !has_client_address(member))
    {
        let asked = ask_peer(certificates.peer.clone(), member.peer.clone(), false);
        let list = timeout(DISCOVERY_TIMEOUT, asked).await;
        lists.extend(list.ok().and_then(Result::ok));
    }
    let mut members = lists.iter().flat_map(|list| &list.members);
    Ok(members.any(|member| member.started))
}

/// Opens the place of scheduled backups. Errors: it is malformed. All other faults are failures of single backups.
fn open_backups(schedule: &BackupSchedule) -> Result<BackupStore, ConfigError> {
    BackupStore::open(&schedule.to).map_err(|error| {
        let remedy = "use s3://BUCKET/PATH, or a directory that all nodes share";
        let problem = format!("cannot be used: {error}");
        ConfigError::new("backup.to", format!("{:?}", schedule.to), &problem, remedy)
    })
}

/// Waits until no task references the disk, and then unlocks its directory. It polls, because aborted tasks release their
/// references without notification. If one of them had the last, it might still hold the lock when this returns.
async fn released(disk: Arc<dyn Disk>, clock: &Clock) {
    while Arc::strong_count(&disk) > 1 {
        clock.sleep(Duration::from_millis(1)).await;
    }
}
