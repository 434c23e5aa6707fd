//! The generation of crashes at the steps of a split, a move, a purge and a repair, and of partitions at a change of
//! members. A fault at any other event seldom meets one.

use sisyphus::rng::Rng;

use super::Feature;
use crate::{
    draw::log_uniform,
    plan::{Cut, Fault, FaultKind, FaultTarget, NodeEvent, Plan, Trigger, Until},
};

/// The share of those procedures that get a fault.
const AIMED: f64 = 0.25;

/// The steps of a split and a move: the marks of replicas, the tables of their copies, and the manifests that end a purge.
const REPLICA_STEPS: [NodeEvent; 4] = [
    NodeEvent::ReplicaMarked,
    NodeEvent::ReplicaMarked,
    NodeEvent::TableSynced,
    NodeEvent::ManifestSynced,
];

/// Adds one to a share of the faults that begin such a procedure, in a plan that has crashes anyway.
pub(super) fn add(plan: &mut Plan, rng: &mut Rng) {
    let crashes =
        |it: &FaultKind| matches!(it, FaultKind::Crash { .. } | FaultKind::PowerLoss { .. });
    if !plan.has_fault(crashes) || !Feature::AimedCrashes.is_enabled() {
        return;
    }
    let election_ms = plan.election_ms();
    let aimed = (plan.faults.iter()).filter_map(|fault| aim_at(fault, election_ms, rng));
    let aimed = Vec::from_iter(aimed);
    plan.faults.extend(aimed);
}

/// Generates a fault at a step of the procedure that `fault` begins, if it begins one.
fn aim_at(fault: &Fault, election_ms: u64, rng: &mut Rng) -> Option<Fault> {
    use FaultKind::*;
    let Trigger::At { ms: from_ms } = fault.when else {
        return None;
    };
    let (event, steps) = match fault.what {
        Move { .. } if rng.chance(0.5) => (NodeEvent::MembershipUsed, 8),
        Grow | Shrink { .. } | Replace { .. } => (NodeEvent::MembershipUsed, 8),
        Split { .. } | FirstSplit { .. } | Move { .. } | Drain { .. } => {
            (*rng.pick(&REPLICA_STEPS), 60)
        }
        Damage { .. } | Diverge { .. } | WrongValue { .. } => (NodeEvent::RepairMarked, 60),
        _ => return None,
    };
    let when = Trigger::Event {
        node: None,
        event,
        nth: log_uniform(rng, 1, steps),
        from_ms,
    };
    let who = FaultTarget::Struck;
    let (what, ms) = match event {
        // The successor of a leader that is cut off then overwrites its change.
        NodeEvent::MembershipUsed => {
            let cut = Cut::Split { side: who };
            let ms = rng.between(2 * election_ms, 5 * election_ms);
            (Partition { cut }, ms)
        }
        _ if rng.chance(0.5) => (PowerLoss { who }, log_uniform(rng, 2, 400)),
        _ => (Crash { who }, log_uniform(rng, 2, 400)),
    };
    (rng.chance(AIMED)).then(|| Fault::new(when, what, Until::After { ms }))
}
