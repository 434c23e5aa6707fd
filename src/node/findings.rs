//! The findings of a node's replicas on which its other parts act.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use parking_lot::Mutex;

use crate::{
    cluster::Reason,
    env::task::Notify,
    machine::{MachineError, Reader, ShardSet},
    node::{
        FailureReason,
        loads::MemberLoads,
        shard::{SYSTEM, data_shards, owner_of_file},
    },
    types::{NodeId, ShardId},
};

/// Returns the reason for refusing a request that needs a disputed shard.
pub fn describe_dispute(ShardId(shard): ShardId) -> String {
    format!(
        "the replicas of shard {shard} differ, and no majority of verified ones agrees: start the missing members, or choose \
         the data with `sicli cluster keep-replica MEMBER --shard {shard}` (docs/recovery.md)"
    )
}

/// The findings of all replicas of a node.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// Notified while the cluster needs the alarm `CORRUPT` for which no member is to blame.
    pub disagreement: Notify,
    /// Notified when a replica has recorded a loss of writes or a wrong state, which needs the alarm for this member.
    pub loss: Notify,
    /// The replicas that wait for their verification.
    pub verifying: ReplicaFlags,
    /// The replicas that differ from others, while it is unknown which are right.
    pub disputed: ReplicaFlags,
    /// The data replicas whose log is not known to match a leader's, since the start or a conflict. A read asks only the system
    /// group for its revision, which a history that has lost may have reached too.
    pub unmatched: ReplicaFlags,
    /// The newest cluster version that the last process of each other member has reported; 0 for release 0.3, which reports none.
    pub versions: Mutex<BTreeMap<NodeId, u32>>,
    /// The errors of reads that name a damaged file, until its replica has taken note.
    pub damaged: Mutex<BTreeMap<ShardId, FailureReason>>,
    /// True while the leader of the system group says that it does not hear this node.
    pub is_cut_off: AtomicBool,
    /// The loads of the members of a cluster with shards.
    pub loads: Mutex<MemberLoads>,
}

impl Findings {
    /// Returns true if a linearizable read cannot rely on this node's replica of a shard.
    pub fn doubts(&self, shard: ShardId) -> bool {
        self.disputed.has(shard) || self.unmatched.has(shard)
    }

    /// Reports the error of a reader of `shard` that names a damaged file.
    pub fn report_damage(&self, shard: ShardId, error: &MachineError) {
        // The reader of the system group also reads the files of data shards.
        let shard = owner_of_file(error).unwrap_or(shard);
        self.damaged
            .lock()
            .insert(shard, FailureReason::of(error.clone()));
    }

    /// Forgets all about a replica that has stopped.
    pub fn forget(&self, shard: ShardId) {
        self.damaged.lock().remove(&shard);
        for flags in [&self.verifying, &self.disputed, &self.unmatched] {
            flags.set(shard, false);
        }
    }

    /// Returns the reason why a linearizable read cannot rely on this node's replicas of the system group, which `system` reads,
    /// and of the data shards that are `needed`.
    pub fn read_refusal(&self, system: &Reader, needed: impl Fn() -> ShardSet) -> Option<Reason> {
        if let Some(shard) = self.disputed.among(&needed) {
            return Some(describe_dispute(shard).into());
        }
        let local = || ShardSet::from_iter(needed().iter().filter(|it| !system.is_remote(*it)));
        self.unmatched.among(local).map(Reason::ShardUnconfirmed)
    }
}

/// A flag for each replica of a node.
#[derive(Debug, Default)]
pub(crate) struct ReplicaFlags {
    system: AtomicBool,
    /// One bit for each data shard.
    data: AtomicU64,
}

impl ReplicaFlags {
    /// Sets or clears the flag of a replica.
    pub fn set(&self, shard: ShardId, is_set: bool) {
        match (shard, is_set) {
            (SYSTEM, _) => self.system.store(is_set, Relaxed),
            (_, true) => _ = self.data.fetch_or(bit(shard), Relaxed),
            (_, false) => _ = self.data.fetch_and(!bit(shard), Relaxed),
        }
    }

    /// Returns the flag of a replica.
    pub fn has(&self, shard: ShardId) -> bool {
        match shard {
            SYSTEM => self.system.load(Relaxed),
            _ => self.data.load(Relaxed) & bit(shard) != 0,
        }
    }

    /// Returns a replica with the flag, among those of the system group and of the data shards that are `needed`.
    pub fn among(&self, needed: impl FnOnce() -> ShardSet) -> Option<ShardId> {
        if self.has(SYSTEM) {
            return Some(SYSTEM);
        }
        let needed = (self.data.load(Relaxed) != 0).then(needed)?;
        data_shards().find(|shard| needed.contains(*shard) && self.has(*shard))
    }
}

fn bit(shard: ShardId) -> u64 {
    1 << (shard.0 - 1)
}
