//! Many connections, and clients that do not finish what they begin.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

use sisyphus::env::{Clock, raise_open_files};

use crate::{
    robustness::write_through_all,
    support::{Cluster, Launch, needs},
};

/// The beginning of an HTTP/2 connection: the preface and empty settings (RFC 9113, section 3.4).
pub const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// Opens a connection and sends the first bytes of a request.
fn begin(address: &str, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(address).unwrap();
    stream
        .set_read_timeout(Some(Duration::from_secs(10)))
        .unwrap();
    // The server may have closed it already, to make room for others.
    let _ = stream.write_all(bytes);
    stream
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_never_take_the_files_that_a_node_needs() {
    const CONNECTIONS: usize = 1_000;
    if raise_open_files() < 3 * CONNECTIONS as u64 + 500 {
        return needs::missing(
            "this process may open too few files",
            "raise the hard limit to 4096 or more (ulimit -Hn)",
        );
    }
    let launch = Launch {
        prepare: "ulimit -n 1024".into(),
        // A new segment of the log is a new file.
        arguments: [
            "--limit",
            "segment_bytes=16384",
            "--limit",
            "memtable_bytes=16384",
        ]
        .map(String::from)
        .into(),
        ..Launch::default()
    };
    let mut cluster = Cluster::launch("idle-connections", 3, launch);
    cluster.leader().await;
    let mut idle = Vec::new();
    for at in 0..3 {
        let address = cluster.address(at);
        let openings = [HTTP2_PREFACE, b"", b"GET /livez HTTP/1.1\r\n"]
            .into_iter()
            .cycle();
        idle.extend(
            openings
                .take(CONNECTIONS)
                .map(|opening| begin(address, opening)),
        );
    }
    write_through_all(&cluster, 60).await;
    cluster.assert_all_run();
    assert_eq!(idle.len(), 3 * CONNECTIONS);
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_cannot_succeed_are_answered_at_once() {
    let cluster = Cluster::start("huge-request", 1);
    cluster.leader().await;
    let began = Instant::now();
    let request = b"PUT /v1/kv/k HTTP/1.1\r\nhost: a\r\ncontent-length: 99000000000\r\n\r\n";
    let mut stream = begin(cluster.address(0), request);
    let mut answer = [0; 12];
    stream.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"HTTP/1.1 413");
    assert!(
        began.elapsed() < Duration::from_secs(2),
        "{:?}",
        began.elapsed()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_body_does_not_delay_shutdown() {
    let mut cluster = Cluster::start("missing-body", 1);
    cluster.leader().await;
    let request = b"PUT /v1/kv/k HTTP/1.1\r\nhost: a\r\ncontent-length: 10\r\n\r\n";
    let _waiting = begin(cluster.address(0), request);
    Clock::system().sleep(Duration::from_millis(100)).await;
    let began = Instant::now();
    cluster.signal(0, "-TERM");
    assert_eq!(cluster.ended(0).await, Some(0));
    assert!(
        began.elapsed() < Duration::from_secs(3),
        "{:?}",
        began.elapsed()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_http_request_may_be_repeated_if_its_body_is_late_and_not_if_it_is_malformed() {
    let cluster = Cluster::start("late-json", 1);
    cluster.leader().await;
    let late = "content-length: 30\r\n\r\n{\"key\":";
    let malformed = "transfer-encoding: chunked\r\n\r\nzz\r\n";
    // All begin at once, so that the late ones share the wait.
    let begun = [
        ("POST /v3/kv/put", late, b"HTTP/1.1 503"),
        ("POST /v3/kv/put", malformed, b"HTTP/1.1 400"),
        ("PUT /v1/kv/a", late, b"HTTP/1.1 408"),
        ("PUT /v1/kv/a", malformed, b"HTTP/1.1 400"),
    ]
    .map(|(target, rest, status)| {
        let request = format!("{target} HTTP/1.1\r\nhost: a\r\n{rest}");
        let stream = begin(cluster.address(0), request.as_bytes());
        (request, stream, status)
    });
    for (request, mut stream, status) in begun {
        stream
            .set_read_timeout(Some(Duration::from_secs(30)))
            .unwrap();
        let mut answer = [0; 12];
        stream.read_exact(&mut answer).unwrap();
        assert_eq!(&answer, status, "{request}");
    }
}
