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

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use sisyphus::{config::BackupSchedule, env::Clock, rng::Rng, types::NodeId};

pub(super) use self::{
    graceful_stop::DrainedNode,
    lone_node::{LoneNode, lone_config},
    restores::RestoredFounder,
    sources::RestoreInput,
};
use super::{NO_FAULT, WorldLink};
use crate::{
    oracle::{OracleResult, Violation, place::PlaceContents},
    plan::{FaultKind, RestorePlan, RestoreSource, StoreFaults},
};

/// The name of the place in messages.
const PLACE: &str = "s3://simulated";

/// The intervals of the schedule within which a healed cluster takes a backup. A backup from a clock that was ahead postpones
/// the next by one, the leader waits one and a half, and nodes may look only once in each.
const INTERVALS_MAX: u64 = 4;

/// The object store of one cluster, and the operator who restores from it.
pub(crate) struct Backups {
    world: WorldLink,
    state: Mutex<BackupState>,
}

#[derive(Default)]
struct BackupState {
    /// The files in the object store.
    place: PlaceContents,
    /// The faults of the object store that are in force, by their indices in the plan.
    faults: BTreeMap<usize, StoreFaults>,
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
}

impl Backups {
    pub(super) fn new(world: WorldLink) -> Arc<Self> {
        Arc::new(Backups {
            world,
            state: Mutex::default(),
        })
    }

    /// Takes over the object store of a lost cluster.
    pub(super) fn inherit(&self, lost: &Backups) {
        let mut place = lost.state.lock().place.clone();
        place.cluster += 1;
        self.state.lock().place = place;
    }

    /// Begins the fault of the object store with this index.
    pub(super) fn begin_fault(&self, index: usize, faults: StoreFaults) {
        self.state.lock().faults.insert(index, faults);
    }

    /// Ends it.
    pub(super) fn end_fault(&self, index: usize) {
        self.state.lock().faults.remove(&index);
    }
    /// Returns the schedule in the configuration of all nodes.
    pub(super) fn schedule(&self) -> Option<BackupSchedule> {
        let world = self.world.get();
        world.plan.backups.map(|backups| BackupSchedule {
            to: PLACE.to_owned(),
            every_ms: backups.every_ms,
            keep: backups.keep,
            archive_log: backups.archive_log,
        })
    }

    /// Returns the true wall time at which the run began, in milliseconds since 1970.
    fn epoch_ms(&self) -> u64 {
        let world = self.world.get();
        Clock::system().wall_ms() - world.now_us() / 1_000
    }

    /// Restores data beside the running cluster, as the fault with this index says, and checks the result.
    pub(super) async fn drill(self: Arc<Self>, index: usize) {
        let world = self.world.get();
        self.state.lock().drills += 1;
        let drill = self.run_drill(&world.plan.faults[index].what, world.operator_rng(index));
        if let Err(violation) = Box::pin(drill).await {
            world.report(violation);
        }
        self.state.lock().drills -= 1;
    }

    /// Restores the latest backup with all of its log, into one shard and into several, and checks the results.
    pub(crate) async fn replay_archive(&self) -> OracleResult {
        let world = self.world.get();
        let drill = FaultKind::Drill {
            restore: RestorePlan {
                source: RestoreSource::UntilLatest,
                bump: None,
            },
            power_losses: 0,
            shards: Some(2),
            damaged: false,
        };
        if self.run_drill(&drill, world.operator_rng(NO_FAULT)).await? {
            world.saw("the archive of a healed cluster with shards was replayed");
        }
        Ok(())
    }

    /// Takes the steps of a drill. Returns true if data was restored.
    async fn run_drill(&self, drill: &FaultKind, rng: Rng) -> Result<bool, Violation> {
        let world = self.world.get();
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
        let founder = self.restore(
            &world,
            &input,
            (NodeId(1), restore.bump),
            power_losses,
            &rng,
        );
        let Some(founder) = founder.await? else {
            return Ok(false);
        };
        if let Some(shards) = shards {
            Box::pin(input.start_in_shards(shards, &founder.image, rng)).await?;
        }
        Ok(true)
    }

    /// Waits for the drills in progress, and checks that the cluster completes a backup after `since_us`.
    pub(crate) async fn await_backup(&self, since_us: u64) -> OracleResult {
        let world = self.world.get();
        let every_ms = world.plan.backups.map(|backups| backups.every_ms);
        // A clock that was ahead may have dated backups into a future that is as long as the fault phase.
        let extra_ms = world.plan.safety_ms + INTERVALS_MAX * every_ms.unwrap_or(0);
        let deadline = world.deadline() + extra_ms * 1_000;
        let attempt = || async {
            let backups = self.state.lock();
            match every_ms {
                Some(_) if backups.completed_us <= since_us => Err(format!(
                    "no backup appears; last failure: {}",
                    backups.last_failure
                )),
                _ if backups.drills > 0 => Err("a restore does not end".to_owned()),
                _ => Ok(()),
            }
        };
        world.retry(deadline, attempt).await
    }
}
