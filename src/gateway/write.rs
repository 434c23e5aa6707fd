//! Writes.

use bytes::Bytes;

use super::{
    Gateway, RequestContext, SHARD,
    admission::wait_within,
    shards::{in_shard, mismatched_reply},
    validate,
};
use crate::{
    GatewayError, GatewayResult,
    cluster::Reason,
    env::{rare, task::timeout},
    machine::{
        AuthError, CALLERS_VERSION, Caller, Command, Refusal, Reply, Request, ShardSet, Txn, since,
        single_slot, slot_of, tag_of_command,
    },
    rpc::LeaderResult,
    types::{Revision, ShardId, Term},
};

/// The reply to a committed write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteReply {
    /// The state machine's reply.
    pub reply: Reply,
    /// The term in which the write was committed.
    pub term: Term,
}

impl Gateway {
    /// Executes a transaction; exactly once if the context has an identity.
    #[doc(hidden)]
    pub async fn transact(&self, txn: Txn, context: &RequestContext) -> GatewayResult<WriteReply> {
        validate::operation_counts(&txn, self.operations_max)?;
        validate::txn(&txn, &self.limits)?;
        self.traffic.count_txn(&txn);
        if !txn.writes() {
            return Box::pin(self.read_txn(txn, context)).await;
        }
        if !self.has_whole_ranges() {
            Box::pin(self.check_ranges_fit(&txn, context)).await?;
        }
        if self.may_return_much(&txn) {
            Box::pin(self.reserve_reply(&txn, context)).await?;
        }
        if txn.is_extended() {
            let written = self.execute_when_supported(Request::Txn(txn), context);
            return Box::pin(written).await;
        }
        self.execute(Request::Txn(txn), context).await
    }

    /// Compacts the history before `revision`, which stays readable. With `is_physical` it waits until this node has
    /// removed the older versions from its files.
    #[doc(hidden)]
    pub async fn compact_history(
        &self,
        revision: Revision,
        is_physical: bool,
        context: &RequestContext,
    ) -> GatewayResult<WriteReply> {
        let compacted = self.execute(Request::Compact(revision), context).await?;
        if is_physical {
            self.remove_compacted(revision, context).await?;
        }
        Ok(compacted)
    }

    /// Waits until this node has removed the versions before `revision`. Errors: it takes too long, and continues.
    async fn remove_compacted(
        &self,
        revision: Revision,
        context: &RequestContext,
    ) -> GatewayResult {
        let reader = self.host.stale(SHARD)?;
        while !reader.is_reclaimed(revision) {
            let is_running = self.host.reclaim_space(SHARD).await.is_ok();
            if !is_running || !self.pause(context).await {
                let reason = "the history is compacted, but its space is not free yet";
                let all = reader.data_shards().map(ShardSet::all);
                let lagging = all.and_then(|all| reader.lagging_shard(all));
                let delayed = |shard| Reason::ShardDelays(shard, reason);
                return Err(GatewayError::Unknown(
                    lagging.map_or(reason.into(), delayed),
                ));
            }
        }
        Ok(())
    }

