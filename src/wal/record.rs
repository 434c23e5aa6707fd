//! The binary format of a segment. All numbers are little-endian; all parts begin at a multiple of 8.
//!
//! ```text
//! segment: header, link, records without gaps, then old content or zeros
//!
//! header (32 bytes)                              record (40 bytes, payload, padding)
//!  0  magic         8 bytes "sisywal\n"           0  length    u32  of the payload in bytes
//!  8  version       u32                           4  checksum  u32  CRC-32 of all but itself
//! 12  checksum      u32  CRC-32 of all but itself  8  epoch     u64  as in the header
//! 16  sequence      u64  as in the file's name    16  position  u64  of its own first byte
//! 24  epoch         u64  counts openings          24  batch     u64  the log was durable up to
//!                                                                    this position when the
//! link: the record after the header,                                 record was written
//!       of kind 0 and shard 0                     32  shard     u32
//! 40  previous end  u64  length of the valid      36  kind      u8
//!                        part of the segment      37  zeros     3 bytes
//!                        before; 0 if none        40  payload, then zeros to a multiple of 8
//! ```
//!
//! The header's first 16 bytes, and the range of its checksum, are the same in all versions from 2 on. So
//! another version can be distinguished from a damaged header. Version 1 had another checksum.
//!
//! A position is an offset in the whole log: the segment's sequence in the upper bits, the offset in its file
//! in the lower 34. So the header is known, and can be durable, long before the segment is needed. Everything
//! else about the segment is in the link, which is written with the first batch. No two records of the same
//! epoch have the same position, whichever files they are in, so old content of a recycled file is never
//! taken for current records.

use std::fmt;

use bytes::Bytes;

use crate::{codec, env::PAGE_BYTES, types::ShardId};

#[cfg(test)]
mod tests;

/// The format version that is written, and the only one that is read.
pub(super) const VERSION: u32 = 2;
/// The version whose checksums were CRC-32C. Its headers are recognised without their checksum.
const VERSION_CRC32C: u32 = 1;
/// The length of a segment's header.
pub(super) const HEADER_BYTES: usize = 32;
/// The offset of the first record after the header and the link.
pub(super) const RECORDS_BEGIN: usize = HEADER_BYTES + RECORD_HEAD_BYTES + 8;
/// The offset of the checksum in a record.
pub(super) const CHECKSUM_AT: usize = 4;
/// The largest length of a segment. The positions of the next one begin there.
pub(super) const SEGMENT_BYTES_MAX: u64 = 1 << OFFSET_BITS;
/// The largest payload of a record. It is far above any command and far below what would overflow a length.
pub const PAYLOAD_BYTES_MAX: usize = 256 << 20;

/// The greatest epoch. There is always a next one.
const EPOCH_MAX: u64 = u64::MAX >> 1;
/// The number of lower bits of a position, which contain the offset.
const OFFSET_BITS: u32 = 34;
/// The last sequence. At 100 MB per second, segments of 64 MiB last for twenty years.
pub(super) const SEQUENCE_MAX: u64 = (1 << (u64::BITS - OFFSET_BITS)) - 2;
const MAGIC: [u8; 8] = *b"sisywal\n";
const RECORD_HEAD_BYTES: usize = 40;
/// The alignment of records.
pub(super) const ALIGNMENT: usize = 8;

/// The number of a segment, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentId(pub u64);

/// A record of the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The kind of the payload, chosen by the writer.
    pub kind: u8,
    /// The shard that the record belongs to.
    pub shard: ShardId,
    /// The payload: a slice of the segment that it was read from.
    pub payload: Bytes,
}

/// The header of a segment, which is known before anything is written into it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentHeader {
    /// The segment's number, as in the file's name.
    pub sequence: SegmentId,
    /// The number of the opening that created the segment.
    pub epoch: u64,
}

/// The first record of a segment, which describes the log before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentLink {
    /// The end of the valid part of the previous segment, as an offset in its file; 0 if there is none.
    pub previous_end: u64,
    /// The position up to which the log was durable when the link was written.
    pub durable: u64,
}

/// The reason why a header cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeaderError {
    /// It is intact, but of another version.
    Version(u32),
    /// It is torn or damaged.
    Damaged(&'static str),
}

/// The location of a record in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordStamp {
    pub epoch: u64,
    /// The position of the record's first byte.
    pub position: u64,
    /// The position up to which the log is durable.
    pub batch: u64,
}

