//! The writer of a skip list. `skiplist` explains why readers need no locks.
//!
//! An insertion needs no search if it belongs at the end of the list, in front of a version in the
//! hash index, or into the leaf of the insertion before.

#![allow(unsafe_code, reason = "nodes of variable size, linked by pointers")]
#![deny(clippy::undocumented_unsafe_blocks)]

use std::{
    ptr::{self, NonNull},
    sync::Arc,
};

use super::{
    arena::Arena,
    hash_index::{HashIndex, KeyBucket},
    leaf::{self, Leaf, LeafSlot, SeekTarget},
    record::{self, ValueTail, VersionRecord},
    skiplist::SkipList,
    sync::{AtomicUsize, LEAF_SLOTS, Ordering},
    towers::{LeafPlace, TowerNode, Towers, link, new_node},
};
use crate::{
    env::rare,
    lsm::key_version::{KeyVersion, Seq},
    rng::Rng,
};

/// The number of lanes: enough for 4^12 leaves before searches cease to be logarithmic.
const HEIGHT_MAX: usize = 12;

/// The ratio between the numbers of nodes on neighbouring lanes.
const BRANCHING: u64 = 4;

/// The ratio between the chunks of versions and those of nodes, which take far less memory.
const NODE_SHARE: usize = 16;

/// The number of leaves in which an indexed version is looked for, before the list is searched.
const LEAVES_FOLLOWED: usize = 3;

/// The writer of a skip list. It cannot be cloned: a list has one writer.
pub(crate) struct SkipListWriter {
    list: Arc<Towers>,
    arena: Arena,
    /// The memory of nodes, apart from versions: every search reads some, and they should be close
    /// together.
    nodes: Arena,
    heights: Rng,
    /// The last node of the list.
    last: NonNull<TowerNode>,
    /// The node of the last insertion that was not at the end.
    finger: NonNull<TowerNode>,
}

// SAFETY: the pointers lead to nodes of the list, which may be used from any thread.
unsafe impl Send for SkipListWriter {}

/// Creates an empty list whose memory grows by `chunk_bytes`, with a hash index of so many
/// `buckets`. `heights` draws the height of each node.
pub(crate) fn skip_list(
    chunk_bytes: usize,
    buckets: usize,
    heights: Rng,
) -> (SkipListWriter, SkipList) {
    let mut arena = Arena::new(chunk_bytes);
    let leaf = leaf::new_leaf(&mut arena, &[], ptr::null_mut());
    let mut nodes = Arena::new(chunk_bytes / NODE_SHARE);
    let (head, _) = new_node(&mut nodes, None, leaf, HEIGHT_MAX);
    let list = Arc::new(Towers {
        head,
        height: AtomicUsize::new(1),
        index: HashIndex::new(buckets),
        _memory: [arena.chunks(), nodes.chunks()],
    });
    let reader = SkipList {
        list: Arc::clone(&list),
    };
    let writer = SkipListWriter {
        list,
        arena,
        nodes,
        heights,
        last: head,
        finger: head,
    };
    (writer, reader)
}

impl SkipListWriter {
    /// Inserts a version, with `tail` behind its value, and returns its size in bytes. It hides an
    /// earlier version with the same key and number. Panics if the key has a newer version.
    pub(crate) fn insert(&mut self, entry: KeyVersion<'_>, tail: ValueTail<'_>) -> usize {
        let target = SeekTarget::new(entry.key, entry.seq);
        let list = Arc::clone(&self.list);
        let bucket = list.index.bucket(entry.key);
        bucket.add_to_filter();
        let (record, bytes) = self.new_record(entry, tail, &bucket);
        if let Some(place) = self.place_at_end(&target) {
            // The key is new, so no bucket has it. Ascending keys would only displace others.
            assert_is_newest(place, &target, entry.key);
            return bytes + self.insert_at(self.last, place, record, &target).1;
        }
        let (node, place) = self
            .place_of_overwrite(&bucket, entry.seq)
            .unwrap_or_else(|| {
                let node = match self.is_at_finger(&target) {
                    true => self.finger,
                    false => list.descend(&target, |_, _| {}),
                };
                let place = list.place_in(node, &target);
                assert_is_newest(place, &target, entry.key);
                (node, place)
            });
        let (node, split_bytes) = self.insert_at(node, place, record, &target);
        self.finger = node;
        // SAFETY: the record is part of the list, which owns the index.
        unsafe { bucket.set(record, node) };
        bytes + split_bytes
    }

    /// Writes the record of a version. A repeated tail is noticed only if the hash index has its key.
    fn new_record(
        &mut self,
        entry: KeyVersion<'_>,
        tail: ValueTail<'_>,
        bucket: &KeyBucket<'_>,
    ) -> (NonNull<VersionRecord>, usize) {
        let repeated = match tail {
            ValueTail::Repeatable(tail) => {
                // SAFETY: the list keeps its records alive.
                let previous = bucket.newest().map(|it| unsafe { record::shared_tail(it) });
                previous.filter(|previous| *previous == &tail[..])
            }
            _ => None,
        };
        // SAFETY: the arena keeps the shared tails of all its records.
        unsafe { record::new_record(&mut self.arena, entry, tail, repeated) }
    }

    /// Returns the place behind the last version, if the target belongs there.
    fn place_at_end(&self, target: &SeekTarget<'_>) -> Option<LeafPlace> {
        let mut place = self.list.start_of(self.last);
        place.at = place.order.count();
        // SAFETY: the list keeps its records alive.
        unsafe { target.is_behind(place.previous()?) }.then_some(place)
    }

