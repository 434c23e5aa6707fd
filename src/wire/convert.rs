//! Conversion of envelopes to frames and back. A frame is
//!
//! ```text
//! protobuf Envelope (proto/peer.proto), then u32 little-endian CRC-32 of all bytes before
//! ```
//!
//! The checksum covers what the checksums of the network do not: those are short, and every proxy computes them
//! anew. All fields of a message are validated here, once, so that other modules only see messages that a correct
//! node could have sent.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message as _;
use thiserror::Error;

use super::{
    Envelope, PeerBody, StateHash, StateReport,
    proto::peer::{self, envelope},
};
use crate::{
    codec,
    raft::Message,
    types::{Index, LogPosition, NodeId, ShardId, Term},
};

mod forward;
pub(crate) mod notice;
mod raft;
mod snapshot;
#[cfg(test)]
mod tests;

/// Maximum length of a frame in bytes. Commands, batches of entries and snapshot chunks are much shorter.
pub const FRAME_BYTES_MAX: usize = 64 << 20;

/// The highest accepted term and index. No cluster reaches it, and additions to it cannot overflow.
const NUMBER_MAX: u64 = u64::MAX >> 1;

const CHECKSUM_BYTES: usize = 4;

/// An invalid frame. The receiver drops it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConvertError {
    /// The frame is shorter than a checksum, or longer than [`FRAME_BYTES_MAX`].
    #[error("a frame of {0} bytes")]
    Length(usize),
    /// The frame was corrupted.
    #[error("the frame's checksum does not match")]
    Checksum,
    /// The frame does not contain an encoded envelope.
    #[error(transparent)]
    Protobuf(#[from] prost::DecodeError),
    /// A field has a value that no correct node sends.
    #[error("{field}: {what}")]
    Field {
        /// The name of the field, with its message.
        field: &'static str,
        /// The problem.
        what: &'static str,
    },
}

type Result<T> = std::result::Result<T, ConvertError>;

/// Encodes an envelope as a frame. Panics if a Raft message names other nodes than its envelope.
pub fn encode(envelope: &Envelope) -> Bytes {
    let report = match envelope.body {
        PeerBody::StateHash(_, report) => report.map(StateReport::encode),
        _ => None,
    };
    let message = peer::Envelope {
        cluster: envelope.cluster,
        shard: envelope.shard.0,
        from: envelope.from.0,
        to: envelope.to.0,
        body: Some(body_out(envelope)),
        report,
    };
    let mut frame = BytesMut::with_capacity(message.encoded_len() + CHECKSUM_BYTES);
    message.encode_raw(&mut frame);
    let checksum = codec::checksum(&frame);
    frame.put_u32_le(checksum);
    frame.freeze()
}

/// Returns a frame without its checksum, if that matches.
pub(super) fn verified(mut frame: Bytes) -> Result<Bytes> {
    if frame.len() < CHECKSUM_BYTES || frame.len() > FRAME_BYTES_MAX {
        return Err(ConvertError::Length(frame.len()));
    }
    let checksum = frame.split_off(frame.len() - CHECKSUM_BYTES);
    if checksum[..] != codec::checksum(&frame).to_le_bytes() {
        return Err(ConvertError::Checksum);
    }
    Ok(frame)
}

/// Decodes a frame. Byte strings in the envelope are slices of the frame.
pub fn decode(frame: Bytes) -> Result<Envelope> {
    let message = peer::Envelope::decode(verified(frame)?)?;
    check(message.from != 0, "from", "0")?;
    check(message.to != 0, "to", "0")?;
    check(message.from != message.to, "to", "the same as the sender")?;
    let (from, to) = (NodeId(message.from), NodeId(message.to));
    let body = require(message.body, "body")?;
    Ok(Envelope {
        cluster: message.cluster,
        shard: ShardId(message.shard),
        from,
        to,
        body: body_in(from, to, body, message.report)?,
    })
}

