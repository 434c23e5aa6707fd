//! Segments: consecutive changes from the revision index, sorted by key, and the cache of them.
//!
//! A large deletion fills many segments with one revision, and may wake watches that it does not concern. Its keys ascend, so the
//! first and the last key of such a segment stay known after it has left the cache. Those watches skip it.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use bytes::Bytes;

use super::revision_events::part_within;
use crate::{ChangePlace, KeyRange, env::rare, sharding::SomeShards};

/// The most changes in a segment.
const SEGMENT_CHANGES: usize = 10_000;

/// The size at which a segment ends, in bytes.
const SEGMENT_BYTES: usize = 2 << 20;

/// The most segments that are kept, however small.
const SEGMENTS_MAX: usize = 256;

/// The most segments whose outlines are kept.
const OUTLINES_MAX: usize = 1_024;

/// The size of the largest keys in an outline, in bytes.
const OUTLINE_BYTES_MAX: usize = 1 << 10;

/// The memory of a change or version beside its key and value, in bytes.
pub(super) const ENTRY_BYTES: usize = 64;

/// The part of the history that a segment has.
#[derive(Clone, Copy)]
pub(super) struct SegmentBounds {
    /// The shards whose changes it has; `None` for all.
    pub shards: Option<SomeShards>,
    pub from: ChangePlace,
    /// The first place behind it.
    pub end: ChangePlace,
}

/// Consecutive changes.
pub(super) struct Segment {
    pub bounds: SegmentBounds,
    /// The place and key of each change, in the order in which they happened.
    changes: Vec<(ChangePlace, Bytes)>,
    /// The numbers of the changes, by key.
    by_key: Vec<u32>,
    /// True for each change that a watch has read. Most have one reader, and would only churn the cache.
    was_read: Vec<AtomicBool>,
    bytes: usize,
}

/// The lowest and the highest key of a segment within one revision.
struct Outline {
    bounds: SegmentBounds,
    lowest: Bytes,
    highest: Bytes,
}

/// The segments that were read last.
pub(super) struct Segments {
    /// The segments, the one that was used last at the back. That one stays whatever its size.
    kept: VecDeque<Arc<Segment>>,
    bytes_max: usize,
    /// The outlines, in the order in which their segments were read.
    outlines: VecDeque<Outline>,
}

impl SegmentBounds {
    fn has(&self, place: ChangePlace, shards: Option<SomeShards>) -> bool {
        (self.from..self.end).contains(&place) && (self.shards.is_none() || self.shards == shards)
    }
}

impl Segment {
    /// Takes changes of so many bytes in the order in which they happened.
    pub fn new(bounds: SegmentBounds, changes: Vec<(ChangePlace, Bytes)>, bytes: usize) -> Self {
        let mut by_key: Vec<u32> = (0..changes.len() as u32).collect();
        by_key.sort_by_key(|number| &changes[*number as usize].1);
        Segment {
            bounds,
            was_read: changes.iter().map(|_| AtomicBool::new(false)).collect(),
            changes,
            by_key,
            bytes,
        }
    }

    /// Returns true if a segment with so many changes and bytes takes no more.
    pub fn is_full(changes: usize, bytes: usize) -> bool {
        let changes_max = rare::bound("the changes of a page of history", SEGMENT_CHANGES, 1);
        changes >= changes_max || bytes >= SEGMENT_BYTES
    }

    /// Returns the place and the key of a change.
    pub fn change(&self, number: u32) -> &(ChangePlace, Bytes) {
        &self.changes[number as usize]
    }

    /// Records that a watch reads a change. Returns true if another one has read it.
    pub fn mark_read(&self, number: u32) -> bool {
        self.was_read[number as usize].swap(true, Ordering::Relaxed)
    }

    /// Returns the numbers of the changes of a range within these places, ascending.
    pub fn select(&self, keys: &KeyRange, places: Range<ChangePlace>) -> Vec<u32> {
        let numbers = part_within(&self.by_key, keys, |number| &self.change(*number).1).iter();
        let numbers = numbers.filter(|number| places.contains(&self.change(**number).0));
        let mut numbers: Vec<u32> = numbers.copied().collect();
        numbers.sort_unstable();
        numbers
    }

    /// Returns true if a segment with the same beginning has other changes, as far as both go.
    pub fn differs_from(&self, other: &Segment) -> bool {
        let end = self.bounds.end.min(other.bounds.end);
        self.changes_before(end) != other.changes_before(end)
    }

    fn changes_before(&self, end: ChangePlace) -> &[(ChangePlace, Bytes)] {
        &self.changes[..self.changes.partition_point(|(place, _)| *place < end)]
    }

    /// Returns its outline; `None` unless it lies within one revision, and has short keys.
    fn outline(&self) -> Option<Outline> {
        let lowest = &self.change(*self.by_key.first()?).1;
        let highest = &self.change(*self.by_key.last()?).1;
        let is_short = lowest.len() + highest.len()
            <= rare::bound("the keys of an outline", OUTLINE_BYTES_MAX, 2);
        (is_short && self.bounds.from.revision == self.bounds.end.revision).then(|| Outline {
            bounds: self.bounds,
            lowest: Bytes::copy_from_slice(lowest),
            highest: Bytes::copy_from_slice(highest),
        })
    }
}

impl Outline {
    fn may_concern(&self, keys: &KeyRange) -> bool {
        keys.start <= self.highest && (self.lowest <= keys.start || keys.contains(&self.lowest))
    }
}

impl Segments {
    /// Creates an empty cache of this size.
    pub fn new(bytes_max: usize) -> Self {
        Segments {
            kept: VecDeque::new(),
            bytes_max,
            outlines: VecDeque::new(),
        }
    }

    /// Returns all segments.
    pub fn all(&self) -> Vec<Arc<Segment>> {
        self.kept.iter().cloned().collect()
    }

    /// Returns a segment that has this place of these shards.
    pub fn find(&mut self, place: ChangePlace, shards: Option<SomeShards>) -> Option<Arc<Segment>> {
        let number = (self.kept.iter()).rposition(|it| it.bounds.has(place, shards))?;
        let segment = self.kept.remove(number)?;
        self.kept.push_back(segment.clone());
        Some(segment)
    }

    /// Returns a place of the same revision up to which a range is known to have no changes after `from`.
    pub fn skip(
        &self,
        keys: &KeyRange,
        mut from: ChangePlace,
        shards: Option<SomeShards>,
    ) -> ChangePlace {
        for outline in &self.outlines {
            if outline.bounds.has(from, shards) && !outline.may_concern(keys) {
                from = outline.bounds.end;
            }
        }
        from
    }

    /// Adds a segment, and removes the oldest ones until the rest is within the limits.
    pub fn add(&mut self, segment: &Arc<Segment>) {
        let SegmentBounds { shards, from, .. } = segment.bounds;
        if !self.outlines.iter().any(|it| it.bounds.has(from, shards)) {
            self.outlines.extend(segment.outline());
        }
        if self.outlines.len() > rare::bound("outlines", OUTLINES_MAX, 1) {
            self.outlines.pop_front();
        }
        self.kept.push_back(segment.clone());
        let mut bytes: usize = self.kept.iter().map(|segment| segment.bytes).sum();
        while (bytes > self.bytes_max
            || self.kept.len() > rare::bound("kept segments", SEGMENTS_MAX, 1))
            && self.kept.len() > 1
            && let Some(oldest) = self.kept.pop_front()
        {
            bytes -= oldest.bytes;
        }
    }
}
