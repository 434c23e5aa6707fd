//! The leaves of the skip list: a few versions each, side by side, so that a search ends in one
//! piece of memory instead of many.
//!
//! ```text
//! leaf:    order │ next │ prefix of each slot │ record of each slot
//! ```
//!
//! A slot is written once, before the store that makes it part of the order. The word `order`
//! contains the number of slots (its lowest 4 bits) and their sequence (4 bits each). A reader that
//! has loaded the word sees a leaf that does not change any more. The prefix of a key, its first
//! eight bytes as a number, decides most comparisons without reading the record.
//!
//! All functions work on pointers and never create a reference to a whole leaf, of which a part may
//! be written concurrently.

#![allow(
    unsafe_code,
    reason = "versions of variable size, shared while the leaf grows"
)]
#![deny(clippy::undocumented_unsafe_blocks)]

use std::{alloc::Layout, mem::MaybeUninit, ptr::NonNull};

use super::{
    arena::Arena,
    record::{VersionRecord, entry},
    sync::{AtomicPtr, AtomicU64, LEAF_SLOTS, Ordering, Written},
    towers::TowerNode,
};
use crate::lsm::key_version::{Seq, order};

/// The number of bits for a place in the order.
const PLACE_BITS: usize = 4;

const _: () = assert!(LEAF_SLOTS < 1 << PLACE_BITS && (LEAF_SLOTS + 1) * PLACE_BITS <= 64);

/// The target of a search: the first version at or behind this one.
#[derive(Clone, Copy)]
pub(crate) struct SeekTarget<'a> {
    prefix: u64,
    key: &'a [u8],
    seq: Seq,
}

/// A version in a leaf.
#[derive(Clone, Copy)]
pub(crate) struct LeafSlot {
    /// The first bytes of its key, as a number.
    pub(crate) prefix: u64,
    /// The whole version.
    pub(crate) record: NonNull<VersionRecord>,
}

/// A leaf; the [module](self) describes its layout.
#[repr(C)]
pub(crate) struct Leaf {
    order: AtomicU64,
    /// The node behind this leaf. It changes at most once, from null, when the list grows at its
    /// end.
    next: AtomicPtr<TowerNode>,
    prefixes: [MaybeUninit<Written<u64>>; LEAF_SLOTS],
    records: [MaybeUninit<Written<NonNull<VersionRecord>>>; LEAF_SLOTS],
}

/// The order of a leaf's slots at one moment.
#[derive(Clone, Copy)]
pub(crate) struct SlotOrder(u64);

impl SlotOrder {
    /// The first `count` slots in the order in which they were written.
    fn of_sorted(count: usize) -> SlotOrder {
        (0..count).fold(SlotOrder(0), |order, slot| order.with(slot, slot))
    }

    /// The number of slots.
    pub(crate) fn count(self) -> usize {
        (self.0 & ((1 << PLACE_BITS) - 1)) as usize
    }

    fn slot(self, place: usize) -> usize {
        (self.0 >> (PLACE_BITS * (place + 1))) as usize & ((1 << PLACE_BITS) - 1)
    }

    /// Inserts a slot at a place.
    fn with(self, place: usize, slot: usize) -> SlotOrder {
        let before = (1_u64 << (PLACE_BITS * (place + 1))) - 1;
        let moved = (self.0 & !before) << PLACE_BITS;
        let slot = (slot as u64) << (PLACE_BITS * (place + 1));
        SlotOrder((self.0 & before | slot | moved) + 1)
    }
}

impl<'a> SeekTarget<'a> {
    /// The first version at or behind `(key, seq)`.
    pub(crate) fn new(key: &'a [u8], seq: Seq) -> Self {
        SeekTarget {
            prefix: prefix(key),
            key,
            seq,
        }
    }

    /// The first bytes of the key, as a number.
    pub(crate) fn prefix(&self) -> u64 {
        self.prefix
    }

    /// True if a version lies in front of the target.
    ///
    /// # Safety The record must be alive.
    pub(crate) unsafe fn is_behind(&self, slot: LeafSlot) -> bool {
        if slot.prefix != self.prefix {
            return slot.prefix < self.prefix;
        }
        // SAFETY: by the caller's promise.
        let entry = unsafe { entry(slot.record) };
        order((entry.key, entry.seq), (self.key, self.seq)).is_lt()
    }
}

/// The first eight bytes of a key as a number with the same order; a shorter key is padded with
/// zeros.
pub(crate) fn prefix(key: &[u8]) -> u64 {
    match key.first_chunk() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => {
            let mut bytes = [0; 8];
            bytes[..key.len()].copy_from_slice(key);
            u64::from_be_bytes(bytes)
        }
    }
}

/// Creates a leaf of these slots, which are in order, in front of `next`. It is not reachable yet.
pub(crate) fn new_leaf(
    arena: &mut Arena,
    slots: &[LeafSlot],
    next: *mut TowerNode,
) -> NonNull<Leaf> {
    let leaf: NonNull<Leaf> = arena.allocate(Layout::new::<Leaf>()).cast();
    // SAFETY: the piece is used by nobody else and laid out for a leaf.
    unsafe {
        (&raw mut (*leaf.as_ptr()).order)
            .write(AtomicU64::new(SlotOrder::of_sorted(slots.len()).0));
        (&raw mut (*leaf.as_ptr()).next).write(AtomicPtr::new(next));
        for (number, slot) in slots.iter().enumerate() {
            write_slot(leaf, number, *slot);
        }
    }
    leaf
}

