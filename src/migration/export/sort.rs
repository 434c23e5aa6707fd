//! An external merge sort of the records of the bucket `key`.
//!
//! Records are sorted in *runs*. All runs but the last one go to a temporary file, so a small store needs none. The merge has
//! only the head of one record of each run in memory, and leaves buffering to the system's cache.
//!
//! ```text
//! run      record*
//! record   checksum u32 | revision u64 | operation u32 | deleted u8 | length u32 | value       little-endian
//! ```
//!
//! The checksum covers the rest of the record. The SHA-256 of a snapshot could not reveal damage to this file.

use std::{cmp::Reverse, collections::BinaryHeap, io::ErrorKind, ops::Range, sync::Arc};

use bytes::{Buf, BufMut, Bytes};

use super::scratch::ScratchFile;
use crate::{
    codec::{checksum, checksum_append},
    env::{DiskError, DiskResult, rare},
    node::SCRATCH_FILE,
    records::RecordKey,
};

/// The size of a run in bytes.
const RUN_BYTES: usize = 4 << 20;

/// The length of the head of a record, in bytes.
const HEAD_BYTES: usize = 21;

/// The length of the checksum in bytes.
const CHECKSUM_BYTES: usize = 4;

/// Records that arrive in any order.
pub(super) struct RecordSorter {
    file: ScratchFile,
    /// The runs in the file.
    runs: Vec<Range<u64>>,
    /// The records of the next run.
    pending: Vec<(RecordKey, Bytes)>,
    pending_bytes: usize,
}

/// Sorted runs, which can be merged any number of times.
pub(super) struct SortedRuns {
    file: ScratchFile,
    /// The last run, whose offsets continue those of the file.
    last: Bytes,
    runs: Vec<Range<u64>>,
}

/// All records of some runs, ascending.
pub(super) struct MergedRecords {
    runs: Arc<SortedRuns>,
    heads: BinaryHeap<Reverse<RunHead>>,
}

/// The next record of a run.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RunHead {
    key: RecordKey,
    /// The offset of the value.
    offset: u64,
    value_bytes: usize,
    /// The end of the run.
    end: u64,
    /// The checksum of the head, and the stored one of the whole record.
    checksums: [u32; 2],
}

impl RecordSorter {
    /// Creates a sorter that writes to an empty file.
    pub fn new(file: ScratchFile) -> RecordSorter {
        RecordSorter {
            file,
            runs: Vec::new(),
            pending: Vec::new(),
            pending_bytes: 0,
        }
    }

    /// Adds a record.
    pub async fn add(&mut self, key: RecordKey, value: Bytes) -> DiskResult<()> {
        self.pending_bytes += HEAD_BYTES + value.len();
        self.pending.push((key, value));
        if self.pending_bytes >= rare::bound("sorted run", RUN_BYTES, 512) {
            let (start, run) = (self.file.bytes, self.take_run());
            self.file.append(&run).await?;
            self.runs.push(start..self.file.bytes);
        }
        Ok(())
    }

    /// Completes the runs.
    pub fn finish(mut self) -> Arc<SortedRuns> {
        let last = Bytes::from(self.take_run());
        let RecordSorter { file, mut runs, .. } = self;
        runs.push(file.bytes..file.bytes + last.len() as u64);
        Arc::new(SortedRuns { file, last, runs })
    }

    /// Sorts and encodes the pending records.
    fn take_run(&mut self) -> Vec<u8> {
        self.pending.sort_unstable_by_key(|(key, _)| *key);
        let mut run = Vec::with_capacity(std::mem::take(&mut self.pending_bytes));
        for (key, value) in self.pending.drain(..) {
            let summed = run.len() + CHECKSUM_BYTES;
            run.put_u32_le(0);
            run.put_u64_le(key.revision);
            run.put_u32_le(key.operation);
            run.put_u8(key.is_deleted.into());
            run.put_u32_le(value.len() as u32);
            run.put_slice(&value);
            let sum = checksum(&run[summed..]).to_le_bytes();
            run[summed - CHECKSUM_BYTES..summed].copy_from_slice(&sum);
        }
        run
    }
}

impl SortedRuns {
    /// Reads exactly `length` bytes of a run.
    async fn read(&self, offset: u64, length: usize) -> DiskResult<Bytes> {
        let bytes = match offset.checked_sub(self.file.bytes) {
            Some(start) => self.last.slice(start as usize..start as usize + length),
            None => self.file.read_at(offset, length).await?,
        };
        (bytes.len() == length).then_some(bytes).ok_or_else(damaged)
    }
}

impl MergedRecords {
    /// Begins a merge.
    pub async fn begin(runs: Arc<SortedRuns>) -> DiskResult<MergedRecords> {
        let mut heads = BinaryHeap::new();
        for run in runs.runs.iter().filter(|run| !run.is_empty()) {
            let head = runs.read(run.start, HEAD_BYTES).await?;
            heads.push(Reverse(RunHead::decode(&head, run.clone())?));
        }
        Ok(MergedRecords { runs, heads })
    }

    /// Returns the next record, or `None` after the last one.
    pub async fn next(&mut self) -> DiskResult<Option<(RecordKey, Bytes)>> {
        let Some(Reverse(head)) = self.heads.pop() else {
            return Ok(None);
        };
        let rest = head.offset + head.value_bytes as u64..head.end;
        let next_bytes = if rest.is_empty() { 0 } else { HEAD_BYTES };
        let mut value = self
            .runs
            .read(head.offset, head.value_bytes + next_bytes)
            .await?;
        let next = value.split_off(head.value_bytes);
        let [begun, stored] = head.checksums;
        if checksum_append(begun, &value) != stored {
            return Err(damaged());
        }
        if !rest.is_empty() {
            self.heads.push(Reverse(RunHead::decode(&next, rest)?));
        }
        Ok(Some((head.key, value)))
    }
}

impl RunHead {
    /// Decodes the [`HEAD_BYTES`] at the beginning of the rest of a run.
    fn decode(mut bytes: &[u8], rest: Range<u64>) -> DiskResult<RunHead> {
        let stored = bytes.get_u32_le();
        let head = RunHead {
            checksums: [checksum(bytes), stored],
            key: RecordKey {
                revision: bytes.get_u64_le(),
                operation: bytes.get_u32_le(),
                is_deleted: bytes.get_u8() != 0,
            },
            value_bytes: bytes.get_u32_le() as usize,
            offset: rest.start + HEAD_BYTES as u64,
            end: rest.end,
        };
        let fits = head.offset + head.value_bytes as u64 <= head.end;
        fits.then_some(head).ok_or_else(damaged)
    }
}

fn damaged() -> DiskError {
    let reason = "it differs from what was written";
    DiskError::because("read", SCRATCH_FILE, ErrorKind::InvalidData, reason)
}
