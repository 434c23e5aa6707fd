//! The messages between nodes as release 0.4 has them. Programs match on them, so they cannot grow with those of [`sisyphus_wire`].

use bytes::Bytes;
use sisyphus_base::types::{NodeId, ShardId};
use sisyphus_env::Lane;
use sisyphus_raft::Message;
use sisyphus_wire::{
    self as wire, ConvertError, Forward, ForwardReply, SnapshotAck, SnapshotChunk, SnapshotOffer,
    StateHash,
};

/// A message between two nodes, for one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The sender's cluster.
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
#[expect(missing_docs, reason = "`wire::PeerBody` documents them")]
pub enum PeerBody {
    Raft(Message),
    Forward(Forward),
    ForwardReply(ForwardReply),
    SnapshotRequest,
    SnapshotOffer(SnapshotOffer),
    SnapshotChunk(SnapshotChunk),
    SnapshotAck(SnapshotAck),
    StateHash(StateHash),
    SpaceReport(bool),
}

impl PeerBody {
    /// Returns the lane of the message, which determines the messages that can delay it.
    pub fn lane(&self) -> Lane {
        self.to_wire().lane()
    }

    fn to_wire(&self) -> wire::PeerBody {
        match self.clone() {
            PeerBody::Raft(it) => wire::PeerBody::Raft(it),
            PeerBody::Forward(it) => wire::PeerBody::Forward(it),
            PeerBody::ForwardReply(it) => wire::PeerBody::ForwardReply(it),
            PeerBody::SnapshotRequest => wire::PeerBody::SnapshotRequest,
            PeerBody::SnapshotOffer(it) => wire::PeerBody::SnapshotOffer(it),
            PeerBody::SnapshotChunk(it) => wire::PeerBody::SnapshotChunk(it),
            PeerBody::SnapshotAck(it) => wire::PeerBody::SnapshotAck(it),
            PeerBody::StateHash(it) => wire::PeerBody::StateHash(it, None),
            PeerBody::SpaceReport(it) => wire::PeerBody::SpaceReport(it),
        }
    }
}

/// Encodes an envelope as a frame. Panics if a Raft message names other nodes than its envelope.
pub fn encode(envelope: &Envelope) -> Bytes {
    wire::encode(&wire::Envelope {
        cluster: envelope.cluster,
        shard: envelope.shard,
        from: envelope.from,
        to: envelope.to,
        body: envelope.body.to_wire(),
    })
}

/// Decodes a frame. Byte strings in the envelope are slices of the frame.
pub fn decode(frame: Bytes) -> Result<Envelope, ConvertError> {
    let envelope = wire::decode(frame)?;
    let body = match envelope.body {
        wire::PeerBody::Raft(it) => PeerBody::Raft(it),
        wire::PeerBody::Forward(it) => PeerBody::Forward(it),
        wire::PeerBody::ForwardReply(it) => PeerBody::ForwardReply(it),
        wire::PeerBody::SnapshotRequest => PeerBody::SnapshotRequest,
        wire::PeerBody::SnapshotOffer(it) => PeerBody::SnapshotOffer(it),
        wire::PeerBody::SnapshotChunk(it) => PeerBody::SnapshotChunk(it),
        wire::PeerBody::SnapshotAck(it) => PeerBody::SnapshotAck(it),
        wire::PeerBody::StateHash(it, _) => PeerBody::StateHash(it),
        wire::PeerBody::SpaceReport(it) => PeerBody::SpaceReport(it),
    };
    Ok(Envelope {
        cluster: envelope.cluster,
        shard: envelope.shard,
        from: envelope.from,
        to: envelope.to,
        body,
    })
}
