//! The towers of the skip list: the nodes with their links, and the search through them, which
//! writer and readers share. `skiplist` explains why this is safe without locks.

#![allow(unsafe_code, reason = "nodes of variable size, linked by pointers")]
#![deny(clippy::undocumented_unsafe_blocks)]

use std::{
    alloc::Layout,
    mem::offset_of,
    ptr::{self, NonNull},
    sync::Arc,
};

use super::{
    arena::{Arena, ArenaChunks},
    hash_index::HashIndex,
    leaf::{self, Leaf, LeafSlot, SeekTarget, SlotOrder},
    record::{self, VersionRecord},
    sync::{AtomicPtr, AtomicU64, AtomicUsize, Ordering, Written},
};

/// The prefix beside a null link.
const NOWHERE: u64 = u64::MAX;

/// A link to the next node of a lane.
#[repr(C)]
pub(crate) struct TowerLink {
    /// An upper bound of the prefix of the next node's first key.
    pub(crate) prefix: AtomicU64,
    /// The next node of the lane, null at its end.
    pub(crate) next: AtomicPtr<TowerNode>,
}

/// The fixed part of a node. The links follow it in the same piece of memory.
#[repr(C)]
pub(crate) struct TowerNode {
    /// The version with which its first leaf began; `None` for the head. All versions of its leaf
    /// are at or behind it.
    low: Written<Option<LeafSlot>>,
    /// The present leaf.
    leaf: AtomicPtr<Leaf>,
    tower: [TowerLink; 0],
}

/// The nodes of a skip list, shared by its writer, readers and cursors.
pub(crate) struct Towers {
    /// A node before all others, on every lane. Its leaf is the first of the list.
    pub(crate) head: NonNull<TowerNode>,
    /// The number of lanes in use. Readers may see an old value, and then only take longer.
    pub(crate) height: AtomicUsize,
    /// The newest versions of recently written keys.
    pub(crate) index: HashIndex,
    /// Keeps nodes, leaves and records alive.
    pub(crate) _memory: [Arc<ArenaChunks>; 2],
}

// SAFETY: the nodes belong to the memory of the list, not to a thread. Mutable parts are atomic,
// and everything else is complete before it is reachable.
unsafe impl Send for Towers {}
// SAFETY: as above; only the `SkipListWriter` changes anything, and there is one.
unsafe impl Sync for Towers {}

/// A place in a leaf as it was at one moment. The place behind its last version leads to the next
/// leaf.
#[derive(Clone, Copy)]
pub(crate) struct LeafPlace {
    pub(crate) leaf: NonNull<Leaf>,
    pub(crate) order: SlotOrder,
    pub(crate) at: usize,
}

impl LeafPlace {
    /// True if this is behind the last version of the leaf.
    pub(crate) fn is_end(&self) -> bool {
        self.at == self.order.count()
    }

    /// The version at this place; `None` at the end of the leaf.
    pub(crate) fn record(&self) -> Option<NonNull<VersionRecord>> {
        (!self.is_end()).then(|| self.slot(self.at).record)
    }

    /// The version before this place in the same leaf.
    pub(crate) fn previous(&self) -> Option<LeafSlot> {
        let at = self.at.checked_sub(1)?;
        Some(self.slot(at))
    }

    /// The version at another place of the same leaf. Panics if there is none.
    pub(crate) fn slot(&self, at: usize) -> LeafSlot {
        assert!(at < self.order.count(), "a place of the leaf");
        // SAFETY: places are created from leaves of a living list, with an order that they had.
        unsafe { leaf::slot_at(self.leaf, self.order, at) }
    }

    /// The node behind the leaf.
    pub(crate) fn next(&self) -> Option<NonNull<TowerNode>> {
        // SAFETY: as in `slot`.
        NonNull::new(unsafe { leaf::next(self.leaf) })
    }
}

impl Towers {
    /// Finds the last node in front of the target on the lowest lane. Calls `pass` with the last
    /// such node of each lane in use.
    pub(crate) fn descend(
        &self,
        target: &SeekTarget<'_>,
        mut pass: impl FnMut(usize, NonNull<TowerNode>),
    ) -> NonNull<TowerNode> {
        let mut node = self.head;
        for lane in (0..self.height.load(Ordering::Relaxed)).rev() {
            while let Some(next) = self.step(node, lane, target) {
                node = next;
            }
            pass(lane, node);
        }
        node
    }

    /// The next node of a lane, if it is in front of the target. The order of the two loads is part
    /// of the third reason in `skiplist`.
    pub(crate) fn step(
        &self,
        node: NonNull<TowerNode>,
        lane: usize,
        target: &SeekTarget<'_>,
    ) -> Option<NonNull<TowerNode>> {
        // SAFETY: all callers pass nodes of this list, with a lane on which they found them. Lane 0
        // has all nodes, and the head is on each lane.
        let link = unsafe { link(node, lane) };
        let prefix = link.prefix.load(Ordering::Acquire);
        if prefix > target.prefix() {
            return None;
        }
        let next = NonNull::new(link.next.load(Ordering::Acquire))?;
        (prefix < target.prefix() || self.is_in_front(next, target)).then_some(next)
    }

    /// Finds the target's place in the last leaf that begins in front of it.
    pub(crate) fn locate(&self, target: &SeekTarget<'_>) -> LeafPlace {
        let mut node = self.descend(target, |_, _| {});
        loop {
            let place = self.place_in(node, target);
            let next = place.next().filter(|_| place.is_end());
            match next.filter(|next| self.is_in_front(*next, target)) {
                Some(next) => node = next,
                None => return place,
            }
        }
    }

