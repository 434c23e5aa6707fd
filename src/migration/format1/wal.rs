//! A write-ahead log: a directory of segments.
//!
//! ```text
//! segment   header | link | record … | zeros, or the records of an earlier use of the file
//! header    magic "sisywal\n" | version u32 | checksum u32 of the rest | sequence u64 | epoch u64
//! record    length u32 | checksum u32 of the rest | epoch u64 | position u64 | durable position u64 | shard u32 | kind u8
//!           | three zeros | payload | zeros to a multiple of 8
//! link      a record of kind 0, whose payload is the end of the previous segment, u64
//! ```
//!
//! A position has the segment's sequence in its upper bits and the offset in the lower 34. The log ends before the first bad
//! record. That is a torn tail, unless a valid record behind it says that the log had been durable beyond it.

use bytes::Bytes;

use super::{
    error::{Result, damaged, unreadable},
    source::{VERSION, crc32c, read_whole},
};
use crate::env::Disk;

/// The directory of the log, on a node and in a store.
pub(super) const DIR: &str = "log";

const MAGIC: &[u8; 8] = b"sisywal\n";
const HEADER_BYTES: usize = 32;
const RECORD_HEAD_BYTES: usize = 40;
const ALIGNMENT: usize = 8;
const OFFSET_BITS: u32 = 34;

/// The damage of a log whose oldest segment was never written to.
const UNLINKED: &str = "its link is invalid, or the segment before it is missing";

/// A valid record.
pub(super) struct OldRecord {
    /// The sequence of its segment.
    pub segment: u64,
    /// Its offset in the segment.
    pub offset: u64,
    /// The shard that wrote it.
    pub shard: u32,
    /// The meaning of the payload.
    pub kind: u8,
    /// The content.
    pub payload: Bytes,
    /// The position for which it was written.
    position: u64,
    /// The position up to which the log was durable then.
    durable: u64,
    /// The offset of the next record.
    end: usize,
}

/// A segment in memory.
struct OldSegment {
    sequence: u64,
    epoch: u64,
    bytes: Bytes,
}

/// Returns the path of a segment.
pub(super) fn path(sequence: u64) -> String {
    format!("{DIR}/{sequence:016x}.wal")
}

/// Reads the records from segment `first` on; 0 stands for the oldest one.
pub(super) async fn read(disk: &dyn Disk, first: u64) -> Result<Vec<OldRecord>> {
    let mut segments = Vec::new();
    for sequence in sequences(disk, first).await? {
        segments.push(OldSegment::load(disk, sequence).await?);
    }
    if let Some([_, older]) = segments
        .windows(2)
        .find(|pair| pair[1].epoch < pair[0].epoch)
    {
        let what = "its epoch is older than that of the previous segment";
        return Err(damaged(&path(older.sequence), 24, what));
    }
    // The next segment is prepared in advance. If it is the oldest one, the log only seems to be empty.
    let oldest = &segments[0];
    if first == 0 && oldest.sequence > 1 && oldest.previous_end().is_none() {
        return Err(damaged(&path(oldest.sequence), 0, UNLINKED));
    }
    let mut records = Vec::new();
    for (rank, segment) in segments.iter().enumerate() {
        let later = &segments[rank + 1..];
        let end = later.first().and_then(OldSegment::previous_end);
        if let Some(bad) = segment.scan(end, &mut records) {
            segment.check_torn(bad, later)?;
            break;
        }
    }
    Ok(records)
}

/// Lists the segments from `first` on. Errors: there is none, or one is missing.
async fn sequences(disk: &dyn Disk, first: u64) -> Result<Vec<u64>> {
    let mut found = Vec::new();
    for name in disk.list(DIR).await.map_err(unreadable)? {
        let file = format!("{DIR}/{name}");
        let digits = name.strip_suffix(".wal");
        match digits.and_then(|digits| u64::from_str_radix(digits, 16).ok()) {
            Some(sequence) if path(sequence) == file => found.push(sequence),
            // A file that waits to be used again.
            _ if name.ends_with(".spare") => {}
            // It may be a renamed segment, without which the log would end too early.
            _ => return Err(damaged(&file, 0, "it is not a file of the log")),
        }
    }
    found.retain(|sequence| *sequence >= first);
    let Some(oldest) = found.first() else {
        return Err(damaged(DIR, 0, "its segments are missing"));
    };
    let expected = if first == 0 { *oldest } else { first }..=u64::MAX;
    match expected.zip(&found).find(|(wanted, is)| wanted != *is) {
        Some((missing, _)) => Err(damaged(&path(missing), 0, "it is missing")),
        None => Ok(found),
    }
}

