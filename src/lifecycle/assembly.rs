//! A node without its sockets: the order in which its parts start and stop. The server and the simulation share it.

use std::{num::NonZero, sync::Arc, time::Duration};

use super::{
    backup_observer::BackupObserver,
    bootstrap::{Dialer, LocalMember},
    identity_watch::is_alone,
    log_archiver::LogArchiver,
    membership_sync::{MembershipSync, cluster_view, load_members},
    scheduled_backups::ScheduledBackups,
    start_error::StartError,
    stateful_set::{PeerPorts, StatefulSet},
};
use crate::{
    backup::{BackupStore, ManifestCache},
    cluster::Directory,
    config::{BackupSchedule, Config},
    env::{
        Clock, Disk, rare,
        task::{Tasks, timeout},
    },
    gateway::{Gateway, SHARD},
    machine::since,
    node::{self, Environment, Node, NodeConfig, NodeOptions},
    types::Endpoint,
};

/// Timeout of the leadership transfer at shutdown. Raft abandons a single attempt after an election timeout.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The longest wait for the first election of a sole initial member.
const FIRST_ELECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// The longest wait at shutdown for the marker that keeps etcd out. It follows a pause of the node's introduction, two commits,
/// and several syncs.
const MARKER_TIMEOUT: Duration = Duration::from_secs(3);

/// The parts of a node that knows which member it is.
pub struct NodeAssembly {
    /// The configuration.
    pub config: Config,
    /// The member that the node is.
    pub local: LocalMember,
    /// The configuration of its replicas.
    pub node_config: NodeConfig,
    /// The directory of peers, from [`NodeAssembly::directory`].
    pub directory: Directory,
    /// The disk, the transport to the peers in the directory, and the clock.
    pub environment: Environment,
    /// The means to ask other members.
    pub dialer: Dialer,
    /// The advertised URL for clients, if etcd's settings describe the members.
    pub listed_url: Option<Endpoint>,
    /// The means to ask other members at their ports for peers.
    pub peer_ports: Option<Arc<dyn PeerPorts>>,
    /// The maximum number of operations of a transaction, if it is not the usual one.
    pub operations_max: Option<NonZero<usize>>,
    /// The further settings of its replicas.
    pub options: NodeOptions,
    /// The place of the backups that the configuration schedules.
    pub backups: Option<BackupTarget>,
    /// The StatefulSet that starts and stops the node, if it is in one.
    pub orchestrator: Option<StatefulSet>,
}

/// The place of scheduled backups, and the receiver of their reports.
pub struct BackupTarget {
    /// The place.
    pub store: BackupStore,
    /// The receiver.
    pub observer: Arc<dyn BackupObserver>,
}

/// A running node. Dropping it without [`AssembledNode::stop`] has the effect of a crash.
pub struct AssembledNode {
    /// The replicas.
    pub host: Node,
    /// The entrance for requests.
    pub gateway: Gateway,
    /// The tasks that end with the node.
    pub tasks: Tasks,
    /// Archives the last writes at shutdown.
    archiver: Option<LogArchiver>,
    orchestrator: Option<StatefulSet>,
}

impl NodeAssembly {
    /// Returns the directory with which a node starts. `is_listed` is true if etcd's settings describe the members.
    pub fn directory(
        config: &Config,
        local: &LocalMember,
        is_listed: bool,
        dialer: &Dialer,
    ) -> Directory {
        let view = cluster_view(config, local);
        let process = dialer.rng.fork("process").next_u64();
        let directory = Directory::of_process(view, dialer.clock.clone(), Some(process));
        if is_listed {
            // The configured URL is an initial one. The log, which is not open yet, has the present one.
            directory.set_peer_url(None);
        }
        directory
    }

    /// Recovers the data directory, and starts the replicas and the background tasks.
    pub async fn start(self) -> Result<AssembledNode, StartError> {
        let (config, clock) = (self.config, self.environment.clock.clone());
        let former_dirs = node::former_data_dirs(&self.environment.disk).await?;
        self.directory.set_former_dirs(former_dirs);
        let host = Node::start_with(self.node_config, self.environment, self.options);
        let host = host.await.map_err(|error| {
            let dir = config.data_dir.display().to_string();
            StartError::Node { dir, error }
        })?;
        load_members(&host, &self.directory);
        let mut gateway = Gateway::new(host.clone(), clock.clone(), config.limits.clone());
        if let Some(most) = self.operations_max {
            gateway = gateway.with_operations_max(most.get());
        }
        let backups = self.backups.zip(config.backup.clone());
        let data_dir_id = self.local.data_dir_id;
        let membership_sync = MembershipSync {
            host: host.clone(),
            gateway: gateway.clone(),
            directory: self.directory,
            config,
            local: self.local,
            dialer: self.dialer,
        };
        let mut tasks = Tasks::default();
        match self.listed_url {
            Some(url) => membership_sync.begin_listed(url, self.peer_ports, &mut tasks),
            None => membership_sync.begin(&mut tasks),
        }
        if let Some(orchestrator) = self.orchestrator.clone() {
            tasks.spawn(orchestrator.maintain(host.clone(), gateway.clone()));
        }
        let archiver = backups.and_then(|(target, schedule)| {
            target.begin(schedule, &gateway, data_dir_id, clock, &mut tasks)
        });
        Ok(AssembledNode {
            host,
            gateway,
            tasks,
            archiver,
            orchestrator: self.orchestrator,
        })
    }
}

