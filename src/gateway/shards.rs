//! A cluster with several shards: the routes of writes, the waits of reads, and the split.

use std::time::Duration;

use bytes::Bytes;

use super::{Gateway, RequestContext, SHARD};
use crate::{
    env::task::timeout,
    machine::{
        Access, Caller, Expiry, Footprint, KeyRange, Reader, Reply, Request, SHARDS_MAX,
        ShardCommand, ShardOrder, ShardPhase, ShardSet, SlotMap, since,
    },
    node::{RequestError, WriteResult, describe_dispute},
    types::{Revision, ShardId},
};

/// The timeout of one attempt to begin a split, and the pause after it.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
const ATTEMPT_PAUSE: Duration = Duration::from_millis(100);

/// The interval at which a node compares its size with that at which the cluster is to split.
const SIZE_INTERVAL: Duration = Duration::from_secs(1);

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
            self.lease_keys(id, Access::Write, context).await?;
        }
        Ok(())
    }

    /// Completes a read of these keys, which may wait for data shards. Errors: one of them is not up to date by the deadline,
    /// or is disputed.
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
        while let Some(shard) = self.host.disputed_shard(needed)
            && !reader.is_stale()
        {
            if !Box::pin(self.pause(context)).await {
                return Err(RequestError::Unavailable(describe_dispute(shard)));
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

    /// Returns the revision after which a watch of the present begins. It is not below any that this node has shown.
    #[doc(hidden)]
    pub fn watch_revision(&self, reader: &Reader) -> Revision {
        self.last_replied().max(reader.revision())
    }

    /// Waits until watches can have all events up to [that revision](Self::watch_revision), unless a shard is unavailable.
    #[doc(hidden)]
    pub async fn await_resolved(&self, reader: &Reader) {
        let resolved = reader.resolves(self.watch_revision(reader));
        let _ = timeout(self.election_timeout(), resolved).await;
    }

    /// Returns the role of the system group as far as this node knows, and the size of what a split has copied here in bytes.
    #[doc(hidden)]
    pub fn split_progress(&self) -> (ShardPhase, u64) {
        (self.host.phase(), self.host.copied_bytes())
    }

    /// Returns the number of shards for which the nodes are copying keys; `None` if they are not.
    #[doc(hidden)]
    pub fn splitting_into(&self) -> Option<u32> {
        self.host.splitting_into()
    }

    /// Has a cluster with one shard split into so many as soon as it can be, once this node stores `from_bytes`.
    #[doc(hidden)]
    pub async fn split_from_size(self, shards: u32, from_bytes: u64) {
        let stored = || (self.status().shards.iter().map(|it| it.lsm.bytes())).sum::<u64>();
        while self.host.data_shards().is_none() && stored() < from_bytes {
            self.clock.sleep(SIZE_INTERVAL).await;
        }
        loop {
            let context = self.context(ATTEMPT_TIMEOUT).for_caller(Caller::Cluster);
            match self.split_from(1, shards, &context).await {
                Ok(()) | Err(RequestError::Failed(_)) => return,
                Err(RequestError::Invalid(reason)) => {
                    return tracing::error!("`--shards {shards}` has no effect: {reason}");
                }
                Err(_) => self.clock.sleep(ATTEMPT_PAUSE).await,
            }
        }
    }

    /// Begins to split the cluster into so many shards, unless it has them or is preparing them. With 1 it cancels a split that is
    /// being prepared. Errors: the cluster has more shards, or prepares others.
    #[doc(hidden)]
    pub async fn split(&self, shards: u32, context: &RequestContext) -> Result<(), RequestError> {
        self.split_from(SHARDS_MAX, shards, context).await
    }

    /// Does the same if the cluster has at most `present_max` shards.
    async fn split_from(
        &self,
        present_max: u32,
        shards: u32,
        context: &RequestContext,
    ) -> Result<(), RequestError> {
        if !(1..=SHARDS_MAX).contains(&shards) {
            let reason = format!("a cluster has 1 to {SHARDS_MAX} shards, not {shards}");
            return Err(RequestError::Invalid(reason));
        }
        if !self.await_leader(context).await {
            let reason = "there is no leader: start a majority of the nodes";
            return Err(RequestError::Unavailable(reason.to_owned()));
        }
        let mut before = None;
        loop {
            let reader = self.linearizable_reader(context).await?;
            self.check_root(context)?;
            let present = reader.data_shards().unwrap_or(1);
            let is_as_before = before.replace(present) == Some(present);
            let refusal = match self.host.splitting_into() {
                Some(running) if running == shards => return Ok(()),
                Some(_) if shards == 1 => None,
                // A node that was started with the present number.
                _ if present == shards => return Ok(()),
                Some(other) => Some(format!(
                    "a split into {other} shards is running: end it first, with `sicli shard cancel`"
                )),
                None if shards == 1 && is_as_before => return Ok(()),
                None if shards == 1 => Some(format!(
                    "the split into {present} shards is complete, and cannot be cancelled"
                )),
                None if shards < present => Some(format!(
                    "the cluster has {present} shards, which cannot be merged: restore a backup into a new cluster with \
                     `--shards {shards}`"
                )),
                None if present > present_max => Some(format!(
                    "the cluster has {present} shards: raise their number with `sicli shard split {shards}`"
                )),
                None => self.host.check_room_to_split().map(|()| None)?,
            };
            if let Some(reason) = refusal {
                return Err(RequestError::Invalid(reason));
            }
            if shards > 1 && reader.with_order(ShardOrder::has_founded_shards) == Some(false) {
                if self.pause(context).await {
                    continue;
                }
                let reason = "the last split is not complete: see `sicli shard list`";
                return Err(RequestError::Unavailable(reason.to_owned()));
            }
            let version = match present {
                1 => since::SHARDS,
                _ => since::FURTHER_SPLITS,
            };
            let tried = self.try_command(ShardCommand::Split(shards), version, context);
            if tried.await?.is_some() {
                let user = context.caller.name();
                tracing::info!(target: "audit", user, "asked for {shards} shards");
            }
        }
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
