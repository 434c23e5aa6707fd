//! Decoding of commands. `mod.rs` shows the layout.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Command, CommandTag, Compare, FLAG, FLAG_CLUSTER, FLAG_KEYS_ONLY, FLAG_LEASE, FLAG_RANGE,
    FLAG_SKIP_COUNT, FLAG_TAG, FLAG_USER, FLAG_VALUE, KeyRange, Op, Query, RangeEnd, Relation,
    Request, Target, Txn,
    kind::{
        ALARM, AUTH, CLUSTER_VERSION, COMPACT, CORRUPTION_ALARM, ENABLE_DEADLINES, EXTENDED_TXN,
        KEEPING_SEQUENCE, LEASE_CHECKPOINT, LEASE_GRANT, LEASE_REVOKE, MEMBERS, SELECTING_TXN,
        SEQUENCE, TEST, TXN, UNSEAL, kind_of_sequence, kind_of_txn,
    },
};
use crate::{
    cluster::Members,
    codec::{DecodeError, Decoder},
    machine::{
        AuthenticatedUser, Caller, Selection, SortBy,
        auth::{auth_change, text},
    },
    types::{NodeId, RequestId},
};

/// The most levels of transactions within a transaction.
pub const TXN_DEPTH_MAX: usize = 8;

impl Command {
    /// Reads a command back; keys and values share `data`'s buffer. Fails on anything that
    /// [`encode`](Command::encode) does not write, apart from a tag, which is skipped.
    pub fn decode(data: Bytes) -> Result<Command, DecodeError> {
        let mut input = Decoder::new(data);
        let kind = input.u8("the kind of a command")?;
        let (mut id, mut session_start) = (None, 0);
        let flags = flags(&mut input, FLAG | FLAG_USER | FLAG_CLUSTER | FLAG_TAG)?;
        if flags & FLAG_TAG != 0 {
            tag(&mut input)?;
        }
        if flags & FLAG != 0 {
            id = Some(RequestId {
                client: input.u64("the client of a request")?,
                sequence: input.varint("the sequence of a request")?,
            });
            session_start = input.varint("the start of a session")?;
        }
        let caller = match flags & (FLAG_USER | FLAG_CLUSTER) {
            0 => Caller::Anonymous,
            FLAG_CLUSTER => Caller::Cluster,
            FLAG_USER => Caller::User(Arc::new(AuthenticatedUser {
                name: text(&mut input)?,
                as_of: input.varint("a revision of users")?,
            })),
            _ => return Err(input.error("two callers")),
        };
        let request = request(&mut input, kind)?;
        input.finish()?;
        Ok(Command {
            id,
            session_start,
            caller,
            request,
        })
    }
}

pub(super) fn tag(input: &mut Decoder) -> Result<CommandTag, DecodeError> {
    Ok(CommandTag {
        origin: input.u64("the origin of a command")?,
        number: input.varint("the number of a command")?,
    })
}

fn request(input: &mut Decoder, kind: u8) -> Result<Request, DecodeError> {
    Ok(match kind {
        TXN | EXTENDED_TXN | SELECTING_TXN => {
            let txn = txn(input, TXN_DEPTH_MAX)?;
            if kind_of_txn(&txn) != kind {
                return Err(input.error("a transaction of another kind"));
            }
            Request::Txn(txn)
        }
        kind @ (SEQUENCE | KEEPING_SEQUENCE) => match txn(input, 1)? {
            txn if txn.is_sequence() && kind_of_sequence(&txn) == kind => Request::Sequence(txn),
            _ => return Err(input.error("a transaction that is no sequence")),
        },
        ENABLE_DEADLINES => Request::EnableDeadlines,
        LEASE_GRANT => Request::LeaseGrant {
            id: lease(input)?,
            ttl_s: input.varint("the duration of a lease")?,
        },
        LEASE_REVOKE => Request::LeaseRevoke(lease(input)?),
        LEASE_CHECKPOINT => Request::LeaseCheckpoint(list(input, |input| {
            Ok((lease(input)?, input.varint("the rest of a lease")?))
        })?),
        MEMBERS => {
            let begin = input.offset();
            let list = input.take(input.remaining(), "a list of members")?;
            let members = Members::decode(list).map_err(|error| DecodeError {
                offset: begin + error.offset,
                ..error
            })?;
            Request::Members(members)
        }
        COMPACT => Request::Compact(input.varint("a revision")?),
        CLUSTER_VERSION => match input.varint("a cluster version")?.try_into() {
            Ok(version) => Request::ClusterVersion(version),
            Err(_) => return Err(input.error("a cluster version beyond 32 bits")),
        },
        AUTH => Request::Auth(auth_change(input)?),
        ALARM => Request::Alarm {
            member: NodeId(input.varint("a member")?),
            is_active: flags(input, FLAG)? == FLAG,
        },
        CORRUPTION_ALARM => Request::CorruptionAlarm {
            member: NodeId(input.varint("a member")?),
            is_active: flags(input, FLAG)? == FLAG,
        },
        UNSEAL => Request::Unseal(input.varint("a revision")?),
        TEST => Request::Test(input.varint("a number")?),
        _ => return Err(input.error("a command of an unknown kind")),
    })
}

