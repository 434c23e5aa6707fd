//! The moves that the search tries next.
//!
//! * A read that is possible is placed at once, without alternatives. If there is an order in which it comes
//!   later, it may as well come now.
//! * A placement must not make an unplaced operation impossible (`demand.rs`).
//! * A put is placed only if another operation waits for its value, or if its time is up. If it comes earlier in some
//!   order, the operation after it is possible without it, and may come first. The exception is a put that a write with
//!   an unknown outcome undoes before the present value is replaced: later there may be no place where it is not seen.
//! * Of several writes with equal effects, the one whose time is up first is placed. The other one may take the
//!   place that the first one has in any valid order.
//! * A write with an unknown outcome is placed only directly before an operation that is impossible without
//!   it. Until then it is a *debt*. If in some order the following operation is possible either way, the two
//!   may change places, or the unknown write may be left out.

use super::{
    model::{ModelStep, RegisterState, ValueId},
    search::{Move, Placement, Search},
};
use crate::history::Revision;

/// The number of later operations that are read to choose between two values.
const FORESIGHT: usize = 64;

/// The order in which moves are tried: by revision, then by the earliest completion that depends on them, and writes
/// with an unknown outcome last, because they can wait.
type MoveOrder = (Revision, u32, bool);

/// The values for which operations wait.
#[derive(Default)]
struct Wanted {
    /// Each value with the earliest completion of an operation that needs it.
    values: Vec<(Option<ValueId>, u32)>,
    /// An operation needs any other value than the present one.
    any: bool,
}

impl Wanted {
    fn add(&mut self, value: Option<ValueId>, completed: u32) {
        match self.values.iter_mut().find(|(other, _)| *other == value) {
            Some((_, urgency)) => *urgency = (*urgency).min(completed),
            None => self.values.push((value, completed)),
        }
    }

    /// Returns the earliest completion of an operation that needs the value.
    fn urgency(&self, value: Option<ValueId>) -> Option<u32> {
        let found = self.values.iter().find(|(other, _)| *other == value);
        found.map(|(_, completed)| *completed)
    }
}

