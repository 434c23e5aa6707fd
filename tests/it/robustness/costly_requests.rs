//! The costliest requests within the limits of each protocol, and some beyond them. None may stop a node.

mod redis;

use std::{net::SocketAddr, time::Duration};

use bytes::Bytes;
use prost::Message;
use sisyphus::{
    env::{
        run_blocking,
        task::{select, sleep, timeout},
    },
    rpc::{
        framing,
        proto::etcdserverpb::{request_op::Request, watch_request::RequestUnion, *},
    },
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    api::{
        call::{RawCall, connect},
        client::{begin_head, finish, send},
        compression::{compressed, gzip},
    },
    protocol::{enable_users, get, login},
    shards::await_shards,
    support::{Cluster, PATIENCE},
};

const NODES: usize = 3;
const BUDGET_MIB: u64 = 256;

/// The default limit of values, in bytes.
const VALUE_BYTES: usize = 8 << 20;

/// The interval of probes while a request is in progress.
const PROBE_INTERVAL: Duration = Duration::from_millis(20);

/// A part of the outcome of a request that has succeeded.
const DONE: &str = "done";

/// A part of the error for a caller who has not logged in.
const NO_USER: &str = "user name is empty";

const TOO_LARGE: &str = "send a smaller one";
const TOO_MANY_OPERATIONS: &str = "too many operations";

