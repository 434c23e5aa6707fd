//! The frames between the nodes of the world.
//!
//! A frame leaves a node only if its directory has the present address of the receiver. It is delivered only if the
//! receiver accepts the secret and the [stream](AcceptedStreams) of the sender. A sender that is refused
//! permanently is told, unless the way back is cut. So a node that lost its disk and starts under its old id
//! reaches only members that do not know the id of its data directory.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use sisyphus::{
    cluster::Directory,
    env::{Inbound, Lane, Transport},
    node::Node,
    types::{Endpoint, NodeId},
};

use super::World;
use crate::{plan::Deployment, server::AcceptedStreams};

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
    pub server: Node,
    /// The secrets that it accepts.
    pub secrets: Vec<Option<String>>,
    pub streams: AcceptedStreams,
}

impl World {
    /// Returns the URL of the latest process of `node` for peers, or `None` if it has never started.
    pub(super) fn peer_url(&self, node: NodeId) -> Option<Endpoint> {
        self.nodes.lock().get(&node)?.peer_url.clone()
    }

    /// Returns true if a sender has the present address of a node.
    pub(super) fn is_called(&self, sender: &Directory, to: NodeId) -> bool {
        (self.peer_url(to)).is_some_and(|url| sender.connects_to(to, &url))
    }

    /// Returns true if all other running nodes have it.
    pub(crate) fn is_called_by_all(&self, to: NodeId) -> bool {
        let others = self.servers().filter(|it| it.id() != to);
        let mut directories =
            others.filter_map(|it| self.with_node(it.id(), |state| state.directory.clone()));
        directories.all(|it| self.is_called(&it, to))
    }

    /// Returns true if the streams of processes that have ended stay open, which delays their successors.
    fn do_streams_linger(&self) -> bool {
        let may_linger = self.plan.buggify && self.plan.deployment == Deployment::Listed;
        may_linger && !self.nemesis.is_healed() && !self.nemesis.is_copy_needed()
    }
}

impl Transport for PeerSender {
    fn send(&self, to: NodeId, lane: Lane, frame: Bytes) {
        let Some(world) = self.world.upgrade() else {
            return;
        };
        if !world.is_called(&self.directory, to) {
            return;
        }
        match world.outsiders.is_impersonated(to, &self.directory) {
            true => self.directory.rejected_by(to, "you were removed"),
            false => self.port.send(to, lane, frame),
        }
    }
}

impl Inbound for PeerReceiver {
    fn deliver(&self, from: NodeId, frame: Bytes) {
        let Some(world) = self.world.upgrade() else {
            return;
        };
        let sender = world.with_node(from, |state| {
            let has_secret = self.secrets.contains(&state.secrets[0]);
            state.directory.clone().filter(|_| has_secret)
        });
        let Some(sender) = sender else {
            return;
        };
        match self
            .streams
            .accept(from, &sender, || world.do_streams_linger())
        {
            Ok(()) => {
                sender.accepted_by(self.node);
                if frame.is_empty() {
                    let now_us = world.now_us();
                    world.with_node(self.node, |state| state.introduced_us.insert(from, now_us));
                } else if !world.nemesis.is_shard_cut([from, self.node], &frame) {
                    self.server.deliver(from, frame);
                }
            }
            Err(refused) if !world.net.is_cut(self.node, from) => {
                sender.record_rejection(self.node, refused)
            }
            Err(_) => {}
        }
    }
}
