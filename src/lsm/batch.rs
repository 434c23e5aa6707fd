//! Batches: writes that go into one memtable together.

use super::key_version::{KeyVersion, SEQ_MAX, Seq};

/// A list of versions to write and of ranges to delete. Its buffer can be reused.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// Keys and values, back to back.
    bytes: Vec<u8>,
    items: Vec<BatchItem>,
    /// The ranges, kept apart from the versions: those of one number do not affect each other, in
    /// whatever order they were added.
    ranges: Vec<OwnedRange>,
}

/// The deletion of a range of keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RangeDelete<'a> {
    /// The first key of the range.
    pub start: &'a [u8],
    /// The first key behind the range.
    pub end: &'a [u8],
    /// The number of the deletion. It hides versions with smaller numbers from readers at this
    /// number and later.
    pub seq: Seq,
}

/// One write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutation<'a> {
    /// A version of a key.
    Version(KeyVersion<'a>),
    /// The deletion of a range that is not empty.
    DeleteRange(RangeDelete<'a>),
}

/// A range deletion with memory of its own.
#[derive(Clone, Debug)]
struct OwnedRange {
    start: Box<[u8]>,
    end: Box<[u8]>,
    seq: Seq,
}

/// One version, as offsets into the buffer.
#[derive(Clone, Copy, Debug)]
struct BatchItem {
    seq: Seq,
    key_end: usize,
    value_end: usize,
    is_tombstone: bool,
}

impl Batch {
    /// An empty batch.
    pub fn new() -> Self {
        Batch::default()
    }

    /// Adds a value as version `seq` of `key`.
    pub fn put(&mut self, key: &[u8], seq: Seq, value: &[u8]) {
        self.push(key, seq, Some(value));
    }

    /// Adds a tombstone: `key` is absent from version `seq` on.
    pub fn delete(&mut self, key: &[u8], seq: Seq) {
        self.push(key, seq, None);
    }

    /// Adds the deletion of every key from `start` up to, but not including, `end`: they are absent
    /// from version `seq` on. Versions with the same number stay visible, so that the order within
    /// a batch of one number does not matter. An empty or reversed range is ignored.
    pub fn delete_range(&mut self, start: &[u8], end: &[u8], seq: Seq) {
        assert!(seq <= SEQ_MAX, "a version number beyond {SEQ_MAX}");
        if start < end {
            let (start, end) = (start.into(), end.into());
            self.ranges.push(OwnedRange { start, end, seq });
        }
    }

    /// True if the batch has no writes.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty() && self.ranges.is_empty()
    }

    /// The number of versions and ranges.
    pub fn len(&self) -> usize {
        self.items.len() + self.ranges.len()
    }

    /// Removes all writes and keeps the memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.items.clear();
        self.ranges.clear();
    }

    /// The ranges to delete, in the order in which they were added; none is empty. The other writes
    /// are [`Self::entries`].
    pub fn range_deletes(&self) -> impl Iterator<Item = RangeDelete<'_>> {
        self.ranges.iter().map(|range| RangeDelete {
            start: &range.start,
            end: &range.end,
            seq: range.seq,
        })
    }

    /// The versions in the order in which they were added.
    pub fn entries(&self) -> impl Iterator<Item = KeyVersion<'_>> {
        let mut from = 0;
        self.items.iter().map(move |item| {
            let key = &self.bytes[from..item.key_end];
            let value = &self.bytes[item.key_end..item.value_end];
            from = item.value_end;
            KeyVersion {
                key,
                seq: item.seq,
                value: (!item.is_tombstone).then_some(value),
            }
        })
    }

    /// All writes: the versions, then the ranges.
    pub(crate) fn mutations(&self) -> impl Iterator<Item = Mutation<'_>> {
        let versions = self.entries().map(Mutation::Version);
        versions.chain(self.range_deletes().map(Mutation::DeleteRange))
    }

    /// The size of all keys and values, in bytes.
    pub fn bytes(&self) -> usize {
        let ranges = self.ranges.iter();
        let ranges = ranges.map(|range| range.start.len() + range.end.len());
        self.bytes.len() + ranges.sum::<usize>()
    }

    fn push(&mut self, key: &[u8], seq: Seq, value: Option<&[u8]>) {
        assert!(seq <= SEQ_MAX, "a version number beyond {SEQ_MAX}");
        self.bytes.extend_from_slice(key);
        let key_end = self.bytes.len();
        self.bytes.extend_from_slice(value.unwrap_or_default());
        self.items.push(BatchItem {
            seq,
            key_end,
            value_end: self.bytes.len(),
            is_tombstone: value.is_none(),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_versions_are_returned_in_order() {
        let mut batch = Batch::new();
        batch.put(b"a", 1, b"one");
        batch.delete(b"b", 2);
        batch.put(b"", 3, b"");
        let listed: Vec<_> = batch
            .entries()
            .map(|entry| (entry.key, entry.seq, entry.value))
            .collect();
        assert_eq!(
            listed,
            [
                (&b"a"[..], 1, Some(&b"one"[..])),
                (b"b", 2, None),
                (b"", 3, Some(b""))
            ]
        );
        batch.clear();
        assert!(batch.is_empty() && batch.bytes() == 0);
    }

    #[test]
    fn ranges_come_back_beside_the_versions_and_empty_ones_are_ignored() {
        let mut batch = Batch::new();
        batch.put(b"a", 1, b"one");
        for (start, end) in [("b", "d"), ("c", "c"), ("e", "d"), ("", "z")] {
            batch.delete_range(start.as_bytes(), end.as_bytes(), 2);
        }
        let listed: Vec<_> = batch
            .range_deletes()
            .map(|range| (range.start, range.end, range.seq))
            .collect();
        assert_eq!(listed, [(&b"b"[..], &b"d"[..], 2), (b"", b"z", 2)]);
        assert_eq!((batch.len(), batch.bytes()), (3, 7));
        batch.clear();
        assert!(batch.is_empty() && batch.bytes() == 0);
        batch.delete_range(b"b", b"d", 3);
        assert!(!batch.is_empty());
    }
}
