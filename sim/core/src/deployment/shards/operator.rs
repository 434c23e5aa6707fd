//! The operator of a run with a split.

use std::{collections::BTreeMap, sync::Arc};

use sisyphus::{
    cluster::AdminCommand,
    gateway::{Gateway, RequestContext, SHARD},
    node::{RequestError, ShardStatus},
    types::NodeId,
};
use tokio::sync::oneshot;

use super::ORACLE;
use crate::{
    deployment::{
        initial_cluster::{etcd_launch, name_of},
        site::{MACHINES, ServiceManager, ServingNode, Site, Supervisor},
    },
    oracle::{OracleResult, Violation},
};

/// Starts the servers, splits the cluster and changes its members.
pub(super) struct ShardOperator {
    services: ServiceManager,
    /// The number of machines that have had a node.
    used: usize,
    /// The machine whose node is being removed, with its id.
    leaving: Option<(usize, NodeId)>,
}

impl Supervisor for ShardOperator {
    fn site(&self) -> &Arc<Site> {
        self.services.site()
    }

    fn supervise(&mut self) -> OracleResult {
        let roster = self.site().roster();
        if let Some((machine, _)) = self
            .leaving
            .take_if(|(_, id)| roster.members.was_removed(*id))
        {
            self.services.disable(machine);
        }
        self.services.supervise()
    }

    fn describe(&self) -> Vec<String> {
        let describe = |node: Arc<ServingNode>| {
            let shards = node.host.status().shards.into_iter().map(|it| {
                let (members, leader) = (&it.roster.membership, it.raft.leader);
                format!(
                    "\n  {}: revision {}, {leader:?} leads {members:?}",
                    it.shard, it.revision
                )
            });
            format!("machine {}:{}", node.machine, shards.collect::<String>())
        };
        self.site().nodes().map(describe).collect()
    }
}

fn peer_of(machine: usize) -> String {
    format!("{}:2380", name_of(machine))
}

impl ShardOperator {
    /// Founds a cluster of so many nodes.
    pub async fn found(site: &Arc<Site>, nodes: usize) -> Result<Self, Violation> {
        let mut operator = ShardOperator {
            services: ServiceManager::new(site, ORACLE),
            used: nodes,
            leaving: None,
        };
        (0..nodes).for_each(|machine| operator.enable(machine, (0..nodes).collect(), false));
        operator.services.settle().await?;
        Ok(operator)
    }

    /// Returns the machines of the members.
    pub fn machines(&self) -> Vec<usize> {
        self.services.enabled.keys().copied().collect()
    }

    fn enable(&mut self, machine: usize, members: Vec<usize>, is_existing: bool) {
        let list = BTreeMap::from_iter(members.into_iter().map(|it| (name_of(it), peer_of(it))));
        let launch = etcd_launch(machine, &name_of(machine), &list, is_existing);
        self.services.enabled.insert(machine, launch);
    }

    /// Asks for so many shards, until that is accepted or impossible.
    pub async fn split(&mut self, shards: u32) -> OracleResult {
        let split = move |gateway: Gateway, context: RequestContext| async move {
            let result = gateway.split(shards, &context).await;
            matches!(result, Ok(()) | Err(RequestError::Invalid(_)))
        };
        self.insist("the split is accepted", split).await
    }

    /// Adds a node on the next machine, which may take the place of another one.
    pub async fn add(&mut self, replaced: Option<usize>) -> OracleResult {
        self.await_members().await?;
        let machine = self.used;
        if machine == MACHINES || !replaced.is_none_or(|it| self.machines().contains(&it)) {
            return Ok(());
        }
        self.used += 1;
        let (name, peer) = (name_of(machine), peer_of(machine).parse());
        let peer = peer.expect("a valid address");
        self.leaving = replaced.map(|it| (it, self.id_of(it)));
        self.change(match self.leaving {
            Some((_, old)) => AdminCommand::Replace { old, name, peer },
            None => AdminCommand::Add {
                name,
                peer,
                learner: false,
            },
        })
        .await?;
        self.supervise()?;
        self.enable(machine, [self.machines(), vec![machine]].concat(), true);
        let has_started = |this: &Self| this.site().serving(machine).is_some();
        self.until("the new member starts", has_started).await
    }

