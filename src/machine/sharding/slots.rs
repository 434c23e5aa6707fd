//! The shard of a slot. Each shard has one range of slots.
//!
//! The first split gives all shards equal ranges. A further one cuts the largest ranges into equal parts. A shard keeps the first
//! part of its range, and is the *parent* of the shards that get the others. So the numbers of shards that a cluster has had
//! determine the map, and the last of them tells two of its maps apart.
//!
//! ```text
//! map   number of shards varint*
//! ```

use std::{cmp::Reverse, ops::Range, sync::Arc};

use sisyphus_base::slot::SLOTS;
pub use sisyphus_base::slot::slot_of;

use super::command::shard;
use crate::{
    KeyRange, RangeEnd,
    codec::{DecodeError, Decoder, put_varint},
    command::list,
    types::ShardId,
};

/// The most data shards. Their ids begin at 1.
pub const SHARDS_MAX: u32 = 64;

/// A set of data shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardSet(pub(super) u64);

/// The slots of all data shards. Clones are cheap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotMap(Arc<SlotRanges>);

#[derive(Debug, PartialEq, Eq)]
struct SlotRanges {
    /// The map before the last split; `None` after the first one.
    previous: Option<SlotMap>,
    /// The slots of each shard, by id from 1.
    ranges: Vec<Range<u32>>,
    /// The first slot of each shard, ascending.
    owners: Vec<(u32, ShardId)>,
}

/// Returns the shard that has a slot after a first split into so many.
pub fn owner_of(slot: u16, shards: u32) -> ShardId {
    ShardId(u32::from(slot) * shards / SLOTS + 1)
}

/// Returns the slots of a shard after a first split into so many.
pub fn slots_of(shard: ShardId, shards: u32) -> Range<u32> {
    part_of(&(0..SLOTS), shard.0 - 1, shards)
}

/// Returns the part at a place among so many equal ones.
fn part_of(slots: &Range<u32>, place: u32, parts: u32) -> Range<u32> {
    let first = |place: u32| slots.start + (place * slots.len() as u32).div_ceil(parts);
    first(place)..first(place + 1)
}

impl SlotMap {
    /// Returns the map after a first split into so many shards.
    pub fn new(shards: u32) -> SlotMap {
        let ranges = ShardSet::all(shards).iter().map(|it| slots_of(it, shards));
        SlotMap::of_ranges(None, ranges.collect())
    }

    /// Returns the map after a further split, into more shards than this one has.
    pub fn split(&self, shards: u32) -> SlotMap {
        let old = &self.0.ranges;
        let mut parts = vec![1; old.len()];
        for _ in self.shards()..shards {
            let size = |at: &usize| (old[*at].len() as u32 / parts[*at], Reverse(*at));
            let largest = (0..old.len()).max_by_key(size).expect("a map has shards");
            parts[largest] += 1;
        }
        let cuts = old.iter().zip(parts.iter().copied());
        let kept = cuts.clone().map(|(slots, parts)| part_of(slots, 0, parts));
        let given =
            cuts.flat_map(|(slots, parts)| (1..parts).map(move |at| part_of(slots, at, parts)));
        SlotMap::of_ranges(Some(self.clone()), kept.chain(given).collect())
    }

    fn of_ranges(previous: Option<SlotMap>, ranges: Vec<Range<u32>>) -> SlotMap {
        let firsts = ranges.iter().map(|slots| slots.start);
        let mut owners = Vec::from_iter(firsts.zip((1..).map(ShardId)));
        owners.sort_unstable();
        SlotMap(Arc::new(SlotRanges {
            previous,
            ranges,
            owners,
        }))
    }

    /// Returns the number of shards.
    pub fn shards(&self) -> u32 {
        self.0.ranges.len() as u32
    }

    /// Returns all shards.
    pub fn all(&self) -> ShardSet {
        ShardSet::all(self.shards())
    }

    /// Returns the shard that has a slot.
    pub fn owner(&self, slot: u16) -> ShardId {
        let owners = &self.0.owners;
        owners[owners.partition_point(|(first, _)| *first <= slot.into()) - 1].1
    }

    /// Returns the shard that has a key.
    pub fn shard_of(&self, key: &[u8]) -> ShardId {
        self.owner(slot_of(key))
    }

