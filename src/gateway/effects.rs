//! The requests of a front end that executes commands by itself: it reads single keys, and commits the effects on the condition that
//! those are unchanged.

use std::pin::pin;

use bytes::Bytes;

use super::{Consistency, Gateway, RequestContext, SHARD, validate};
use crate::{
    env::task::timeout,
    machine::{
        Caller, Expiry, KeyRange, KeyValue, KeysAtRevision, QueryError, Refusal, Request, Txn,
        expiry_of, slot_of,
    },
    node::{Contender, RequestError},
    types::{Revision, ShardId},
};

/// The most overdue keys that one request deletes. The leaders of their shards delete the others.
const EXPIRIES_MAX: usize = 64;

/// The size of the events that are read at a time, in bytes.
const EVENT_BYTES: usize = 4 << 10;

#[doc(hidden)]
impl Gateway {
    /// Returns the group that has a key, as far as this node knows.
    pub fn shard_of_key(&self, key: &[u8]) -> ShardId {
        let has_shards = self.host.data_shards().is_some();
        self.shard_of(has_shards.then(|| slot_of(key)))
    }

    /// Returns this node's estimate of the log time, in milliseconds.
    pub fn log_time_ms(&self) -> u64 {
        self.host.log_time_ms()
    }

    /// Returns a writer that takes turns with those of all nodes.
    pub fn contender(&self) -> Contender {
        self.host.contender()
    }

    /// Returns the number of other nodes that have each acknowledged write on their disks.
    pub fn acknowledging_replicas(&self) -> usize {
        let roster = self.host.roster(SHARD);
        let voters = roster.map_or(1, |it| it.borrow().membership.voters.len());
        let replicas = self.placement().map(|it| usize::from(it.replicas()));
        replicas.map_or(voters, |replicas| replicas.min(voters)) / 2
    }

    /// Reads keys at one revision, those with `true` with their values, without a check of permissions. Those that are overdue are
    /// deleted first, so a key that one client has found expired is gone for all.
    pub async fn read_keys(
        &self,
        keys: &[(Bytes, bool)],
        consistency: Consistency,
        context: &RequestContext,
    ) -> Result<KeysAtRevision, RequestError> {
        let found = self.read_stored(keys, consistency, context).await?;
        let kvs = found.kvs.iter().flatten().filter(|_| found.has_deadlines);
        let overdue = self.overdue(kvs);
        if overdue.is_empty() {
            return Ok(found);
        }
        Box::pin(self.expire(overdue, context)).await?;
        Box::pin(self.read_stored(keys, Consistency::Linearizable, context)).await
    }

    async fn read_stored(
        &self,
        keys: &[(Bytes, bool)],
        consistency: Consistency,
        context: &RequestContext,
    ) -> Result<KeysAtRevision, RequestError> {
        let reader = match consistency {
            Consistency::Linearizable => self.linearizable_reader(context).await?,
            Consistency::Stale(least) => {
                (self.stale_reader(least.max(self.last_replied()), context)).await?
            }
        };
        let range = match keys {
            [(key, _)] => KeyRange::single(key.clone()),
            _ => KeyRange::all(),
        };
        let read = pin!(reader.read_keys(keys));
        match self.await_shards(&reader, &range, context, read).await? {
            Ok(found) => {
                self.has_replied(found.revision);
                Ok(found)
            }
            Err(error) => Err(self.read_error(error, &context.caller).await),
        }
    }

    /// Returns the transactions that delete the first of these keys whose deadlines have passed, by this node's estimate.
    pub fn overdue<'a>(&self, kvs: impl Iterator<Item = &'a KeyValue>) -> Vec<Txn> {
        let is_overdue = |kv: &&KeyValue| matches!(Expiry::of(kv.lease), Some(Expiry::At(ms)) if ms < self.log_time_ms());
        let overdue = kvs.filter(is_overdue).take(EXPIRIES_MAX);
        overdue.map(|kv| expiry_of(&kv.key, kv.lease)).collect()
    }

    /// Commits those. Errors: one of them may not have been applied, which has no effect for the caller.
    pub async fn expire(
        &self,
        overdue: Vec<Txn>,
        context: &RequestContext,
    ) -> Result<(), RequestError> {
        let context = context
            .clone()
            .for_caller(Caller::Cluster)
            .identified_by(None);
        for txn in overdue {
            match self.execute(Request::Txn(txn), &context).await {
                Err(RequestError::Unknown(reason)) => {
                    return Err(RequestError::Unavailable(reason));
                }
                result => drop(result?),
            }
        }
        Ok(())
    }

    /// Returns true if each step of such a transaction can get a revision of its own: it is small, and has keys of one shard.
    pub fn is_sequence(&self, txn: &Txn) -> bool {
        let mut shards = txn.keys_of_sequence().map(|key| self.shard_of_key(key));
        let first = shards.next();
        txn.is_sequence() && shards.all(|shard| Some(shard) == first)
    }

    /// Commits a [sequence](Self::is_sequence) or a transaction with any number of operations. Returns false if its conditions have failed.
    /// It must have no failure branch.
    pub async fn commit_effects(
        &self,
        request: Request,
        context: &RequestContext,
    ) -> Result<bool, RequestError> {
        if let Request::Txn(txn) | Request::Sequence(txn) = &request {
            validate::txn(txn, &self.limits)?;
            if txn.has_durations() && !self.host.stale(SHARD)?.has_deadlines() {
                Box::pin(self.enable_deadlines(context)).await?;
            }
        }
        match self.execute(request, context).await {
            Ok(written) => Ok(written.reply.succeeded),
            Err(RequestError::Refused(
                refusal @ (Refusal::SessionExpired(_)
                | Refusal::StaleRequest(_)
                | Refusal::ReplyNotKept { .. }),
            )) => Err(RequestError::Unknown(refusal.to_string())),
            Err(error) => Err(error),
        }
    }

    async fn enable_deadlines(&self, context: &RequestContext) -> Result<(), RequestError> {
        let context = context
            .clone()
            .for_caller(Caller::Cluster)
            .identified_by(None);
        match self.execute(Request::EnableDeadlines, &context).await {
            Ok(_) => Ok(()),
            Err(RequestError::Unknown(reason)) => Err(RequestError::Unavailable(reason)),
            Err(RequestError::Refused(Refusal::LeaseExists(id))) => Err(RequestError::Invalid(
                format!("lease {id:x} has an id that expiring keys need: revoke it first"),
            )),
            Err(error) => Err(error),
        }
    }

    /// Returns true if a key may have changed after a revision. It sees every write that was acknowledged before this call.
    pub async fn has_changed(
        &self,
        key: &Bytes,
        since: Revision,
        context: &RequestContext,
    ) -> Result<bool, RequestError> {
        let reader = self.linearizable_reader(context).await?;
        let (keys, last) = (KeyRange::single(key.clone()), reader.revision());
        let search = async {
            if reader.data_shards().is_some() {
                reader.resolves(last).await;
            }
            let mut from = since + 1;
            while from <= last {
                let page = reader.events(&keys, from, EVENT_BYTES).await?;
                if !page.events.is_empty() {
                    return Ok(true);
                }
                from = page.through + 1;
            }
            Ok(false)
        };
        match timeout(self.remaining(context), search).await {
            Ok(Ok(has_changed)) => Ok(has_changed),
            Ok(Err(QueryError::Refused(Refusal::BadRevision { .. }))) => Ok(true),
            Ok(Err(error)) => Err(self.read_error(error, &context.caller).await),
            Err(_) => Err(RequestError::Unavailable(
                "the changes of a watched key were not found in time".to_owned(),
            )),
        }
    }
}
