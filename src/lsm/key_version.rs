//! A version of a key, and the order of versions throughout the engine.

use std::cmp::Ordering;

/// The number of a version. Of two versions of a key, the one with the larger number is newer.
pub type Seq = u64;

/// The largest number that a version may have. The next number sorts before all versions of a key;
/// the separators in table indexes use it.
pub const SEQ_MAX: Seq = u64::MAX - 1;

/// One version of one key, with borrowed contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyVersion<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The number of the version.
    pub seq: Seq,
    /// The value; `None` is a tombstone: the key is absent from this version on.
    pub value: Option<&'a [u8]>,
}

impl<'a> KeyVersion<'a> {
    /// Returns this version with a value that continues with `tail`. If need be, the two are joined in `buffer`.
    pub(crate) fn with_tail(mut self, tail: &[u8], buffer: &'a mut Vec<u8>) -> Self {
        if let Some(first) = self.value.filter(|_| !tail.is_empty()) {
            first.clone_into(buffer);
            buffer.extend_from_slice(tail);
            self.value = Some(buffer);
        }
        self
    }

    /// The size of key and value, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.value.map_or(0, <[u8]>::len)
    }
}

/// The order of versions: ascending by key, and from new to old within a key. So the first version
/// at or behind `(key, at)` is the one that a reader at `at` sees.
pub(crate) fn order(a: (&[u8], Seq), b: (&[u8], Seq)) -> Ordering {
    a.0.cmp(b.0).then_with(|| b.1.cmp(&a.1))
}

/// The length of the *head* of a value: its first bytes, which are always stored beside its key.
#[doc(hidden)]
pub const VALUE_HEAD_BYTES: usize = 36;

/// The part of each value that a reader needs.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValuePart {
    /// All of it.
    Whole,
    /// Its first [`VALUE_HEAD_BYTES`]. The reader may receive more.
    Head,
}

impl ValuePart {
    /// Returns this part of a value that has two pieces.
    pub(crate) fn of(self, [first, tail]: [&[u8]; 2]) -> [&[u8]; 2] {
        if self == ValuePart::Whole {
            return [first, tail];
        }
        let first = &first[..first.len().min(VALUE_HEAD_BYTES)];
        [
            first,
            &tail[..tail.len().min(VALUE_HEAD_BYTES - first.len())],
        ]
    }
}
