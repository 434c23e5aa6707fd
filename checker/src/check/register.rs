//! All operations on one key, prepared for the methods of the checker.

use std::collections::BTreeSet;

use rustc_hash::FxHashMap;

use super::{
    model::{ModelStep, RegisterState, ValueId},
    search::Placement,
};
use crate::history::{
    Call, Completion, History, InitialState, Operation, Outcome, Revision, TextSpan,
};

/// All operations on one key. Reads with an unknown outcome contain no information and are left out.
#[derive(Debug)]
pub(super) struct Register {
    /// The operations with an answer, in the order of their invocations.
    pub known: Vec<CompletedOperation>,
    /// The writes with an unknown outcome, in the order of their invocations.
    pub maybe: Vec<UncertainWrite>,
    /// The number of different values.
    pub values: usize,
    beginning: Beginning,
}

/// The state before the first operation.
#[derive(Clone, Copy, Debug)]
enum Beginning {
    Known(RegisterState),
    Unknown,
}

/// An operation that took effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct CompletedOperation {
    /// Its index in the list of the key's operations.
    pub at: usize,
    /// The index of its invocation in the history.
    pub invoked: u32,
    /// The index of its completion in the history.
    pub completed: u32,
    /// Its effect and answer.
    pub step: ModelStep,
    /// The revision in its answer, and whether the operation created that revision.
    pub revision: Option<(Revision, Touch)>,
}

/// The relation of an operation to the revision in its answer. Writers are sorted before those who found the
/// revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Touch {
    Made,
    Found,
}

/// A write that may have taken effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct UncertainWrite {
    /// Its index in the list of the key's operations.
    pub at: usize,
    /// The index of its invocation in the history.
    pub invoked: u32,
    /// Its effect, if it has one.
    pub step: ModelStep,
}

impl Register {
    /// Creates the register of a key. `operations` are the indexes of the key's operations in the history.
    pub fn new(history: &History, operations: &[u32]) -> Register {
        let of_key = || {
            operations
                .iter()
                .map(|at| &history.operations[*at as usize])
        };
        let values = Values::of(history, of_key());
        let (mut known, mut maybe) = (Vec::with_capacity(operations.len()), Vec::new());
        for (at, operation) in of_key().enumerate() {
            let invoked = operation.invoked;
            match &operation.end {
                Completion::Ok {
                    completed, outcome, ..
                } => known.push(CompletedOperation {
                    at,
                    invoked,
                    completed: *completed,
                    step: match outcome {
                        Outcome::Delete { .. } if history.blind_deletes.contains(&invoked) => {
                            ModelStep::Clear
                        }
                        _ => values.step(&operation.call, outcome),
                    },
                    revision: touched(outcome),
                }),
                Completion::Unknown => {
                    let step = values.uncertain(&operation.call);
                    maybe.extend(step.map(|step| UncertainWrite { at, invoked, step }));
                }
            }
        }
        Register {
            known,
            maybe,
            values: values.ids.len() + 1,
            beginning: match &history.initial {
                InitialState::Absent => Beginning::Known(RegisterState::default()),
                InitialState::Unknown => Beginning::Unknown,
                InitialState::Value(value) => {
                    let id = values.ids.get(&value[..]).copied().unwrap_or(0);
                    Beginning::Known(RegisterState::existing(Some(id)))
                }
            },
        }
    }

    /// Returns the states that the register may have at the beginning.
    pub fn beginnings(&self) -> Vec<RegisterState> {
        match self.beginning {
            Beginning::Known(state) => vec![state],
            Beginning::Unknown => self.unknown_beginnings(),
        }
    }

    /// Returns the states that make a difference at the beginning of a register of unknown state. Only operations
    /// that began before the first write was over can find the initial value.
    fn unknown_beginnings(&self) -> Vec<RegisterState> {
        let writes = self
            .known
            .iter()
            .filter(|known| known.step.leaves().is_some());
        let written = writes
            .map(|known| known.completed)
            .min()
            .unwrap_or(u32::MAX);
        let early = self.known.iter().filter(|known| known.invoked < written);
        let needed = early.filter_map(|known| known.step.needs());
        let early = self.maybe.iter().filter(|maybe| maybe.invoked < written);
        let enabling = early.filter_map(|maybe| match maybe.step {
            ModelStep::MaybeCompareAndSet { expected, .. } => Some(expected),
            _ => None,
        });
        // Absent, or a value that nobody mentions.
        let others = [None, Some(0)];
        let values: BTreeSet<_> = needed.chain(enabling).chain(others).collect();
        values.into_iter().map(RegisterState::existing).collect()
    }

    /// Returns the index of a placed operation in the list of the key's operations.
    pub fn index(&self, placement: Placement) -> usize {
        match placement {
            Placement::Known(at) => self.known[at].at,
            Placement::Maybe(at) => self.maybe[at].at,
        }
    }

    /// Returns the invocation and the completion of a placed operation.
    pub fn span(&self, placement: Placement) -> (u32, u32) {
        match placement {
            Placement::Known(at) => (self.known[at].invoked, self.known[at].completed),
            Placement::Maybe(at) => (self.maybe[at].invoked, u32::MAX),
        }
    }

