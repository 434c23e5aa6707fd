//! The operator of the groups. It asks nodes to start and remove replicas until they acknowledge it, and holds them to that.

use std::{collections::BTreeMap, sync::Arc};

use sisyphus::{node::RequestError, raft::Membership, types::ShardId};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::{NODES, ORACLE};
use crate::{
    deployment::site::{ServiceManager, ServingNode, Site, Supervisor},
    oracle::{OracleResult, Violation},
};

/// The wanted replicas, and the servers.
pub(super) struct GroupOperator {
    services: ServiceManager,
    /// The first voters of every group.
    founders: Membership,
    replicas: BTreeMap<(usize, ShardId), WantedReplica>,
}

/// The place of a replica on a machine.
#[derive(Default)]
struct WantedReplica {
    /// The time for which it is to be away, until its removal is acknowledged.
    leaves_for_ms: Option<u64>,
    /// The time from which on it is to run.
    returns_ms: u64,
    /// True if it runs, as the node has acknowledged. `None` while a change is in progress, or has an unknown outcome.
    runs: Option<bool>,
    /// The change in progress. Its result tells whether the replica runs then.
    change: Option<oneshot::Receiver<Result<bool, RequestError>>>,
}

impl GroupOperator {
    /// Takes over the servers of a cluster that has formed.
    pub fn new(services: ServiceManager) -> GroupOperator {
        GroupOperator {
            founders: services.site().roster().membership,
            services,
            replicas: BTreeMap::new(),
        }
    }

    /// Wants a replica of a new group on each machine.
    pub fn found(&mut self, shard: ShardId) {
        let places = (0..NODES).map(|machine| ((machine, shard), WantedReplica::default()));
        self.replicas.extend(places);
    }

    /// Wants a replica removed, and started again after some time.
    pub fn remove(&mut self, machine: usize, shard: ShardId, away_ms: u64) {
        let replica = self.replicas.entry((machine, shard)).or_default();
        replica.leaves_for_ms = Some(away_ms);
    }

    /// Waits until all replicas of a group run, follow a leader, and have their entries and their state.
    pub async fn until_whole(&mut self, shard: ShardId) -> OracleResult {
        let is_whole = |this: &GroupOperator, machine| {
            let replica = &this.replicas[&(machine, shard)];
            let node = this.site().serving(machine);
            let status = node.and_then(|node| node.host.standing(shard));
            replica.runs == Some(true)
                && replica.leaves_for_ms.is_none()
                && status.is_some_and(|it| it.applied > 0 && !it.recovering && !it.lacks_state)
        };
        let what = format!("all replicas of {shard} are whole");
        self.until(&what, |this| {
            (0..NODES).all(|machine| is_whole(this, machine))
        })
        .await
    }
}

impl Supervisor for GroupOperator {
    fn site(&self) -> &Arc<Site> {
        self.services.site()
    }

    fn supervise(&mut self) -> OracleResult {
        self.services.supervise()?;
        let site = self.services.site();
        for (&(machine, shard), replica) in &mut self.replicas {
            replica.take_result(site.now_ms());
            if let Some(node) = site.serving(machine).filter(|_| replica.change.is_none()) {
                replica.check(site, &node, shard)?;
                replica.request_change(site, &node, shard, &self.founders);
            }
        }
        Ok(())
    }

    fn describe(&self) -> Vec<String> {
        let describe = |&(machine, shard): &(usize, ShardId)| {
            let node = self.site().serving(machine);
            let status = node.and_then(|node| node.host.standing(shard));
            let log_bytes = self.site().drive(machine).usage("log").bytes;
            format!("machine {machine} ({log_bytes} bytes of log), {shard}: {status:?}")
        };
        self.replicas.keys().map(describe).collect()
    }
}

impl WantedReplica {
    /// Takes the result of the change, if it has ended.
    fn take_result(&mut self, now_ms: u64) {
        match self.change.as_mut().map(oneshot::Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => return,
            Some(Ok(Ok(runs))) => {
                self.runs = Some(runs);
                self.returns_ms = now_ms + self.leaves_for_ms.take().unwrap_or(0);
            }
            // A removal is not repeated: it may have taken effect, and the replica counts as one that has left.
            Some(Ok(Err(_)) | Err(TryRecvError::Closed)) => self.leaves_for_ms = None,
        }
        self.change = None;
    }

    /// Checks that the last acknowledged change still holds.
    fn check(&self, site: &Site, node: &ServingNode, shard: ShardId) -> OracleResult {
        let runs = node.host.standing(shard).is_some();
        let files = site
            .drive(node.machine)
            .usage(&format!("shard-{}", shard.0))
            .files;
        let what = match self.runs {
            Some(true) if !runs => "has lost its replica",
            Some(false) if runs => "runs its removed replica",
            Some(false) if files > 0 => "has files of its removed replica",
            _ => return Ok(()),
        };
        let what = format!("machine {} {what} of {shard}", node.machine);
        Err(Violation::new(ORACLE, what))
    }

    /// Asks the node for the next change, if one is due. A replica that is not to stay away starts again at once.
    fn request_change(
        &mut self,
        site: &Site,
        node: &ServingNode,
        shard: ShardId,
        founders: &Membership,
    ) {
        let removes = self.leaves_for_ms.is_some();
        let starts = match self.leaves_for_ms {
            Some(away_ms) => away_ms == 0,
            None => self.runs != Some(true) && site.now_ms() >= self.returns_ms,
        };
        if !removes && !starts {
            return;
        }
        let (host, founders) = (node.host.clone(), founders.clone());
        self.runs = None;
        self.change = Some(site.request(node, |_, _| async move {
            if removes {
                host.remove_replica(shard).await?;
            }
            if starts {
                host.start_replica(shard, founders).await?;
            }
            Ok(starts)
        }));
    }
}
