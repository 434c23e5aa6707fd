//! Random and damaged input at both ports. The default run takes seconds; `FUZZ_SECONDS=3600` takes an hour for each
//! test.

use std::time::{Duration, Instant};

use sisyphus::{
    env::{machine_rng, task::spawn},
    rng::Rng,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::{
    robustness::{connections::HTTP2_PREFACE, write_through_all},
    support::Cluster,
};

/// Connections that send at the same time.
const SENDERS: usize = 8;

/// The time that a response is awaited before the next connection.
const RESPONSE_TIME: Duration = Duration::from_millis(20);

/// Memory that a node may take after it has received everything.
const MEMORY_MIB_MAX: u64 = 500;

fn duration() -> Duration {
    let seconds = std::env::var_os("FUZZ_SECONDS").and_then(|text| text.to_str()?.parse().ok());
    Duration::from_secs(seconds.unwrap_or(3))
}

/// Encodes an HTTP/2 frame (RFC 9113, section 4.1).
fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    let head = [&length[1..], &[kind, flags], &stream.to_be_bytes()].concat();
    [head, payload.to_vec()].concat()
}

/// Encodes headers of a gRPC call as literals without a table (RFC 7541, section 6.2.2).
fn headers(path: &str) -> Vec<u8> {
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", path),
        (":authority", "a"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ];
    let encode = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
    let field = |(name, value)| [vec![0], encode(name), encode(value)].concat();
    fields.map(field).concat()
}

/// Returns the bytes of a connection that calls `path` with one message.
fn call(path: &str, message: &[u8]) -> Vec<u8> {
    let prefix = (message.len() as u32).to_be_bytes();
    let data = [&[0], &prefix[..], message].concat();
    [
        HTTP2_PREFACE.to_vec(),
        frame(1, 4, 1, &headers(path)),
        frame(0, 1, 1, &data),
    ]
    .concat()
}

/// Changes, inserts or removes some bytes.
fn damage(rng: &mut Rng, bytes: &mut Vec<u8>) {
    for _ in 0..rng.between(0, 6) {
        let at = rng.between(0, bytes.len() as u64 - 1) as usize;
        match rng.between(0, 3) {
            0 => bytes[at] = rng.next_u64() as u8,
            1 => bytes[at] ^= 1 << rng.between(0, 7),
            2 => bytes.insert(at, rng.next_u64() as u8),
            _ if bytes.len() > 1 => drop(bytes.remove(at)),
            _ => {}
        }
    }
}

/// Sends damaged copies of `inputs` until the time is over, while others write. Nothing fails.
async fn attack(name: &str, port: fn(&Cluster) -> String, inputs: Vec<Vec<u8>>) {
    let mut cluster = Cluster::start(name, 1);
    cluster.leader().await;
    let (address, until) = (port(&cluster), Instant::now() + duration());
    let senders = (0..SENDERS).map(|_| {
        let (address, inputs, mut rng) = (address.clone(), inputs.clone(), machine_rng());
        spawn(async move {
            while Instant::now() < until {
                let mut bytes = inputs[rng.between(0, inputs.len() as u64 - 1) as usize].clone();
                damage(&mut rng, &mut bytes);
                let Ok(mut stream) = TcpStream::connect(&address).await else {
                    continue;
                };
                let _ = stream.write_all(&bytes).await;
                let _ = timeout(RESPONSE_TIME, stream.read(&mut [0; 512])).await;
            }
        })
    });
    let senders: Vec<_> = senders.collect();
    while Instant::now() < until {
        write_through_all(&cluster, 10).await;
    }
    for sender in senders {
        sender.await.unwrap();
    }
    cluster.assert_all_run();
    let memory = cluster.memory_mib(0);
    assert!(memory < MEMORY_MIB_MAX, "{memory} MiB");
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_http_requests_harm_nobody() {
    let requests = [
        "PUT /v1/kv/a%00b HTTP/1.1\r\nhost: a\r\ncontent-length: 3\r\nif-match: \"7\"\r\n\r\nabc",
        "GET /v1/kv?prefix=a&limit=3&revision=2 HTTP/1.1\r\nhost: a\r\nsisyphus-timeout-ms: 5\r\n\r\n",
        "PUT /v1/kv/a HTTP/1.1\r\nhost: a\r\ntransfer-encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n",
        "GET /put?key=a&val=%ff HTTP/1.1\r\nhost: a\r\nsisyphus-client-id: 1\r\nsisyphus-sequence: 1\r\n\r\n",
    ];
    let inputs = requests.map(|request| request.as_bytes().to_vec()).into();
    attack("fuzz-http", |cluster| cluster.address(0).to_owned(), inputs).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_grpc_calls_harm_nobody() {
    let inputs = vec![
        call("/etcdserverpb.KV/Put", b"\x0a\x01a\x12\x01b"),
        call("/etcdserverpb.KV/Range", b"\x0a\x01a\x12\x01\0\x18\x05"),
        call(
            "/etcdserverpb.KV/Txn",
            b"\x12\x0a\x12\x08\x0a\x01a\x12\x03abc",
        ),
        call("/etcdserverpb.Cluster/MemberList", b""),
        call("/grpc.health.v1.Health/Check", b""),
    ];
    attack("fuzz-grpc", |cluster| cluster.address(0).to_owned(), inputs).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_streams_of_peers_harm_nobody() {
    // A hello of node 2 to node 1 of an unknown cluster, and a frame.
    let hello = b"\x0a\x08\x08\x07\x10\x02\x18\x01\x20\x05\x12\x04abcd";
    let inputs = vec![call("/sisyphus.peer.Peer/Deliver", hello)];
    attack("fuzz-peers", |cluster| cluster.peer(0).to_owned(), inputs).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_calls_are_cheap() {
    const CALLS_PER_CONNECTION: u32 = 1_000;
    let mut cluster = Cluster::start("rapid-reset", 1);
    cluster.leader().await;
    let headers = headers("/etcdserverpb.KV/Range");
    let mut bytes = HTTP2_PREFACE.to_vec();
    for call in 0..CALLS_PER_CONNECTION {
        let stream = 2 * call + 1;
        bytes.extend(frame(1, 4, stream, &headers));
        bytes.extend(frame(3, 0, stream, &8_u32.to_be_bytes()));
    }
    // Together 160,000 cancelled calls.
    for _ in 0..160 {
        let mut stream = TcpStream::connect(cluster.address(0)).await.unwrap();
        let _ = stream.write_all(&bytes).await;
        let _ = timeout(RESPONSE_TIME, stream.read(&mut [0; 512])).await;
    }
    write_through_all(&cluster, 50).await;
    cluster.assert_all_run();
    let memory = cluster.memory_mib(0);
    assert!(memory < MEMORY_MIB_MAX, "{memory} MiB");
}
