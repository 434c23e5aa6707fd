//! The schedule of the snapshots that this replica sends as a leader: the followers that need one, the pause
//! after a failed transfer, and the part of the log that is kept for each.
//!
//! After a failed transfer the receiver keeps what has arrived, and the next transfer, from any leader, continues
//! there. A transfer also continues if the log is truncated beyond the end of its snapshot meanwhile: the receiver
//! then needs another one, which contains only the changes since.

use std::{collections::BTreeMap, mem, time::Duration};

use crate::{
    env::{
        rare,
        task::{Sender, channel},
    },
    node::replica::snapshot::{sender::OutgoingSnapshot, window::WINDOW_CHUNKS_MAX},
    rpc::{SnapshotAck, SnapshotWord},
    types::{Index, LogPosition, NodeId, Term},
};

/// Maximum number of acknowledgements that wait for the sending task. Each includes the earlier ones, except for
/// requests to repeat a chunk. Dropping one has the same effect as losing it.
const ACKS: usize = 2 * WINDOW_CHUNKS_MAX;

/// The pause after a transfer that failed before the receiver accepted a chunk. Doubles with every failure.
const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The time after the last message of a follower during which its pause, and the log that it needs, are kept.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// The transfers of a leader.
#[derive(Debug)]
pub(crate) struct SnapshotSchedule {
    next: u64,
    peers: BTreeMap<NodeId, Peer>,
}

/// A follower that needs a snapshot, or needed one recently.
#[derive(Debug)]
struct Peer {
    phase: Phase,
    /// The follower will need the entries after this index.
    needs: Index,
    /// The pause after the next failure.
    pause: Duration,
    /// The earliest time of the next transfer, in microseconds of the node's clock.
    not_before_us: u64,
    /// The time of the last message from the follower, in microseconds of the node's clock.
    seen_us: u64,
}

#[derive(Debug)]
enum Phase {
    /// No snapshot is needed.
    Idle,
    /// Raft has requested a snapshot.
    Wanted,
    /// The follower itself has requested a snapshot, because its state machine is empty.
    Asked,
    /// A transfer is in progress.
    Running { id: u64, acks: Sender<SnapshotAck> },
}

impl SnapshotSchedule {
    /// Creates an empty schedule. Transfer numbers count up from `start`, which differs between processes, so
    /// that a late message of an earlier process is not mistaken for one of this process.
    pub(crate) fn new(start: u64) -> Self {
        SnapshotSchedule {
            // Halved, so that the numbers cannot overflow: receivers compare them.
            next: start >> 1,
            peers: BTreeMap::new(),
        }
    }

    /// Schedules a snapshot that Raft requested for `peer`, unless a transfer is in progress. The log begins after
    /// `base`.
    pub(crate) fn want(&mut self, peer: NodeId, base: Index, now_us: u64) {
        let peer = self.peer(peer, base, now_us);
        if !matches!(peer.phase, Phase::Running { .. }) {
            peer.phase = Phase::Wanted;
            peer.needs = peer.needs.max(base);
            peer.seen_us = now_us;
        }
    }

    /// Schedules a snapshot that `peer` itself has requested. Does nothing if one is scheduled or in progress.
    pub(crate) fn ask(&mut self, peer: NodeId, base: Index, now_us: u64) {
        let peer = self.peer(peer, base, now_us);
        if matches!(peer.phase, Phase::Idle) {
            peer.phase = Phase::Asked;
            peer.seen_us = now_us;
        }
    }

    /// Returns true if `peer` has requested the snapshot itself.
    pub(crate) fn is_asked(&self, peer: NodeId) -> bool {
        let peer = self.peers.get(&peer);
        peer.is_some_and(|peer| matches!(peer.phase, Phase::Asked))
    }

    fn peer(&mut self, peer: NodeId, base: Index, now_us: u64) -> &mut Peer {
        self.peers.entry(peer).or_insert(Peer {
            phase: Phase::Idle,
            needs: base,
            pause: PAUSE_MIN,
            not_before_us: now_us,
            seen_us: now_us,
        })
    }

