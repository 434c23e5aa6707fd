//! Tests of healthy traffic that resembles a flood or a stalled client. It must not end a call or a connection.

use std::time::Duration;

use bytes::Bytes;
use sisyphus::{
    env::Clock,
    rpc::{
        framing,
        proto::etcdserverpb::{lease_client::LeaseClient, watch_request::RequestUnion, *},
        tls,
    },
    service::Server,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use crate::api::{
    call::{RawCall, connect},
    node::{SingleNode, TIMEOUT, TempDir, config},
};

const RENEW: &str = "/etcdserverpb.Lease/LeaseKeepAlive";
const RANGE: &str = "/etcdserverpb.KV/Range";

/// The types of frames (RFC 9113, section 6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RESET: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GO_AWAY: u8 = 7;

fn frame(kind: u8, flags: u8, stream: u32, data: &[u8]) -> Vec<u8> {
    let length = (data.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), data].concat()
}

/// Returns a frame with all headers of a stream, as literals.
fn headers(stream: u32, fields: &[(&str, &str)]) -> Vec<u8> {
    let text = |text: &str| [&[text.len() as u8], text.as_bytes()].concat();
    let field = |(name, value): &(&str, &str)| [vec![0], text(name), text(value)].concat();
    let block: Vec<u8> = fields.iter().flat_map(field).collect();
    frame(HEADERS, 4, stream, &block)
}

fn begin(stream: u32, path: &str) -> Vec<u8> {
    let fields = [
        (":method", "POST"),
        (":scheme", "http"),
        (":authority", "node"),
        (":path", path),
        ("content-type", "application/grpc"),
    ];
    headers(stream, &fields)
}

/// Reads frames until one of this type arrives. Panics if the other side closes the connection.
async fn read_until(socket: &mut TcpStream, wanted: u8) {
    loop {
        let mut head = [0; 9];
        let read = timeout(TIMEOUT, socket.read_exact(&mut head)).await;
        read.unwrap().expect("the connection stays open");
        let mut data = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        socket.read_exact(&mut data).await.unwrap();
        assert_ne!(head[3], GO_AWAY, "{}", String::from_utf8_lossy(&data));
        if head[3] == wanted {
            return;
        }
    }
}

/// Sends frames at once, as they arrive after a pause, and waits until the other side has processed them.
async fn send_burst(socket: &mut TcpStream, frames: &[u8]) {
    let burst = [frames, &frame(PING, 0, 0, &[0; 8])].concat();
    socket.write_all(&burst).await.unwrap();
    read_until(socket, PING).await;
}

async fn open(to: std::net::SocketAddr) -> TcpStream {
    let mut socket = TcpStream::connect(to).await.unwrap();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    let hello = [&preface[..], &frame(SETTINGS, 0, 0, b"")].concat();
    socket.write_all(&hello).await.unwrap();
    read_until(&mut socket, SETTINGS).await;
    send_burst(&mut socket, &frame(SETTINGS, 1, 0, b"")).await;
    socket
}

fn renewal() -> Bytes {
    framing::encode(&LeaseKeepAliveRequest { id: 1 }).unwrap()
}

#[tokio::test]
async fn cancelled_calls_keep_their_connection_on_every_port() {
    let node = SingleNode::start().await;
    let cancelled =
        |stream| [begin(stream, RANGE), frame(RESET, 0, stream, &[0, 0, 0, 8])].concat();
    let frames: Vec<u8> = (1..2_000).step_by(2).flat_map(cancelled).collect();
    for port in [node.addresses.client, node.addresses.peer] {
        send_burst(&mut open(port).await, &frames).await;
    }
}

#[tokio::test]
async fn late_data_of_ended_calls_keeps_its_connection() {
    let node = SingleNode::start().await;
    let mut socket = open(node.addresses.client).await;
    // To the server, the streams before this one have ended long ago.
    send_burst(&mut socket, &begin(9_001, RENEW)).await;
    let late = |stream| frame(DATA, 1, stream, &renewal());
    let frames: Vec<u8> = (1..4_000).step_by(2).flat_map(late).collect();
    send_burst(&mut socket, &frames).await;
}

