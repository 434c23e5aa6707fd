//! Calls to a server, and its answers in a form that can be compared.

use std::{fmt::Debug, time::Duration};

use sisyphus::{
    env::task::{channel, timeout},
    rpc::proto::etcdserverpb::{
        LeaseLeasesRequest, RangeRequest, ResponseHeader, WatchProgressRequest, WatchRequest,
        WatchResponse, kv_client::KvClient, lease_client::LeaseClient, watch_client::WatchClient,
        watch_request::RequestUnion,
    },
    rpc::proto::mvccpb::KeyValue,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Status, Streaming,
    transport::{Channel, Endpoint},
};

use crate::{etcd::generate::AnyRequest, support::PATIENCE};

/// The pause before a request for progress is repeated.
const PAUSE: Duration = Duration::from_millis(50);

/// The time in which etcd sends the past events of a watch. It looks for them every 100 ms.
const CATCH_UP: Duration = Duration::from_millis(400);

/// A server, whichever it is.
pub struct Store {
    channel: Channel,
    /// The latest revision in any answer.
    pub revision: i64,
    /// True if the server reports progress before the events that it covers (etcd issue 15220).
    pub has_early_progress: bool,
}

impl Store {
    /// Connects to a server as soon as it listens.
    pub async fn connect(address: &str) -> Store {
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap();
        let connected = async {
            loop {
                match endpoint.connect().await {
                    Ok(channel) => return channel,
                    Err(_) => sisyphus::env::task::sleep(PAUSE).await,
                }
            }
        };
        let channel = timeout(PATIENCE, connected).await.expect("a connection");
        Store {
            channel,
            revision: 1,
            has_early_progress: false,
        }
    }

    /// Executes a request. Returns the response without the identity of the server, or the code and text of the error.
    pub async fn answer(&mut self, request: &AnyRequest) -> String {
        match self.call(request).await {
            Ok(answer) => answer,
            Err(status) => format!("{:?}: {}", status.code(), status.message()),
        }
    }

    /// Returns all keys.
    pub async fn all(&mut self) -> Vec<KeyValue> {
        let all = RangeRequest {
            key: [0][..].into(),
            range_end: [0][..].into(),
            ..RangeRequest::default()
        };
        let mut kv = KvClient::new(self.channel.clone());
        kv.range(all).await.unwrap().into_inner().kvs
    }

    async fn call(&mut self, request: &AnyRequest) -> Result<String, Status> {
        let mut kv = KvClient::new(self.channel.clone());
        let mut leases = LeaseClient::new(self.channel.clone());
        match request.clone() {
            AnyRequest::Range(range) => {
                let mut response = kv.range(range).await?.into_inner();
                self.normalise(&mut response.header);
                Ok(text(&response))
            }
            AnyRequest::Put(put) => {
                let mut response = kv.put(put).await?.into_inner();
                self.normalise(&mut response.header);
                Ok(text(&response))
            }
            AnyRequest::Delete(delete) => {
                let mut response = kv.delete_range(delete).await?.into_inner();
                self.normalise(&mut response.header);
                Ok(text(&response))
            }
            AnyRequest::Txn(txn) => {
                let mut response = kv.txn(txn).await?.into_inner();
                self.normalise(&mut response.header);
                Ok(text(&response))
            }
            AnyRequest::Compact(compact) => {
                let mut response = kv.compact(compact).await?.into_inner();
                self.normalise(&mut response.header);
                Ok(text(&response))
            }
            AnyRequest::Grant(grant) => {
                let mut response = leases.lease_grant(grant).await?.into_inner();
                self.normalise(&mut response.header);
                Ok(text(&response))
            }
            AnyRequest::Revoke(revoke) => {
                let mut response = leases.lease_revoke(revoke).await?.into_inner();
                self.normalise(&mut response.header);
                Ok(text(&response))
            }
            AnyRequest::TimeToLive(lease) => {
                let mut response = leases.lease_time_to_live(lease).await?.into_inner();
                self.normalise(&mut response.header);
                // The time goes on between the two servers.
                response.ttl = response.ttl.signum();
                response.keys.sort();
                Ok(text(&response))
            }
            AnyRequest::Leases => {
                let response = leases.lease_leases(LeaseLeasesRequest {}).await?;
                let mut response = response.into_inner();
                self.normalise(&mut response.header);
                response.leases.sort_by_key(|lease| lease.id);
                Ok(text(&response))
            }
            AnyRequest::Watch(create) => self.watch(RequestUnion::CreateRequest(create)).await,
        }
    }

    /// Creates a watch. Returns its end, if it was cancelled, and its events up to the present.
    async fn watch(&self, create: RequestUnion) -> Result<String, Status> {
        let (requests, stream) = channel(1);
        let send = async |union| {
            let request_union = Some(union);
            let _ = requests.send(WatchRequest { request_union }).await;
        };
        send(create).await;
        let mut client = WatchClient::new(self.channel.clone());
        let watch = client.watch(ReceiverStream::new(stream)).await?;
        let mut watch = watch.into_inner();
        let (mut events, mut end) = (Vec::new(), String::new());
        loop {
            let is_behind = self.has_early_progress && events.is_empty();
            let pause = if is_behind { CATCH_UP } else { PAUSE };
            match timeout(pause, next(&mut watch)).await {
                Ok(response) => {
                    let response = response?;
                    if response.canceled {
                        let reason = (response.compact_revision, response.cancel_reason);
                        end = format!("cancelled: {reason:?}");
                    }
                    let is_progress = response.watch_id == -1 && !response.created;
                    events.extend(response.events);
                    if !end.is_empty() || is_progress {
                        return Ok(format!("{end}{events:?}"));
                    }
                }
                // A server ignores it while the watch is behind.
                Err(_) => send(RequestUnion::ProgressRequest(WatchProgressRequest {})).await,
            }
        }
    }

    /// Removes what identifies the server, and records the revision.
    fn normalise(&mut self, header: &mut Option<ResponseHeader>) {
        if let Some(header) = header {
            self.revision = self.revision.max(header.revision);
            (header.cluster_id, header.member_id, header.raft_term) = (0, 0, 0);
        }
    }
}

async fn next(watch: &mut Streaming<WatchResponse>) -> Result<WatchResponse, Status> {
    let response = watch.message().await?;
    response.ok_or_else(|| Status::unknown("the stream has ended"))
}

fn text(response: &impl Debug) -> String {
    format!("{response:?}")
}