    /// Returns the followers whose transfer may begin now.
    pub(crate) fn due(&self, now_us: u64) -> Vec<NodeId> {
        let is_due = |peer: &Peer| {
            matches!(peer.phase, Phase::Wanted | Phase::Asked) && peer.not_before_us <= now_us
        };
        let due = self.peers.iter().filter(|(_, peer)| is_due(peer));
        due.map(|(id, _)| *id).collect()
    }

    /// Begins a transfer to a follower that needs one. Its snapshot contains the entry at `applied`.
    pub(crate) fn begin(&mut self, peer: NodeId, term: Term, applied: Index) -> OutgoingSnapshot {
        self.next += 1;
        let (sender, acks) = channel(ACKS);
        let place = self.peers.get_mut(&peer);
        let place = place.expect("only who wants a snapshot gets one");
        place.needs = applied;
        place.phase = Phase::Running {
            id: self.next,
            acks: sender,
        };
        OutgoingSnapshot {
            peer,
            id: self.next,
            term,
            acks,
        }
    }

    /// Cancels the snapshot for `peer`, which no longer needs it.
    pub(crate) fn unwant(&mut self, peer: NodeId) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.phase = Phase::Idle;
        }
    }

    /// Passes an acknowledgement to the sending task. The receiver's partial snapshot can be continued only if
    /// `follows` returns true: this node has applied the last entry in it.
    pub(crate) fn acknowledged(
        &mut self,
        from: NodeId,
        mut ack: SnapshotAck,
        follows: impl Fn(LogPosition) -> bool,
        now_us: u64,
    ) {
        let Some(peer) = self.peers.get_mut(&from) else {
            return;
        };
        let Phase::Running { id, acks } = &peer.phase else {
            return;
        };
        if *id != ack.transfer {
            return;
        }
        match &mut ack.word {
            SnapshotWord::Welcome { resume_point, .. } => {
                *resume_point = resume_point
                    .take()
                    .filter(|resume_point| follows(resume_point.at));
                if let Some(resume_point) = resume_point {
                    peer.needs = resume_point.at.index;
                }
            }
            // The follower accepts chunks, so a failure would not be its fault.
            SnapshotWord::Next { sequence, .. } if *sequence > 0 => peer.pause = PAUSE_MIN,
            _ => {}
        }
        peer.seen_us = now_us;
        let _ = acks.try_send(ack);
    }

    /// Ends a transfer. False if it was cancelled before.
    pub(crate) fn end(&mut self, peer: NodeId, id: u64, ok: bool, now_us: u64) -> bool {
        let Some(peer) = self.peers.get_mut(&peer) else {
            return false;
        };
        if !matches!(&peer.phase, Phase::Running { id: running, .. } if *running == id) {
            return false;
        }
        peer.phase = Phase::Idle;
        peer.not_before_us = now_us;
        if !ok {
            let pause_max = rare::interval(
                "the pause between snapshots",
                PAUSE_MAX,
                Duration::from_millis(100),
            );
            let doubled = (peer.pause * 2).min(pause_max);
            peer.not_before_us += mem::replace(&mut peer.pause, doubled).as_micros() as u64;
        }
        true
    }

    /// Returns true if no follower needs a snapshot or needed one recently.
    pub(crate) fn is_empty(&self) -> bool {
        self.peers.is_empty()
    }

    /// Cancels all transfers, because this replica no longer leads.
    pub(crate) fn clear(&mut self) {
        self.peers.clear();
    }

    /// Returns the index after which the log must be kept for followers that receive a snapshot, or have
    /// received one and not caught up to `kept` yet. `matched` returns the last index that a follower's log
    /// shares with this one, or `None` for a node that has left the group.
    pub(crate) fn held(
        &mut self,
        kept: Index,
        matched: impl Fn(NodeId) -> Option<Index>,
        now_us: u64,
    ) -> Option<Index> {
        self.peers.retain(|id, peer| {
            let matched = matched(*id);
            peer.needs = peer.needs.max(matched.unwrap_or(0));
            let is_idle = matches!(peer.phase, Phase::Idle);
            !is_idle || (matched.is_some() && now_us <= peer.seen_us + remembered_us())
        });
        let needs = self.peers.values().map(|peer| peer.needs);
        needs.filter(|needs| *needs < kept).min()
    }
}

