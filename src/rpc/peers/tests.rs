//! Tests of the transport over real sockets.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::net::TcpListener;
use tokio_stream::{StreamExt, wrappers::TcpListenerStream};
use tonic::{Request, Response, Status, Streaming, transport::Server};

use super::{queue::queue, *};
use crate::{
    cluster::{ClusterView, Directory, Member, Members},
    env::{
        Clock, Inbound, Lane, Transport,
        task::{JoinHandle, Receiver, Sender, channel, sleep, spawn, timeout, watch},
    },
    proto::peer::{
        Batch, DeliverEnd, Rejection,
        peer_server::{Peer, PeerServer},
    },
    types::NodeId,
};

/// Long enough for a loaded machine; not reached in a successful test.
const PATIENCE: Duration = Duration::from_secs(20);

fn members(addresses: &[SocketAddr]) -> Members {
    let members = addresses.iter().enumerate().map(|(at, address)| Member {
        name: format!("node-{}", at + 1),
        peer: address.to_string().parse().ok(),
        ..Member::new(NodeId(at as u64 + 1))
    });
    Members::founding(members)
}

fn view(node: u64, addresses: &[SocketAddr]) -> ClusterView {
    ClusterView {
        founders_digest: 5,
        agreed: members(addresses),
        ..ClusterView::new(0xc1, NodeId(node), node)
    }
}

fn directory(node: u64, addresses: &[SocketAddr]) -> Directory {
    Directory::new(view(node, addresses), Clock::system())
}

/// Starts the transport of a node without authentication.
fn transport(directory: &Directory) -> PeerTransport {
    PeerTransport::start(directory, &Clock::system(), PeerSecurity::default())
}

/// Returns the security of a node with this secret.
fn with_secret(secret: &[u8]) -> PeerSecurity {
    PeerSecurity {
        tls: None,
        secret: Some(ClusterSecret::new(secret)),
    }
}

struct ReceivedFrames(Sender<(NodeId, Bytes)>);

impl Inbound for ReceivedFrames {
    fn deliver(&self, from: NodeId, frame: Bytes) {
        self.0.try_send((from, frame)).unwrap();
    }
}

/// A receiving node.
struct ReceivingNode {
    id: NodeId,
    traffic: PeerTraffic,
    received: Receiver<(NodeId, Bytes)>,
    stop: watch::Sender<bool>,
    server: JoinHandle<()>,
}

impl ReceivingNode {
    fn start(directory: Directory, listener: TcpListener) -> ReceivingNode {
        ReceivingNode::start_secured(directory, listener, PeerSecurity::default())
    }

    fn start_secured(
        directory: Directory,
        listener: TcpListener,
        security: PeerSecurity,
    ) -> ReceivingNode {
        let (sender, received) = channel(1_000);
        let (stop, stopping) = watch::channel(false);
        let mut closed = stopping.clone();
        let id = directory.watch().borrow().node;
        let traffic = PeerTraffic::default();
        let service = PeerService::service(
            directory,
            Arc::new(ReceivedFrames(sender)),
            security,
            traffic.clone(),
            stopping,
        );
        let server = spawn(async move {
            let stopped = async move { drop(closed.wait_for(|stop| *stop).await) };
            Server::builder()
                .add_service(service)
                .serve_with_incoming_shutdown(TcpListenerStream::new(listener), stopped)
                .await
                .unwrap();
        });
        ReceivingNode {
            id,
            traffic,
            received,
            stop,
            server,
        }
    }

    async fn next(&mut self) -> (NodeId, Bytes) {
        timeout(PATIENCE, self.received.recv())
            .await
            .unwrap()
            .unwrap()
    }

    async fn stop(self) {
        self.stop.send_replace(true);
        timeout(PATIENCE, self.server)
            .await
            .expect("streams end when the server stops")
            .unwrap();
    }
}

async fn listen(address: &str) -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind(address).await.unwrap();
    let address = listener.local_addr().unwrap();
    (listener, address)
}

