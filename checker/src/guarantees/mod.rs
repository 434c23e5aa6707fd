//! Weaker guarantees than linearizability: those that hold although a history violates it.
//!
//! A *session* is the sequence of operations of one client. Terry et al. (1994) define four guarantees for it. Here each one
//! is a set of conditions on the order in which a key got its values, and it holds if some order satisfies them
//! (`session.rs`). Causal consistency is stronger than all four and concerns all keys at once (`causal.rs`).
//!
//! | guarantee | condition |
//! |---|---|
//! | read your writes | a client reads no older value than it wrote |
//! | monotonic reads | a client reads no older value than it read before |
//! | monotonic writes | all clients see the writes of a client in their order |
//! | writes follow reads | a write replaces the value that its client had read before |
//! | causal | every client sees an operation after those that it depends on |
//!
//! The conditions need to know which write a read saw. So only keys count on which every value was written once, and
//! nothing was deleted. A read of a value that nobody wrote, and that the key cannot have had at the beginning, violates all
//! guarantees on any key.

mod causal;
mod session;

#[cfg(test)]
mod tests;

use std::fmt;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::history::{Call, Completion, History, InitialState, Operation, Outcome, TextSpan};

/// A guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guarantee {
    /// A client reads no older value than it wrote.
    ReadYourWrites,
    /// A client reads no older value than it read before.
    MonotonicReads,
    /// All clients see the writes of a client in their order.
    MonotonicWrites,
    /// A write replaces the value that its client had read before.
    WritesFollowReads,
    /// Every client sees an operation after those that it depends on.
    Causal,
}

/// The guarantees of a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GuaranteeReport {
    /// Each guarantee that was judged, and whether it holds.
    pub holds: Vec<(Guarantee, bool)>,
    /// The number of keys that were judged.
    pub keys: usize,
    /// The number of keys whose values do not identify their writes.
    pub unclear_keys: usize,
}

/// An operation as the conditions see it.
#[derive(Clone, Copy, Debug)]
struct SessionStep {
    key: usize,
    /// The write that was read; `None` if the operation reads nothing.
    read: Option<WriteId>,
    /// The write that the operation is.
    write: Option<WriteId>,
}

/// The number of a write among all keys. The initial value of each key has one as well.
type WriteId = usize;

/// The sessions of a history.
struct ClientSessions {
    /// The operations of each session in their order.
    steps: Vec<Vec<SessionStep>>,
    /// The number of writes, with the initial values.
    writes: usize,
    /// The initial value of each key.
    initial: Vec<WriteId>,
    unclear_keys: usize,
    /// A read returned a value that its key never had.
    has_invented_value: bool,
}

/// Judges all guarantees.
pub fn guarantees(history: &History) -> GuaranteeReport {
    let sessions = ClientSessions::of(history);
    if sessions.has_invented_value {
        let all = session::JUDGED.into_iter().chain([Guarantee::Causal]);
        return GuaranteeReport {
            holds: all.map(|guarantee| (guarantee, false)).collect(),
            keys: sessions.initial.len(),
            unclear_keys: 0,
        };
    }
    let mut holds = session::judge(&sessions);
    holds.extend(causal::judge(&sessions).map(|holds| (Guarantee::Causal, holds)));
    let keys = sessions.initial.len() - sessions.unclear_keys;
    GuaranteeReport {
        holds: if keys == 0 { Vec::new() } else { holds },
        keys,
        unclear_keys: sessions.unclear_keys,
    }
}

