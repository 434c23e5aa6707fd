//! The generation of the way of deployment, and of the steps of its operator.

use sisyphus::{rng::Rng, types::NodeId};

use super::{Feature, stateful_sets};
use crate::{
    draw::log_uniform,
    plan::{Deployment, Fault, FaultKind, FaultTarget, NodeEvent, Plan, Trigger, Until},
};

/// The share of runs with each deployment other than the usual one.
const DEPLOYMENT: f64 = 0.06;

/// The share of runs whose operator edits the lists of members in configurations.
const EDITED_LISTS: f64 = 0.3;

/// The share of runs with a rival cluster, among those that can have one.
const RIVAL: f64 = 0.1;

/// The time that an operator with etcd's flags needs for a mistake and a first start, in milliseconds.
const ETCD_PATIENCE_MS: u64 = 30_000;

/// Chooses the way of deployment. Returns the steps of a StatefulSet's operator, for which the fault phase becomes longer.
pub(super) fn choose(plan: &mut Plan, rng: &mut Rng) -> Vec<Fault> {
    if plan.beyond || !Feature::Deployments.is_enabled() {
        return Vec::new();
    }
    plan.edits_lists = rng.chance(EDITED_LISTS);
    if !rng.chance(2.0 * DEPLOYMENT) {
        return Vec::new();
    }
    if rng.chance(0.5) {
        plan.deployment = Deployment::EtcdFlags;
        plan.liveness_ms += ETCD_PATIENCE_MS;
        return Vec::new();
    }
    plan.edits_lists = false;
    stateful_sets::install(plan, rng)
}

/// Fits the faults of a plan to its deployment, and adds those that only this one has.
pub(super) fn add_faults(plan: &mut Plan, steps: Vec<Fault>, rng: &mut Rng) {
    if plan.deployment == Deployment::Listed {
        return add_rival(plan, rng);
    }
    if plan.deployment == Deployment::EtcdFlags {
        plan.faults.iter_mut().for_each(translate_for_etcd);
    }
    // Among many faults an operator seldom completes a step.
    let share = *rng.pick(&[0.0, 0.2, 0.5, 1.0]);
    let faults = std::mem::take(&mut plan.faults).into_iter();
    let permitted = faults.filter(|fault| plan.deployment.permits(&fault.what));
    let is_kept = |fault: &Fault| fault.what.who().is_none() || rng.chance(share);
    plan.faults = permitted.filter(is_kept).chain(steps).collect();
    if plan.deployment == Deployment::EtcdFlags {
        add_etcd_operations(plan, rng);
    }
}

/// Replaces a fault by the one with which an operator of etcd achieves the same.
fn translate_for_etcd(fault: &mut Fault) {
    fault.what = match fault.what.clone() {
        FaultKind::Relocate { who } => FaultKind::UpdateMember { who },
        FaultKind::Wipe { who, directory } if directory.is_empty() => FaultKind::Replace { who },
        other => other,
    };
}

/// Adds changes of members, graceful restarts, and power losses during first starts.
fn add_etcd_operations(plan: &mut Plan, rng: &mut Rng) {
    for _ in 0..rng.between(2, 5) {
        let who = FaultTarget::Nodes(vec![NodeId(rng.between(1, plan.nodes))]);
        let what = match rng.below(8) {
            0 | 1 => FaultKind::Grow,
            2 => FaultKind::Shrink { who },
            3 | 4 => FaultKind::Replace { who },
            5 => FaultKind::UpdateMember { who },
            _ => FaultKind::Stop { who },
        };
        let ms = rng.between(1_000, plan.safety_ms);
        let until = Until::After {
            ms: log_uniform(rng, 100, 800),
        };
        plan.add_fault(Trigger::At { ms }, what, until);
    }
    for _ in 0..rng.below(3) {
        let node = NodeId(rng.between(1, plan.nodes + 1));
        plan.faults.push(cut_start(Some(node), 0, rng));
    }
}

/// Returns a crash at one of the next steps by which a data directory comes into being or is discarded.
pub(super) fn cut_start(node: Option<NodeId>, from_ms: u64, rng: &mut Rng) -> Fault {
    let events = [
        NodeEvent::Renamed,
        NodeEvent::Renamed,
        NodeEvent::DirSynced,
        NodeEvent::Syncing,
    ];
    let when = Trigger::Event {
        node,
        event: *rng.pick(&events),
        nth: log_uniform(rng, 1, 12),
        from_ms,
    };
    let who = FaultTarget::Struck;
    let what = match rng.chance(0.6) {
        true => FaultKind::PowerLoss { who },
        false => FaultKind::Crash { who },
    };
    Fault::new(when, what, Until::After { ms: 300 })
}

/// Adds a rival to some small clusters, whose members then stay the same.
fn add_rival(plan: &mut Plan, rng: &mut Rng) {
    if plan.nodes <= 2 && !plan.beyond && plan.upgrade_ms.is_none() && rng.chance(RIVAL) {
        plan.faults.retain(|fault| super::is_temporary(&fault.what));
        let ms = rng.between(1_000, plan.safety_ms / 2);
        plan.add_fault(Trigger::At { ms }, FaultKind::RivalCluster, Until::Healed);
    }
}
