//! Leases.

use std::{pin::pin, sync::atomic::Ordering};

use super::{Consistency, Gateway, RequestContext, SHARD, WriteReply, read::LATE_LEADER};
use crate::{
    GatewayError, GatewayResult,
    env::task::timeout,
    machine::{Access, Expiry, KeyRange, REPLY_BYTES_MAX, Refusal, Request},
    node::LeaseResult,
    rpc::{LeaseRequest, LeaseTime},
};

/// The longest duration in seconds, as in etcd.
pub const LEASE_TTL_MAX: u64 = 9_000_000_000;

/// The memory of a lease in a list of all, in bytes: its id, twice as a number and once encoded.
const LISTED_BYTES: usize = 32;

/// The bits of an id that count the milliseconds since 1970, and those below them that distinguish ids.
const ID_TIME_BITS: u32 = 40;
const ID_COUNT_BITS: u32 = 8;

impl Gateway {
    /// Creates a lease of at least the shortest duration that a change of leader does not exceed. `id` 0 lets the node
    /// choose one. Returns the id, the duration in seconds and the reply.
    #[doc(hidden)]
    pub async fn lease_grant(
        &self,
        id: i64,
        ttl_s: u64,
        context: &RequestContext,
    ) -> GatewayResult<(i64, u64, WriteReply)> {
        self.check_room_for_lease()?;
        let ttl_s = ttl_s.max(self.lease_ttl_min());
        loop {
            let chosen = match id {
                0 => self.new_lease_id(),
                id => id,
            };
            let request = Request::LeaseGrant { id: chosen, ttl_s };
            match self.execute_when_supported(request, context).await {
                Err(GatewayError::Refused(Refusal::LeaseExists(_))) if id == 0 => {}
                granted => return Ok((chosen, ttl_s, granted?)),
            }
        }
    }

    /// Ends a lease and deletes its keys.
    #[doc(hidden)]
    pub async fn lease_revoke(
        &self,
        id: i64,
        context: &RequestContext,
    ) -> GatewayResult<WriteReply> {
        self.execute_when_supported(Request::LeaseRevoke(id), context)
            .await
    }

    /// Renews a lease for its whole duration. Returns `None` if it does not exist or has ended.
    #[doc(hidden)]
    pub async fn lease_keep_alive(
        &self,
        id: i64,
        context: &RequestContext,
    ) -> GatewayResult<Option<LeaseTime>> {
        let settings = self.recent_settings(context).await?;
        if !settings.auth.is_unrestricted(&context.caller) {
            self.check_lease_holder(id, context).await?;
        }
        let request = LeaseRequest::KeepAlive(id);
        let time = time_of(self.ask_for_leases(request, context).await?)?;
        let renewals = u64::from(time.is_some());
        self.activity
            .renewals
            .fetch_add(renewals, Ordering::Relaxed);
        Ok(time)
    }

    /// Returns the times of a lease, or `None` if it does not exist or has ended. The deadline of a key counts as a lease, so that
    /// a copy of the key gets one.
    #[doc(hidden)]
    pub async fn lease_time_to_live(
        &self,
        id: i64,
        context: &RequestContext,
    ) -> GatewayResult<Option<LeaseTime>> {
        if let Some(expiry @ Expiry::At(_)) = Expiry::of(id)
            && self.linearizable_reader(context).await?.has_deadlines()
        {
            self.await_log_time(context).await?;
            let remaining_ms = expiry.remaining_ms(self.log_time_ms());
            return Ok(Some(LeaseTime {
                granted_s: remaining_ms.div_ceil(1_000).clamp(1, LEASE_TTL_MAX),
                remaining_s: (remaining_ms / 1_000).clamp(1, LEASE_TTL_MAX),
            }));
        }
        let request = LeaseRequest::TimeToLive(id);
        time_of(self.ask_for_leases(request, context).await?)
    }

    /// Returns the ids of all leases, ascending. Errors: the caller may not read the keys of all.
    #[doc(hidden)]
    pub async fn lease_ids(&self, context: &RequestContext) -> GatewayResult<Vec<i64>> {
        let (count, _) = self.host.stale(SHARD)?.lease_count();
        self.reserve_response(count * LISTED_BYTES, context).await?;
        let LeaseResult::All(ids) = self.ask_for_leases(LeaseRequest::List, context).await? else {
            return Err(mismatched());
        };
        let settings = self.recent_settings(context).await?;
        if !settings.auth.is_unrestricted(&context.caller) {
            let reader = self.linearizable_reader(context).await?;
            for id in &ids {
                let read = pin!(reader.check_lease(*id, Access::Read));
                if let Err(error) =
                    (self.await_shards(&reader, &KeyRange::all(), context, read)).await?
                {
                    return Err(self.read_error(error, &context.caller).await.into());
                }
            }
        }
        Ok(ids)
    }

