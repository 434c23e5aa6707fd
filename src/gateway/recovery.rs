//! The recovery of a data shard that has lost its majority for good, from one surviving replica (`raft/epoch`).

use futures_util::future::join_all;

use super::{Gateway, RequestContext};
use crate::{
    GatewayError, GatewayResult,
    env::task::timeout,
    machine::{PlacedShard, ReplicaState, ShardCommand, ShardOrder, since},
    node::RequestError,
    types::{NodeId, Revision, ShardId},
};

/// What the recovery of a shard keeps, and what it may lose.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShardRecovery {
    /// The member whose replica continues.
    pub survivor: NodeId,
    /// The revision that this replica has applied. Later writes to the shard may be lost.
    pub kept: Revision,
    /// The last revision at which a client may have written to the shard.
    pub assigned: Revision,
    /// The members whose replicas are given up.
    pub abandoned: Vec<NodeId>,
    /// The revision at which all shards continue; `None` if the recovery was only planned.
    pub continues_at: Option<Revision>,
}

/// Returns the replica from which a shard is to continue: that of a `chosen` member, or else the one with the most recent log.
/// Errors: the reason why the shard must not be recovered, or cannot.
fn choose_survivor(
    (ShardId(shard), placed): (ShardId, &PlacedShard),
    replicas: &[(NodeId, ReplicaState)],
    chosen: Option<NodeId>,
) -> Result<(NodeId, ReplicaState), String> {
    let votes = |id| replicas.iter().any(|(node, it)| *node == id && it.may_vote);
    // The leader of a former group serves nothing.
    let is_former = |it: &ReplicaState| placed.has_left_behind(it.last.term);
    let has_leader = replicas
        .iter()
        .any(|(_, it)| it.has_leader && !is_former(it));
    // The shard may have lost its majority before it reported a change of its members.
    let present = replicas
        .iter()
        .map(|(_, it)| it)
        .filter(|it| !is_former(it));
    let latest = present.max_by_key(|it| it.last);
    let logged = latest.and_then(|it| it.membership.as_ref());
    let membership = logged.unwrap_or(&placed.report.membership);
    if has_leader || membership.has_quorum(votes) {
        return Err(format!(
            "shard {shard} has a leader or a majority of its replicas, so it needs no recovery: see `sicli shard list`"
        ));
    }
    let candidates = replicas
        .iter()
        .filter(|(id, _)| chosen.is_none_or(|it| it == *id));
    let best = candidates.max_by_key(|(_, it)| it.last).cloned();
    best.ok_or_else(|| match chosen {
        Some(NodeId(id)) => format!("member {id} is down, or has no intact replica of shard {shard}: choose another one"),
        None => format!("no running member has an intact replica of shard {shard}: start one that has, or restore a backup"),
    })
}

#[doc(hidden)]
impl Gateway {
    /// Plans the recovery of a shard, and begins it if it `is_confirmed`. Without a `chosen` member, the most recent replica continues.
    pub async fn recover_shard(
        &self,
        shard: ShardId,
        chosen: Option<NodeId>,
        is_confirmed: bool,
        context: &RequestContext,
    ) -> GatewayResult<ShardRecovery> {
        loop {
            let placement = self.latest_placement(context).await?;
            let placed = placement.find(shard).map_err(RequestError::Invalid)?;
            if self.host.cluster_version(super::SHARD) < since::EPOCHS {
                let reason = "not all members support this: save the survivors with `sicli backup save --survivor`, and restore that";
                return Err(GatewayError::Invalid(reason.into()));
            }
            let system = self.host.stale(super::SHARD)?;
            if system.with_order(ShardOrder::has_founded_shards) == Some(false) {
                let reason = "a split is not complete: if it stays so, save the survivors with `sicli backup save --survivor`, and restore that";
                return Err(GatewayError::Invalid(reason.into()));
            }
            // Lost members never answer, and the command needs time too.
            let members = placement.membership().members();
            let patience = self.remaining(context) / 2;
            let asked = members.into_iter().map(async |id| {
                let state = timeout(patience, self.host.sharding().replica_on(id, shard)).await;
                Some((id, state.ok()??))
            });
            let replicas = Vec::from_iter(join_all(asked).await.into_iter().flatten());
            let (survivor, state) = choose_survivor((shard, placed), &replicas, chosen)
                .map_err(RequestError::Invalid)?;
            let assigned = system.with_order(|order| order.written(shard));
            let mut recovery = ShardRecovery {
                survivor,
                kept: state.revision,
                assigned: assigned.unwrap_or(0),
                abandoned: placed
                    .nodes()
                    .into_iter()
                    .filter(|id| *id != survivor)
                    .collect(),
                continues_at: None,
            };
            if !is_confirmed {
                return Ok(recovery);
            }
            let command = ShardCommand::Recover {
                shard,
                survivor,
                epoch: placed.epoch_number() + 1,
            };
            if let Some(reply) = self.try_command(command, since::EPOCHS, context).await? {
                let user = context.caller.name();
                let kept = recovery.kept;
                tracing::warn!(target: "audit", user, "recovered shard {} from {survivor}, at revision {kept}", shard.0);
                recovery.continues_at = Some(reply.revision);
                return Ok(recovery);
            }
        }
    }
}
