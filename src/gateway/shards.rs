//! A cluster with several shards: the routes of writes, and the waits of reads.

use bytes::Bytes;

use super::{Gateway, RequestContext, SHARD};
use crate::{
    env::task::timeout,
    machine::{
        Expiry, Footprint, KeyRange, Reader, Reply, Request, ShardCommand, ShardSet, SlotMap,
    },
    node::{RequestError, WriteResult},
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
    ) -> Result<WriteResult, RequestError> {
        let result = self
            .host
            .write(shard, command, self.expiry_us(context))
            .await;
        let named = |reason| format!("shard {}: {reason}", shard.0);
        Ok(match result {
            _ if shard == SHARD => result?,
            Ok(WriteResult::NotDone(reason)) => WriteResult::NotDone(named(reason)),
            Ok(WriteResult::Unknown(reason)) => WriteResult::Unknown(named(reason)),
            Err(RequestError::Invalid(_)) => {
                WriteResult::NotDone(named("this node has not started it yet".to_owned()))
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
    ) -> Result<(), RequestError> {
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
    ) -> impl Future<Output = Result<T, RequestError>> {
        self.await_needed(reader, |map| map.shards_of(keys), context, read)
    }

    /// Does the same for the shards that a read `needs`.
    pub(super) async fn await_needed<T>(
        &self,
        reader: &Reader,
        needs: impl Fn(&SlotMap) -> ShardSet,
        context: &RequestContext,
        mut read: impl Future<Output = T> + Unpin,
    ) -> Result<T, RequestError> {
        let needed = || reader.slot_map().as_ref().map(&needs).unwrap_or_default();
        while !reader.is_stale()
            && let Some(reason) = self.host.read_refusal(needed)
        {
            if !Box::pin(self.pause(context)).await {
                return Err(RequestError::Unavailable(reason));
            }
        }
        let mut patience = self.patience(context);
        loop {
            if let Ok(result) = timeout(patience, &mut read).await {
                return Ok(result);
            }
            if let Some(ShardId(shard)) = reader.lagging_shard(needed()) {
                let reason = format!("shard {shard} is unavailable, or behind on this node");
                return Err(RequestError::Unavailable(reason));
            }
            // Nobody repeats its queries to other nodes any more.
            if reader.is_gone() {
                return Err(RequestError::Unavailable(
                    "this node is stopping".to_owned(),
                ));
            }
            // A long scan has no deadline here.
            patience = self.request_timeout();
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
    ) -> Result<Option<Reply>, RequestError> {
        let result = match self.host.cluster_version(SHARD) >= version {
            true => self.attempt(SHARD, command.encode(), context).await?,
            false => WriteResult::NotDone(
                "not all members support this yet: start and upgrade them first".to_owned(),
            ),
        };
        match result {
            WriteResult::Done { outcome, .. } => Ok(Some(outcome?)),
            WriteResult::NoSpace => Err(RequestError::NoSpace),
            WriteResult::Unknown(reason) => Err(RequestError::Unknown(reason)),
            WriteResult::NotDone(_) if self.pause(context).await => Ok(None),
            WriteResult::NotDone(reason) => Err(RequestError::Unavailable(reason)),
        }
    }
}
