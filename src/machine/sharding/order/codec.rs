//! The encoding of the order.
//!
//! ```text
//! order      revision varint | shard* | directive* | placement | split varint | seed bytes
//! shard      last varint | applied varint | retired varint
//! directive  revision varint | shards u64 | (0 u8: undecided   1 u8 | command bytes   2 u8 | part*   3 u8 | common state bytes)
//! ```

use super::{Directive, DirectiveContent, ShardMarks, ShardOrder};
use crate::{
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::list,
    sharding::{
        SHARDS_MAX, ShardPlacement, ShardSet,
        command::{parts, put_parts},
    },
};

impl ShardOrder {
    /// Appends the order to `out`.
    pub(in crate::sharding) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.revision);
        put_varint(out, self.shards.len() as u64);
        for marks in &self.shards {
            for revision in [marks.last, marks.applied, marks.retired] {
                put_varint(out, revision);
            }
        }
        put_varint(out, self.queue.len() as u64);
        self.queue.iter().for_each(|it| it.encode(out));
        self.placement.encode(out);
        put_varint(out, self.split);
        put_bytes(out, &self.seed);
    }

    /// Decodes an order.
    pub(in crate::sharding) fn decode(input: &mut Decoder) -> Result<ShardOrder, DecodeError> {
        let revision = input.varint("a revision")?;
        let shards = list(input, |input| {
            Ok(ShardMarks {
                last: input.varint("a revision")?,
                applied: input.varint("a revision")?,
                retired: input.varint("a revision")?,
            })
        })?;
        if !(2..=SHARDS_MAX as usize).contains(&shards.len()) {
            return Err(input.error("a number of shards that cannot be"));
        }
        let (queue, all) = (
            list(input, Directive::decode)?,
            ShardSet::all(shards.len() as u32),
        );
        if !queue.is_sorted_by(|a, b| a.revision < b.revision)
            || queue.iter().any(|it| it.shards.0 & !all.0 != 0)
        {
            return Err(input.error("directives out of order, or for unknown shards"));
        }
        let placement = ShardPlacement::decode(input)?;
        if placement.shards().count() != shards.len() {
            return Err(input.error("the places of other shards"));
        }
        Ok(ShardOrder {
            revision,
            shards,
            queued_bytes: queue.iter().map(|it| it.content.bytes()).sum(),
            queue: queue.into(),
            placement,
            split: input.varint("a revision")?,
            seed: input.bytes("the state at a split")?,
        })
    }
}

impl Directive {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.revision);
        out.extend_from_slice(&self.shards.0.to_le_bytes());
        match &self.content {
            DirectiveContent::Undecided => out.push(0),
            DirectiveContent::Command(command) => {
                out.push(1);
                put_bytes(out, command);
            }
            DirectiveContent::Decided(parts) => {
                out.push(2);
                put_parts(out, parts);
            }
            DirectiveContent::Reconcile(common) => {
                out.push(3);
                put_bytes(out, common);
            }
        }
    }

    fn decode(input: &mut Decoder) -> Result<Directive, DecodeError> {
        Ok(Directive {
            revision: input.varint("a revision")?,
            shards: ShardSet(input.u64("a set of shards")?),
            content: match input.u8("the kind of a directive")? {
                0 => DirectiveContent::Undecided,
                1 => DirectiveContent::Command(input.bytes("a command")?),
                2 => DirectiveContent::Decided(parts(input)?),
                3 => DirectiveContent::Reconcile(input.bytes("a common state")?),
                _ => return Err(input.error("an unknown directive")),
            },
        })
    }
}
