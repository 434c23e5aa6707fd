//! The generation of clusters with a learner that stays, and of those that begin with the previous cluster version.

use sisyphus::rng::Rng;

use super::Feature;
use crate::plan::{Deployment, FaultKind, Plan, Trigger, Until};

/// The share of runs with the previous version, among those that can have it.
const PREVIOUS_VERSION: f64 = 0.15;

/// The share of those whose operator upgrades the nodes.
const UPGRADED: f64 = 0.7;

/// The time that an upgrade may take for each restart, also after the faults, in milliseconds.
const RESTART_MS: u64 = 3_000;

/// The share of runs with a learner, among those with one voter and among the others.
const LEARNER_OF_ONE: f64 = 0.4;
const LEARNER: f64 = 0.06;

/// Gives the previous version to its share of the plans, and an upgrade to most of them.
pub(super) fn choose_version(plan: &mut Plan, rng: &mut Rng) {
    let is_possible = plan.deployment.chart().is_none() && plan.upgrade_ms.is_none();
    plan.previous_version =
        is_possible && rng.chance(PREVIOUS_VERSION) && Feature::Upgrades.is_enabled();
    if plan.previous_version && rng.chance(UPGRADED) {
        let (ms, returns) = (rng.below(plan.safety_ms / 2), rng.below(plan.nodes));
        plan.add_fault(
            Trigger::At { ms },
            FaultKind::Upgrade { returns },
            Until::Healed,
        );
        plan.liveness_ms += (2 * returns + plan.nodes) * RESTART_MS;
    }
}

/// Adds a learner to its share of the plans.
pub(super) fn add_learner(plan: &mut Plan, rng: &mut Rng) {
    let share = if plan.nodes == 1 {
        LEARNER_OF_ONE
    } else {
        LEARNER
    };
    if plan.deployment == Deployment::Listed && rng.chance(share) && Feature::Learners.is_enabled()
    {
        let ms = rng.below(plan.safety_ms / 2);
        plan.add_fault(Trigger::At { ms }, FaultKind::Learner, Until::Healed);
    }
}
