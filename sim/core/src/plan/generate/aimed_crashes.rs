//! The generation of crashes at the steps of a split, a move, a purge and a repair, and of partitions at a change of
//! members. A fault at any other event seldom meets one.

use sisyphus::rng::Rng;

use super::Feature;
use crate::{
    draw::log_uniform,
    plan::{Cut, Fault, FaultKind, FaultTarget, NodeEvent, Plan, Trigger, Until},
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
    let crashes =
        |it: &FaultKind| matches!(it, FaultKind::Crash { .. } | FaultKind::PowerLoss { .. });
    if !plan.has_fault(crashes) || !Feature::AimedCrashes.is_enabled() {
        return;
    }
    let aimed = plan
        .faults
        .iter()
        .filter_map(|fault| crash_during(fault, rng));
    let mut aimed = Vec::from_iter(aimed);
    let faults = plan.faults.iter();
    aimed.extend(faults.filter_map(|fault| isolate_proposer(fault, plan.election_ms(), rng)));
    plan.faults.extend(aimed);
}

/// Generates the partition of a leader that has appended a change of members, so that its successor overwrites the change.
fn isolate_proposer(fault: &Fault, election_ms: u64, rng: &mut Rng) -> Option<Fault> {
    use FaultKind::*;
    let (Grow | Shrink { .. } | Replace { .. } | Move { .. }, &Trigger::At { ms }) =
        (&fault.what, &fault.when)
    else {
        return None;
    };
    let when = Trigger::Event {
        node: None,
        event: NodeEvent::MembershipUsed,
        nth: log_uniform(rng, 1, 8),
        from_ms: ms,
    };
    let cut = Cut::Split {
        side: FaultTarget::Struck,
    };
    let until = Until::After {
        ms: rng.between(2 * election_ms, 5 * election_ms),
    };
    rng.chance(AIMED)
        .then(|| Fault::new(when, Partition { cut }, until))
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
