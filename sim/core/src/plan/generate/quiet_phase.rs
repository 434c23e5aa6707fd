//! The generation of what happens to the healed cluster: an outage, idle hours, and a finale.

use sisyphus::rng::Rng;

use super::{Feature, outages::OutageKind};
use crate::{
    draw::log_uniform,
    plan::{Deployment, FaultKind, LogRot, Plan, ROT_WRITES_MAX, Trigger, Until},
};

/// The share of runs with each kind of outage, among those that can have it.
const OUTAGE: f64 = 0.15;

/// The share of the other runs with shards and spare nodes in which one stays dead.
const DEAD_NODE: f64 = 0.5;

/// The share of those with more shards than nodes, so that several rebuilds have the same target.
const MANY_REBUILDS: f64 = 0.4;

/// The share of runs with idle hours.
const IDLE: f64 = 0.08;

/// The share of runs with a damaged log in the end, and with diverged replicas, among those that can have them.
const ROT: f64 = 0.05;
const DIVERGENCE: f64 = 0.04;

/// The share of sharded clusters whose groups come to disagree in the end.
const DISAGREEMENT: f64 = 0.15;

/// The share of the other runs with shards that end with the loss of one.
const LOST_SHARD: f64 = 0.15;

/// The share of the remaining runs with four nodes and shards in which one shard lacks space.
const SCARCE_SPACE: f64 = 0.4;

/// The share of the sharded runs without another outage in which the system group has no majority.
const LOST_SYSTEM_GROUP: f64 = 0.1;

/// The share of the remaining runs with three nodes in which one dies just before the removal of another one.
const HASTY_REMOVAL: f64 = 0.06;

/// The share of the remaining runs with a clone that nobody stops.
const LASTING_CLONE: f64 = 0.04;

/// The share of the remaining runs in which two clusters of one name are founded.
const DIVIDED_FOUNDERS: f64 = 0.03;

/// The share of the remaining runs in which all disks become slow.
const SLOW_DISKS: f64 = 0.05;

/// The share of StatefulSets that lose most of their volumes in the end.
const LOST_VOLUMES: f64 = 0.7;

/// Gives idle hours to their share of the plans. Returns the outage, which is added after all other faults.
pub(super) fn choose(plan: &mut Plan, rng: &mut Rng) -> Option<OutageKind> {
    let cuts_link = rng.chance(OUTAGE) && plan.nodes >= 3;
    let loses_shard = rng.chance(OUTAGE) && plan.nodes >= 2 && plan.shards >= 3;
    let has_peers = plan.nodes >= 2 && plan.deployment == Deployment::Listed;
    let outage = match (cuts_link, loses_shard) {
        (true, _) => Some(OutageKind::Link),
        (_, true) => Some(OutageKind::Shard),
        // A rebuild needs a node without the shard.
        _ if plan.nodes >= 4 && plan.shards > 1 && rng.chance(DEAD_NODE) => {
            if rng.chance(MANY_REBUILDS) {
                plan.shards = plan.shards.max(plan.nodes as u32 + 2);
            }
            Some(OutageKind::Node)
        }
        _ if plan.nodes >= 4 && plan.shards > 1 && rng.chance(SCARCE_SPACE) => {
            Some(OutageKind::Space)
        }
        _ if plan.nodes >= 2 && plan.shards > 1 && rng.chance(LOST_SYSTEM_GROUP) => {
            Some(OutageKind::SystemGroup)
        }
        _ if plan.nodes == 3 && rng.chance(HASTY_REMOVAL) => Some(OutageKind::Node),
        _ if has_peers && rng.chance(LASTING_CLONE) => {
            Feature::Clones.is_enabled().then_some(OutageKind::Clone)
        }
        _ if has_peers && rng.chance(DIVIDED_FOUNDERS) => Feature::ForeignClusters
            .is_enabled()
            .then_some(OutageKind::DividedFounders),
        _ if plan.nodes >= 2 && rng.chance(SLOW_DISKS) => Some(OutageKind::SlowDisks),
        _ => None,
    };

    if rng.chance(IDLE) && Feature::IdleHours.is_enabled() {
        plan.idle_hours = log_uniform(rng, 2, 72);
    }
    outage.filter(|_| Feature::Outages.is_enabled())
}

/// Adds a fault of the audited cluster to a share of the plans.
pub(super) fn add_finale(plan: &mut Plan, rng: &mut Rng) {
    if let Some(what) = finale(plan, rng).filter(|_| Feature::Finales.is_enabled()) {
        plan.add_fault(Trigger::Audited, what, Until::Never);
    }
}

fn finale(plan: &Plan, rng: &mut Rng) -> Option<FaultKind> {
    if plan.deployment.chart().is_some() {
        return rng.chance(LOST_VOLUMES).then_some(FaultKind::LostVolumes);
    }
    // The tools of an operator know no newer cluster version.
    if plan.beyond || plan.upgrade_ms.is_some() {
        return None;
    }
    // The other finales need a disk that has all keys.
    if plan.shards > 1 {
        return match plan.nodes >= 3 && rng.chance(DISAGREEMENT) {
            true => Some(FaultKind::Disagreement),
            false => rng.chance(LOST_SHARD).then_some(FaultKind::LostShard),
        };
    }
    match rng.chance(ROT) {
        true => Some(FaultKind::Rot(log_rot(rng))),
        false => (plan.nodes > 1 && rng.chance(DIVERGENCE)).then_some(FaultKind::Divergence),
    }
}

fn log_rot(rng: &mut Rng) -> LogRot {
    let writes = rng.between(1, ROT_WRITES_MAX);
    let is_last = rng.chance(0.5);
    LogRot {
        writes,
        pause_ms: log_uniform(rng, 1, 200),
        stops_cleanly: rng.chance(0.5),
        later_writes: if is_last { 0 } else { rng.below(writes) },
        loses_block: rng.chance(0.5),
        strikes_all: rng.chance(0.4),
        cut_starts: rng.below(4),
    }
}
