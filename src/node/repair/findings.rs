//! The findings of a node's replicas on which its other parts act.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use parking_lot::Mutex;

use crate::{
    env::task::Notify,
    machine::ShardSet,
    node::shard::{SYSTEM, data_shards},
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
    /// True while the replica of the system group waits for its verification.
    pub is_verifying: AtomicBool,
    /// The newest cluster version that the last process of each other member has reported; 0 for release 0.3, which reports none.
    pub versions: Mutex<BTreeMap<NodeId, u32>>,
    is_system_disputed: AtomicBool,
    /// One bit for each data shard.
    disputed: AtomicU64,
}

impl Findings {
    /// Records whether this node's replica of a shard is disputed.
    pub fn set_disputed(&self, shard: ShardId, is_disputed: bool) {
        match (shard, is_disputed) {
            (SYSTEM, _) => self.is_system_disputed.store(is_disputed, Relaxed),
            (_, true) => _ = self.disputed.fetch_or(bit(shard), Relaxed),
            (_, false) => _ = self.disputed.fetch_and(!bit(shard), Relaxed),
        }
    }

    /// Returns true if this node's replica of a shard is disputed.
    pub fn is_disputed(&self, shard: ShardId) -> bool {
        match shard {
            SYSTEM => self.is_system_disputed.load(Relaxed),
            _ => self.disputed.load(Relaxed) & bit(shard) != 0,
        }
    }

    /// Returns a disputed replica among those of the system group and of the data shards that are `needed`.
    pub fn disputed_among(&self, needed: impl FnOnce() -> ShardSet) -> Option<ShardId> {
        if self.is_disputed(SYSTEM) {
            return Some(SYSTEM);
        }
        let needed = (self.disputed.load(Relaxed) != 0).then(needed)?;
        data_shards().find(|shard| needed.contains(*shard) && self.is_disputed(*shard))
    }
}

fn bit(shard: ShardId) -> u64 {
    1 << (shard.0 - 1)
}
