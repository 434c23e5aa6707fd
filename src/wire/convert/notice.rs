//! The frames of Raft's notices. Release 0.4 drops them as invalid.
//!
//! ```text
//! 3 u8 | cluster u64 | sender varint | receiver varint | shard u32 | term varint | body | CRC-32 u32 of all bytes before
//!
//! body      0 u8 | id u64                                                                      an inquiry
//!           1 u8 | id u64 | end | membership | committed | membership | loss | awaits u8       a report
//!           2 u8 | after                                                                       a fetch
//!           3 u8 | last | length varint | protobuf Append                                      entries
//!           4 u8                                                                               busy
//!           5 u8 | length varint | padding                                                     a probe
//!           6 u8 | length varint | padding                                                     an echo
//! loss      0 u8: nothing · 1 u8, position: up to there · 2 u8: unknown · 3 u8: recorded
//! position  term varint | index varint
//! ```

use bytes::Bytes;
use prost::Message as _;

use super::{
    NUMBER_MAX, Result,
    raft::{append_out, entries_in},
};
use crate::{
    call::{CallAddress, begin_frame, open_frame},
    codec::{self, DecodeError, Decoder, put_bytes, put_varint},
    env::Lane,
    raft::{Base, Loss, Membership, Notice, NoticeBody, ReplicaReport},
    rpc::proto::peer,
    types::{LogPosition, ShardId, Term},
};

/// The first byte.
pub(crate) const NOTICE: u8 = 3;

/// The padding of a probe and of its echo, in bytes. It fills whole packets of an Ethernet.
const PADDING_BYTES: usize = 4 << 10;

type Decoded<T> = std::result::Result<T, DecodeError>;

/// Encodes a notice of a shard's replica as a frame, and chooses its lane.
pub fn encode_notice(cluster: u64, shard: ShardId, notice: &Notice) -> (Lane, Bytes) {
    let mut frame = begin_frame(NOTICE, (cluster, notice.from, notice.to));
    frame.extend(shard.0.to_le_bytes());
    put_varint(&mut frame, notice.term);
    put_body(&mut frame, &notice.body);
    frame.extend(codec::checksum(&frame).to_le_bytes());
    let lane = match notice.body {
        NoticeBody::Entries { .. } => Lane::Bulk,
        _ => Lane::Urgent,
    };
    (lane, frame.into())
}

/// Decodes the frame of a notice.
pub(crate) fn decode_notice(frame: Bytes) -> Result<(CallAddress, ShardId, Notice)> {
    let (address, (shard, term, body)) = open_frame(frame, "notice", |input| {
        let shard = ShardId(input.u32("a shard")?);
        let term = number(input)?;
        Ok((shard, term, body(input, term)?))
    })?;
    let (_, from, to) = address;
    let notice = Notice {
        from,
        to,
        term,
        body,
    };
    Ok((address, shard, notice))
}

fn put_body(out: &mut Vec<u8>, body: &NoticeBody) {
    match body {
        NoticeBody::Inquiry { id } => {
            out.push(0);
            out.extend(id.to_le_bytes());
        }
        NoticeBody::Report { id, report } => {
            out.push(1);
            out.extend(id.to_le_bytes());
            put_report(out, report);
        }
        NoticeBody::Fetch { after } => {
            out.push(2);
            put_position(out, *after);
        }
        NoticeBody::Entries {
            prev,
            entries,
            last,
        } => {
            out.push(3);
            put_position(out, *last);
            put_bytes(out, &append_out(*prev, entries, 0).encode_to_vec());
        }
        NoticeBody::Busy => out.push(4),
        NoticeBody::Call => out.push(7),
        NoticeBody::Probe | NoticeBody::Echo => {
            out.push(if *body == NoticeBody::Probe { 5 } else { 6 });
            put_bytes(out, &[0; PADDING_BYTES]);
        }
    }
}

