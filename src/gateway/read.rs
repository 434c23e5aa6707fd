//! Reads.
//!
//! A node whose disk is full or does not respond cannot apply new entries. Reads that need them are executed by
//! the leader, as transactions that write nothing.

use std::{pin::pin, time::Duration};

use super::{
    Gateway, RequestContext, SHARD, WriteReply,
    admission::{page_bytes, results_bytes},
    local_state::REPLACED,
    prefixes::KeyAccess,
    validate,
};
use crate::{
    GatewayError, GatewayResult,
    env::{rare, task::timeout},
    machine::{
        Caller, Footprint, MachineError, Op, OpResult, Page, Query, QueryError, Reader, Refusal,
        Reply, Request, Txn,
    },
    node::{Behind, RequestError},
    raft::RoleName,
    types::{Revision, Term},
};

/// The reason of a request that a leader has not answered. It must not begin with "no leader", which is an error of etcd.
pub(super) const LATE_LEADER: &str = "the wait for a leader has timed out";

/// The required freshness of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// The read sees every write that was acknowledged before it began.
    Linearizable,
    /// The read sees this node's own state as soon as that has reached the given revision, and every revision that the
    /// node has shown before. The revision of a client's last write guarantees that the client sees that write.
    Stale(Revision),
}

/// The reply to a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadReply {
    /// The keys found.
    pub page: Page,
    /// The shard's revision at the time of the read.
    pub revision: Revision,
    /// The node's term at the time of the read.
    pub term: Term,
    /// Maximum staleness of a stale read; `None` for a linearizable one.
    pub behind: Option<Behind>,
}

impl Gateway {
    /// Reads keys.
    #[doc(hidden)]
    pub async fn query(
        &self,
        query: Query,
        consistency: Consistency,
        context: &RequestContext,
    ) -> GatewayResult<ReadReply> {
        validate::query(&query)?;
        self.read_valid(query, consistency, context).await
    }

    /// Does the same without a check of the query's size.
    pub(super) async fn read_valid(
        &self,
        query: Query,
        consistency: Consistency,
        context: &RequestContext,
    ) -> GatewayResult<ReadReply> {
        let began_us = self.clock.now_us();
        if consistency == Consistency::Linearizable {
            // The disk works while the quorum is asked.
            self.host.prefetch(SHARD, &query.keys.start);
        }
        let (reader, behind) = match consistency {
            Consistency::Stale(least) => {
                let reader = self.stale_reader(least, context).await?;
                // Taken before the read, which can only see a newer state.
                (reader, Some(self.host.behind(SHARD)?))
            }
            // The leader helps with reads of the present alone.
            Consistency::Linearizable if query.revision > 0 => {
                (self.linearizable_reader(context).await?, None)
            }
            Consistency::Linearizable => match self.reader_unless_stalled(context).await? {
                Some(reader) => (reader, None),
                None => {
                    let read = || self.read_on_leader(query.clone(), context);
                    let bytes_of = |reply: &ReadReply| page_bytes(&reply.page);
                    return Box::pin(self.read_admitted(None, context, read, bytes_of)).await;
                }
            },
        };
        (self.mirror().admit_read(&reader, consistency, context)).await?;
        let ready_us = self.clock.now_us();
        let (reader, query) = (&reader, &query);
        let read = || async move {
            let read = pin!(reader.query(query));
            let result = self
                .await_shards(reader, &query.keys, context, read)
                .await?;
            self.read_result(result, context).await
        };
        let bytes_of = |(_, page): &(Revision, Page)| page_bytes(page);
        let (revision, page) = (self.read_admitted(Some(query), context, read, bytes_of)).await?;
        // A probe waits for each election and each start, and reports its own failure.
        if context.caller != Caller::Cluster {
            self.report_slow_read(began_us, ready_us, page.count);
            self.traffic.count(&query.keys.start, KeyAccess::Read);
        }
        self.has_replied(revision);
        Ok(ReadReply {
            page,
            revision,
            term: self.host.term(SHARD),
            behind,
        })
    }

