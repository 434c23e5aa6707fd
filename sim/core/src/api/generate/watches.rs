//! Streams of the Watch service.

use bytes::Bytes;
use sisyphus::rpc::proto::etcdserverpb::{self as pb, watch_request::RequestUnion};

use super::{Messages, OperationDraws};
use crate::{api::ApiRequest, draw::log_uniform};

/// The most messages of a stream after the first.
const FURTHER_MAX: u64 = 6;

impl OperationDraws<'_> {
    /// Generates the messages of a stream.
    pub(super) fn watch_stream(&mut self) -> Messages {
        let message = |request_union| ApiRequest::Watch(pb::WatchRequest { request_union });
        let first = message(Some(self.create_watch()));
        let further = (0..self.rng.below(FURTHER_MAX + 1)).map(|_| {
            let request = match self.rng.below(20) {
                0 => None,
                1..9 => Some(self.create_watch()),
                9..13 => Some(RequestUnion::CancelRequest(pb::WatchCancelRequest {
                    watch_id: self.rng.below(4) as i64,
                })),
                _ => Some(RequestUnion::ProgressRequest(pb::WatchProgressRequest {})),
            };
            (log_uniform(&mut self.rng, 1, 200) - 1, message(request))
        });
        (first, further.collect())
    }

    fn create_watch(&mut self) -> RequestUnion {
        let (key, range_end) = match self.rng.chance(0.4) {
            true => (
                self.sometimes(0.5, |_| Bytes::from_static(&[0])),
                Bytes::from_static(&[0]),
            ),
            false => self.keys(),
        };
        RequestUnion::CreateRequest(pb::WatchCreateRequest {
            key,
            range_end,
            start_revision: self.sometimes(0.7, Self::revision),
            progress_notify: self.rng.chance(0.4),
            filters: (0..2).filter(|_| self.rng.chance(0.15)).collect(),
            prev_kv: self.rng.chance(0.4),
            watch_id: self.sometimes(0.3, |draws| draws.rng.between(1, 3) as i64),
            fragment: self.rng.chance(0.4),
        })
    }
}
