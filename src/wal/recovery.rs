//! Recovery of a log: the longest valid prefix, or an error that names the corrupt place.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Record, SegmentId, WalError,
    durable_end::{self, DurableEnd},
    record::{
        ALIGNMENT, HEADER_BYTES, HeaderError, ParsedRecord, RECORDS_BEGIN, SegmentHeader,
        SegmentLink, read_record, read_record_from,
    },
    segment_pool::is_spare,
};
use crate::env::{Disk, DiskResult, File, rare, read_past_bad_sectors};

/// The content of a log when it was opened.
#[derive(Debug, Default)]
pub struct Recovered {
    /// All records, in the order in which they were appended.
    pub records: Vec<LocatedRecord>,
}

/// A record with its location.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocatedRecord {
    /// The segment; its `Display` is the file's name.
    pub segment: SegmentId,
    /// The offset of the record's first byte in the file.
    pub offset: u64,
    /// The record.
    pub record: Record,
}

/// A recovered log and its segments, as the writer needs them.
pub(super) struct RecoveredLog {
    pub recovered: Recovered,
    /// Every segment with the length of its valid part, ascending.
    pub segments: Vec<(SegmentId, u64)>,
    /// The greatest epoch of all files; if there are none, the one before the first.
    pub epoch: u64,
    /// The note that was recorded with the durable end; empty if there is none.
    pub note: Bytes,
}

/// A segment in memory.
pub(super) struct LoadedSegment {
    pub path: String,
    pub file: Arc<dyn File>,
    pub header: SegmentHeader,
    /// The link that the first batch begins with. In the last segment it may be torn or missing, like that
    /// batch.
    pub link: Result<SegmentLink, &'static str>,
    pub bytes: Bytes,
    /// The header in the file is damaged; its content is known from the link.
    pub lacks_header: bool,
}

/// The names in a log's directory.
#[derive(Default)]
pub(super) struct LogListing {
    /// Files to delete: spares, and segments before the requested ones; sorted.
    pub useless: Vec<String>,
    /// The segments, ascending and without gaps.
    pub segments: Vec<SegmentId>,
    /// The file with the durable end, if there is one.
    pub end_file: Option<String>,
}

