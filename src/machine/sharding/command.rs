//! The commands by which the groups of a sharded cluster keep one order.
//!
//! ```text
//! command   15 u8 | 1 u8 | shards varint                                                  split
//!                 | 2 u8 | shards varint | node varint | impatient u8                     prepared
//!                 | 3 u8 | shard varint | count varint | applied varint                   allocate
//!                 | 4 u8 | shard varint | report                                          report
//!                 | 5 u8 | written shards u64* | lease u64*                               reserve
//!                 | 6 u8 | revision varint | parts | outcome bytes | header               decide
//!                 | 7 u8 | change                                                         placement
//!                 | 8 u8 | revision varint | after varint | body                          ordered
//!                 | 10 u8                                                                 reconcile
//!                 | 11 u8 | revision varint | parts | deletions | outcome bytes | header  decide
//!                 | 12 u8 | shard varint | survivor varint | epoch varint                 recover
//!                 | 13 u8 | (shard varint | count varint | applied varint)*               allocate to several
//! body      0 u8: close   1 u8 | used varint | command   2 u8 | [command]   3 u8 | [writes]   4 u8 | common state
//!           5 u8 | deletions and writes   6 u8 | slot map
//! ```
//!
//! The letters and the embedded commands are those of `machine/command`. `placement/codec` has changes and reports, `decision`
//! the writes, and `reconciliation` the common state. Kind 9 is that of `archive`.

use bytes::Bytes;

use super::{Decision, PlacementChange, SHARDS_MAX, ShardReport, ShardSet};
use crate::{
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::list,
    types::{Index, NodeId, Revision, ShardId},
};

/// The first byte of these commands, which no other kind has.
pub const SHARD_COMMAND: u8 = 15;

/// A command of the protocol. The last kind is for data shards, all others are for the system group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShardCommand {
    /// Begins the split into so many shards. With 1 it cancels a split that is being prepared.
    Split(u32),
    /// Reports that a node has copied its keys.
    Prepared {
        /// The number of shards that it has copied them into.
        shards: u32,
        /// The node.
        node: NodeId,
        /// True if it has waited for the others long enough, so that a majority suffices.
        is_impatient: bool,
    },
    /// Assigns the next revisions to shards, in this order. More than one need the cluster version
    /// [`SHARED_ALLOCATIONS`](crate::since::SHARED_ALLOCATIONS).
    Allocate(Vec<RevisionRequest>),
    /// Tells the progress and the members of a shard.
    Report(ShardId, ShardReport),
    /// Aborts the undecided reservations, and reserves the next revisions for transactions.
    Reserve {
        /// The shards that each transaction may write.
        written: Vec<ShardSet>,
        /// The leases that they use.
        leases: Vec<i64>,
    },
    /// Decides a reservation.
    Decide {
        /// The reserved revision.
        revision: Revision,
        /// The writes.
        writes: Decision,
        /// The encoded outcome.
        outcome: Bytes,
        /// The client's command without its operations.
        header: Bytes,
    },
    /// Changes the placement.
    Placement(PlacementChange),
    /// Has all shards take the leases and users of the system group, and continue above every earlier revision.
    Reconcile,
    /// Does the same, and has a shard continue from one replica.
    Recover {
        /// The shard.
        shard: ShardId,
        /// The node of that replica.
        survivor: NodeId,
        /// The number of the shard's next epoch. With another one the command has no effect.
        epoch: u32,
    },
    /// Brings a data shard to a revision.
    Ordered {
        /// The revision.
        revision: Revision,
        /// The revision of the shard's last directive before it; 0 if there is none.
        after: Revision,
        /// The effect.
        body: OrderedBody,
    },
}

/// The request of a shard for revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevisionRequest {
    /// The shard.
    pub shard: ShardId,
    /// The number of revisions.
    pub count: u16,
    /// The revision that the shard has applied.
    pub applied: Revision,
}

impl RevisionRequest {
    fn numbers(&self) -> [u64; 3] {
        [self.shard.0.into(), self.count.into(), self.applied]
    }

    fn decode(input: &mut Decoder) -> Result<RevisionRequest, DecodeError> {
        Ok(RevisionRequest {
            shard: shard(input)?,
            count: (input.varint("a number of revisions")?.try_into())
                .map_err(|_| input.error("too many revisions"))?,
            applied: input.varint("a revision")?,
        })
    }
}