#[tokio::test]
async fn a_window_full_of_renewals_keeps_its_connection() {
    let node = SingleNode::start().await;
    let mut socket = open(node.addresses.client).await;
    let renewals = frame(DATA, 0, 1, &renewal()).repeat((256 << 10) / renewal().len());
    send_burst(&mut socket, &[begin(1, RENEW), renewals].concat()).await;
}

#[tokio::test]
async fn our_client_keeps_its_connection_while_it_does_not_read_small_responses() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let client = async {
        let endpoint = endpoint.parse().unwrap();
        let channel = tls::connect(&endpoint, None, |settings| settings).await;
        let mut client = LeaseClient::new(channel.unwrap());
        let responses = client.lease_keep_alive(tokio_stream::pending()).await;
        (responses.unwrap(), client)
    };
    let server = async {
        let (mut socket, _) = listener.accept().await.unwrap();
        socket.read_exact(&mut [0; 24]).await.unwrap();
        let settings = frame(SETTINGS, 0, 0, b"");
        socket.write_all(&settings).await.unwrap();
        read_until(&mut socket, HEADERS).await;
        let head = headers(
            1,
            &[(":status", "200"), ("content-type", "application/grpc")],
        );
        let responses = frame(DATA, 0, 1, &[0; 5]).repeat(50_000);
        let frames = [frame(SETTINGS, 1, 0, b""), head, responses].concat();
        send_burst(&mut socket, &frames).await;
    };
    let _unread = tokio::join!(client, server);
}

#[tokio::test]
async fn a_large_header_is_accepted() {
    let node = SingleNode::start().await;
    let connection = connect(node.addresses.client, 1 << 20).await;
    let token = "t".repeat(40 << 10);
    let path = "/etcdserverpb.Maintenance/Status";
    let mut call = RawCall::begin(&connection, path, &[("baggage", &token)]).await;
    call.send(framing::encode(&()).unwrap(), true);
    call.next::<StatusResponse>().await.unwrap();
}

#[tokio::test]
async fn a_message_of_a_stream_may_begin_at_any_time_but_must_end_in_time() {
    const DEADLINE: Duration = Duration::from_millis(700);
    let dir = TempDir::new();
    let mut config = config(1, 1, dir.path());
    config.limits.request_timeout_ms = DEADLINE.as_millis() as u64;
    let server = Server::start(config).await.unwrap();
    let connection = connect(server.addresses().client, 1 << 20).await;
    let begin = async |path| RawCall::begin(&connection, path, &[]).await;
    let mut watch = begin("/etcdserverpb.Watch/Watch").await;
    let mut health = begin("/grpc.health.v1.Health/Watch").await;
    let mut renewals = begin(RENEW).await;
    Clock::system().sleep(2 * DEADLINE).await;
    let create = WatchCreateRequest {
        key: "k".into(),
        ..WatchCreateRequest::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    watch.send(
        framing::encode(&WatchRequest { request_union }).unwrap(),
        false,
    );
    assert!(watch.next::<WatchResponse>().await.unwrap().created);
    health.send(
        framing::encode(&HealthCheckRequest::default()).unwrap(),
        true,
    );
    health.next::<HealthCheckResponse>().await.unwrap();
    renewals.send([renewal(), renewal().slice(..6)].concat().into(), false);
    renewals.next::<LeaseKeepAliveResponse>().await.unwrap();
    watch.send(renewal().slice(..3), false);
    for mut incomplete in [renewals, watch] {
        let ended = incomplete.next::<()>().await.unwrap_err();
        assert_eq!(ended.code(), tonic::Code::Unavailable, "{ended}");
    }
}
