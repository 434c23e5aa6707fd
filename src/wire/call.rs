//! The frames of calls: the queries of a node about shards that it lacks, and their answers. They belong to no Raft group.
//!
//! ```text
//! 0 u8 | cluster u64 | sender varint | receiver varint | call | CRC-32 u32 of all bytes before
//! ```

use bytes::Bytes;

use super::convert::{ConvertError, verified};
use crate::{
    codec::{self, DecodeError, Decoder, put_varint},
    env::Lane,
    machine::ShardCall,
    types::NodeId,
};

/// The first byte.
pub(super) const CALL: u8 = 0;

/// The cluster, the sender and the receiver of a call.
pub type CallAddress = (u64, NodeId, NodeId);

/// Encodes a call as a frame, and chooses its lane.
pub fn encode_call(address: CallAddress, call: &ShardCall) -> (Lane, Bytes) {
    let mut frame = begin_frame(CALL, address);
    call.encode(&mut frame);
    frame.extend(codec::checksum(&frame).to_le_bytes());
    let lane = match call.is_bulky() {
        true => Lane::Snapshot,
        false => Lane::Bulk,
    };
    (lane, frame.into())
}

/// Decodes the frame of a call.
pub fn decode_call(frame: Bytes) -> Result<(CallAddress, ShardCall), ConvertError> {
    open_frame(frame, "call", ShardCall::decode)
}

/// Returns the beginning of a frame that belongs to no Raft group.
pub(super) fn begin_frame(kind: u8, (cluster, from, to): CallAddress) -> Vec<u8> {
    let mut frame = Vec::with_capacity(256);
    frame.push(kind);
    frame.extend(cluster.to_le_bytes());
    put_varint(&mut frame, from.0);
    put_varint(&mut frame, to.0);
    frame
}

/// Verifies such a frame, and decodes its address and its content, which errors call `field`.
pub(super) fn open_frame<T>(
    frame: Bytes,
    field: &'static str,
    content: impl Fn(&mut Decoder) -> Result<T, DecodeError>,
) -> Result<(CallAddress, T), ConvertError> {
    let decode = |mut input: Decoder| {
        input.u8("the kind of a frame")?;
        let cluster = input.u64("a cluster")?;
        let (from, to) = (input.varint("a sender")?, input.varint("a receiver")?);
        let content = content(&mut input)?;
        input.finish()?;
        Ok(((cluster, NodeId(from), NodeId(to)), content))
    };
    decode(Decoder::new(verified(frame)?))
        .map_err(|DecodeError { what, .. }| ConvertError::Field { field, what })
}