/// The effect of an entry in a data shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OrderedBody {
    /// Nothing: the revisions up to here were abandoned.
    Close,
    /// The command of a client.
    Request {
        /// Its [`session_index`].
        used: Index,
        /// The encoded command.
        command: Bytes,
    },
    /// A directive.
    Directive(DirectiveBody),
}

/// The effect of a directive in one shard. Without bytes it has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DirectiveBody {
    /// A command that the system group has applied.
    Command(Bytes),
    /// The shard's part of a transaction.
    Writes(Bytes),
    /// The leases and users of the system group, which replace those of the shard.
    Reconcile(Bytes),
    /// The shard's part of a transaction that deletes ranges.
    WritesAndDeletions(Bytes),
    /// The slots of all shards.
    Map(Bytes),
}

impl DirectiveBody {
    /// Returns its kind as the body of an entry, and its bytes.
    fn parts(&self) -> (u64, &Bytes) {
        match self {
            DirectiveBody::Command(data) => (2, data),
            DirectiveBody::Writes(data) => (3, data),
            DirectiveBody::Reconcile(data) => (4, data),
            DirectiveBody::WritesAndDeletions(data) => (5, data),
            DirectiveBody::Map(data) => (6, data),
        }
    }
}

/// Returns the index by which the sessions of a data shard count. Clients know only indexes of the system group, so it is made of
/// that of the allocation, and the place of the request in it.
pub fn session_index(allocation: Index, place: u16) -> Index {
    allocation.saturating_mul(1 << u16::BITS) | Index::from(place)
}

/// Returns the client's command within an encoded one of these; `None` if there is none.
pub fn inner_command(data: &Bytes) -> Option<Bytes> {
    match ShardCommand::decode(data.clone()).ok()? {
        ShardCommand::Decide { header, .. } => Some(header),
        ShardCommand::Ordered {
            body: OrderedBody::Request { command, .. },
            ..
        } => Some(command),
        _ => None,
    }
}

impl ShardCommand {
    /// Returns true if the data of an entry is such a command.
    pub fn is_one(data: &[u8]) -> bool {
        data.first() == Some(&SHARD_COMMAND)
    }

