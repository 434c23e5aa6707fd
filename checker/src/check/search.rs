//! The complete method: trying the possible orders.
//!
//! At every moment of the search some operations are placed in an order, which leads to a state of the
//! register. The next one may be any operation that was invoked before the first completion among the
//! unplaced ones: all others began after that one was over. `moves.rs` selects those that are worth a try.
//!
//! Many writes are never read, because another one follows at once. Such a write can wait until its time is up, and
//! then take its place directly before an earlier put, where nobody notices it. So the search need not decide when an
//! unread write takes effect, which is most of the work if many clients write at once.
//!
//! A position that offers nothing over one that was tried in vain is left at once (`memo.rs`).

use super::{
    demand::Demand,
    fingerprint::Fingerprints,
    limits::{Effort, Limit},
    memo::Memo,
    model::{ModelStep, RegisterState},
    proof,
    register::Register,
    timeline::Timeline,
    uncertain::UncertainWrites,
};

/// The result of a search.
pub(super) enum SearchResult {
    /// A valid order.
    Order(Vec<Placement>),
    /// There is no valid order.
    Impossible,
    /// A limit was reached first.
    Stopped(Limit),
}

/// An operation with its place in an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// An operation with an answer, by its index in `Register::known`.
    Known(usize),
    /// A write with an unknown outcome, by its index in `Register::maybe`.
    Maybe(usize),
}

/// The next step of the search.
#[derive(Clone, Copy, Debug)]
pub(super) enum Move {
    /// The operation comes next.
    Next(Placement),
    /// The put, by its index in `Register::known`, took effect directly before the last put, and was overwritten.
    Hidden(usize),
}

/// The state of the search apart from the set of placed operations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct SearchState {
    /// The state of the register.
    pub state: RegisterState,
    /// The state without the write of unknown outcome that was just placed. The next operation must be
    /// impossible in it.
    pub debt: Option<RegisterState>,
}

/// The position of the search.
#[derive(Clone, Copy, Debug)]
pub(super) struct Position {
    pub search: SearchState,
    /// Puts that were invoked before this event may still be hidden: no operation since the last put was over before.
    pub hides_until: u32,
}

/// A move, with the data to undo it and to try the next one.
struct SearchFrame {
    done: Move,
    before: Position,
    others: std::vec::IntoIter<Move>,
}

/// A search in progress.
pub(super) struct Search<'a> {
    pub register: &'a Register,
    pub unplaced: Timeline,
    pub maybes: UncertainWrites,
    pub position: Position,
    pub demand: Demand,
    /// The exclusive or of the fingerprints of all placed writes with unknown outcomes.
    fingerprint: u128,
    fingerprints: Fingerprints,
    tried: Memo,
}

/// Searches for a valid order.
pub(super) fn search(register: &Register, effort: &mut Effort) -> SearchResult {
    let result = Search::new(register).run(effort);
    if let SearchResult::Order(order) = &result {
        assert!(
            proof::holds(register, order),
            "the search found a wrong order"
        );
    }
    result
}

impl<'a> Search<'a> {
    fn new(register: &'a Register) -> Self {
        let known = register.known.iter();
        Search {
            unplaced: Timeline::new(known.map(|known| (known.invoked, known.completed))),
            maybes: UncertainWrites::new(register),
            position: Position::at(RegisterState::default()),
            demand: Demand::new(register),
            fingerprint: 0,
            // The memo combines these with its own.
            fingerprints: Fingerprints::new(register.maybe.len(), 1),
            tried: Memo::new(register),
            register,
        }
    }

    /// Tries every state that the register may have at the beginning.
    fn run(&mut self, effort: &mut Effort) -> SearchResult {
        for state in self.register.beginnings() {
            if self.demand.forbids_beginning(state.value) {
                continue;
            }
            self.position = Position::at(state);
            match self.run_from_here(effort) {
                SearchResult::Impossible => {}
                result => return result,
            }
        }
        SearchResult::Impossible
    }

    fn run_from_here(&mut self, effort: &mut Effort) -> SearchResult {
        if self.unplaced.is_empty() {
            return SearchResult::Order(Vec::new());
        }
        let mut frames: Vec<SearchFrame> = Vec::new();
        let mut moves = self.moves(&self.unplaced.candidates());
        loop {
            let Some(next) = moves.next() else {
                let Some(frame) = frames.pop() else {
                    return SearchResult::Impossible;
                };
                self.take_back(frame.done, frame.before);
                moves = frame.others;
                continue;
            };
            if let Err(limit) = effort.spend(self.tried.bytes()) {
                return SearchResult::Stopped(limit);
            }
            let before = self.position;
            self.place(next);
            if self.unplaced.is_empty() {
                let moves = frames.iter().map(|frame| frame.done).chain([next]);
                return SearchResult::Order(self.order(moves));
            }
            let (candidates, blocking) = self.unplaced.candidates();
            let frontier = (&candidates[..], blocking);
            if self
                .tried
                .add(self.register, &self.position, frontier, self.fingerprint)
            {
                let next_moves = self.moves(&(candidates, blocking));
                let others = std::mem::replace(&mut moves, next_moves);
                frames.push(SearchFrame {
                    done: next,
                    before,
                    others,
                });
            } else {
                self.take_back(next, before);
            }
        }
    }

    /// Returns the order that results from all moves.
    fn order(&self, moves: impl Iterator<Item = Move>) -> Vec<Placement> {
        let (mut order, mut last_put) = (Vec::new(), 0);
        for done in moves {
            match done {
                Move::Hidden(at) => {
                    order.insert(last_put, Placement::Known(at));
                    last_put += 1;
                }
                Move::Next(placement) => {
                    if proof::step(self.register, placement).overwrites() {
                        last_put = order.len();
                    }
                    order.push(placement);
                }
            }
        }
        order
    }

    fn placement(done: Move) -> Placement {
        match done {
            Move::Next(placement) => placement,
            Move::Hidden(at) => Placement::Known(at),
        }
    }

    fn place(&mut self, next: Move) {
        let placement = Self::placement(next);
        let step = proof::step(self.register, placement);
        if let Move::Next(placement) = next {
            self.position = self.after(placement, step);
        }
        self.demand.place(step);
        match placement {
            Placement::Known(at) => self.unplaced.lift(at),
            Placement::Maybe(at) => {
                self.fingerprint ^= self.fingerprints.of(at);
                self.maybes.take(at);
            }
        }
    }

    fn after(&self, placement: Placement, step: ModelStep) -> Position {
        let before = self.position.search.state;
        let (completed, debt) = match placement {
            Placement::Known(at) => (self.register.known[at].completed, None),
            Placement::Maybe(_) => (u32::MAX, Some(before)),
        };
        Position {
            search: SearchState {
                state: before.after(step).expect("only what is possible is placed"),
                debt,
            },
            hides_until: match step.overwrites() {
                true => completed,
                false => completed.min(self.position.hides_until),
            },
        }
    }

    fn take_back(&mut self, done: Move, before: Position) {
        let placement = Self::placement(done);
        self.position = before;
        self.demand.take_back(proof::step(self.register, placement));
        match placement {
            Placement::Known(at) => self.unplaced.put_back(at),
            Placement::Maybe(at) => {
                self.fingerprint ^= self.fingerprints.of(at);
                self.maybes.put_back(at);
            }
        }
    }
}

impl Position {
    /// Returns the position at the beginning: there is no put before which another one could be hidden.
    fn at(state: RegisterState) -> Position {
        Position {
            search: SearchState { state, debt: None },
            hides_until: 0,
        }
    }
}
