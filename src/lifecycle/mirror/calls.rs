//! The calls with which a mirror follows and fences its source.

use std::time::Duration;

use bytes::Bytes;
use tonic::{
    Code, Request, Status, Streaming, codegen::tokio_stream::wrappers::ReceiverStream,
    metadata::MetadataValue, transport::Channel,
};

use super::source::{CALL_TIMEOUT, CallMode, SourceError, SourceMember, silence};
use crate::{
    backup::OWN_FORMAT,
    env::task::{Sender, channel, timeout},
    machine::{FenceId, SourceKind},
    proto::etcdserverpb::{
        self as pb, alarm_request::AlarmAction, kv_client::KvClient,
        maintenance_client::MaintenanceClient, watch_client::WatchClient,
        watch_request::RequestUnion,
    },
    rpc::etcd::signed,
    types::{NodeId, Revision},
};

/// The longest wait for the next part of a snapshot. The source may have to sort its data first.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(120);

/// The size of the largest response that is accepted, in bytes.
pub(super) const RESPONSE_BYTES: usize = 128 << 20;

/// The first key, and the end of a range without one.
pub(super) const ALL: Bytes = Bytes::from_static(&[0]);

/// A watch of the source.
pub(super) struct SourceWatch {
    requests: Sender<pb::WatchRequest>,
    responses: Streaming<pb::WatchResponse>,
}

/// A snapshot of the source that is arriving.
pub(super) struct SourceSnapshot<'a> {
    member: &'a SourceMember<'a>,
    parts: Streaming<pb::SnapshotResponse>,
}

impl<'a> SourceMember<'a> {
    /// Reads keys.
    pub async fn range(&self, range: pb::RangeRequest) -> Result<pb::RangeResponse, SourceError> {
        let send = |to, request| async { kv(to).range(request).await };
        self.call(CallMode::Own, range, send).await
    }

    /// Returns the revision of a linearizable read, also under a fence.
    pub async fn revision(&self) -> Result<Revision, SourceError> {
        let header = match self.kind() {
            // etcd takes an empty transaction for a serializable one.
            SourceKind::Etcd => self.range(read_of_nothing()).await?.header,
            SourceKind::Sisyphus => {
                let send = |to, request| async { kv(to).txn(request).await };
                let empty = pb::TxnRequest::default();
                self.call(CallMode::Own, empty, send).await?.header
            }
        };
        self.revision_in(header)
    }

    /// Returns the oldest revision that the source can read, if that is later than `known`.
    pub async fn compacted_after(&self, known: Revision) -> Result<Option<Revision>, SourceError> {
        let read = pb::RangeRequest {
            revision: signed(known),
            serializable: true,
            ..read_of_nothing()
        };
        match self.range(read).await {
            Err(error) if error.code() == Some(Code::OutOfRange) => {}
            read => return read.map(|_| None),
        }
        // Only the end of a watch names the revision.
        let mut watch = self.watch(known, Bytes::new()).await?;
        let cancelled = async {
            loop {
                let response = watch.next(self).await?;
                if response.canceled {
                    return Ok(Some(response.compact_revision.unsigned_abs()));
                }
            }
        };
        timeout(CALL_TIMEOUT, cancelled).await.unwrap_or(Ok(None))
    }