    /// Removes the node of a machine, unless it is the last one.
    pub async fn remove(&mut self, machine: usize) -> OracleResult {
        self.await_members().await?;
        if !self.machines().contains(&machine) || self.machines().len() == 1 {
            return Ok(());
        }
        let id = self.id_of(machine);
        self.leaving = Some((machine, id));
        self.change(AdminCommand::Remove(id)).await
    }

    fn id_of(&self, machine: usize) -> NodeId {
        let roster = self.site().roster();
        let mut members = roster.members.iter();
        let member = members.find(|member| member.name == name_of(machine));
        member.expect("the machine has a member").id
    }

    /// Waits until the last change of members is complete in the system group.
    async fn await_members(&mut self) -> OracleResult {
        self.until("the wanted nodes are the voters", |this| {
            let membership = this.site().roster().membership;
            this.leaving.is_none() && membership.learners.is_empty() && !membership.is_joint()
        })
        .await
    }

    async fn change(&mut self, command: AdminCommand) -> OracleResult {
        let (what, site) = (format!("done: {command}"), self.site().clone());
        let change = move |gateway: Gateway, context: RequestContext| {
            let (command, is_done) = (command.clone(), command.is_fulfilled(&site.roster()));
            async move { is_done || gateway.admin(&command, &context).await.is_ok() }
        };
        self.insist(&what, change).await
    }

    /// Sends a request to one node after the other, until it returns true.
    async fn insist<F: Future<Output = bool> + Send + 'static>(
        &mut self,
        what: &str,
        request: impl Fn(Gateway, RequestContext) -> F,
    ) -> OracleResult {
        let (site, mut result, mut attempts) = (self.site().clone(), None, 0);
        self.until(what, |_| {
            match result.as_mut().map(oneshot::Receiver::try_recv) {
                Some(Ok(true)) => return true,
                Some(Err(oneshot::error::TryRecvError::Empty)) => return false,
                _ => attempts += 1,
            }
            let nodes: Vec<_> = site.nodes().collect();
            let node = nodes.get(attempts % nodes.len().max(1));
            result = node.map(|node| site.request(node, &request));
            false
        })
        .await
    }

    /// Waits until all faults have ended, and every member has so many shards and votes in each.
    pub async fn settle(&mut self, shards: u32) -> OracleResult {
        self.await_members().await?;
        self.services.settle().await?;
        self.until_all("every member votes in every shard", |node| {
            let groups = node.host.status().shards;
            let has_all = |it: &ShardStatus| it.roster.membership == groups[0].roster.membership;
            groups.len() == shards as usize + 1 && groups.iter().all(has_all)
        })
        .await
    }

    /// Checks that an idle cluster has nothing left to do.
    pub async fn audit(&mut self, shards: u32) -> OracleResult {
        self.until_all(
            "all revisions are resolved, and no directive waits",
            |node| {
                let system = node.host.stale(SHARD).expect("every node has it");
                let queued = system.with_order(|order| order.queued());
                system.resolved() == system.revision() && queued == Some(0)
            },
        )
        .await?;
        self.until_all("the system group has no keys", |node| {
            node.host.status().shards[0].lsm.table_entries == 0
        })
        .await?;
        let most = (shards as usize).div_ceil(self.machines().len());
        self.until_all("no node leads more than its share", |node| {
            let groups = node.host.status().shards.into_iter().skip(1);
            let led = groups.filter(|it| it.raft.leader.is_none_or(|id| id == node.member.node));
            led.count() <= most
        })
        .await
    }

    async fn until_all(
        &mut self,
        what: &str,
        holds: impl Fn(&ServingNode) -> bool,
    ) -> OracleResult {
        self.until(what, |this| {
            let mut nodes = this
                .machines()
                .into_iter()
                .map(|it| this.site().serving(it));
            nodes.all(|node| node.is_some_and(|node| holds(&node)))
        })
        .await
    }
}