/// A byte of flags, of which those in `known` may be set.
pub(crate) fn flags(input: &mut Decoder, known: u8) -> Result<u8, DecodeError> {
    let flags = input.u8("flags")?;
    if flags & !known == 0 {
        Ok(flags)
    } else {
        Err(input.error("unknown flags"))
    }
}

/// Decodes a count and that many items. The count is checked against the bytes that are there.
pub fn list<T>(
    input: &mut Decoder,
    item: impl Fn(&mut Decoder) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let count = input.varint("a count")?;
    // An item takes a byte at least.
    if count > input.remaining() as u64 {
        return Err(input.error("a count of more items than there are bytes"));
    }
    let mut items = Vec::with_capacity(count as usize);
    for _ in 0..count {
        items.push(item(input)?);
    }
    Ok(items)
}

fn lease(input: &mut Decoder) -> Result<i64, DecodeError> {
    Ok(input.u64("a lease")? as i64)
}

/// Decodes a transaction that contains others up to `depth` levels down.
fn txn(input: &mut Decoder, depth: usize) -> Result<Txn, DecodeError> {
    let op = |input: &mut Decoder| op(input, depth);
    Ok(Txn {
        compares: list(input, compare)?,
        success: list(input, op)?,
        failure: list(input, op)?,
    })
}

fn compare(input: &mut Decoder) -> Result<Compare, DecodeError> {
    let relation = match input.u8("a relation")? {
        1 => Relation::Equal,
        2 => Relation::Greater,
        3 => Relation::Less,
        4 => Relation::NotEqual,
        _ => return Err(input.error("an unknown relation")),
    };
    let kind = input.u8("a target")?;
    let KeyRange { start, end } = match kind & FLAG_RANGE {
        0 => KeyRange {
            start: input.bytes("the key of a comparison")?,
            end: RangeEnd::Single,
        },
        _ => match keys(input)? {
            KeyRange {
                end: RangeEnd::Single,
                ..
            } => return Err(input.error("a range of one key")),
            range => range,
        },
    };
    let target = match kind & !FLAG_RANGE {
        1 => Target::Version(input.varint("a version")?),
        2 => Target::CreateRevision(input.varint("a revision")?),
        3 => Target::ModRevision(input.varint("a revision")?),
        4 => Target::Value(input.bytes("a value")?),
        5 => Target::Lease(lease(input)?),
        _ => return Err(input.error("an unknown target")),
    };
    Ok(Compare {
        key: start,
        end,
        target,
        relation,
    })
}

fn op(input: &mut Decoder, depth: usize) -> Result<Op, DecodeError> {
    match input.u8("an operation")? {
        1 => {
            let want_previous = flags(input, FLAG)? == FLAG;
            Ok(Op::Put {
                key: input.bytes("a key")?,
                value: input.bytes("a value")?,
                want_previous,
            })
        }
        2 => {
            let want_previous = flags(input, FLAG)? == FLAG;
            Ok(Op::Delete {
                keys: keys(input)?,
                want_previous,
            })
        }
        3 => Ok(Op::Range(query(input)?)),
        4 => {
            let flags = flags(input, FLAG | FLAG_VALUE | FLAG_LEASE)?;
            let is_set = |flag| flags & flag != 0;
            Ok(Op::PutLeased {
                key: input.bytes("a key")?,
                value: match is_set(FLAG_VALUE) {
                    true => Some(input.bytes("a value")?),
                    false => None,
                },
                lease: match is_set(FLAG_LEASE) {
                    true => Some(lease(input)?),
                    false => None,
                },
                want_previous: is_set(FLAG),
            })
        }
        5 if depth > 0 => Ok(Op::Txn(txn(input, depth - 1)?)),
        6 => Ok(Op::Select(query(input)?, selection(input)?)),
        _ => Err(input.error("an unknown operation")),
    }
}

fn selection(input: &mut Decoder) -> Result<Selection, DecodeError> {
    let sort_by = match input.u8("an order")? {
        1 => SortBy::Key,
        2 => SortBy::Version,
        3 => SortBy::CreateRevision,
        4 => SortBy::ModRevision,
        5 => SortBy::Value,
        _ => return Err(input.error("an unknown order")),
    };
    Ok(Selection {
        sort_by,
        is_descending: flags(input, FLAG)? == FLAG,
        created: input.varint("a revision")?..=input.varint("a revision")?,
        modified: input.varint("a revision")?..=input.varint("a revision")?,
    })
}

/// Decodes a range of keys.
pub(crate) fn keys(input: &mut Decoder) -> Result<KeyRange, DecodeError> {
    let kind = input.u8("the end of a range")?;
    let start = input.bytes("the start of a range")?;
    let end = match kind {
        1 => RangeEnd::Single,
        2 => RangeEnd::Before(input.bytes("the end of a range")?),
        3 => RangeEnd::Unbounded,
        _ => return Err(input.error("an unknown end of a range")),
    };
    Ok(KeyRange { start, end })
}

fn query(input: &mut Decoder) -> Result<Query, DecodeError> {
    let flags = flags(input, FLAG | FLAG_KEYS_ONLY | FLAG_SKIP_COUNT)?;
    Ok(Query {
        keys: keys(input)?,
        revision: input.varint("a revision")?,
        limit: input.varint("a limit")?,
        count_only: flags & FLAG != 0,
        keys_only: flags & FLAG_KEYS_ONLY != 0,
        skip_count: flags & FLAG_SKIP_COUNT != 0,
    })
}