impl Search<'_> {
    /// Returns the moves that are worth a try, the most promising first. `candidates` may come next, and `blocking` is the
    /// one among them that completes first.
    pub(super) fn moves(
        &self,
        (candidates, blocking): &(Vec<usize>, usize),
    ) -> std::vec::IntoIter<Move> {
        let blocking = *blocking;
        let state = self.position.search.state;
        let (mut possible, mut wanted) = (Vec::new(), Wanted::default());
        for at in candidates.iter().copied() {
            let known = &self.register.known[at];
            match self.allows(known.step) {
                Some(after) if known.step.is_read() && after == state => {
                    return vec![Move::Next(Placement::Known(at))].into_iter();
                }
                Some(_) => possible.push(at),
                None if state.after(known.step).is_some() => {}
                None => match known.step.needs() {
                    Some(value) => wanted.add(value, known.completed),
                    None => wanted.any = true,
                },
            }
        }
        let mut moves = Vec::new();
        self.add_uncertain(
            &mut moves,
            &mut wanted,
            self.register.known[blocking].completed,
        );
        self.add_known(&mut moves, possible, blocking, &wanted);
        // If there are revisions, they nearly always point to the right one.
        moves.sort_by_key(|(order, _)| *order);
        let mut moves: Vec<Move> = moves.into_iter().map(|(_, next)| next).collect();
        if self.may_hide(blocking) {
            let at = usize::from(self.is_read_soon(blocking) && !moves.is_empty());
            moves.insert(at, Move::Hidden(blocking));
        }
        moves.into_iter()
    }

    /// Returns the state after `step`, or `None` if it must not be placed now.
    fn allows(&self, step: ModelStep) -> Option<RegisterState> {
        let state = self.position.search.state;
        let after = state.after(step)?;
        let debt = self.position.search.debt;
        let pays = debt.is_none_or(|without| without.after(step).is_none());
        (pays && !self.demand.forbids(state, step, after)).then_some(after)
    }

    /// Adds the possible writes with an answer.
    fn add_known(
        &self,
        moves: &mut Vec<(MoveOrder, Move)>,
        mut possible: Vec<usize>,
        blocking: usize,
        wanted: &Wanted,
    ) {
        let known = &self.register.known;
        possible.sort_unstable_by_key(|at| (known[*at].step, known[*at].completed));
        possible.dedup_by_key(|at| known[*at].step);
        let may_be_undone = possible.iter().any(|at| !known[*at].step.overwrites())
            && self.may_restore_before(known[blocking].completed);
        for at in possible {
            let operation = &known[at];
            let own = (at == blocking).then_some(operation.completed);
            let urgency = match operation.step {
                ModelStep::Put {
                    value,
                    revision: None,
                } => {
                    let value = Some(value);
                    let keeps = value == self.position.search.state.value;
                    let last = (keeps || wanted.any || may_be_undone).then_some(u32::MAX);
                    own.or(wanted.urgency(value)).or(last)
                }
                _ => Some(operation.completed),
            };
            if let Some(urgency) = urgency {
                let revision = operation.revision.map(|(revision, _)| revision);
                let order = (revision.unwrap_or(Revision::MAX), urgency, false);
                moves.push((order, Move::Next(Placement::Known(at))));
            }
        }
    }

    /// Returns whether an unused write with an unknown outcome that began before `limit` leaves the present value.
    fn may_restore_before(&self, limit: u32) -> bool {
        let mut restoring = self.maybes.leaving(self.position.search.state.value);
        restoring.any(|maybe| self.register.maybe[maybe].invoked < limit)
    }

    /// Adds the writes with unknown outcomes that began before `limit` and enable something: an operation that waits,
    /// or another write with an unknown outcome that does.
    fn add_uncertain(&self, moves: &mut Vec<(MoveOrder, Move)>, wanted: &mut Wanted, limit: u32) {
        let state = self.position.search.state;
        let mut at = 0;
        while let Some((value, urgency)) = wanted.values.get(at).copied() {
            at += 1;
            for maybe in self.maybes.leaving(value) {
                let write = &self.register.maybe[maybe];
                if write.invoked >= limit {
                    continue;
                }
                if self.allows(write.step).is_some() {
                    let next = Move::Next(Placement::Maybe(maybe));
                    moves.push(((Revision::MAX, urgency, true), next));
                } else if let ModelStep::MaybeCompareAndSet { expected, .. } = write.step
                    && state.value != expected
                {
                    wanted.add(expected, urgency);
                }
            }
        }
        if wanted.any {
            for maybe in self.maybes.all() {
                let write = &self.register.maybe[maybe];
                if write.invoked < limit && self.allows(write.step).is_some() {
                    let next = Move::Next(Placement::Maybe(maybe));
                    moves.push(((Revision::MAX, u32::MAX, true), next));
                }
            }
        }
    }

    /// Returns whether the put whose time is up may have been overwritten unseen.
    fn may_hide(&self, blocking: usize) -> bool {
        let known = &self.register.known[blocking];
        let ModelStep::Put { revision: None, .. } = known.step else {
            return false;
        };
        known.invoked < self.position.hides_until
            && self.position.search.debt.is_none()
            && !self
                .demand
                .forbids_hiding(self.position.search.state, known.step)
    }

    /// Returns whether a later operation reads the value of the put `at` before one reads the present value.
    fn is_read_soon(&self, at: usize) -> bool {
        let value = self.register.known[at].step.leaves();
        let present = Some(self.position.search.state.value);
        let later = self.unplaced.invocations().take(FORESIGHT);
        let mut needs = later.map(|later| self.register.known[later].step.needs());
        let first = needs.find(|need| need.is_some() && (*need == value || *need == present));
        first.is_some_and(|need| need == value && need != present)
    }
}
