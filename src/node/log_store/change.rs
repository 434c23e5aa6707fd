//! The records of a Raft log. All numbers are little-endian.
//!
//! ```text
//! kind            payload
//! 1  head         term u64 · vote u64 · base · last term u64 · last index u64 · damaged u8
//! 2  hard state   term u64 · vote u64
//! 3  reset        base                                  the log begins after this base
//! 4  entry        term u64 · index u64 · log time u64 · data    replaces everything from this index on
//! 5  compact      base                                  the entries up to this base are not needed
//! 6  membership   term u64 · index u64 · members · context        an entry that changes the membership
//! 7  healed                                             the log has all its entries again
//! 9  lost                                               entries before this one may be missing
//! 8  begin                                              all earlier segments are invalid, for all shards
//! 10 apart        zeros                                 padding: the next record is in another disk block
//!
//! base            term u64 · index u64 · members        the membership as of this position
//! ```
//!
//! A vote of 0 is none. An entry without data is the no-op of a leader's term. `raft/membership` documents the format of the
//! members.

use bytes::Bytes;

use super::tail::LogHead;
use crate::{
    codec::{DecodeError, Decoder},
    raft::{Base, Entry, HardState, Membership, Payload},
    types::{LogPosition, NodeId, ShardId},
    wal::{LocatedRecord, Record, SegmentId, Wal},
};

/// Higher indexes are rejected, so that additions cannot overflow.
const INDEX_MAX: u64 = u64::MAX >> 1;

const HEAD: u8 = 1;
const HARD_STATE: u8 = 2;
const RESET: u8 = 3;
const ENTRY: u8 = 4;
const COMPACT: u8 = 5;
const MEMBERSHIP: u8 = 6;
const HEALED: u8 = 7;
const BEGIN: u8 = 8;
const LOST: u8 = 9;
const APART: u8 = 10;

/// At least the unit that a drive writes and loses as a whole, in bytes.
const BLOCK_BYTES: usize = 4_096;

/// A change of a shard's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LogRecord {
    /// Repeats the state of the log at the beginning of a segment.
    Head(LogHead),
    /// A new term or vote.
    HardState(HardState),
    /// Discards the log, which then begins after this base.
    Reset(Base),
    /// An entry, which replaces everything from its index on.
    Entry(Entry),
    /// The entries up to this base are not needed.
    Compact(Base),
    /// The log has all entries again that it ever acknowledged.
    Healed,
    /// Invalidates the segments before the one that contains this record. The remaining parts of all logs are
    /// repeated in that segment, before this record.
    Begin,
    /// The log may lack entries that it has acknowledged.
    Lost,
    /// Padding. It ensures that a single corrupt disk block does not affect the records on both sides.
    Apart,
}

impl LogRecord {
    /// Appends the record to the next batch.
    pub(super) fn append(&self, wal: &mut Wal, shard: ShardId) {
        match self {
            LogRecord::Head(head) => {
                let hard_state = numbers(hard_state_out(head.hard_state));
                let last = numbers(position_out(head.last));
                let (base, damaged) = (base_out(&head.base), [head.damaged.into()]);
                wal.append(HEAD, shard, &[&hard_state, &base, &last, &damaged]);
            }
            LogRecord::HardState(hard_state) => {
                wal.append(HARD_STATE, shard, &[&numbers(hard_state_out(*hard_state))]);
            }
            LogRecord::Reset(base) => wal.append(RESET, shard, &[&base_out(base)]),
            LogRecord::Entry(entry) => append_entry(wal, shard, entry),
            LogRecord::Compact(base) => wal.append(COMPACT, shard, &[&base_out(base)]),
            LogRecord::Healed => wal.append(HEALED, shard, &[]),
            LogRecord::Begin => wal.append(BEGIN, shard, &[]),
            LogRecord::Lost => wal.append(LOST, shard, &[]),
            LogRecord::Apart => wal.append(APART, shard, &[&[0; BLOCK_BYTES]]),
        }
    }

