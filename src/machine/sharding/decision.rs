//! The writes of a transaction over several slots, divided among the shards.
//!
//! ```text
//! parts       (shard varint | writes bytes)*
//! writes      place of its first change varint* | command with as many unconditional operations
//! deletions   (keys | (shard varint | place varint)*)*
//! body        (place varint | keys)* | [writes]         what a shard with deletions applies
//! ```
//!
//! From cluster version 5 on, the deletion of a range is stored once, and not in the part of each shard that has some of its keys. A
//! shard applies those deletions last. That has the same effect, because an operation without changes is left out, and no key is
//! written twice.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    DirectiveBody, SlotMap,
    command::{rest, shard},
};
use crate::{
    Command, KeyRange, Op, OpResult, RangeEnd, Request, Txn,
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::{keys, list, put_keys},
    kv::{scan_turns::Slices, txn::TxnPlan},
    types::ShardId,
};

/// The writes of a transaction. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// The encoded writes of each shard that has some.
    pub(super) parts: Vec<(ShardId, Bytes)>,
    deletions: Vec<RangeDeletion>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct RangeDeletion {
    keys: KeyRange,
    /// The shards that have some of its keys, each with the place of its first change.
    places: Vec<(ShardId, u64)>,
}

/// The unconditional operations of one shard.
#[derive(Default)]
pub(super) struct ShardWrites {
    /// The place of each one's first change in the whole transaction.
    pub places: Vec<u64>,
    pub ops: Vec<Op>,
}

impl Decision {
    /// Returns true if the decision needs the format of cluster version 5.
    pub(super) fn has_deletions(&self) -> bool {
        !self.deletions.is_empty()
    }

    /// Returns the size in bytes of what one shard gets at most; with `None`, of all.
    pub(super) fn bytes(&self, shard: Option<ShardId>) -> usize {
        let parts = self.parts.iter();
        let parts = parts.filter(|(owner, _)| shard.is_none_or(|shard| shard == *owner));
        let deletions = self.deletions.iter().map(|it| it.keys.bytes_about());
        parts.map(|(_, part)| part.len()).chain(deletions).sum()
    }

    /// Drops the part of a shard, and returns its size in bytes.
    pub(super) fn remove_part(&mut self, shard: ShardId) -> usize {
        let removed = self.parts.extract_if(.., |(owner, _)| *owner == shard);
        removed.map(|(_, part)| part.len()).sum()
    }

    /// Returns what a shard applies.
    pub(super) fn body_for(&self, shard: ShardId) -> DirectiveBody {
        let part = self.parts.iter().find(|(owner, _)| *owner == shard);
        let writes = part.map_or_else(Bytes::new, |(_, writes)| writes.clone());
        let deletions = Vec::from_iter(self.deletions.iter().filter_map(|deletion| {
            let (_, place) = deletion.places.iter().find(|(owner, _)| *owner == shard)?;
            Some((*place, &deletion.keys))
        }));
        if deletions.is_empty() {
            return DirectiveBody::Writes(writes);
        }
        let mut out = Vec::new();
        put_varint(&mut out, deletions.len() as u64);
        for (place, keys) in deletions {
            put_varint(&mut out, place);
            put_keys(&mut out, &keys.start, &keys.end);
        }
        out.extend_from_slice(&writes);
        DirectiveBody::WritesAndDeletions(out.into())
    }

    /// Appends the parts to `out`, and the deletions if there are any.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.parts.len() as u64);
        for (shard, writes) in &self.parts {
            put_varint(out, shard.0.into());
            put_bytes(out, writes);
        }
        if !self.has_deletions() {
            return;
        }
        put_varint(out, self.deletions.len() as u64);
        for RangeDeletion { keys, places } in &self.deletions {
            put_keys(out, &keys.start, &keys.end);
            put_varint(out, places.len() as u64);
            for (shard, place) in places {
                put_varint(out, shard.0.into());
                put_varint(out, *place);
            }
        }
    }

    /// Decodes a decision. The kind of what contains it tells whether it `has_deletions`.
    pub(super) fn decode(input: &mut Decoder, has_deletions: bool) -> Result<Self, DecodeError> {
        let parts = list(input, |input| Ok((shard(input)?, input.bytes("writes")?)))?;
        let mut deletions = Vec::new();
        if has_deletions {
            deletions = list(input, |input| {
                let keys = keys(input)?;
                let places = list(input, |input| Ok((shard(input)?, place(input)?)))?;
                Ok(RangeDeletion { keys, places })
            })?;
        }
        match deletions.is_empty() && has_deletions {
            true => Err(input.error("a later format than necessary")),
            false => Ok(Decision { parts, deletions }),
        }
    }
}

impl ShardWrites {
    /// Decodes the content of a directive, which begins with deletions if it `has_deletions`.
    pub fn decode(data: Bytes, has_deletions: bool) -> Result<ShardWrites, DecodeError> {
        let input = &mut Decoder::new(data);
        let mut writes = ShardWrites::default();
        let deletions = match has_deletions {
            true => list(input, |input| Ok((place(input)?, keys(input)?)))?,
            false => Vec::new(),
        };
        if input.remaining() > 0 {
            writes.places = list(input, place)?;
            let Request::Txn(txn) = Command::decode(rest(input)?)?.request else {
                return Err(input.error("writes that are no transaction"));
            };
            writes.ops = txn.success;
        }
        for (place, keys) in deletions {
            let want_previous = false;
            writes.places.push(place);
            writes.ops.push(Op::Delete {
                keys,
                want_previous,
            });
        }
        Ok(writes)
    }

