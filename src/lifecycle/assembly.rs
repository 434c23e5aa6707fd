//! The parts of a running node, and the order in which they stop.

use std::{sync::Arc, time::Duration};

use super::{
    Mirror, Platform, backup_observer::BackupObserver, identity_watch::is_alone,
    log_archiver::LogArchiver, scheduled_backups::ScheduledBackups, stateful_set::StatefulSet,
};
use crate::{
    backup::{BackupStore, ManifestCache},
    cluster::Directory,
    config::BackupSchedule,
    env::{
        Clock, Disk, rare,
        task::{Tasks, timeout},
    },
    gateway::{Gateway, SHARD},
    machine::since,
    node::Node,
};

/// Timeout of the leadership transfer at shutdown. Raft abandons a single attempt after an election timeout.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The longest wait for the first election of a sole initial member.
const FIRST_ELECTION_TIMEOUT: Duration = Duration::from_secs(3);

/// The longest wait at shutdown for the marker that keeps etcd out. It follows a pause of the node's introduction, two commits,
/// and several syncs.
const MARKER_TIMEOUT: Duration = Duration::from_secs(3);

/// The place of scheduled backups, and the receiver of their reports.
pub struct BackupTarget {
    /// The place.
    pub store: BackupStore,
    /// The receiver.
    pub observer: Arc<dyn BackupObserver>,
}

/// A running node. Dropping it has the effect of a crash.
pub struct AssembledNode {
    /// The replicas.
    pub host: Node,
    /// The entrance for requests.
    pub gateway: Gateway,
    /// Its part in a mirror.
    pub mirror: Mirror,
    /// The directory of its peers.
    pub directory: Directory,
    /// Its data directory.
    pub disk: Arc<dyn Disk>,
    /// The name of the cluster that it has entered.
    pub cluster: String,
    /// The tasks that end with the node.
    pub tasks: Tasks,
    /// Archives the last writes at shutdown.
    pub(super) archiver: Option<LogArchiver>,
    pub(super) orchestrator: Option<StatefulSet>,
}

impl AssembledNode {
    /// Starts the tasks of a schedule of backups.
    pub(super) fn begin_backups(
        &mut self,
        target: BackupTarget,
        schedule: BackupSchedule,
        data_dir_id: u64,
        clock: Clock,
    ) {
        let backups = ScheduledBackups {
            gateway: self.gateway.clone(),
            store: target.store,
            manifests: ManifestCache::default(),
            clock,
            observer: target.observer,
            is_log_cut: Arc::default(),
            schedule,
        };
        if backups.schedule.archive_log {
            let archiver = LogArchiver {
                backups: backups.clone(),
                data_dir_id,
            };
            self.tasks.spawn(archiver.clone().run());
            self.archiver = Some(archiver);
        }
        self.tasks.spawn(backups.run());
    }

    /// Waits until a sole initial member has listened for the members of a lost cluster, and leads or has failed. Its caller can
    /// then send requests with short timeouts. Other nodes do not wait.
    pub(super) async fn await_first_election(&self) {
        if self.host.term(SHARD) == 0 && is_alone(&self.host) {
            // After the timeout its requests wait for the leader themselves.
            let _ = timeout(FIRST_ELECTION_TIMEOUT, self.host.fresh(SHARD)).await;
        }
    }

    /// Ends the service gracefully: transfers leadership, serves the last clients, archives the last writes, and leaves the cluster if it
    /// was scaled down. The ports for peers stay open until the last client has its response, which may depend on peers.
    pub(super) async fn drain(&mut self, platform: &mut impl Platform) {
        let archiver = self.archiver.take();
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
        platform.close_clients(self, clock.clone()).await;
        if let Some(archiver) = archiver
            && host.failure().reason().is_none()
        {
            archiver.finish().await;
        }
        if let Some(orchestrator) = &self.orchestrator
            && host.failure().reason().is_none()
        {
            orchestrator.leave(host, gateway).await;
        }
        platform.close_peers(self, clock).await;
    }
}