    /// Returns the greatest revision in any reply.
    pub(super) fn last_replied(&self) -> Revision {
        self.host.last_replied()
    }

    /// Records the revision of a reply.
    #[doc(hidden)]
    pub fn has_replied(&self, revision: Revision) {
        self.host.has_replied(revision);
    }

    /// Executes a transaction that writes nothing. It needs no entry in the log.
    pub(super) async fn read_txn(
        &self,
        txn: Txn,
        context: &RequestContext,
    ) -> GatewayResult<WriteReply> {
        let Some(reader) = self.reader_unless_stalled(context).await? else {
            return self.execute(Request::Txn(txn), context).await;
        };
        // An empty transaction shows only the revision, which the mirror of a fenced cluster needs.
        if txn != Txn::default() || !reader.mirror().is_fenced() {
            let linearizable = Consistency::Linearizable;
            (self.mirror().admit_read(&reader, linearizable, context)).await?;
        }
        let (reader, txn) = (&reader, &txn);
        let read = || async move {
            let needs = |map: &_| Footprint::of(txn).touched(map);
            let read = pin!(reader.transaction(txn));
            let result = self.await_needed(reader, needs, context, read).await?;
            self.read_result(result, context).await
        };
        let bytes_of = |reply: &Reply| results_bytes(&reply.results);
        Ok(WriteReply {
            reply: self.read_admitted(None, context, read, bytes_of).await?,
            term: self.host.term(SHARD),
        })
    }

    /// Converts the error of a read, as [`Self::read_error`] does.
    pub(super) async fn read_result<T>(
        &self,
        result: Result<T, QueryError>,
        context: &RequestContext,
    ) -> GatewayResult<T> {
        match result {
            Ok(found) => Ok(found),
            Err(error) => Err(self.read_error(error, &context.caller).await.into()),
        }
    }

    /// Returns the error of a caller's failed read, and reports a damaged file.
    pub async fn read_error(&self, error: QueryError, caller: &Caller) -> RequestError {
        match error {
            QueryError::Refused(refusal) => self.refused(refusal, caller),
            QueryError::Machine(error) if error.is_damaged_file() && self.has_other_members() => {
                self.host.report_damage(SHARD, &error).await;
                let reason =
                    "the state of this node is damaged and being replaced: ask another node";
                RequestError::Unavailable(reason.into())
            }
            QueryError::Machine(MachineError::Storage(error)) if self.has_other_members() => {
                RequestError::Unavailable(format!("{error}: ask another node"))
            }
            QueryError::Machine(error) => RequestError::Failed(error.to_string()),
        }
    }

    fn has_other_members(&self) -> bool {
        let roster = self.host.roster(SHARD);
        roster.is_ok_and(|roster| roster.borrow().membership.voters.len() > 1)
    }

    /// Returns a linearizable reader; `None` if this node lacks entries that it cannot apply at the moment.
    async fn reader_unless_stalled(
        &self,
        context: &RequestContext,
    ) -> Result<Option<Reader>, RequestError> {
        let ticks = u64::from(self.limits.heartbeat_ticks + self.limits.election_ticks);
        let patience = Duration::from_millis(ticks * self.limits.tick_ms);
        self.fresh_reader(Some(patience), context).await
    }

    /// Returns true if this node cannot write to its log, and follows a leader that can help.
    fn has_stalled_behind_leader(&self) -> bool {
        let raft = self.host.standing(SHARD);
        raft.is_some_and(|raft| {
            raft.is_stalled && raft.leader.is_some() && raft.role != RoleName::Leader
        })
    }

