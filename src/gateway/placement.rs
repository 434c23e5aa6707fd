//! The commands of operators about the nodes of the shards.

use super::{Gateway, RequestContext, SHARD};
use crate::{
    GatewayError, GatewayResult,
    machine::{
        MemberHealth, PlacementChange, REPLICA_COUNTS, SYSTEM_VOTER_COUNTS, ShardCommand,
        ShardLeader, ShardPlacement, SlotMap, since,
    },
    node::RequestError,
    types::{NodeId, Revision, ShardId},
};

/// A command about the placement. It may be repeated.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlacementCommand {
    /// Moves the replica of a shard from one member to another, and pins the shard.
    Move(ShardId, NodeId, NodeId),
    /// Leaves a shard to the balancing again.
    Unpin(ShardId),
    /// Has a member store nothing, or with false take its share again.
    Drain(NodeId, bool),
    /// Sets the number of replicas.
    Replicas(u32),
    /// Sets the time after which the replicas of a member that is down are rebuilt elsewhere, in seconds; 0 for never.
    RebuildAfter(u64),
    /// Sets the number of voters of shard 0; 0 for all members.
    SystemVoters(u32),
}

impl PlacementCommand {
    /// Returns the change that executes the command; `None` if none is needed. Errors: the reason why it is impossible.
    fn plan(
        self,
        placement: &ShardPlacement,
        members: &MemberHealth,
    ) -> Result<Option<PlacementChange>, String> {
        match self {
            PlacementCommand::Move(_, _, to) if members.full.contains(&to) => Err(format!(
                "member {} has the alarm NOSPACE: free space there, or choose another one",
                to.0
            )),
            PlacementCommand::RebuildAfter(seconds) => {
                let is_due = seconds != placement.rebuild_after_s();
                Ok(is_due.then_some(PlacementChange::RebuildAfter(seconds)))
            }
            PlacementCommand::SystemVoters(count) => {
                let known = SYSTEM_VOTER_COUNTS
                    .into_iter()
                    .find(|it| u32::from(*it) == count);
                if known.is_none() && count > 0 {
                    return Err(format!(
                        "shard 0 has 3, 5 or all members as voters, not {count}"
                    ));
                }
                let is_due = known != placement.system_voters();
                Ok(is_due.then_some(PlacementChange::SystemVoters(known)))
            }
            PlacementCommand::Move(shard, from, to) => {
                let change = placement.plan_move(shard, from, to)?;
                let is_known = members.sizes.contains_key(&shard) && members.active.contains(&to);
                if change.is_some() && is_known && !placement.fits(shard, to, members) {
                    return Err(format!(
                        "member {} lacks {} MiB beside its reserve for shard {}: free space there, or choose another one",
                        to.0,
                        members.needed_bytes(shard).div_ceil(1 << 20),
                        shard.0
                    ));
                }
                Ok(change)
            }
            PlacementCommand::Unpin(shard) => placement.plan_unpin(shard),
            PlacementCommand::Drain(node, is_drained) => placement.plan_drain(node, is_drained),
            PlacementCommand::Replicas(count) => {
                let mut counts = REPLICA_COUNTS.into_iter();
                let known = counts.find(|it| u32::from(*it) == count);
                let count = known.ok_or(format!("a shard has 3 or 5 replicas, not {count}"))?;
                Ok((count != placement.replicas()).then_some(PlacementChange::Replicas(count)))
            }
        }
    }
}

#[doc(hidden)]
impl Gateway {
    /// Returns the placement as this node knows it; `None` if the cluster has one shard.
    pub fn placement(&self) -> Option<ShardPlacement> {
        self.placed_slots().map(|(_, placement)| placement)
    }

    /// Returns [`Node::status_of_quorums`](crate::node::Node::status_of_quorums).
    pub fn status_of_quorums(&self) -> crate::node::Status {
        self.host.status_of_quorums()
    }

    /// Returns the slots of the shards as this node knows them, with their placement; `None` if the cluster has one shard.
    pub fn placed_slots(&self) -> Option<(SlotMap, ShardPlacement)> {
        let reader = self.host.stale(SHARD).ok()?;
        reader.with_order(|order| (order.map().clone(), order.placement().clone()))
    }

    /// Returns the number of revisions by which a replica at this revision is behind the last one that was assigned to its shard.
    pub fn lag_of(&self, shard: ShardId, revision: Revision) -> Option<Revision> {
        let reader = self.host.stale(SHARD).ok().filter(|_| shard != SHARD)?;
        reader.with_order_of(shard, |order| order.last(shard).saturating_sub(revision))
    }

    /// Returns the leader of a shard that this node does not serve, if it answers soon.
    pub async fn remote_leader(&self, shard: ShardId) -> Option<(NodeId, ShardLeader)> {
        self.host.sharding().remote_leader(shard).await
    }

    /// Executes a command, if there is one, and returns the placement in force.
    pub async fn placement_after(
        &self,
        command: Option<PlacementCommand>,
        context: &RequestContext,
    ) -> GatewayResult<ShardPlacement> {
        if let Some(command) = command {
            self.place(command, context).await?;
        }
        self.latest_placement(context).await
    }

    /// Returns the present placement to an administrator. Errors: the cluster has one shard.
    pub(super) async fn latest_placement(
        &self,
        context: &RequestContext,
    ) -> GatewayResult<ShardPlacement> {
        self.linearizable_reader(context).await?;
        self.check_root(context)?;
        let whole = "the cluster has one shard, which every member stores: see `sicli shard split`";
        (self.placement()).ok_or_else(|| GatewayError::Invalid(whole.into()))
    }

    /// Executes a command, and returns before the replicas have moved.
    pub async fn place(
        &self,
        command: PlacementCommand,
        context: &RequestContext,
    ) -> GatewayResult {
        loop {
            let placement = self.latest_placement(context).await?;
            let planned = command.plan(&placement, &self.host.member_health());
            let Some(change) = planned.map_err(RequestError::Invalid)? else {
                return Ok(());
            };
            let version = match change {
                PlacementChange::RebuildAfter(_) => since::REBUILDS,
                PlacementChange::SystemVoters(_) => since::STANDBYS,
                _ => since::SHARDS,
            };
            let tried = self.try_command(ShardCommand::Placement(change), version, context);
            if tried.await?.is_some() {
                let user = context.caller.name();
                tracing::info!(target: "audit", user, "changed the placement: {command:?}");
                // The response shows the change.
                return self.linearizable_reader(context).await.map(drop).or(Ok(()));
            }
        }
    }
}
