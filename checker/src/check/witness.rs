//! The fastest method: an order by revisions.

use rustc_hash::FxHashMap;

use super::{
    model::{ModelStep, RegisterState, ValueId},
    proof,
    register::Register,
    search::Placement,
};

/// Returns the order of revisions if it proves the key's operations linearizable. `None` proves nothing.
pub(super) fn order(register: &Register) -> Option<Vec<Placement>> {
    let order = by_revision(register)?;
    let beginnings = register.beginnings();
    let mut orders = beginnings
        .iter()
        .filter_map(|state| with_unknown_writes(*state, register, &order));
    orders.find(|order| proof::holds(register, order))
}

/// Returns the operations sorted by revision: the one that created it, then those that found it in the order
/// of their invocations. `None` if an answer contains no revision.
fn by_revision(register: &Register) -> Option<Vec<usize>> {
    let mut keys = Vec::with_capacity(register.known.len());
    for (at, known) in register.known.iter().enumerate() {
        keys.push((known.revision?, at));
    }
    keys.sort_unstable();
    Some(keys.into_iter().map(|(_, at)| at).collect())
}

/// Inserts writes with unknown outcomes where an answer requires them. `None` if an answer remains impossible.
fn with_unknown_writes(
    mut state: RegisterState,
    register: &Register,
    order: &[usize],
) -> Option<Vec<Placement>> {
    let mut maybes = WritesByValue::new(register);
    let mut placed = Vec::with_capacity(order.len());
    for at in order {
        let step = register.known[*at].step;
        if state.after(step).is_none() {
            let (maybe, after) = maybes.enabling(register, state, step)?;
            state = after;
            placed.push(Placement::Maybe(maybe));
        }
        state = state.after(step).expect("it was made possible above");
        placed.push(Placement::Known(*at));
    }
    Some(placed)
}

/// The writes with unknown outcomes by the value that they leave, the earliest last. The earlier a write was
/// invoked, the earlier it may be placed.
struct WritesByValue {
    leaving: FxHashMap<Option<ValueId>, Vec<usize>>,
}

impl WritesByValue {
    fn new(register: &Register) -> WritesByValue {
        let mut leaving: FxHashMap<_, Vec<usize>> = FxHashMap::default();
        for (at, maybe) in register.maybe.iter().enumerate().rev() {
            if let Some(value) = maybe.step.leaves() {
                leaving.entry(value).or_default().push(at);
            }
        }
        WritesByValue { leaving }
    }

    /// Removes and returns a write that makes `step` possible if placed before it. Only writes of the value
    /// that the step requires are considered; a step that any value satisfies is left to the search.
    fn enabling(
        &mut self,
        register: &Register,
        state: RegisterState,
        step: ModelStep,
    ) -> Option<(usize, RegisterState)> {
        let wanted = step.needs()?;
        let candidates = self.leaving.get_mut(&wanted)?;
        let at = *candidates.last()?;
        let after = state.after(register.maybe[at].step)?;
        after.after(step)?;
        candidates.pop();
        Some((at, after))
    }
}
