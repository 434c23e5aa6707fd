//! The archive of the log, by which every moment since a backup can be restored.
//!
//! The leader adds what was applied to the latest backup, every few seconds. Without a leader there are no writes, and the log
//! of a leader contains every acknowledged one. If two nodes lead for a moment, both archive the same entries, which is harmless.
//! A node that stops does the same once, leader or not: it may be the last one with a leader's final writes.
//!
//! Each step ends with a mark, also without writes. Its time is taken before a linearizable read, so that a deposed leader
//! cannot declare the archive complete.
//!
//! The log in memory reaches back for `limits.log_bytes_kept`. If more was written since the last segment, for example because
//! the store could not be reached, the archive ends, and the leader takes a new backup early.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use super::scheduled_backups::ScheduledBackups;
use crate::{
    backup::{BackupCatalog, BackupError, CompleteBackup, LeaderClocks, LogMark, contained},
    env::{rare, task::timeout},
    node::RaftStatus,
    types::{Index, Revision},
};

/// The size of the log entries in a segment, in bytes.
const SEGMENT_BYTES: usize = 4 << 20;

/// The longest time between two segments, which is what a lost cluster can lose. An object store charges for each of them.
const SEGMENT_MS_MAX: u64 = 10_000;

/// The number of segments between two backups, if those are frequent.
const SEGMENTS_PER_BACKUP_MIN: usize = 20;

/// The number of earlier backups whose logs are completed up to the backup after them.
const EARLIER_MAX: usize = 3;

/// The time for the read that proves that this node has all acknowledged writes.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(500);

/// The time that a node which stops spends on the archive.
const FINISH_TIMEOUT: Duration = Duration::from_secs(4);

/// The task that archives the log while this node leads.
#[derive(Clone)]
pub(super) struct LogArchiver {
    /// The schedule whose backups it continues.
    pub backups: ScheduledBackups,
    /// The id of this node's data directory.
    pub data_dir_id: u64,
}

/// A log to which entries are added.
struct OpenLog {
    backup: String,
    mark: LogMark,
    /// True if this node has written its mark.
    is_marked: bool,
}

/// The end of a step. Without one, a step would follow the clients with a segment for each of their writes.
#[derive(Clone, Copy)]
struct StepEnd {
    /// The last entry that this node had applied.
    index: Index,
    /// A time before which no later entry was acknowledged, in milliseconds since 1970. `None` without a quorum.
    time_ms: Option<u64>,
    /// A revision that the store had reached at that entry.
    revision: Revision,
}

impl LogArchiver {
    /// Archives the log as long as the node runs.
    pub async fn run(self) {
        let segments = rare::bound("segments per backup", SEGMENTS_PER_BACKUP_MIN, 1) as u64;
        let segment_ms_max =
            rare::bound("the time between two segments", SEGMENT_MS_MAX as usize, 50) as u64;
        let pause_ms = (self.backups.schedule.every_ms / segments).clamp(50, segment_ms_max);
        let pause = Duration::from_millis(pause_ms);
        let mut open = None;
        loop {
            self.backups.clock.sleep(pause).await;
            if !self.leads() {
                // Others may continue meanwhile.
                open = None;
                self.backups.is_log_cut.store(false, Ordering::Relaxed);
            } else if let Err(error) = contained(self.step(&mut open)).await {
                self.report(&error);
            }
        }
    }

