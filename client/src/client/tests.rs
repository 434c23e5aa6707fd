//! Tests of calls against scripted servers.

use std::{
    collections::{BTreeSet, VecDeque},
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio_stream::{Empty, wrappers::TcpListenerStream};
use tonic::{Request, Response, Status, transport::Server};

use super::*;
use crate::{
    env::task::{Tasks, sleep, spawn},
    rpc::{
        etcd::{CLIENT_ID, SEQUENCE, SESSION_START, not_done},
        proto::etcdserverpb::{
            AlarmRequest, AlarmResponse, CompactionRequest, CompactionResponse, DefragmentRequest,
            DefragmentResponse, DeleteRangeRequest, DeleteRangeResponse, HashKvRequest,
            HashKvResponse, HashRequest, HashResponse, MoveLeaderRequest, MoveLeaderResponse,
            PutRequest, PutResponse, RangeRequest, RangeResponse, RangeStreamResponse,
            ResponseHeader, SnapshotRequest, SnapshotResponse, StatusRequest, StatusResponse,
            TxnRequest, TxnResponse,
            kv_server::{Kv, KvServer},
            maintenance_server::{Maintenance, MaintenanceServer},
        },
    },
    types::{RequestId, WriteIdentity},
};

/// Long enough for a loaded machine; reached only with unresponsive servers.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The reaction of a server to a request.
#[derive(Clone, Copy, Debug)]
enum Reaction {
    Reply,
    NotDone,
    /// Unavailable, but without the mark that nothing was done.
    Unmarked,
    /// Unavailable, with a message that calls the outcome unknown.
    Unknown,
    Invalid,
    Silent,
}

/// A server with scripted reactions, followed by successful replies. It records identities and connections. Its
/// log grows by an entry with every status request.
#[derive(Clone, Default)]
struct FakeServer {
    reactions: Arc<Mutex<VecDeque<Reaction>>>,
    seen: Arc<Mutex<Vec<Option<WriteIdentity>>>>,
    commit: Arc<AtomicU64>,
    callers: Arc<Mutex<BTreeSet<Option<SocketAddr>>>>,
}

impl FakeServer {
    async fn react<T>(&self, request: &Request<T>) -> Result<Option<ResponseHeader>, Status> {
        let number = |key| request.metadata().get(key)?.to_str().ok()?.parse().ok();
        let id = number(CLIENT_ID).zip(number(SEQUENCE));
        let id = id.map(|(client, sequence)| RequestId { client, sequence });
        let identity = id.zip(number(SESSION_START));
        let identity = identity.map(|(id, session_start)| WriteIdentity { id, session_start });
        self.seen.lock().push(identity);
        self.callers.lock().insert(request.remote_addr());
        let reaction = self.reactions.lock().pop_front().unwrap_or(Reaction::Reply);
        match reaction {
            Reaction::Reply => Ok(Some(ResponseHeader {
                revision: 7,
                ..ResponseHeader::default()
            })),
            Reaction::NotDone => Err(not_done(Status::unavailable("no leader"))),
            Reaction::Unmarked => Err(Status::unavailable("gone")),
            Reaction::Unknown => Err(Status::unavailable("the outcome is unknown: no leader")),
            Reaction::Invalid => Err(not_done(Status::invalid_argument("too large"))),
            Reaction::Silent => {
                sleep(10 * TIMEOUT).await;
                Err(Status::internal("the client did not disconnect"))
            }
        }
    }

    fn seen(&self) -> Vec<Option<WriteIdentity>> {
        self.seen.lock().clone()
    }
}

#[tonic::async_trait]
impl Kv for FakeServer {
    async fn range(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<RangeResponse>, Status> {
        let header = self.react(&request).await?;
        Ok(Response::new(RangeResponse {
            header,
            ..RangeResponse::default()
        }))
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let header = self.react(&request).await?;
        Ok(Response::new(PutResponse {
            header,
            ..PutResponse::default()
        }))
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let header = self.react(&request).await?;
        Ok(Response::new(DeleteRangeResponse {
            header,
            deleted: 1,
            ..DeleteRangeResponse::default()
        }))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let header = self.react(&request).await?;
        Ok(Response::new(TxnResponse {
            header,
            succeeded: true,
            responses: Vec::new(),
        }))
    }

    async fn compact(
        &self,
        _: Request<CompactionRequest>,
    ) -> Result<Response<CompactionResponse>, Status> {
        Err(Status::unimplemented("compaction"))
    }

    type RangeStreamStream = Empty<Result<RangeStreamResponse, Status>>;

    async fn range_stream(
        &self,
        _: Request<RangeRequest>,
    ) -> Result<Response<Self::RangeStreamStream>, Status> {
        Err(Status::unimplemented("streams"))
    }
}

#[tonic::async_trait]
impl Maintenance for FakeServer {
    async fn status(&self, _: Request<StatusRequest>) -> Result<Response<StatusResponse>, Status> {
        Ok(Response::new(StatusResponse {
            raft_index: self.commit.fetch_add(1, Ordering::Relaxed),
            ..StatusResponse::default()
        }))
    }

    async fn alarm(&self, _: Request<AlarmRequest>) -> Result<Response<AlarmResponse>, Status> {
        Err(Status::unimplemented("alarms"))
    }

    async fn move_leader(
        &self,
        _: Request<MoveLeaderRequest>,
    ) -> Result<Response<MoveLeaderResponse>, Status> {
        Err(Status::unimplemented("leadership transfer"))
    }

    async fn defragment(
        &self,
        _: Request<DefragmentRequest>,
    ) -> Result<Response<DefragmentResponse>, Status> {
        Err(Status::unimplemented("defragmentation"))
    }

    type SnapshotStream = Empty<Result<SnapshotResponse, Status>>;

    async fn snapshot(
        &self,
        _: Request<SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        Err(Status::unimplemented("backups"))
    }

    async fn hash(&self, _: Request<HashRequest>) -> Result<Response<HashResponse>, Status> {
        Err(Status::unimplemented("hashes"))
    }

    async fn hash_kv(&self, _: Request<HashKvRequest>) -> Result<Response<HashKvResponse>, Status> {
        Err(Status::unimplemented("hashes"))
    }
}

/// A client and its servers.
struct Setup {
    client: Client,
    servers: Vec<FakeServer>,
    _tasks: Tasks,
}

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

async fn setup(reactions: &[&[Reaction]], timeout: Duration) -> Setup {
    let mut tasks = Tasks::default();
    let (mut servers, mut addresses) = (Vec::new(), Vec::new());
    for reactions in reactions {
        let (listener, address) = listen().await;
        addresses.push(address);
        let server = FakeServer::default();
        server.reactions.lock().extend(reactions.iter());
        servers.push(server.clone());
        tasks.spawn(async move {
            let server = Server::builder()
                .add_service(MaintenanceServer::new(server.clone()))
                .add_service(KvServer::new(server));
            let incoming = TcpListenerStream::new(listener);
            server.serve_with_incoming(incoming).await.unwrap();
        });
    }
    let connections = Connections::new(&addresses).unwrap();
    Setup {
        client: Client::new(connections, timeout, Clock::system(), Rng::new(1)),
        servers,
        _tasks: tasks,
    }
}

fn key() -> Bytes {
    Bytes::from_static(b"k")
}

#[tokio::test]
async fn writes_have_increasing_sequence_numbers() {
    let mut setup = setup(&[&[]], TIMEOUT).await;
    let stored = setup.client.put(key(), key()).await.unwrap();
    assert_eq!(stored.revision, 7);
    assert_eq!(setup.client.delete(key()).await.unwrap().deleted, 1);
    let compared = setup
        .client
        .compare_and_set(key(), None, key())
        .await
        .unwrap();
    assert!(compared.succeeded);
    assert_eq!(setup.client.get(key(), false).await.unwrap().kv, None);
    let seen = setup.servers[0].seen();
    let numbers: Vec<_> = seen
        .iter()
        .map(|seen| seen.map(|i| i.id.sequence))
        .collect();
    assert_eq!(numbers, [Some(1), Some(2), Some(3), None]);
    let client = |at: usize| seen[at].map(|identity| identity.id.client);
    assert_eq!(client(0), client(2));
}

#[tokio::test]
async fn an_unavailable_endpoint_is_skipped_and_the_next_one_becomes_preferred() {
    let mut setup = setup(&[&[Reaction::NotDone], &[]], TIMEOUT).await;
    setup.client.put(key(), key()).await.unwrap();
    setup.client.put(key(), key()).await.unwrap();
    assert_eq!(setup.servers[0].seen().len(), 1);
    assert_eq!(setup.servers[1].seen().len(), 2);
}

#[tokio::test]
async fn clients_that_start_together_share_one_connection() {
    let setup = setup(&[&[]], TIMEOUT).await;
    let calls = (0..50).map(|_| {
        let connections = setup.client.connections.clone();
        let mut client = Client::new(connections, TIMEOUT, Clock::system(), Rng::new(1));
        spawn(async move { client.get(key(), false).await.is_ok() })
    });
    for call in calls.collect::<Vec<_>>() {
        assert!(call.await.unwrap());
    }
    assert_eq!(setup.servers[0].callers.lock().len(), 1);
}

#[tokio::test]
async fn a_write_of_unknown_outcome_is_retried_with_the_same_identity() {
    let mut setup = setup(&[&[Reaction::Unmarked], &[]], TIMEOUT).await;
    // The other server knows a longer log, but the session keeps its start.
    setup.servers[1].commit.store(50, Ordering::Relaxed);
    setup.client.put(key(), key()).await.unwrap();
    let identity = setup.servers[0].seen()[0];
    assert!(identity.is_some());
    assert_eq!(setup.servers[1].seen(), [identity]);
}

#[tokio::test]
async fn without_an_identity_a_write_of_unknown_outcome_is_not_retried() {
    let mut setup = setup(&[&[Reaction::Unmarked, Reaction::Unmarked], &[]], TIMEOUT).await;
    setup.client = setup.client.without_identity();
    let error = setup.client.put(key(), key()).await.unwrap_err();
    assert!(matches!(error, ClientError::Unknown { .. }), "{error}");
    assert_eq!(setup.servers[0].seen(), [None]);
    // A read is retried on the next endpoint.
    setup.client.endpoint = 0;
    setup.client.get(key(), false).await.unwrap();
    assert_eq!(setup.servers[1].seen().len(), 1);
}

#[tokio::test]
async fn an_error_says_once_that_the_outcome_is_unknown() {
    let mut setup = setup(&[&[Reaction::Unknown]], TIMEOUT).await;
    setup.client = setup.client.without_identity();
    let error = setup.client.put(key(), key()).await.unwrap_err();
    let text = error.to_string();
    assert_eq!(text.matches("the outcome is unknown").count(), 1, "{text}");
    assert!(text.contains("no leader"), "{text}");
}

#[tokio::test]
async fn an_unresponsive_endpoint_leaves_time_for_another() {
    let mut setup = setup(&[&[Reaction::Silent], &[]], Duration::from_secs(3)).await;
    setup.client.put(key(), key()).await.unwrap();
    assert_eq!(setup.servers[0].seen(), setup.servers[1].seen());
}

#[tokio::test]
async fn without_any_response_a_call_ends_at_its_deadline_with_an_unknown_outcome() {
    let silent = [Reaction::Silent; 8];
    let mut setup = setup(&[&silent], Duration::from_millis(300)).await;
    let error = setup.client.put(key(), key()).await.unwrap_err();
    assert!(matches!(error, ClientError::Unknown { .. }), "{error}");
    let error = setup.client.get(key(), false).await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { .. }), "{error}");
    // The sequence number is not reused.
    setup.servers[0].reactions.lock().clear();
    setup.client.put(key(), key()).await.unwrap();
    let seen = setup.servers[0].seen();
    let (first, last) = (
        seen.first().unwrap().unwrap(),
        seen.last().unwrap().unwrap(),
    );
    assert_ne!(first.id.client, last.id.client);
    assert_eq!(last.id.sequence, 1);
    assert!(last.session_start > first.session_start);
}

