//! Replicas whose states differ so that no majority agrees, as when disks lose synced data and a term is used twice.
//!
//! No replica can tell that it is wrong, so the cluster must raise an alarm, and raise it again after an operator has ended it. A
//! snapshot may give one state a majority; the other replicas are then rebuilt, and no alarm is owed any more.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use sisyphus::{rng::Rng, types::NodeId};

use super::{
    plan::TimedStep,
    site::{
        MACHINES, MachineFault, ProcessExit, ServiceManager, Site, Supervisor, audit, launch,
        limits, start_writer,
    },
};
use crate::{
    draw::log_uniform,
    oracle::{OracleResult, Violation},
    stored_state::{committed_tail, falsify},
};

/// The member of an alarm for the whole cluster.
pub(super) const WHOLE_CLUSTER: NodeId = NodeId(0);

/// The time within which a cluster without faults must raise the alarm, in milliseconds.
const ALARM_MS: u64 = 15_000;

/// The most attempts to end the alarm.
const DISARMS_MAX: usize = 10;

/// A run with replicas that differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DivergedPlan {
    /// For each member, the error in the log time of one entry, in milliseconds.
    skews_ms: Vec<u8>,
    /// The time for which the cluster runs at first, in milliseconds.
    age_ms: u64,
    /// The faults after the states were falsified.
    pub steps: Vec<TimedStep<MachineFault>>,
}

impl DivergedPlan {
    /// Draws a plan.
    pub fn draw(rng: &mut Rng) -> DivergedPlan {
        let all: [&[u8]; 4] = [&[0, 1], &[0, 1, 2], &[0, 0, 1, 1], &[0, 0, 1, 1, 2]];
        let skews_ms = rng.pick(&all).to_vec();
        let steps = (0..rng.below(4)).map(|_| {
            let fault = MachineFault::draw(rng, skews_ms.len());
            TimedStep::later(rng, fault)
        });
        DivergedPlan {
            steps: steps.collect(),
            age_ms: log_uniform(rng, 5_000, 40_000),
            skews_ms,
        }
    }

    /// Checks that the plan can run. Errors: the field and its range.
    pub fn check(&self) -> Result<(), String> {
        match (2..=MACHINES).contains(&self.skews_ms.len()) {
            true => Ok(()),
            false => Err(format!("`skews_ms` must have 2 to {MACHINES} entries")),
        }
    }
}

/// Runs a plan.
pub(super) async fn run(site: &Arc<Site>, plan: &DivergedPlan) -> OracleResult {
    let count = plan.skews_ms.len();
    let launches = || (0..count).map(|it| (it, launch(it, 0..count)));
    let mut services = ServiceManager::new(site, "QUAR");
    services.enabled.extend(launches());
    start_writer(site);
    services.settle().await?;
    services.wait(plan.age_ms).await?;
    stop_and_falsify(&mut services, &plan.skews_ms).await?;
    services.enabled.extend(launches());
    services.inject(&plan.steps).await?;
    services.settle().await?;
    expect_alarm(&mut services, "the replicas differ").await?;
    disarm(&mut services).await?;
    expect_alarm(
        &mut services,
        "the replicas still differ after it was ended",
    )
    .await?;
    audit(&mut services, 0..count).await
}

/// Ends the alarm, and repeats that until a node has applied it. An alarm on that node is then a new one.
async fn disarm(services: &mut ServiceManager) -> OracleResult {
    let site = services.site().clone();
    for _ in 0..DISARMS_MAX {
        services.settle().await?;
        let disarming = site.nodes().next().map(|node| {
            site.request(&node, |gateway, context| async move {
                (gateway.set_corruption_alarm(WHOLE_CLUSTER, false, &context)).await
            })
        });
        if let Some(disarming) = disarming
            && let Ok(Ok(_)) = disarming.await
        {
            return Ok(());
        }
    }
    Err(Violation::new(
        "LIVE",
        "the alarm cannot be ended".to_owned(),
    ))
}

/// Cuts the power of all machines, and falsifies the states on their drives. A state that has no entry to apply stays.
async fn stop_and_falsify(services: &mut ServiceManager, skews_ms: &[u8]) -> OracleResult {
    let site = services.site().clone();
    let status = |machine| Some(site.serving(machine)?.host.status().shards.first()?.raft);
    let statuses = Vec::from_iter((0..skews_ms.len()).map(status));
    for machine in 0..skews_ms.len() {
        services.disable(machine);
        site.drive(machine).lose_power();
    }
    site.ledger.lock().is_falsified = true;
    for (machine, (raft, &skew_ms)) in statuses.into_iter().zip(skews_ms).enumerate() {
        let Some(raft) = raft.filter(|_| skew_ms > 0) else {
            continue;
        };
        let drive = site.drive(machine).clone();
        site.start_program(machine, |_| async move {
            let tail = committed_tail(&drive, &limits(), raft.term, raft.applied).await;
            falsify(drive.boot(), limits(), tail, skew_ms.into()).await;
            ProcessExit::Stopped
        });
    }
    let are_idle = |_: &_| (0..skews_ms.len()).all(|machine| !site.is_running(machine));
    services.until("the states are falsified", are_idle).await
}

/// Checks that all nodes soon know the alarm, unless their states come to agree.
async fn expect_alarm(services: &mut ServiceManager, cause: &str) -> OracleResult {
    let site = services.site().clone();
    let is_raised =
        || (site.nodes()).all(|it| it.gateway.corruption_alarms().contains(&WHOLE_CLUSTER));
    let is_met = || is_raised() || site.ledger.lock().replicas_agree();
    let deadline = site.now_ms() + ALARM_MS;
    let has_ended = |_: &_| is_met() || site.now_ms() > deadline;
    services.until("an alarm", has_ended).await?;
    site.note(format_args!("the alarm is active: {}", is_raised()));
    match is_met() {
        true => Ok(()),
        false => Err(Violation::new(
            "QUAR",
            format!("there is no alarm, although {cause}"),
        )),
    }
}
