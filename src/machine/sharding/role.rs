//! The part that a machine has in its cluster.
//!
//! ```text
//! role   1 u8 | shards varint | prepared node varint*      splitting
//!        2 u8 | order                                      system
//!        3 u8 | shard varint | shards varint | directive varint
//!        4 u8 | order                                      system, from cluster version 5 on
//! ```
//!
//! The state of a machine that is whole has no role in its encoding.

use std::collections::BTreeSet;

use super::{ShardOrder, command::shard};
use crate::{
    codec::{DecodeError, Decoder, put_varint},
    state::settings::{members, put_members},
    types::{NodeId, Revision, ShardId},
};

/// The bits of a change's place that count within one shard, where each shard numbers its own.
const PLACE_BITS: u32 = 25;

/// The role of a machine, with the state that belongs to it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ShardRole {
    /// It has all keys.
    #[default]
    Whole,
    /// It has all keys, and the nodes are copying them into so many shards.
    Splitting {
        shards: u32,
        prepared: BTreeSet<NodeId>,
    },
    /// It orders the data shards.
    System(Box<ShardOrder>),
    /// It has the keys of one shard of so many. `directive` is the revision of the last one that it has applied.
    Data {
        shard: ShardId,
        shards: u32,
        directive: Revision,
    },
}

/// The role of a machine as readers see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShardPhase {
    /// It has all keys.
    Whole,
    /// It has all keys, and is about to be split into so many shards.
    Splitting(u32),
    /// It orders so many data shards.
    Sharded(u32),
    /// It is a data shard.
    Part,
}

impl ShardRole {
    /// Returns the role without its state.
    pub fn phase(&self) -> ShardPhase {
        match self {
            ShardRole::Whole => ShardPhase::Whole,
            ShardRole::Splitting { shards, .. } => ShardPhase::Splitting(*shards),
            ShardRole::System(order) => ShardPhase::Sharded(order.shards()),
            ShardRole::Data { .. } => ShardPhase::Part,
        }
    }

    /// Returns the order of the data shards; `None` unless the machine keeps it.
    pub fn order(&self) -> Option<&ShardOrder> {
        match self {
            ShardRole::System(order) => Some(order),
            _ => None,
        }
    }

    /// Returns true while nodes may copy the keys of this machine, with their history.
    pub fn is_being_copied(&self) -> bool {
        matches!(self, ShardRole::Splitting { .. })
            || self.order().is_some_and(|it| it.seed().is_some())
    }

    /// Returns true if the keys of this machine live in data shards alone.
    pub fn has_handed_over(&self) -> bool {
        self.order().is_some_and(ShardOrder::has_handed_over)
    }

    /// Returns the place of the first deletion when a lease ends.
    pub fn first_place(&self) -> u32 {
        match self {
            ShardRole::Data { shard, .. } => shard.0 << PLACE_BITS,
            _ => 0,
        }
    }

    /// Appends the role to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            ShardRole::Whole => {}
            ShardRole::Splitting { shards, prepared } => {
                out.push(1);
                put_varint(out, (*shards).into());
                put_members(out, prepared);
            }
            ShardRole::System(order) => {
                out.push(if order.has_backlogs() { 4 } else { 2 });
                order.encode(out);
            }
            ShardRole::Data {
                shard,
                shards,
                directive,
            } => {
                out.push(3);
                for number in [shard.0.into(), (*shards).into(), *directive] {
                    put_varint(out, number);
                }
            }
        }
    }

    /// Decodes a role other than [`ShardRole::Whole`].
    pub fn decode(input: &mut Decoder) -> Result<ShardRole, DecodeError> {
        Ok(match input.u8("a role")? {
            1 => ShardRole::Splitting {
                shards: shard(input)?.0,
                prepared: members(input)?,
            },
            kind @ (2 | 4) => ShardRole::System(Box::new(ShardOrder::decode(input, kind == 4)?)),
            3 => ShardRole::Data {
                shard: shard(input)?,
                shards: shard(input)?.0,
                directive: input.varint("a revision")?,
            },
            _ => return Err(input.error("an unknown role")),
        })
    }
}
