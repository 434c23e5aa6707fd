//! The requests of a front end that executes commands by itself: it reads single keys, and commits the effects on the condition that
//! those are unchanged.

use std::pin::pin;

use bytes::Bytes;
use futures_util::future::try_join_all;

use super::{
    Consistency, Gateway, RequestContext, SHARD,
    admission::{AdmittedRequest, read_for_client},
    prefixes::KeyAccess,
    validate,
};
use crate::{
    GatewayError, GatewayResult,
    env::{rare, task::timeout},
    machine::{
        Expiry, KeyRange, KeyValue, KeysAtRevision, QueryError, Reader, Refusal, Request, Txn,
        expiry_of, since,
    },
    node::Contender,
    types::{Revision, ShardId},
};

/// The most overdue keys that one request deletes at a time.
const EXPIRIES_MAX: usize = 256;

/// The size of the events that are read at a time, in bytes.
const EVENT_BYTES: usize = 4 << 10;

#[doc(hidden)]
impl Gateway {
    /// Returns the group that has a key, as far as this node knows.
    pub fn shard_of_key(&self, key: &[u8]) -> ShardId {
        self.host.shard_in_map(|map| map.shard_of(key))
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
    ) -> GatewayResult<KeysAtRevision> {
        (self.read_keys_within(keys, consistency, context, &mut |_| true)).await
    }

    /// Does the same. `admit` receives the size of the values so far, and returns false if that is too large.
    pub async fn read_keys_within(
        &self,
        keys: &[(Bytes, bool)],
        consistency: Consistency,
        context: &RequestContext,
        admit: &mut (dyn FnMut(usize) -> bool + Send),
    ) -> GatewayResult<KeysAtRevision> {
        for (key, _) in keys {
            self.traffic.count(key, KeyAccess::Read);
        }
        let mut found = self.read_stored(keys, consistency, context, admit).await?;
        if !found.has_deadlines {
            return Ok(found);
        }
        // A key that is due only after this moment may be shown, so the loop ends however many follow.
        let now_ms = self.log_time_ms();
        let has_overdue =
            |found: &KeysAtRevision| (found.kvs.iter().flatten()).any(|kv| kv.is_overdue(now_ms));
        while has_overdue(&found) {
            let at_a_time = rare::bound("the expiries of a request", EXPIRIES_MAX, 1);
            for kvs in found.kvs.chunks(at_a_time) {
                let overdue = self.overdue(kvs.iter().flatten());
                Box::pin(self.expire(overdue, context)).await?;
            }
            let before = found.revision;
            let again = Consistency::Linearizable;
            found = Box::pin(self.read_stored(keys, again, context, admit)).await?;
            // The time of a new leader can be behind this node's estimate.
            if found.revision == before && !Box::pin(self.pause(context)).await {
                let reason = "an expired key has not been deleted yet";
                return Err(GatewayError::Unavailable(reason.into()));
            }
        }
        Ok(found)
    }

    /// Counts the overdue keys that `is_counted` selects, without a check of permissions. Also returns the present revision, at which
    /// they were read.
    pub async fn count_overdue(
        &self,
        context: &RequestContext,
        is_counted: impl Fn(&[u8]) -> bool,
    ) -> GatewayResult<(Revision, u64)> {
        let reader = self.reader_for(Consistency::Linearizable, context).await?;
        if reader.has_deadlines() {
            self.await_log_time(context).await?;
        }
        let visit = |count: &mut u64, key: &[u8], _| *count += u64::from(is_counted(key));
        (self.scan_deadlines(&reader, self.log_time_ms(), context, visit)).await
    }

    /// Visits the keys that have deadlines, as this node knows them, without a check of permissions. Each comes with its remaining time
    /// in milliseconds, or `None` if it is overdue. Returns the revision at which they were read, and the summary that `visit` has built.
    pub async fn visit_deadlines<T: Default>(
        &self,
        context: &RequestContext,
        visit: impl Fn(&mut T, &[u8], Option<u64>),
    ) -> GatewayResult<(Revision, T)> {
        let reader = self.reader_for(Consistency::Stale(0), context).await?;
        let now_ms = self.log_time_ms();
        let visit = |summary: &mut T, key: &[u8], deadline_ms: u64| {
            visit(summary, key, deadline_ms.checked_sub(now_ms));
        };
        self.scan_deadlines(&reader, u64::MAX, context, visit).await
    }

    async fn scan_deadlines<T: Default>(
        &self,
        reader: &Reader,
        before_ms: u64,
        context: &RequestContext,
        visit: impl Fn(&mut T, &[u8], u64),
    ) -> GatewayResult<(Revision, T)> {
        let scan = Box::pin(reader.visit_deadlines(before_ms, visit));
        let result = (self.await_shards(reader, &KeyRange::all(), context, scan)).await?;
        self.read_result(result, context).await
    }

