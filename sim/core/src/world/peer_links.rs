//! Streams between peers. In production each one is a connection; here a frame belongs to the stream of its sender's
//! process.
//!
//! A frame leaves a node only if its directory has the present address of the receiver. It is delivered only if the
//! receiver's directory accepts the sender, whose introduction accompanies every frame. A sender that is refused
//! permanently is told, unless the way back is cut. So a node that lost its disk and starts under its old id
//! reaches only members that do not know the id of its data directory.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use sisyphus::{
    cluster::{AcceptedStream, Directory, PeerRejected, StatedOrigin},
    env::{Clock, Inbound, Lane, Transport},
    node::Node,
    types::{Endpoint, NodeId},
};

use super::World;

/// The interval at which a node repeats its introduction to all peers, as production does by keeping its streams open.
const INTRODUCTION_INTERVAL: Duration = Duration::from_millis(200);

/// The number of the process that has opened a stream, and the data directory and the origin that it has stated. A late frame
/// that arrives while a process starts has that one's number, but the data directory of the process before.
type StreamOpener = (u64, u64, Option<StatedOrigin>);

/// The outgoing side of one process.
pub(super) struct PeerSender {
    pub world: Weak<World>,
    pub directory: Directory,
    pub port: Arc<dyn Transport>,
}

/// The incoming side of one process.
pub(super) struct PeerReceiver {
    pub world: Weak<World>,
    pub node: NodeId,
    pub directory: Directory,
    pub server: Node,
    /// The accepted streams by sender.
    pub streams: Mutex<BTreeMap<NodeId, (StreamOpener, AcceptedStream)>>,
}

/// Introduces a process to all peers, again and again. An empty frame is an introduction alone.
pub(super) async fn open_streams(
    directory: Directory,
    transport: Arc<dyn Transport>,
    clock: Clock,
) {
    loop {
        let peers = directory.watch().borrow().peers();
        for peer in peers.into_keys() {
            transport.send(peer, Lane::Urgent, Bytes::new());
        }
        clock.sleep(INTRODUCTION_INTERVAL).await;
    }
}

/// Opens a stream from a process to the one of node `to`, given their directories.
pub(super) fn open_stream(
    sender: &Directory,
    to: NodeId,
    receiver: &Directory,
) -> Result<AcceptedStream, PeerRejected> {
    let stream = receiver.accept(sender.hello(to))?;
    let origin = sender.origin().borrow().stated();
    let admitted = receiver.admit(stream.from(), sender.claim_about(to), origin);
    admitted.map_err(|reason| PeerRejected {
        reason,
        is_permanent: false,
    })?;
    Ok(stream)
}

impl World {
    /// Returns the URL of the latest process of `node` for peers, or `None` if it has never started.
    pub(super) fn peer_url(&self, node: NodeId) -> Option<Endpoint> {
        self.nodes.lock().get(&node)?.peer_url.clone()
    }
}

impl Transport for PeerSender {
    fn send(&self, to: NodeId, lane: Lane, frame: Bytes) {
        let Some(world) = self.world.upgrade() else {
            return;
        };
        if !(world.peer_url(to)).is_some_and(|url| self.directory.connects_to(to, &url)) {
            return;
        }
        match world.is_impersonated(to, &self.directory) {
            true => self.directory.rejected_by(to, "you were removed"),
            false => self.port.send(to, lane, frame),
        }
    }
}

impl PeerReceiver {
    /// Checks the sender of a frame, which is process number `process` of `from`.
    pub fn accept(
        &self,
        from: NodeId,
        process: u64,
        sender: &Directory,
    ) -> Result<(), PeerRejected> {
        let mut streams = self.streams.lock();
        let origin = sender.origin().borrow().stated();
        let opener = (process, sender.watch().borrow().data_dir_id, origin);
        if let Some((earlier, stream)) = streams.get(&from)
            && *earlier == opener
            && stream.check().is_ok()
        {
            return Ok(());
        }
        // The sender opens another stream, with its present knowledge.
        streams.remove(&from);
        let stream = open_stream(sender, self.node, &self.directory)?;
        streams.insert(from, (opener, stream));
        Ok(())
    }
}

impl Inbound for PeerReceiver {
    fn deliver(&self, from: NodeId, frame: Bytes) {
        let Some(world) = self.world.upgrade() else {
            return;
        };
        let (sender, process) = (
            world.with_node(from, |state| state.directory.clone()),
            world.incarnation(from),
        );
        let Some(sender) = sender else {
            return;
        };
        match self.accept(from, process, &sender) {
            Ok(()) => {
                sender.accepted_by(self.node);
                if !frame.is_empty() && !world.is_shard_cut([from, self.node], &frame) {
                    self.server.deliver(from, frame);
                }
            }
            Err(refused) if refused.is_permanent && !world.net.is_cut(self.node, from) => {
                sender.rejected_by(self.node, &refused.reason);
            }
            Err(_) => {}
        }
    }
}
