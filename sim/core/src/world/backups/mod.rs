//! Backups: the object store to which servers save, and the operator who restores them.
//!
//! * [`object_store`]: the medium, which delays and fails requests and shows every change to the oracles.
//! * [`neighbours`]: files and backups at the place that do not belong to the cluster.
//! * [`reports`]: the reports of the servers; [`graceful_stop`]: a stop that archives the last writes.
//! * [`sources`], [`downloads`]: the data of a restore, from the place or from a running node.
//! * [`restores`]: the tools, and the check of their result.
//! * [`lone_node`]: a cluster of one node that starts on such a result.

mod downloads;
mod graceful_stop;
mod lone_node;
mod neighbours;
mod object_store;
mod reports;
mod restores;
mod sources;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use sisyphus::{config::BackupSchedule, env::Clock, rng::Rng, types::NodeId};
use tokio::sync::oneshot;

pub(super) use self::{
    graceful_stop::DrainedNode,
    lone_node::{LoneNode, lone_config},
    restores::RestoredFounder,
    sources::RestoreInput,
};
use super::{NO_FAULT, World};
use crate::{
    oracle::{OracleResult, Violation, place::PlaceContents},
    plan::{FaultKind, RestorePlan, RestoreSource, StoreFaults},
};

/// The name of the place in messages.
const PLACE: &str = "s3://simulated";

/// The interval between two polls.
const POLL: Duration = Duration::from_millis(20);

/// The intervals of the schedule within which a healed cluster takes a backup. A backup from a clock that was ahead postpones
/// the next by one, the leader waits one and a half, and nodes may look only once in each.
const INTERVALS_MAX: u64 = 4;

/// The state of the backups of one cluster.
#[derive(Default)]
pub(super) struct Backups {
    /// The files in the object store.
    pub place: PlaceContents,
    /// The faults of the object store that are in force, by their indices in the plan.
    pub faults: BTreeMap<usize, StoreFaults>,
    /// The number of requests to the object store so far.
    requests: u64,
    /// The number of failures that each node has reported.
    failures: BTreeMap<NodeId, u64>,
    /// The time at which a node last reported a backup as good and pruned, in microseconds.
    completed_us: u64,
    /// The latest failure that a node has reported.
    last_failure: String,
    /// The number of drills in progress.
    drills: u64,
    /// The means to stop each serving process gracefully.
    stop_signals: BTreeMap<NodeId, oneshot::Sender<()>>,
}

impl World {
    /// Returns the schedule in the configuration of all nodes.
    pub(super) fn backup_schedule(&self) -> Option<BackupSchedule> {
        self.plan.backups.map(|backups| BackupSchedule {
            to: PLACE.to_owned(),
            every_ms: backups.every_ms,
            keep: backups.keep,
            archive_log: backups.archive_log,
        })
    }

    /// Returns the true wall time at which the run began, in milliseconds since 1970.
    fn epoch_ms(&self) -> u64 {
        Clock::system().wall_ms() - self.now_us() / 1_000
    }

    /// Restores data beside the running cluster, as the fault with this index says, and checks the result.
    pub(super) async fn drill(self: Arc<Self>, index: usize) {
        self.backups.lock().drills += 1;
        let drill = self.run_drill(&self.plan.faults[index].what, self.operator_rng(index));
        if let Err(violation) = Box::pin(drill).await {
            self.report(violation);
        }
        self.backups.lock().drills -= 1;
    }

    /// Restores the latest backup with all of its log, into one shard and into several, and checks the results.
    pub(crate) async fn replay_archive(self: &Arc<Self>) -> OracleResult {
        let drill = FaultKind::Drill {
            restore: RestorePlan {
                source: RestoreSource::UntilLatest,
                bump: None,
            },
            power_losses: 0,
            shards: Some(2),
            damaged: false,
        };
        if self.run_drill(&drill, self.operator_rng(NO_FAULT)).await? {
            self.saw("the archive of a healed cluster with shards was replayed");
        }
        Ok(())
    }

    /// Takes the steps of a drill. Returns true if data was restored.
    async fn run_drill(self: &Arc<Self>, drill: &FaultKind, rng: Rng) -> Result<bool, Violation> {
        let FaultKind::Drill {
            restore,
            power_losses,
            shards,
            damaged,
        } = *drill
        else {
            return Ok(false);
        };
        let Some(mut input) = self.obtain(restore.source, &rng).await? else {
            return Ok(false);
        };
        if damaged {
            input.damage(&mut rng.fork("damage"));
        }
        let founder = self.restore(self, &input, (NodeId(1), restore.bump), power_losses, &rng);
        let Some(founder) = founder.await? else {
            return Ok(false);
        };
        if let Some(shards) = shards {
            Box::pin(input.start_in_shards(shards, &founder.image, rng)).await?;
        }
        Ok(true)
    }

    /// Waits for the drills in progress, and checks that the cluster completes a backup after it was healed at `healed_us`.
    pub(crate) async fn await_backup(&self, healed_us: u64) -> OracleResult {
        let every_ms = self.plan.backups.map(|backups| backups.every_ms);
        // A clock that was ahead may have dated backups into a future that is as long as the fault phase.
        let extra_ms = self.plan.safety_ms + INTERVALS_MAX * every_ms.unwrap_or(0);
        let deadline = self.deadline() + extra_ms * 1_000;
        while !self.has_failed() {
            let what = {
                let backups = self.backups.lock();
                if every_ms.is_some() && backups.completed_us <= healed_us {
                    format!("no backup appears; last failure: {}", backups.last_failure)
                } else if backups.drills > 0 {
                    "a restore does not end".to_owned()
                } else {
                    break;
                }
            };
            if self.now_us() > deadline {
                let what = format!("after all faults ended, {what}");
                return Err(Violation::new("LIVE", what));
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }
}
