//! The part that a machine has in its cluster. Code outside this folder does not name the roles: it asks for what follows from them.
//!
//! ```text
//! role   1 u8 | shards varint | prepared node varint*      splitting
//!        2 u8 | order                                      system
//!        3 u8 | shard varint | shards varint | directive varint
//!        4 u8 | order                                      system, at cluster version 5
//!        5 u8 | shard varint | map | directive varint | map since varint | seed bytes     after a further split
//!        6 u8 | order                                      system, from cluster version 6 on
//! ```
//!
//! The state of a machine that is whole has no role in its encoding.

use std::{collections::BTreeSet, ops::Range};

use bytes::Bytes;

use super::{ShardOrder, ShardPlacement, SlotMap, command::shard};
use crate::{
    codec::{DecodeError, Decoder, put_bytes, put_varint},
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
    /// It has the keys of one shard.
    Data(DataShard),
}

/// The state of a data shard as such.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataShard {
    pub shard: ShardId,
    pub map: SlotMap,
    /// The revision of the last directive that it has applied.
    pub directive: Revision,
    /// The revision of the last one with a map; 0 if there was none.
    pub map_since: Revision,
    /// Its encoded state at the last split, while its children depend on that; otherwise empty.
    pub seed: Bytes,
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

#[doc(hidden)]
impl ShardPhase {
    /// Returns true if the machine stores keys. Otherwise its data shards do.
    pub fn has_keys(self) -> bool {
        !matches!(self, ShardPhase::Sharded(_))
    }

    /// Returns true if the cluster has data shards, or prepares them.
    pub fn may_have_shards(self) -> bool {
        self != ShardPhase::Whole
    }

    /// Returns true while the nodes prepare the first split.
    pub fn is_splitting(self) -> bool {
        matches!(self, ShardPhase::Splitting(_))
    }

    /// Returns true if the revisions, the cluster version and the indexes of sessions come from the system group.
    pub fn is_ordered(self) -> bool {
        self == ShardPhase::Part
    }
}

impl ShardRole {
    /// Returns true if the machine stores keys.
    pub fn has_keys(&self) -> bool {
        self.phase().has_keys()
    }

    /// Returns the group that the state belongs to; `None` in the role with which every replica begins.
    pub fn group(&self) -> Option<ShardId> {
        match self {
            ShardRole::Whole => None,
            ShardRole::Splitting { .. } | ShardRole::System(_) => Some(ShardId(0)),
            ShardRole::Data(own) => Some(own.shard),
        }
    }

    /// Returns the role of a system group that begins with these shards at a revision.
    pub fn founding(placement: ShardPlacement, revision: Revision, version: u32) -> ShardRole {
        ShardRole::System(ShardOrder::new(placement, revision, version, Bytes::new()).into())
    }

    /// Returns the role without its state.
    pub fn phase(&self) -> ShardPhase {
        match self {
            ShardRole::Whole => ShardPhase::Whole,
            ShardRole::Splitting { shards, .. } => ShardPhase::Splitting(*shards),
            ShardRole::System(order) => ShardPhase::Sharded(order.shards()),
            ShardRole::Data(_) => ShardPhase::Part,
        }
    }

    /// Returns the order of the data shards; `None` unless the machine keeps it.
    pub fn order(&self) -> Option<&ShardOrder> {
        match self {
            ShardRole::System(order) => Some(order),
            _ => None,
        }
    }

    /// Returns the state of a data shard; `None` for another machine.
    pub fn data(&self) -> Option<&DataShard> {
        match self {
            ShardRole::Data(own) => Some(own),
            _ => None,
        }
    }

    /// Returns the slots of all shards, as far as this machine has applied the splits; `None` before the first one.
    pub fn slot_map(&self) -> Option<&SlotMap> {
        (self.order().map(ShardOrder::map)).or_else(|| self.data().map(|own| &own.map))
    }

    /// Returns the slots of a shard whose engine may have keys of others; `None` if it has none.
    pub fn own_slots(&self) -> Option<Range<u32>> {
        self.data().and_then(|own| own.map.remaining(own.shard))
    }

    /// Returns the encoded state at the last split, while new shards depend on it.
    pub fn seed(&self) -> Option<&Bytes> {
        let own = self.data().map(|own| &own.seed).filter(|it| !it.is_empty());
        own.or_else(|| self.order()?.seed())
    }

    /// Returns true while nodes may copy the keys of this machine, with their history.
    pub fn is_being_copied(&self) -> bool {
        matches!(self, ShardRole::Splitting { .. }) || self.seed().is_some()
    }

    /// Returns true if the keys of this machine live in data shards alone.
    pub fn has_handed_over(&self) -> bool {
        self.order().is_some_and(ShardOrder::has_handed_over)
    }

    /// Returns the place of the first deletion when a lease ends.
    pub fn first_place(&self) -> u32 {
        self.data().map_or(0, |own| own.shard.0 << PLACE_BITS)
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
            ShardRole::System(order) => order.encode(out),
            ShardRole::Data(own) if own.map.previous().is_none() => {
                out.push(3);
                for number in [own.shard.0.into(), own.map.shards().into(), own.directive] {
                    put_varint(out, number);
                }
            }
            ShardRole::Data(own) => {
                out.push(5);
                put_varint(out, own.shard.0.into());
                own.map.encode(out);
                put_varint(out, own.directive);
                put_varint(out, own.map_since);
                put_bytes(out, &own.seed);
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
            kind @ (2 | 4 | 6) => ShardRole::System(Box::new(ShardOrder::decode(input, kind)?)),
            kind @ (3 | 5) => ShardRole::Data(DataShard::decode(input, kind == 5)?),
            _ => return Err(input.error("an unknown role")),
        })
    }
}

impl DataShard {
    /// Decodes it. The kind of its role tells whether the cluster `is_split_further`.
    fn decode(input: &mut Decoder, is_split_further: bool) -> Result<DataShard, DecodeError> {
        let mut own = DataShard {
            shard: shard(input)?,
            map: match is_split_further {
                true => SlotMap::decode(input)?,
                false => SlotMap::new(shard(input)?.0),
            },
            directive: input.varint("a revision")?,
            map_since: 0,
            seed: Bytes::new(),
        };
        if is_split_further {
            own.map_since = input.varint("a revision")?;
            own.seed = input.bytes("the state at a split")?;
        }
        match own.map.all().contains(own.shard) {
            true => Ok(own),
            false => Err(input.error("a shard without slots")),
        }
    }
}
