//! The watches of the recordings.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Value, json};
use sisyphus::{
    env::task::{self, Sender, timeout},
    rpc::proto::{
        etcdserverpb::{
            WatchCancelRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
            WatchResponse, watch_client::WatchClient, watch_request::RequestUnion,
        },
        mvccpb::Event,
    },
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Streaming, transport::Channel};

use crate::{
    kube::messages::{Leases, event, flag, number, object, revision, text},
    support::PATIENCE,
};

/// The pause before a request for progress is repeated.
const PAUSE: Duration = Duration::from_millis(20);

/// A stream of watches, and what has arrived on it.
pub struct WatchStream {
    requests: Sender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    /// The events of each watch since its creation.
    events: BTreeMap<i64, Vec<Event>>,
    /// The responses that ended a watch.
    ended: BTreeMap<i64, Value>,
    /// The last revision for which progress was reported.
    progress: i64,
}

impl WatchStream {
    pub async fn open(channel: &Channel) -> WatchStream {
        let mut client = WatchClient::new(channel.clone());
        let (requests, stream) = task::channel(16);
        let mut request = tonic::Request::new(ReceiverStream::new(stream));
        let metadata = request.metadata_mut();
        metadata.insert("hasleader", "true".parse().unwrap());
        WatchStream {
            requests,
            responses: client.watch(request).await.unwrap().into_inner(),
            events: BTreeMap::new(),
            ended: BTreeMap::new(),
            progress: 0,
        }
    }

    async fn send(&self, request: RequestUnion) {
        let request_union = Some(request);
        self.requests
            .send(WatchRequest { request_union })
            .await
            .unwrap();
    }

    /// Receives a response within a time. Events must not follow progress that covers them.
    async fn receive(&mut self, within: Duration) -> Option<WatchResponse> {
        let response = timeout(within, self.responses.message()).await.ok()?;
        let response = response.expect("the stream continues").expect("it is open");
        let header = revision(response.header);
        for one in &response.events {
            let at = one.kv.as_ref().unwrap().mod_revision;
            assert!(
                at > self.progress && at <= header,
                "{at} after {}",
                self.progress
            );
        }
        let events = response.events.iter().cloned();
        self.events
            .entry(response.watch_id)
            .or_default()
            .extend(events);
        if response.canceled {
            let end = json!({ "canceled": true, "compact_revision": response.compact_revision });
            self.ended.insert(response.watch_id, object(end));
        }
        if response.events.is_empty() && !response.created && !response.canceled {
            self.progress = header;
        }
        Some(response)
    }

    pub async fn step(&mut self, step: &Value, leases: &Leases) {
        if let Some(create) = step.get("create") {
            self.send(RequestUnion::CreateRequest(WatchCreateRequest {
                key: text(create, "key").into(),
                range_end: text(create, "range_end").into(),
                start_revision: number(create, "start_revision"),
                prev_kv: flag(create, "prev_kv"),
                progress_notify: flag(create, "progress_notify"),
                ..WatchCreateRequest::default()
            }))
            .await;
            loop {
                let response = self.receive(PATIENCE).await.expect("a response");
                if response.created {
                    assert_eq!(response.watch_id, number(step, "watch_id"));
                    assert_eq!(revision(response.header), number(step, "r"));
                    return;
                }
            }
        }
        if let Some(wanted) = step.get("progress").and_then(Value::as_i64) {
            while self.progress != wanted {
                let request = WatchProgressRequest {};
                self.send(RequestUnion::ProgressRequest(request)).await;
                while self.receive(PAUSE).await.is_some() {}
            }
        }
        if let Some(watch_id) = step.get("cancel").and_then(Value::as_i64) {
            let request = WatchCancelRequest { watch_id };
            self.send(RequestUnion::CancelRequest(request)).await;
        }
        if let Some(wanted) = step.get("events").and_then(Value::as_array) {
            let id = number(step, "watch_id");
            let is_done = |stream: &WatchStream| {
                stream.events.get(&id).map_or(0, Vec::len) >= wanted.len()
                    && (step.get("end").is_none() || stream.ended.contains_key(&id))
            };
            while !is_done(self) {
                let events = self.events.get(&id).cloned();
                let response = self.receive(PATIENCE).await;
                assert!(response.is_some(), "{events:?} instead of {wanted:?}");
            }
            let events = self.events.entry(id).or_default().iter();
            let events: Vec<Value> = events.map(|one| event(one, leases)).collect();
            assert_eq!(&events, wanted);
            assert_eq!(self.ended.get(&id), step.get("end"));
        }
    }
}
