//! The steps of a run with several groups.

use serde::{Deserialize, Serialize};
use sisyphus::rng::Rng;

use super::NODES;
use crate::{
    deployment::{
        plan::TimedStep,
        site::{DiskCut, MachineFault},
    },
    draw::log_uniform,
    plan::check_ranges,
};

/// The ids of data shards: the first ones, and the last that is possible.
const SHARDS: [u32; 4] = [1, 2, 3, 64];

/// A run with several groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::deployment) struct GroupsPlan {
    pub steps: Vec<TimedStep<GroupStep>>,
}

/// A step. A group is founded by the first one that writes to it or leaves it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(in crate::deployment) enum GroupStep {
    /// The client of a group makes so many further writes, beside the next steps.
    Write { shard: u32, writes: u64 },
    /// A replica is removed, and starts again after `away_ms`. Its machine may crash meanwhile.
    Leave {
        machine: usize,
        shard: u32,
        away_ms: u64,
        cut: Option<DiskCut>,
    },
    /// A table of a replica on the first machine is damaged.
    Damage { shard: u32 },
    /// A machine fails.
    Fault(MachineFault),
}

impl GroupsPlan {
    /// Draws a plan.
    pub fn draw(rng: &mut Rng) -> GroupsPlan {
        let shards = &SHARDS[rng.below(SHARDS.len() as u64) as usize..];
        let steps = (0..rng.between(4, 14)).map(|_| {
            let step = GroupStep::draw(rng, shards);
            match rng.chance(0.5) {
                true => TimedStep::next(step),
                false => TimedStep::later(rng, step),
            }
        });
        GroupsPlan {
            steps: steps.collect(),
        }
    }

    /// Checks that the plan names only machines and shards that can exist. Errors: the field and its range.
    pub fn check(&self) -> Result<(), String> {
        let ranges = [
            ("machine", 0..=NODES as u64 - 1),
            ("shard", 1..=64),
            ("writes", 0..=1_000),
            ("away_ms", 0..=60_000),
        ];
        check_ranges(self, &ranges)
    }
}

impl GroupStep {
    fn draw(rng: &mut Rng, shards: &[u32]) -> GroupStep {
        let shard = *rng.pick(shards);
        match rng.below(12) {
            0..5 => GroupStep::Write {
                shard,
                writes: log_uniform(rng, 1, 150),
            },
            5..9 => GroupStep::Leave {
                machine: rng.below(NODES as u64) as usize,
                shard,
                away_ms: match rng.chance(0.4) {
                    true => 0,
                    false => log_uniform(rng, 200, 5_000),
                },
                cut: rng.chance(0.4).then(|| DiskCut::draw(rng, 60)),
            },
            9 => GroupStep::Damage { shard },
            _ => GroupStep::Fault(MachineFault::draw(rng, NODES)),
        }
    }
}