impl OldSegment {
    /// Reads a segment. A valid link replaces a damaged header, whose contents it repeats.
    async fn load(disk: &dyn Disk, sequence: u64) -> Result<OldSegment> {
        let bytes = read_whole(disk, &path(sequence)).await?;
        let has_header = bytes.get(..HEADER_BYTES).is_some_and(|header| {
            header[..12] == [&MAGIC[..], &VERSION.to_le_bytes()].concat()
                && u32_at(header, 12) == Some(crc32c(&[&header[..12], &header[16..]]))
                && u64_at(header, 16) == Some(sequence)
        });
        let epoch = u64_at(&bytes, if has_header { 24 } else { HEADER_BYTES + 8 });
        let segment = OldSegment {
            sequence,
            epoch: epoch.unwrap_or_default(),
            bytes,
        };
        match has_header || segment.previous_end().is_some() {
            true => Ok(segment),
            false => Err(damaged(&path(sequence), 0, "the header")),
        }
    }

    /// Returns the end of the previous segment according to the link; `None` if there is no valid link.
    fn previous_end(&self) -> Option<u64> {
        let link = self.record_at(HEADER_BYTES)?;
        u64_at(&link.payload, 0).filter(|_| link.kind == 0)
    }

    /// Collects the records up to `end`. Returns the offset of the first bad one, if there is one before.
    fn scan(&self, end: Option<u64>, records: &mut Vec<OldRecord>) -> Option<usize> {
        let mut offset = HEADER_BYTES;
        while end != Some(offset as u64) {
            let Some(record) = self.record_at(offset) else {
                return Some(offset);
            };
            let is_link = offset == HEADER_BYTES;
            offset = record.end;
            records.extend((!is_link).then_some(record));
        }
        None
    }

    /// Checks that the bad record at this offset was never durable.
    fn check_torn(&self, bad: usize, later: &[OldSegment]) -> Result<()> {
        let was_durable = |position| {
            let proves = |segment: &OldSegment| segment.proves_durable(HEADER_BYTES, position);
            self.proves_durable(bad, position) || later.iter().any(proves)
        };
        // This segment may end here, and the link that says so may be the damaged record.
        let unlinked = later.first().filter(|next| next.previous_end().is_none());
        let (segment, offset) = match unlinked {
            Some(next) if was_durable(next.position(HEADER_BYTES)) => (next, HEADER_BYTES),
            _ if was_durable(self.position(bad)) => (self, bad),
            _ => return Ok(()),
        };
        let what = "a record that had been durable";
        Err(damaged(&path(segment.sequence), offset as u64, what))
    }

    /// Returns true if a record at or behind `from` says that the log had been durable beyond a position.
    ///
    /// The length of a bad record is unreliable, so every offset is tried. A record that belongs further on counts too,
    /// because a drive may misplace a block. One that belongs to an earlier place is left from an earlier use of the file.
    fn proves_durable(&self, from: usize, position: u64) -> bool {
        let offsets = (from..self.bytes.len()).step_by(ALIGNMENT);
        let mut records = offsets.filter_map(|offset| self.parse(offset));
        records.any(|record| record.durable > position)
    }

    /// Returns the record that was written for this offset; `None` if there is no valid one.
    fn record_at(&self, offset: usize) -> Option<OldRecord> {
        let record = self.parse(offset)?;
        (record.position == self.position(offset)).then_some(record)
    }

    /// Returns the valid record at an offset, which was written for this place or a later one.
    fn parse(&self, offset: usize) -> Option<OldRecord> {
        let rest = self.bytes.get(offset..)?;
        let position = u64_at(rest, 16)?;
        if position < self.position(offset) || u64_at(rest, 8)? != self.epoch {
            return None;
        }
        let payload_end = RECORD_HEAD_BYTES + u32_at(rest, 0)? as usize;
        let whole = rest.get(..payload_end.next_multiple_of(ALIGNMENT))?;
        if u32_at(whole, 4)? != crc32c(&[&whole[..4], &whole[8..]]) {
            return None;
        }
        Some(OldRecord {
            segment: self.sequence,
            offset: offset as u64,
            shard: u32_at(whole, 32)?,
            kind: whole[36],
            payload: self.bytes.slice_ref(&whole[RECORD_HEAD_BYTES..payload_end]),
            position,
            durable: u64_at(whole, 24)?,
            end: offset + whole.len(),
        })
    }

    fn position(&self, offset: usize) -> u64 {
        (self.sequence << OFFSET_BITS) | offset as u64
    }
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn u64_at(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}