fn remembered_us() -> u64 {
    let shortest = Duration::from_millis(100);
    rare::interval("the memory of a transfer", REMEMBERED_FOR, shortest).as_micros() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn ms(ms: u64) -> u64 {
        ms * 1_000
    }

    fn ack(transfer: u64, word: SnapshotWord) -> SnapshotAck {
        SnapshotAck { transfer, word }
    }

    #[test]
    fn a_peer_that_fails_waits_longer_and_longer() {
        let mut transfers = SnapshotSchedule::new(0);
        let mut now_us = 0;
        let mut pauses = Vec::new();
        for _ in 0..10 {
            transfers.want(PEER, 5, now_us);
            let asked_us = now_us;
            while transfers.due(now_us).is_empty() {
                now_us += ms(1);
            }
            pauses.push((now_us - asked_us) / ms(1));
            let id = transfers.begin(PEER, 1, 9).id;
            assert!(transfers.due(now_us).is_empty());
            assert!(transfers.end(PEER, id, false, now_us));
            assert!(!transfers.end(PEER, id, false, now_us), "only once");
        }
        let doubling = [0, 50, 100, 200, 400, 800, 1600, 2000, 2000, 2000];
        assert_eq!(pauses, doubling);
    }

    #[test]
    fn a_transfer_that_got_somewhere_is_tried_again_soon() {
        let mut transfers = SnapshotSchedule::new(0);
        for _ in 0..5 {
            transfers.want(PEER, 5, 0);
            let id = transfers.begin(PEER, 1, 9).id;
            let sequence = 1;
            let missing = false;
            let next = SnapshotWord::Next { sequence, missing };
            transfers.acknowledged(PEER, ack(id, next), |_| true, 0);
            transfers.end(PEER, id, false, 0);
        }
        transfers.want(PEER, 5, 0);
        assert!(transfers.due(ms(49)).is_empty());
        assert_eq!(transfers.due(ms(50)), [PEER]);
    }

    #[test]
    fn a_transfer_under_way_goes_on_although_the_log_is_truncated_beyond_it() {
        let mut transfers = SnapshotSchedule::new(0);
        transfers.want(PEER, 5, 0);
        let first = transfers.begin(PEER, 1, 9);
        transfers.want(PEER, 10, 0);
        assert!(transfers.due(0).is_empty());
        assert!(transfers.end(PEER, first.id, true, 0));
        transfers.want(PEER, 10, 0);
        assert_eq!(transfers.due(0), [PEER], "it needs the changes since");
    }

    #[test]
    fn a_peer_gets_the_snapshot_that_it_asks_for_once() {
        let mut transfers = SnapshotSchedule::new(0);
        transfers.ask(PEER, 5, 0);
        assert!(transfers.is_asked(PEER));
        assert_eq!(transfers.due(0), [PEER]);
        let id = transfers.begin(PEER, 1, 9).id;
        transfers.ask(PEER, 5, 0);
        assert!(transfers.due(0).is_empty(), "it is on its way");
        assert!(transfers.end(PEER, id, true, 0));
        assert!(transfers.due(0).is_empty());
    }

    #[test]
    fn the_log_is_held_for_a_peer_until_it_has_caught_up() {
        let mut transfers = SnapshotSchedule::new(0);
        let nothing = |_| Some(0);
        assert_eq!(transfers.held(100, nothing, 0), None);
        transfers.want(PEER, 5, 0);
        let id = transfers.begin(PEER, 1, 50).id;
        assert_eq!(transfers.held(100, nothing, 0), Some(50));
        transfers.end(PEER, id, true, 0);
        assert_eq!(transfers.held(100, |_| Some(70), 0), Some(70));
        let later_us = REMEMBERED_FOR.as_micros() as u64;
        assert_eq!(transfers.held(100, |_| Some(70), later_us), Some(70));
        assert_eq!(transfers.held(100, |_| Some(100), later_us), None);
        assert_eq!(transfers.held(200, |_| None, 0), None, "it has left");

        transfers.want(PEER, 5, 0);
        let id = transfers.begin(PEER, 1, 50).id;
        transfers.end(PEER, id, false, 0);
        assert_eq!(transfers.held(100, nothing, later_us + 1), None, "silent");
    }
}
