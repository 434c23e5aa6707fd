//! The encoding of queries and answers.
//!
//! ```text
//! call      shard varint | id varint | kind u8 | the fields of that kind in their order
//! ```
//!
//! Numbers are varints, and lists begin with their length. A flag tells whether an optional field follows.

use bytes::Bytes;

use super::message::{
    CallBody, EnginePage, EngineRead, ReplicaState, ShardAnswer, ShardCall, ShardLeader,
    ShardQuery, StoredBounds,
};
use crate::{
    ChangeEvent, CommandTag,
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::{keys, kv, list, put_keys, put_kv},
    lsm::{Seq, ValuePart},
    raft::Membership,
    sharding::command::{flag, shard},
    types::{LogPosition, NodeId},
    watch::{filter::EventFilter, revision_events::RevisionEvents},
};

impl ShardCall {
    /// Appends the call to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_numbers(out, [self.shard.0.into(), self.id]);
        match &self.body {
            CallBody::Query(ShardQuery::Read {
                need,
                is_stale,
                bytes_max,
                read,
            }) => {
                put_numbers(out, [if *is_stale { 9 } else { 1 }, *need, *bytes_max]);
                read.encode(out);
            }
            CallBody::Query(ShardQuery::Events(after)) => put_numbers(out, [2, *after]),
            CallBody::Query(ShardQuery::WatchedEvents {
                span: [after, through],
                filter_id,
                filter,
                wants_previous,
            }) => {
                let kind = if *wants_previous { 16 } else { 11 };
                put_numbers(out, [kind, *after, *through, *filter_id]);
                put_optional(out, filter, |out, filter| filter.encode(out));
            }
            CallBody::Answer(ShardAnswer::UnknownFilter) => out.push(12),
            CallBody::Query(ShardQuery::Replica(node)) => put_numbers(out, [13, node.0]),
            CallBody::Answer(ShardAnswer::Replica(it)) => {
                let kind = if it.membership.is_some() { 15 } else { 14 };
                put_numbers(out, [kind, it.last.term, it.last.index, it.revision]);
                put_numbers(out, [it.has_leader.into(), it.may_vote.into()]);
                if let Some(membership) = &it.membership {
                    membership.encode(out);
                }
            }
            CallBody::Query(ShardQuery::Leader) => out.push(3),
            CallBody::Query(ShardQuery::Trace { after, term, tag }) => {
                put_numbers(out, [4, after.term, after.index, *term]);
                put_numbers(out, [tag.origin, tag.number]);
            }
            CallBody::Answer(ShardAnswer::Read(page)) => {
                match page.shards {
                    0 => out.push(5),
                    shards => put_numbers(out, [10, shards.into()]),
                }
                put_numbers(out, [page.compacted, page.count, page.has_more.into()]);
                put_list(out, &page.versions, |out, (key, seq, value)| {
                    put_key(out, key, *seq);
                    put_optional(out, value, |out, value| put_bytes(out, value));
                });
            }
            CallBody::Answer(ShardAnswer::Events([after, through], revisions, previous)) => {
                let kind = if previous.is_empty() { 6 } else { 17 };
                put_numbers(out, [kind, *after, *through]);
                put_list(out, revisions, put_events);
                if !previous.is_empty() {
                    put_list(out, previous, |out, (at, kv)| {
                        put_varint(out, *at);
                        put_kv(out, kv);
                    });
                }
            }
            CallBody::Answer(ShardAnswer::Leader(it)) => {
                put_numbers(out, [7, it.term, it.applied, it.revision, it.bytes]);
            }
            CallBody::Answer(ShardAnswer::IsLost(is_lost)) => out.extend([8, (*is_lost).into()]),
        }
    }

    /// Decodes a call. Its keys and values share the buffer.
    pub fn decode(input: &mut Decoder) -> Result<ShardCall, DecodeError> {
        let shard = shard(input)?;
        let id = number(input)?;
        let body = match input.u8("the kind of a call")? {
            kind @ (1 | 9) => CallBody::Query(ShardQuery::Read {
                need: number(input)?,
                is_stale: kind == 9,
                bytes_max: number(input)?,
                read: EngineRead::decode(input)?,
            }),
            2 => CallBody::Query(ShardQuery::Events(number(input)?)),
            3 => CallBody::Query(ShardQuery::Leader),
            4 => CallBody::Query(ShardQuery::Trace {
                after: position(input)?,
                term: number(input)?,
                tag: CommandTag {
                    origin: number(input)?,
                    number: number(input)?,
                },
            }),
            kind @ (5 | 10) => CallBody::Answer(ShardAnswer::Read(EnginePage {
                shards: if kind == 10 { shard_count(input)? } else { 0 },
                compacted: number(input)?,
                count: number(input)?,
                has_more: flag(input)?,
                versions: list(input, |input| {
                    let (key, seq) = key(input)?;
                    Ok((key, seq, optional(input, |input| input.bytes("a value"))?))
                })?,
            })),
            kind @ (6 | 17) => {
                let span = [number(input)?, number(input)?];
                let revisions = list(input, events)?;
                let previous = match kind {
                    17 => list(input, |input| Ok((number(input)?, kv(input)?)))?,
                    _ => Vec::new(),
                };
                CallBody::Answer(ShardAnswer::Events(span, revisions, previous))
            }
            7 => CallBody::Answer(ShardAnswer::Leader(ShardLeader {
                term: number(input)?,
                applied: number(input)?,
                revision: number(input)?,
                bytes: number(input)?,
            })),
            8 => CallBody::Answer(ShardAnswer::IsLost(flag(input)?)),
            kind @ (11 | 16) => CallBody::Query(ShardQuery::WatchedEvents {
                span: [number(input)?, number(input)?],
                filter_id: number(input)?,
                filter: optional(input, EventFilter::decode)?,
                wants_previous: kind == 16,
            }),
            12 => CallBody::Answer(ShardAnswer::UnknownFilter),
            13 => CallBody::Query(ShardQuery::Replica(NodeId(number(input)?))),
            kind @ (14 | 15) => CallBody::Answer(ShardAnswer::Replica(ReplicaState {
                last: position(input)?,
                revision: number(input)?,
                has_leader: flag(input)?,
                may_vote: flag(input)?,
                membership: (kind == 15)
                    .then(|| Membership::decode(input))
                    .transpose()?,
            })),
            _ => return Err(input.error("an unknown call")),
        };
        Ok(ShardCall { shard, id, body })
    }
}

