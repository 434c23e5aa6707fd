//! Tests with real processes whose peers are not what they expect: members with new addresses, foreign servers at the
//! address of a dead member, and foreign clients at the port for peers.

#![expect(
    clippy::disallowed_methods,
    reason = "foreign servers and clients use the network directly"
)]

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use crate::{
    robustness::tls::certificates,
    support::{Cluster, PATIENCE},
};
use bytes::Bytes;
use http_body_util::Empty;
use hyper::{Response, StatusCode, service::service_fn};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    server::conn::auto::Builder,
};
use sisyphus::{
    env::Clock,
    rpc::proto::peer::{
        Batch, DeliverEnd, Hello, Rejection,
        peer_client::PeerClient,
        peer_server::{Peer, PeerServer},
    },
};
use tokio::{net::TcpListener, task::JoinHandle};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Code, Request, Status, Streaming};

/// The time in which nodes must be ready after a restart; measured at about a second.
const READY_TIME_MAX: Duration = Duration::from_secs(20);

/// Writes a key through every running node and reads all keys from each of them, which requires that all are ready.
/// Returns the time in milliseconds.
async fn assert_ready(cluster: &Cluster, keys: &mut Vec<Bytes>) -> u128 {
    let began = Instant::now();
    for at in cluster.running() {
        let key = Bytes::from(format!("key-{}", keys.len()));
        let written = cluster.client_of(at).put(key.clone(), key.clone()).await;
        written.unwrap_or_else(|error| panic!("node {}: {error}", at + 1));
        keys.push(key);
    }
    let took = began.elapsed();
    assert!(took < READY_TIME_MAX, "not ready within {took:?}");
    for at in cluster.running() {
        let mut client = cluster.client_of(at);
        for key in &*keys {
            let found = client.get(key.clone(), false).await.unwrap();
            assert_eq!(found.kv.map(|kv| kv.value).as_ref(), Some(key));
        }
    }
    took.as_millis()
}

/// Runs a `sicli cluster` command until it succeeds, because members that have just started may still be busy.
async fn sicli_cluster(cluster: &Cluster, words: &[&str]) -> String {
    let began = Instant::now();
    loop {
        let output = cluster.sicli().arg("cluster").args(words).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        // The reply to a removal can be lost together with the removed node. Then the member is gone.
        let is_removed = words[0] == "remove" && text.contains("not found");
        if output.status.success() || is_removed {
            return text;
        }
        assert!(began.elapsed() < PATIENCE, "{words:?}: {text}");
        pause().await;
    }
}

async fn pause() {
    Clock::system().sleep(Duration::from_millis(20)).await;
}

