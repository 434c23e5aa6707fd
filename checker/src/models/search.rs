//! The search for an order of operations on any model (Wing and Gong, with Lowe's memory of the positions that were tried).
//!
//! A read that is possible is placed at once: if there is an order in which it comes later, it may as well come now.

use rustc_hash::{FxHashMap, FxHashSet};

use super::{Model, TimedOperation, judge::PartitionOf};
use crate::check::{Effort, Fingerprints, Limit, Timeline};

/// The memory for one remembered position, without its state, in a table that has just grown.
const POSITION_BYTES: usize = 112;

/// The memory that the allocator and the table add to one state.
const STATE_BYTES: usize = 64;

/// The result of a search.
pub(super) enum SearchEnd {
    /// This order of operations, given by their indexes, is valid.
    Possible(Vec<usize>),
    /// There is none.
    Impossible,
    /// A limit was reached first.
    Stopped(Limit),
}

/// A search in progress.
pub(super) struct ModelSearch<'a, M: Model> {
    model: &'a M,
    operations: &'a [&'a TimedOperation<M::Call, M::Answer>],
    /// The indexes of the operations whose answers are facts.
    known: Vec<usize>,
    /// The indexes of the others, which may take effect at any time after their invocation.
    unknown: Vec<usize>,
    is_used: Vec<bool>,
    unplaced: Timeline,
    fingerprint: u128,
    fingerprints: Fingerprints,
    states: FxHashMap<M::State, u32>,
    tried: FxHashSet<(u128, u32)>,
}

/// A placed operation, with the data to undo it and to try the next one.
struct ModelFrame<S> {
    done: PlacedOperation,
    before: S,
    others: ModelMoves,
}

/// The operations that remain to be tried at a position. Those without an answer can be thousands, so they are not listed.
struct ModelMoves {
    known: std::vec::IntoIter<usize>,
    unknown: std::ops::Range<usize>,
}

/// An operation by its index in `known` or `unknown`.
#[derive(Clone, Copy)]
enum PlacedOperation {
    Known(usize),
    Unknown(usize),
}

impl<'a, M: Model> ModelSearch<'a, M> {
    /// Prepares the search. Only operations with `true` in `is_fact` have an answer.
    pub fn new(
        model: &'a M,
        partition: &'a PartitionOf<'a, M>,
        is_fact: &[bool],
    ) -> ModelSearch<'a, M> {
        let operations = &partition.operations[..];
        let has_answer = |at: &usize| is_fact[*at] && operations[*at].completed.is_some();
        let (known, unknown): (Vec<usize>, Vec<usize>) =
            (0..operations.len()).partition(has_answer);
        let spans = known.iter().map(|at| {
            let completed = operations[*at].completed.as_ref();
            (
                operations[*at].invoked,
                completed.map_or(u32::MAX, |(at, _)| *at),
            )
        });
        ModelSearch {
            unplaced: Timeline::new(spans),
            is_used: vec![false; unknown.len()],
            fingerprint: 0,
            fingerprints: Fingerprints::new(operations.len(), 0),
            states: FxHashMap::default(),
            tried: FxHashSet::default(),
            model,
            operations,
            known,
            unknown,
        }
    }

    /// Tries the orders until one is valid.
    pub fn run(&mut self, effort: &mut Effort) -> SearchEnd {
        if self.unplaced.is_empty() {
            return SearchEnd::Possible(Vec::new());
        }
        let mut frames: Vec<ModelFrame<M::State>> = Vec::new();
        let mut state = self.model.init();
        let (mut moves, mut state_bytes) = (self.moves(&state), 0);
        loop {
            let known = moves.known.next().map(PlacedOperation::Known);
            let mut unknown = || moves.unknown.find(|at| !self.is_used[*at]);
            let Some(next) = known.or_else(|| unknown().map(PlacedOperation::Unknown)) else {
                let Some(frame) = frames.pop() else {
                    return SearchEnd::Impossible;
                };
                self.toggle(frame.done, false);
                (state, moves) = (frame.before, frame.others);
                continue;
            };
            if let Err(limit) = effort.spend(self.tried.len() * POSITION_BYTES + state_bytes) {
                return SearchEnd::Stopped(limit);
            }
            // An operation without an answer matters only if it changes something.
            let after = self.after(&state, next);
            let Some(after) = after.filter(|after| known.is_some() || *after != state) else {
                continue;
            };
            self.toggle(next, true);
            if self.unplaced.is_empty() {
                let order = frames.iter().map(|frame| frame.done).chain([next]);
                return SearchEnd::Possible(order.map(|placed| self.index(placed)).collect());
            }
            let number = self.states.get(&after).copied().unwrap_or_else(|| {
                // The table has a copy, and a frame may have one.
                state_bytes +=
                    STATE_BYTES + 4 * size_of::<M::State>() + 2 * self.model.heap_bytes(&after);
                self.states.insert(after.clone(), self.states.len() as u32);
                self.states.len() as u32 - 1
            });
            if self.tried.insert((self.fingerprint, number)) {
                let next_moves = self.moves(&after);
                frames.push(ModelFrame {
                    done: next,
                    before: std::mem::replace(&mut state, after),
                    others: std::mem::replace(&mut moves, next_moves),
                });
            } else {
                self.toggle(next, false);
            }
        }
    }

    fn index(&self, operation: PlacedOperation) -> usize {
        match operation {
            PlacedOperation::Known(at) => self.known[at],
            PlacedOperation::Unknown(at) => self.unknown[at],
        }
    }

    fn after(&self, state: &M::State, operation: PlacedOperation) -> Option<M::State> {
        let timed = self.operations[self.index(operation)];
        let answer = timed.completed.as_ref().map(|(_, answer)| answer);
        let answer = answer.filter(|_| matches!(operation, PlacedOperation::Known(_)));
        self.model.step(state, &timed.call, answer)
    }

    /// Places an operation, or takes it back.
    fn toggle(&mut self, operation: PlacedOperation, place: bool) {
        self.fingerprint ^= self.fingerprints.of(self.index(operation));
        match operation {
            PlacedOperation::Known(at) if place => self.unplaced.lift(at),
            PlacedOperation::Known(at) => self.unplaced.put_back(at),
            PlacedOperation::Unknown(at) => self.is_used[at] = place,
        }
    }

    /// Returns the operations that may come next: by revision, then the one whose time is up first, and those without an
    /// answer last.
    fn moves(&self, state: &M::State) -> ModelMoves {
        let (candidates, blocking) = self.unplaced.candidates();
        let mut moves = Vec::new();
        for at in candidates {
            let operation = PlacedOperation::Known(at);
            let timed = self.operations[self.known[at]];
            match self.after(state, operation) {
                Some(after) if after == *state && self.model.is_read(&timed.call) => {
                    return ModelMoves {
                        known: vec![at].into_iter(),
                        unknown: 0..0,
                    };
                }
                Some(_) => {
                    let completed = timed.completed.as_ref().map(|(at, _)| *at);
                    moves.push(((timed.revision.unwrap_or(u64::MAX), completed), at));
                }
                None => {}
            }
        }
        moves.sort_by_key(|(order, _)| *order);
        let blocking = self.operations[self.known[blocking]].completed.as_ref();
        let limit = blocking.map_or(u32::MAX, |(at, _)| *at);
        let known: Vec<usize> = moves.into_iter().map(|(_, at)| at).collect();
        ModelMoves {
            known: known.into_iter(),
            unknown: 0..(self.unknown).partition_point(|at| self.operations[*at].invoked < limit),
        }
    }
}
