//! The shard of a slot. Each shard has an equal range.

use std::ops::Range;

use sisyphus_base::slot::SLOTS;
pub use sisyphus_base::slot::slot_of;

use crate::{KeyRange, RangeEnd, types::ShardId};

/// The most data shards. Their ids begin at 1.
pub const SHARDS_MAX: u32 = 64;

/// A set of data shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardSet(pub(super) u64);

/// Returns the shard that has a slot, of so many.
pub fn owner_of(slot: u16, shards: u32) -> ShardId {
    ShardId(u32::from(slot) * shards / SLOTS + 1)
}

/// Returns the slots of a shard, of so many.
pub fn slots_of(shard: ShardId, shards: u32) -> Range<u32> {
    let first = |place: u32| (place * SLOTS).div_ceil(shards);
    first(shard.0 - 1)..first(shard.0)
}

impl ShardSet {
    /// Returns the first so many shards, at least one.
    pub fn all(shards: u32) -> ShardSet {
        ShardSet(u64::MAX >> (SHARDS_MAX - shards))
    }

    /// Returns the shards that can have keys of a range.
    pub fn of_keys(keys: &KeyRange, shards: u32) -> ShardSet {
        match keys.end {
            RangeEnd::Single => [owner_of(slot_of(&keys.start), shards)]
                .into_iter()
                .collect(),
            _ => ShardSet::all(shards),
        }
    }

    /// Returns true if a shard is in the set.
    pub fn contains(self, shard: ShardId) -> bool {
        (1..=SHARDS_MAX).contains(&shard.0) && self.0 >> (shard.0 - 1) & 1 == 1
    }

    /// Removes a shard.
    pub fn remove(&mut self, shard: ShardId) {
        self.0 &= !(1 << (shard.0 - 1));
    }

    /// Returns true if the set has no shard.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the shards, ascending.
    pub fn iter(self) -> impl Iterator<Item = ShardId> {
        let ids = self.0.trailing_zeros() + 1..=SHARDS_MAX - self.0.leading_zeros();
        ids.map(ShardId).filter(move |shard| self.contains(*shard))
    }
}

impl FromIterator<ShardId> for ShardSet {
    fn from_iter<I: IntoIterator<Item = ShardId>>(shards: I) -> Self {
        let bits = shards.into_iter().map(|shard| 1 << (shard.0 - 1));
        ShardSet(bits.fold(0, |all, bit| all | bit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_slot_has_one_owner() {
        for shards in 1..=SHARDS_MAX {
            let owned = ShardSet::all(shards).iter();
            let owned = owned.flat_map(|it| slots_of(it, shards).map(move |slot| (slot, it)));
            assert!(owned.eq((0..SLOTS).map(|slot| (slot, owner_of(slot as u16, shards)))));
        }
    }
}