/// Waits until `is_done` returns true.
async fn wait_until(what: &str, mut is_done: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !is_done().await {
        assert!(began.elapsed() < PATIENCE, "{what}");
        pause().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_restart_with_new_addresses_become_ready() {
    let mut cluster = Cluster::start("moved", 3);
    let mut keys = Vec::new();
    assert_ready(&cluster, &mut keys).await;
    let joined = cluster.reserve_node();
    cluster.restart(joined);
    let is_voter = async |cluster: &Cluster| {
        let members = sicli_cluster(cluster, &["members"]).await;
        members.matches("voter").count() == 4
    };
    wait_until("the fourth node votes", async || is_voter(&cluster).await).await;

    for moved in [&[1][..], &[0, 2], &[0, 1, 2, 3]] {
        cluster.relocate(moved);
        let took_ms = assert_ready(&cluster, &mut keys).await;
        println!("{moved:?} moved, and were ready after {took_ms} ms");
        let is_listed = async || {
            let members = sicli_cluster(&cluster, &["members"]).await;
            moved.iter().all(|at| members.contains(cluster.peer(*at)))
        };
        wait_until("the member list has the new addresses", is_listed).await;
    }

    // Only two are left. One of them was no initial member, so the other has no configured address for it.
    for gone in [0, 1] {
        sicli_cluster(&cluster, &["remove", &format!("node-{}", gone + 1)]).await;
        assert_eq!(cluster.ended(gone).await, Some(1));
    }
    cluster.relocate(&[2, 3]);
    let took_ms = assert_ready(&cluster, &mut keys).await;
    println!("the last two moved, and were ready after {took_ms} ms");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_was_removed_while_it_was_down_exits() {
    let mut cluster = Cluster::start("removed", 3);
    assert_ready(&cluster, &mut Vec::new()).await;
    cluster.kill(2);
    sicli_cluster(&cluster, &["remove", "node-3"]).await;
    cluster.caught_up().await;
    // A single member is no majority of the others, so the node waits for the second one.
    cluster.kill(1);
    cluster.restart(2);
    let rejected = async || cluster.log(2).contains("rejects this node");
    wait_until("the first member rejects it", rejected).await;
    assert!(cluster.is_alive(2));
    cluster.restart(1);
    assert_eq!(cluster.ended(2).await, Some(1));
    let log = cluster.log(2);
    // It ends when both have rejected it, or when it receives its removal from the log.
    let (warning, end) = log.split_once(" ERROR ").expect(&log);
    assert!(!warning.contains("empty its data directory"), "{log}");
    let says = ["was removed from the cluster", "empty its data directory"];
    assert!(says.iter().all(|part| end.contains(part)), "{log}");
}

/// Returns another handle of a socket. A second bind could fail: a process that another test starts has the sockets of this one
/// until it executes its program.
fn share(socket: &std::net::TcpListener) -> TcpListener {
    socket.set_nonblocking(true).unwrap();
    TcpListener::from_std(socket.try_clone().unwrap()).unwrap()
}

/// Answers every request with 403, like a proxy that does not know the path. Counts the requests.
fn forbid_everything(listener: TcpListener, requests: Arc<AtomicUsize>) -> JoinHandle<()> {
    tokio::spawn(async move {
        loop {
            let (stream, _) = listener.accept().await.unwrap();
            let requests = requests.clone();
            let answer = service_fn(move |_| {
                requests.fetch_add(1, Ordering::Relaxed);
                let mut response = Response::new(Empty::<Bytes>::new());
                *response.status_mut() = StatusCode::FORBIDDEN;
                async move { Ok::<_, Infallible>(response) }
            });
            tokio::spawn(async move {
                let builder = Builder::new(TokioExecutor::new());
                // An error means that the client has gone.
                let _ = builder.serve_connection(TokioIo::new(stream), answer).await;
            });
        }
    })
}

/// A node that claims to be a member and rejects everyone permanently. Counts the streams.
struct HostilePeer(Arc<AtomicUsize>);

#[tonic::async_trait]
impl Peer for HostilePeer {
    async fn deliver(
        &self,
        _: Request<Streaming<Batch>>,
    ) -> Result<tonic::Response<DeliverEnd>, Status> {
        self.0.fetch_add(1, Ordering::Relaxed);
        let rejection = Rejection {
            reason: "you were removed".to_owned(),
            mac: Bytes::new(),
        };
        Ok(tonic::Response::new(DeliverEnd {
            rejection: Some(rejection),
        }))
    }
}

fn reject_everyone(listener: TcpListener, streams: Arc<AtomicUsize>) -> JoinHandle<()> {
    let server =
        tonic::transport::Server::builder().add_service(PeerServer::new(HostilePeer(streams)));
    tokio::spawn(async move {
        let served = server.serve_with_incoming(TcpListenerStream::new(listener));
        served.await.unwrap();
    })
}

/// Waits for further requests, and asserts that the first two nodes are running and serve.
async fn assert_unimpressed(cluster: &mut Cluster, requests: &AtomicUsize, keys: &mut Vec<Bytes>) {
    // Both nodes repeat their attempts on all lanes.
    let enough = requests.load(Ordering::Relaxed) + 12;
    let is_asked = async || requests.load(Ordering::Relaxed) >= enough;
    wait_until("the nodes connect to the foreign server", is_asked).await;
    assert_ready(cluster, keys).await;
    for at in [0, 1] {
        assert!(cluster.is_alive(at), "{}", cluster.log(at));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_server_at_the_address_of_a_dead_member_stops_nobody() {
    let mut cluster = Cluster::start("foreign_server", 3);
    let mut keys = Vec::new();
    assert_ready(&cluster, &mut keys).await;
    cluster.kill(2);
    let socket = std::net::TcpListener::bind(cluster.peer(2)).unwrap();
    let requests = Arc::<AtomicUsize>::default();

    let server = forbid_everything(share(&socket), requests.clone());
    assert_unimpressed(&mut cluster, &requests, &mut keys).await;
    for at in [0, 1] {
        cluster.kill(at);
        cluster.restart(at);
        assert_unimpressed(&mut cluster, &requests, &mut keys).await;
    }
    server.abort();
    drop(server.await);

    let server = reject_everyone(share(&socket), requests.clone());
    assert_unimpressed(&mut cluster, &requests, &mut keys).await;
    (0..2).for_each(|at| cluster.kill(at));
    (0..2).for_each(|at| cluster.restart(at));
    assert_unimpressed(&mut cluster, &requests, &mut keys).await;
    let claims = cluster.log(0).matches("you were removed").count();
    assert!(
        (2..8).contains(&claims),
        "logged once per start, not {claims} times"
    );
    server.abort();
}

/// Opens a stream with a forged hello and sends `frames`. Returns the end of the stream, or `None` if the node keeps it
/// open.
async fn forge(
    address: &str,
    hello: Hello,
    frames: Vec<Bytes>,
) -> Option<Result<DeliverEnd, Status>> {
    let batches = [
        Batch {
            hello: Some(hello),
            envelopes: Vec::new(),
        },
        Batch {
            hello: None,
            envelopes: frames,
        },
    ];
    let batches = tokio_stream::StreamExt::chain(
        tokio_stream::iter(batches),
        tokio_stream::pending::<Batch>(),
    );
    let mut peer = PeerClient::connect(format!("http://{address}"))
        .await
        .unwrap();
    let ended = tokio::time::timeout(Duration::from_millis(100), peer.deliver(batches)).await;
    ended
        .ok()
        .map(|ended| ended.map(tonic::Response::into_inner))
}

/// Returns frames that a node must ignore: invalid ones, and one with a message that no release sends any more, by which
/// a node was told that it had been removed.
fn useless_frames(hello: &Hello) -> Vec<Bytes> {
    let field = |number: u8, value: u64| {
        let mut bytes = vec![number << 3];
        sisyphus::codec::put_varint(&mut bytes, value);
        bytes
    };
    let mut removed = [
        field(1, hello.cluster),
        field(3, hello.from),
        field(4, hello.to),
    ]
    .concat();
    removed.extend([12 << 3 | 2, 6, 10, 4, 8, 9, 16, 9]);
    let checksum = sisyphus::codec::checksum(&removed);
    removed.extend(checksum.to_le_bytes());
    let mut frames = vec![Bytes::from(removed)];
    frames.extend((0..100).map(|length| Bytes::from(vec![length; length as usize])));
    frames
}

/// Returns the hellos of foreign clients: in the name of this member, and of many new ones.
fn forged_hellos(cluster: u64, member: u64) -> Vec<Hello> {
    let senders = std::iter::once(member).chain(100..160);
    let hello = |from| Hello {
        cluster,
        from,
        to: 1,
        founders_digest: 0,
        data_dir_id: from,
        peer_url: Some(format!("http://127.0.0.1:{from}")),
        mac: Bytes::new(),
    };
    senders.map(hello).collect()
}

async fn cluster_id(cluster: &Cluster) -> u64 {
    let members = cluster.client(0).members().await.unwrap();
    members.header.unwrap().cluster_id
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_clients_neither_stop_a_node_nor_fill_its_log() {
    let mut cluster = Cluster::start("foreign_client", 3);
    let mut keys = Vec::new();
    assert_ready(&cluster, &mut keys).await;
    // Its data directory is known from now on, so nobody else can speak in its name.
    let is_started = async || {
        let members = sicli_cluster(&cluster, &["members", "--output", "json"]).await;
        let members: serde_json::Value = serde_json::from_str(&members).unwrap();
        let members = members["members"].as_array().unwrap();
        members.iter().all(|member| member["started"] == true)
    };
    wait_until("all members are listed as started", is_started).await;
    let id = cluster_id(&cluster).await;
    cluster.kill(2);
    let before = cluster.log(0).lines().count();
    for hello in forged_hellos(id, 3) {
        let frames = useless_frames(&hello);
        let is_member = hello.from == 3;
        let ended = forge(cluster.peer(0), hello, frames).await;
        let rejection = ended.and_then(|ended| ended.unwrap().rejection);
        assert_eq!(rejection.is_some(), is_member, "{rejection:?}");
    }
    assert_ready(&cluster, &mut keys).await;
    assert!(cluster.is_alive(0));
    let log = cluster.log(0);
    let lines: Vec<&str> = log.lines().skip(before).collect();
    assert!(lines.len() < 40, "{} lines: {lines:#?}", lines.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_certificates_accepts_nobody_without_one() {
    let mut cluster = Cluster::reserve("peer-tls-only", 1);
    cluster.launch.arguments = certificates(&cluster, &cluster.dir().join("certs"));
    cluster.restart(0);
    let id = cluster_id(&cluster).await;
    // Member 2 has a plain URL, and has never started.
    sicli_cluster(&cluster, &["add", "two", "127.0.0.1:1"]).await;
    for hello in forged_hellos(id, 2).into_iter().take(3) {
        wait_until("the stream is refused", async || {
            let ended = forge(cluster.peer(0), hello.clone(), Vec::new()).await;
            ended.is_some_and(|ended| ended.unwrap_err().message().contains("without TLS"))
        })
        .await;
    }
    cluster.launch.arguments.clear();
    let at = cluster.reserve_node();
    cluster.restart(at);
    let is_told = async || cluster.log(at).contains("all members use TLS");
    wait_until("the node that joins is refused", is_told).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_with_a_secret_accepts_members_alone() {
    let dir = std::path::Path::new(env!("CARGO_TARGET_TMPDIR"));
    let secret = |name: &str, text: &str| {
        let file = dir.join(name).display().to_string();
        std::fs::write(&file, text).unwrap();
        file
    };
    let right = secret("cluster_secret", "correct horse battery staple\n");
    let arguments = ["--cluster-secret-file", &right];
    let mut cluster = Cluster::start_with("secret", 3, &arguments);
    let mut keys = Vec::new();
    assert_ready(&cluster, &mut keys).await;
    let id = cluster_id(&cluster).await;
    for hello in forged_hellos(id, 3) {
        let frames = useless_frames(&hello);
        let ended = forge(cluster.peer(0), hello, frames).await;
        let status = ended.expect("the stream is rejected").unwrap_err();
        assert_eq!(status.code(), Code::Unauthenticated);
        assert!(
            status.message().contains("--cluster-secret-file"),
            "{status}"
        );
    }
    assert_ready(&cluster, &mut keys).await;

    // A member with another secret is told the remedy, and the others continue.
    cluster.kill(2);
    cluster.launch.arguments = vec![
        "--cluster-secret-file".to_owned(),
        secret("other_secret", "incorrect horse battery staple"),
    ];
    cluster.restart(2);
    let is_told = async || {
        cluster
            .log(2)
            .contains("does not know the secret of this cluster")
    };
    wait_until("the reason is in the log", is_told).await;
    cluster.kill(2);
    assert_ready(&cluster, &mut keys).await;
    cluster.launch.arguments[1] = secret("short_secret", "too short\n");
    cluster.restart(2);
    assert_eq!(cluster.ended(2).await, Some(2));
    let log = cluster.log(2);
    assert!(
        log.contains("has 9 bytes, at least 16 are required"),
        "{log}"
    );
}
