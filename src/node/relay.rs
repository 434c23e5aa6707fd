//! The way around a broken link between two nodes, for the frames of data shards.
//!
//! The system group needs only the links of its leader, but a sharded cluster needs all of them. So the frames to a node that is not
//! heard also go through that leader. A node that receives such a frame answers in the same way, since a link can fail in one direction.
//! This one rule covers replication, forwarded writes, reads and events, and no leader has to move.
//!
//! A node is heard by its reports about space (`replica/space`), which are never relayed. The direct frame is sent in any case, so a
//! wrong suspicion only causes duplicates.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use parking_lot::RwLock;

use crate::{
    env::{Lane, Transport, rare},
    rpc::RelayedFrame,
    types::NodeId,
};

/// The time without a report after which a link counts as broken. It has three reports.
const SILENCE: Duration = Duration::from_millis(1_500);

/// The transport of the data shards.
pub(crate) struct Relay {
    node: NodeId,
    direct: Arc<dyn Transport>,
    links: RwLock<LinkTable>,
}

#[derive(Default)]
struct LinkTable {
    /// The leader of the system group, if that is another node.
    hub: Option<NodeId>,
    /// The time of the last tick, in microseconds.
    now_us: u64,
    /// The links to the other members.
    peers: BTreeMap<NodeId, PeerLink>,
}

struct PeerLink {
    /// The time from which on the peer counts as unheard, in microseconds.
    heard_until_us: u64,
    /// The time until which it is taken not to hear this node.
    deaf_until_us: u64,
}

impl Relay {
    /// Creates a transport that relays nothing before its first tick.
    pub fn new(node: NodeId, direct: Arc<dyn Transport>) -> Relay {
        Relay {
            node,
            direct,
            links: RwLock::default(),
        }
    }

    /// Follows the time, and the leader and the other members of the system group.
    pub fn tick(&self, now_us: u64, leader: Option<NodeId>, others: Vec<NodeId>) {
        let mut links = self.links.write();
        (links.now_us, links.hub) = (now_us, leader.filter(|id| *id != self.node));
        links.peers.retain(|id, _| others.contains(id));
        for id in others {
            links.peers.entry(id).or_insert(PeerLink {
                heard_until_us: after_silence(now_us),
                deaf_until_us: 0,
            });
        }
    }

    /// Records a report that a peer has sent directly.
    pub fn heard(&self, peer: NodeId) {
        let links = &mut *self.links.write();
        if let Some(link) = links.peers.get_mut(&peer) {
            link.heard_until_us = after_silence(links.now_us);
        }
    }

    /// Takes a relayed frame that `from` has sent as these bytes. Returns true if it is for this node, and passes it on otherwise.
    pub fn receive(&self, from: NodeId, relayed: &RelayedFrame, bytes: Bytes) -> bool {
        if relayed.destination != self.node {
            if relayed.origin == from {
                self.direct.send(relayed.destination, relayed.lane, bytes);
            }
            return false;
        }
        rare::probe("a frame was relayed around a link");
        let links = &mut *self.links.write();
        if let Some(link) = links.peers.get_mut(&relayed.origin)
            && relayed.is_origin_deaf
        {
            link.deaf_until_us = after_silence(links.now_us);
        }
        true
    }

    /// Returns the relay for the frames to a peer, and true if that peer is unheard; `None` if they need none.
    fn detour(&self, to: NodeId) -> Option<(NodeId, bool)> {
        let links = self.links.read();
        let (hub, link) = (links.hub.filter(|hub| *hub != to)?, links.peers.get(&to)?);
        let is_unheard = link.heard_until_us <= links.now_us;
        (is_unheard || links.now_us < link.deaf_until_us).then_some((hub, is_unheard))
    }
}

impl Transport for Relay {
    fn send(&self, to: NodeId, lane: Lane, frame: Bytes) {
        if let Some((hub, is_origin_deaf)) = self.detour(to) {
            let relayed = RelayedFrame {
                origin: self.node,
                destination: to,
                lane,
                is_origin_deaf,
                frame: frame.clone(),
            };
            self.direct.send(hub, lane, relayed.encode());
        }
        self.direct.send(to, lane, frame);
    }
}

/// Returns the end of a silence that begins at this time, in microseconds.
fn after_silence(now_us: u64) -> u64 {
    let silence = rare::interval("the silence of a broken link", SILENCE, SILENCE / 8);
    now_us + silence.as_micros() as u64
}
