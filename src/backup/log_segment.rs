//! A segment of the archived log: entries that the cluster has applied after a backup.
//!
//! ```text
//! file      zstd( content | checksum u32 )
//! content   format u8 = 1 | wall time varint | log time varint | term varint | index varint        of the entry before
//!           | count varint | state*        ascending
//!           | count varint | entry*        consecutive
//! state     index varint | hash u64        of the state machine after this entry
//! entry     term varint | log time varint | membership bytes | data bytes
//! ```
//!
//! All times are in milliseconds. The first two are those of the moment at which the segment was written. Their difference
//! converts the log time of an entry, which leaders have stamped, to a wall time.

use std::{
    fmt::{self, Display, Formatter},
    io::Read,
};

use bytes::Bytes;

use crate::{
    codec::{DecodeError, Decoder, checksum, put_bytes, put_varint},
    node::AppliedEntries,
    raft::{Entry, Membership, Payload},
    rpc::StateHash,
    types::{Index, LogPosition, Term},
};

const FORMAT: u8 = 1;

/// The maximum size of a segment in bytes, to which a damaged file could expand.
const BYTES_MAX: u64 = 256 << 20;

/// The level of compression, as for the parts of a backup.
const ZSTD_LEVEL: i32 = 1;

/// A number of consecutive log entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSegment {
    /// The entries, with the position before them and the log time.
    pub applied: AppliedEntries,
    /// The wall time at which they were read from the log, in milliseconds since 1970.
    pub time_ms: u64,
}

/// The name of a segment's file, which says what is in it. The order is that of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SegmentName {
    /// The index before the first entry.
    pub after: Index,
    /// The index of the last entry.
    pub last: Index,
    /// The term of the last entry.
    pub term: Term,
    /// The time at which the segment was written, in milliseconds since 1970.
    pub time_ms: u64,
}

impl SegmentName {
    /// Parses a file name. `None` if it is not that of a segment.
    pub fn parse(name: &str) -> Option<SegmentName> {
        let mut numbers = name.strip_prefix("log-")?.split('-').map(str::parse);
        let mut number = || numbers.next()?.ok();
        Some(SegmentName {
            after: number()?,
            last: number()?,
            term: number()?,
            time_ms: number()?,
        })
    }

    /// Returns true if the segment has the entry after a position. An earlier term is another history: that before a forced
    /// new cluster.
    pub fn continues(&self, at: LogPosition) -> bool {
        self.after <= at.index && self.last > at.index && self.term >= at.term
    }

    /// Returns the position of the last entry.
    pub fn end(&self) -> LogPosition {
        LogPosition {
            term: self.term,
            index: self.last,
        }
    }
}

impl Display for SegmentName {
    fn fmt(&self, f: &mut Formatter) -> fmt::Result {
        let SegmentName {
            after,
            last,
            term,
            time_ms,
        } = self;
        // A store lists names in their order as texts.
        write!(f, "log-{after:020}-{last:020}-{term}-{time_ms}")
    }
}

impl LogSegment {
    /// Returns the name of the file.
    pub(super) fn name(&self) -> SegmentName {
        let last = self.last();
        SegmentName {
            after: self.applied.after.index,
            last: last.index,
            term: last.term,
            time_ms: self.time_ms,
        }
    }

    /// Returns the position of the last entry.
    pub fn last(&self) -> LogPosition {
        let last = self.applied.entries.last();
        last.map_or(self.applied.after, |entry| entry.at)
    }

    /// Returns the wall time at which an entry was proposed, in milliseconds since 1970. `None` if the entry has no time.
    pub fn time_of(&self, entry: &Entry) -> Option<u64> {
        let log_time_ms = entry.payload.log_time_ms();
        let age_ms = self.applied.log_time_ms.saturating_sub(log_time_ms);
        (log_time_ms > 0).then(|| self.time_ms.saturating_sub(age_ms))
    }

    /// Removes the entries up to `last`, which must be the position before the next one. Errors: the segment has another entry there.
    pub(super) fn skip_to(&mut self, last: LogPosition) -> Result<(), DecodeError> {
        let applied = &mut self.applied;
        let known = applied
            .entries
            .partition_point(|entry| entry.at.index <= last.index);
        if let Some(entry) = applied.entries.drain(..known).next_back() {
            applied.after = entry.at;
        }
        match applied.after == last {
            true => Ok(()),
            false => Err(DecodeError {
                what: "it does not continue the log before it",
                offset: 0,
            }),
        }
    }

    /// Encodes the segment.
    pub(super) fn encode(&self) -> Vec<u8> {
        let AppliedEntries {
            after,
            entries,
            states,
            log_time_ms,
        } = &self.applied;
        let mut out = vec![FORMAT];
        for number in [self.time_ms, *log_time_ms, after.term, after.index] {
            put_varint(&mut out, number);
        }
        put_varint(&mut out, states.len() as u64);
        for state in states {
            put_varint(&mut out, state.index);
            out.extend_from_slice(&state.hash.to_le_bytes());
        }
        put_varint(&mut out, entries.len() as u64);
        for entry in entries {
            put_varint(&mut out, entry.at.term);
            put_varint(&mut out, entry.payload.log_time_ms());
            let mut membership = Vec::new();
            if let Some(new) = entry.payload.membership() {
                new.encode(&mut membership);
            }
            put_bytes(&mut out, &membership);
            put_bytes(&mut out, entry.payload.data());
        }
        out.extend_from_slice(&checksum(&out).to_le_bytes());
        let compressed = zstd::bulk::compress(&out, ZSTD_LEVEL);
        compressed.expect("the buffer is as large as a segment can become")
    }

