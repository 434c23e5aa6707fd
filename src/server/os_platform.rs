//! The machine as the platform of a node: its sockets, its files, and its connections to peers.

use std::{
    io,
    mem::take,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use async_trait::async_trait;

use super::{
    certificates::{Certificates, source_security},
    connections::nodes_of_process,
    listen::{BoundAddresses, Listeners, NodeSockets},
    metrics::Metrics,
    pod_account,
    ports::{ListenerGroup, OtherPeers, Ports},
    process_health::{BackupResults, ProcessHealth},
    self_signed,
    timeline::{NodeTimeline, ObservedNode},
};
use crate::{
    api::auth::Tokens,
    backup::BackupStore,
    client::ClientSecurity,
    cluster::Directory,
    config::{BackupSchedule, ConfigError},
    env::{
        Clock, Disk, DiskError, DiskResult, OsDisk, ReadOnlyDisk, memory_limit, run_blocking,
        task::watch,
    },
    gateway::Gateway,
    lifecycle::{
        AssembledNode, Attachments, BackupTarget, Dialer, DirectoryAccess, LocalMember, PeerPorts,
        Platform, StartError, StatefulSet, settings::Settings,
    },
    machine,
    node::{Failure, FailureReason},
    peers::{PeerTraffic, PeerTransport},
    types::NodeId,
};

/// The platform of one start.
pub(super) struct OsPlatform {
    data_dir: PathBuf,
    /// The data directory, once it is locked. It stays so for later starts.
    pub locked: OnceLock<Arc<dyn Disk>>,
    /// The sockets, until they are served.
    sockets: NodeSockets,
    /// The further addresses for clients, which may be taken.
    optional: Vec<SocketAddr>,
    files: NamedFiles,
    clock: Clock,
    metrics: Arc<Metrics>,
    backup_results: Option<Arc<BackupResults>>,
    traffic: PeerTraffic,
    /// The listeners for clients and for peers, while they are open.
    clients: Option<ListenerGroup>,
    peers: Option<ListenerGroup>,
    /// Shows the node that has started last.
    pub serving: watch::Sender<Option<ServingNode>>,
}

/// A node whose ports are open.
#[derive(Clone)]
pub(super) struct ServingNode {
    pub node: NodeId,
    pub addresses: BoundAddresses,
    pub gateway: Gateway,
    pub failure: Failure,
}

/// The certificates, keys, secrets and places that the settings name.
pub(super) struct NamedFiles {
    /// The place of scheduled backups, and their schedule.
    backups: Option<(BackupStore, BackupSchedule)>,
    certificates: Certificates,
    /// The certificates and the login for the source of a mirror.
    source: ClientSecurity,
    tokens: Tokens,
    stateful_set: Option<StatefulSet>,
}

impl NamedFiles {
    /// Reads the files, and changes none. Errors: the first one that cannot be used.
    pub async fn load(settings: &Settings, clock: &Clock) -> Result<NamedFiles, ConfigError> {
        let config = &settings.config;
        let backups = match config.backup.clone() {
            Some(schedule) => Some((open_backups(&schedule)?, schedule)),
            None => None,
        };
        let certificates = Certificates::load(config, &settings.security, clock).await?;
        Ok(NamedFiles {
            backups,
            source: source_security(&settings.mirror, clock).await?,
            tokens: Tokens::load(&config.auth, clock).await?,
            stateful_set: pod_account::stateful_set(config, &certificates, clock).await?,
            certificates,
        })
    }
}

impl OsPlatform {
    /// Binds the sockets that are not `bound` yet, and reads the files. For clients it adds those of `optional` that are free.
    pub async fn prepare(
        settings: &Settings,
        bound: Option<Listeners>,
        optional: Vec<SocketAddr>,
    ) -> Result<OsPlatform, StartError> {
        let sockets = NodeSockets::bind(settings, bound, optional.clone()).await?;
        let clock = Clock::system();
        self_signed::generate(settings, &clock).await?;
        let files = NamedFiles::load(settings, &clock).await?;
        let metrics = Arc::new(Metrics::new(clock.clone()));
        Ok(OsPlatform {
            data_dir: settings.config.data_dir.clone(),
            locked: OnceLock::new(),
            sockets,
            optional,
            backup_results: (files.backups.as_ref())
                .map(|(_, schedule)| BackupResults::new(schedule, &metrics)),
            files,
            clock,
            metrics,
            traffic: PeerTraffic::default(),
            clients: None,
            peers: None,
            serving: watch::Sender::new(None),
        })
    }
}

#[async_trait]
impl DirectoryAccess for OsPlatform {
    fn unlocked(&self) -> Arc<dyn Disk> {
        Arc::new(ReadOnlyDisk::unlocked(&self.data_dir))
    }

    fn lock(&self) -> DiskResult<Arc<dyn Disk>> {
        let disk = match self.locked.get() {
            Some(disk) => disk.clone(),
            None => Arc::new(OsDisk::open(&self.data_dir)?),
        };
        Ok(self
            .metrics
            .measure_disk(self.locked.get_or_init(|| disk).clone()))
    }

    async fn remove_tree(&self, name: &str) -> DiskResult<()> {
        let path = self.data_dir.join(name);
        let removed = run_blocking(move || std::fs::remove_dir_all(path)).await;
        let removed = removed.unwrap_or_else(|| Err(io::ErrorKind::Interrupted.into()));
        removed.map_err(|error| DiskError::new("remove", name, &error))
    }
}

#[async_trait]
impl Platform for OsPlatform {
    fn memory_budget(&self, settings: &Settings) -> Option<u64> {
        Some(process_budget(settings)? / nodes_of_process())
    }

    fn directory(&self) -> &dyn DirectoryAccess {
        self
    }

    fn dialer(&self) -> Dialer {
        self.files.certificates.dialer(&self.clock)
    }

    fn peer_ports(&self) -> Arc<dyn PeerPorts> {
        Arc::new(OtherPeers(self.files.certificates.peer.clone()))
    }

    fn source_security(&self) -> Option<ClientSecurity> {
        Some(self.files.source.clone())
    }

    async fn connect(&mut self, _: &LocalMember, directory: &Directory) -> Attachments {
        let transport =
            PeerTransport::start(directory, &self.clock, self.files.certificates.peer.clone());
        self.traffic = transport.traffic();
        self.metrics.collect_peers(self.traffic.clone());
        let backups = self.files.backups.take().zip(self.backup_results.clone());
        Attachments {
            transport: Arc::new(transport),
            observer: None,
            supported_version: machine::VERSION,
            backups: backups.map(|((store, _), observer)| BackupTarget { store, observer }),
            orchestrator: self.files.stateful_set.take(),
        }
    }

    async fn serve(&mut self, settings: &Settings, node: &mut AssembledNode) {
        let (gateway, metrics, clock) = (&node.gateway, &self.metrics, &self.clock);
        let health = ProcessHealth::new(
            &self.files.certificates,
            self.backup_results.clone(),
            metrics,
            &self.data_dir,
            settings.startup.quota_bytes.map(u64::from),
        );
        metrics.collect_health(gateway.clone(), node.cluster.clone(), health.clone());
        node.tasks.spawn(health.clone().refresh(clock.clone()));
        let timeline = NodeTimeline::load(node.disk.as_ref()).await;
        node.tasks.spawn(timeline.clone().observe(ObservedNode {
            host: node.host.clone(),
            gateway: gateway.clone(),
            metrics: metrics.clone(),
            process: health.clone(),
            disk: node.disk.clone(),
            clock: clock.clone(),
        }));
        let serving = ServingNode {
            node: node.host.id(),
            addresses: self.sockets.addresses(),
            gateway: gateway.clone(),
            failure: node.host.failure(),
        };
        let ports = Ports {
            settings,
            host: &node.host,
            gateway,
            mirror: &node.mirror,
            directory: node.directory.clone(),
            metrics: metrics.clone(),
            traffic: self.traffic.clone(),
            certificates: self.files.certificates.clone(),
            tokens: self.files.tokens.clone(),
            health,
            timeline,
            clock: clock.clone(),
        };
        let listeners = ports.serve(take(&mut self.sockets), &mut node.tasks);
        (self.clients, self.peers) = Some(listeners).unzip();
        let addresses = &serving.addresses.description;
        tracing::info!(node = serving.node.0, cluster = node.cluster, %addresses, "serving");
        self.serving.send_replace(Some(serving));
    }

    async fn close_clients(&mut self, _: &AssembledNode, clock: Clock) {
        if let Some(listeners) = self.clients.take() {
            listeners.close(clock).await;
        }
    }

    async fn close_peers(&mut self, _: &AssembledNode, clock: Clock) {
        if let Some(listeners) = self.peers.take() {
            listeners.close(clock).await;
        }
    }

    async fn renew(&mut self, settings: &Settings, _: &FailureReason) -> Result<(), StartError> {
        let former = self.serving.borrow().as_ref().map(|it| it.addresses.first);
        let bound = former.and_then(Listeners::bind_again);
        let prepared = OsPlatform::prepare(settings, bound, take(&mut self.optional)).await?;
        *self = OsPlatform {
            locked: take(&mut self.locked),
            serving: self.serving.clone(),
            ..prepared
        };
        Ok(())
    }
}

/// Returns the memory that this process may use, in bytes; `None` if it has no budget.
pub fn process_budget(settings: &Settings) -> Option<u64> {
    settings.startup.memory_bytes.or_else(memory_limit)
}

/// Opens the place of scheduled backups. Errors: it is malformed. All other faults are failures of single backups.
fn open_backups(schedule: &BackupSchedule) -> Result<BackupStore, ConfigError> {
    BackupStore::open(&schedule.to).map_err(|error| {
        let remedy = "use s3://BUCKET/PATH, or a directory that all nodes share";
        let problem = format!("cannot be used: {error}");
        ConfigError::new("backup.to", format!("{:?}", schedule.to), &problem, remedy)
    })
}
