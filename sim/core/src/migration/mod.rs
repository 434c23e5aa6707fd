//! A side run with data from elsewhere: the migration of a directory of release 0.1, or the adoption of one that etcd's restore
//! has written.
//!
//! MIGR: both convert files on a disk that fails and loses power, and can be repeated until they succeed ([`attempt`]). The
//! source stays, and the result has the known contents or does not open. Its nodes then form a [`cluster`], which must keep
//! further writes through a power loss of all machines.
//!
//! * [`format1`] with [`samples`], which release 0.1 wrote.
//! * [`adoption`] with [`restored_files`], which are written from the seed.

mod adoption;
mod attempt;
mod cluster;
mod format1;
mod restored_files;
mod samples;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sisyphus::{config::Limits, rng::Rng};

use self::{adoption::AdoptionPlan, attempt::ConversionAttempt, format1::Format1Plan};
use crate::{
    disk::Drive,
    draw::{Stream, draw},
    oracle::Violation,
    rare, runtime,
    trace::SideTrace,
};

/// The seeds that have a plan.
const SHARE: Stream = Stream::new("migration share");

/// The contents of plans.
const PLAN: Stream = Stream::new("migration plan");

/// The draws during a run.
const RUN: Stream = Stream::new("migration");

/// One in so many seeds has a plan.
const SEEDS_PER_PLAN: u64 = 25;

/// Everything that such a run does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MigrationPlan {
    /// The seed of the draws during the run.
    pub seed: u64,
    /// True if the servers take unlikely paths, and have drawn capacities and intervals.
    is_unusual: bool,
    scenario: MigrationSource,
}

/// The kind of the converted directories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum MigrationSource {
    /// Directories of release 0.1.
    Migration(Format1Plan),
    /// Directories of etcd's restore.
    Adoption(AdoptionPlan),
}

impl MigrationPlan {
    /// Returns the plan of a seed; `None` if it has none.
    pub fn draw(seed: u64) -> Option<MigrationPlan> {
        let has_plan = draw(seed, SHARE, 0).below(SEEDS_PER_PLAN) == 0;
        has_plan.then(|| MigrationPlan::draw_always(seed))
    }

    /// Returns the plan of any seed.
    pub fn draw_always(seed: u64) -> MigrationPlan {
        let rng = &mut draw(seed, PLAN, 0);
        MigrationPlan {
            seed,
            is_unusual: rng.chance(0.5),
            scenario: match rng.chance(0.5) {
                true => MigrationSource::Migration(Format1Plan::draw(rng)),
                false => MigrationSource::Adoption(AdoptionPlan::draw(rng)),
            },
        }
    }

    /// Returns the name of its scenario.
    pub fn scenario(&self) -> &'static str {
        match self.scenario {
            MigrationSource::Migration(_) => "migration",
            MigrationSource::Adoption(_) => "adoption",
        }
    }

    /// Returns the plans with one attempt less, and the one with the usual behaviour of servers.
    pub fn smaller(&self) -> Vec<MigrationPlan> {
        let without = |at| {
            let mut plan = self.clone();
            let attempts: &mut Vec<ConversionAttempt> = match &mut plan.scenario {
                MigrationSource::Migration(plan) => &mut plan.attempts,
                MigrationSource::Adoption(plan) => &mut plan.attempts,
            };
            (at < attempts.len()).then(|| attempts.remove(at))?;
            Some(plan)
        };
        let usual = self.is_unusual.then(|| MigrationPlan {
            is_unusual: false,
            ..self.clone()
        });
        (0..).map_while(without).chain(usual).collect()
    }

    /// Runs the plan on a runtime of its own. The thread must be fresh. Returns the violation.
    pub fn run(&self, trace: &SideTrace) -> Option<Violation> {
        let runtime = runtime::new(self.seed, madsim::Config::default());
        let rare_seed = self.is_unusual.then_some(self.seed);
        rare::begin(rare_seed, rare_seed);
        rare::draw_bounds(rare_seed);
        let rng: &mut Rng = &mut draw(self.seed, RUN, 0);
        let result = runtime.block_on(async {
            let result = match &self.scenario {
                MigrationSource::Migration(plan) => Box::pin(plan.run(rng, trace)).await,
                MigrationSource::Adoption(plan) => Box::pin(plan.run(rng, trace)).await,
            };
            // The tasks of the last process are dropped meanwhile.
            tokio::time::sleep(std::time::Duration::from_millis(2)).await;
            result
        });
        result.err().map(|what| Violation::new("MIGR", what))
    }
}

/// Returns the limits of all nodes. Ticks are long, because they are most of the cost of a run.
fn limits() -> Limits {
    Limits {
        tick_ms: 100,
        election_ticks: 5,
        cache_bytes: 64 << 10,
        ..Limits::test_min()
    }
}

/// Creates files on a drive without faults and without a process, durably.
async fn write_files<'a>(drive: &Drive, files: impl IntoIterator<Item = (&'a str, &'a Bytes)>) {
    let disk = drive.boot();
    for (path, content) in files {
        let written = async {
            let dirs = path.match_indices('/').map(|(at, _)| &path[..at]);
            for dir in dirs.clone() {
                disk.create_dir(dir).await?;
            }
            let file = disk.create(path).await?;
            file.append(content).await?;
            file.sync().await?;
            for dir in dirs {
                disk.sync_dir(dir).await?;
            }
            disk.sync_dir("").await
        };
        written.await.expect("the drive works");
    }
}
