//! The generation of crashes at the steps of a split, a move, a purge and a repair. A crash at any other event seldom meets one.

use sisyphus::rng::Rng;

use super::Feature;
use crate::{
    draw::log_uniform,
    plan::{Fault, FaultKind, FaultTarget, NodeEvent, Plan, Trigger, Until},
};

/// The share of those procedures that get a crash.
const AIMED: f64 = 0.25;

/// The steps of a split and a move: the marks of replicas, the tables of their copies, and the manifests that end a purge.
const REPLICA_STEPS: [NodeEvent; 4] = [
    NodeEvent::ReplicaMarked,
    NodeEvent::ReplicaMarked,
    NodeEvent::TableSynced,
    NodeEvent::ManifestSynced,
];

/// Adds a crash to a share of the faults that begin such a procedure, in a plan that has crashes anyway.
pub(super) fn add(plan: &mut Plan, rng: &mut Rng) {
    let crashes = |it: &Fault| {
        matches!(
            it.what,
            FaultKind::Crash { .. } | FaultKind::PowerLoss { .. }
        )
    };
    if !plan.faults.iter().any(crashes) || !Feature::AimedCrashes.is_enabled() {
        return;
    }
    let aimed = plan
        .faults
        .iter()
        .filter_map(|fault| crash_during(fault, rng));
    let aimed = Vec::from_iter(aimed);
    plan.faults.extend(aimed);
}

fn crash_during(fault: &Fault, rng: &mut Rng) -> Option<Fault> {
    use FaultKind::*;
    let event = match fault.what {
        Split { .. } | FirstSplit { .. } | Move { .. } | Drain { .. } => *rng.pick(&REPLICA_STEPS),
        Damage { .. } | Diverge { .. } | WrongValue { .. } => NodeEvent::RepairMarked,
        _ => return None,
    };
    let Trigger::At { ms: from_ms } = fault.when else {
        return None;
    };
    let when = Trigger::Event {
        node: None,
        event,
        nth: log_uniform(rng, 1, 60),
        from_ms,
    };
    let who = FaultTarget::Struck;
    let what = if rng.chance(0.5) {
        PowerLoss { who }
    } else {
        Crash { who }
    };
    let until = Until::After {
        ms: log_uniform(rng, 2, 400),
    };
    rng.chance(AIMED).then(|| Fault::new(when, what, until))
}