/// Sends a frame until one is received. Frames sent before the stream is connected are lost.
async fn send_until_received(
    outgoing: &PeerTransport,
    lane: Lane,
    receiver: &mut ReceivingNode,
    frame: &'static [u8],
) -> NodeId {
    timeout(PATIENCE, async {
        loop {
            outgoing.send(receiver.id, lane, Bytes::from_static(frame));
            if let Ok(received) = timeout(Duration::from_millis(5), receiver.received.recv()).await
            {
                let (from, received) = received.unwrap();
                assert_eq!(received, frame);
                return from;
            }
        }
    })
    .await
    .expect("the stream is connected")
}

#[tokio::test]
async fn frames_arrive_in_order_and_a_restarted_peer_is_reconnected() {
    let (_, first) = listen("127.0.0.1:0").await;
    let (listener, second) = listen("127.0.0.1:0").await;
    let addresses = [first, second];
    let mut receiver = ReceivingNode::start(directory(2, &addresses), listener);
    let outgoing = transport(&directory(1, &addresses));
    assert_eq!(
        send_until_received(&outgoing, Lane::Bulk, &mut receiver, b"up").await,
        NodeId(1)
    );
    for number in 0..100_u8 {
        outgoing.send(NodeId(2), Lane::Bulk, Bytes::from(vec![number]));
    }
    let mut received = Vec::new();
    while received.len() < 100 {
        // Repeated frames of the connection phase.
        match receiver.next().await.1 {
            frame if frame == b"up"[..] => {}
            frame => received.push(frame[0]),
        }
    }
    assert!(received.iter().copied().eq(0..100));
    let (sent, received) = (outgoing.traffic().totals(), receiver.traffic.totals());
    let (sent, received) = (sent[&NodeId(2)], received[&NodeId(1)]);
    assert!(sent.sent_bytes >= 102 && received.received_bytes >= 102);
    assert!(
        received.received_bytes <= sent.sent_bytes,
        "{sent:?} {received:?}"
    );

    let large = Bytes::from(vec![7; 20 << 20]);
    outgoing.send(NodeId(2), Lane::Bulk, large.clone());
    assert!(
        receiver.next().await.1 == large,
        "frames can be as large as an entry"
    );

    receiver.stop().await;
    let (listener, _) = listen(&second.to_string()).await;
    let mut receiver = ReceivingNode::start(directory(2, &addresses), listener);
    send_until_received(&outgoing, Lane::Bulk, &mut receiver, b"again").await;
}

#[tokio::test]
async fn a_heartbeat_is_not_delayed_by_large_frames() {
    const LARGE: usize = 100;
    let (_, first) = listen("127.0.0.1:0").await;
    let (listener, second) = listen("127.0.0.1:0").await;
    let addresses = [first, second];
    let mut receiver = ReceivingNode::start(directory(2, &addresses), listener);
    let outgoing = transport(&directory(1, &addresses));
    for lane in Lane::ALL {
        send_until_received(&outgoing, lane, &mut receiver, b"up").await;
    }
    for _ in 0..LARGE {
        let large = Bytes::from(vec![7; 600 << 10]);
        outgoing.send(NodeId(2), Lane::Bulk, large.clone());
        outgoing.send(NodeId(2), Lane::Snapshot, large);
    }
    outgoing.send(NodeId(2), Lane::Urgent, Bytes::from_static(b"beat"));
    let mut before = 0;
    loop {
        match receiver.next().await.1 {
            frame if frame == b"beat"[..] => break,
            frame if frame == b"up"[..] => {}
            _ => before += 1,
        }
    }
    assert!(before < LARGE / 2, "{before} large frames arrived first");
}