    /// Finds the first version at or behind the target.
    pub(crate) fn seek(&self, target: &SeekTarget<'_>) -> LeafPlace {
        let mut place = self.locate(target);
        while place.is_end()
            && let Some(next) = place.next()
        {
            // The list may have grown at its end meanwhile.
            place = match self.is_in_front(next, target) {
                true => self.place_in(next, target),
                false => return self.start_of(next),
            };
        }
        place
    }

    /// The place behind the last version of all.
    pub(crate) fn end(&self) -> LeafPlace {
        let mut node = self.head;
        for lane in (0..self.height.load(Ordering::Relaxed)).rev() {
            // SAFETY: as in `step`.
            let next = |node| unsafe { link(node, lane) }.next.load(Ordering::Acquire);
            while let Some(next) = NonNull::new(next(node)) {
                node = next;
            }
        }
        let mut place = self.start_of(node);
        while let Some(next) = place.next() {
            place = self.start_of(next);
        }
        place.at = place.order.count();
        place
    }

    /// Returns the version before a place; from the beginning of the list, the place behind its
    /// end. The place must be the first of the list, or not the first of its leaf. Of equal
    /// versions it returns the first, which hides the others.
    pub(crate) fn step_back(&self, place: LeafPlace) -> LeafPlace {
        let Some(slot) = place.previous() else {
            return self.end();
        };
        // SAFETY: the list keeps its records alive.
        let entry = unsafe { record::entry(slot.record) };
        let at = place.at - 1;
        let place = LeafPlace { at, ..place };
        // SAFETY: as above.
        let hides = |slot: LeafSlot| unsafe { record::entry(slot.record) };
        match place.previous().map(hides) {
            Some(other) if (other.key, other.seq) != (entry.key, entry.seq) => place,
            _ => self.seek(&SeekTarget::new(entry.key, entry.seq)),
        }
    }

    /// The beginning of a node's leaf.
    pub(crate) fn start_of(&self, node: NonNull<TowerNode>) -> LeafPlace {
        let leaf = self.leaf(node).load(Ordering::Acquire);
        let leaf = NonNull::new(leaf).expect("a node has a leaf");
        // SAFETY: the leaf belongs to this list.
        let order = unsafe { leaf::load_order(leaf) };
        LeafPlace { leaf, order, at: 0 }
    }

    /// Finds the target's place in a node's leaf.
    pub(crate) fn place_in(&self, node: NonNull<TowerNode>, target: &SeekTarget<'_>) -> LeafPlace {
        let start = self.start_of(node);
        // SAFETY: the leaf belongs to this list, and the order was just loaded.
        let at = unsafe { leaf::rank(start.leaf, start.order, target) };
        LeafPlace { at, ..start }
    }

    /// True if a node's first version is in front of the target. Always true for the head.
    pub(crate) fn is_in_front(&self, node: NonNull<TowerNode>, target: &SeekTarget<'_>) -> bool {
        // SAFETY: all callers pass nodes of this list, whose records live as long.
        unsafe {
            let low = (*node.as_ptr()).low.get();
            low.is_none_or(|low| target.is_behind(low))
        }
    }

    pub(crate) fn leaf(&self, node: NonNull<TowerNode>) -> &AtomicPtr<Leaf> {
        // SAFETY: all callers pass nodes of this list, which live as long as it does.
        unsafe { &(*node.as_ptr()).leaf }
    }
}

/// Creates a node with null links that is not reachable yet. Returns it with its size in bytes.
pub(crate) fn new_node(
    arena: &mut Arena,
    low: Option<LeafSlot>,
    leaf: NonNull<Leaf>,
    height: usize,
) -> (NonNull<TowerNode>, usize) {
    let bytes = offset_of!(TowerNode, tower) + height * size_of::<TowerLink>();
    let layout = Layout::from_size_align(bytes, align_of::<TowerNode>())
        .expect("a node is far smaller than the address space");
    let node: NonNull<TowerNode> = arena.allocate(layout).cast();
    // SAFETY: the piece is used by nobody else, aligned for a node, and `bytes` long: the fixed
    // part and `height` links, each at the offset where the accessors read it.
    unsafe {
        (&raw mut (*node.as_ptr()).low).write(Written::new(low));
        (&raw mut (*node.as_ptr()).leaf).write(AtomicPtr::new(leaf.as_ptr()));
        for lane in 0..height {
            link_address(node, lane).write(TowerLink {
                prefix: AtomicU64::new(NOWHERE),
                next: AtomicPtr::new(ptr::null_mut()),
            });
        }
    }
    (node, bytes)
}

/// The address of the node's link of a lane. The node must be taller than `lane`.
unsafe fn link_address(node: NonNull<TowerNode>, lane: usize) -> *mut TowerLink {
    // SAFETY: by the caller's promise the link lies inside the node's memory. The address is
    // derived from the pointer to the whole node, not from one to the fixed part.
    unsafe {
        let tower = node.as_ptr().cast::<u8>().add(offset_of!(TowerNode, tower));
        tower.cast::<TowerLink>().add(lane)
    }
}

/// The node's link of a lane.
///
/// # Safety
/// The node must be alive for `'a`, and taller than `lane`.
pub(crate) unsafe fn link<'a>(node: NonNull<TowerNode>, lane: usize) -> &'a TowerLink {
    // SAFETY: as promised by the caller; links are written before anyone can reach the node.
    unsafe { &*link_address(node, lane) }
}
