//! Encoding of commands. `mod.rs` shows the layout.

use bytes::Bytes;

use super::{
    Command, CommandTag, Compare, FLAG, FLAG_CLUSTER, FLAG_KEYS_ONLY, FLAG_LEASE, FLAG_RANGE,
    FLAG_SKIP_COUNT, FLAG_TAG, FLAG_USER, FLAG_VALUE, KeyRange, Op, Query, RangeEnd, Relation,
    Request, Target, Txn,
    kind::{
        ALARM, AUTH, CLUSTER_VERSION, COMPACT, CORRUPTION_ALARM, ENABLE_DEADLINES,
        LEASE_CHECKPOINT, LEASE_GRANT, LEASE_REVOKE, MEMBERS, TEST, UNSEAL, kind_of_sequence,
        kind_of_txn,
    },
};
use crate::{
    codec::{put_bytes, put_varint},
    machine::{Caller, Selection, SortBy, auth::put_auth_change},
};

impl Command {
    /// Encodes the command as the content of a log entry; never empty.
    pub fn encode(&self) -> Bytes {
        self.encode_tagged(None)
    }

    /// Encodes the command, with a tag if there is one.
    #[doc(hidden)]
    pub fn encode_tagged(&self, tag: Option<CommandTag>) -> Bytes {
        let bytes_about = match &self.request {
            Request::Txn(txn) | Request::Sequence(txn) => txn.bytes_about(),
            _ => 64,
        };
        let mut out = Vec::with_capacity(bytes_about);
        out.push(match &self.request {
            Request::Txn(txn) => kind_of_txn(txn),
            Request::Members(_) => MEMBERS,
            Request::Compact(_) => COMPACT,
            Request::ClusterVersion(_) => CLUSTER_VERSION,
            Request::LeaseGrant { .. } => LEASE_GRANT,
            Request::LeaseRevoke(_) => LEASE_REVOKE,
            Request::LeaseCheckpoint(_) => LEASE_CHECKPOINT,
            Request::Auth(_) => AUTH,
            Request::Alarm { .. } => ALARM,
            Request::CorruptionAlarm { .. } => CORRUPTION_ALARM,
            Request::Unseal(_) => UNSEAL,
            Request::Sequence(txn) => kind_of_sequence(txn),
            Request::EnableDeadlines => ENABLE_DEADLINES,
            Request::Test(_) => TEST,
        });
        let caller = match self.caller {
            Caller::Anonymous => 0,
            Caller::User(_) => FLAG_USER,
            Caller::Cluster => FLAG_CLUSTER,
        };
        out.push(flag_byte(&[(self.id.is_some(), FLAG), (tag.is_some(), FLAG_TAG)]) | caller);
        if let Some(tag) = tag {
            out.extend_from_slice(&tag.origin.to_le_bytes());
            put_varint(&mut out, tag.number);
        }
        if let Some(id) = self.id {
            out.extend_from_slice(&id.client.to_le_bytes());
            put_varint(&mut out, id.sequence);
            put_varint(&mut out, self.session_start);
        }
        if let Caller::User(user) = &self.caller {
            put_bytes(&mut out, user.name.as_bytes());
            put_varint(&mut out, user.as_of);
        }
        match &self.request {
            Request::Txn(txn) | Request::Sequence(txn) => put_txn(&mut out, txn),
            Request::EnableDeadlines => {}
            Request::Members(members) => out.extend_from_slice(&members.encode()),
            Request::Compact(number) | Request::Unseal(number) | Request::Test(number) => {
                put_varint(&mut out, *number)
            }
            Request::ClusterVersion(version) => put_varint(&mut out, (*version).into()),
            Request::Auth(change) => put_auth_change(&mut out, change),
            Request::Alarm { member, is_active }
            | Request::CorruptionAlarm { member, is_active } => {
                put_varint(&mut out, member.0);
                out.push(u8::from(*is_active) * FLAG);
            }
            Request::LeaseGrant { id, ttl_s } => {
                out.extend_from_slice(&id.to_le_bytes());
                put_varint(&mut out, *ttl_s);
            }
            Request::LeaseRevoke(id) => out.extend_from_slice(&id.to_le_bytes()),
            Request::LeaseCheckpoint(leases) => {
                put_varint(&mut out, leases.len() as u64);
                for (id, remaining_s) in leases {
                    out.extend_from_slice(&id.to_le_bytes());
                    put_varint(&mut out, *remaining_s);
                }
            }
        }
        out.into()
    }
}

impl Txn {
    /// Estimates the encoded size in bytes, high enough that the buffer seldom has to grow.
    fn bytes_about(&self) -> usize {
        let compares = self.compares.iter().map(|compare| match &compare.target {
            Target::Value(value) => compare.key.len() + value.len() + 16,
            _ => compare.key.len() + 16,
        });
        let ops = self.success.iter().chain(&self.failure).map(|op| match op {
            Op::Put { key, value, .. } => key.len() + value.len() + 16,
            Op::PutLeased { key, value, .. } => {
                key.len() + value.as_ref().map_or(0, Bytes::len) + 32
            }
            Op::Txn(txn) => txn.bytes_about(),
            Op::Delete { keys, .. }
            | Op::Range(Query { keys, .. })
            | Op::Select(Query { keys, .. }, _) => keys.bytes_about() + 32,
        });
        80 + compares.sum::<usize>() + ops.sum::<usize>()
    }
}

