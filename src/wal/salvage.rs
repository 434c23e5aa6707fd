//! Reading a corrupt log: the records before the damage and those after it.
//!
//! A record is valid only in its epoch and at its position, so every valid record after a damaged place was
//! written there, in this order. The missing bytes between two valid records are a *hole*. A hole is damage
//! if a valid record proves that the log had been durable beyond it; otherwise a crash has torn it.

use super::{
    LocatedRecord, Recovered, SegmentId, WalError,
    record::{ALIGNMENT, HEADER_BYTES, RECORDS_BEGIN},
    recovery::{LoadedSegment, LogListing, check_epochs, corrupt, list, load, remove, scan},
};
use crate::env::Disk;

/// The remaining records of a corrupt log. Reading it changes nothing.
pub struct Salvage {
    /// The records before the first damaged place, in the order in which they were appended.
    pub before: Vec<LocatedRecord>,
    /// The valid records after the last damaged place, in this order. No committed record is missing among or
    /// after them, except for the very last batch.
    pub after: Vec<LocatedRecord>,
    /// The first damaged place: a [`WalError::Corrupt`].
    pub damage: WalError,
    /// The segment of the first damaged place.
    pub segment: SegmentId,
    /// True if the log also ends before its recorded end.
    pub(super) is_shortened: bool,
    /// The position of the first damaged place. Up to there the log is durable and complete.
    pub(super) durable: u64,
    /// Every segment with the length of its valid part, ascending.
    pub(super) segments: Vec<(SegmentId, u64)>,
    /// The greatest epoch of all files.
    pub(super) epoch: u64,
}

/// The valid records and holes of all segments.
#[derive(Default)]
struct Survey {
    /// The valid records with their positions.
    records: Vec<(u64, LocatedRecord)>,
    holes: Vec<Hole>,
    /// The position up to which the log had been durable.
    durable: u64,
}

/// A range without the record that should be there.
struct Hole {
    position: u64,
    segment: SegmentId,
    error: WalError,
}

impl Salvage {
    /// Reads the log in `dir`, which could not be opened because it is corrupt. Errors: a whole segment is
    /// missing or cannot be read.
    pub async fn read(disk: &dyn Disk, dir: &str) -> Result<Salvage, WalError> {
        let segments = read_segments(disk, dir).await?;
        let mut survey = Survey::default();
        let mut ends = Vec::with_capacity(segments.len());
        for (rank, segment) in segments.iter().enumerate() {
            let end = survey.segment(segment, segments.get(rank + 1));
            ends.push((segment.header.sequence, end as u64));
        }
        let epochs = segments.iter().map(|segment| segment.header.epoch);
        let epoch = epochs.max().unwrap_or(0);
        let what = "the damage does not appear when the log is read again";
        let gone = || corrupt(dir, 0, what);
        let recorded = list(disk, dir, SegmentId(0))
            .await?
            .recorded_end(disk)
            .await?;
        let is_shortened = recorded.is_some_and(|end| end.check(dir, epoch, &ends).is_err());
        survey.split(ends, epoch, is_shortened).ok_or_else(gone)
    }

    /// Returns true if committed records are known to be missing behind those in [`Salvage::after`].
    #[doc(hidden)]
    pub fn is_shortened(&self) -> bool {
        self.is_shortened
    }
}

/// Returns all valid records of the log in `dir`, on both sides of every hole, and changes nothing. Errors: a
/// whole segment is missing or cannot be read.
pub async fn intact_records(disk: &dyn Disk, dir: &str) -> Result<Vec<LocatedRecord>, WalError> {
    let segments = read_segments(disk, dir).await?;
    let mut survey = Survey::default();
    for (rank, segment) in segments.iter().enumerate() {
        survey.segment(segment, segments.get(rank + 1));
    }
    let records = survey.records.into_iter();
    Ok(records.map(|(_, placed)| placed).collect())
}

/// Returns the committed records of the log in `dir`, which may be open, and changes nothing. Errors: it is corrupt.
pub async fn read_records(disk: &dyn Disk, dir: &str) -> Result<Recovered, WalError> {
    Ok(scan(&read_segments(disk, dir).await?)?.recovered)
}

