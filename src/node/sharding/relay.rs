//! The way around a broken link between two nodes, for the frames of data shards.
//!
//! The system group needs only the links of its leader, but a sharded cluster needs all of them. So the frames to a node that is not
//! heard also go through that leader. A node that receives such a frame answers in the same way, since a link can fail in one direction.
//! This one rule covers replication, forwarded writes, reads and events, and no leader has to move.
//!
//! A node is heard by its reports about space (`replica/space`), which are never relayed. The direct frame is sent in any case, so a
//! wrong suspicion only causes duplicates.
//!
//! A node that does not hear another one says so by an empty frame, since it may have nothing else to send. Nothing is relayed around
//! the links of the leader itself. A node that it does not hear may still get heartbeats, but no more entries, and has to give up the
//! shards that it leads.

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
    /// The transport that relays nothing.
    pub direct: Arc<dyn Transport>,
    links: RwLock<LinkTable>,
}

/// Its time is the sum of the ticks, so that a pause of this process makes no peer silent.
#[derive(Default)]
struct LinkTable {
    /// The leader of the system group, if that is another node.
    hub: Option<NodeId>,
    now: Duration,
    /// The time until which that leader is taken not to hear this node.
    cut_off_until: Duration,
    /// The links to the other members.
    peers: BTreeMap<NodeId, PeerLink>,
}

#[derive(Default)]
struct PeerLink {
    /// The time of the peer's last report, or at which it became known.
    heard: Duration,
    /// True once the peer has reported.
    has_reported: bool,
    /// The time at which it was last told that this node does not hear it.
    told: Duration,
    /// The time until which it is taken not to hear this node.
    deaf_until: Duration,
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

    /// Counts a tick of this length, and follows the leader and the other members of the system group. Without a leader nothing
    /// is relayed.
    pub fn tick(&self, length: Duration, leader: Option<NodeId>, others: Vec<NodeId>) {
        let mut links = self.links.write();
        let mut unheard = Vec::new();
        let now = links.now + length;
        let leads = leader == Some(self.node);
        let hub = leader.filter(|_| !leads);
        (links.now, links.hub) = (now, hub);
        links.peers.retain(|id, _| others.contains(id));
        for id in others {
            let link = links.peers.entry(id).or_insert(PeerLink {
                heard: now,
                ..PeerLink::default()
            });
            let can_tell = leader.is_some_and(|leader| leader != id);
            if can_tell && link.heard + SILENCE <= now && link.told + SILENCE / 3 <= now {
                link.told = now;
                unheard.push(id);
            }
        }
        drop(links);
        for id in unheard {
            let notice = self.wrap(id, Lane::Urgent, true, Bytes::new());
            self.direct.send(hub.unwrap_or(id), Lane::Urgent, notice);
        }
    }

    /// Returns true if the leader of the system group has lately said that it does not hear this node.
    pub fn is_cut_off(&self) -> bool {
        let links = self.links.read();
        links.now < links.cut_off_until
    }

    /// Records a report that a peer has sent directly.
    pub fn heard(&self, peer: NodeId) {
        let links = &mut *self.links.write();
        if let Some(link) = links.peers.get_mut(&peer) {
            link.heard = links.now;
            link.has_reported = true;
        }
    }

    /// Returns the time since the last report of a peer; `None` if there was none.
    pub fn silence_of(&self, peer: NodeId) -> Option<Duration> {
        let links = self.links.read();
        let link = links.peers.get(&peer).filter(|link| link.has_reported)?;
        Some(links.now - link.heard)
    }

    /// Takes a relayed frame that `from` has sent as these bytes. Passes it on if it is for another node, and
    /// returns true if it has an inner frame for this one.
    pub fn receive(&self, from: NodeId, relayed: &RelayedFrame, bytes: Bytes) -> bool {
        if relayed.destination != self.node {
            if relayed.origin == from {
                self.direct.send(relayed.destination, relayed.lane, bytes);
            }
            return false;
        }
        let links = &mut *self.links.write();
        if relayed.origin == from {
            if links.hub == Some(from) {
                links.cut_off_until = links.now + SILENCE;
            }
            return false;
        }
        rare::probe("a frame was relayed around a link");
        if let Some(link) = links.peers.get_mut(&relayed.origin)
            && relayed.is_origin_deaf
        {
            link.deaf_until = links.now + SILENCE;
        }
        !relayed.frame.is_empty()
    }

    /// Returns the relay for the frames to a peer, and true if that peer is unheard; `None` if they need none.
    fn detour(&self, to: NodeId) -> Option<(NodeId, bool)> {
        let links = self.links.read();
        let hub = links.hub.filter(|hub| *hub != to)?;
        let link = links.peers.get(&to)?;
        let is_unheard = link.heard + silence() <= links.now;
        (is_unheard || links.now < link.deaf_until).then_some((hub, is_unheard))
    }

    fn wrap(&self, destination: NodeId, lane: Lane, is_origin_deaf: bool, frame: Bytes) -> Bytes {
        let relayed = RelayedFrame {
            origin: self.node,
            destination,
            lane,
            is_origin_deaf,
            frame,
        };
        relayed.encode()
    }
}

impl Transport for Relay {
    fn send(&self, to: NodeId, lane: Lane, frame: Bytes) {
        if let Some((hub, is_unheard)) = self.detour(to) {
            let relayed = self.wrap(to, lane, is_unheard, frame.clone());
            self.direct.send(hub, lane, relayed);
        }
        self.direct.send(to, lane, frame);
    }
}

/// Returns the silence after which frames are relayed.
fn silence() -> Duration {
    rare::interval("the silence of a broken link", SILENCE, SILENCE / 8)
}