#[tokio::test]
async fn frames_to_unreachable_or_unknown_nodes_are_dropped() {
    let (_, first) = listen("127.0.0.1:0").await;
    let (_, gone) = listen("127.0.0.1:0").await;
    let outgoing = transport(&directory(1, &[first, gone]));
    outgoing.send(NodeId(2), Lane::Urgent, Bytes::from_static(b"lost"));
    outgoing.send(NodeId(9), Lane::Urgent, Bytes::from_static(b"lost"));
    outgoing.send(NodeId(1), Lane::Urgent, Bytes::from_static(b"to itself"));
    // The first frame may have been sent before there was a queue to count it.
    while outgoing
        .traffic()
        .totals()
        .get(&NodeId(2))
        .is_none_or(|peer| peer.dropped == 0)
    {
        sleep(Duration::from_millis(1)).await;
        outgoing.send(NodeId(2), Lane::Urgent, Bytes::from_static(b"lost"));
    }
    assert_eq!(outgoing.traffic().totals()[&NodeId(2)].sent_bytes, 0);
}

#[tokio::test]
async fn streams_follow_the_member_list() {
    let (_, first) = listen("127.0.0.1:0").await;
    let (listener, second) = listen("127.0.0.1:0").await;
    let (ours, theirs) = (directory(1, &[first]), directory(2, &[first, second]));
    let mut receiver = ReceivingNode::start(theirs.clone(), listener);
    let outgoing = transport(&ours);
    ours.set_agreed(&members(&[first, second]));
    send_until_received(&outgoing, Lane::Urgent, &mut receiver, b"joined").await;

    // The receiver moves to another address.
    receiver.stop().await;
    let (listener, moved) = listen("127.0.0.1:0").await;
    let mut receiver = ReceivingNode::start(theirs.clone(), listener);
    ours.set_agreed(&members(&[first, moved]));
    send_until_received(&outgoing, Lane::Urgent, &mut receiver, b"moved").await;

    // The receiver removes the sender: the stream ends and the sender is informed.
    let mut left = members(&[first, moved]);
    left.remove(NodeId(1)).unwrap();
    theirs.set_agreed(&left);
    timeout(PATIENCE, ours.dismissed()).await.unwrap();
    let said = ours.dismissal().unwrap();
    assert!(
        said.starts_with("node 1 of cluster c1 was removed from the cluster"),
        "{said}"
    );
    while receiver.received.try_recv().is_ok() {}
    outgoing.send(NodeId(2), Lane::Urgent, Bytes::from_static(b"psst"));
    sleep(Duration::from_millis(50)).await;
    assert!(receiver.received.try_recv().is_err());
}

#[tokio::test]
async fn a_member_that_has_moved_is_reached_as_soon_as_it_connects() {
    let (listener, first) = listen("127.0.0.1:0").await;
    let (_, former) = listen("127.0.0.1:0").await;
    let addresses = [first, former];
    let ours = directory(1, &addresses);
    let mut us = ReceivingNode::start(ours.clone(), listener);
    let outgoing = transport(&ours);
    // The second member returns with an address that only itself knows, and announces it after it has connected.
    let (listener, moved) = listen("127.0.0.1:0").await;
    let theirs = directory(2, &addresses);
    let mut receiver = ReceivingNode::start(theirs.clone(), listener);
    let back = transport(&theirs);
    send_until_received(&back, Lane::Urgent, &mut us, b"no address").await;
    theirs.set_peer_url(moved.to_string().parse().ok());
    send_until_received(&outgoing, Lane::Urgent, &mut receiver, b"found").await;
}

