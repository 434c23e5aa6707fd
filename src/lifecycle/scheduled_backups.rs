//! Backups that the servers take by themselves.
//!
//! Exactly one node has the duty ([`turn_ms`]): the voter whose id follows the leader's. A follower, because the leader has the
//! most work, and reading the whole store costs time. All nodes derive it from what they know anyway. If that node is down, no
//! backup appears, and the leader takes one half an interval later. The store itself shows when the last one was taken.
//! So nothing has to be agreed on. Two nodes that disagree for a moment take two backups, which is harmless.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use super::backup_observer::BackupObserver;
use crate::{
    backup::{
        BackupCatalog, BackupError, BackupManifest, BackupStore, BackupWriter, ManifestCache,
        contained, piece_bytes,
    },
    config::BackupSchedule,
    env::{Clock, rare},
    gateway::Gateway,
    raft::Membership,
    types::NodeId,
};

/// The place of the backups is looked at this many times between two of them.
const CHECKS_PER_BACKUP: usize = 20;

/// The highest number of backups in an interval, if the log cannot be archived between them.
const BACKUPS_PER_INTERVAL_MAX: u64 = 10;

/// The longest time between two checks, in milliseconds. A node that has gained the duty, or lost the place, finds out that soon.
const CHECK_MS_MAX: u64 = 20_000;

/// The longest time between two attempts that fail, in milliseconds. Each may transfer the whole store.
const RETRY_MS_MAX: u64 = 300_000;

/// The time until the next attempt after a first failure, in milliseconds. It doubles with each further one.
const RETRY_MS_MIN: usize = 5_000;

/// The interval at which a node without a leader looks whether it has one, in milliseconds.
const POLL_MS: u64 = 100;

/// The task that takes backups when this node has the duty.
#[derive(Clone)]
pub(super) struct ScheduledBackups {
    pub gateway: Gateway,
    pub store: BackupStore,
    pub manifests: ManifestCache,
    pub schedule: BackupSchedule,
    pub clock: Clock,
    pub observer: Arc<dyn BackupObserver>,
    /// True while the log cannot be archived any more, because it does not reach back to the latest backup.
    pub is_log_cut: Arc<AtomicBool>,
}

/// Returns the age of the latest backup, in milliseconds, at which this node takes the next one. `None` if others do.
fn turn_ms(
    leader: Option<NodeId>,
    membership: &Membership,
    node: NodeId,
    every_ms: u64,
) -> Option<u64> {
    let leader = leader?;
    let voters: Vec<NodeId> = membership.electors().collect();
    let later = voters.iter().filter(|voter| **voter > leader).min();
    let keeper = later.or(voters.iter().min())?;
    match node {
        _ if node == *keeper => Some(every_ms),
        _ if node == leader => Some(every_ms + every_ms / 2),
        _ => None,
    }
}

impl ScheduledBackups {
    /// Takes backups as long as the node runs.
    pub async fn run(self) {
        let every_ms = self.schedule.every_ms;
        let checks = rare::bound("checks per backup", CHECKS_PER_BACKUP, 1) as u64;
        let first_retry_ms = rare::bound("backup retry", RETRY_MS_MIN, 10) as u64;
        let longest_retry_ms = rare::bound("longest backup retry", RETRY_MS_MAX as usize, 50);
        let longest_check_ms = rare::bound("longest backup check", CHECK_MS_MAX as usize, 50);
        let retry_ms_max = (every_ms / checks).clamp(50, longest_retry_ms as u64);
        let pause_ms = retry_ms_max.min(longest_check_ms as u64);
        // After a failure, nothing is taken over from earlier backups, which may be the reason.
        let (mut full, mut retry_ms) = (false, first_retry_ms);
        loop {
            self.await_cluster(pause_ms).await;
            let checked = contained(self.check(full)).await;
            full = checked.is_err();
            let wait_ms = if full {
                retry_ms.min(retry_ms_max)
            } else {
                pause_ms
            };
            retry_ms = if full { 2 * wait_ms } else { first_retry_ms };
            if let Err(error) = checked {
                self.observer.failed(&error);
                tracing::warn!("no backup: {error}");
            }
            self.clock.sleep(Duration::from_millis(wait_ms)).await;
        }
    }

    /// Waits until the cluster has a leader and ids, for at most `within_ms`. So its first backup follows its start at once.
    async fn await_cluster(&self, within_ms: u64) {
        for _ in 0..within_ms / POLL_MS {
            if self.gateway.has_leader() && self.gateway.members().data_dir_ids().next().is_some() {
                return;
            }
            self.clock.sleep(Duration::from_millis(POLL_MS)).await;
        }
    }

