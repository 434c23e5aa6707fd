//! The search for an order of operations on any model (Wing and Gong, with Lowe's memory of the positions that were tried).
//!
//! A read that is possible is placed at once: if there is an order in which it comes later, it may as well come now.

use rustc_hash::{FxHashMap, FxHashSet};

use super::{Model, TimedOperation};
use crate::check::{Effort, Fingerprints, Limit, Timeline};

/// The memory for one remembered position, without its state.
const POSITION_BYTES: usize = 64;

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
    others: std::vec::IntoIter<PlacedOperation>,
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
        operations: &'a [&'a TimedOperation<M::Call, M::Answer>],
        is_fact: &[bool],
    ) -> ModelSearch<'a, M> {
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
        let mut moves = self.moves(&state);
        loop {
            let Some(next) = moves.next() else {
                let Some(frame) = frames.pop() else {
                    return SearchEnd::Impossible;
                };
                self.toggle(frame.done, false);
                (state, moves) = (frame.before, frame.others);
                continue;
            };
            let bytes =
                self.tried.len() * POSITION_BYTES + self.states.len() * size_of::<M::State>();
            if let Err(limit) = effort.spend(bytes) {
                return SearchEnd::Stopped(limit);
            }
            let after = self
                .after(&state, next)
                .expect("only what is possible is placed");
            self.toggle(next, true);
            if self.unplaced.is_empty() {
                let order = frames.iter().map(|frame| frame.done).chain([next]);
                return SearchEnd::Possible(order.map(|placed| self.index(placed)).collect());
            }
            let count = self.states.len() as u32;
            let number = *self.states.entry(after.clone()).or_insert(count);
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
    fn moves(&self, state: &M::State) -> std::vec::IntoIter<PlacedOperation> {
        let (candidates, blocking) = self.unplaced.candidates();
        let mut moves = Vec::new();
        for at in candidates {
            let operation = PlacedOperation::Known(at);
            let timed = self.operations[self.known[at]];
            match self.after(state, operation) {
                Some(after) if after == *state && self.model.is_read(&timed.call) => {
                    return vec![operation].into_iter();
                }
                Some(_) => {
                    let completed = timed.completed.as_ref().map(|(at, _)| *at);
                    moves.push(((timed.revision.unwrap_or(u64::MAX), completed), operation));
                }
                None => {}
            }
        }
        moves.sort_by_key(|(order, _)| *order);
        let blocking = self.operations[self.known[blocking]].completed.as_ref();
        let limit = blocking.map_or(u32::MAX, |(at, _)| *at);
        let unknown = (0..self.unknown.len()).filter(|at| {
            let timed = self.operations[self.unknown[*at]];
            !self.is_used[*at] && timed.invoked < limit
        });
        let unknown = unknown.map(PlacedOperation::Unknown);
        let changes = |next: &PlacedOperation| {
            self.after(state, *next)
                .is_some_and(|after| after != *state)
        };
        let known = moves.into_iter().map(|(_, next)| next);
        known
            .chain(unknown.filter(changes))
            .collect::<Vec<_>>()
            .into_iter()
    }
}