#[tokio::test]
async fn an_attempt_that_the_deadline_cuts_off_does_not_hide_the_cause() {
    let reactions = [Reaction::Reply, Reaction::NotDone, Reaction::Silent];
    let mut setup = setup(&[&reactions], TIMEOUT).await;
    setup.client.get(key(), false).await.unwrap();
    setup.client.timeout = Duration::from_secs(1);
    let error = setup.client.get(key(), false).await.unwrap_err();
    assert!(error.to_string().contains("no leader"), "{error}");
}

#[tokio::test]
async fn an_invalid_request_is_not_retried() {
    let mut setup = setup(&[&[Reaction::Invalid], &[]], TIMEOUT).await;
    let error = setup.client.put(key(), key()).await.unwrap_err();
    assert!(
        error
            .to_string()
            .contains("rejected the request: too large"),
        "{error}"
    );
    assert_eq!(setup.servers[1].seen(), []);
}

#[tokio::test]
async fn a_rejection_after_an_unknown_outcome_leaves_it_unknown() {
    let mut setup = setup(&[&[Reaction::Unmarked], &[Reaction::Invalid]], TIMEOUT).await;
    let error = setup.client.put(key(), key()).await.unwrap_err();
    assert!(matches!(error, ClientError::Unknown { .. }), "{error}");
}