    /// Takes a backup if it is due and this node has the duty.
    async fn check(&self, full: bool) -> Result<(), BackupError> {
        let every_ms = self.schedule.every_ms;
        let status = self.gateway.status();
        let Some(shard) = status.shards.first() else {
            return Ok(());
        };
        let ids: BTreeSet<u64> = shard.roster.members.data_dir_ids().collect();
        if ids.is_empty() {
            // Nobody could tell whose backup it is.
            return Ok(());
        }
        // The place may also contain those of a predecessor of this cluster.
        let catalog = BackupCatalog::read_cached(&self.store, &self.manifests).await?;
        let series = catalog.series(&ids);
        // A backup from a clock that was far ahead must not suspend the schedule.
        let horizon_ms = self.clock.wall_ms().saturating_add(every_ms);
        let times = series.iter().map(|backup| backup.manifest.time_ms());
        let age_ms = match times.filter(|time_ms| *time_ms <= horizon_ms).max() {
            Some(taken_ms) => {
                self.observer.found_latest(taken_ms);
                self.clock.wall_ms().saturating_sub(taken_ms)
            }
            // The first one is due at once.
            None => every_ms + self.clock.now_us() / 1_000,
        };
        let (leader, membership) = (shard.raft.leader, &shard.roster.membership);
        let due_ms = match leader == Some(status.node) && self.is_log_cut.load(Ordering::Relaxed) {
            true => Some(
                every_ms
                    / rare::bound(
                        "the backups of an interval",
                        BACKUPS_PER_INTERVAL_MAX as usize,
                        2,
                    ) as u64,
            ),
            false => turn_ms(leader, membership, status.node, every_ms),
        };
        if due_ms.is_none_or(|due_ms| age_ms < due_ms) {
            if age_ms < every_ms {
                self.observer.up_to_date();
            }
            return Ok(());
        }
        let began_us = self.clock.now_us();
        self.observer.began();
        let (name, manifest) = self.save(full).await?;
        self.store
            .verify_or_remove(&name, &manifest, |_| ())
            .await?;
        self.observer.verified(&name, &manifest);
        let deleted = self.store.prune(&name, self.schedule.keep).await?;
        self.observer.pruned(&name);
        self.observer.found_latest(manifest.time_ms());
        self.observer.up_to_date();
        tracing::info!(
            revision = manifest.contents.revision,
            bytes = manifest.stored_bytes,
            unchanged_bytes = manifest.unchanged_bytes,
            deleted,
            seconds = (self.clock.now_us() - began_us) / 1_000_000,
            "saved and verified the backup {name}"
        );
        Ok(())
    }

    /// Saves the state of this node.
    async fn save(&self, full: bool) -> Result<(String, BackupManifest), BackupError> {
        // Before the time of the backup is determined: no later write is in it.
        let snapshot = self.gateway.snapshot().await;
        let mut snapshot = snapshot.map_err(|error| BackupError::Unavailable(error.to_string()))?;
        let mut writer = BackupWriter::begin(&self.store, &self.clock, full).await?;
        loop {
            // Reading must not delay others.
            let turn = self.gateway.scan_turn().await;
            let piece = snapshot.next_piece(piece_bytes()).await?;
            drop(turn);
            match piece {
                Some(piece) => writer.add_piece(piece).await?,
                None => break,
            }
        }
        drop(snapshot);
        let backup = writer.finish().await?;
        let hashed = self.gateway.hash_keys(backup.revision()).await;
        let key_hash = hashed.ok().map(|(hash, ..)| hash);
        backup.commit(self.gateway.status().cluster, key_hash).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_follower_has_the_duty_and_the_leader_stands_in() {
        let members = Membership::of_voters([1, 3, 7].map(NodeId));
        let turns = |leader: Option<u64>| {
            let turn_ms = |node| turn_ms(leader.map(NodeId), &members, NodeId(node), 100);
            [1, 3, 7, 8].map(turn_ms)
        };
        assert_eq!(turns(Some(1)), [Some(150), Some(100), None, None]);
        assert_eq!(turns(Some(3)), [None, Some(150), Some(100), None]);
        assert_eq!(turns(Some(7)), [Some(100), None, Some(150), None]);
        assert_eq!(
            turns(None),
            [None; 4],
            "without a leader there is nothing to agree on"
        );
        let alone = Membership::of_voters([NodeId(1)]);
        assert_eq!(turn_ms(Some(NodeId(1)), &alone, NodeId(1), 100), Some(100));
    }
}