    /// Decodes a record. The data of an entry is a slice of the payload.
    pub(super) fn decode(record: &Record) -> Result<LogRecord, DecodeError> {
        let mut input = Decoder::new(record.payload.clone());
        let change = match record.kind {
            HEAD => LogRecord::Head(LogHead {
                hard_state: hard_state_in(&mut input)?,
                base: base_in(&mut input)?,
                last: position_in(&mut input)?,
                damaged: flag_in(&mut input)?,
            }),
            HARD_STATE => LogRecord::HardState(hard_state_in(&mut input)?),
            RESET => LogRecord::Reset(base_in(&mut input)?),
            ENTRY => LogRecord::Entry(Entry {
                at: position_in(&mut input)?,
                payload: Payload::of_command(input.u64("a log time")?, rest(&mut input)?),
            }),
            MEMBERSHIP => LogRecord::Entry(Entry {
                at: position_in(&mut input)?,
                payload: Payload::of_membership(Membership::decode(&mut input)?, rest(&mut input)?),
            }),
            COMPACT => LogRecord::Compact(base_in(&mut input)?),
            HEALED => LogRecord::Healed,
            BEGIN => LogRecord::Begin,
            LOST => LogRecord::Lost,
            APART => {
                rest(&mut input)?;
                LogRecord::Apart
            }
            _ => return Err(input.error("a record of unknown kind")),
        };
        input.finish()?;
        Ok(change)
    }
}

/// Returns the valid records, in the order of the log: those from the segment with the newest [`LogRecord::Begin`]
/// on.
pub(super) fn that_count(mut records: Vec<LocatedRecord>) -> Vec<LocatedRecord> {
    if let Some(first) = newest_beginning(&records) {
        records.retain(|placed| placed.segment >= first && !is_beginning(placed));
    }
    records
}

/// Returns the segment with the newest [`LogRecord::Begin`].
pub(super) fn newest_beginning(records: &[LocatedRecord]) -> Option<SegmentId> {
    let newest = records.iter().rev().find(|placed| is_beginning(placed));
    newest.map(|placed| placed.segment)
}

fn is_beginning(placed: &LocatedRecord) -> bool {
    placed.record.kind == BEGIN && placed.record.payload.is_empty()
}

/// Appends an entry to the next batch. Its data is copied once, into the batch.
pub(super) fn append_entry(wal: &mut Wal, shard: ShardId, entry: &Entry) {
    let at = numbers(position_out(entry.at));
    match entry.payload.membership() {
        None => {
            let log_time_ms = entry.payload.log_time_ms().to_le_bytes();
            wal.append(ENTRY, shard, &[&at, &log_time_ms, entry.payload.data()]);
        }
        Some(membership) => {
            let mut members = Vec::new();
            membership.encode(&mut members);
            wal.append(MEMBERSHIP, shard, &[&at, &members, entry.payload.data()]);
        }
    }
}

/// Returns the remaining bytes.
fn rest(input: &mut Decoder) -> Result<Bytes, DecodeError> {
    input.take(input.remaining(), "an entry's data")
}

fn base_out(base: &Base) -> Vec<u8> {
    let mut out = numbers(position_out(base.at)).to_vec();
    base.membership.encode(&mut out);
    out
}

fn base_in(input: &mut Decoder) -> Result<Base, DecodeError> {
    Ok(Base {
        at: position_in(input)?,
        membership: Membership::decode(input)?,
    })
}

fn numbers(pair: [u64; 2]) -> [u8; 16] {
    let mut out = [0; 16];
    out.copy_from_slice(pair.map(u64::to_le_bytes).as_flattened());
    out
}

fn hard_state_out(hard_state: HardState) -> [u64; 2] {
    let vote = hard_state.vote.map_or(0, |node| node.0);
    [hard_state.term, vote]
}

fn hard_state_in(input: &mut Decoder) -> Result<HardState, DecodeError> {
    let term = input.u64("a term")?;
    let vote = Some(input.u64("a vote")?).filter(|vote| *vote != 0);
    Ok(HardState {
        term,
        vote: vote.map(NodeId),
    })
}

fn position_out(at: LogPosition) -> [u64; 2] {
    [at.term, at.index]
}

fn flag_in(input: &mut Decoder) -> Result<bool, DecodeError> {
    match input.u8("a mark of damage")? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(input.error("a mark of damage")),
    }
}

/// Decodes a position. Errors: the index could overflow.
fn position_in(input: &mut Decoder) -> Result<LogPosition, DecodeError> {
    let term = input.u64("a position's term")?;
    let index = input.u64("a position's index")?;
    if index > INDEX_MAX {
        return Err(input.error("an index beyond all bounds"));
    }
    Ok(LogPosition { term, index })
}
