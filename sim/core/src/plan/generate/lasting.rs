//! The generation of faults that never end: the loss of a zone, and faults that kill no process. A minority has them while the others must serve.

use sisyphus::{rng::Rng, types::NodeId};

use super::{Feature, effects::full_disk};
use crate::{
    draw::log_uniform,
    plan::{
        Cut, Deployment, Direction, DiskModel, Fault, FaultKind, FaultTarget, LinkModel, Plan,
        Trigger, Until,
    },
};

/// The share of runs with such a fault, among those with faults and at least three nodes.
const LASTING: f64 = 0.3;

/// The share of those with shards in which the disk of a leader hangs while its group has nothing to write.
const IDLE_HANG: f64 = 0.2;

/// The share of runs with each of two faults that need a certain state of the other nodes.
const STAGED: f64 = 0.025;

/// The number of requests in a row for which a cluster with a slow node gets more time.
const SLOW_REQUESTS: u64 = 10;

/// The number of election timeouts in which leaders find that their links lose large frames, also if two such nodes lead in turn.
const LINK_CHECK_TIMEOUTS: u64 = 500;

/// The number of election timeouts in which a leader finds that its disk hangs, and has tried all successors.
const HANG_TIMEOUTS: u64 = 60;

/// Adds such faults to their shares of the plans.
pub(super) fn add_faults(plan: &mut Plan, rng: &mut Rng) {
    if plan.nodes < 3
        || plan.beyond
        || plan.faults.is_empty()
        || !Feature::LastingFaults.is_enabled()
    {
        return;
    }
    if rng.chance(LASTING) {
        add_fault(plan, rng);
    } else if plan.deployment == Deployment::Listed && rng.chance(2.0 * STAGED / (1.0 - LASTING)) {
        if rng.chance(0.5) {
            strand_last_entries(plan, rng);
        } else {
            narrow_leader_beside_lagger(plan, rng);
        }
    }
    if plan.shards > 1 && rng.chance(IDLE_HANG) {
        let what = FaultKind::Stuck {
            who: FaultTarget::Leader,
            syncs_only: rng.chance(0.5),
        };
        let shard = rng.between(0, plan.shards.into()) as u32;
        add_lasting(plan, Trigger::Settled, shard, what);
    }
}

/// Has a leader store entries while all others are down. Its disk then takes no more, so it cannot win their election.
fn strand_last_entries(plan: &mut Plan, rng: &mut Rng) {
    let holder = NodeId(rng.between(1, plan.nodes));
    let who = FaultTarget::Nodes(vec![holder]);
    let others = FaultTarget::Nodes(plan.node_ids().filter(|it| *it != holder).collect());
    let election_ms = plan.election_ms();
    let down_ms = plan.safety_ms.saturating_sub(election_ms + 1);
    let at = |ms| Trigger::At { ms };
    let lead = FaultKind::Lead { who: who.clone() };
    plan.add_fault(at(down_ms.saturating_sub(election_ms)), lead, Until::Healed);
    plan.add_fault(at(down_ms), FaultKind::Crash { who: others }, Until::Healed);
    let what = if rng.chance(0.5) {
        full_disk(who, 1)
    } else {
        let syncs_only = rng.chance(0.5);
        FaultKind::Stuck { who, syncs_only }
    };
    plan.add_fault(at(down_ms + election_ms / 2), what, Until::Never);
    // Here a full disk needs as much time as one that hangs.
    plan.liveness_ms += HANG_TIMEOUTS * election_ms;
}

/// Lets the links of the leader lose large frames just when a follower returns. Short entries are still committed.
fn narrow_leader_beside_lagger(plan: &mut Plan, rng: &mut Rng) {
    if plan.previous_version {
        return;
    }
    let who = FaultTarget::Nodes(vec![NodeId(rng.between(1, plan.nodes))]);
    let ms = rng.between(plan.safety_ms / 2, plan.safety_ms);
    plan.add_fault(Trigger::At { ms }, FaultKind::Crash { who }, Until::Healed);
    let what = FaultKind::Links {
        who: FaultTarget::Leader,
        link: LinkModel {
            frame_bytes_max: Some(log_uniform(rng, 400, 1_400) as usize),
            ..plan.link
        },
        way: Direction::Both,
    };
    add_lasting(plan, Trigger::Healing, 0, what);
}

/// Adds one that begins among the other faults.
fn add_fault(plan: &mut Plan, rng: &mut Rng) {
    let who = match rng.below(4) {
        0 => FaultTarget::Nodes(vec![NodeId(rng.between(1, plan.nodes))]),
        1 | 2 if plan.zones > 0 => FaultTarget::Zone(rng.between(1, plan.zones)),
        1 if plan.nodes >= 5 => FaultTarget::LeaderAnd(1),
        _ => FaultTarget::Leader,
    };
    let what = match who {
        FaultTarget::Zone(_) if rng.chance(0.4) => FaultKind::PowerLoss { who },
        FaultTarget::Zone(_) if rng.chance(0.5) => FaultKind::Partition {
            cut: Cut::Split { side: who },
        },
        _ => kind(plan, who, rng),
    };
    if !plan.deployment.permits(&what) {
        return;
    }
    let ms = rng.between(plan.safety_ms / 2, plan.safety_ms);
    let shard = rng.below(plan.shards.into()) as u32;
    add_lasting(plan, Trigger::At { ms }, shard, what);
    plan.liveness_ms += SLOW_REQUESTS * plan.delay_ms();
}

/// Adds a fault that never ends, and the time in which the cluster detects it.
fn add_lasting(plan: &mut Plan, when: Trigger, shard: u32, what: FaultKind) {
    let detection_timeouts = match &what {
        FaultKind::Links { link, .. } if link.frame_bytes_max.is_some() => LINK_CHECK_TIMEOUTS,
        FaultKind::Stuck { .. } => HANG_TIMEOUTS,
        _ => 0,
    };
    plan.liveness_ms += detection_timeouts * plan.election_ms();
    plan.faults.push(Fault {
        shard,
        ..Fault::new(when, what, Until::Never)
    });
}

fn kind(plan: &Plan, who: FaultTarget, rng: &mut Rng) -> FaultKind {
    let way = *rng.pick(&[Direction::Both, Direction::In, Direction::Out]);
    let slow_ms = log_uniform(rng, 10, 2 * plan.election_ms());
    match rng.below(6) {
        // Leaders of the previous version do not check their links.
        0 if !plan.previous_version => {
            let link = LinkModel {
                frame_bytes_max: Some(log_uniform(rng, 64, 2_048) as usize),
                ..plan.link
            };
            FaultKind::Links { who, link, way }
        }
        0 | 1 => {
            let link = LinkModel {
                delay_us_min: slow_ms * 900,
                delay_us_max: slow_ms * 1_000,
                ..plan.link
            };
            FaultKind::Links { who, link, way }
        }
        2 => {
            let disk = DiskModel {
                sync_us_min: slow_ms * 500,
                sync_us_max: slow_ms * 1_000,
                ..plan.disk
            };
            FaultKind::Disks { who, disk }
        }
        3 => FaultKind::Pause {
            who,
            slice_ms: slow_ms,
        },
        4 => FaultKind::Stuck {
            who,
            syncs_only: rng.chance(0.5),
        },
        _ => full_disk(who, log_uniform(rng, 1, 16 << 10)),
    }
}
