//! Several Raft groups on each of three nodes. Their replicas start, are removed and return, while the nodes crash.
//!
//! The groups share nothing but their nodes: each has keys and revisions of its own. The system group serves beside them.
//!
//! * [`plan`]: the steps. [`placement`]: the operator who wants replicas on machines, and checks that they are there.
//! * [`client`]: writes and linearizable reads of one group. [`ledger`]: Raft's properties in each group.
//!
//! # Left out
//!
//! Changes of a group's members. A replica that is removed stays a voter, so it is removed only while the other two are whole.

mod client;
mod ledger;
mod placement;
mod plan;

use std::{collections::BTreeMap, sync::Arc};

use sisyphus::types::ShardId;

use self::{client::GroupClient, placement::GroupOperator, plan::GroupStep};
pub(super) use self::{ledger::GroupLedger, plan::GroupsPlan};
use super::{
    initial_cluster::{etcd_launch, name_of},
    site::{MachineFault, ServiceManager, Site, Supervisor, audit, limits, start_writer},
};
use crate::{oracle::OracleResult, plan::Corruption};

/// The number of nodes.
const NODES: usize = 3;

/// The oracle of replicas that come and go.
const ORACLE: &str = "GRP";

/// The size that the log of a node keeps to, in segments: those of one busy shard, the present one, and unused ones.
const LOG_SEGMENTS_MAX: u64 = 10;

/// Runs a plan.
pub(super) async fn run(site: &Arc<Site>, plan: &GroupsPlan) -> OracleResult {
    let mut services = ServiceManager::new(site, ORACLE);
    let peer = |machine| (name_of(machine), format!("{}:2380", name_of(machine)));
    let list = BTreeMap::from_iter((0..NODES).map(peer));
    let launch = |machine| {
        (
            machine,
            etcd_launch(machine, &name_of(machine), &list, false),
        )
    };
    services.enabled.extend((0..NODES).map(launch));
    services.settle().await?;
    start_writer(site);
    let mut run = GroupsRun {
        placement: GroupOperator::new(services),
        clients: BTreeMap::new(),
    };
    for (number, step) in (0..).zip(&plan.steps) {
        run.placement.wait(step.after_ms).await?;
        site.note(format_args!("step: {:?}", step.what));
        run.step(&step.what, number).await?;
    }
    run.audit().await
}

/// The state of a run.
struct GroupsRun {
    placement: GroupOperator,
    /// The client of each group that was founded.
    clients: BTreeMap<ShardId, Arc<GroupClient>>,
}

impl GroupsRun {
    async fn step(&mut self, step: &GroupStep, number: u64) -> OracleResult {
        let site = self.placement.site().clone();
        match *step {
            GroupStep::Fault(ref fault) => site.inject(fault),
            GroupStep::Write { shard, writes } => self.found(ShardId(shard)).add_writes(writes),
            GroupStep::Leave {
                machine,
                shard,
                away_ms,
                cut,
            } => {
                let shard = ShardId(shard);
                self.found(shard);
                self.placement.until_whole(shard).await?;
                if let Some(cut) = cut {
                    site.inject(&MachineFault::Cut { machine, cut });
                }
                self.placement.remove(machine, shard, away_ms);
            }
            // Always on one machine: damage may stay unnoticed, and one copy of each group must be whole.
            GroupStep::Damage { shard } => {
                let tables = format!("shard-{shard}/0");
                site.drive(0).damage(Corruption::Garbage, &tables, number);
            }
        }
        Ok(())
    }

    /// Has all nodes start a replica of a group, unless it is founded. Returns its client.
    fn found(&mut self, shard: ShardId) -> &GroupClient {
        self.clients.entry(shard).or_insert_with(|| {
            self.placement.found(shard);
            GroupClient::start(self.placement.site(), shard)
        })
    }

    /// Checks that all groups recover and have all acknowledged writes, and that the nodes keep to their limits.
    async fn audit(&mut self) -> OracleResult {
        let site = self.placement.site().clone();
        let placement = &mut self.placement;
        site.disarm();
        for (shard, client) in &self.clients {
            let what = format!("the client of {shard} has all its writes acknowledged");
            placement.until(&what, |_| client.is_idle()).await?;
            placement.until_whole(*shard).await?;
            for machine in 0..NODES {
                client.audit(placement, machine).await?;
            }
        }
        audit(placement, 0..NODES).await?;
        let log_bytes_max = LOG_SEGMENTS_MAX * limits().segment_bytes as u64;
        let is_short = |machine| site.drive(machine).usage("log").bytes <= log_bytes_max;
        let what = format!("no log has more than {log_bytes_max} bytes");
        placement.until(&what, |_| (0..NODES).all(is_short)).await?;
        let fits = |machine| memtables_fit(&site, machine);
        let what = "the memtables of each node fit into the memory of one";
        placement.until(what, |_| (0..NODES).all(fits)).await
    }
}

/// Returns true if a machine serves, and its memtables together are no larger than its limit for one.
fn memtables_fit(site: &Site, machine: usize) -> bool {
    site.serving(machine).is_some_and(|node| {
        let shards = node.host.status().shards;
        let bytes: u64 = shards.iter().map(|shard| shard.lsm.memtable_bytes).sum();
        bytes <= limits().memtable_bytes as u64
    })
}
