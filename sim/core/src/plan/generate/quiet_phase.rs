//! The generation of what happens to the healed cluster: an outage, and idle hours.

use sisyphus::rng::Rng;

use super::Feature;
use crate::{
    draw::log_uniform,
    plan::{PartialOutage, Plan},
};

/// The share of runs with each kind of outage, among those that can have it.
const OUTAGE: f64 = 0.15;

/// The share of runs with idle hours.
const IDLE: f64 = 0.08;

/// Gives an outage and idle hours to their shares of the plans.
pub(super) fn choose(plan: &mut Plan, rng: &mut Rng) {
    let cuts_link = rng.chance(OUTAGE) && plan.nodes >= 3;
    let loses_shard = rng.chance(OUTAGE) && plan.nodes >= 2 && plan.shards >= 3;
    if cuts_link && (plan.shards == 1 || Feature::ShardLinks.is_enabled()) {
        plan.outage = Some(PartialOutage::Link);
    } else if loses_shard && Feature::LostShards.is_enabled() {
        plan.outage = Some(PartialOutage::Shard);
    }
    if rng.chance(IDLE) && Feature::IdleHours.is_enabled() {
        plan.idle_hours = log_uniform(rng, 2, 72);
    }
}
