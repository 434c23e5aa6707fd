//! The encoding of the order. The fields in brackets exist from cluster version 5 on, and those in braces from version 6 on.
//!
//! ```text
//! order      revision varint | shard* | directive* | placement | split varint | seed bytes | [map | stage]
//! stage      0 u8: complete   1 u8 | shards varint | prepared node varint*   2 u8: handing over
//! shard      last varint | applied varint | retired varint | [held from varint, or 0] | {written varint}
//! directive  revision varint | shards u64 | content
//! content    0 u8: undecided   1 u8 | command bytes   2 u8 | parts   3 u8 | common state bytes   4 u8 | parts | deletions
//!            5 u8 | map bytes
//! ```

use super::{
    ShardMarks, ShardOrder,
    queue::{Backlog, DirectiveContent, DirectiveQueue},
    split::FurtherSplit,
};
use crate::{
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::list,
    sharding::{Decision, SHARDS_MAX, ShardPlacement, ShardSet, SlotMap, command::shard},
    state::settings::{members, put_members},
};

impl ShardOrder {
    /// Appends the order to `out`, behind the kind of its role.
    pub(in crate::sharding) fn encode(&self, out: &mut Vec<u8>) {
        out.push(match (self.has_backlogs, self.marks_writes) {
            (_, true) => 6,
            (true, false) => 4,
            (false, false) => 2,
        });
        put_varint(out, self.revision);
        put_varint(out, self.shards.len() as u64);
        for shard in ShardSet::all(self.shards()).iter() {
            let backlog = self.queue.backlog(shard);
            for revision in [self.last(shard), self.applied(shard), backlog.retired] {
                put_varint(out, revision);
            }
            if self.has_backlogs {
                put_varint(out, backlog.held_from.unwrap_or(0));
            }
            if self.marks_writes {
                put_varint(out, self.written(shard));
            }
        }
        put_varint(out, self.queued() as u64);
        for (revision, directive) in &self.queue.directives {
            put_varint(out, *revision);
            out.extend_from_slice(&directive.shards.0.to_le_bytes());
            directive.content.encode(out);
        }
        self.placement.encode(out, self.has_backlogs);
        put_varint(out, self.split);
        put_bytes(out, &self.seed);
        if self.has_backlogs {
            self.map.encode(out);
            self.stage.encode(out);
        }
    }

    /// Decodes an order. The `kind` of its role tells which fields it has.
    pub(in crate::sharding) fn decode(
        input: &mut Decoder,
        kind: u8,
    ) -> Result<ShardOrder, DecodeError> {
        let has_backlogs = kind >= 4;
        let marks_writes = kind >= 6;
        let number = |input: &mut Decoder| input.varint("a revision");
        let revision = number(input)?;
        let shards = list(input, |input| {
            let last = number(input)?;
            let applied = number(input)?;
            let retired = number(input)?;
            let held_from = has_backlogs.then(|| number(input)).transpose()?;
            let backlog = Backlog::new(retired, held_from.filter(|it| *it > 0));
            let written = if marks_writes { number(input)? } else { last };
            Ok((
                ShardMarks {
                    last,
                    applied,
                    written,
                },
                backlog,
            ))
        })?;
        if !(2..=SHARDS_MAX as usize).contains(&shards.len()) {
            return Err(input.error("a number of shards that cannot be"));
        }
        let (shards, backlogs): (Vec<_>, _) = shards.into_iter().unzip();
        let directives = list(input, |input| {
            let revision = number(input)?;
            let shards = ShardSet(input.u64("a set of shards")?);
            Ok((revision, shards, DirectiveContent::decode(input)?))
        })?;
        let all = ShardSet::all(shards.len() as u32);
        if !directives.is_sorted_by(|a, b| a.0 < b.0)
            || directives.iter().any(|(_, set, _)| set.0 & !all.0 != 0)
        {
            return Err(input.error("directives out of order, or for unknown shards"));
        }
        let mut queue = DirectiveQueue::new(backlogs);
        for (revision, shards, content) in directives {
            queue.push(revision, shards, content);
        }
        let placement = ShardPlacement::decode(input, has_backlogs)?;
        let split = number(input)?;
        let seed = input.bytes("the state at a split")?;
        let mut map = SlotMap::new(shards.len() as u32);
        let mut stage = FurtherSplit::Complete;
        if has_backlogs {
            map = SlotMap::decode(input)?;
            stage = FurtherSplit::decode(input, &map)?;
        }
        if placement.shards().count() != shards.len() || map.all() != all {
            return Err(input.error("the places or the slots of other shards"));
        }
        Ok(ShardOrder {
            revision,
            shards,
            queue,
            has_backlogs,
            marks_writes,
            placement,
            map,
            split,
            seed,
            stage,
        })
    }
}

impl FurtherSplit {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            FurtherSplit::Complete => out.push(0),
            FurtherSplit::Copying(map, prepared) => {
                out.push(1);
                put_varint(out, map.shards().into());
                put_members(out, prepared);
            }
            FurtherSplit::HandingOver => out.push(2),
        }
    }

    fn decode(input: &mut Decoder, present: &SlotMap) -> Result<FurtherSplit, DecodeError> {
        Ok(match input.u8("the stage of a split")? {
            0 => FurtherSplit::Complete,
            1 => FurtherSplit::Copying(present.split(shard(input)?.0), members(input)?),
            2 => FurtherSplit::HandingOver,
            _ => return Err(input.error("an unknown stage of a split")),
        })
    }
}

impl DirectiveContent {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            DirectiveContent::Undecided => out.push(0),
            DirectiveContent::Command(command) => {
                out.push(1);
                put_bytes(out, command);
            }
            DirectiveContent::Decided(writes) => {
                out.push(if writes.has_deletions() { 4 } else { 2 });
                writes.encode(out);
            }
            DirectiveContent::Reconcile(common) => {
                out.push(3);
                put_bytes(out, common);
            }
            DirectiveContent::Map(map) => {
                out.push(5);
                put_bytes(out, map);
            }
        }
    }

    fn decode(input: &mut Decoder) -> Result<DirectiveContent, DecodeError> {
        Ok(match input.u8("the kind of a directive")? {
            0 => DirectiveContent::Undecided,
            1 => DirectiveContent::Command(input.bytes("a command")?),
            kind @ (2 | 4) => DirectiveContent::Decided(Decision::decode(input, kind == 4)?),
            3 => DirectiveContent::Reconcile(input.bytes("a common state")?),
            5 => DirectiveContent::Map(input.bytes("a slot map")?),
            _ => return Err(input.error("an unknown directive")),
        })
    }
}
