//! The log in memory: the entries after a base.
//!
//! ```text
//!            base                                     last
//!             │  first                                 │
//!   ──────────┼────┬────┬────┬────┬────┬────┬────┬────┤
//!   compacted │ b+1│ b+2│ ...                          │
//! ```
//!
//! The state machine holds everything up to the base. Indexes are consecutive and terms never decrease. Each
//! entry is stored with the number of bytes up to its end, so that the size of any range is one subtraction.
//! The memberships among the entries are stored a second time, by index. The last one is in force, committed
//! or not (thesis §4.1); when its entry is truncated, the previous one is in force again.

use std::collections::VecDeque;

use super::{Base, Entry, Membership, Payload};
use crate::types::{Index, LogPosition, Term};

/// The size that an entry adds to its data in every limit in bytes. Without it empty commands would be free,
/// and their number unbounded.
const ENTRY_OVERHEAD_BYTES: u64 = 32;

/// A suffix of the replicated log.
#[derive(Debug)]
pub(super) struct RaftLog {
    base: Base,
    /// The number of bytes up to the base, counted from the creation of this value.
    base_bytes: u64,
    slots: VecDeque<Slot>,
    /// The memberships among the entries with their indexes, ascending.
    memberships: VecDeque<(Index, Membership)>,
}

#[derive(Debug)]
struct Slot {
    entry: Entry,
    /// The number of bytes up to and including this entry.
    end_bytes: u64,
}

/// Returns the size of an entry with this payload, as counted in limits.
pub(super) fn weight(payload: &Payload) -> u64 {
    payload.data().len() as u64 + ENTRY_OVERHEAD_BYTES
}

impl RaftLog {
    /// Creates a log that holds `entries` after `base`. Panics if they do not follow it.
    pub fn new(base: Base, entries: Vec<Entry>) -> Self {
        let mut log = RaftLog {
            base,
            base_bytes: 0,
            slots: VecDeque::with_capacity(entries.len()),
            memberships: VecDeque::new(),
        };
        entries.into_iter().for_each(|entry| log.append(entry));
        log
    }

    /// Returns the position before the first entry.
    pub fn base(&self) -> LogPosition {
        self.base.at
    }

    /// Returns true if it has only the state with which its group was founded.
    pub(super) fn has_only_first_state(&self) -> bool {
        self.base().index == 1 && self.last() == self.base()
    }

    /// Returns the membership in force: that of the last entry that contains one, committed or not.
    pub fn membership(&self) -> &Membership {
        let last = self.memberships.back();
        last.map_or(&self.base.membership, |(_, membership)| membership)
    }

    /// Returns the index of the entry with the membership in force, or the base's if no entry contains one.
    pub fn membership_index(&self) -> Index {
        let last = self.memberships.back();
        last.map_or(self.base.at.index, |(index, _)| *index)
    }

    /// Returns the base of a log that holds only the entries after `index`, or `None` if this log does not
    /// reach there.
    pub fn base_at(&self, index: Index) -> Option<Base> {
        let term = self.term_at(index)?;
        let at = LogPosition { term, index };
        let membership = self.memberships_since(index).next()?.clone();
        Some(Base { at, membership })
    }

    /// Returns the membership as of `index`, and all later ones.
    pub fn memberships_since(&self, index: Index) -> impl Iterator<Item = &Membership> {
        let until = self.memberships.partition_point(|(at, _)| *at <= index);
        let later = self.memberships.range(until.saturating_sub(1)..);
        let base = (until == 0).then_some(&self.base.membership);
        base.into_iter()
            .chain(later.map(|(_, membership)| membership))
    }

    /// Returns the position of the last entry, or the base.
    pub fn last(&self) -> LogPosition {
        self.slots.back().map_or(self.base.at, |slot| slot.entry.at)
    }