fn body_out(envelope: &Envelope) -> envelope::Body {
    match &envelope.body {
        PeerBody::Raft(message) => {
            let ends = (message.from, message.to);
            assert_eq!(
                ends,
                (envelope.from, envelope.to),
                "the message and its envelope have different nodes"
            );
            envelope::Body::Raft(peer::Raft {
                term: message.term,
                body: Some(raft::body_out(&message.body)),
            })
        }
        PeerBody::Forward(forward) => envelope::Body::Forward(forward::forward_out(forward)),
        PeerBody::ForwardReply(reply) => envelope::Body::ForwardReply(forward::reply_out(reply)),
        PeerBody::SnapshotOffer(offer) => envelope::Body::SnapshotOffer(snapshot::offer_out(offer)),
        PeerBody::SnapshotChunk(chunk) => envelope::Body::SnapshotChunk(snapshot::chunk_out(chunk)),
        PeerBody::SnapshotAck(ack) => envelope::Body::SnapshotAck(snapshot::ack_out(ack)),
        PeerBody::StateHash(StateHash { index, hash }, _) => {
            envelope::Body::StateHash(peer::StateHash {
                index: *index,
                hash: *hash,
            })
        }
        PeerBody::SnapshotRequest => envelope::Body::SnapshotRequest(peer::SnapshotRequest {}),
        PeerBody::SpaceReport(low) => envelope::Body::SpaceReport(peer::SpaceReport { low: *low }),
    }
}

fn body_in(
    from: NodeId,
    to: NodeId,
    body: envelope::Body,
    report: Option<peer::StateReport>,
) -> Result<PeerBody> {
    Ok(match body {
        envelope::Body::Raft(message) => {
            let term = term_in(message.term, "raft.term")?;
            let body = raft::body_in(term, require(message.body, "raft.body")?)?;
            PeerBody::Raft(Message {
                from,
                to,
                term,
                body,
            })
        }
        envelope::Body::Forward(forward) => PeerBody::Forward(forward::forward_in(forward)?),
        envelope::Body::ForwardReply(reply) => PeerBody::ForwardReply(forward::reply_in(reply)?),
        envelope::Body::SnapshotOffer(offer) => PeerBody::SnapshotOffer(snapshot::offer_in(offer)?),
        envelope::Body::SnapshotChunk(chunk) => PeerBody::SnapshotChunk(snapshot::chunk_in(chunk)?),
        envelope::Body::SnapshotAck(ack) => PeerBody::SnapshotAck(snapshot::ack_in(ack)?),
        envelope::Body::StateHash(state) => {
            check(
                state.index != 0,
                "state_hash.index",
                "before the first entry",
            )?;
            let peer::StateHash { index, hash } = state;
            PeerBody::StateHash(StateHash { index, hash }, report.map(StateReport::decode))
        }
        envelope::Body::SnapshotRequest(_) => PeerBody::SnapshotRequest,
        envelope::Body::SpaceReport(report) => PeerBody::SpaceReport(report.low),
    })
}

fn position_out(at: LogPosition) -> Option<peer::Position> {
    Some(peer::Position {
        term: at.term,
        index: at.index,
    })
}

/// Decodes a position in the log of a node whose current term is `term`.
fn position_in(term: Term, at: Option<peer::Position>, field: &'static str) -> Result<LogPosition> {
    let at = require(at, field)?;
    let both = (at.term == 0) == (at.index == 0);
    check(both, field, "either term or index is 0")?;
    check(at.term <= term, field, "of a later term than the sender's")?;
    Ok(LogPosition {
        term: at.term,
        index: index_in(at.index, field)?,
    })
}

fn term_in(term: Term, field: &'static str) -> Result<Term> {
    check(term != 0, field, "0")?;
    check(term <= NUMBER_MAX, field, "too high")?;
    Ok(term)
}

fn index_in(index: Index, field: &'static str) -> Result<Index> {
    check(index <= NUMBER_MAX, field, "too high")?;
    Ok(index)
}

fn require<T>(value: Option<T>, field: &'static str) -> Result<T> {
    value.ok_or(ConvertError::Field {
        field,
        what: "missing, or of a later version",
    })
}

fn check(good: bool, field: &'static str, what: &'static str) -> Result<()> {
    good.then_some(())
        .ok_or(ConvertError::Field { field, what })
}