    /// Archives what this node has applied, within a bounded time.
    pub async fn finish(self) {
        match timeout(FINISH_TIMEOUT, contained(self.step(&mut None))).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => self.report(&error),
            Err(_) => tracing::warn!(
                "the last writes were not archived within {FINISH_TIMEOUT:?}; stopping anyway"
            ),
        }
    }

    async fn step(&self, open: &mut Option<OpenLog>) -> Result<(), BackupError> {
        // The only member that a backup names may be removed while this step waits.
        let mut ids = self.member_ids();
        let store = &self.backups.store;
        let manifests = &self.backups.manifests;
        let catalog = BackupCatalog::read_cached(store, manifests).await?;
        let end = self.step_end().await;
        ids.extend(self.member_ids());
        let mut series = catalog.series(&ids);
        series.retain(|backup| backup.at().index <= end.index);
        let Some((latest, earlier)) = series.split_last() else {
            return Ok(());
        };
        let mut log = match open.take().filter(|log| log.backup == latest.name) {
            Some(log) => log,
            None => self.open(latest, earlier.last().map(Arc::as_ref)).await?,
        };
        let is_new = !log.is_marked;
        let is_whole = self.archive(&mut log, end).await?;
        if let Some(time_ms) = end.time_ms.filter(|_| is_whole && self.leads()) {
            self.backups.observer.archived_until(time_ms);
        }
        let is_cut = !is_whole && self.leads();
        let was_cut = self.backups.is_log_cut.swap(is_cut, Ordering::Relaxed);
        if is_cut && !was_cut {
            tracing::warn!(
                "the log does not reach back to entry {}, the last archived one: later timestamps can be restored from the \
                 next backup on; if this repeats, raise `limits.log_bytes_kept`",
                log.mark.at
            );
        }
        *open = Some(log);
        if is_new && is_whole {
            for pair in series.windows(2).rev().take(EARLIER_MAX) {
                self.close_gap(&pair[0], &pair[1], end).await?;
            }
        }
        Ok(())
    }

    /// Returns the ids of the members' data directories; none unless this node's is among them. At first the survivor of a forced
    /// cluster knows the ids of the lost one, whose log it does not continue.
    fn member_ids(&self) -> BTreeSet<u64> {
        let mut ids = BTreeSet::from_iter(self.backups.gateway.members().data_dir_ids());
        if !ids.contains(&self.data_dir_id) {
            ids.clear();
        }
        ids
    }

    /// Continues the log of a backup up to the next backup, so that no moment between them is missing.
    async fn close_gap(
        &self,
        backup: &CompleteBackup,
        next: &CompleteBackup,
        end: StepEnd,
    ) -> Result<(), BackupError> {
        let mut log = self.open(backup, None).await?;
        if log.mark.at.index < next.at().index {
            self.archive(&mut log, end).await?;
        }
        Ok(())
    }

    async fn open(
        &self,
        backup: &CompleteBackup,
        before: Option<&CompleteBackup>,
    ) -> Result<OpenLog, BackupError> {
        let before = before.map(|before| &before.name[..]);
        let store = &self.backups.store;
        let mark = store.resume_log(&backup.name, backup.at(), before);
        Ok(OpenLog {
            mark: mark.await?,
            backup: backup.name.clone(),
            is_marked: false,
        })
    }

    async fn step_end(&self) -> StepEnd {
        let time_ms = self.backups.clock.wall_ms();
        // Read before the index, so that it is no later one.
        let shards = self.backups.gateway.status().shards;
        let revision = shards.first().map_or(0, |shard| shard.revision);
        let least = Duration::from_millis(100);
        let within = rare::interval("confirmation of an archive", CONFIRM_TIMEOUT, least);
        let context = self.backups.gateway.context(within);
        let is_current = self.backups.gateway.latest_settings(&context).await.is_ok();
        StepEnd {
            index: self.raft().map_or(0, |raft| raft.applied),
            time_ms: is_current.then_some(time_ms),
            revision,
        }
    }

    /// Adds entries to a log, at least up to `end`, and marks it. Returns false if the log of this node does not reach back.
    async fn archive(&self, log: &mut OpenLog, end: StepEnd) -> Result<bool, BackupError> {
        let gateway = &self.backups.gateway;
        let store = &self.backups.store;
        if log.mark.at.index > end.index {
            // Another node is further.
            return Ok(true);
        }
        let clocks = loop {
            let bytes = rare::bound("archived segment", SEGMENT_BYTES, 1 << 10);
            let applied = gateway.applied_after(log.mark.at, bytes).await;
            let applied = applied.map_err(|error| BackupError::Unavailable(error.to_string()))?;
            let Some(applied) = applied else {
                return Ok(false);
            };
            let now = LeaderClocks {
                term: gateway.term(),
                time_ms: self.backups.clock.wall_ms(),
                log_time_ms: applied.log_time_ms,
            };
            // Only the log time of an established leader is that of its term.
            let clocks = (end.time_ms.is_some() && self.leads()).then_some(now);
            if applied.entries.is_empty() {
                break clocks;
            }
            if !log.is_marked {
                // Segments without a mark would count as complete until the time at which they were written.
                store.advance_mark(&log.backup, log.mark).await?;
                log.is_marked = true;
            }
            let segment = log.mark.segment(applied, now.term, now.time_ms);
            log.mark.at = store.archive(&log.backup, segment).await?;
            if log.mark.at.index >= end.index {
                break clocks;
            }
        };
        log.mark.time_ms = end.time_ms.unwrap_or(log.mark.time_ms);
        log.mark.revision = log.mark.revision.max(end.revision);
        log.mark.clocks = clocks.or(log.mark.clocks);
        store.advance_mark(&log.backup, log.mark).await?;
        log.is_marked = true;
        store.remove_orphaned_log(&log.backup).await?;
        Ok(true)
    }

    fn report(&self, error: &BackupError) {
        self.backups.observer.archive_failed(error);
        tracing::warn!("the log is not archived: {error}");
    }

    fn leads(&self) -> bool {
        let node = self.backups.gateway.status().node;
        self.raft().is_some_and(|raft| raft.leader == Some(node))
    }

    fn raft(&self) -> Option<RaftStatus> {
        let shards = self.backups.gateway.status().shards;
        shards.into_iter().next().map(|shard| shard.raft)
    }
}