/// A valid record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ParsedRecord {
    pub record: Record,
    pub batch: u64,
    /// The length of the whole record, padding included.
    pub length: usize,
}

impl fmt::Display for SegmentId {
    /// Formats the name of the segment's file.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}.wal", self.0)
    }
}

impl SegmentId {
    /// Returns the segment of a position, and the offset in its file.
    pub(super) fn locate(position: u64) -> (SegmentId, u64) {
        (
            SegmentId(position >> OFFSET_BITS),
            position % SEGMENT_BYTES_MAX,
        )
    }

    /// Returns the segment whose file has this name, or `None` if it is not a segment's name.
    pub(super) fn from_name(name: &str) -> Option<SegmentId> {
        let digits = name.strip_suffix(".wal")?;
        let id = SegmentId(u64::from_str_radix(digits, 16).ok()?);
        // Only the spelling that `Display` produces is valid.
        ((1..=SEQUENCE_MAX).contains(&id.0) && id.to_string() == name).then_some(id)
    }

    /// Returns the next segment. Panics if there is none, which takes decades.
    pub(super) fn next(self) -> SegmentId {
        assert!(self.0 < SEQUENCE_MAX, "there is no next segment");
        SegmentId(self.0 + 1)
    }

    /// Returns the position of an offset in this segment's file.
    pub(super) fn position(self, offset: u64) -> u64 {
        (self.0 << OFFSET_BITS) + offset
    }
}

impl SegmentHeader {
    pub(super) fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut out = [0; HEADER_BYTES];
        out[..8].copy_from_slice(&MAGIC);
        out[8..12].copy_from_slice(&VERSION.to_le_bytes());
        out[16..24].copy_from_slice(&self.sequence.0.to_le_bytes());
        out[24..].copy_from_slice(&self.epoch.to_le_bytes());
        let checksum = checksum(&out[..12], &out[16..]);
        out[12..16].copy_from_slice(&checksum.to_le_bytes());
        out
    }

    /// Decodes the header at the start of `segment`.
    pub(super) fn decode(segment: &[u8]) -> Result<SegmentHeader, HeaderError> {
        let head = segment
            .first_chunk::<HEADER_BYTES>()
            .ok_or(HeaderError::Damaged("the header is incomplete"))?;
        if head[..8] != MAGIC {
            return Err(HeaderError::Damaged("the header has the wrong magic"));
        }
        if u32_at(head, 8) == Some(VERSION_CRC32C) {
            return Err(HeaderError::Version(VERSION_CRC32C));
        }
        // The checksum comes before the version: a flipped bit in the version is damage, not another version.
        if u32_at(head, 12) != Some(checksum(&head[..12], &head[16..])) {
            return Err(HeaderError::Damaged("the header's checksum does not match"));
        }
        match u32_at(head, 8) {
            Some(VERSION) => {}
            other => return Err(HeaderError::Version(other.unwrap_or(0))),
        }
        let number = |at, max| {
            let number = u64_at(head, at).filter(|number| *number <= max);
            number.ok_or(HeaderError::Damaged("the header has invalid numbers"))
        };
        Ok(SegmentHeader {
            sequence: SegmentId(number(16, SEQUENCE_MAX)?),
            epoch: number(24, EPOCH_MAX)?,
        })
    }

    /// Reconstructs the damaged header of the segment `sequence` from the link after it. The link's position
    /// proves that it belongs to this segment, and so does its epoch.
    pub(super) fn from_link(sequence: SegmentId, segment: &Bytes) -> Option<SegmentHeader> {
        let epoch = u64_at(segment, HEADER_BYTES + 8).filter(|epoch| *epoch <= EPOCH_MAX)?;
        let header = SegmentHeader { sequence, epoch };
        header.link(segment).is_ok().then_some(header)
    }

    /// Decodes the link after this header.
    pub(super) fn link(&self, segment: &Bytes) -> Result<SegmentLink, &'static str> {
        let position = self.sequence.position(HEADER_BYTES as u64);
        let parsed = read_record(segment, HEADER_BYTES, self.epoch, position)?;
        let payload = &parsed.record.payload;
        match (parsed.record.kind, u64_at(payload, 0)) {
            (0, Some(previous_end)) if payload.len() == 8 => Ok(SegmentLink {
                previous_end,
                durable: parsed.batch,
            }),
            _ => Err("the link to the previous segment is invalid"),
        }
    }
}