    /// Returns the term at `index`, which is the base or an entry.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.at.index {
            return Some(self.base.at.term);
        }
        self.slots.get(self.offset(index)?).map(|s| s.entry.at.term)
    }

    /// Returns whether this log contains `position`. It then matches every other log that does, up to there
    /// (log matching, §5.3).
    pub fn has(&self, position: LogPosition) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// Returns the position of the entry that this log has instead of the one at `position`. `None` if it may be the
    /// same, or if the log has none there. For a compacted entry, the term of the base stands in as its upper bound.
    pub fn other_entry(&self, position: LogPosition) -> Option<LogPosition> {
        let LogPosition { index, .. } = position;
        let term = match index < self.base.at.index {
            true => self.base.at.term.min(position.term),
            false => self.term_at(index)?,
        };
        (term != position.term).then_some(LogPosition { term, index })
    }

    /// Returns whether this log certainly lacks the entry at `position`, which may be compacted.
    pub fn lacks(&self, position: LogPosition) -> bool {
        position.index > self.last().index || self.other_entry(position).is_some()
    }

    /// Returns the last position at or before `index` whose term is at most `term`, or the base if there is
    /// none. A log that contains (`index`, `term`) cannot match this one anywhere after it.
    pub fn newest_at_most(&self, index: Index, term: Term) -> LogPosition {
        let within = index
            .min(self.last().index)
            .saturating_sub(self.base.at.index) as usize;
        let older = self.slots.partition_point(|s| s.entry.at.term <= term);
        match older.min(within) {
            0 => self.base.at,
            count => self.slots[count - 1].entry.at,
        }
    }

    /// Appends an entry. Panics if it does not follow the last one.
    pub fn append(&mut self, entry: Entry) {
        let last = self.last();
        assert!(
            entry.at.index == last.index + 1 && entry.at.term >= last.term,
            "entry {} does not follow {last}",
            entry.at
        );
        let end_bytes = self.end_bytes() + weight(&entry.payload);
        if let Some(membership) = entry.payload.membership() {
            let membership = (entry.at.index, membership.clone());
            self.memberships.push_back(membership);
        }
        self.slots.push_back(Slot { entry, end_bytes });
    }

    /// Removes the entries from `from` on. Panics if they are compacted.
    pub fn truncate(&mut self, from: Index) {
        assert!(from > self.base.at.index, "entry {from} is compacted");
        let kept = from - self.base.at.index - 1;
        self.slots
            .truncate(usize::try_from(kept).unwrap_or(usize::MAX));
        self.memberships.retain(|(index, _)| *index < from);
    }

    /// Removes the entries up to `to`, which becomes the base. Panics if the log does not reach there.
    pub fn compact(&mut self, to: Index) {
        let base = self.base_at(to).expect("the log reaches the new base");
        let count = (to - self.base.at.index) as usize;
        if let Some(slot) = self.slots.drain(..count).next_back() {
            self.base_bytes = slot.end_bytes;
        }
        self.memberships.retain(|(index, _)| *index > to);
        self.base = base;
    }

    /// Removes the entries up to `base` and takes over its membership, which a log that began empty does not
    /// know.
    pub fn rebase(&mut self, base: Base) {
        self.compact(base.at.index);
        assert_eq!(base.at, self.base.at, "the log has another base");
        self.base = base;
    }

    /// Returns the entries from `from` to `to`, both included, of at most `bytes_max` together; at least one
    /// if there are any.
    pub fn slice(&self, from: Index, to: Index, bytes_max: usize) -> Vec<Entry> {
        let base = self.base.at.index;
        assert!(from > base, "entry {from} is compacted");
        let start = (from - base - 1) as usize;
        let end = (to.min(self.last().index).max(base) - base) as usize;
        if start >= end {
            return Vec::new();
        }
        let bytes_end = self.bytes_before(start).saturating_add(bytes_max as u64);
        let fitting = self.slots.partition_point(|s| s.end_bytes <= bytes_end);
        self.slots
            .range(start..fitting.clamp(start + 1, end))
            .map(|slot| slot.entry.clone())
            .collect()
    }

    /// Returns all entries.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.slots.iter().map(|slot| &slot.entry)
    }

    /// Returns the size in bytes of the entries after `after` and up to `to` that this log holds.
    pub fn bytes_between(&self, after: Index, to: Index) -> u64 {
        let count = |index: Index| {
            let within = index.clamp(self.base.at.index, self.last().index);
            (within - self.base.at.index) as usize
        };
        self.bytes_before(count(to))
            .saturating_sub(self.bytes_before(count(after)))
    }

    /// Returns the smallest index, of the base or an entry, after which the entries up to `to` have at most
    /// `bytes_max` bytes.
    pub fn reach_back(&self, to: Index, bytes_max: u64) -> Index {
        let before = self.bytes_between(0, to) + self.base_bytes;
        let least = before.saturating_sub(bytes_max);
        if self.base_bytes >= least {
            return self.base.at.index;
        }
        let behind = self.slots.partition_point(|slot| slot.end_bytes < least);
        self.base.at.index + 1 + behind as Index
    }

    fn end_bytes(&self) -> u64 {
        self.bytes_before(self.slots.len())
    }

    /// Returns the number of bytes up to the end of the first `count` entries.
    fn bytes_before(&self, count: usize) -> u64 {
        match count.checked_sub(1) {
            Some(before) => self.slots[before].end_bytes,
            None => self.base_bytes,
        }
    }

    fn offset(&self, index: Index) -> Option<usize> {
        usize::try_from(index.checked_sub(self.base.at.index)?.checked_sub(1)?).ok()
    }
}