impl BackupTarget {
    /// Starts the tasks of a schedule. Returns the archiver for the shutdown, if the log is archived.
    fn begin(
        self,
        schedule: BackupSchedule,
        gateway: &Gateway,
        data_dir_id: u64,
        clock: Clock,
        tasks: &mut Tasks,
    ) -> Option<LogArchiver> {
        let backups = ScheduledBackups {
            gateway: gateway.clone(),
            store: self.store,
            manifests: ManifestCache::default(),
            clock,
            observer: self.observer,
            is_log_cut: Arc::default(),
            schedule,
        };
        let archiver = backups.schedule.archive_log.then(|| {
            tasks.spawn(backups.log_archiver(data_dir_id).run());
            backups.log_archiver(data_dir_id)
        });
        tasks.spawn(backups.run());
        archiver
    }
}

impl AssembledNode {
    /// Waits until a sole initial member has listened for the members of a lost cluster, and leads or has failed. Its caller can
    /// then send requests with short timeouts. Other nodes do not wait.
    pub async fn await_first_election(&self) {
        if self.host.term(SHARD) == 0 && is_alone(&self.host) {
            // After the timeout its requests wait for the leader themselves.
            let _ = timeout(FIRST_ELECTION_TIMEOUT, self.host.fresh(SHARD)).await;
        }
    }

    /// Stops gracefully: transfers leadership, serves the last clients, archives the last writes, and leaves the cluster if it
    /// was scaled down. The two arguments close listeners and wait for their requests; they receive a clock that was started
    /// at the shutdown. The listeners for peers stay open until the last client has its response, which may depend on peers.
    pub async fn stop<C: Future<Output = ()>, P: Future<Output = ()>>(
        self,
        close_clients: impl FnOnce(Clock) -> C,
        close_peers: impl FnOnce(Clock) -> P,
    ) {
        let (host, gateway) = (&self.host, &self.gateway);
        if let Some(orchestrator) = &self.orchestrator {
            orchestrator.await_turn(host, gateway).await;
        }
        // A new cluster of one may be stopped before its version has risen. etcd would then serve an empty store there.
        if host.supported_version() >= since::MEMBER_MARKER
            && is_alone(host)
            && gateway.has_leader()
        {
            let _ = timeout(MARKER_TIMEOUT, host.marked()).await;
        }
        let clock = Clock::system();
        let least = Duration::from_millis(50);
        let within = rare::interval("transfer at shutdown", TRANSFER_TIMEOUT, least);
        // Before the listeners close, so that requests in the meantime are forwarded to the new leader.
        if timeout(within, host.step_down()).await.is_err() {
            tracing::warn!("leadership was not transferred within {within:?}; stopping anyway");
        }
        close_clients(clock.clone()).await;
        if let Some(archiver) = self.archiver
            && host.failure().reason().is_none()
        {
            archiver.finish().await;
        }
        if let Some(orchestrator) = &self.orchestrator
            && host.failure().reason().is_none()
        {
            orchestrator.leave(host, gateway).await;
        }
        close_peers(clock).await;
        host.stop_cleanly().await;
    }
}

/// Makes the owner of the data directory the only voter. An empty directory and a single voter stay as they are, so that
/// a flag that is left in a manifest changes nothing until the cluster grows.
pub async fn remove_other_members(
    config: &Config,
    disk: &Arc<dyn Disk>,
    clock: &Clock,
) -> Result<(), node::StartError> {
    if node::look(disk.as_ref()).await?.is_none() {
        return Ok(());
    }
    let force = |confirmed| node::force_new_cluster(disk.clone(), &config.limits, clock, confirmed);
    let is_alone = force(false)
        .await?
        .iter()
        .all(|plan| plan.others.is_empty());
    // With its old id it would take the backups of the lost cluster for its own.
    if is_alone && !node::is_force_unfinished(disk).await? {
        return Ok(());
    }
    for recovery in force(true).await? {
        tracing::warn!(
            "--force-new-cluster has removed the members {:?}, and the writes after entry {} are lost: never start \
             them on their present data, and remove the flag before you add members",
            recovery.others.iter().map(|id| id.0).collect::<Vec<_>>(),
            recovery.last.index
        );
    }
    Ok(())
}