/// A request in one of the protocols.
enum CostlyRequest {
    /// A call of a method with this body, whose messages may be compressed.
    Grpc(&'static str, Bytes),
    /// A call of a method of etcd's JSON API.
    Json(&'static str, String),
    /// A request line of the HTTP API, with a body.
    Http(String, Vec<u8>),
    /// Commands of one Redis connection.
    Redis(Vec<String>),
}

/// A request, with parts of its outcomes.
struct Row {
    name: &'static str,
    request: CostlyRequest,
    with_login: &'static str,
    without_login: &'static str,
}

fn row(name: &'static str, request: CostlyRequest, outcomes: [&'static str; 2]) -> Row {
    let [with_login, without_login] = outcomes;
    Row {
        name,
        request,
        with_login,
        without_login,
    }
}

fn grpc_rows() -> Vec<Row> {
    let plain = |method, message: &[u8]| {
        let length = (message.len() as u32).to_be_bytes();
        CostlyRequest::Grpc(method, [&[0], &length[..], message].concat().into())
    };
    let packed = |method, message: &[u8]| CostlyRequest::Grpc(method, compressed(&gzip(message)));
    let put = |bytes| put("large".to_owned(), bytes).encode_to_vec();
    let create = WatchCreateRequest {
        filters: vec![0; 60_000],
        ..WatchCreateRequest::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let filters = WatchRequest { request_union }.encode_to_vec();
    let too_many_fields = "too many fields";
    vec![
        row(
            "the largest value",
            plain("KV/Put", &put(VALUE_BYTES)),
            [DONE, NO_USER],
        ),
        row(
            "the largest value, compressed",
            packed("KV/Put", &put(VALUE_BYTES)),
            [DONE, NO_USER],
        ),
        row(
            "a message that inflates too far",
            packed("KV/Put", &put(3 * VALUE_BYTES)),
            [TOO_LARGE, NO_USER],
        ),
        row(
            "the most operations",
            plain("KV/Txn", &nested_txn(128)),
            [DONE, NO_USER],
        ),
        row(
            "too many nested operations",
            packed("KV/Txn", &nested_txn(128).repeat(2)),
            [TOO_MANY_OPERATIONS, NO_USER],
        ),
        row(
            "millions of empty operations",
            packed("KV/Txn", &b"\x12\x00".repeat(4_000_000)),
            [TOO_MANY_OPERATIONS, NO_USER],
        ),
        row(
            "a small message with many operations",
            plain("KV/Txn", &b"\x12\x00".repeat(8_000)),
            [TOO_MANY_OPERATIONS, NO_USER],
        ),
        row(
            "unknown fields",
            packed("KV/Range", &b"\x78\x00".repeat(4_000_000)),
            [too_many_fields, NO_USER],
        ),
        row(
            "millions of addresses",
            packed("Cluster/MemberAdd", &b"\x0a\x00".repeat(2_000_000)),
            [too_many_fields, NO_USER],
        ),
        row(
            "filters of a watch",
            plain("Watch/Watch", &filters),
            [too_many_fields; 2],
        ),
        row("a flood of empty messages", flood(), [DONE; 2]),
    ]
}

fn json_rows() -> Vec<Row> {
    let json = CostlyRequest::Json;
    let value = "AAAA".repeat(VALUE_BYTES / 3);
    let read = r#"{"request_range":{"key":"aw=="}}"#;
    let nested = format!(
        r#"{{"request_txn":{{"success":[{}]}}}}"#,
        [read; 128].join(",")
    );
    let txn = format!(r#"{{"success":[{}]}}"#, [&nested[..]; 128].join(","));
    vec![
        row(
            "the largest value",
            json(
                "kv/put",
                format!(r#"{{"key":"bGFyZ2U=","value":"{value}"}}"#),
            ),
            [DONE, NO_USER],
        ),
        row(
            "a read of it",
            json("kv/range", r#"{"key":"bGFyZ2U="}"#.to_owned()),
            [DONE, NO_USER],
        ),
        row("the most operations", json("kv/txn", txn), [DONE, NO_USER]),
        row(
            "millions of conditions",
            json(
                "kv/txn",
                format!(r#"{{"compare":[{}{{}}]}}"#, "{},".repeat(5_000_000)),
            ),
            [TOO_MANY_OPERATIONS, NO_USER],
        ),
        row(
            "millions of unknown values",
            json(
                "kv/range",
                format!(r#"{{"x":[{}0]}}"#, "0,".repeat(2_000_000)),
            ),
            ["too many values", "etcdserver"],
        ),
        row(
            "millions of watch requests",
            json("watch", "{}".repeat(15_000_000)),
            [TOO_LARGE; 2],
        ),
    ]
}

fn http_rows() -> Vec<Row> {
    let http = |line: &str, body| CostlyRequest::Http(line.to_owned(), body);
    vec![
        row(
            "the largest value",
            http("PUT /v1/kv/large", vec![1; VALUE_BYTES]),
            [DONE, NO_USER],
        ),
        row(
            "a list in which each of its bytes is escaped",
            http("GET /v1/kv?prefix=large", vec![]),
            [DONE, NO_USER],
        ),
        row(
            "a larger value",
            http("PUT /v1/kv/large", vec![1; VALUE_BYTES + 1]),
            ["too large", NO_USER],
        ),
        row(
            "thousands of parameters",
            http(&format!("GET /v1/kv?{}", "a&".repeat(30_000)), vec![]),
            ["parameters", NO_USER],
        ),
    ]
}

fn put(key: String, value_bytes: usize) -> PutRequest {
    PutRequest {
        key: key.into(),
        value: vec![7; value_bytes].into(),
        ..PutRequest::default()
    }
}

/// Returns a transaction with so many nested ones. Half of their operations delete ranges, which every put is checked
/// against.
fn nested_txn(width: usize) -> Vec<u8> {
    let txn = |requests: Vec<Request>| TxnRequest {
        success: (requests
            .into_iter()
            .map(Some)
            .map(|request| RequestOp { request }))
        .collect(),
        ..TxnRequest::default()
    };
    let operation = |number: usize| match number % 2 {
        0 => Request::RequestPut(put(format!("put/{number}"), 1)),
        _ => Request::RequestDeleteRange(DeleteRangeRequest {
            key: format!("delete/{number}/").into(),
            range_end: format!("delete/{number}0").into(),
            ..DeleteRangeRequest::default()
        }),
    };
    let nested = |at| Request::RequestTxn(txn((128 * at..128 * (at + 1)).map(operation).collect()));
    txn((0..width).map(nested).collect()).encode_to_vec()
}

/// Returns a stream of watch requests that ask for nothing. Only the last one has a response.
fn flood() -> CostlyRequest {
    let request_union = Some(RequestUnion::ProgressRequest(WatchProgressRequest {}));
    let last = framing::encode(&WatchRequest { request_union }).unwrap();
    let empty = vec![0; 100_000 * framing::PREFIX_BYTES];
    CostlyRequest::Grpc("Watch/Watch", [&empty[..], &last].concat().into())
}

impl CostlyRequest {
    /// Sends the request to a node, as the administrator if there is a token. Returns [`DONE`], or the error.
    async fn send(&self, cluster: &Cluster, at: usize, token: Option<&str>) -> String {
        let to: SocketAddr = cluster.address(at).parse().unwrap();
        let authorization = token.map(|token| format!("authorization: Bearer {token}"));
        let mut headers = Vec::from_iter(authorization.as_deref());
        let response = match self {
            CostlyRequest::Grpc(method, body) => {
                return call(to, method, body.clone(), token).await;
            }
            CostlyRequest::Redis(commands) => {
                let address = cluster.redis_address(at).to_owned();
                let commands = commands.clone();
                let logs_in = token.is_some();
                let send = move || redis::send(&address, &commands, logs_in);
                return run_blocking(send).await.unwrap();
            }
            CostlyRequest::Json(method, body) => {
                send(to, &format!("POST /v3/{method}"), &headers, body.as_bytes()).await
            }
            CostlyRequest::Http(line, body) if body.is_empty() => {
                send(to, line, &headers, body).await
            }
            // Like curl, it sends a large body only once the server has asked for it.
            CostlyRequest::Http(line, body) => {
                headers.push("expect: 100-continue");
                let mut stream = begin_head(to, line, &headers, body.len()).await;
                let mut interim = *b"HTTP/1.1 100 Continue\r\n\r\n";
                stream.peek(&mut interim).await.unwrap();
                if interim.starts_with(b"HTTP/1.1 100") {
                    stream.read_exact(&mut interim).await.unwrap();
                    stream.write_all(body).await.unwrap();
                }
                finish(stream).await
            }
        };
        match response.status {
            200 => DONE.to_owned(),
            _ => response.text().to_owned(),
        }
    }
}

async fn call(to: SocketAddr, method: &str, body: Bytes, token: Option<&str>) -> String {
    let connection = connect(to, 1 << 20).await;
    let mut headers = vec![("grpc-encoding", "gzip")];
    headers.extend(token.map(|token| ("token", token)));
    let mut call = RawCall::begin(&connection, &format!("/etcdserverpb.{method}"), &headers).await;
    call.send(body, true);
    match call.next::<()>().await {
        Ok(()) => DONE.to_owned(),
        Err(status) => status.message().to_owned(),
    }
}

/// Probes a node again and again. It never returns.
async fn probe(cluster: &Cluster, at: usize) -> String {
    loop {
        let response = get(cluster.address(at).parse().unwrap(), "/livez").await;
        assert_eq!(response.status, 200);
        sleep(PROBE_INTERVAL).await;
    }
}

/// Returns the latest term of shard 0.
async fn term(cluster: &Cluster) -> u64 {
    let answered = async {
        loop {
            if let Some(statuses) = cluster.statuses().await {
                return statuses.iter().map(|it| it.raft_term).max().unwrap();
            }
            sleep(PROBE_INTERVAL).await;
        }
    };
    timeout(PATIENCE, answered).await.unwrap()
}

/// Counts the times that a leader of shard 0 has handed over by itself, as one does that is slower than the others.
fn transfers(cluster: &Cluster) -> u64 {
    let logs: String = (0..NODES).map(|at| cluster.log(at)).collect();
    let is_transfer =
        |line: &&str| line.contains("s0: ") && line.contains("transferring leadership");
    logs.lines().filter(is_transfer).count() as u64
}

async fn send_all(name: &str, shards: usize) {
    let mut cluster = Cluster::reserve(name, NODES).serving_redis();
    cluster.launch.prepare = "export SISYPHUS_THREADS=1".to_owned();
    // The timeouts are for a debug build on a busy machine.
    let flags = format!(
        "--memory={BUDGET_MIB}MiB --shards={shards} --bcrypt-cost=4 --limit=election_ticks=100 \
         --limit=request_timeout_ms=25000"
    );
    cluster.launch.arguments = flags.split(' ').map(str::to_owned).collect();
    (0..NODES).for_each(|at| cluster.restart(at));
    if shards > 1 {
        await_shards(&cluster, shards, NODES).await;
    }
    let leader = cluster.leader().await;
    let to = cluster.address(leader).parse().unwrap();
    enable_users(to).await;
    let token = login(to, "root").await;
    let (first_term, first_transfers) = (term(&cluster).await, transfers(&cluster));
    for (protocol, rows) in [
        ("gRPC", grpc_rows()),
        ("JSON", json_rows()),
        ("HTTP", http_rows()),
        ("Redis", redis::rows()),
    ] {
        for row in rows {
            for (token, expected) in [(None, row.without_login), (Some(&*token), row.with_login)] {
                let outcome = select! {
                    biased;
                    outcome = row.request.send(&cluster, leader, token) => outcome,
                    never = probe(&cluster, leader) => never,
                };
                let case = format!("{protocol}, {}, login: {}", row.name, token.is_some());
                println!("{case}");
                assert!(outcome.contains(expected), "{case}: {outcome:.300}");
                (0..NODES).for_each(|at| cluster.assert_peak_below(at, BUDGET_MIB));
            }
        }
    }
    let elections = term(&cluster).await - first_term;
    let planned = transfers(&cluster) - first_transfers;
    assert!(elections <= planned, "a leader has timed out");
    cluster.assert_all_run();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_stops_a_node_with_one_shard() {
    send_all("costly-one-shard", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_stops_a_node_with_four_shards() {
    send_all("costly-four-shards", 4).await;
}