impl ClientSessions {
    fn of(history: &History) -> ClientSessions {
        let text = |span: TextSpan| &history.text[span.range()];
        let mut keys: FxHashMap<&[u8], usize> = FxHashMap::default();
        let mut writes: FxHashMap<(usize, &[u8]), WriteId> = FxHashMap::default();
        let (mut is_unclear, mut deleted) = (Vec::new(), FxHashSet::default());
        for operation in &history.operations {
            let next = keys.len();
            let key = *keys.entry(text(*operation.call.key())).or_insert(next);
            is_unclear.resize(keys.len(), false);
            match written(operation) {
                WrittenEffect::Value(value) => {
                    let next = writes.len();
                    is_unclear[key] |= writes.insert((key, text(value)), next).is_some();
                    is_unclear[key] |= matches!(&history.initial, InitialState::Value(initial) if initial == text(value));
                }
                WrittenEffect::Nothing => {}
                WrittenEffect::Deletion => {
                    is_unclear[key] = true;
                    deleted.insert(key);
                }
            }
        }
        // An unknown beginning is the first value that no write explains.
        let mut beginnings: FxHashMap<usize, Option<&[u8]>> = FxHashMap::default();
        let has_invented_value = history.operations.iter().any(|operation| {
            let Some(found) = read(operation).map(|found| found.map(text)) else {
                return false;
            };
            let key = keys[text(*operation.call.key())];
            let is_written = found.map_or(deleted.contains(&key), |value| {
                writes.contains_key(&(key, value))
            });
            !is_written
                && found
                    != match &history.initial {
                        InitialState::Absent => None,
                        InitialState::Value(value) => Some(&value[..]),
                        InitialState::Unknown => *beginnings.entry(key).or_insert(found),
                    }
        });
        // The initial values come after the writes.
        let initial: Vec<WriteId> = (writes.len()..writes.len() + keys.len()).collect();
        let mut numbers: FxHashMap<u64, usize> = FxHashMap::default();
        let mut steps: Vec<Vec<SessionStep>> = Vec::new();
        for operation in &history.operations {
            let key = keys[text(*operation.call.key())];
            if is_unclear[key] {
                continue;
            }
            let find = |value: Option<TextSpan>| {
                value.and_then(|value| writes.get(&(key, text(value))).copied())
            };
            let read = read(operation).map(|found| find(found).unwrap_or(initial[key]));
            let write = match written(operation) {
                WrittenEffect::Value(value) => find(Some(value)),
                _ => None,
            };
            let next = numbers.len();
            let session = *numbers.entry(operation.process).or_insert(next);
            steps.resize(numbers.len(), Vec::new());
            steps[session].push(SessionStep { key, read, write });
        }
        ClientSessions {
            steps,
            has_invented_value,
            writes: writes.len() + initial.len(),
            initial,
            unclear_keys: is_unclear.iter().filter(|unclear| **unclear).count(),
        }
    }
}

/// The effect of an operation that took effect or may have.
enum WrittenEffect {
    Value(TextSpan),
    Deletion,
    Nothing,
}

fn written(operation: &Operation<TextSpan>) -> WrittenEffect {
    let has_effect = !matches!(
        operation.end,
        Completion::Ok {
            outcome: Outcome::Delete { deleted: false, .. }
                | Outcome::CompareAndSet {
                    succeeded: false,
                    ..
                },
            ..
        }
    );
    match operation.call {
        Call::Put { value, .. } | Call::CompareAndSet { new: value, .. } if has_effect => {
            WrittenEffect::Value(value)
        }
        Call::Delete { .. } if has_effect => WrittenEffect::Deletion,
        _ => WrittenEffect::Nothing,
    }
}

/// Returns the value that an operation found, `Some(None)` for an absent key.
fn read(operation: &Operation<TextSpan>) -> Option<Option<TextSpan>> {
    let Completion::Ok { outcome, .. } = operation.end else {
        return None;
    };
    match (operation.call, outcome) {
        (_, Outcome::Get { seen, .. }) => Some(seen.map(|seen| seen.value)),
        (
            Call::CompareAndSet { expected, .. },
            Outcome::CompareAndSet {
                succeeded: true, ..
            },
        ) => Some(expected),
        _ => None,
    }
}

impl fmt::Display for Guarantee {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Guarantee::ReadYourWrites => "read your writes",
            Guarantee::MonotonicReads => "monotonic reads",
            Guarantee::MonotonicWrites => "monotonic writes",
            Guarantee::WritesFollowReads => "writes follow reads",
            Guarantee::Causal => "causal consistency",
        })
    }
}

impl fmt::Display for GuaranteeReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |wanted: bool| {
            let named = self.holds.iter().filter(|(_, holds)| *holds == wanted);
            let names: Vec<String> = named.map(|(guarantee, _)| guarantee.to_string()).collect();
            if names.is_empty() {
                "none".to_owned()
            } else {
                names.join(", ")
            }
        };
        if self.holds.is_empty() {
            return write!(
                f,
                "Weaker guarantees were not judged, because values were written several times or deleted."
            );
        }
        write!(
            f,
            "Weaker guarantees that hold: {}; violated: {}",
            names(true),
            names(false)
        )?;
        match self.unclear_keys {
            0 => write!(f, "."),
            unclear => write!(
                f,
                " (on {} keys; {unclear} have repeated values or deletions).",
                self.keys
            ),
        }
    }
}
