//! The leases of the source. It has no stream of them, so the leader asks for a lease before it copies its first key, and lists all of
//! them now and then. The deletions of their keys arrive as events.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::try_join_all;
use tonic::{Status, codegen::tokio_stream::wrappers::ReceiverStream};

use super::{
    calls::RESPONSE_BYTES,
    leader::MirrorLeader,
    setback,
    source::{CallMode, SourceError, SourceMember},
};
use crate::{
    env::{
        rare,
        task::{channel, timeout},
    },
    gateway::{GatewayResult, SHARD},
    machine::{Expiry, MirrorCommand, SourceKind},
    proto::etcdserverpb::{self as pb, lease_client::LeaseClient},
    rpc::LeaseTime,
};

/// The most questions about leases that are in progress at a time.
const QUESTIONS_MAX: usize = 64;

/// The most leases that one entry changes.
const ENTRY_LEASES_MAX: usize = 4_096;

impl MirrorLeader<'_> {
    /// Returns the durations of those of these leases that the mirror may lack. One that has ended is left out.
    pub async fn unknown_leases(
        &self,
        member: &SourceMember<'_>,
        mut ids: BTreeSet<i64>,
    ) -> Result<Vec<(i64, u64)>, SourceError> {
        let is_deadline = |id| member.kind() == SourceKind::Sisyphus && Expiry::of(id).is_some();
        ids.retain(|id| !is_deadline(*id) && !self.leases.lock().contains_key(id));
        member.durations(&Vec::from_iter(ids)).await
    }

    /// Gives the mirror the leases that a member lists, if its epoch lasts. An id may have been used again, so it also asks for the
    /// first `rechecked` of the known ones.
    pub async fn copy_leases(
        &self,
        member: &SourceMember<'_>,
        epoch: u64,
        rechecked: usize,
    ) -> GatewayResult {
        let snapshot = self.mirror.link.host.snapshot(SHARD).await;
        let own = snapshot?.lease_durations();
        let listed = member.lease_ids().await?;
        let is_known = |id| own.get(id).is_some_and(|ttl_s| *ttl_s > 0);
        let wanted =
            (listed.iter().enumerate()).filter(|(at, id)| *at < rechecked || !is_known(*id));
        let wanted = Vec::from_iter(wanted.map(|(_, id)| *id));
        let is_ended = |id: &i64| listed.binary_search(id).is_err();
        let ended = Vec::from_iter(own.keys().copied().filter(is_ended));

        let entry_leases_max = rare::bound("leases in an entry of a mirror", ENTRY_LEASES_MAX, 1);
        for ids in wanted.chunks(entry_leases_max) {
            let mut granted = member.durations(ids).await?;
            granted.retain(|(id, ttl_s)| own.get(id) != Some(ttl_s));
            self.commit_leases(epoch, granted, Vec::new()).await?;
        }
        for ids in ended.chunks(entry_leases_max) {
            self.commit_leases(epoch, Vec::new(), ids.to_vec()).await?;
        }
        let mut known = own;
        known.retain(|id, ttl_s| *ttl_s > 0 && !is_ended(id));
        *self.leases.lock() = known;
        Ok(())
    }

    async fn commit_leases(
        &self,
        epoch: u64,
        granted: Vec<(i64, u64)>,
        ended: Vec<i64>,
    ) -> GatewayResult {
        if granted.is_empty() && ended.is_empty() {
            return Ok(());
        }
        let command = MirrorCommand::Leases {
            epoch,
            granted,
            ended,
        };
        if !self.mirror.commit(command).await? {
            return Err(setback("the mirror has entered another phase"));
        }
        Ok(())
    }
}

impl SourceMember<'_> {
    /// Returns the ids of all leases, ascending, as far as this member has applied them.
    pub async fn lease_ids(&self) -> Result<Vec<i64>, SourceError> {
        let send = |to, request| async {
            let mut client = LeaseClient::new(to).max_decoding_message_size(RESPONSE_BYTES);
            client.lease_leases(request).await
        };
        let listed = (self.call(CallMode::Own, pb::LeaseLeasesRequest {}, send)).await?;
        self.revision_in(listed.header)?;
        let mut ids = Vec::from_iter(listed.leases.into_iter().map(|it| it.id));
        ids.sort_unstable();
        Ok(ids)
    }

    /// Returns the times of a lease; `None` if it does not exist.
    pub async fn lease_time(&self, id: i64) -> Result<Option<LeaseTime>, SourceError> {
        let send = |to, request| async { LeaseClient::new(to).lease_time_to_live(request).await };
        let request = pb::LeaseTimeToLiveRequest { id, keys: false };
        let time = self.call(CallMode::Own, request, send).await?;
        Ok((time.granted_ttl > 0).then(|| LeaseTime {
            granted_s: time.granted_ttl.unsigned_abs(),
            // Under a fence it runs on below zero.
            remaining_s: time.ttl.max(0).unsigned_abs(),
        }))
    }

    /// Renews a lease for a client. Returns `None` if it does not exist.
    pub async fn renew(&self, id: i64, within: Duration) -> Result<Option<LeaseTime>, SourceError> {
        let (requests, stream) = channel(1);
        let queued = requests.try_send(pb::LeaseKeepAliveRequest { id });
        queued.expect("a new queue has room");
        let send = |to, request| async {
            let mut renewals = LeaseClient::new(to).lease_keep_alive(request).await?;
            let renewal = timeout(within, renewals.get_mut().message()).await;
            let renewal = renewal.unwrap_or(Ok(None))?;
            let renewal =
                renewal.ok_or_else(|| Status::unavailable("the renewal has no response"))?;
            Ok(tonic::Response::new(renewal))
        };
        let mode = CallMode::Passed(within);
        let renewal = self.call(mode, ReceiverStream::new(stream), send).await?;
        self.revision_in(renewal.header)?;
        let granted_s = renewal.ttl.unsigned_abs();
        Ok((renewal.ttl > 0).then_some(LeaseTime {
            granted_s,
            remaining_s: granted_s,
        }))
    }

    /// Returns the duration of each of these leases in seconds, unless it has ended.
    async fn durations(&self, ids: &[i64]) -> Result<Vec<(i64, u64)>, SourceError> {
        let mut durations = Vec::new();
        for ids in ids.chunks(rare::bound("questions about leases", QUESTIONS_MAX, 1)) {
            let times = try_join_all(ids.iter().map(|id| self.lease_time(*id))).await?;
            let found = ids.iter().zip(times);
            durations.extend(found.filter_map(|(id, time)| Some((*id, time?.granted_s))));
        }
        Ok(durations)
    }
}