#[tokio::test]
async fn only_nodes_with_the_same_secret_are_believed() {
    let (_, first) = listen("127.0.0.1:0").await;
    let (listener, second) = listen("127.0.0.1:0").await;
    let addresses = [first, second];
    let theirs = directory(2, &addresses);
    let right = with_secret(b"the right secret");
    let mut receiver = ReceivingNode::start_secured(theirs.clone(), listener, right.clone());
    let start = |security: &PeerSecurity| {
        let ours = directory(1, &addresses);
        let transport = PeerTransport::start(&ours, &Clock::system(), security.clone());
        (ours, transport)
    };
    for wrong in [PeerSecurity::default(), with_secret(b"the wrong secret")] {
        let (_, outgoing) = start(&wrong);
        for _ in 0..20 {
            outgoing.send(NodeId(2), Lane::Urgent, Bytes::from_static(b"psst"));
            sleep(Duration::from_millis(5)).await;
        }
    }
    assert!(receiver.received.try_recv().is_err());
    let (ours, outgoing) = start(&right);
    send_until_received(&outgoing, Lane::Urgent, &mut receiver, b"hello").await;

    // A node that was removed believes it only from a node with the secret.
    let mut left = members(&addresses);
    left.remove(NodeId(1)).unwrap();
    theirs.set_agreed(&left);
    timeout(PATIENCE, ours.dismissed()).await.unwrap();
    receiver.stop().await;
    let (listener, _) = listen(&second.to_string()).await;
    let served = Server::builder()
        .add_service(PeerServer::new(Usurper))
        .serve_with_incoming(TcpListenerStream::new(listener));
    let usurper = spawn(async move { served.await.unwrap() });
    let (ours, _outgoing) = start(&PeerSecurity::default());
    timeout(PATIENCE, ours.dismissed()).await.unwrap();
    let (ours, _outgoing) = start(&right);
    let dismissed = timeout(Duration::from_millis(300), ours.dismissed()).await;
    assert!(dismissed.is_err(), "{dismissed:?}");
    usurper.abort();
}

/// A node at the address of a member. It rejects everyone permanently, and does not know the secret.
struct Usurper;

#[tonic::async_trait]
impl Peer for Usurper {
    async fn deliver(&self, _: Request<Streaming<Batch>>) -> Result<Response<DeliverEnd>, Status> {
        let rejection = Some(Rejection::default());
        Ok(Response::new(DeliverEnd { rejection }))
    }
}

#[tokio::test]
async fn a_rejected_stream_delivers_no_frames() {
    let (_, first) = listen("127.0.0.1:0").await;
    let (listener, second) = listen("127.0.0.1:0").await;
    let addresses = [first, second];
    let mut receiver = ReceivingNode::start(directory(2, &addresses), listener);
    let mut stranger = view(1, &addresses);
    stranger.cluster += 1;
    let outgoing = transport(&Directory::new(stranger, Clock::system()));
    for _ in 0..40 {
        outgoing.send(NodeId(2), Lane::Urgent, Bytes::from_static(b"psst"));
        sleep(Duration::from_millis(5)).await;
    }
    assert!(receiver.received.try_recv().is_err());
}

#[tokio::test]
async fn queues_and_batches_are_bounded() {
    let hello = hello::encode(&view(1, &[]).hello(NodeId(2)), Default::default());
    let limits = queue_limits(Lane::Bulk);
    let (sender, mut batches) = queue(hello.clone(), limits);
    let frame = Bytes::from(vec![0; BATCH_BYTES / 2]);
    let pushed = (0..limits.frames)
        .take_while(|_| sender.push(frame.clone()))
        .count();
    assert_eq!(pushed, limits.bytes / frame.len());
    assert_eq!(batches.next().await.unwrap().hello, Some(hello.clone()));
    assert_eq!(batches.next().await.unwrap().envelopes.len(), 2);
    assert!(
        sender.push(frame.clone()) && sender.push(frame.clone()),
        "taking a batch frees space"
    );
    assert!(!sender.push(frame.clone()));

    let (sender, _batches) = queue(hello.clone(), limits);
    assert!(sender.push(vec![0; limits.bytes + 1].into()), "it is alone");
    assert!(!sender.push(frame));

    let (sender, mut batches) = queue(hello, limits);
    let pushed = (0..2 * limits.frames)
        .take_while(|_| sender.push(Bytes::new()))
        .count();
    assert_eq!(pushed, limits.frames);
    drop(sender);
    let mut taken = 0;
    while let Some(batch) = batches.next().await {
        taken += batch.envelopes.len();
    }
    assert_eq!(taken, limits.frames);
}

#[tokio::test]
async fn a_sign_of_life_is_an_empty_batch() {
    let hello = hello::encode(&view(1, &[]).hello(NodeId(2)), Default::default());
    let (sender, mut batches) = queue(hello, queue_limits(Lane::Urgent));
    assert!(batches.next().await.unwrap().hello.is_some());
    sender.show_life();
    assert_eq!(batches.next().await, Some(Default::default()));
}