/// Appends the link of a segment. `stamp` describes its first byte.
pub(super) fn put_link(out: &mut Vec<u8>, stamp: RecordStamp, previous_end: u64) {
    put_record(out, stamp, 0, ShardId(0), &[&previous_end.to_le_bytes()]);
}

/// Appends a record whose payload is the concatenation of `parts`. Panics if it exceeds
/// [`PAYLOAD_BYTES_MAX`].
pub(super) fn put_record(
    out: &mut Vec<u8>,
    stamp: RecordStamp,
    kind: u8,
    shard: ShardId,
    parts: &[&[u8]],
) {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    assert!(length <= PAYLOAD_BYTES_MAX, "a record of {length} bytes");
    // Without room for the zeros behind a large batch, adding them would copy it.
    out.reserve(RECORD_HEAD_BYTES + length + PAGE_BYTES as usize);
    let start = out.len();
    out.extend_from_slice(&(length as u32).to_le_bytes());
    out.extend_from_slice(&[0; 4]);
    for number in [stamp.epoch, stamp.position, stamp.batch] {
        out.extend_from_slice(&number.to_le_bytes());
    }
    out.extend_from_slice(&shard.0.to_le_bytes());
    out.extend_from_slice(&[kind, 0, 0, 0]);
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out.resize(start + record_bytes(length), 0);
    let record = &mut out[start..];
    let checksum = checksum(&record[..4], &record[8..]);
    record[4..8].copy_from_slice(&checksum.to_le_bytes());
}

/// Decodes the record at `offset` of a segment, which must have this epoch and position. Errors: the violated
/// rule.
pub(super) fn read_record(
    segment: &Bytes,
    offset: usize,
    epoch: u64,
    position: u64,
) -> Result<ParsedRecord, &'static str> {
    match segment.get(offset..).and_then(|rest| u64_at(rest, 16)) {
        Some(found) if found != position => Err("the record has the wrong position"),
        _ => read_record_from(segment, offset, epoch, position),
    }
}

/// Decodes the record at `offset` of a segment, which must have this epoch, and this position or a later one:
/// a drive may write a block to the wrong place.
pub(super) fn read_record_from(
    segment: &Bytes,
    offset: usize,
    epoch: u64,
    position: u64,
) -> Result<ParsedRecord, &'static str> {
    let rest = segment.get(offset..).unwrap_or_default();
    let head = rest
        .first_chunk::<RECORD_HEAD_BYTES>()
        .ok_or("the record's head is incomplete")?;
    // The cheap comparisons come first. The search for later records tries every offset, and a recycled file
    // is full of intact old records.
    if u64_at(head, 16).is_none_or(|found| found < position) {
        return Err("the record has the wrong position");
    }
    if u64_at(head, 8) != Some(epoch) {
        return Err("the record has the wrong epoch");
    }
    let payload_bytes = u32_at(head, 0).map_or(usize::MAX, |length| length as usize);
    if payload_bytes > PAYLOAD_BYTES_MAX {
        return Err("the record's length is invalid");
    }
    let length = record_bytes(payload_bytes);
    let whole = rest.get(..length).ok_or("the record is incomplete")?;
    if u32_at(head, 4) != Some(checksum(&whole[..4], &whole[8..])) {
        return Err("the record's checksum does not match");
    }
    let payload = offset + RECORD_HEAD_BYTES;
    Ok(ParsedRecord {
        record: Record {
            kind: head[36],
            shard: ShardId(u32_at(head, 32).ok_or("the record's head is incomplete")?),
            payload: segment.slice(payload..payload + payload_bytes),
        },
        batch: u64_at(head, 24).ok_or("the record's head is incomplete")?,
        length,
    })
}

/// Returns the length of a record with a payload of this length.
fn record_bytes(payload: usize) -> usize {
    (RECORD_HEAD_BYTES + payload).next_multiple_of(ALIGNMENT)
}

/// Returns the checksum of the bytes before and after the checksum itself.
fn checksum(before: &[u8], behind: &[u8]) -> u32 {
    codec::checksum_append(codec::checksum(before), behind)
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    let chunk = bytes.get(at..)?.first_chunk()?;
    Some(u32::from_le_bytes(*chunk))
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    let chunk = bytes.get(at..)?.first_chunk()?;
    Some(u64::from_le_bytes(*chunk))
}
