//! The segment that is being written, and the preallocation of its file.
//!
//! A sync of bytes in allocated blocks below the end of the file writes only these bytes. If the file grows,
//! the sync must also write the new length and the new blocks, and costs half as much again. So a batch that
//! is to be synced and exceeds the file adds many blocks at once, filled with zeros, for the following
//! batches. For large batches the zeros cost more than they save, since all is written twice. A recycled
//! file has its blocks already.
//!
//! A write to part of a page that is not in memory needs a read of the page first. So the first write into
//! a page fills it to its end.

use std::{io::ErrorKind, sync::Arc};

use super::record::{HEADER_BYTES, SegmentHeader};
use crate::env::{DiskError, DiskResult, File, PAGE_BYTES};

/// The largest preallocation beyond what a batch needs.
const GROWTH_BYTES_MAX: u64 = 1 << 20;

/// A batch preallocates only if the zeros have room for so many of its size.
const PREALLOCATED_BATCHES_MIN: u64 = 32;

/// Returns the step in which a file grows that is to have `segment_bytes`.
pub(super) fn growth(segment_bytes: u64) -> u64 {
    (segment_bytes / 8).clamp(PAGE_BYTES, GROWTH_BYTES_MAX)
}

/// The segment that is being written.
pub(super) struct ActiveSegment {
    pub file: Arc<dyn File>,
    pub header: SegmentHeader,
    /// The end of the valid part of the previous segment; 0 if there is none.
    pub previous_end: u64,
    /// The offset of the next write.
    pub end: u64,
    /// The end of the last page that a batch has reached, or of its part in the file.
    filled: u64,
    /// The offset up to which the file has blocks.
    allocated: u64,
    /// The step in which the file grows.
    growth: u64,
}

impl ActiveSegment {
    /// Creates a segment that contains its header only, in a file of this length.
    pub(super) fn new(
        file: Arc<dyn File>,
        header: SegmentHeader,
        previous_end: u64,
        length: u64,
        growth: u64,
    ) -> ActiveSegment {
        ActiveSegment {
            file,
            header,
            previous_end,
            end: HEADER_BYTES as u64,
            filled: HEADER_BYTES as u64,
            allocated: length,
            growth,
        }
    }

    /// Returns the position after the segment's last byte.
    pub(super) fn end_position(&self) -> u64 {
        self.header.sequence.position(self.end)
    }

    /// Writes a batch, and syncs if `to_sync`. The offset is counted here: there is no other writer, and
    /// asking the disk for the file's length costs as much as a small write.
    pub(super) async fn write(&mut self, batch: &mut Vec<u8>, to_sync: bool) -> DiskResult<()> {
        let length = batch.len();
        let end = self.pad(batch, to_sync);
        let mut result = self.write_once(batch, to_sync).await;
        batch.truncate(length);
        if self.lacks_room_for_zeros(&result, end, length) {
            result = self.write_once(batch, to_sync).await;
        }
        self.wrote(result, length, end)
    }

    async fn write_once(&self, batch: &mut Vec<u8>, to_sync: bool) -> DiskResult<()> {
        match to_sync {
            true => self.file.write_synced(self.end, batch).await,
            false => self.file.write_at(self.end, batch).await,
        }
    }

    /// Does the same as [`Self::write`] on the calling thread. `None` if the disk
    /// does not support it; then nothing was written.
    pub(super) fn write_now(
        &mut self,
        batch: &mut Vec<u8>,
        to_sync: bool,
    ) -> Option<DiskResult<()>> {
        let write = |batch: &[u8]| match to_sync {
            true => self.file.write_synced_now(self.end, batch),
            false => self.file.write_now(self.end, batch),
        };
        let length = batch.len();
        let end = self.pad(batch, to_sync);
        let mut result = write(batch);
        batch.truncate(length);
        if let Some(first) = &result
            && self.lacks_room_for_zeros(first, end, length)
        {
            result = write(batch);
        }
        Some(self.wrote(result?, length, end))
    }

    /// Adds the zeros that are to be written after a batch, and returns the offset of their end.
    fn pad(&self, batch: &mut Vec<u8>, to_sync: bool) -> u64 {
        let end = self.end + batch.len() as u64;
        let is_small = batch.len() as u64 * PREALLOCATED_BATCHES_MIN <= self.growth;
        let padded = match end {
            _ if end <= self.filled => end,
            _ if end <= self.allocated => end.next_multiple_of(PAGE_BYTES).min(self.allocated),
            _ if to_sync && is_small => end.next_multiple_of(self.growth),
            _ if to_sync => end.next_multiple_of(PAGE_BYTES),
            _ => end,
        };
        batch.resize((padded - self.end) as usize, 0);
        padded
    }

    /// Returns whether the batch failed with its zeros and may fit without them. In that case the following
    /// batches do not preallocate, up to where the zeros would have ended.
    fn lacks_room_for_zeros(&self, result: &DiskResult<()>, end: u64, length: usize) -> bool {
        // A sync is never repeated: the first one may have dropped earlier writes.
        let is_full =
            |error: &DiskError| error.kind == ErrorKind::StorageFull && error.op != "sync";
        end > self.end + length as u64 && result.as_ref().is_err_and(is_full)
    }

    fn wrote(&mut self, result: DiskResult<()>, length: usize, end: u64) -> DiskResult<()> {
        result?;
        self.end += length as u64;
        self.filled = self
            .filled
            .max(end.min(self.end.next_multiple_of(PAGE_BYTES)));
        self.allocated = self.allocated.max(end);
        Ok(())
    }
}