impl EngineRead {
    fn encode(&self, out: &mut Vec<u8>) {
        let is_whole = |part: &ValuePart| u64::from(*part == ValuePart::Whole);
        let put_bounds = |out: &mut Vec<u8>, bounds: &StoredBounds| {
            put_bytes(out, &bounds.start);
            put_key(out, &bounds.end, bounds.at);
        };
        match self {
            EngineRead::Keys(part, keys) => {
                put_numbers(out, [1, is_whole(part)]);
                put_list(out, keys, |out, (key, at)| put_key(out, key, *at));
            }
            EngineRead::Range(bounds, part, keys_max) => {
                out.push(2);
                put_bounds(out, bounds);
                put_numbers(out, [is_whole(part), *keys_max]);
            }
            EngineRead::Count(bounds) => {
                out.push(3);
                put_bounds(out, bounds);
            }
            EngineRead::Summary(keys, at, is_kept) => {
                put_numbers(out, [5, *at, (*is_kept).into()]);
                put_keys(out, &keys.start, &keys.end);
            }
            EngineRead::Versions(from, behind) => {
                put_numbers(out, [4, *from]);
                put_optional(out, behind, |out, (key, seq)| put_key(out, key, *seq));
            }
        }
    }

    fn decode(input: &mut Decoder) -> Result<EngineRead, DecodeError> {
        let part = |input: &mut Decoder| flag(input).map(crate::kv::mvcc::part);
        let bounds = |input: &mut Decoder| {
            let (start, (end, at)) = (input.bytes("a key")?, key(input)?);
            match start <= end {
                true => Ok(StoredBounds { start, end, at }),
                false => Err(input.error("a range that ends before its start")),
            }
        };
        Ok(match input.u8("the kind of a read")? {
            1 => EngineRead::Keys(part(input)?, list(input, key)?),
            2 => EngineRead::Range(bounds(input)?, part(input)?, number(input)?),
            3 => EngineRead::Count(bounds(input)?),
            4 => EngineRead::Versions(number(input)?, optional(input, key)?),
            5 => {
                let at = number(input)?;
                let is_kept = flag(input)?;
                EngineRead::Summary(keys(input)?, at, is_kept)
            }
            _ => return Err(input.error("an unknown read")),
        })
    }
}