    pub(super) async fn execute(
        &self,
        request: Request,
        context: &RequestContext,
    ) -> GatewayResult<WriteReply> {
        if matches!(context.caller, Caller::User(_)) {
            Box::pin(self.check_leases(&request, context)).await?;
        }
        let slot = match &request {
            Request::Txn(txn) => single_slot(txn),
            Request::Sequence(txn) => txn.keys_of_sequence().next().map(|key| slot_of(key)),
            _ => None,
        };
        if context.caller != Caller::Anonymous && self.host.cluster_version(SHARD) < CALLERS_VERSION
        {
            // This node may be behind. Without its caller the command would be refused, and the session would keep that.
            let watched = self.watch_write(SHARD);
            let read = Box::pin(self.linearizable_reader(context)).await;
            watched.end_preparation(read.is_ok());
            read?;
        }
        let version = self.host.cluster_version(SHARD);
        let caller = context.caller.clone().at_version(version);
        let omits_caller = caller != context.caller;
        let mut command = Command {
            id: context.identity.map(|identity| identity.id),
            session_start: context
                .identity
                .map_or(0, |identity| identity.session_start),
            caller,
            request,
        }
        .encode_tagged((version >= since::TAGS).then(|| self.host.new_tag()));
        validate::command(&command, &self.limits)?;
        let (began_us, mut attempts) = (self.clock.now_us(), 0);
        let admission = self.large_writes.admit(command.len(), began_us);
        let reason = "too many large writes are in progress: send fewer at a time";
        let _admission = wait_within(self.remaining(context), reason, admission).await?;
        // The reason why an earlier attempt may have had an effect.
        let mut doubt = None;
        loop {
            if self.host.mirror().bars(&command).is_some() {
                let diverted = Box::pin(self.mirror().divert(&command, context)).await;
                if let Some(written) = diverted.map_err(|it| with_doubt(it, doubt.clone()))? {
                    return Ok(written);
                }
            }
            attempts += 1;
            let shard = self.shard_of(slot);
            let error = match self.attempt(shard, command.clone(), context).await {
                Ok(LeaderResult::Applied { .. })
                    if context.identity.is_some() && rare::buggify("ask again") =>
                {
                    let reason = Reason::from("the simulation discarded the reply");
                    doubt = Some(reason.clone());
                    GatewayError::Unknown(reason)
                }
                Ok(LeaderResult::Applied {
                    outcome: Err(Refusal::Auth(AuthError::UserEmpty)),
                    ..
                }) if omits_caller => {
                    let reason = "this node did not know the users yet: try again".into();
                    return Err(with_doubt(GatewayError::Unavailable(reason), doubt));
                }
                Ok(LeaderResult::Applied { at, outcome }) => {
                    self.report_slow_write(began_us, attempts);
                    let reply =
                        outcome.map_err(|refusal| self.refused(refusal, &context.caller))?;
                    self.has_replied(reply.revision);
                    self.observe_reply(&reply);
                    let term = match shard {
                        SHARD => at.term,
                        _ => self.term(),
                    };
                    return Ok(WriteReply { reply, term });
                }
                Ok(LeaderResult::NotDone(reason)) => GatewayError::Unavailable(reason),
                Ok(LeaderResult::NoSpace) => return Err(with_doubt(GatewayError::NoSpace, doubt)),
                Ok(LeaderResult::Unknown(reason)) => {
                    doubt = Some(reason.clone());
                    GatewayError::Unknown(reason)
                }
                Ok(_) => return Err(mismatched_reply()),
                Err(error) => return Err(with_doubt(error, doubt)),
            };
            let is_retryable = doubt.is_none() || context.identity.is_some();
            if !is_retryable || !self.pause(context).await {
                return Err(with_doubt(error, doubt));
            }
            command = self.with_new_tag(command);
        }
    }

    /// Returns the command of the next attempt. The log may have a declined entry with the tag of the last one, whose "not done"
    /// would answer the next attempt even if that is executed.
    fn with_new_tag(&self, command: Bytes) -> Bytes {
        if tag_of_command(&command).is_none() {
            return command;
        }
        let decoded = Command::decode(command).expect("this node has encoded it");
        decoded.encode_tagged(Some(self.host.new_tag()))
    }

    pub(super) async fn attempt(
        &self,
        shard: ShardId,
        command: Bytes,
        context: &RequestContext,
    ) -> GatewayResult<LeaderResult> {
        let watched = self.watch_write(shard);
        let result = self.write_to(shard, command, context);
        let result = timeout(self.remaining(context), result)
            .await
            .unwrap_or_else(|_| {
                Err(GatewayError::Unknown(in_shard(
                    shard,
                    "no response within the deadline".into(),
                )))
            });
        self.slow.count(&result);
        watched.end(&result);
        result
    }
}

/// Returns the error of a write whose earlier attempt had an unknown outcome. That a later attempt had no
/// effect proves nothing about the earlier one.
fn with_doubt(error: GatewayError, doubt: Option<Reason>) -> GatewayError {
    match (error, doubt) {
        (GatewayError::Unavailable(_) | GatewayError::NoSpace, Some(reason)) => {
            GatewayError::Unknown(reason)
        }
        (GatewayError::Invalid(Reason::ReadOnly(_) | Reason::Fenced), Some(reason)) => {
            GatewayError::Unknown(reason)
        }
        (error, _) => error,
    }
}
