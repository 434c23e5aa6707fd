//! A received frame of any kind. Its first byte tells which: no envelope begins with a byte below 8, since protobuf has no such field.

use bytes::Bytes;

use super::{
    ConvertError, Envelope, NodeLoadReport, PeerBody, RelayedFrame, SlotClaim,
    call::{CALL, CallAddress},
    claim::CLAIM,
    convert::notice::{NOTICE, decode_notice},
    decode, decode_call, decode_claim,
    load::{LOAD, decode_load},
    relay::RELAYED,
};
use crate::{machine::ShardCall, raft::Notice, types::ShardId};

/// The content of a frame.
#[derive(Debug)]
pub enum PeerFrame {
    /// A message for the replica of a shard.
    Replica(ShardId, PeerBody),
    /// A notice for the replica of a shard.
    Notice(ShardId, Notice),
    /// A query about a shard, or its answer.
    Call(ShardCall),
    /// A claim on slots.
    Claim(SlotClaim),
    /// The load of the sender.
    Load(NodeLoadReport),
    /// Another frame, which passes a third node.
    Relayed(RelayedFrame),
}

impl PeerFrame {
    /// Decodes a frame. Errors: it is invalid, or names another cluster, sender or receiver than `expected`.
    pub fn decode(frame: Bytes, expected: CallAddress) -> Result<PeerFrame, ConvertError> {
        let (address, content) = match frame.first().copied() {
            Some(RELAYED) => return RelayedFrame::decode(frame).map(PeerFrame::Relayed),
            Some(CALL) => {
                let (address, call) = decode_call(frame)?;
                (address, PeerFrame::Call(call))
            }
            Some(CLAIM) => {
                let (address, claim) = decode_claim(frame)?;
                (address, PeerFrame::Claim(claim))
            }
            Some(LOAD) => {
                let (address, report) = decode_load(frame)?;
                (address, PeerFrame::Load(report))
            }
            Some(NOTICE) => {
                let (address, shard, notice) = decode_notice(frame)?;
                (address, PeerFrame::Notice(shard, notice))
            }
            _ => {
                let Envelope {
                    cluster,
                    shard,
                    from,
                    to,
                    body,
                } = decode(frame)?;
                ((cluster, from, to), PeerFrame::Replica(shard, body))
            }
        };
        match address == expected {
            true => Ok(content),
            false => Err(ConvertError::Field {
                field: "address",
                what: "it names another sender or receiver",
            }),
        }
    }
}