    /// Returns the register in which only some operations have an answer: those of `known` with `true` in `facts`. The
    /// other writes may have taken effect at any time after their invocation, and everything that cannot matter is
    /// left out.
    pub fn relaxed(&self, facts: &[bool]) -> Register {
        let (kept, others): (Vec<_>, Vec<_>) =
            self.known.iter().zip(facts).partition(|(_, kept)| **kept);
        let known: Vec<CompletedOperation> = kept.into_iter().map(|(known, _)| *known).collect();
        let end = known.iter().map(|known| known.completed).max().unwrap_or(0);
        let others = others.into_iter().filter_map(|(other, _)| {
            let (at, invoked) = (other.at, other.invoked);
            let step = other.step.without_answer()?;
            Some(UncertainWrite { at, invoked, step })
        });
        let mut maybe: Vec<UncertainWrite> = others.chain(self.maybe.iter().copied()).collect();
        maybe.retain(|maybe| maybe.invoked < end);
        retain_needed(&known, &mut maybe, self.values);
        maybe.sort_unstable_by_key(|maybe| maybe.invoked);
        Register {
            known,
            maybe,
            ..*self
        }
    }
}

/// Removes the writes whose values no operation needs, directly or through a compare-and-set.
fn retain_needed(known: &[CompletedOperation], maybe: &mut Vec<UncertainWrite>, values: usize) {
    // A failed comparison or a deletion needs any other value.
    let needs_any = |known: &CompletedOperation| {
        known.step.needs().is_none()
            && !matches!(known.step, ModelStep::Put { .. } | ModelStep::Clear)
    };
    if known.iter().any(needs_any) {
        return;
    }
    let slot = |value: Option<ValueId>| value.map_or(0, |id| id as usize + 1);
    let mut needed = vec![false; values + 1];
    for value in known.iter().filter_map(|known| known.step.needs()) {
        needed[slot(value)] = true;
    }
    let mut enabling: FxHashMap<usize, Vec<usize>> = FxHashMap::default();
    for maybe in maybe.iter() {
        if let ModelStep::MaybeCompareAndSet { expected, new } = maybe.step {
            enabling
                .entry(slot(Some(new)))
                .or_default()
                .push(slot(expected));
        }
    }
    let mut open: Vec<usize> = (0..needed.len()).filter(|slot| needed[*slot]).collect();
    while let Some(value) = open.pop() {
        for expected in enabling.remove(&value).unwrap_or_default() {
            if !needed[expected] {
                needed[expected] = true;
                open.push(expected);
            }
        }
    }
    maybe.retain(|maybe| maybe.step.leaves().is_some_and(|value| needed[slot(value)]));
}

/// Returns the revision in an answer. For a read that found a value, it is the store's revision if the answer
/// has it, since any later write has a greater one.
fn touched(outcome: &Outcome<TextSpan>) -> Option<(Revision, Touch)> {
    let touch = match outcome {
        Outcome::Put { .. }
        | Outcome::Delete { deleted: true, .. }
        | Outcome::CompareAndSet {
            succeeded: true, ..
        } => Touch::Made,
        _ => Touch::Found,
    };
    let seen = match outcome {
        Outcome::Get { seen, .. } => seen.as_ref().and_then(|seen| seen.mod_revision),
        _ => None,
    };
    let revision = outcome.revision().or(seen)?;
    Some((revision, touch))
}

/// The numbers of the values. All values that no operation reads or expects have the number 0: nothing can
/// distinguish them.
struct Values<'a> {
    text: &'a [u8],
    ids: FxHashMap<&'a [u8], ValueId>,
}

impl<'a> Values<'a> {
    fn of(
        history: &'a History,
        operations: impl Iterator<Item = &'a Operation<TextSpan>>,
    ) -> Values<'a> {
        let mut ids = FxHashMap::default();
        for operation in operations {
            for value in operation.mentioned() {
                let next = ids.len() as ValueId + 1;
                ids.entry(&history.text[value.range()]).or_insert(next);
            }
        }
        Values {
            text: &history.text,
            ids,
        }
    }

    fn id(&self, value: TextSpan) -> ValueId {
        self.ids
            .get(&self.text[value.range()])
            .copied()
            .unwrap_or(0)
    }

    fn step(&self, call: &Call<TextSpan>, outcome: &Outcome<TextSpan>) -> ModelStep {
        match (*call, *outcome) {
            (Call::Put { value, .. }, Outcome::Put { revision }) => ModelStep::Put {
                value: self.id(value),
                revision,
            },
            (Call::Get { .. }, Outcome::Get { seen, .. }) => ModelStep::Get {
                seen: seen.map(|seen| (self.id(seen.value), seen.mod_revision)),
            },
            (Call::Delete { .. }, Outcome::Delete { deleted, revision }) => {
                ModelStep::Delete { deleted, revision }
            }
            (
                Call::CompareAndSet { expected, new, .. },
                Outcome::CompareAndSet {
                    succeeded,
                    revision,
                },
            ) => ModelStep::CompareAndSet {
                expected: expected.map(|value| self.id(value)),
                new: self.id(new),
                succeeded,
                revision,
            },
            (call, outcome) => unreachable!(
                "{} answered by {}: the history pairs them",
                call.name(),
                outcome.name()
            ),
        }
    }

    fn uncertain(&self, call: &Call<TextSpan>) -> Option<ModelStep> {
        match *call {
            Call::Put { value, .. } => Some(ModelStep::MaybePut {
                value: self.id(value),
            }),
            Call::Get { .. } => None,
            Call::Delete { .. } => Some(ModelStep::MaybeDelete),
            Call::CompareAndSet { expected, new, .. } => Some(ModelStep::MaybeCompareAndSet {
                expected: expected.map(|value| self.id(value)),
                new: self.id(new),
            }),
        }
    }
}