    /// Decodes a segment. Errors: the violated rule.
    pub(super) fn decode(stored: &[u8]) -> Result<LogSegment, DecodeError> {
        let damaged = |what| DecodeError { what, offset: 0 };
        let mut content = Vec::new();
        let decoder = zstd::stream::read::Decoder::with_buffer(stored);
        let read = decoder.and_then(|decoder| decoder.take(BYTES_MAX).read_to_end(&mut content));
        read.map_err(|_| damaged("it cannot be decompressed"))?;
        let body = content
            .len()
            .checked_sub(4)
            .ok_or(damaged("it is too short"))?;
        let expected = checksum(&content[..body]).to_le_bytes();
        if content[body..] != expected {
            return Err(damaged("checksum mismatch"));
        }
        content.truncate(body);
        segment_in(&mut Decoder::new(content.into()))
    }
}

fn segment_in(input: &mut Decoder) -> Result<LogSegment, DecodeError> {
    if input.u8("a format")? != FORMAT {
        return Err(input.error("a format that this release does not read"));
    }
    let time_ms = input.varint("a wall time")?;
    let log_time_ms = input.varint("a log time")?;
    let after = LogPosition {
        term: input.varint("a term")?,
        index: input.varint("an index")?,
    };
    let mut states = Vec::new();
    for _ in 0..input.varint("a number of states")? {
        states.push(StateHash {
            index: input.varint("an index")?,
            hash: input.u64("a hash")?,
        });
    }
    let (mut entries, mut last) = (Vec::new(), after);
    for _ in 0..input.varint("a number of entries")? {
        let at = LogPosition {
            term: input.varint("a term")?,
            index: last.index.saturating_add(1),
        };
        if at.term < last.term {
            return Err(input.error("terms that descend"));
        }
        let payload = payload_in(input)?;
        entries.push(Entry { at, payload });
        last = at;
    }
    if entries.is_empty() {
        return Err(input.error("no entries"));
    }
    let applied = AppliedEntries {
        after,
        entries,
        states,
        log_time_ms,
    };
    Ok(LogSegment { applied, time_ms })
}

fn payload_in(input: &mut Decoder) -> Result<Payload, DecodeError> {
    let log_time_ms = input.varint("a log time")?;
    let (membership, data): (Bytes, Bytes) = (input.bytes("a membership")?, input.bytes("data")?);
    if membership.is_empty() {
        return Ok(Payload::of_command(log_time_ms, data));
    }
    let mut members = Decoder::new(membership);
    let membership = Membership::decode(&mut members)?;
    members.finish()?;
    Ok(Payload::of_membership(membership, data))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::NodeId;

    fn segment() -> LogSegment {
        let payloads = [
            Payload::Noop,
            Payload::of_command(70, Bytes::from_static(b"command")),
            Payload::of_membership(
                Membership::of_voters([1, 2].map(NodeId)),
                Bytes::from_static(b"members"),
            ),
        ];
        let entries = (8..).zip(payloads).map(|(index, payload)| Entry {
            at: LogPosition {
                term: index / 5,
                index,
            },
            payload,
        });
        LogSegment {
            applied: AppliedEntries {
                after: LogPosition { term: 1, index: 7 },
                entries: entries.collect(),
                states: vec![StateHash { index: 9, hash: 5 }],
                log_time_ms: 100,
            },
            time_ms: 1_000,
        }
    }

    #[test]
    fn a_segment_is_read_back_and_damage_is_an_error() {
        let encoded = segment().encode();
        assert_eq!(LogSegment::decode(&encoded), Ok(segment()));
        for at in 0..encoded.len() {
            let mut bad = encoded.clone();
            bad[at] ^= 0x10;
            let is_same = LogSegment::decode(&bad).is_ok_and(|read| read == segment());
            assert!(is_same || LogSegment::decode(&bad).is_err(), "byte {at}");
            assert!(LogSegment::decode(&encoded[..at]).is_err());
        }
    }

    #[test]
    fn segments_of_earlier_releases_are_read() {
        // Format 1, as 0.2.0 writes it. It may never change.
        let stored = b"(\xb5/\xfd\0H!\x01\0\x01\xe8\x07d\x01\x07\x01\t\x05\0\0\0\0\0\0\0\x02\x01\0\0\0\x01F\0\x07command\x0f%\x9a\xeb";
        let mut expected = segment();
        expected.applied.entries.truncate(2);
        assert_eq!(LogSegment::decode(stored), Ok(expected));
    }

    #[test]
    fn the_name_says_what_is_in_it() {
        let name = segment().name();
        let text = "log-00000000000000000007-00000000000000000010-2-1000";
        assert_eq!(name.to_string(), text);
        assert_eq!(SegmentName::parse(text), Some(name));
        assert_eq!(SegmentName::parse("part-00001"), None);
        assert_eq!(name.end(), segment().last());
    }

    #[test]
    fn entries_have_a_wall_time_and_continue_a_log() {
        let mut segment = segment();
        let times = segment
            .applied
            .entries
            .iter()
            .map(|entry| segment.time_of(entry));
        assert_eq!(times.collect::<Vec<_>>(), [None, Some(970), None]);
        let last = segment.applied.entries[1].at;
        let other = LogPosition { term: 9, ..last };
        assert!(segment.clone().skip_to(other).is_err());
        segment.skip_to(last).unwrap();
        assert_eq!(
            (segment.applied.after, segment.applied.entries.len()),
            (last, 1)
        );
    }
}
