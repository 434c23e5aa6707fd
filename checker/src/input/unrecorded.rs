//! The marks of a recorder for writes that it has let pass, but cannot express.
//!
//! ```json
//! {"kind":"unrecorded","key":"k","reason":"INCR"}
//! {"kind":"unrecorded","key":"a","range_end":"b"}
//! {"kind":"unrecorded"}
//! ```
//!
//! They concern one key, a range as in etcd, or all keys. From its first mark on, nothing can be said about a key. So its history is
//! judged as it was before that line, and a correct system is never blamed. Without a violation the verdict is "undecided".

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use super::{fields::Fields, registers::key_bytes};
use crate::history::{Completion, History};

/// The end of a range that has none, as in etcd.
const NO_END: &[u8] = &[0];

/// The keys of a mark.
#[derive(Clone, Debug)]
pub(crate) struct UnrecordedKeys {
    first: Vec<u8>,
    end: Bound<Vec<u8>>,
}

/// The parts of a history that the marks have taken out.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unjudged {
    /// The number of keys that have lost operations.
    pub keys: usize,
    /// The number of those operations.
    pub operations: usize,
}

impl UnrecordedKeys {
    /// Reads a mark. Errors: the problem with it.
    pub(super) fn of(fields: &mut Fields<'_>) -> Result<UnrecordedKeys, String> {
        let key = fields.key.take().map(key_bytes).transpose()?;
        let range_end = fields.range_end.take().map(key_bytes).transpose()?;
        let end = match (&key, range_end) {
            (_, Some(end)) if *end != *NO_END => Bound::Excluded(end.into_owned()),
            (Some(key), None) => Bound::Included(key.to_vec()),
            _ => Bound::Unbounded,
        };
        let first = key.unwrap_or_default().into_owned();
        Ok(UnrecordedKeys { first, end })
    }

    fn reaches(&self, key: &[u8]) -> bool {
        match &self.end {
            Bound::Included(last) => key <= &last[..],
            Bound::Excluded(end) => key < &end[..],
            Bound::Unbounded => true,
        }
    }
}

/// Ends the history of each marked key at its first mark. The marks are in order, each with the index of the event after it.
pub(super) fn cut(history: &mut History, marks: &[(u32, UnrecordedKeys)]) -> Unjudged {
    if marks.is_empty() {
        return Unjudged::default();
    }
    let text = history.text.clone();
    let keys = history.operations.iter();
    let keys = keys.map(|operation| &text[operation.call.key().range()]);
    let mut unmarked = BTreeSet::from_iter(keys);
    // Each marked key with the event after its first mark, and with true if it has lost an operation.
    let mut marked = BTreeMap::new();
    for (event, keys) in marks {
        let later = unmarked.range::<[u8], _>((Bound::Included(&keys.first[..]), Bound::Unbounded));
        let covered = later.copied().take_while(|it| keys.reaches(it));
        for key in Vec::from_iter(covered) {
            unmarked.remove(key);
            marked.insert(key, (*event, false));
        }
    }
    let mut operations = 0;
    history.operations.retain_mut(|operation| {
        let Some((event, has_lost)) = marked.get_mut(&text[operation.call.key().range()]) else {
            return true;
        };
        if operation.completed().unwrap_or(operation.invoked) < *event {
            return true;
        }
        operations += 1;
        *has_lost = true;
        // One that was in progress may explain what others saw before the mark.
        operation.end = Completion::Unknown;
        operation.invoked < *event
    });
    let keys = marked.values().filter(|(_, has_lost)| *has_lost).count();
    Unjudged { keys, operations }
}