#[tokio::test]
async fn unreachable_endpoints_are_reported_and_the_request_has_no_effect() {
    let (listener, gone) = listen().await;
    drop(listener);
    let connections = Connections::new(std::slice::from_ref(&gone)).unwrap();
    let timeout = Duration::from_millis(100);
    let mut client = Client::new(connections, timeout, Clock::system(), Rng::new(1));
    let error = client.put(key(), key()).await.unwrap_err();
    assert!(matches!(error, ClientError::Unavailable { .. }), "{error}");
    assert!(error.to_string().contains(&gone), "{error}");
}

#[tokio::test]
async fn endpoints_with_the_same_failure_share_its_text() {
    let listeners = [listen().await, listen().await];
    let gone = listeners.map(|(_, address)| address);
    let connections = Connections::new(&gone).unwrap();
    let timeout = Duration::from_secs(1);
    let mut client = Client::new(connections, timeout, Clock::system(), Rng::new(1));
    let error = client.put(key(), key()).await.unwrap_err().to_string();
    assert!(error.starts_with(&gone.join(", ")), "{error}");
    assert_eq!(error.matches("refused").count(), 1, "{error}");
}

#[test]
fn endpoints_are_validated() {
    let check = |text: &str| Connections::new(&[text.to_owned()]).map(|c| c.address(0).to_owned());
    assert_eq!(check("http://a.b:1/"), Ok("a.b:1".to_owned()));
    assert_eq!(check("[::1]:9001"), Ok("[::1]:9001".to_owned()));
    for wrong in ["", "host", "host:", ":1", "host:0", "host:70000", "a b:1"] {
        let error = check(wrong).unwrap_err();
        assert!(error.contains(&format!("{wrong:?}")), "{error}");
    }
    assert!(Connections::new(&[]).is_err());
}
