//! The state of a shard's log without its entries: its ends, and the segments that contain the entries.

use std::collections::VecDeque;

use crate::{
    raft::{Base, HardState},
    types::{Index, LogPosition},
    wal::SegmentId,
};

/// The state of a shard's log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LogHead {
    /// The term and the vote.
    pub hard_state: HardState,
    /// The position before the first needed entry, and the membership there.
    pub base: Base,
    /// The last entry, or the base if there is none after it.
    pub last: LogPosition,
    /// True if the log may have lost entries that it has not received again.
    pub damaged: bool,
}

/// The state of a shard's log, with the segments of its entries.
#[derive(Clone, Debug, Default)]
pub(super) struct Tail {
    pub hard_state: HardState,
    pub base: Base,
    /// The last entry, or the base if there is none after it.
    pub last: LogPosition,
    /// See [`LogHead::damaged`].
    pub damaged: bool,
    /// The end that the log had before this opening salvaged it, if that is known.
    pub former_end: Option<LogPosition>,
    /// The segments of the entries after the base. Each span ends at the first entry of the next, and the last
    /// one at the end of the log. Segments and indexes are ascending.
    spans: VecDeque<Span>,
}

/// Consecutive entries in one segment.
#[derive(Clone, Copy, Debug)]
struct Span {
    segment: SegmentId,
    first: Index,
}

impl Tail {
    /// Creates the state of a log whose entries up to `head.last` are in removed segments.
    pub(super) fn from_head(head: LogHead) -> Tail {
        Tail {
            hard_state: head.hard_state,
            base: head.base,
            last: head.last,
            damaged: head.damaged,
            former_end: None,
            spans: VecDeque::new(),
        }
    }

    pub(super) fn head(&self) -> LogHead {
        LogHead {
            hard_state: self.hard_state,
            base: self.base.clone(),
            last: self.last,
            damaged: self.damaged,
        }
    }

    /// Discards the log, which then begins after `base`.
    pub(super) fn reset(&mut self, base: Base) {
        self.last = base.at;
        self.base = base;
        self.spans.clear();
    }

    /// Adds an entry that is in `segment`, and removes everything after it. Errors: the entry leaves a gap or
    /// replaces a compacted one.
    pub(super) fn put(&mut self, at: LogPosition, segment: SegmentId) -> Result<(), &'static str> {
        if at.index <= self.base.at.index {
            return Err("an entry in the place of a compacted one");
        }
        if at.index > self.last.index + 1 {
            return Err("entries are missing before this one");
        }
        if at.index == self.last.index + 1 && at.term < self.last.term {
            return Err("an entry of an older term than the one before");
        }
        // The oldest span may begin with compacted entries.
        let needed = |span: &Span| span.first.max(self.base.at.index + 1);
        while self.spans.back().is_some_and(|it| needed(it) >= at.index) {
            self.spans.pop_back();
        }
        if self.spans.back().is_none_or(|span| span.segment != segment) {
            let first = at.index;
            self.spans.push_back(Span { segment, first });
        }
        self.last = at;
        Ok(())
    }

    /// Removes the entries up to `base`. Errors: the log does not contain `base`.
    pub(super) fn compact(&mut self, base: Base) -> Result<(), &'static str> {
        let LogPosition { index, .. } = base.at;
        if index < self.base.at.index {
            return Err("a compaction that goes back");
        }
        if index == self.base.at.index && base.at != self.base.at {
            return Err("a compaction to a base of another term");
        }
        if index > self.last.index || (index == self.last.index && base.at != self.last) {
            return Err("a compaction of entries that are not there");
        }
        if base.at == self.last {
            self.spans.clear();
        }
        self.base = base;
        // A span is unneeded if the next one begins at or before the first needed entry.
        while self
            .spans
            .get(1)
            .is_some_and(|next| next.first <= index + 1)
        {
            self.spans.pop_front();
        }
        Ok(())
    }

    /// Returns the last needed entry in a segment before this one.
    pub(super) fn last_before(&self, segment: SegmentId) -> Option<Index> {
        self.first_segment().filter(|first| *first < segment)?;
        let later = self.spans.iter().find(|span| span.segment >= segment);
        Some(later.map_or(self.last.index, |span| span.first - 1))
    }

    /// Returns the oldest segment with a needed entry.
    pub(super) fn first_segment(&self) -> Option<SegmentId> {
        self.spans.front().map(|span| span.segment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::Term;

    fn at(index: Index) -> LogPosition {
        LogPosition { term: 1, index }
    }

    fn base(term: Term, index: Index) -> Base {
        Base {
            at: LogPosition { term, index },
            ..Base::default()
        }
    }

    #[test]
    fn a_copy_of_all_entries_frees_a_segment_that_also_has_compacted_ones() {
        let mut tail = Tail::default();
        (1..=3).for_each(|index| tail.put(at(index), SegmentId(1)).unwrap());
        tail.compact(base(1, 2)).unwrap();
        tail.put(at(3), SegmentId(9)).unwrap();
        assert_eq!(tail.first_segment(), Some(SegmentId(9)));
    }

    #[test]
    fn a_segment_is_needed_as_long_as_a_living_entry_is_in_it() {
        let mut tail = Tail::default();
        for index in 1..=6 {
            let segment = SegmentId(1 + index / 4);
            tail.put(at(index), segment).unwrap();
        }
        let last_before = |segment| tail.last_before(SegmentId(segment));
        assert_eq!([1, 2, 3].map(last_before), [None, Some(3), Some(6)]);
        // From here on the second segment has no valid entry.
        tail.put(at(2), SegmentId(3)).unwrap();
        assert_eq!(tail.first_segment(), Some(SegmentId(1)));
        tail.compact(base(1, 1)).unwrap();
        assert_eq!(tail.first_segment(), Some(SegmentId(3)));
        tail.compact(base(1, 2)).unwrap();
        assert_eq!(tail.first_segment(), None);
    }

    #[test]
    fn what_does_not_fit_is_refused() {
        let mut tail = Tail::default();
        tail.reset(base(2, 5));
        let put = |index| {
            tail.clone()
                .put(LogPosition { term: 2, index }, SegmentId(1))
        };
        assert!(put(5).is_err() && put(6).is_ok() && put(7).is_err());
        assert!(
            tail.clone().put(at(6), SegmentId(1)).is_err(),
            "an older term"
        );
        assert!(tail.compact(base(1, 4)).is_err() && tail.compact(base(1, 6)).is_err());
        assert!(
            tail.compact(base(1, 5)).is_err(),
            "the base is of another term"
        );
    }
}
