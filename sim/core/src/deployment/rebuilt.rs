//! A node that rebuilds its state from the whole log, after a founder has left. The old entries must have the outcomes that they
//! had under the members of their time. Nor may it matter whether configurations still list that founder.

use std::{ops::Range, sync::Arc};

use serde::{Deserialize, Serialize};
use sisyphus::{cluster::AdminCommand, config::Limits, env::DiskResult, rng::Rng, types::NodeId};

use super::{
    plan::TimedStep,
    site::{
        MACHINES, MachineFault, ProcessExit, ServerLaunch, ServiceManager, Site, Supervisor, audit,
        launch, start_writer,
    },
};
use crate::{disk::Drive, draw::log_uniform, oracle::OracleResult, plan::check_ranges};

/// The fewest founders. Two must remain beside the rebuilt node, which does not vote.
const FOUNDERS_MIN: u64 = 4;

/// A run with a rebuilt node. The first machine is removed, and the second one rebuilt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RebuiltPlan {
    /// The number of initial members.
    founders: usize,
    /// The time for which a bare majority of them runs at first, in milliseconds.
    lead_ms: u64,
    /// True if all nodes restart for the rebuild, every second one with today's members in its configuration.
    edits_lists: bool,
    /// The faults while the node is rebuilt.
    pub steps: Vec<TimedStep<MachineFault>>,
}

impl RebuiltPlan {
    /// Draws a plan.
    pub fn draw(rng: &mut Rng) -> RebuiltPlan {
        let steps = (0..rng.below(4)).map(|_| {
            let fault = MachineFault::draw(rng, 3);
            TimedStep::later(rng, fault)
        });
        RebuiltPlan {
            steps: steps.collect(),
            founders: rng.between(FOUNDERS_MIN, MACHINES as u64) as usize,
            lead_ms: log_uniform(rng, 500, 8_000),
            edits_lists: rng.chance(0.5),
        }
    }

    /// Checks that the plan can run. Errors: the field and its range.
    pub fn check(&self) -> Result<(), String> {
        check_ranges(self, &[("founders", FOUNDERS_MIN..=MACHINES as u64)])
    }
}

/// Returns the command line of a machine that keeps its whole log.
fn keeping_log(machine: usize, listed: Range<usize>) -> (usize, ServerLaunch) {
    let (mut launch, usual) = (launch(machine, listed), Limits::default());
    launch.config.limits.log_entries_kept = usual.log_entries_kept;
    launch.config.limits.log_bytes_kept = usual.log_bytes_kept;
    (machine, launch)
}

/// Runs a plan.
pub(super) async fn run(site: &Arc<Site>, plan: &RebuiltPlan) -> OracleResult {
    let count = plan.founders;
    let mut services = ServiceManager::new(site, "QUAR");
    (services.enabled).extend((0..=count / 2).map(|it| keeping_log(it, 0..count)));
    start_writer(site);
    services.wait(plan.lead_ms).await?;
    (services.enabled).extend((0..count).map(|it| keeping_log(it, 0..count)));
    services.settle().await?;
    services.disable(0);
    services.insist_on(AdminCommand::Remove(NodeId(1))).await?;
    services.settle().await?;

    services.disable(1);
    let drive = site.drive(1).clone();
    site.start_program(1, |_| async move {
        quarantine(&drive).await.expect("the drive works");
        ProcessExit::Stopped
    });
    services
        .until("the mark is written", |_| !site.is_running(1))
        .await?;
    services.enabled.extend([keeping_log(1, 0..count)]);
    for machine in (1..count).filter(|_| plan.edits_lists) {
        services.disable(machine);
        services
            .enabled
            .extend([keeping_log(machine, machine % 2..count)]);
    }
    services.inject(&plan.steps).await?;
    services.settle().await?;
    audit(&mut services, 1..count).await
}

/// Marks a data directory as a node does whose state is wrong.
async fn quarantine(drive: &Drive) -> DiskResult<()> {
    let disk = drive.boot();
    disk.create("FENCED").await?.sync().await?;
    disk.sync_dir("").await
}
