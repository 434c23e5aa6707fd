//! The frames that a third node passes on, because the link between their two nodes is broken. Cluster version 5 has them.
//!
//! ```text
//! 2 u8 | origin varint | destination varint | lane u8 | deaf u8 | the inner frame
//! ```
//!
//! The inner frame has a checksum, and names the same two nodes. So the relay sends the bytes on as they are.

use bytes::Bytes;

use super::convert::ConvertError;
use crate::{
    codec::{DecodeError, Decoder, put_varint},
    env::Lane,
    types::NodeId,
};

/// The first byte.
pub(super) const RELAYED: u8 = 2;

/// A frame on its way through a third node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayedFrame {
    /// The sender of the inner frame.
    pub origin: NodeId,
    /// Its receiver.
    pub destination: NodeId,
    /// Its lane.
    pub lane: Lane,
    /// True if the origin does not hear the destination, which should therefore answer through a relay.
    pub is_origin_deaf: bool,
    /// The inner frame. An empty one only tells that the origin is deaf.
    pub frame: Bytes,
}

impl RelayedFrame {
    /// Returns true if a frame is one of these.
    pub fn is_one(frame: &[u8]) -> bool {
        frame.first() == Some(&RELAYED)
    }

    /// Encodes the frame.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(32 + self.frame.len());
        out.push(RELAYED);
        put_varint(&mut out, self.origin.0);
        put_varint(&mut out, self.destination.0);
        out.extend([self.lane as u8, self.is_origin_deaf.into()]);
        out.extend_from_slice(&self.frame);
        out.into()
    }

    /// Decodes the frame, but not the inner one.
    pub fn decode(frame: Bytes) -> Result<RelayedFrame, ConvertError> {
        let decode = |mut input: Decoder| {
            input.u8("the kind of a frame")?;
            let origin = input.varint("a sender")?;
            let destination = input.varint("a receiver")?;
            let lane = Lane::ALL.get(usize::from(input.u8("a lane")?));
            Ok(RelayedFrame {
                origin: NodeId(origin),
                destination: NodeId(destination),
                lane: *lane.ok_or_else(|| input.error("an unknown lane"))?,
                is_origin_deaf: input.u8("a flag")? != 0,
                frame: input.take(input.remaining(), "a frame")?,
            })
        };
        let field = "relayed frame";
        decode(Decoder::new(frame))
            .map_err(|DecodeError { what, .. }| ConvertError::Field { field, what })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_read_back_and_a_cut_header_is_refused() {
        for lane in Lane::ALL {
            let relayed = RelayedFrame {
                origin: NodeId(300),
                destination: NodeId(2),
                lane,
                is_origin_deaf: lane == Lane::Bulk,
                frame: "inner".into(),
            };
            let encoded = relayed.encode();
            assert!(RelayedFrame::is_one(&encoded));
            assert!(RelayedFrame::decode(encoded.slice(..5)).is_err());
            assert_eq!(RelayedFrame::decode(encoded).unwrap(), relayed);
        }
    }
}
