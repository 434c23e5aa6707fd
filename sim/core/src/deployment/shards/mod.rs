//! A cluster that is split into shards while its clients work, its nodes crash and its members change.
//!
//! * [`plan`]: the steps. [`operator`]: the split, changes of members, and the final checks of the nodes.
//! * [`placement`]: the rules for the nodes of each shard.
//! * [`client`]: requests through the gateways of all nodes, with [`requests`] for their contents.
//! * [`history`]: the responses, which are judged by [`model`]: one unsharded store that executes the requests in the order of
//!   their revisions.
//! * [`deadlines`]: the time that a key has left, after the last step.
//!
//! # Left out
//!
//! The expiry of leases, and etcd's front ends. Their code is the same with shards.

mod client;
mod deadlines;
mod history;
mod model;
mod operator;
mod placement;
mod plan;
mod requests;

use std::sync::Arc;

use parking_lot::Mutex;
use sisyphus::{
    gateway::{PlacementCommand, SHARD},
    types::ShardId,
};

pub(super) use self::{
    client::users::{GUEST, guest_setup},
    operator::ShardOperator,
    plan::ShardsPlan,
};
use self::{
    client::{Errand, ShardClient},
    history::ClientHistory,
    plan::ShardStep,
};
use super::site::{Impairment, MachineFault, Site, Supervisor};
use crate::{oracle::OracleResult, plan::Corruption};

/// The oracle of one order over all shards.
const ORACLE: &str = "SHRD";

/// The number of clients. The last one watches.
const CLIENTS: u64 = 5;

/// The time for which a node lags, in milliseconds.
const LAG_MS: u64 = 9_000;

/// The clients of a run, as its steps see them.
pub(super) trait StepClients {
    /// Has each of them make so many further requests.
    fn add_work(&self, requests: u64);

    /// Returns true if none has anything to do.
    fn are_idle(&self) -> bool;

    /// Gives one of them a task, if it has such tasks.
    fn send(&self, _errand: Errand) {}
}

impl StepClients for Vec<Arc<ShardClient>> {
    fn add_work(&self, requests: u64) {
        self.iter().for_each(|client| client.add_work(requests));
    }

    fn are_idle(&self) -> bool {
        self.iter().all(|client| client.is_idle())
    }

    fn send(&self, errand: Errand) {
        self[usize::from(matches!(errand, Errand::Trespass))].send(errand);
    }
}

/// Runs a plan.
pub(super) async fn run(site: &Arc<Site>, plan: &ShardsPlan) -> OracleResult {
    let mut operator = ShardOperator::found(site, plan.founders).await?;
    let history = Arc::new(Mutex::new(ClientHistory::default()));
    let start = |number| ShardClient::start(site, &history, number, number + 1 == CLIENTS);
    let clients: Vec<_> = (0..CLIENTS).map(start).collect();
    perform(&mut operator, plan, &clients).await?;
    for machine in operator.machines() {
        clients.send(Errand::Audit(machine));
        let what = format!("machine {machine} has answered a read, a watch and a backup");
        (operator.until_repaired(&what, |_| clients.are_idle())).await?;
    }
    clients.send(Errand::StartRestored);
    let what = "a node has started on a restored backup";
    (operator.until_repaired(what, |_| clients.are_idle())).await?;
    history.lock().check()?;
    operator.audit().await?;
    deadlines::check(&mut operator).await
}

/// Performs the steps of a plan, and waits until the cluster has its shards and all requests have a result.
pub(super) async fn perform(
    operator: &mut ShardOperator,
    plan: &ShardsPlan,
    clients: &impl StepClients,
) -> OracleResult {
    let site = operator.site().clone();
    for (number, step) in (0..).zip(&plan.steps) {
        operator.wait(step.after_ms).await?;
        site.note(format_args!("step: {:?}", step.what));
        match step.what {
            ShardStep::Work(requests) => clients.add_work(requests),
            ShardStep::Split => operator.split(plan.shards).await?,
            ShardStep::SplitAt(bytes) => {
                let (shards, node) = (plan.shards, site.nodes().next());
                drop(node.map(|it| {
                    site.request(&it, |gateway, _| gateway.split_from_size(shards, bytes))
                }));
            }
            ShardStep::Cancel => operator.split(1).await?,
            ShardStep::Add => operator.add(None).await?,
            ShardStep::Replace { machine } => operator.add(Some(machine)).await?,
            ShardStep::Remove { machine } => operator.remove(machine).await?,
            ShardStep::Move { shard, from, to } => operator.move_replica(shard, from, to).await?,
            ShardStep::Unpin { shard } => operator.unpin(ShardId(shard)).await?,
            ShardStep::Drain {
                machine,
                is_drained,
            } => operator.drain(machine, is_drained).await?,
            ShardStep::Replicas(count) => operator.place(PlacementCommand::Replicas(count)).await?,
            ShardStep::Fault(ref fault) => site.inject(fault),
            ShardStep::Impair { machine, what, ms } => site.impair(machine, what, ms),
            ShardStep::Restart { machine } => site.terminate(machine),
            ShardStep::Lose { machine } => operator.lose(machine).await?,
            ShardStep::LoseReplies { shard } => {
                clients.add_work(12);
                lose_replies(operator, ShardId(shard)).await?;
            }
            ShardStep::Trespass => clients.send(Errand::Trespass),
            ShardStep::DamageFile { how, ref prefix } => {
                site.drive(0).damage(how, prefix, number);
            }
            ShardStep::Mute { shard, machine, ms } => site.mute(ShardId(shard), machine, ms),
            ShardStep::Lag { machine } => {
                site.mute(SHARD, Some(machine), LAG_MS);
                clients.add_work(6);
                operator.wait(LAG_MS / 3).await?;
                clients.send(Errand::ReadStale(machine));
            }
            ShardStep::Lossy(is_lossy) => site.set_lossy(is_lossy),
            // Always on one machine: damage may stay unnoticed, and the other copies must be a majority.
            ShardStep::Damage { shard } => {
                let tables = format!("shard-{shard}/0");
                site.drive(0).damage(Corruption::Garbage, &tables, number);
            }
        }
    }
    site.disarm();
    site.set_lossy(false);
    operator.complete_split(plan.shards).await?;
    operator.settle().await?;
    clients.add_work(2);
    let are_idle = |_: &_| clients.are_idle();
    operator.until("all requests have a result", are_idle).await
}

/// Drops the frames from the leader of a shard to the nodes without a replica, and has it crash soon afterwards.
async fn lose_replies(operator: &mut ShardOperator, shard: ShardId) -> OracleResult {
    operator.wait(1).await?;
    let site = operator.site().clone();
    let leader = (site.nodes()).find(|it| it.host.leader(shard) == Some(it.member.node));
    let Some(machine) = leader.map(|node| node.machine) else {
        return Ok(());
    };
    let others = site.nodes().filter(|it| it.host.standing(shard).is_none());
    let to = others.fold(0, |set, node| set | 1 << node.machine);
    site.impair(machine, Impairment::Partition { to, from: 0 }, 1_000);
    operator.wait(1).await?;
    site.inject(&MachineFault::Crash {
        machine,
        loses_power: false,
        ms: 1_000,
    });
    Ok(())
}