impl KeyRange {
    /// Returns the size of the bounds in bytes.
    pub(crate) fn bytes_about(&self) -> usize {
        match &self.end {
            RangeEnd::Before(end) => self.start.len() + end.len(),
            RangeEnd::Single | RangeEnd::Unbounded => self.start.len(),
        }
    }
}

fn put_txn(out: &mut Vec<u8>, txn: &Txn) {
    put_varint(out, txn.compares.len() as u64);
    txn.compares
        .iter()
        .for_each(|compare| put_compare(out, compare));
    for ops in [&txn.success, &txn.failure] {
        put_varint(out, ops.len() as u64);
        ops.iter().for_each(|op| put_op(out, op));
    }
}

fn put_compare(out: &mut Vec<u8>, compare: &Compare) {
    out.push(match compare.relation {
        Relation::Equal => 1,
        Relation::Greater => 2,
        Relation::Less => 3,
        Relation::NotEqual => 4,
    });
    let kind = match &compare.target {
        Target::Version(_) => 1,
        Target::CreateRevision(_) => 2,
        Target::ModRevision(_) => 3,
        Target::Value(_) => 4,
        Target::Lease(_) => 5,
    };
    match &compare.end {
        RangeEnd::Single => {
            out.push(kind);
            put_bytes(out, &compare.key);
        }
        end => {
            out.push(kind | FLAG_RANGE);
            put_keys(out, &compare.key, end);
        }
    }
    match &compare.target {
        Target::Version(number) | Target::CreateRevision(number) | Target::ModRevision(number) => {
            put_varint(out, *number)
        }
        Target::Value(value) => put_bytes(out, value),
        Target::Lease(id) => out.extend_from_slice(&id.to_le_bytes()),
    }
}

fn put_op(out: &mut Vec<u8>, op: &Op) {
    match op {
        Op::Put {
            key,
            value,
            want_previous,
        } => {
            out.extend_from_slice(&[1, u8::from(*want_previous) * FLAG]);
            put_bytes(out, key);
            put_bytes(out, value);
        }
        Op::Delete {
            keys,
            want_previous,
        } => {
            out.extend_from_slice(&[2, u8::from(*want_previous) * FLAG]);
            put_keys(out, &keys.start, &keys.end);
        }
        Op::PutLeased {
            key,
            value,
            lease,
            want_previous,
        } => {
            let flags = [
                (*want_previous, FLAG),
                (value.is_some(), FLAG_VALUE),
                (lease.is_some(), FLAG_LEASE),
            ];
            out.extend_from_slice(&[4, flag_byte(&flags)]);
            put_bytes(out, key);
            value.iter().for_each(|value| put_bytes(out, value));
            let lease = lease.iter();
            lease.for_each(|lease| out.extend_from_slice(&lease.to_le_bytes()));
        }
        Op::Txn(txn) => {
            out.push(5);
            put_txn(out, txn);
        }
        Op::Range(query) => {
            out.push(3);
            put_query(out, query);
        }
        Op::Select(query, selection) => {
            out.push(6);
            put_query(out, query);
            put_selection(out, selection);
        }
    }
}

fn put_selection(out: &mut Vec<u8>, selection: &Selection) {
    out.push(match selection.sort_by {
        SortBy::Key => 1,
        SortBy::Version => 2,
        SortBy::CreateRevision => 3,
        SortBy::ModRevision => 4,
        SortBy::Value => 5,
    });
    out.push(u8::from(selection.is_descending) * FLAG);
    for revisions in [&selection.created, &selection.modified] {
        put_varint(out, *revisions.start());
        put_varint(out, *revisions.end());
    }
}

/// Appends a range of keys to `out`.
pub(crate) fn put_keys(out: &mut Vec<u8>, start: &Bytes, end: &RangeEnd) {
    out.push(match end {
        RangeEnd::Single => 1,
        RangeEnd::Before(_) => 2,
        RangeEnd::Unbounded => 3,
    });
    put_bytes(out, start);
    if let RangeEnd::Before(end) = end {
        put_bytes(out, end);
    }
}

fn put_query(out: &mut Vec<u8>, query: &Query) {
    let flags = [
        (query.count_only, FLAG),
        (query.keys_only, FLAG_KEYS_ONLY),
        (query.skip_count, FLAG_SKIP_COUNT),
    ];
    out.push(flag_byte(&flags));
    put_keys(out, &query.keys.start, &query.keys.end);
    put_varint(out, query.revision);
    put_varint(out, query.limit);
}

/// Returns the byte of the flags that are set.
fn flag_byte(flags: &[(bool, u8)]) -> u8 {
    let set = flags.iter().filter(|(is_set, _)| *is_set);
    set.fold(0, |all, (_, flag)| all | flag)
}