/// The end of the valid records of a segment.
enum ScanEnd {
    /// All records are valid; the offset of their end.
    Complete(usize),
    /// The offset of the first invalid record, and the rule that it violates.
    Invalid(usize, &'static str),
}

/// Reads the segments in `dir` from `first` on. The returned records are durable, and everything else is
/// removed. Unless it `may_be_shortened`, the log must reach its recorded end.
pub(super) async fn recover(
    disk: &dyn Disk,
    dir: &str,
    first: SegmentId,
    may_be_shortened: bool,
) -> Result<RecoveredLog, WalError> {
    let listing = list(disk, dir, first).await?;
    let mut segments = Vec::with_capacity(listing.segments.len());
    for id in &listing.segments {
        segments.push(load(disk, dir, *id).await?);
    }
    check_epochs(&segments)?;
    let newest = segments.iter().map(|segment| segment.header.epoch).max();
    let ScanResult {
        recovered,
        ends,
        durable,
    } = scan(&segments)?;
    let ids = segments.iter().map(|segment| segment.header.sequence);
    let valid = Vec::from_iter(ids.zip(ends.iter().copied()));
    let epoch = newest.unwrap_or_else(|| disk.first_epoch() - 1);
    let recorded = listing.recorded_end(disk).await?;
    if let Some(end) = recorded.as_ref().filter(|_| !may_be_shortened) {
        end.check(dir, epoch, &valid)?;
    }
    rewrite_headers(&segments).await?;
    make_durable(&segments, &ends, durable).await?;
    // The name of a segment must be durable before that of a later one can remain.
    disk.sync_dir(dir).await?;
    let behind = segments.split_off(ends.len());
    // The newest first, so that the remaining segments stay consecutive.
    let behind = behind.into_iter().rev().map(|segment| segment.path);
    let useless: Vec<String> = listing.useless.into_iter().chain(behind).collect();
    remove(disk, dir, useless).await?;
    if let (Some(last), Some(end)) = (segments.last(), ends.last()) {
        last.release_preallocated(*end).await?;
    }
    Ok(RecoveredLog {
        recovered,
        segments: valid,
        epoch,
        note: recorded
            .filter(|end| end.is_of(epoch))
            .map(|end| end.note)
            .unwrap_or_default(),
    })
}

impl LogListing {
    /// Returns the recorded end of the log, if there is one.
    pub async fn recorded_end(&self, disk: &dyn Disk) -> DiskResult<Option<DurableEnd>> {
        match &self.end_file {
            Some(path) => DurableEnd::read(disk, path).await,
            None => Ok(None),
        }
    }
}

/// The records of all segments.
pub(super) struct ScanResult {
    pub recovered: Recovered,
    /// The end of the valid part of each segment; none for those after the end of the log.
    ends: Vec<u64>,
    /// The position up to which the log is known to be durable.
    durable: u64,
}

pub(super) fn scan(segments: &[LoadedSegment]) -> Result<ScanResult, WalError> {
    let (mut recovered, mut durable) = (Recovered::default(), 0);
    let mut ends = Vec::with_capacity(segments.len());
    for (rank, segment) in segments.iter().enumerate() {
        let later = &segments[rank + 1..];
        match segment.scan(later.first(), &mut recovered.records, &mut durable) {
            ScanEnd::Complete(end) => ends.push(end as u64),
            ScanEnd::Invalid(offset, what) => {
                segment.check_torn(offset, what, later)?;
                // A segment without a link is empty. The first one is kept, as callers may refer to it.
                if offset > HEADER_BYTES || rank == 0 {
                    ends.push(offset as u64);
                }
                break;
            }
        }
    }
    Ok(ScanResult {
        recovered,
        ends,
        durable,
    })
}

/// Writes damaged headers again.
async fn rewrite_headers(segments: &[LoadedSegment]) -> DiskResult<()> {
    for segment in segments.iter().filter(|segment| segment.lacks_header) {
        tracing::warn!(
            "the header of {} is damaged and will be rewritten",
            segment.path
        );
        segment.file.write_at(0, &segment.header.encode()).await?;
        segment.file.sync().await?;
    }
    Ok(())
}

/// Makes records durable whose process ended before its sync, or whose sync failed. After a failed sync the
/// page cache treats the data as clean, and another sync would not write it. So it is written again.
async fn make_durable(
    segments: &[LoadedSegment],
    ends: &[u64],
    durable: u64,
) -> Result<(), WalError> {
    for (segment, end) in segments.iter().zip(ends) {
        if durable < segment.position(*end as usize) {
            let from = durable.saturating_sub(segment.position(0));
            let bytes = &segment.bytes[from as usize..*end as usize];
            segment.file.write_at(from, bytes).await?;
            segment.file.sync().await?;
        }
    }
    Ok(())
}

/// Lists the directory. Segments before `first` are not needed.
pub(super) async fn list(
    disk: &dyn Disk,
    dir: &str,
    first: SegmentId,
) -> Result<LogListing, WalError> {
    let mut listing = LogListing::default();
    for name in disk.list(dir).await? {
        let path = format!("{dir}/{name}");
        match SegmentId::from_name(&name) {
            Some(id) if id >= first => listing.segments.push(id),
            Some(_) => listing.useless.push(path),
            None if name == durable_end::LEADING_NAME => listing.end_file = Some(path),
            // Beside the leading name, which is listed first, it is a spare.
            None if name == durable_end::trailing_name() && listing.end_file.is_none() => {
                listing.end_file = Some(path);
            }
            None if is_spare(&name) => listing.useless.push(path),
            None => return Err(WalError::Foreign { file: path }),
        }
    }
    check_complete(dir, first, &listing.segments)?;
    Ok(listing)
}

/// Returns true if a log gives this name to a file.
pub fn is_own_name(name: &str) -> bool {
    SegmentId::from_name(name).is_some() || is_spare(name) || name == durable_end::LEADING_NAME
}

/// Checks that the segments are consecutive from `first` on.
fn check_complete(dir: &str, first: SegmentId, segments: &[SegmentId]) -> Result<(), WalError> {
    let missing = |id: SegmentId| corrupt(&format!("{dir}/{id}"), 0, "the segment is missing");
    let mut expected = match first {
        SegmentId(0) => segments.first().copied(),
        first => Some(first),
    };
    if let (Some(first), true) = (expected, segments.is_empty()) {
        return Err(missing(first));
    }
    for id in segments {
        if let Some(expected) = expected.filter(|expected| expected != id) {
            return Err(missing(expected));
        }
        expected = Some(id.next());
    }
    Ok(())
}

/// Reads one segment. It has a header, since a segment gets its name after that. A damaged header is
/// reconstructed from the file's name and the link, if there is one.
pub(super) async fn load(
    disk: &dyn Disk,
    dir: &str,
    id: SegmentId,
) -> Result<LoadedSegment, WalError> {
    let path = format!("{dir}/{id}");
    let file = disk.open(&path).await?;
    let length = file.length().await?;
    let bytes = read_past_bad_sectors(file.as_ref(), 0, length as usize).await?;
    let decoded = SegmentHeader::decode(&bytes);
    let header = match decoded {
        Ok(header) if header.sequence == id => header,
        Ok(_) => {
            return Err(corrupt(
                &path,
                16,
                "the header's sequence differs from the file's name",
            ));
        }
        Err(HeaderError::Version(found)) => return Err(WalError::Version { file: path, found }),
        Err(HeaderError::Damaged(what)) => {
            SegmentHeader::from_link(id, &bytes).ok_or_else(|| corrupt(&path, 0, what))?
        }
    };
    Ok(LoadedSegment {
        path,
        file,
        header,
        link: header.link(&bytes),
        bytes,
        lacks_header: decoded.is_err(),
    })
}

/// Checks that epochs never decrease.
pub(super) fn check_epochs(segments: &[LoadedSegment]) -> Result<(), WalError> {
    for pair in segments.windows(2) {
        if pair[1].header.epoch < pair[0].header.epoch {
            let what = "the epoch is older than the previous segment's";
            return Err(corrupt(&pair[1].path, 24, what));
        }
    }
    Ok(())
}

/// Removes files in this order, each durably before the next, so that a power failure cannot leave a gap
/// between the remaining segments.
pub(super) async fn remove(
    disk: &dyn Disk,
    dir: &str,
    paths: impl IntoIterator<Item = String>,
) -> DiskResult<()> {
    for path in paths {
        disk.remove(&path).await?;
        disk.sync_dir(dir).await?;
    }
    Ok(())
}

impl LoadedSegment {
    /// Collects the valid records, and the position up to which they prove that the log is durable. If the
    /// next segment has a link, it determines where the records must end.
    fn scan(
        &self,
        next: Option<&LoadedSegment>,
        into: &mut Vec<LocatedRecord>,
        durable: &mut u64,
    ) -> ScanEnd {
        let link = next.and_then(|next| next.link.ok());
        let promised = link.map(|link| link.previous_end as usize);
        let mut offset = HEADER_BYTES;
        while promised != Some(offset) {
            let parsed = match (self.link, self.record_at(offset)) {
                (Err(what), _) | (_, Err(what)) => return ScanEnd::Invalid(offset, what),
                (Ok(_), Ok(parsed)) => parsed,
            };
            if offset >= RECORDS_BEGIN {
                into.push(LocatedRecord {
                    segment: self.header.sequence,
                    offset: offset as u64,
                    record: parsed.record,
                });
            }
            offset += parsed.length;
            *durable = parsed.batch.max(*durable);
        }
        ScanEnd::Complete(offset)
    }