    /// Watches the keys up to `range_end` from a revision on. The watch ends if the member loses its leader.
    pub async fn watch(
        &self,
        from: Revision,
        range_end: Bytes,
    ) -> Result<SourceWatch, SourceError> {
        let (requests, stream) = channel(1);
        let create = RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key: ALL,
            range_end,
            start_revision: signed(from),
            fragment: true,
            ..pb::WatchCreateRequest::default()
        });
        let request_union = Some(create);
        let queued = requests.try_send(pb::WatchRequest { request_union });
        queued.expect("a new queue has room");
        let send = |to, mut request: Request<ReceiverStream<pb::WatchRequest>>| async {
            let required = MetadataValue::from_static("true");
            request.metadata_mut().insert("hasleader", required);
            let mut client = WatchClient::new(to).max_decoding_message_size(RESPONSE_BYTES);
            client.watch(request).await
        };
        let stream = ReceiverStream::new(stream);
        let responses = self.call(CallMode::Stream, stream, send).await?;
        Ok(SourceWatch {
            requests,
            responses,
        })
    }

    /// Begins to receive a snapshot, in the format of the source's own software.
    pub async fn snapshot(&'a self) -> Result<SourceSnapshot<'a>, SourceError> {
        let send = |to, mut request: Request<pb::SnapshotRequest>| async {
            let (name, format) = OWN_FORMAT;
            (request.metadata_mut()).insert(name, MetadataValue::from_static(format));
            let mut client = MaintenanceClient::new(to).max_decoding_message_size(RESPONSE_BYTES);
            client.snapshot(request).await
        };
        let request = pb::SnapshotRequest {};
        Ok(SourceSnapshot {
            member: self,
            parts: self.call(CallMode::Stream, request, send).await?,
        })
    }

    /// Returns the fences of the source, as far as this member has applied them.
    pub async fn fences(&self) -> Result<Vec<FenceId>, SourceError> {
        // etcd lists its alarms through its log, and the status shows whether there are any.
        if self.status().await?.errors.is_empty() {
            return Ok(Vec::new());
        }
        let alarms = self.alarm(pb::AlarmRequest::default()).await?.alarms;
        let members = alarms.into_iter().map(|it| NodeId(it.member_id));
        Ok(members.filter_map(FenceId::of).collect())
    }

    /// Raises or lifts a fence.
    pub async fn set_fence(&self, fence: FenceId, action: AlarmAction) -> Result<(), SourceError> {
        let request = pb::AlarmRequest {
            action: action.into(),
            member_id: fence.member().0,
            alarm: pb::AlarmType::Corrupt.into(),
        };
        self.alarm(request).await.map(drop)
    }

    async fn alarm(&self, alarm: pb::AlarmRequest) -> Result<pb::AlarmResponse, SourceError> {
        let send = |to, request| async { MaintenanceClient::new(to).alarm(request).await };
        self.call(CallMode::Own, alarm, send).await
    }
}

impl SourceWatch {
    /// Returns the next response of the member. May be cancelled.
    pub async fn next(
        &mut self,
        member: &SourceMember<'_>,
    ) -> Result<pb::WatchResponse, SourceError> {
        let response = self.responses.message().await;
        let response =
            response.and_then(|it| it.ok_or_else(|| Status::unavailable("the watch has ended")));
        let response = response.map_err(|status| member.failed(status))?;
        member.revision_in(response.header)?;
        if response.canceled && response.compact_revision == 0 {
            // The token may be the reason.
            member.forget_token();
            return Err(member.failed(Status::aborted(response.cancel_reason)));
        }
        Ok(response)
    }

    /// Asks for a report of progress, unless the last request is still waiting.
    pub fn request_progress(&self) {
        let request_union = Some(RequestUnion::ProgressRequest(pb::WatchProgressRequest {}));
        let _ = self.requests.try_send(pb::WatchRequest { request_union });
    }
}

impl SourceSnapshot<'_> {
    /// Returns the next bytes; `None` after the last ones.
    pub async fn next(&mut self) -> Result<Option<Bytes>, SourceError> {
        let part = timeout(SNAPSHOT_TIMEOUT, self.parts.message()).await;
        let part = part.unwrap_or_else(|_| Err(silence(SNAPSHOT_TIMEOUT)));
        let part = part.map_err(|status| self.member.failed(status))?;
        Ok(part.map(|it| it.blob))
    }
}

/// Returns a client of the KV service that accepts large responses.
pub(super) fn kv(to: Channel) -> KvClient<Channel> {
    KvClient::new(to).max_decoding_message_size(RESPONSE_BYTES)
}

/// Returns the cheapest read.
fn read_of_nothing() -> pb::RangeRequest {
    pb::RangeRequest {
        key: ALL,
        count_only: true,
        ..pb::RangeRequest::default()
    }
}