    /// Encodes the command as the content of a log entry.
    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(48 + self.tail().len());
        let mut begin = |kind: u8, numbers: &[u64]| {
            out.extend_from_slice(&[SHARD_COMMAND, kind]);
            numbers.iter().for_each(|it| put_varint(&mut out, *it));
        };
        match self {
            ShardCommand::Split(shards) => begin(1, &[(*shards).into()]),
            ShardCommand::Prepared {
                shards,
                node,
                is_impatient,
            } => begin(2, &[(*shards).into(), node.0, (*is_impatient).into()]),
            ShardCommand::Allocate(requests) => match &requests[..] {
                [only] => begin(3, &only.numbers()),
                all => {
                    begin(13, &[all.len() as u64]);
                    let numbers = all.iter().flat_map(RevisionRequest::numbers);
                    numbers.for_each(|it| put_varint(&mut out, it));
                }
            },
            ShardCommand::Report(shard, report) => {
                begin(4, &[shard.0.into()]);
                report.encode(&mut out);
            }
            ShardCommand::Reserve { written, leases } => {
                begin(5, &[written.len() as u64]);
                out.extend(written.iter().flat_map(|shards| shards.0.to_le_bytes()));
                put_varint(&mut out, leases.len() as u64);
                out.extend(leases.iter().flat_map(|lease| lease.to_le_bytes()));
            }
            ShardCommand::Decide {
                revision,
                writes,
                outcome,
                ..
            } => {
                begin(if writes.has_deletions() { 11 } else { 6 }, &[*revision]);
                writes.encode(&mut out);
                put_bytes(&mut out, outcome);
            }
            ShardCommand::Placement(change) => {
                begin(7, &[]);
                change.encode(&mut out);
            }
            ShardCommand::Reconcile => begin(10, &[]),
            ShardCommand::Recover {
                shard,
                survivor,
                epoch,
            } => begin(12, &[shard.0.into(), survivor.0, (*epoch).into()]),
            ShardCommand::Ordered {
                revision,
                after,
                body,
            } => match body {
                OrderedBody::Close => begin(8, &[*revision, *after, 0]),
                OrderedBody::Request { used, .. } => begin(8, &[*revision, *after, 1, *used]),
                OrderedBody::Directive(body) => begin(8, &[*revision, *after, body.parts().0]),
            },
        }
        out.extend_from_slice(self.tail());
        out.into()
    }

    /// Returns the bytes with which the encoding ends.
    fn tail(&self) -> &[u8] {
        match self {
            ShardCommand::Decide { header, .. } => header,
            ShardCommand::Ordered { body, .. } => match body {
                OrderedBody::Close => &[],
                OrderedBody::Request { command, .. } => command,
                OrderedBody::Directive(body) => body.parts().1,
            },
            _ => &[],
        }
    }

    /// Reads a command back. Its parts share the buffer.
    pub fn decode(data: Bytes) -> Result<ShardCommand, DecodeError> {
        let mut decoder = Decoder::new(data);
        let input = &mut decoder;
        if input.u8("the kind of a command")? != SHARD_COMMAND {
            return Err(input.error("a command that does not concern shards"));
        }
        let command = match input.u8("the kind of a command about shards")? {
            1 => ShardCommand::Split(shard(input)?.0),
            2 => ShardCommand::Prepared {
                shards: shard(input)?.0,
                node: NodeId(input.varint("a node")?),
                is_impatient: flag(input)?,
            },
            3 => ShardCommand::Allocate(vec![RevisionRequest::decode(input)?]),
            13 => match list(input, RevisionRequest::decode)? {
                requests if requests.len() > 1 => ShardCommand::Allocate(requests),
                _ => return Err(input.error("an allocation for too few shards")),
            },
            4 => ShardCommand::Report(shard(input)?, ShardReport::decode(input)?),
            5 => ShardCommand::Reserve {
                written: list(input, |input| input.u64("a set of shards").map(ShardSet))?,
                leases: list(input, |input| Ok(input.u64("a lease")? as i64))?,
            },
            kind @ (6 | 11) => ShardCommand::Decide {
                revision: input.varint("a revision")?,
                writes: Decision::decode(input, kind == 11)?,
                outcome: input.bytes("an outcome")?,
                header: rest(input)?,
            },
            7 => ShardCommand::Placement(PlacementChange::decode(input)?),
            8 => ShardCommand::Ordered {
                revision: input.varint("a revision")?,
                after: input.varint("the revision of a directive")?,
                body: body(input)?,
            },
            10 => ShardCommand::Reconcile,
            12 => ShardCommand::Recover {
                shard: shard(input)?,
                survivor: NodeId(input.varint("a node")?),
                epoch: epoch(input)?,
            },
            _ => return Err(input.error("an unknown command about shards")),
        };
        decoder.finish()?;
        Ok(command)
    }
}

fn body(input: &mut Decoder) -> Result<OrderedBody, DecodeError> {
    Ok(match input.u8("the kind of an ordered entry")? {
        0 => OrderedBody::Close,
        1 => OrderedBody::Request {
            used: input.varint("the index of a session")?,
            command: rest(input)?,
        },
        2 => OrderedBody::Directive(DirectiveBody::Command(rest(input)?)),
        3 => OrderedBody::Directive(DirectiveBody::Writes(rest(input)?)),
        4 => OrderedBody::Directive(DirectiveBody::Reconcile(rest(input)?)),
        5 => OrderedBody::Directive(DirectiveBody::WritesAndDeletions(rest(input)?)),
        6 => OrderedBody::Directive(DirectiveBody::Map(rest(input)?)),
        _ => return Err(input.error("an unknown ordered entry")),
    })
}

/// Decodes a boolean.
pub(super) fn flag(input: &mut Decoder) -> Result<bool, DecodeError> {
    match input.u8("a flag")? {
        flag @ (0 | 1) => Ok(flag == 1),
        _ => Err(input.error("unknown flags")),
    }
}

/// Decodes the number of an epoch. Its terms must not overflow.
pub(super) fn epoch(input: &mut Decoder) -> Result<u32, DecodeError> {
    let number = u16::try_from(input.varint("an epoch")?);
    number
        .map(u32::from)
        .map_err(|_| input.error("too many epochs"))
}

/// Takes all remaining bytes.
pub(super) fn rest(input: &mut Decoder) -> Result<Bytes, DecodeError> {
    input.take(input.remaining(), "a command")
}

/// Decodes the id of a data shard, or a number of shards.
pub(super) fn shard(input: &mut Decoder) -> Result<ShardId, DecodeError> {
    match input.varint("a shard")?.try_into() {
        Ok(id @ 1..=SHARDS_MAX) => Ok(ShardId(id)),
        _ => Err(input.error("a shard that cannot exist")),
    }
}
