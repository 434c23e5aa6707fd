//! The generation of the faults that strike after the fault phase: a minority that stays away, and the outages of a settled cluster.

use serde::Deserialize;
use sisyphus::types::NodeId;

use crate::{
    draw::{Stream, draw},
    plan::{Cut, DiskModel, Fault, FaultKind, FaultTarget, Plan, Trigger, Until},
};

/// The choice of the minority and of its fault.
const LEFT_OUT: Stream = Stream::new("left out");

/// The choice of the node or the shard of an outage.
const OUTAGE: Stream = Stream::new("struck by an outage");

/// The number of election timeouts for a start, an election and a write on disks that are as slow as one.
const SLOW_ELECTION_TIMEOUTS: u64 = 600;

/// The part of a cluster that fails, under its name in plans of version 1.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::plan) enum OutageKind {
    Link,
    Shard,
    #[serde(alias = "before-removal")]
    Node,
    Space,
    SystemGroup,
    Clone,
    DividedFounders,
    SlowDisks,
}

/// Keeps a minority down, cut off, deaf or mute, in half of the plans.
pub(in crate::plan) fn add_minority(plan: &mut Plan) {
    let mut rng = draw(plan.seed, LEFT_OUT, 0);
    let most = (plan.nodes - 1) / 2;
    if !rng.chance(0.5) || most == 0 {
        return;
    }
    // A founder that has never started stays away.
    let is_absent = |it: &&mut Fault| {
        it.when == Trigger::At { ms: 0 }
            && it.until == Until::Healed
            && matches!(it.what, FaultKind::Crash { .. })
    };
    if let Some(fault) = plan.faults.iter_mut().find(is_absent) {
        fault.until = Until::Never;
        return;
    }
    let mut others = Vec::from_iter(plan.node_ids());
    let nodes = (0..rng.between(1, most))
        .map(|_| others.swap_remove(rng.below(others.len() as u64) as usize));
    let side = FaultTarget::Nodes(nodes.collect());
    let partition = |cut| FaultKind::Partition { cut };
    let what = match rng.below(4) {
        0 => FaultKind::Crash { who: side },
        1 => partition(Cut::Split { side }),
        2 => partition(Cut::Deaf { side }),
        _ => partition(Cut::Mute { side }),
    };
    plan.add_fault(Trigger::Healing, what, Until::Never);
}

/// Adds the fault of an outage.
pub(in crate::plan) fn add(plan: &mut Plan, kind: OutageKind) {
    let mut rng = draw(plan.seed, OUTAGE, 0);
    let who = FaultTarget::Nodes(vec![NodeId(rng.between(1, plan.nodes))]);
    let data_shard = rng.between(1, plan.shards.into()) as u32;
    let partition = |cut| FaultKind::Partition { cut };
    let (what, shard) = match kind {
        OutageKind::Link if rng.chance(0.5) => (partition(Cut::Single { side: who }), 0),
        OutageKind::Link => (partition(Cut::OneWay { side: who }), 0),
        OutageKind::Shard => (
            FaultKind::ShardCut {
                who: FaultTarget::All,
            },
            data_shard,
        ),
        OutageKind::SystemGroup => (
            FaultKind::ShardCut {
                who: FaultTarget::All,
            },
            0,
        ),
        OutageKind::Node => (FaultKind::Crash { who }, 0),
        OutageKind::Space => (
            FaultKind::Crowd {
                who: FaultTarget::Majority,
            },
            data_shard,
        ),
        OutageKind::Clone => (FaultKind::Clone { who }, 0),
        OutageKind::SlowDisks => {
            let sync_us = rng.between(500, 2_000) * plan.election_ms();
            let disk = DiskModel {
                sync_us_min: sync_us,
                sync_us_max: sync_us,
                ..plan.disk
            };
            let who = FaultTarget::All;
            plan.liveness_ms += SLOW_ELECTION_TIMEOUTS * plan.election_ms();
            (FaultKind::Disks { who, disk }, 0)
        }
        OutageKind::DividedFounders => {
            return plan.add_fault(
                Trigger::At { ms: 0 },
                FaultKind::DividedFounders,
                Until::Healed,
            );
        }
    };
    plan.faults.push(Fault {
        shard,
        ..Fault::new(Trigger::Settled, what, Until::Never)
    });
}