    fn encode(self) -> Bytes {
        let mut out = Vec::new();
        put_varint(&mut out, self.places.len() as u64);
        (self.places.iter()).for_each(|place| put_varint(&mut out, *place));
        let txn = Txn {
            success: self.ops,
            ..Txn::default()
        };
        out.extend_from_slice(&Command::anonymous(Request::Txn(txn)).encode());
        out.into()
    }
}

fn place(input: &mut Decoder) -> Result<u64, DecodeError> {
    input.varint("the place of a change")
}

/// The writes of a transaction, as they are being divided among the shards. A deletion stays a range.
pub(super) struct DecisionBuilder {
    /// The place and the shard of each change that is in memory, ascending.
    owners: std::vec::IntoIter<(u32, ShardId)>,
    /// The number of keys in each shard for the other deletions, by their first places.
    sliced: BTreeMap<u64, BTreeMap<ShardId, u64>>,
    /// The place of the next change.
    place: u64,
    parts: BTreeMap<ShardId, ShardWrites>,
    /// The deletions of ranges; `None` if each shard gets copies of them.
    deletions: Option<Vec<RangeDeletion>>,
    /// The size of the keys and values in all parts, in bytes.
    pub content_bytes: usize,
    slices: Slices<'static>,
}

impl DecisionBuilder {
    /// Divides the writes among the shards.
    pub async fn of(txn: &Txn, planned: &TxnPlan, map: &SlotMap, shares_deletions: bool) -> Self {
        let mut slices = Slices::default();
        let writes = &planned.writes;
        let mut owners = Vec::with_capacity(writes.changes.len());
        for (key, change) in &writes.changes {
            owners.push((change.operation, map.shard_of(key)));
            if slices.ends_with(key.len()) {
                slices.next().await;
            }
        }
        owners.sort_unstable();
        let sliced = writes.sliced.iter();
        let mut all = DecisionBuilder {
            owners: owners.into_iter(),
            sliced: (sliced.map(|it| (it.operation.into(), it.by_shard.clone()))).collect(),
            place: 0,
            parts: BTreeMap::new(),
            deletions: shares_deletions.then(Vec::new),
            content_bytes: 0,
            slices,
        };
        let reply = &planned.reply;
        all.add_branch(txn, reply.succeeded, &reply.results).await;
        all
    }

    /// Encodes the parts.
    pub async fn finish(mut self) -> Decision {
        let mut parts = Vec::with_capacity(self.parts.len());
        for (shard, writes) in self.parts {
            let encoded = writes.encode();
            if self.slices.ends_with(encoded.len()) {
                self.slices.next().await;
            }
            parts.push((shard, encoded));
        }
        let deletions = self.deletions.unwrap_or_default();
        Decision { parts, deletions }
    }

    async fn add_branch(&mut self, txn: &Txn, succeeded: bool, results: &[OpResult]) {
        let ops = match succeeded {
            true => &txn.success,
            false => &txn.failure,
        };
        for (op, result) in ops.iter().zip(results) {
            match (op, result) {
                (Op::Txn(txn), OpResult::Txn { succeeded, results }) => {
                    Box::pin(self.add_branch(txn, *succeeded, results)).await;
                }
                (_, OpResult::Put(_)) => self.add(op, 1),
                (_, OpResult::Delete { deleted, .. }) if *deleted > 0 => {
                    self.add(op, *deleted as usize);
                }
                _ => {}
            }
            if self.slices.ends_with(0) {
                self.slices.next().await;
            }
        }
    }

    /// Gives an operation to each shard that has some of its changes.
    fn add(&mut self, op: &Op, changes: usize) {
        let counts = self.sliced.remove(&self.place).unwrap_or_else(|| {
            let mut counts = BTreeMap::new();
            for (_, shard) in self.owners.by_ref().take(changes) {
                *counts.entry(shard).or_default() += 1;
            }
            counts
        });
        let mut places = Vec::with_capacity(counts.len());
        for (shard, count) in counts {
            places.push((shard, self.place));
            self.place += count;
        }
        if let (Op::Delete { keys, .. }, Some(deletions)) = (op, &mut self.deletions)
            && keys.end != RangeEnd::Single
        {
            let keys = keys.clone();
            return deletions.push(RangeDeletion { keys, places });
        }
        let mut op = op.clone();
        if let Op::Put { want_previous, .. }
        | Op::PutLeased { want_previous, .. }
        | Op::Delete { want_previous, .. } = &mut op
        {
            *want_previous = false;
        }
        for (shard, place) in places {
            let writes = self.parts.entry(shard).or_default();
            writes.places.push(place);
            writes.ops.push(op.clone());
            self.content_bytes += content_bytes(&op);
        }
    }
}

/// Returns the size of the keys and the value of a write, in bytes.
fn content_bytes(op: &Op) -> usize {
    match op {
        Op::Put { key, value, .. } => key.len() + value.len(),
        Op::PutLeased { key, value, .. } => key.len() + value.as_ref().map_or(0, Bytes::len),
        Op::Delete { keys, .. } => keys.bytes_about(),
        Op::Txn(_) | Op::Range(_) | Op::Select(..) => 0,
    }
}