    /// Waits until this node's estimate of the log time can judge the deadlines of these keys.
    pub async fn await_time_of<'a>(
        &self,
        mut kvs: impl Iterator<Item = &'a KeyValue>,
        context: &RequestContext,
    ) -> GatewayResult {
        if kvs.any(|kv| Expiry::of(kv.lease).is_some()) {
            self.await_log_time(context).await?;
        }
        Ok(())
    }

    async fn read_stored(
        &self,
        keys: &[(Bytes, bool)],
        consistency: Consistency,
        context: &RequestContext,
        admit: &mut (dyn FnMut(usize) -> bool + Send),
    ) -> GatewayResult<KeysAtRevision> {
        let reader = self.reader_for(consistency, context).await?;
        let mut read_bytes = 0;
        let mut admit = |bytes| {
            read_bytes = bytes;
            admit(bytes)
        };
        let result = {
            let read = pin!(reader.read_keys_within(keys, &mut admit));
            let read = self.await_needed(&reader, |map| map.owners(keys), context, read);
            read_for_client(pin!(read)).await?
        };
        if let Some(request) = AdmittedRequest::current() {
            request.account().count_result(read_bytes);
        }
        let found = self.read_result(result, context).await?;
        self.has_replied(found.revision);
        if found.has_deadlines {
            (self.await_time_of(found.kvs.iter().flatten(), context)).await?;
        }
        Ok(found)
    }

    /// Returns the transactions that delete those of these keys whose deadlines have passed, by this node's estimate.
    pub fn overdue<'a>(&self, kvs: impl Iterator<Item = &'a KeyValue>) -> Vec<Txn> {
        let now_ms = self.log_time_ms();
        let overdue = kvs.filter(|kv| kv.is_overdue(now_ms));
        overdue.map(|kv| expiry_of(&kv.key, kv.lease)).collect()
    }

    /// Commits such transactions, all at once. Errors: one of them may not have been applied, which has no effect for the caller.
    pub async fn expire(&self, overdue: Vec<Txn>, context: &RequestContext) -> GatewayResult {
        if self.host.mirror().source.is_some() {
            // The source deletes them.
            return Ok(());
        }
        let context = context.of_cluster();
        let commit = |txn| self.execute(Request::Txn(txn), &context);
        match try_join_all(overdue.into_iter().map(commit)).await {
            Err(GatewayError::Unknown(reason)) => Err(GatewayError::Unavailable(reason)),
            result => result.map(drop),
        }
    }

    /// Returns true if each step of such a transaction can get a revision of its own: it is small, and has keys of one shard.
    pub fn is_sequence(&self, txn: &Txn) -> bool {
        let mut shards = txn.keys_of_sequence().map(|key| self.shard_of_key(key));
        let first = shards.next();
        txn.is_sequence() && shards.all(|shard| Some(shard) == first)
    }

    /// Returns true if a put in a sequence may leave out its value, to keep the present one.
    pub fn can_keep_values(&self) -> bool {
        self.host.cluster_version(SHARD) >= since::REPEATED_VALUES
    }

    /// Commits a [sequence](Self::is_sequence) or a transaction with any number of operations. Returns false if its conditions have failed.
    /// It must have no failure branch.
    pub async fn commit_effects(
        &self,
        request: Request,
        context: &RequestContext,
    ) -> GatewayResult<bool> {
        if self.host.mirror().source.is_some() {
            Box::pin(self.mirror().check_takes_effects(context)).await?;
        }
        if let Request::Txn(txn) | Request::Sequence(txn) = &request {
            validate::txn(txn, &self.limits)?;
            self.traffic.count_txn(txn);
            if txn.has_durations() && !self.host.stale(SHARD)?.has_deadlines() {
                Box::pin(self.enable_deadlines(context)).await?;
            }
        }
        match self.execute(request, context).await {
            Ok(written) => Ok(written.reply.succeeded),
            Err(GatewayError::Refused(
                refusal @ (Refusal::SessionExpired(_)
                | Refusal::StaleRequest(_)
                | Refusal::ReplyNotKept { .. }),
            )) => Err(GatewayError::Unknown(refusal.to_string().into())),
            Err(error) => Err(error),
        }
    }

    async fn enable_deadlines(&self, context: &RequestContext) -> GatewayResult {
        let context = context.of_cluster();
        match self.execute(Request::EnableDeadlines, &context).await {
            Ok(_) => Ok(()),
            Err(GatewayError::Unknown(reason)) => Err(GatewayError::Unavailable(reason)),
            Err(GatewayError::Refused(Refusal::LeaseExists(id))) => Err(GatewayError::Invalid(
                format!("lease {id:x} has an id that expiring keys need: revoke it first").into(),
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
    ) -> GatewayResult<bool> {
        let reader = self.reader_for(Consistency::Linearizable, context).await?;
        let (keys, last) = (KeyRange::single(key.clone()), reader.revision());
        let search = async {
            reader.resolves(last).await;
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
            Ok(Err(error)) => Err(self.read_error(error, &context.caller).await.into()),
            Err(_) => Err(GatewayError::Unavailable(
                "the changes of a watched key were not found in time".into(),
            )),
        }
    }
}
