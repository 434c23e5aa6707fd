//! Commands, their outcomes, and how both are written as bytes.
//!
//! A command is what the Raft log carries: it is encoded once, by the node that proposes it, and
//! decoded by every replica that applies it. An outcome (a reply or a refusal) is what applying it
//! came to; its bytes are kept in the client's session and folded into the state's hash. So both
//! formats are part of what replicas must agree on, and both are strict: every value has exactly one
//! encoding, and what is not the encoding of a value is refused. Neither has a checksum, because
//! neither is ever stored or sent by itself: the frame around it (log record, peer message, snapshot
//! chunk, manifest edit) has one.
//!
//! Letters are those of [`codec`](crate::codec): `u8` and `u64` are fixed and little-endian, `varint` is LEB128,
//! `bytes` is a varint length and that many bytes, `[x]` is there or not, `x*` is a varint count and
//! that many x. Flags that have no meaning are 0.
//!
//! ```text
//! command   kind u8 | flags u8 (1: id, 2: user, 4: cluster, 8: tag) | [origin u64 | number varint]
//!           | [client u64 | sequence varint | session start varint] | [user name bytes | as of varint] | request
//!           11 u8 | [command]                                                        carried over from release 0.1
//! request   kind 1: txn   2: members   3: revision varint   4: version varint   255: number varint
//!           5: txn with elements marked *   6: lease u64 | seconds varint   7: lease u64
//!           8: (lease u64 | remaining seconds varint)*   9: change of users   10: member varint | flags u8 (1: active)
//!           12: revision varint   13: as 10, for corruption   14: txn with a selection
//!           15: see `sharding/command`   16: txn that is a sequence   17: nothing, enables deadlines
//!           18: as 16, with a put that keeps its value   19: see `mirror/command`
//! txn       compare* | success: op* | failure: op*
//! compare   relation u8 | target u8 | key bytes | target 1 to 3: varint, 4: bytes, 5: lease u64 *
//!           relation u8 | target u8 + 16 | keys | as above                           range *
//! op        1 u8 | flags u8 (1: previous) | key bytes | value bytes                  put
//!           2 u8 | flags u8 (1: previous) | keys                                     delete
//!           3 u8 | query                                                             range
//!           4 u8 | flags u8 (1: previous, 2: value, 4: lease) | key bytes | [value bytes] | [lease u64]  *
//!           5 u8 | txn                                                               nested *
//!           6 u8 | query | selection
//! selection order u8 | flags u8 (1: descending) | created: 2 varints | modified: 2 varints
//! keys      end u8 (1 single, 2 before, 3 unbounded) | start bytes | [end bytes]
//! query     flags u8 (1: count only, 2: keys only, 4: skip count) | keys | revision varint | limit varint
//!
//! outcome   format u8 = 1 | 0 u8 | reply
//!           format u8 = 1 | kind u8 from 1 | the refusal's fields in their order
//! reply     flags u8 (1: succeeded) | revision varint | result*
//! result    1 u8 | flags u8 (1: there was one) | [kv]                                put
//!           2 u8 | deleted varint | kv*                                              delete
//!           3 u8 | flags u8 (1: more) | count varint | kv*                           range
//!           4 u8 | flags u8 (1: succeeded) | result*                                 nested
//! kv        key bytes | create_revision varint | mod_revision varint | version varint | lease u64 | value bytes
//! ```
//!
//! The cluster version decides which kinds may be in the log (`version`): a node never meets one that it
//! does not know, because the leader proposes it only when every member supports it. `cluster/members`
//! shows the members, `auth/codec` the changes of users.
//!
//! Left out: compression of large values; they are compressed where they are stored.

mod decode;
mod encode;
mod kind;
mod outcome;
mod refusal;
#[cfg(test)]
mod tests;
mod types;

pub use decode::{TXN_DEPTH_MAX, list};
pub(crate) use decode::{flags, keys};
pub(crate) use encode::put_keys;
pub use kind::{
    adds_directive, carried_command, carry_over, is_cancellable, is_carried_over, is_compaction,
    is_corruption_alarm, is_txn, members_of_command, revisions_of_command, stores_values,
    tag_of_command, version_of_command,
};
pub(crate) use kind::{changes_data, is_client_change_of_users};
pub use outcome::{decode_outcome, encode_outcome};
pub(crate) use outcome::{kv, put_kv};
pub use refusal::{Outcome, Refusal};
pub use types::{
    Command, CommandTag, Compare, KeyRange, KeyValue, Op, OpResult, Page, Query, RangeEnd,
    Relation, Reply, Request, Target, Txn,
};

/// Of a command: it names the user on whose behalf it is applied.
const FLAG_USER: u8 = 2;
/// Of a command: it belongs to the cluster itself.
const FLAG_CLUSTER: u8 = 4;
/// Of a command: it has a tag.
const FLAG_TAG: u8 = 8;

/// The format of outcomes.
const OUTCOME_FORMAT: u8 = 1;

/// The only flag of most flag bytes; what it says depends on the place.
const FLAG: u8 = 1;
/// Of a query: leave the values out.
const FLAG_KEYS_ONLY: u8 = 2;
/// Of a query: do not count the keys behind the page.
const FLAG_SKIP_COUNT: u8 = 4;
/// Of a put with a lease: there is a value.
const FLAG_VALUE: u8 = 2;
/// Of a put with a lease: there is a lease.
const FLAG_LEASE: u8 = 4;
/// Of the target of a comparison: it concerns a range.
const FLAG_RANGE: u8 = 16;
