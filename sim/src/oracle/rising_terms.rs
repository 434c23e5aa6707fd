//! REST, terms: a restored cluster keeps its id, so its leaders have no term below those of the lost one. Clients such as Patroni
//! reject a node whose term has fallen.

use sisyphus::{
    node::Event,
    types::{NodeId, Term},
};
use sisyphus_sim_core::{
    oracle::{OracleResult, Violation},
    plan::{FaultKind, Plan},
};

/// The terms of one second of the clock. Leaps are random within less, so a restore that takes no time may stay that far behind.
const SLACK: Term = 256;

/// The oracle with the terms of the leaders of the system group.
pub(super) struct RisingTerms {
    /// The highest term of a leader of this cluster.
    own: Term,
    /// The highest one of the cluster from which this one was restored.
    lost: Term,
    /// False if a clock may be wrong. Only the clock knows about a lost cluster.
    has_true_clocks: bool,
}

impl RisingTerms {
    /// The oracle of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        let mut faults = plan.faults.iter();
        RisingTerms {
            own: 0,
            lost: 0,
            has_true_clocks: !faults.any(|fault| matches!(fault.what, FaultKind::Clock { .. })),
        }
    }

    /// Records that this cluster was restored from the one that `lost` has watched.
    pub fn follow(&mut self, lost: &RisingTerms) {
        self.has_true_clocks &= lost.has_true_clocks;
        self.lost = lost.own;
    }

    /// Checks an event of a replica of the system group.
    pub fn event(&mut self, node: NodeId, event: &Event<'_>) -> OracleResult {
        let Event::Leader { term } = *event else {
            return Ok(());
        };
        self.own = self.own.max(term);
        if !self.has_true_clocks || term + SLACK > self.lost {
            return Ok(());
        }
        let lost = self.lost;
        let what =
            format!("after a restore {node} leads term {term}, but clients may have seen {lost}");
        Err(Violation::new("REST", what))
    }
}
