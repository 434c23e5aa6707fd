//! An operator who tries to grow a stopped cluster by listing more than twice as many members. The new nodes bootstrap a second
//! cluster with the same name, whose events no oracle judges. The first one must keep its writes, and go on.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sisyphus::{rng::Rng, types::NodeId};

use super::{
    plan::TimedStep,
    site::{MACHINES, MachineFault, ServiceManager, Site, Supervisor, audit, launch, start_writer},
};
use crate::{draw::log_uniform, oracle::OracleResult, plan::check_ranges};

/// The most members of the first cluster.
const FOUNDERS_MAX: u64 = (MACHINES as u64 - 1) / 2;

/// A run with a second cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RivalPlan {
    /// The number of members of the first cluster.
    founders: usize,
    /// The time for which it runs at first, in milliseconds.
    age_ms: u64,
    /// The time from the start of the new nodes to the restart of the old ones, in milliseconds.
    lead_ms: u64,
    /// The faults after that.
    pub steps: Vec<TimedStep<MachineFault>>,
}

impl RivalPlan {
    /// Draws a plan.
    pub fn draw(rng: &mut Rng) -> RivalPlan {
        let founders = rng.between(1, FOUNDERS_MAX) as usize;
        let (age_ms, lead_ms) = (log_uniform(rng, 1, 30_000), log_uniform(rng, 1, 5_000));
        let steps = (0..rng.below(5)).map(|_| {
            let fault = MachineFault::draw(rng, 2 * founders + 1);
            TimedStep::later(rng, fault)
        });
        RivalPlan {
            founders,
            age_ms,
            lead_ms,
            steps: steps.collect(),
        }
    }

    /// Checks that the plan can run. Errors: the field and its range.
    pub fn check(&self) -> Result<(), String> {
        check_ranges(self, &[("founders", 1..=FOUNDERS_MAX)])
    }
}

/// Runs a plan.
pub(super) async fn run(site: &Arc<Site>, plan: &RivalPlan) -> OracleResult {
    let (old, all) = (plan.founders, 2 * plan.founders + 1);
    let mut services = ServiceManager::new(site, "BOOT");
    site.ledger.lock().rivals = (old as u64 + 1..=all as u64).map(NodeId).collect();
    (services.enabled).extend((0..old).map(|it| (it, launch(it, 0..old))));
    start_writer(site);
    services.settle().await?;
    services.wait(plan.age_ms).await?;
    (0..old).for_each(|machine| services.disable(machine));
    (services.enabled).extend((old..all).map(|it| (it, launch(it, 0..all))));
    let have_started = |_: &_| (old..all).all(|it| site.serving(it).is_some());
    services.until("the new nodes start", have_started).await?;
    services.wait(plan.lead_ms).await?;
    (services.enabled).extend((0..old).map(|it| (it, launch(it, 0..all))));
    services.inject(&plan.steps).await?;
    site.disarm();
    let machines = Vec::from_iter(0..old);
    let what = "the old nodes are the voters of their cluster, and ready";
    services.until(what, |_| site.is_settled(&machines)).await?;
    audit(&mut services, machines).await
}
