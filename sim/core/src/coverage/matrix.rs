//! The meetings of each kind of replicated state with each transition that has to carry it over.

use std::{collections::BTreeMap, fmt};

use crate::oracle::StateKind;

/// A step after which the state is elsewhere, or in another form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StateTransition {
    /// The cluster is split.
    Split,
    /// A replica of a data shard leaves its node.
    Move,
    /// A replica installs a snapshot.
    Snapshot,
    /// The state is restored from a backup, a snapshot or a survivor.
    Restore,
    /// The cluster version rises to that of the next release.
    Upgrade,
    /// A replica starts with its stored state.
    Restart,
}

impl StateTransition {
    const ALL: [StateTransition; 6] = [
        StateTransition::Split,
        StateTransition::Move,
        StateTransition::Snapshot,
        StateTransition::Restore,
        StateTransition::Upgrade,
        StateTransition::Restart,
    ];
}

/// The number of runs in which each kind of state existed at each transition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransitionMatrix(BTreeMap<(StateKind, StateTransition), u64>);

impl TransitionMatrix {
    /// Records a transition of this run, and the state at it.
    pub fn record(&mut self, transition: StateTransition, kinds: Vec<StateKind>) {
        (self.0).extend(kinds.into_iter().map(|kind| ((kind, transition), 1)));
    }

    /// Adds other runs.
    pub fn add(&mut self, other: &TransitionMatrix) {
        for (cell, runs) in &other.0 {
            *self.0.entry(*cell).or_default() += runs;
        }
    }

    /// Returns the number of meetings that no run has had.
    pub fn empty_cells(&self) -> usize {
        StateKind::ALL.len() * StateTransition::ALL.len() - self.0.len()
    }
}

impl fmt::Display for TransitionMatrix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = |it: &dyn fmt::Debug| format!("{it:?}").to_lowercase();
        write!(f, "{:10}", "runs")?;
        for transition in StateTransition::ALL {
            write!(f, "{:>10}", name(&transition))?;
        }
        for kind in StateKind::ALL {
            write!(f, "\n{:10}", name(&kind))?;
            for transition in StateTransition::ALL {
                let runs = self.0.get(&(kind, transition)).unwrap_or(&0);
                write!(f, "{runs:>10}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_counts_runs_and_not_transitions() {
        let mut run = TransitionMatrix::default();
        run.record(StateTransition::Move, vec![StateKind::Leases]);
        run.record(StateTransition::Move, vec![StateKind::Leases]);
        let mut all = run.clone();
        all.add(&run);
        assert_eq!(all.empty_cells(), 41);
        let text = all.to_string();
        let leases = text.lines().find(|line| line.starts_with("leases"));
        let cells = Vec::from_iter(leases.unwrap().split_whitespace());
        assert_eq!(cells, ["leases", "0", "2", "0", "0", "0", "0"]);
    }
}
