//! The plan of a run with a mirror.

use serde::{Deserialize, Serialize};
use sisyphus::rng::Rng;

use crate::{
    draw::{Stream, draw, log_uniform},
    plan::check_ranges,
};

/// The seeds that have a plan.
const SHARE: Stream = Stream::new("mirror share");

/// The contents of plans.
const PLAN: Stream = Stream::new("mirror plan");

/// One in so many seeds has a plan.
const SEEDS_PER_PLAN: u64 = 25;

/// Everything that such a run does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MirrorPlan {
    /// The seed of the draws during the run.
    pub seed: u64,
    /// True if the servers take unlikely paths, and have drawn capacities and intervals.
    pub(super) is_unusual: bool,
    pub(super) source_nodes: u8,
    pub(super) source_shards: u32,
    pub(super) mirror_nodes: u8,
    /// The time at which the mirror's machines start, in milliseconds.
    pub(super) import_ms: u64,
    /// The time from then until the operator's turn, in milliseconds.
    pub(super) following_ms: u64,
    /// True if the operator promotes the mirror then.
    pub(super) promotes: bool,
    /// The moment at which another operator cancels that.
    pub(super) cancellation: Option<MirrorMoment>,
    pub(super) faults: Vec<MirrorFault>,
    /// The last act, unless the mirror has been promoted.
    pub(super) ending: MirrorEnding,
}

/// A moment of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MirrorMoment {
    pub after: PromotionStep,
    pub delay_ms: u64,
}

/// The steps from the start of a run to the end of a promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum PromotionStep {
    Start,
    /// The operator has given the command.
    Command,
    /// A node of the mirror holds writes.
    Hold,
    /// A node of the source is fenced.
    Fence,
    /// A node of the mirror is promoted.
    Promotion,
}

/// A fault of one machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MirrorFault {
    pub at: MirrorMoment,
    pub is_in_source: bool,
    /// The place of the machine in its cluster, counted round; `None` for the leader.
    pub machine: Option<usize>,
    pub kind: MirrorFaultKind,
    pub duration_ms: u64,
}

/// The things that happen to a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum MirrorFaultKind {
    Crash,
    PowerLoss,
    /// A power loss of its whole cluster.
    Blackout,
    Pause,
    /// It reaches no peer, but still the other cluster.
    CutFromPeers,
    /// It reaches no machine of the other cluster. Calls on their way arrive afterwards.
    CutFromOthers,
    StuckDisk,
    FailingDisk,
}

/// The last act of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum MirrorEnding {
    Promotion,
    /// The source is lost, and the mirror is promoted without it.
    Loss,
    /// While the mirror is down, the source returns to an earlier state, and takes other writes: fewer, or more.
    Rollback {
        overtakes: bool,
    },
    /// While the mirror is down, the source compacts revisions that it lacks.
    Compaction,
}

impl MirrorPlan {
    /// Returns the plan of a seed; `None` if it has none.
    pub fn draw(seed: u64) -> Option<MirrorPlan> {
        let has_plan = draw(seed, SHARE, 0).below(SEEDS_PER_PLAN) == 0;
        has_plan.then(|| MirrorPlan::draw_always(seed))
    }

    /// Returns the plan of any seed.
    pub fn draw_always(seed: u64) -> MirrorPlan {
        let rng = &mut draw(seed, PLAN, 0);
        let import_ms = rng.between(0, 2_000);
        let following_ms = rng.between(2_000, 5_000);
        let promotes = rng.chance(0.7);
        let mut faults = Vec::new();
        if rng.chance(0.85) {
            for _ in 0..rng.below(5) {
                let at = MirrorMoment {
                    after: PromotionStep::Start,
                    delay_ms: rng.between(import_ms, import_ms + following_ms),
                };
                faults.push(MirrorFault::draw(at, rng));
            }
            for _ in 0..u64::from(promotes) * rng.below(4) {
                faults.push(MirrorFault::draw(MirrorMoment::of_promotion(rng), rng));
            }
        }
        let rollback = MirrorEnding::Rollback {
            overtakes: rng.chance(0.7),
        };
        let endings = [
            MirrorEnding::Promotion,
            MirrorEnding::Loss,
            MirrorEnding::Compaction,
            rollback,
            rollback,
        ];
        MirrorPlan {
            seed,
            is_unusual: rng.chance(0.5),
            source_nodes: *rng.pick(&[1, 3]),
            source_shards: *rng.pick(&[1, 1, 2]),
            mirror_nodes: *rng.pick(&[1, 3, 3]),
            import_ms,
            following_ms,
            promotes,
            cancellation: (promotes && rng.chance(0.4)).then(|| MirrorMoment::of_promotion(rng)),
            faults,
            ending: *rng.pick(&endings),
        }
    }

    /// Checks that the plan can run. Errors: the field and its range.
    pub fn check(&self) -> Result<(), String> {
        let ranges = [
            ("source_nodes", 1..=7),
            ("mirror_nodes", 1..=7),
            ("source_shards", 1..=8),
        ];
        check_ranges(self, &ranges)
    }

    /// Returns true if nothing excuses a failed request.
    pub(super) fn is_calm(&self) -> bool {
        self.faults.is_empty() && !self.is_unusual
    }

    /// Returns the plans that are simpler in one respect.
    pub fn smaller(&self) -> Vec<MirrorPlan> {
        let edits: [fn(&mut MirrorPlan); 6] = [
            |plan| plan.is_unusual = false,
            |plan| plan.cancellation = None,
            |plan| plan.promotes = false,
            |plan| plan.source_shards = 1,
            |plan| plan.source_nodes = 1,
            |plan| plan.mirror_nodes = 1,
        ];
        let without = |at| {
            let mut plan = self.clone();
            plan.faults.remove(at);
            plan
        };
        let edited = edits.into_iter().map(|edit| {
            let mut plan = self.clone();
            edit(&mut plan);
            plan
        });
        let plans = (0..self.faults.len()).map(without).chain(edited);
        plans.filter(|plan| plan != self).collect()
    }
}

impl MirrorMoment {
    fn of_promotion(rng: &mut Rng) -> MirrorMoment {
        use PromotionStep::{Command, Fence, Hold, Promotion};
        MirrorMoment {
            after: *rng.pick(&[Command, Hold, Hold, Fence, Fence, Fence, Promotion]),
            delay_ms: log_uniform(rng, 1, 200) - 1,
        }
    }
}

impl MirrorFault {
    fn draw(at: MirrorMoment, rng: &mut Rng) -> MirrorFault {
        use MirrorFaultKind::{
            Blackout, Crash, CutFromOthers, CutFromPeers, FailingDisk, Pause, PowerLoss, StuckDisk,
        };
        let kinds = [
            Crash,
            PowerLoss,
            Blackout,
            Pause,
            CutFromPeers,
            CutFromOthers,
            StuckDisk,
            FailingDisk,
        ];
        MirrorFault {
            at,
            is_in_source: rng.chance(0.35),
            machine: rng.chance(0.3).then(|| rng.below(3) as usize),
            kind: *rng.pick(&kinds),
            duration_ms: log_uniform(rng, 50, 3_000),
        }
    }
}