/// # Safety
/// The leaf must be alive, and the slot not part of its order.
unsafe fn write_slot(leaf: NonNull<Leaf>, number: usize, slot: LeafSlot) {
    // SAFETY: readers access only slots that are part of the order, so this one is not shared yet.
    unsafe {
        let prefix = &raw mut (*leaf.as_ptr()).prefixes[number];
        prefix.write(MaybeUninit::new(Written::new(slot.prefix)));
        let record = &raw mut (*leaf.as_ptr()).records[number];
        record.write(MaybeUninit::new(Written::new(slot.record)));
    }
}

/// Loads the present order of a leaf.
///
/// # Safety The leaf must be alive.
pub(crate) unsafe fn load_order(leaf: NonNull<Leaf>) -> SlotOrder {
    // SAFETY: by the caller's promise; the word was written before the leaf became reachable.
    SlotOrder(unsafe { (*leaf.as_ptr()).order.load(Ordering::Acquire) })
}

/// The node behind a leaf, null at the end of the list.
///
/// # Safety
/// The leaf must be alive.
pub(crate) unsafe fn next(leaf: NonNull<Leaf>) -> *mut TowerNode {
    // SAFETY: as in `load_order`.
    unsafe { (*leaf.as_ptr()).next.load(Ordering::Acquire) }
}

/// Links a node behind the last leaf.
///
/// # Safety The leaf must be alive; only the list's writer may call this.
pub(crate) unsafe fn set_next(leaf: NonNull<Leaf>, node: NonNull<TowerNode>) {
    // SAFETY: as in `load_order`.
    unsafe {
        (*leaf.as_ptr())
            .next
            .store(node.as_ptr(), Ordering::Release)
    }
}

/// The version at a place of an order of this leaf.
///
/// # Safety
/// The leaf must be alive, the order one that it had, and the place within it.
pub(crate) unsafe fn slot_at(leaf: NonNull<Leaf>, order: SlotOrder, place: usize) -> LeafSlot {
    let number = order.slot(place);
    // SAFETY: the slots of an order were written before it.
    unsafe {
        LeafSlot {
            prefix: prefix_of(leaf, number),
            record: record_of(leaf, number),
        }
    }
}

/// Returns the place of the target: the number of versions in front of it.
///
/// # Safety The leaf must be alive, and the order one that it had.
pub(crate) unsafe fn rank(leaf: NonNull<Leaf>, order: SlotOrder, target: &SeekTarget<'_>) -> usize {
    let (mut before, mut equal) = (0, 0);
    // The slots of an order are the first ones, and only their number counts, so they are read as
    // they were written. Without a branch the loop has nothing to mispredict.
    for number in 0..order.count() {
        // SAFETY: the slots of an order were written before it.
        let prefix = unsafe { prefix_of(leaf, number) };
        before += usize::from(prefix < target.prefix);
        equal += usize::from(prefix == target.prefix);
    }
    // Versions with the same prefix are neighbours. They are bisected: each comparison reads a record.
    let mut end = before + equal;
    while before < end {
        let middle = before.midpoint(end);
        // SAFETY: as above; records of a leaf live as long as it does.
        match unsafe { target.is_behind(slot_at(leaf, order, middle)) } {
            true => before = middle + 1,
            false => end = middle,
        }
    }
    before
}

/// Adds a version at a place of the present order.
///
/// # Safety
/// The leaf must be alive with a free slot; only the list's writer may call this.
pub(crate) unsafe fn insert(leaf: NonNull<Leaf>, order: SlotOrder, place: usize, slot: LeafSlot) {
    let number = order.count();
    assert!(number < LEAF_SLOTS, "a leaf is split before it overflows");
    // SAFETY: the next slot is not part of any order yet.
    unsafe {
        write_slot(leaf, number, slot);
        let next = order.with(place, number);
        (*leaf.as_ptr()).order.store(next.0, Ordering::Release);
    }
}

/// # Safety
/// The leaf must be alive, and the slot part of an order that it had.
unsafe fn prefix_of(leaf: NonNull<Leaf>, number: usize) -> u64 {
    // SAFETY: by the caller's promise the slot is written and does not change any more.
    unsafe { (*leaf.as_ptr()).prefixes[number].assume_init_ref().get() }
}

/// # Safety
/// The leaf must be alive, and the slot part of an order that it had.
unsafe fn record_of(leaf: NonNull<Leaf>, number: usize) -> NonNull<VersionRecord> {
    // SAFETY: as in `prefix_of`.
    unsafe { (*leaf.as_ptr()).records[number].assume_init_ref().get() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_is_a_list_of_slots() {
        let mut order = SlotOrder::of_sorted(1);
        let mut twin = vec![0];
        let places = [0, 2, 0, 3, 5, 2, 2, 7, 0, 10, 4, 12, 3];
        for (slot, place) in (1..LEAF_SLOTS).zip(places.iter().cycle()) {
            let place = *place % (twin.len() + 1);
            order = order.with(place, slot);
            twin.insert(place, slot);
            let listed: Vec<_> = (0..order.count()).map(|place| order.slot(place)).collect();
            assert_eq!(listed, twin);
        }
    }

    #[test]
    fn prefixes_never_contradict_the_order_of_keys() {
        let keys: [&[u8]; 7] = [b"", b"\0", b"a", b"a\0", b"abcdefgh", b"abcdefghi", b"b"];
        for pair in keys.windows(2) {
            assert!(prefix(pair[0]) <= prefix(pair[1]));
        }
        assert_eq!(prefix(b"ab"), 0x6162_0000_0000_0000);
    }
}