    /// Checks that the invalid record at an offset had never been durable. Errors: the log is corrupt.
    fn check_torn(
        &self,
        bad: usize,
        what: &'static str,
        later: &[LoadedSegment],
    ) -> Result<(), WalError> {
        let was_durable = |position| {
            let later = later.iter();
            let mut later =
                later.map(|segment| segment.proves_durable_beyond(HEADER_BYTES, position));
            self.proves_durable_beyond(bad, position) || later.any(|is_proof| is_proof)
        };
        if !was_durable(self.position(bad)) {
            if bad < self.bytes.len() && self.bytes[bad..].iter().any(|byte| *byte != 0) {
                rare::probe("a log had a torn tail");
            }
            return Ok(());
        }
        // This segment may simply end here, and the invalid record may be the link that would record it.
        if let Some(next) = later.first()
            && let Err(what) = next.link
            && was_durable(next.position(HEADER_BYTES))
        {
            return Err(corrupt(&next.path, HEADER_BYTES, what));
        }
        Err(corrupt(&self.path, bad, what))
    }

    /// Returns whether a valid record at or after `from` proves that the log had been durable beyond a
    /// position. Every possible start of a record is tried, since the length of an invalid one is not
    /// reliable.
    fn proves_durable_beyond(&self, from: usize, position: u64) -> bool {
        let mut places = (from..self.bytes.len()).step_by(ALIGNMENT);
        places.any(|offset| {
            self.durable_at(offset)
                .is_some_and(|durable| durable > position)
        })
    }

    /// Returns the position up to which the log was durable, according to a valid record at an offset. The
    /// record may belong there or further on, because a drive may write a block to the wrong place. A file's
    /// previous content always belongs to an earlier position.
    pub(super) fn durable_at(&self, offset: usize) -> Option<u64> {
        let (epoch, position) = (self.header.epoch, self.position(offset));
        let parsed = read_record_from(&self.bytes, offset, epoch, position).ok()?;
        Some(parsed.batch)
    }

    pub(super) fn record_at(&self, offset: usize) -> Result<ParsedRecord, &'static str> {
        let position = self.position(offset);
        read_record(&self.bytes, offset, self.header.epoch, position)
    }

    /// Returns the position of a byte of this segment.
    pub(super) fn position(&self, offset: usize) -> u64 {
        self.header.sequence.position(offset as u64)
    }

    /// Releases the preallocated space after the end of the log. Nothing depends on it.
    async fn release_preallocated(&self, end: u64) -> DiskResult<()> {
        match self.bytes.len() as u64 > end {
            true => self.file.truncate(end).await,
            false => Ok(()),
        }
    }
}

pub(super) fn corrupt(file: &str, offset: usize, what: &'static str) -> WalError {
    WalError::Corrupt {
        file: file.to_owned(),
        offset: offset as u64,
        what,
    }
}
