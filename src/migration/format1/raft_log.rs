//! The Raft log of a node: the records of its write-ahead log, replayed.
//!
//! ```text
//! kind            payload
//! 1  head         term u64 | vote u64 | base | last term u64 | last index u64 | damaged u8
//! 2  hard state   term u64 | vote u64
//! 3  reset        base                                   the log begins anew after this base
//! 4  entry        term u64 | index u64 | command         replaces everything from its index on
//! 5  compact      base                                   the entries up to here are not needed
//! 6  membership   term u64 | index u64 | membership | members, or nothing
//! 7  healed, 9 lost                                      entries may be missing, from 9 until 7
//! 8  begin                                               earlier segments do not count
//! 10 padding
//!
//! base            term u64 | index u64 | membership
//! ```
//!
//! Every segment begins with a head, which repeats the state of the log. A vote of 0 is none. The encoding of a membership
//! has not changed.

use std::collections::VecDeque;

use super::{
    command,
    error::{Result, damaged, undecodable},
    source::{flag, rest},
    wal::{self, OldRecord},
};
use crate::{
    codec::{DecodeError, Decoder},
    env::Disk,
    raft::{Base, Entry, HardState, Membership, Payload},
    types::{LogPosition, NodeId},
};

const HEAD: u8 = 1;
const HARD_STATE: u8 = 2;
const RESET: u8 = 3;
const ENTRY: u8 = 4;
const COMPACT: u8 = 5;
const MEMBERSHIP: u8 = 6;
const HEALED: u8 = 7;
const BEGIN: u8 = 8;
const LOST: u8 = 9;
const PADDING: u8 = 10;

/// No log reaches this index, so counting on from it cannot overflow.
const INDEX_MAX: u64 = u64::MAX >> 1;

/// A log whose entries are converted.
#[derive(Default)]
pub(super) struct OldLog {
    /// The term and the vote.
    pub hard_state: HardState,
    /// The position before the first entry, and the membership there.
    pub base: Base,
    /// The entries after the base. During the replay the first ones may be missing: their segments were removed, and the
    /// compaction that allowed this is still to come.
    pub entries: VecDeque<Entry>,
    /// The last entry, or the base if there is none.
    pub last: LogPosition,
    /// True if the node has lost entries and has not received them again.
    pub damaged: bool,
}

impl OldLog {
    /// Reads the log of the only shard. Its entries are consecutive, and their terms do not decrease.
    pub async fn read(disk: &dyn Disk) -> Result<OldLog> {
        let mut records = wal::read(disk, 0).await?;
        let begin = records.iter().rfind(|record| record.kind == BEGIN);
        let first = begin.map_or(0, |record| record.segment);
        records.retain(|record| record.segment >= first);
        let mut log = OldLog::default();
        for (number, record) in records.into_iter().enumerate() {
            let replayed = log.replay(&record, number == 0);
            replayed
                .map_err(|error| undecodable(&wal::path(record.segment), record.offset)(error))?;
        }
        match log.is_complete() {
            true => Ok(log),
            false => Err(damaged(wal::DIR, 0, "some of its segments are missing")),
        }
    }

    fn replay(
        &mut self,
        record: &OldRecord,
        is_first: bool,
    ) -> std::result::Result<(), DecodeError> {
        let mut input = Decoder::new(record.payload.clone());
        let is_possible = match record.kind {
            _ if record.shard != 0 => false,
            HEAD => {
                let (hard_state, base) = (hard_state(&mut input)?, base(&mut input)?);
                let (last, damaged) = (position(&mut input)?, flag(&mut input)?);
                let continues = is_first || (self.base == base && self.last == last);
                (self.hard_state, self.base) = (hard_state, base);
                (self.last, self.damaged) = (last, damaged);
                continues
            }
            HARD_STATE => {
                self.hard_state = hard_state(&mut input)?;
                true
            }
            RESET => {
                self.base = base(&mut input)?;
                self.last = self.base.at;
                self.entries.clear();
                true
            }
            ENTRY => {
                let at = position(&mut input)?;
                self.put(at, command::convert(rest(&mut input)?)?)
            }
            MEMBERSHIP => {
                let (at, membership) = (position(&mut input)?, Membership::decode(&mut input)?);
                let context = command::convert_context(rest(&mut input)?)?;
                self.put(at, Payload::of_membership(membership, context))
            }
            COMPACT => self.compact(base(&mut input)?),
            HEALED | LOST => {
                self.damaged = record.kind == LOST;
                true
            }
            BEGIN | PADDING => return Ok(()),
            _ => false,
        };
        match is_possible {
            true => input.finish(),
            false => Err(input.error("a record that does not continue the log")),
        }
    }

    /// Replaces everything from the index of an entry on. Returns false if it has no place in the log.
    fn put(&mut self, at: LogPosition, payload: Payload) -> bool {
        let has_place = self.base.at.index < at.index && at.index <= self.last.index + 1;
        let kept = self.entries.partition_point(|old| old.at.index < at.index);
        self.entries.truncate(kept);
        self.entries.push_back(Entry { at, payload });
        self.last = at;
        has_place
    }

    /// Discards the entries up to a base. Returns false if the log does not contain it.
    fn compact(&mut self, base: Base) -> bool {
        let index = base.at.index;
        let is_contained = (self.base.at.index..=self.last.index).contains(&index);
        let discarded = self.entries.partition_point(|old| old.at.index <= index);
        self.entries.drain(..discarded);
        self.base = base;
        is_contained
    }

    /// Returns true if the entries lead from the base to the last position.
    fn is_complete(&self) -> bool {
        let follow = |before: LogPosition, entry: &Entry| {
            let at = entry.at;
            (at.index == before.index + 1 && at.term >= before.term).then_some(at)
        };
        self.entries.iter().try_fold(self.base.at, follow) == Some(self.last)
    }
}

fn hard_state(input: &mut Decoder) -> std::result::Result<HardState, DecodeError> {
    let (term, vote) = (input.u64("a term")?, input.u64("a vote")?);
    let vote = (vote != 0).then_some(NodeId(vote));
    Ok(HardState { term, vote })
}

fn base(input: &mut Decoder) -> std::result::Result<Base, DecodeError> {
    Ok(Base {
        at: position(input)?,
        membership: Membership::decode(input)?,
    })
}

fn position(input: &mut Decoder) -> std::result::Result<LogPosition, DecodeError> {
    match (input.u64("a term")?, input.u64("an index")?) {
        (term, index @ ..=INDEX_MAX) => Ok(LogPosition { term, index }),
        _ => Err(input.error("an index beyond all bounds")),
    }
}