fn put_events(out: &mut Vec<u8>, changes: &RevisionEvents) {
    put_varint(out, changes.revision);
    put_list(out, &changes.events, |out, (operation, event)| {
        put_varint(out, (*operation).into());
        put_optional(out, &event.kv, put_kv);
        if event.kv.is_none() {
            put_bytes(out, &event.key);
        }
    });
}

fn events(input: &mut Decoder) -> Result<RevisionEvents, DecodeError> {
    let revision = number(input)?;
    let events = list(input, |input| {
        let operation = number(input)?.try_into();
        let operation = operation.map_err(|_| input.error("too many operations"))?;
        let kv = optional(input, kv)?;
        let key = match &kv {
            Some(kv) => kv.key.clone(),
            None => input.bytes("a key")?,
        };
        Ok((operation, ChangeEvent { revision, key, kv }))
    })?;
    Ok(RevisionEvents::of(revision, events.into()))
}

fn put_numbers<const N: usize>(out: &mut Vec<u8>, numbers: [u64; N]) {
    numbers.into_iter().for_each(|it| put_varint(out, it));
}

fn shard_count(input: &mut Decoder) -> Result<u32, DecodeError> {
    Ok(shard(input)?.0)
}

fn position(input: &mut Decoder) -> Result<LogPosition, DecodeError> {
    let term = number(input)?;
    let index = number(input)?;
    Ok(LogPosition { term, index })
}

fn number(input: &mut Decoder) -> Result<u64, DecodeError> {
    input.varint("a number")
}

fn put_key(out: &mut Vec<u8>, key: &[u8], seq: Seq) {
    put_bytes(out, key);
    put_varint(out, seq);
}

fn key(input: &mut Decoder) -> Result<(Bytes, Seq), DecodeError> {
    Ok((input.bytes("a key")?, number(input)?))
}

fn put_list<T>(out: &mut Vec<u8>, items: &[T], put: impl Fn(&mut Vec<u8>, &T)) {
    put_varint(out, items.len() as u64);
    items.iter().for_each(|item| put(out, item));
}

fn put_optional<T>(out: &mut Vec<u8>, item: &Option<T>, put: impl Fn(&mut Vec<u8>, &T)) {
    put_list(out, item.as_slice(), put);
}

fn optional<T>(
    input: &mut Decoder,
    item: impl Fn(&mut Decoder) -> Result<T, DecodeError>,
) -> Result<Option<T>, DecodeError> {
    flag(input)?.then(|| item(input)).transpose()
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    proptest! {
        #[test]
        fn any_bytes_are_refused_or_begin_with_the_encoding_of_a_call(kind in 0..17_u8, rest in vec(0..5_u8, 0..24)) {
            let data = Bytes::from([&[1, 7, kind], &rest[..]].concat());
            if let Ok(call) = ShardCall::decode(&mut Decoder::new(data.clone())) {
                let mut encoded = Vec::new();
                call.encode(&mut encoded);
                prop_assert!(data.starts_with(&encoded), "{call:?}");
            }
        }
    }
}
