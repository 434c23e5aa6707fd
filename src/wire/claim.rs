//! The frames of claims: a node asks the others to let one of its conditional writes go first. They belong to no Raft group.
//!
//! ```text
//! 1 u8 | cluster u64 | sender varint | receiver varint | number varint | losses varint | slot u16 … | CRC-32 u32 of all bytes before
//! ```

use bytes::Bytes;

use super::{
    call::{CallAddress, begin_frame, open_frame},
    convert::ConvertError,
};
use crate::codec::{self, put_varint};

/// The first byte.
pub(super) const CLAIM: u8 = 1;

/// The wish of a writer that others leave some slots alone for a moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SlotClaim {
    /// The number of the writer on its node.
    pub number: u64,
    /// The number of times that its conditions have failed.
    pub losses: u64,
    /// The slots, ascending. Without any, the claim has ended.
    pub slots: Vec<u16>,
}

/// Encodes a claim as a frame.
pub fn encode_claim(address: CallAddress, claim: &SlotClaim) -> Bytes {
    let mut frame = begin_frame(CLAIM, address);
    put_varint(&mut frame, claim.number);
    put_varint(&mut frame, claim.losses);
    frame.extend(claim.slots.iter().flat_map(|slot| slot.to_le_bytes()));
    frame.extend(codec::checksum(&frame).to_le_bytes());
    frame.into()
}

/// Decodes the frame of a claim.
pub fn decode_claim(frame: Bytes) -> Result<(CallAddress, SlotClaim), ConvertError> {
    open_frame(frame, "claim", |input| {
        let (number, losses) = (input.varint("a number")?, input.varint("losses")?);
        let slots = input.take(input.remaining() & !1, "slots")?;
        let (slots, _) = slots.as_chunks();
        Ok(SlotClaim {
            number,
            losses,
            slots: slots.iter().copied().map(u16::from_le_bytes).collect(),
        })
    })
}