    /// Has the leader execute a query.
    async fn read_on_leader(
        &self,
        query: Query,
        context: &RequestContext,
    ) -> GatewayResult<ReadReply> {
        rare::probe("the leader executed a read for a node with a stalled disk");
        let txn = Txn::of(Op::Range(query));
        let unavailable = |reason| GatewayError::Unavailable(reason);
        // A read must not use up a sequence number: after "not done" the client may send a write with it.
        let context = context.clone().identified_by(None);
        match self.execute(Request::Txn(txn), &context).await {
            Ok(WriteReply { mut reply, term }) => match reply.results.pop() {
                Some(OpResult::Range(page)) => Ok(ReadReply {
                    page,
                    revision: reply.revision,
                    term,
                    behind: None,
                }),
                _ => Err(unavailable("the leader's reply has no keys".into())),
            },
            // A read has no effect.
            Err(GatewayError::Unknown(reason)) => Err(unavailable(reason)),
            // These limits are those of a transaction. Other nodes read the range in pages.
            Err(GatewayError::Refused(
                Refusal::ReplyTooLarge { .. } | Refusal::TooManyReads { .. },
            )) => {
                let reason =
                    "the disk of this node has stalled, and the range is large: ask another node";
                Err(unavailable(reason.into()))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns a reader of keys for the caller. In a mirror, a linearizable one also sees the writes that the source has acknowledged.
    pub(super) async fn reader_for(
        &self,
        consistency: Consistency,
        context: &RequestContext,
    ) -> GatewayResult<Reader> {
        let reader = match consistency {
            Consistency::Linearizable => self.linearizable_reader(context).await?,
            Consistency::Stale(least) => self.stale_reader(least, context).await?,
        };
        (self.mirror().admit_read(&reader, consistency, context)).await?;
        Ok(reader)
    }

    /// Returns a reader for the caller that sees every write acknowledged before this call.
    pub(super) async fn linearizable_reader(
        &self,
        context: &RequestContext,
    ) -> Result<Reader, RequestError> {
        let reader = self.fresh_reader(None, context).await?;
        Ok(reader.expect("it waits until the deadline"))
    }

    /// Waits for a linearizable reader. With a `patience`, checks in such intervals whether this node has stalled, and
    /// returns `None` if so. One timer serves this and the deadline.
    async fn fresh_reader(
        &self,
        patience: Option<Duration>,
        context: &RequestContext,
    ) -> Result<Option<Reader>, RequestError> {
        let mut fresh = pin!(self.host.fresh(SHARD));
        loop {
            let remaining = self.remaining(context);
            let interval = patience.filter(|patience| *patience < remaining);
            match timeout(interval.unwrap_or(remaining), &mut fresh).await {
                Ok(Ok(reader)) if !reader.is_sealed() => {
                    return Ok(Some(reader.for_caller(context.caller.clone())));
                }
                Ok(Ok(_) | Err(RequestError::Unavailable(_))) if self.pause(context).await => {
                    fresh.set(self.host.fresh(SHARD));
                }
                Ok(Ok(_)) => {
                    let reason = "the restored cluster has not chosen its revision yet";
                    return Err(RequestError::Unavailable(reason.into()));
                }
                Ok(Err(error)) => return Err(error),
                Err(_) if interval.is_some() => {}
                Err(_) => return Err(self.late_read(LATE_LEADER.to_owned())),
            }
            if patience.is_some() && self.has_stalled_behind_leader() {
                return Ok(None);
            }
        }
    }

    /// Returns a reader for the caller of this node's own state as soon as that has reached revision `least`, and all that
    /// the node has shown.
    pub(super) async fn stale_reader(
        &self,
        least: Revision,
        context: &RequestContext,
    ) -> Result<Reader, RequestError> {
        self.await_local_state(context).await?;
        let reader = self.local_reader()?;
        // Only now does a node that has started know what it may have shown before.
        let least = least.max(self.last_replied());
        if let Ok(true) = timeout(self.remaining(context), reader.reached(least)).await {
            return Ok(reader.stale_from(least).for_caller(context.caller.clone()));
        }
        let revision = reader.revision();
        Err(self.late_read(format!(
            "this node is at revision {revision} and did not reach {least} in time"
        )))
    }

    /// Returns the error of a read whose state has not come in time: for this reason, unless a repair or the disk is to blame.
    fn late_read(&self, reason: String) -> RequestError {
        let stalled = "the disk of this node is full, or does not respond: ask another node";
        RequestError::Unavailable(if self.lacks_state() {
            REPLACED.into()
        } else if self.has_stalled_behind_leader() {
            stalled.into()
        } else {
            reason
        })
    }
}
