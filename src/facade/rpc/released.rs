//! The messages between nodes as release 0.4 has them. Programs match on them, so they cannot grow with those of [`sisyphus_wire`].

use bytes::Bytes;
use sisyphus_base::types::{LogPosition, NodeId, ShardId};
use sisyphus_cluster::{AdminError, former_texts::leader_reason};
use sisyphus_env::Lane;
use sisyphus_machine::Outcome;
use sisyphus_node::{AdminResult, LeaseResult, WriteResult};
use sisyphus_raft::Message;
use sisyphus_wire::{
    self as wire, ConvertError, Forward, LeaseTime, SnapshotAck, SnapshotChunk, SnapshotOffer,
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

/// The reply to a forwarded request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "`wire::ForwardReply` documents them")]
pub struct ForwardReply {
    pub number: u64,
    pub origin: u64,
    pub result: LeaderResult,
}

/// The result of a request to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "`wire::LeaderResult` documents them")]
pub enum LeaderResult {
    Applied { at: LogPosition, outcome: Outcome },
    Transferring(NodeId),
    Rejected(AdminError),
    NotDone(String),
    Unknown(String),
    NoSpace,
    Lease(Option<LeaseTime>),
    Leases(Vec<i64>),
}

impl LeaderResult {
    fn into_wire(self) -> wire::LeaderResult {
        match self {
            Self::Applied { at, outcome } => wire::LeaderResult::Applied { at, outcome },
            Self::Transferring(to) => wire::LeaderResult::Transferring(to),
            Self::Rejected(error) => wire::LeaderResult::Rejected(error),
            Self::NotDone(text) => wire::LeaderResult::NotDone(leader_reason(text)),
            Self::Unknown(text) => wire::LeaderResult::Unknown(leader_reason(text)),
            Self::NoSpace => wire::LeaderResult::NoSpace,
            Self::Lease(time) => wire::LeaderResult::Lease(time),
            Self::Leases(ids) => wire::LeaderResult::Leases(ids),
        }
    }

    fn from_wire(result: wire::LeaderResult) -> Self {
        match result {
            wire::LeaderResult::Applied { at, outcome } => Self::Applied { at, outcome },
            wire::LeaderResult::Transferring(to) => Self::Transferring(to),
            wire::LeaderResult::Rejected(error) => Self::Rejected(error),
            wire::LeaderResult::NotDone(reason) => Self::NotDone(reason.to_string()),
            wire::LeaderResult::Unknown(reason) => Self::Unknown(reason.to_string()),
            wire::LeaderResult::NoSpace => Self::NoSpace,
            wire::LeaderResult::Lease(time) => Self::Lease(time),
            wire::LeaderResult::Leases(ids) => Self::Leases(ids),
        }
    }
}

impl From<LeaderResult> for AdminResult {
    fn from(result: LeaderResult) -> Self {
        result.into_wire().into()
    }
}

impl From<LeaderResult> for LeaseResult {
    fn from(result: LeaderResult) -> Self {
        result.into_wire().into()
    }
}

impl From<LeaderResult> for WriteResult {
    fn from(result: LeaderResult) -> Self {
        result.into_wire().into()
    }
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
            PeerBody::ForwardReply(it) => wire::PeerBody::ForwardReply(wire::ForwardReply {
                number: it.number,
                origin: it.origin,
                result: it.result.into_wire(),
            }),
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
        wire::PeerBody::ForwardReply(it) => PeerBody::ForwardReply(ForwardReply {
            number: it.number,
            origin: it.origin,
            result: LeaderResult::from_wire(it.result),
        }),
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
