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
    let mut aimed = Vec::new();
    for fault in &plan.faults {
        let Trigger::At { ms: from_ms } = fault.when else {
            continue;
        };
        for (event, steps) in steps_of(&fault.what, rng) {
            if rng.chance(AIMED) {
                let when = Trigger::Event {
                    node: None,
                    event,
                    nth: log_uniform(rng, 1, steps),
                    from_ms,
                };
                aimed.push(aim_at(when, event, election_ms, rng));
            }
        }
    }
    plan.faults.extend(aimed);
}

/// Returns the events that are steps of the procedures which a fault begins, each with its usual number.
fn steps_of(what: &FaultKind, rng: &mut Rng) -> Vec<(NodeEvent, u64)> {
    use FaultKind::*;
    let of_members = (NodeEvent::MembershipUsed, 8);
    let of_replicas = (*rng.pick(&REPLICA_STEPS), 60);
    match what {
        Move { .. } => vec![of_members, of_replicas],
        Grow | Shrink { .. } | Replace { .. } => vec![of_members],
        Split { .. } | FirstSplit { .. } | Drain { .. } => vec![of_replicas],
        Damage { .. } | Diverge { .. } | WrongValue { .. } => vec![(NodeEvent::RepairMarked, 60)],
        _ => Vec::new(),
    }
}

/// Generates the fault that strikes at such an event.
fn aim_at(when: Trigger, event: NodeEvent, election_ms: u64, rng: &mut Rng) -> Fault {
    use FaultKind::*;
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
    Fault::new(when, what, Until::After { ms })
}