async fn read_segments(disk: &dyn Disk, dir: &str) -> Result<Vec<LoadedSegment>, WalError> {
    let LogListing { segments: ids, .. } = list(disk, dir, SegmentId(0)).await?;
    let mut segments = Vec::with_capacity(ids.len());
    for id in ids {
        segments.push(load(disk, dir, id).await?);
    }
    check_epochs(&segments)?;
    Ok(segments)
}

/// Removes the segments before `first`, whatever they contain, each durably before the next. The content of
/// `first` is made durable before, as it was read, because it may not have been synced.
pub async fn remove_before(disk: &dyn Disk, dir: &str, first: SegmentId) -> Result<(), WalError> {
    let LoadedSegment { file, bytes, .. } = load(disk, dir, first).await?;
    file.write_at(0, &bytes).await?;
    file.sync().await?;
    disk.sync_dir(dir).await?;
    let LogListing { useless, .. } = list(disk, dir, first).await?;
    Ok(remove(disk, dir, useless).await?)
}

impl Survey {
    /// Collects the valid records of a segment and returns the end of the last one.
    fn segment(&mut self, segment: &LoadedSegment, next: Option<&LoadedSegment>) -> usize {
        let link = next.and_then(|next| next.link.ok());
        let end = link.map_or(segment.bytes.len(), |link| link.previous_end as usize);
        let (mut offset, mut valid_end, mut in_hole) = (HEADER_BYTES, HEADER_BYTES, false);
        while offset < end {
            match self.record(segment, offset) {
                Ok(length) => {
                    offset += length;
                    (valid_end, in_hole) = (offset, false);
                    continue;
                }
                Err(what) if !in_hole => self.hole(segment, offset, what),
                Err(_) => {}
            }
            // A record that belongs elsewhere still proves how far the log was durable.
            self.durable = segment.durable_at(offset).unwrap_or(0).max(self.durable);
            in_hole = true;
            // The length of an invalid record is not reliable.
            offset += ALIGNMENT;
            if offset >= segment.bytes.len() {
                break;
            }
        }
        valid_end
    }

    /// Collects the record at an offset and returns its length.
    fn record(&mut self, segment: &LoadedSegment, offset: usize) -> Result<usize, &'static str> {
        let parsed = segment.record_at(offset)?;
        if offset < RECORDS_BEGIN {
            segment.link?;
        } else {
            let placed = LocatedRecord {
                segment: segment.header.sequence,
                offset: offset as u64,
                record: parsed.record,
            };
            self.records.push((segment.position(offset), placed));
        }
        self.durable = self.durable.max(parsed.batch);
        Ok(parsed.length)
    }

    fn hole(&mut self, segment: &LoadedSegment, offset: usize, what: &'static str) {
        self.holes.push(Hole {
            position: segment.position(offset),
            segment: segment.header.sequence,
            error: corrupt(&segment.path, offset, what),
        });
    }

    /// Returns the records before the first damaged place and after the last one, or `None` without damage.
    fn split(
        self,
        segments: Vec<(SegmentId, u64)>,
        epoch: u64,
        is_shortened: bool,
    ) -> Option<Salvage> {
        let durable = self.durable;
        let holes = self.holes.into_iter();
        let mut damaged = holes.filter(|hole| hole.position < durable).peekable();
        let mut first = damaged.next()?;
        // Without the link of the next segment, the unused end of an intact one looks like a hole.
        let link = first.segment.next().position(HEADER_BYTES as u64);
        let is_between = |(position, _): &(u64, _)| (first.position..link).contains(position);
        if let Some(second) = damaged.peek().filter(|hole| hole.position == link)
            && !self.records.iter().any(is_between)
        {
            first.error = second.error.clone();
        }
        let last = damaged
            .next_back()
            .map_or(first.position, |last| last.position);
        let (mut before, mut after) = (Vec::new(), Vec::new());
        for (position, placed) in self.records {
            if position < first.position {
                before.push(placed);
            } else if position > last {
                after.push(placed);
            }
        }
        Some(Salvage {
            before,
            after,
            damage: first.error,
            segment: first.segment,
            is_shortened,
            durable: first.position,
            segments,
            epoch,
        })
    }
}