fn body(input: &mut Decoder, term: Term) -> Decoded<NoticeBody> {
    Ok(match input.u8("the kind of a notice")? {
        0 => NoticeBody::Inquiry {
            id: input.u64("an id")?,
        },
        1 => NoticeBody::Report {
            id: input.u64("an id")?,
            report: Box::new(report(input)?),
        },
        2 => NoticeBody::Fetch {
            after: position(input)?,
        },
        3 => {
            let last = position(input)?;
            let append = peer::Append::decode(input.bytes("entries")?).ok();
            let valid = append.and_then(|append| entries_in(term, append).ok());
            let (prev, entries) = valid.ok_or_else(|| input.error("valid entries"))?;
            NoticeBody::Entries {
                prev,
                entries,
                last,
            }
        }
        4 => NoticeBody::Busy,
        5 => input.bytes("padding").map(|_| NoticeBody::Probe)?,
        6 => input.bytes("padding").map(|_| NoticeBody::Echo)?,
        7 => NoticeBody::Call,
        _ => return Err(input.error("a known kind of notice")),
    })
}

fn put_report(out: &mut Vec<u8>, report: &ReplicaReport) {
    put_position(out, report.end);
    report.membership.encode(out);
    put_position(out, report.committed.at);
    report.committed.membership.encode(out);
    match report.loss {
        Loss::Nothing => out.push(0),
        Loss::UpTo(end) => {
            out.push(1);
            put_position(out, end);
        }
        Loss::Unknown => out.push(2),
        Loss::Recorded => out.push(3),
    }
    out.push(report.awaits_election.into());
}

fn report(input: &mut Decoder) -> Decoded<ReplicaReport> {
    Ok(ReplicaReport {
        end: position(input)?,
        membership: Membership::decode(input)?,
        committed: Base {
            at: position(input)?,
            membership: Membership::decode(input)?,
        },
        loss: match input.u8("a loss")? {
            0 => Loss::Nothing,
            1 => Loss::UpTo(position(input)?),
            2 => Loss::Unknown,
            3 => Loss::Recorded,
            _ => return Err(input.error("a known kind of loss")),
        },
        awaits_election: input.u8("a flag")? != 0,
    })
}

fn put_position(out: &mut Vec<u8>, at: LogPosition) {
    put_varint(out, at.term);
    put_varint(out, at.index);
}

fn position(input: &mut Decoder) -> Decoded<LogPosition> {
    Ok(LogPosition {
        term: number(input)?,
        index: number(input)?,
    })
}

fn number(input: &mut Decoder) -> Decoded<u64> {
    match input.varint("a term or an index")? {
        number @ ..=NUMBER_MAX => Ok(number),
        _ => Err(input.error("a term or an index that a cluster can reach")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        PeerFrame,
        raft::{Entry, Payload},
        types::NodeId,
    };

    fn bodies() -> Vec<NoticeBody> {
        let at = |term, index| LogPosition { term, index };
        let report = |loss| NoticeBody::Report {
            id: u64::MAX,
            report: Box::new(ReplicaReport {
                end: at(3, 9),
                membership: Membership::of_voters([1, 2].map(NodeId)),
                committed: Base::default(),
                loss,
                awaits_election: true,
            }),
        };
        let entry = Entry {
            at: at(3, 5),
            payload: Payload::of_command(7, "command".into()),
        };
        let entries = NoticeBody::Entries {
            prev: at(2, 4),
            entries: vec![entry],
            last: at(3, 9),
        };
        let losses = [
            Loss::Nothing,
            Loss::UpTo(at(3, 12)),
            Loss::Unknown,
            Loss::Recorded,
        ];
        let mut bodies = Vec::from(losses.map(report));
        bodies.push(NoticeBody::Inquiry { id: 5 });
        bodies.push(NoticeBody::Fetch { after: at(0, 0) });
        bodies.extend([
            entries,
            NoticeBody::Busy,
            NoticeBody::Probe,
            NoticeBody::Echo,
            NoticeBody::Call,
        ]);
        bodies
    }

    #[test]
    fn a_notice_arrives_whole_or_not_at_all() {
        let (from, to) = (NodeId(1), NodeId(2));
        for body in bodies() {
            let notice = Notice {
                from,
                to,
                term: 3,
                body,
            };
            let (_, frame) = encode_notice(7, ShardId(4), &notice);
            let decoded = PeerFrame::decode(frame.clone(), (7, from, to));
            assert!(matches!(decoded, Ok(PeerFrame::Notice(ShardId(4), it)) if it == notice));
            for length in 1..frame.len() - 4 {
                let mut cut = frame[..length].to_vec();
                cut.extend(codec::checksum(&cut).to_le_bytes());
                assert!(decode_notice(cut.into()).is_err(), "{length} bytes");
            }
        }
    }
}
