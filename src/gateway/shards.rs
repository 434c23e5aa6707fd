//! A cluster with several shards: the routes of writes, and the waits of reads.

use bytes::Bytes;

use super::{Gateway, RequestContext, SHARD};
use crate::{
    GatewayError, GatewayResult,
    cluster::Reason,
    env::task::timeout,
    machine::{
        Expiry, Footprint, KeyRange, Reader, Reply, Request, ShardCommand, ShardSet, SlotMap,
    },
    node::RequestError,
    rpc::LeaderResult,
    types::{Revision, ShardId},
};

impl Gateway {
    /// Returns the group that executes a write to this single slot, or to several.
    pub(super) fn shard_of(&self, slot: Option<u16>) -> ShardId {
        slot.map_or(SHARD, |slot| self.host.shard_in_map(|map| map.owner(slot)))
    }

    /// Has the leader of a group commit a command.
    pub(super) async fn write_to(
        &self,
        shard: ShardId,
        command: Bytes,
        context: &RequestContext,
    ) -> GatewayResult<LeaderResult> {
        let result = self
            .host
            .propose(shard, command, self.expiry_us(context))
            .await;
        let named = |reason| in_shard(shard, reason);
        Ok(match result {
            Ok(LeaderResult::NotDone(reason)) => LeaderResult::NotDone(named(reason)),
            Ok(LeaderResult::Unknown(reason)) => LeaderResult::Unknown(named(reason)),
            Err(RequestError::Invalid(_)) if shard != SHARD => {
                LeaderResult::NotDone(named("this node has not started it yet".into()))
            }
            result => result?,
        })
    }

    /// Errors: a request ends a lease or attaches a key to it, and its caller may not write all keys of that lease. No shard
    /// knows them all, so this is checked just before the request.
    pub(super) async fn check_leases(
        &self,
        request: &Request,
        context: &RequestContext,
    ) -> GatewayResult {
        let mut leases = match request {
            Request::Txn(txn) | Request::Sequence(txn) => Footprint::of(txn).leases().to_vec(),
            Request::LeaseRevoke(id) => vec![*id],
            _ => Vec::new(),
        };
        leases.retain(|id| Expiry::of(*id).is_none());
        leases.sort_unstable();
        leases.dedup();
        // This node may not know yet that the caller has lost a role, that logins are required, or that there are shards. Without
        // them the state machine checks.
        if leases.is_empty()
            || (self.latest_settings(context).await?.auth).is_unrestricted(&context.caller)
            || !self.host.phase().may_have_shards()
        {
            return Ok(());
        }
        for id in leases {
            self.check_lease_holder(id, context).await?;
        }
        Ok(())
    }

    /// Completes a read of these keys, which may wait for data shards. Errors: one of them is not up to date by the deadline,
    /// or its replica may be wrong.
    pub(super) fn await_shards<T>(
        &self,
        reader: &Reader,
        keys: &KeyRange,
        context: &RequestContext,
        read: impl Future<Output = T> + Unpin,
    ) -> impl Future<Output = GatewayResult<T>> {
        self.await_needed(reader, |map| map.shards_of(keys), context, read)
    }

    /// Does the same for the shards that a read `needs`.
    pub(super) async fn await_needed<T>(
        &self,
        reader: &Reader,
        needs: impl Fn(&SlotMap) -> ShardSet,
        context: &RequestContext,
        mut read: impl Future<Output = T> + Unpin,
    ) -> GatewayResult<T> {
        let needed = || reader.slot_map().as_ref().map(&needs).unwrap_or_default();
        while !reader.is_stale()
            && let Some(reason) = self.host.read_refusal(needed)
        {
            if !Box::pin(self.pause(context)).await {
                return Err(GatewayError::Unavailable(reason));
            }
        }
        let mut patience = self.patience(context);
        loop {
            // The deadline of a call in a queue is far away, and a repair may replace the replica long before.
            let step = patience.min(self.election_timeout());
            if let Ok(result) = timeout(step, &mut read).await {
                return Ok(result);
            }
            patience -= step;
            if patience.is_zero() {
                if let Some(shard) = reader.lagging_shard(needed()) {
                    return Err(GatewayError::Unavailable(Reason::ShardBehind(shard)));
                }
                // A long scan has no deadline here.
                patience = self.request_timeout();
            }
            // Nobody repeats its queries to other nodes any more.
            if reader.is_gone() {
                return Err(GatewayError::Unavailable("this node is stopping".into()));
            }
        }
    }

    /// Returns the revision after which a watch of the present begins. With shards it is not below any that this node has shown.
    #[doc(hidden)]
    pub fn watch_revision(&self, reader: &Reader) -> Revision {
        match reader.phase().has_keys() {
            // Such a node may have replied for its leader while its own disk has stalled. Progress could not be reported beyond that.
            true => reader.revision(),
            false => self.last_replied().max(reader.revision()),
        }
    }

    /// Waits until watches can have all events up to [that revision](Self::watch_revision), unless a shard is unavailable.
    #[doc(hidden)]
    pub async fn await_resolved(&self, reader: &Reader) {
        let resolved = reader.resolves(self.watch_revision(reader));
        let _ = timeout(self.election_timeout(), resolved).await;
    }

    /// Tries once to commit an operator's command, which needs a cluster version. `None` if it was not done, and the caller has
    /// time to plan it again.
    pub(super) async fn try_command(
        &self,
        command: ShardCommand,
        version: u32,
        context: &RequestContext,
    ) -> GatewayResult<Option<Reply>> {
        self.try_encoded(command.encode(), version, context).await
    }

    /// Tries once to commit an encoded command of the cluster itself, with the result of [`Self::try_command`].
    pub(super) async fn try_encoded(
        &self,
        command: Bytes,
        version: u32,
        context: &RequestContext,
    ) -> GatewayResult<Option<Reply>> {
        let result = match self.host.cluster_version(SHARD) >= version {
            true => self.attempt(SHARD, command, context).await?,
            false => LeaderResult::NotDone(
                "not all members support this yet: start and upgrade them first".into(),
            ),
        };
        match result {
            LeaderResult::Applied { outcome, .. } => Ok(Some(outcome?)),
            LeaderResult::NoSpace => Err(GatewayError::NoSpace),
            LeaderResult::Unknown(reason) => Err(GatewayError::Unknown(reason)),
            LeaderResult::NotDone(_) if self.pause(context).await => Ok(None),
            LeaderResult::NotDone(reason) => Err(GatewayError::Unavailable(reason)),
            _ => Err(mismatched_reply()),
        }
    }
}

/// Adds the shard to the reason why a write to it has failed, unless it is the system group.
pub(super) fn in_shard(shard: ShardId, reason: Reason) -> Reason {
    match shard {
        SHARD => reason,
        _ => Reason::InShard(shard, Box::new(reason)),
    }
}

/// Returns the error of a write whose reply is of no kind that a write can have.
pub(super) fn mismatched_reply() -> GatewayError {
    GatewayError::Unknown("received the reply to another kind of request".into())
}
