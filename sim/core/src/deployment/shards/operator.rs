//! The operator of a run with a split.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use sisyphus::{
    cluster::AdminCommand,
    gateway::{Gateway, PlacementCommand, RequestContext, SHARD},
    machine::ShardCommand,
    node::RequestError,
    types::{NodeId, ShardId},
};
use tokio::sync::oneshot;

use super::{
    ORACLE,
    placement::{Distribution, ReplicaLedger, check_hand_over},
};
use crate::{
    deployment::{
        initial_cluster::{etcd_launch, name_of},
        site::{MACHINES, ServiceManager, ServingNode, Site, Supervisor},
    },
    oracle::{OracleResult, Violation},
};

/// Starts the servers, splits the cluster and changes its members.
pub(in crate::deployment) struct ShardOperator {
    services: ServiceManager,
    /// The number of machines that have had a node.
    used: usize,
    /// The machine whose node is being removed, with its id.
    leaving: Option<(usize, NodeId)>,
    ledger: ReplicaLedger,
    /// The shards that were moved by hand, and not unpinned since.
    moved: BTreeSet<ShardId>,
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
            self.site().retire(machine);
        }
        let staying =
            (roster.membership.voters.len()).saturating_sub(self.leaving.is_some().into());
        self.ledger.check(self.services.site(), staying.min(3))?;
        if self.site().nodes().count() == self.used {
            check_hand_over(self.site())?;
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
        let placement = self
            .site()
            .nodes()
            .find_map(|node| node.gateway.placement());
        let nodes = self.site().nodes().map(describe);
        nodes.chain([format!("{placement:?}")]).collect()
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
            ledger: ReplicaLedger::default(),
            moved: BTreeSet::new(),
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

    /// Asks for so many shards until that is accepted. A full disk is a reason to refuse them.
    pub async fn complete_split(&mut self, shards: u32) -> OracleResult {
        let split = move |gateway: Gateway, context: RequestContext| async move {
            gateway.split(shards, &context).await.is_ok()
        };
        self.insist("the last split is accepted", split).await
    }

    /// Changes the placement, unless that is impossible.
    pub async fn place(&mut self, command: PlacementCommand) -> OracleResult {
        let place = move |gateway: Gateway, context: RequestContext| async move {
            let result = gateway.place(command, &context).await;
            matches!(result, Ok(()) | Err(RequestError::Invalid(_)))
        };
        self.insist("the placement is changed", place).await
    }

    /// Moves a replica from one of the nodes that have it to one of the others.
    pub async fn move_replica(&mut self, shard: u32, from: usize, to: usize) -> OracleResult {
        let placement = self
            .site()
            .nodes()
            .find_map(|node| node.gateway.placement());
        let moved = placement.and_then(|placement| {
            let (shard, placed) = placement.shards().find(|(id, _)| *id == ShardId(shard))?;
            let others = &placement.membership().voters - &placed.place.nodes;
            let from = placed.place.nodes.iter().cycle().nth(from)?;
            Some(PlacementCommand::Move(
                shard,
                *from,
                *others.iter().cycle().nth(to)?,
            ))
        });
        self.moved.insert(ShardId(shard));
        match moved {
            Some(command) => self.place(command).await,
            None => Ok(()),
        }
    }

    /// Leaves a shard to the balancing again.
    pub async fn unpin(&mut self, shard: ShardId) -> OracleResult {
        self.moved.remove(&shard);
        self.place(PlacementCommand::Unpin(shard)).await
    }

    /// Drains the node of a machine, or ends that.
    pub async fn drain(&mut self, machine: usize, is_drained: bool) -> OracleResult {
        match self.site().serving(machine).map(|node| node.member.node) {
            Some(id) => self.place(PlacementCommand::Drain(id, is_drained)).await,
            None => Ok(()),
        }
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

    /// Loses a machine for good and replaces its node, if every group can do without it.
    pub async fn lose(&mut self, machine: usize) -> OracleResult {
        self.await_members().await?;
        let machines = self.machines();
        if machines.len() < 3 || !machines.contains(&machine) || self.used == MACHINES {
            return Ok(());
        }
        let has_copies = |this: &Self| this.ledger.has_voters(3);
        self.until("every shard has three voters", has_copies)
            .await?;
        self.services.lost.insert(machine);
        self.site().kill(machine);
        self.add(Some(machine)).await
    }

    /// Waits for a state, and meanwhile replaces the nodes whose data is unusable.
    pub async fn until_repaired(
        &mut self,
        what: &str,
        is_reached: impl Fn(&Self) -> bool,
    ) -> OracleResult {
        loop {
            self.await_members().await?;
            let ends = |this: &Self| is_reached(this) || !this.services.lost.is_empty();
            self.until(what, ends).await?;
            match self.services.lost.first() {
                Some(&machine) if self.used < MACHINES => self.add(Some(machine)).await?,
                _ => return self.until(what, is_reached).await,
            }
        }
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
    pub(super) async fn insist<F: Future<Output = bool> + Send + 'static>(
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

    /// Waits until all faults have ended, and every shard has its replicas.
    pub async fn settle(&mut self) -> OracleResult {
        let what = "the wanted nodes are ready, and every shard has its replicas and no others";
        self.until_repaired(what, |this| {
            this.site().is_settled(&this.machines())
                && this.distribution().is_some_and(|it| it.is_complete())
        })
        .await
    }

    fn distribution(&self) -> Option<Distribution> {
        let nodes = self
            .machines()
            .into_iter()
            .map(|it| self.site().serving(it));
        Distribution::of(self.site(), &nodes.collect::<Option<Vec<_>>>()?)
    }

    /// Checks that an idle cluster has nothing left to do.
    pub async fn audit(&mut self) -> OracleResult {
        // As from a leader that was deposed while its request was on its way. No write follows it.
        let (shard, count, applied) = (ShardId(1), 1, 0);
        let stray = ShardCommand::Allocate {
            shard,
            count,
            applied,
        }
        .encode();
        let written = self.site().nodes().next().map(|node| {
            let host = node.host.clone();
            let write = move |_, _| async move { host.write(SHARD, stray, u64::MAX).await };
            self.site().request(&node, write)
        });
        let has_ended = |_: &Self| written.as_ref().is_none_or(|it| !it.is_empty());
        self.until("revisions are abandoned", has_ended).await?;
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
        self.until_repaired("the replicas and leaders are spread evenly", |this| {
            (this.distribution()).is_some_and(|it| it.is_complete() && it.is_even(&this.moved))
        })
        .await
    }

    async fn until_all(
        &mut self,
        what: &str,
        holds: impl Fn(&ServingNode) -> bool,
    ) -> OracleResult {
        self.until_repaired(what, |this| {
            let mut nodes = this
                .machines()
                .into_iter()
                .map(|it| this.site().serving(it));
            nodes.all(|node| node.is_some_and(|node| holds(&node)))
        })
        .await
    }
}
