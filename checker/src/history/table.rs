//! A history as the checker reads it.

use bytes::Bytes;
use rustc_hash::FxHashSet;

use super::{Operation, TextSpan};

/// The state of all keys before the first event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum InitialState {
    /// No key exists.
    #[default]
    Absent,
    /// Each key may be absent or hold any value.
    Unknown,
    /// Every key holds this value.
    Value(Bytes),
}

/// All operations of a history that may have had an effect.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The operations in the order of their invocations. Their keys and values are parts of `text`.
    pub(crate) operations: Vec<Operation<TextSpan>>,
    /// All keys and values.
    pub(crate) text: Bytes,
    /// The invocation indexes of the deletions that appear as `deleted`, although their answers did not say so.
    pub(crate) blind_deletes: FxHashSet<u32>,
    /// The number of other operations, which certainly had no effect.
    pub failed: usize,
    /// The faults that were injected during the recording, ordered by time.
    pub faults: Vec<FaultMark>,
    /// The state of the keys before the first event.
    pub initial: InitialState,
    /// Neither the recording nor the user stated `initial`.
    pub is_initial_assumed: bool,
    /// The last event was incomplete and is left out.
    pub truncated: bool,
}

/// A report of the process that injects faults. The checker does not use it; it appears in the picture.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FaultMark {
    /// The time in microseconds of the recorder's clock.
    pub time_us: u64,
    /// The action, such as `kill` or `start-partition`.
    pub name: String,
    /// Its details as text.
    pub detail: String,
}

impl History {
    /// Returns the number of operations.
    pub fn len(&self) -> usize {
        self.operations.len()
    }

    /// Returns whether there are no operations.
    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }
}