    /// Returns the place in front of the newest version of a key, if the index leads there.
    fn place_of_overwrite(
        &self,
        bucket: &KeyBucket<'_>,
        seq: Seq,
    ) -> Option<(NonNull<TowerNode>, LeafPlace)> {
        // SAFETY: the list keeps its records alive.
        let newest = bucket
            .newest()
            .filter(|record| unsafe { record::entry(*record) }.seq <= seq)?;
        let mut node = bucket.node()?;
        for _ in 0..LEAVES_FOLLOWED {
            let start = self.list.start_of(node);
            match (0..start.order.count()).find(|at| start.slot(*at).record == newest) {
                // Whatever precedes the first version of a leaf belongs to the leaf before.
                Some(0) => return None,
                Some(at) => return Some((node, LeafPlace { at, ..start })),
                None => node = start.next()?,
            }
        }
        None
    }

    /// True if the target belongs into the leaf of the finger.
    fn is_at_finger(&self, target: &SeekTarget<'_>) -> bool {
        self.list.is_in_front(self.finger, target)
            && self.list.step(self.finger, 0, target).is_none()
    }

    /// Inserts a version at a place of a node's leaf. Returns its node, and the bytes of new leaves
    /// and nodes.
    fn insert_at(
        &mut self,
        node: NonNull<TowerNode>,
        place: LeafPlace,
        record: NonNull<VersionRecord>,
        target: &SeekTarget<'_>,
    ) -> (NonNull<TowerNode>, usize) {
        let prefix = target.prefix();
        let slot = LeafSlot { prefix, record };
        if place.order.count() == LEAF_SLOTS {
            return self.split(node, place, slot, target);
        }
        // SAFETY: the leaf belongs to the list and has a free slot, and this is its writer.
        unsafe { leaf::insert(place.leaf, place.order, place.at, slot) };
        (node, 0)
    }

    /// Splits a full leaf in two to insert a version. Returns the node of the version, and the bytes
    /// of the new leaves and node.
    fn split(
        &mut self,
        node: NonNull<TowerNode>,
        place: LeafPlace,
        slot: LeafSlot,
        target: &SeekTarget<'_>,
    ) -> (NonNull<TowerNode>, usize) {
        let next = place.next();
        let is_last = place.at == LEAF_SLOTS && next.is_none();
        let mut slots = [slot; LEAF_SLOTS + 1];
        let others = (0..LEAF_SLOTS + 1).filter(|at| *at != place.at);
        for (from, to) in others.enumerate() {
            slots[to] = place.slot(from);
        }
        // If keys ascend, earlier leaves stay full.
        let half = if is_last { LEAF_SLOTS } else { slots.len() / 2 };
        let next = next.map_or(ptr::null_mut(), NonNull::as_ptr);
        let right = leaf::new_leaf(&mut self.arena, &slots[half..], next);
        let height = self.draw_height();
        let (right, node_bytes) = new_node(&mut self.nodes, Some(slots[half]), right, height);
        let mut bytes = size_of::<Leaf>() + node_bytes;
        if is_last {
            // SAFETY: the leaf is the last of the list, and this is its writer.
            unsafe { leaf::set_next(place.leaf, right) };
        } else {
            let left = leaf::new_leaf(&mut self.arena, &slots[..half], right.as_ptr());
            self.list.leaf(node).store(left.as_ptr(), Ordering::Release);
            bytes += size_of::<Leaf>();
        }
        let mut before = [self.list.head; HEIGHT_MAX];
        match height {
            1 => before[0] = node,
            _ => _ = self.list.descend(target, |lane, node| before[lane] = node),
        }
        self.link(right, slots[half].prefix, &before[..height]);
        if node == self.last {
            self.last = right;
        }
        (if place.at < half { node } else { right }, bytes)
    }

    /// Links a node behind these, one for each of its lanes.
    fn link(&mut self, node: NonNull<TowerNode>, prefix: u64, before: &[NonNull<TowerNode>]) {
        let height = before.len();
        for (lane, before) in before.iter().enumerate() {
            // SAFETY: both are nodes of this list and stand on this lane: the new one by its
            // height, the other because the search found it there, or because it is the head.
            let (from, to) = unsafe { (link(*before, lane), link(node, lane)) };
            // The new node is not reachable before the third store.
            let (next, next_prefix) = (&from.next, &from.prefix);
            to.next
                .store(next.load(Ordering::Relaxed), Ordering::Relaxed);
            to.prefix
                .store(next_prefix.load(Ordering::Relaxed), Ordering::Relaxed);
            next.store(node.as_ptr(), Ordering::Release);
            next_prefix.store(prefix, Ordering::Release);
        }
        if height > self.list.height.load(Ordering::Relaxed) {
            self.list.height.store(height, Ordering::Relaxed);
        }
    }

    fn draw_height(&mut self) -> usize {
        let mut height = 1;
        while height < rare::bound("the lanes of a skip list", HEIGHT_MAX, 1)
            && self.heights.below(BRANCHING) == 0
        {
            height += 1;
        }
        height
    }
}

/// Panics if the version in front of the target's place has the same key.
fn assert_is_newest(place: LeafPlace, target: &SeekTarget<'_>, key: &[u8]) {
    let is_newer_there = place.previous().is_some_and(|slot| {
        // SAFETY: the list keeps its records alive.
        slot.prefix == target.prefix() && unsafe { record::entry(slot.record) }.key == key
    });
    assert!(
        !is_newer_there,
        "versions of a key are written in their order"
    );
}
