//! The repairs that need an operator, because the cluster cannot tell which data is right.

use super::{Gateway, RequestContext};
use crate::{
    GatewayError, GatewayResult,
    machine::{Reply, ShardCommand, since},
    types::{NodeId, Revision, ShardId},
};

#[doc(hidden)]
impl Gateway {
    /// Ends the dispute about a shard in favour of the replica of `member`, which must be this node. The call may be repeated.
    pub async fn keep_replica(
        &self,
        shard: ShardId,
        member: NodeId,
        context: &RequestContext,
    ) -> GatewayResult {
        let own = self.host.id();
        if member != own {
            let reason = format!("this is {own}: add the address of {member} to the endpoints");
            return Err(GatewayError::Unavailable(reason.into()));
        }
        self.confirm_root(context).await?;
        self.host.keep_replica(shard).await?;
        let user = context.caller.name();
        tracing::warn!(target: "audit", user, "chose to keep this node's replica of shard {}", shard.0);
        Ok(())
    }

    /// Has all data shards take the leases and users of the system group, and continue above every earlier revision. Returns
    /// their new revision, before they have reached it. The call may be repeated.
    pub async fn reconcile(&self, context: &RequestContext) -> GatewayResult<Revision> {
        loop {
            let reader = self.linearizable_reader(context).await?;
            self.check_root(context)?;
            if reader.data_shards().is_none() {
                let reason = "the cluster has one shard, so there is nothing to reconcile";
                return Err(GatewayError::Invalid(reason.into()));
            }
            let tried = self.try_command(ShardCommand::Reconcile, since::RECONCILIATION, context);
            if let Some(Reply { revision, .. }) = tried.await? {
                let user = context.caller.name();
                tracing::warn!(target: "audit", user, "reconciled the shards at revision {revision}");
                return Ok(revision);
            }
        }
    }
}
