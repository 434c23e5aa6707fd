//! The messages between nodes.

use super::{Forward, ForwardReply, SnapshotAck, SnapshotChunk, SnapshotOffer, StateReport};
use crate::{
    env::Lane,
    raft,
    types::{Index, NodeId, ShardId},
};

/// A message between two nodes, for one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The sender's cluster. Nodes of other clusters drop the message.
    pub cluster: u64,
    /// The Raft group.
    pub shard: ShardId,
    /// The sender.
    pub from: NodeId,
    /// The receiver; never the sender.
    pub to: NodeId,
    /// The message.
    pub body: PeerBody,
}

/// The kinds of messages between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerBody {
    /// A message of the consensus protocol. Its sender and receiver are those of the envelope.
    Raft(raft::Message),
    /// A request for the leader, from a follower.
    Forward(Forward),
    /// The reply to a forwarded request.
    ForwardReply(ForwardReply),
    /// A request for a snapshot, from a follower whose state machine was damaged.
    SnapshotRequest,
    /// An offer to send a snapshot, to a follower that requested it or whose next entry is no longer in the leader's
    /// log.
    SnapshotOffer(SnapshotOffer),
    /// A part of a snapshot.
    SnapshotChunk(SnapshotChunk),
    /// The reply to an offer or a chunk.
    SnapshotAck(SnapshotAck),
    /// The hash of the sender's state machine, for the consistency check. Release 0.3 sends no report with it.
    StateHash(StateHash, Option<StateReport>),
    /// A report to all members: true while the reserve of the sender's disk is in use.
    SpaceReport(bool),
}

impl PeerBody {
    /// Returns the lane of the message, which determines the messages that can delay it.
    pub fn lane(&self) -> Lane {
        match self {
            // Also those without entries: a probe that overtook the appends before it would be rejected, and
            // all of them would be sent again.
            PeerBody::Raft(raft::Message {
                body: raft::Body::Append { .. },
                ..
            }) => Lane::Bulk,
            PeerBody::Forward(_) | PeerBody::ForwardReply(_) => Lane::Bulk,
            // The offer must not arrive after the chunks.
            PeerBody::SnapshotOffer(_) | PeerBody::SnapshotChunk(_) => Lane::Snapshot,
            PeerBody::Raft(_)
            | PeerBody::SnapshotRequest
            | PeerBody::SnapshotAck(_)
            | PeerBody::StateHash(..)
            | PeerBody::SpaceReport(_) => Lane::Urgent,
        }
    }
}

/// The hash of a state machine after an entry. Two state machines that have applied the same entries have the
/// same hash, unless one of them is corrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateHash {
    /// The last applied entry. The index identifies it, because it is committed.
    pub index: Index,
    /// The hash of all entries up to this one and of their outcomes.
    pub hash: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        raft::{Body, Message},
        rpc::SnapshotWord,
        types::LogPosition,
    };

    #[test]
    fn messages_have_the_lane_of_their_urgency() {
        let raft = |body| {
            let (from, to, term) = (NodeId(1), NodeId(2), 1);
            PeerBody::Raft(Message {
                from,
                to,
                term,
                body,
            })
        };
        let beat = raft(Body::Heartbeat {
            matched: LogPosition::default(),
            commit: 0,
            round: 1,
        });
        let append = raft(Body::Append {
            prev: LogPosition::default(),
            entries: Vec::new(),
            commit: 0,
        });
        let ack = PeerBody::SnapshotAck(SnapshotAck {
            transfer: 1,
            word: SnapshotWord::Refused,
        });
        let offer = PeerBody::SnapshotOffer(SnapshotOffer {
            transfer: 1,
            term: 1,
            at: LogPosition { term: 1, index: 1 },
        });
        let lanes = [beat, ack, append, offer].map(|body| body.lane());
        let expected = [Lane::Urgent, Lane::Urgent, Lane::Bulk, Lane::Snapshot];
        assert_eq!(lanes, expected);
    }
}