    /// Returns the shards that can have keys of a range.
    pub fn shards_of(&self, keys: &KeyRange) -> ShardSet {
        match keys.end {
            RangeEnd::Single => ShardSet::from_iter([self.shard_of(&keys.start)]),
            _ => self.all(),
        }
    }

    /// Returns the slots of a shard, which must exist.
    pub fn slots(&self, shard: ShardId) -> Range<u32> {
        self.0.ranges[shard.0 as usize - 1].clone()
    }

    /// Returns the group that had the slots of a shard before the last split. Before the first one that is the system group.
    pub fn parent(&self, shard: ShardId) -> ShardId {
        let first = self.slots(shard).start as u16;
        self.previous().map_or(ShardId(0), |it| it.owner(first))
    }

    /// Returns the map before the last split; `None` after the first one.
    pub(crate) fn previous(&self) -> Option<&SlotMap> {
        self.0.previous.as_ref()
    }

    /// Returns the slots of a shard that has given some away, and so may have foreign keys in its files; `None` for another one.
    pub(crate) fn remaining(&self, shard: ShardId) -> Option<Range<u32>> {
        let earlier = self.history().filter(|it| it.all().contains(shard));
        let first = earlier.last()?.slots(shard);
        Some(self.slots(shard)).filter(|slots| *slots != first)
    }

    /// Returns this map and all earlier ones.
    pub(super) fn history(&self) -> impl Iterator<Item = &SlotMap> {
        std::iter::successors(Some(self), |map| map.previous())
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let counts = Vec::from_iter(self.history().map(SlotMap::shards));
        put_varint(out, counts.len() as u64);
        (counts.into_iter().rev()).for_each(|it| put_varint(out, it.into()));
    }

    pub(super) fn decode(input: &mut Decoder) -> Result<SlotMap, DecodeError> {
        let counts = list(input, shard)?;
        match counts.split_first() {
            Some((first, later)) if counts.is_sorted_by(|a, b| a < b) => {
                let later = later.iter();
                Ok(later.fold(SlotMap::new(first.0), |map, it| map.split(it.0)))
            }
            _ => Err(input.error("numbers of shards that do not rise")),
        }
    }
}

impl ShardSet {
    /// Returns the first so many shards, at least one.
    pub fn all(shards: u32) -> ShardSet {
        ShardSet(u64::MAX >> (SHARDS_MAX - shards))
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
    use proptest::{collection::btree_set, prelude::*};

    use super::*;

    #[test]
    fn the_first_map_is_that_of_cluster_version_4() {
        for shards in 1..=SHARDS_MAX {
            let map = SlotMap::new(shards);
            assert!((0..SLOTS as u16).all(|slot| map.owner(slot) == owner_of(slot, shards)));
        }
    }

    #[test]
    fn a_multiple_of_the_shards_has_equal_ranges() {
        let map = SlotMap::new(2).split(4).split(16);
        assert!(map.all().iter().all(|it| map.slots(it).len() == 1_024));
        assert_eq!(map.remaining(ShardId(3)), Some(4_096..5_120));
        assert_eq!(map.remaining(ShardId(5)), None);
    }

    proptest! {
        #[test]
        fn each_slot_has_one_owner_and_each_shard_one_parent(counts in btree_set(2..=SHARDS_MAX, 2..9)) {
            let mut counts = counts.into_iter();
            let first = SlotMap::new(counts.next().unwrap());
            let map = counts.fold(first, |map, shards| map.split(shards));
            let before = map.previous().unwrap();
            for slot in 0..SLOTS as u16 {
                let shard = map.owner(slot);
                prop_assert!(map.slots(shard).contains(&slot.into()));
                prop_assert_eq!(map.parent(shard), before.owner(slot));
            }
            let sizes = || map.all().iter().map(|it| map.slots(it).len());
            prop_assert_eq!(sizes().sum::<usize>(), SLOTS as usize);
            prop_assert!(sizes().min() > Some(0));
            let mut encoded = Vec::new();
            map.encode(&mut encoded);
            prop_assert_eq!(SlotMap::decode(&mut Decoder::new(encoded.into())), Ok(map));
        }
    }
}
