//! The steps of a run with a split.

use serde::{Deserialize, Serialize};
use sisyphus::rng::Rng;

use crate::{
    deployment::{
        plan::TimedStep,
        site::{Impairment, MachineFault},
    },
    draw::log_uniform,
    plan::{Corruption, check_ranges},
};

/// A run with a split. If no step makes it, it follows the last one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::deployment) struct ShardsPlan {
    /// The number of nodes at the beginning.
    pub founders: usize,
    /// The number of shards after the split.
    pub shards: u32,
    pub steps: Vec<TimedStep<ShardStep>>,
}

/// A step. One that is impossible by then is skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(in crate::deployment) enum ShardStep {
    /// Each client makes so many further requests, beside the next steps.
    Work(u64),
    /// The split begins.
    Split,
    /// A node begins it when it stores so many bytes, unless it ends before.
    SplitAt(u64),
    /// It is cancelled.
    Cancel,
    /// A node on the next machine joins.
    Add,
    /// A node on the next machine takes the place of another.
    Replace { machine: usize },
    /// A node leaves.
    Remove { machine: usize },
    /// A replica moves from the node of one machine to that of another. Both count among those that qualify, in a circle.
    Move { shard: u32, from: usize, to: usize },
    /// A shard is left to the balancing again.
    Unpin { shard: u32 },
    /// A node is drained, or that ends.
    Drain { machine: usize, is_drained: bool },
    /// The shards get so many replicas.
    Replicas(u32),
    /// A machine fails.
    Fault(MachineFault),
    /// A machine is impaired for `ms`.
    Impair {
        machine: usize,
        what: Impairment,
        ms: u64,
    },
    /// A process is stopped by its signal, and started again.
    Restart { machine: usize },
    /// A machine is lost with its disk, and its node is replaced.
    Lose { machine: usize },
    /// The nodes without a replica of a shard miss the replies of its leader, which then crashes.
    LoseReplies { shard: u32 },
    /// A user tries to write keys that it may not.
    Trespass,
    /// The frames of one group are lost for `ms`: those of one machine, or all.
    Mute {
        shard: u32,
        machine: Option<usize>,
        ms: u64,
    },
    /// A node misses the entries of the system group, while its shards go on and are compacted. It is then read.
    Lag { machine: usize },
    /// The links between peers begin or cease to lose, repeat and delay frames.
    Lossy(bool),
    /// A table of a group on the first machine is damaged.
    Damage { shard: u32 },
    /// A file on the first machine whose path begins like this is damaged. If the node then refuses to serve, it is replaced.
    DamageFile { how: Corruption, prefix: String },
}

impl ShardStep {
    /// Draws one of the steps that harm a machine in other ways than by a crash or an isolation.
    fn draw_harm(rng: &mut Rng, machine: usize, shards: u32, changes_members: bool) -> ShardStep {
        let shard = rng.between(1, shards.into()) as u32;
        match (rng.below(16), changes_members) {
            (0, _) => ShardStep::Restart { machine },
            (1, _) => ShardStep::LoseReplies { shard },
            (2, _) => ShardStep::Trespass,
            // Not in the same run: the two may destroy a majority of the copies.
            (3..6, true) => ShardStep::Lose { machine },
            (3 | 4, false) => ShardStep::DamageFile {
                how: *rng.pick(&[Corruption::Flip, Corruption::Garbage]),
                prefix: rng
                    .pick(&["log/", "shard-", &format!("shard-{shard}/m")])
                    .to_string(),
            },
            _ => ShardStep::Impair {
                machine,
                what: Impairment::draw(rng),
                ms: log_uniform(rng, 300, 8_000),
            },
        }
    }
}

impl ShardsPlan {
    /// Draws a plan.
    pub fn draw(rng: &mut Rng) -> ShardsPlan {
        let (shards, changes_members) = (*rng.pick(&[2, 2, 3, 4, 7]), rng.chance(0.3));
        let founders = match changes_members {
            true => rng.between(1, 4) as usize,
            false => *rng.pick(&[3, 4, 4, 4, 5]),
        };
        let (mut steps, harm) = (Vec::new(), *rng.pick(&[0.1, 0.3, 0.6]));
        for _ in 0..rng.between(3, 10) {
            steps.push(TimedStep::next(ShardStep::Work(log_uniform(rng, 2, 40))));
            let machines = founders + usize::from(changes_members);
            let machine = rng.below(machines as u64) as usize;
            let what = match (
                rng.below(if founders > 3 { 16 } else { 12 }),
                changes_members,
            ) {
                _ if rng.chance(harm) => {
                    ShardStep::draw_harm(rng, machine, shards, changes_members)
                }
                (0..2, true) => ShardStep::Add,
                (2..4, true) => ShardStep::Remove { machine },
                (4..6, true) => ShardStep::Replace { machine },
                (0, false) => ShardStep::Damage {
                    shard: rng.below(u64::from(shards) + 1) as u32,
                },
                (6 | 7, _) => ShardStep::Lossy(rng.chance(0.7)),
                (12 | 13, _) => ShardStep::Move {
                    shard: rng.between(1, shards.into()) as u32,
                    from: machine,
                    to: rng.below(2) as usize,
                },
                (15, _) if rng.chance(0.4) => ShardStep::Replicas(*rng.pick(&[3, 5, 5])),
                (14 | 15, _) => ShardStep::Drain {
                    machine,
                    is_drained: rng.chance(0.8),
                },
                (10, _) => ShardStep::Lag { machine },
                (8 | 9, _) => ShardStep::Mute {
                    shard: rng.below(u64::from(shards) + 1) as u32,
                    machine: rng.chance(0.75).then_some(machine),
                    ms: log_uniform(rng, 300, 8_000),
                },
                _ => ShardStep::Fault(MachineFault::draw(rng, machines)),
            };
            steps.push(TimedStep {
                after_ms: rng.below(600),
                what,
            });
        }
        let moved = steps.iter().rev().find_map(|step| match step.what {
            ShardStep::Move { shard, .. } => Some(shard),
            _ => None,
        });
        let unpin = moved.filter(|_| rng.chance(0.5));
        steps.extend(unpin.map(|shard| TimedStep::next(ShardStep::Unpin { shard })));
        let place = log_uniform(rng, 1, steps.len() as u64) as usize - 1;
        let split = match rng.chance(0.1) {
            true => ShardStep::SplitAt(log_uniform(rng, 100, 10_000)),
            false => ShardStep::Split,
        };
        steps.insert(place, TimedStep::next(split));
        if rng.chance(0.1) {
            let again = [ShardStep::Cancel, ShardStep::Split].map(TimedStep::next);
            steps.splice(place + 1..place + 1, again);
        }
        ShardsPlan {
            founders,
            shards,
            steps,
        }
    }

    /// Returns the most time by which the clocks of all machines together can get ahead, in milliseconds.
    pub fn clock_gain_ms(&self) -> u64 {
        let gains = self.steps.iter().map(|step| match step.what {
            ShardStep::Impair { what, ms, .. } => what.clock_gain_ms(ms),
            _ => 0,
        });
        gains.sum()
    }

    /// Checks that the plan can run. Errors: the field and its range.
    pub fn check(&self) -> Result<(), String> {
        check_ranges(self, &[("shards", 2..=64), ("work", 0..=1_000)])
    }
}
