//! The frames in which the members of a cluster with shards report their load to each other. Cluster version 6 has them.
//!
//! ```text
//! 4 u8 | cluster u64 | sender varint | receiver varint | sent varint | echo varint | round trip varint | write varint | slow u8
//!      | room varint | (shard varint | size varint) … | CRC-32 u32 of all bytes before
//! ```

use bytes::Bytes;

use super::{
    call::{CallAddress, begin_frame, open_frame},
    convert::ConvertError,
};
use crate::{
    codec::{self, DecodeError, Decoder, put_varint},
    machine::SHARDS_MAX,
    types::ShardId,
};

/// The first byte.
pub(super) const LOAD: u8 = 4;

/// The facts about a node on which the places of shards depend.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeLoad {
    /// Its round trip to the nearer half of its peers, in microseconds.
    pub round_trip_us: u64,
    /// The time of a write to its log, in microseconds; 0 if it has written too little lately.
    pub write_us: u64,
    /// True while the two together are much longer than on the other nodes.
    pub is_slow: bool,
    /// The free bytes on its disk beyond the reserve.
    pub room_bytes: u64,
    /// Its complete replicas of data shards, with their sizes in bytes.
    pub replicas: Vec<(ShardId, u64)>,
}

/// The load of the sender, with the times from which the receiver measures their round trip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLoadReport {
    /// The time of the sender's clock, in microseconds.
    pub sent_us: u64,
    /// That time in the receiver's last report, plus the time since its arrival; 0 if there was none.
    pub echo_us: u64,
    /// The load.
    pub load: NodeLoad,
}

/// Encodes a report as a frame.
pub fn encode_load(address: CallAddress, report: &NodeLoadReport) -> Bytes {
    let mut frame = begin_frame(LOAD, address);
    let load = &report.load;
    for us in [
        report.sent_us,
        report.echo_us,
        load.round_trip_us,
        load.write_us,
    ] {
        put_varint(&mut frame, us);
    }
    frame.push(load.is_slow.into());
    put_varint(&mut frame, load.room_bytes);
    for (shard, bytes) in &load.replicas {
        put_varint(&mut frame, shard.0.into());
        put_varint(&mut frame, *bytes);
    }
    frame.extend(codec::checksum(&frame).to_le_bytes());
    frame.into()
}

/// Decodes the frame of a report.
pub(super) fn decode_load(frame: Bytes) -> Result<(CallAddress, NodeLoadReport), ConvertError> {
    open_frame(frame, "load", |input| {
        Ok(NodeLoadReport {
            sent_us: input.varint("a time")?,
            echo_us: input.varint("a time")?,
            load: NodeLoad {
                round_trip_us: input.varint("a round trip")?,
                write_us: input.varint("the time of a write")?,
                is_slow: input.u8("a flag")? != 0,
                room_bytes: input.varint("the room on a disk")?,
                replicas: replicas(input)?,
            },
        })
    })
}

fn replicas(input: &mut Decoder) -> Result<Vec<(ShardId, u64)>, DecodeError> {
    let mut replicas = Vec::new();
    while input.remaining() > 0 && replicas.len() < SHARDS_MAX as usize {
        let Ok(shard @ 1..=SHARDS_MAX) = input.varint("a shard")?.try_into() else {
            return Err(input.error("a shard that cannot exist"));
        };
        replicas.push((ShardId(shard), input.varint("a size")?));
    }
    Ok(replicas)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    #[test]
    fn a_report_is_read_back_unless_it_names_an_impossible_shard() {
        let address = (7, NodeId(1), NodeId(2));
        let report = |shard| NodeLoadReport {
            sent_us: 1 << 40,
            echo_us: 0,
            load: NodeLoad {
                round_trip_us: 900,
                write_us: 2_000,
                is_slow: true,
                room_bytes: u64::MAX,
                replicas: vec![(ShardId(1), 0), (ShardId(shard), 1 << 33)],
            },
        };
        let decode = |shard| decode_load(encode_load(address, &report(shard))).ok();
        assert_eq!(decode(SHARDS_MAX), Some((address, report(SHARDS_MAX))));
        assert_eq!(decode(0), None);
        assert_eq!(decode(SHARDS_MAX + 1), None);
    }
}