    /// Returns the keys of a lease, ascending. Errors: the caller does not have this access to all of them, or they are too large.
    #[doc(hidden)]
    pub async fn attached_keys(
        &self,
        id: i64,
        access: Access,
        context: &RequestContext,
    ) -> GatewayResult<Vec<bytes::Bytes>> {
        let reader = &self.reader_for(Consistency::Linearizable, context).await?;
        let bytes_max = self.limits.message_bytes_max.max(REPLY_BYTES_MAX);
        let bytes_of = |keys: &Vec<bytes::Bytes>| {
            size_of_val(&keys[..]) + keys.iter().map(|key| key.len()).sum::<usize>()
        };
        let read = || async move {
            let read = pin!(reader.first_lease_keys(id, access, bytes_max));
            let result = (self.await_shards(reader, &KeyRange::all(), context, read)).await?;
            let keys = self.read_result(result, context).await?;
            if bytes_of(&keys) >= bytes_max {
                return Err(GatewayError::TooLarge(format!(
                    "the keys of the lease take more than {} MiB: ask without them, or raise `limits.message_bytes_max`",
                    bytes_max >> 20
                )));
            }
            Ok(keys)
        };
        self.read_admitted(None, context, read, bytes_of).await
    }

    /// Errors: the caller may not write all keys of a lease.
    pub(super) async fn check_lease_holder(
        &self,
        id: i64,
        context: &RequestContext,
    ) -> GatewayResult {
        let reader = self.linearizable_reader(context).await?;
        let read = pin!(reader.check_lease(id, Access::Write));
        let result = (self.await_shards(&reader, &KeyRange::all(), context, read)).await?;
        self.read_result(result, context).await
    }

    async fn ask_for_leases(
        &self,
        request: LeaseRequest,
        context: &RequestContext,
    ) -> GatewayResult<LeaseResult> {
        loop {
            if self.host.mirror().is_read_only()
                && let Some(result) = Box::pin(self.mirror().divert_lease(request, context)).await?
            {
                return Ok(result);
            }
            let asked = self.host.lease(SHARD, request, self.expiry_us(context));
            let reason = match timeout(self.remaining(context), asked).await {
                Ok(Ok(LeaseResult::Retry(reason))) => reason,
                Ok(result) => return Ok(result?),
                Err(_) => LATE_LEADER.to_owned(),
            };
            if !self.pause(context).await {
                return Err(GatewayError::Unavailable(reason.into()));
            }
        }
    }

    /// Executes a request. A new cluster supports it as soon as a majority has started. One with older members does not,
    /// however late the deadline is, so the wait has a limit of its own.
    pub(super) async fn execute_when_supported(
        &self,
        request: Request,
        context: &RequestContext,
    ) -> GatewayResult<WriteReply> {
        let mut attempts = self.limits.request_timeout_ms / self.limits.tick_ms;
        loop {
            match self.execute(request.clone(), context).await {
                Err(GatewayError::Refused(Refusal::VersionTooLow { .. }))
                    if context.identity.is_none() && attempts > 0 && self.pause(context).await =>
                {
                    attempts -= 1;
                }
                result => return result,
            }
        }
    }

    /// Returns the shortest duration in seconds: one and a half election timeouts, as in etcd.
    fn lease_ttl_min(&self) -> u64 {
        let election_ms = self.election_timeout().as_millis() as u64;
        (election_ms * 3 / 2).div_ceil(1_000).max(1)
    }

    /// Returns an id that no other node chooses: its number, the time and a counter.
    pub(super) fn new_lease_id(&self) -> i64 {
        let count = self
            .lease_count
            .fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let count = count & ((1 << ID_COUNT_BITS) - 1);
        let time_ms = self.clock.wall_ms() & ((1 << ID_TIME_BITS) - 1);
        let node = self.host.id().0 << (ID_TIME_BITS + ID_COUNT_BITS);
        ((node | time_ms << ID_COUNT_BITS | count) & i64::MAX as u64) as i64
    }
}

/// Returns the times in the reply to a request about one lease.
fn time_of(result: LeaseResult) -> GatewayResult<Option<LeaseTime>> {
    match result {
        LeaseResult::Lease(time) => Ok(time),
        _ => Err(mismatched()),
    }
}

fn mismatched() -> GatewayError {
    GatewayError::Unavailable("the leader's reply is about something else".into())
}
