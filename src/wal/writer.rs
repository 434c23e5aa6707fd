//! The writer of a log.

use std::{collections::VecDeque, io::ErrorKind, sync::Arc};

use super::{
    Recovered, Salvage, SegmentId, WalError,
    durable_end::DurableEndFile,
    record::{CHECKSUM_AT, HEADER_BYTES, RecordStamp, SEGMENT_BYTES_MAX, put_link, put_record},
    recovery::{RecoveredLog, recover},
    segment::ActiveSegment,
    segment_pool::{RetiredFiles, SegmentPool, SegmentPreparer, SegmentRemover, create_log_dir},
};
use crate::{
    env::{Disk, DiskError, DiskResult, rare},
    types::ShardId,
};

/// The largest buffer that is kept after a batch.
const BUFFER_KEPT_BYTES_MAX: usize = 4 << 20;

/// The next segment is prepared when the current one has reached this fraction of its length. By then a file
/// may be available for reuse, and there is enough time left.
pub(super) const READY_AT: u64 = 4;

/// An open log with one writer, which appends in batches; see the [module](super).
pub struct Wal {
    pool: SegmentPool,
    dir: String,
    /// The length at which a segment should be closed.
    segment_bytes: u64,
    /// The task that prepares the segment after the current one.
    next: SegmentPreparer,
    /// The segments before the current one with the length of their valid parts.
    closed: VecDeque<(SegmentId, u64)>,
    pub(super) current: ActiveSegment,
    /// The position up to which the log is written.
    written: u64,
    /// The position up to which the log is durable.
    pub(super) durable: u64,
    /// The number of bytes written since the log was opened.
    written_bytes: u64,
    /// The records of the next batch.
    buffer: Vec<u8>,
    health: WriterHealth,
    pub(super) end_file: DurableEndFile,
}

/// The state of the writer after its last disk operation.
enum WriterHealth {
    Good,
    /// An operation is in progress. A call that finds this state knows that the previous future was dropped
    /// before its end.
    Writing,
    Failed(DiskError),
}

impl Wal {
    /// Opens the log in `dir`, creates it if needed, and begins a new segment. Also returns all records of
    /// the log, which are durable. [`Self::should_rotate`] uses `segment_bytes`.
    pub async fn open(
        disk: Arc<dyn Disk>,
        dir: &str,
        segment_bytes: usize,
    ) -> Result<(Wal, Recovered), WalError> {
        Wal::open_from(
            disk,
            dir,
            segment_bytes,
            SegmentId(0),
            RetiredFiles::Recycle,
        )
        .await
    }

    /// Does the same as [`Self::open`] from the segment `first` on, which must exist. Earlier segments are
    /// removed unread, whatever their state. The segment 0, which never exists, stands for all segments.
    pub async fn open_from(
        disk: Arc<dyn Disk>,
        dir: &str,
        segment_bytes: usize,
        first: SegmentId,
        retired: RetiredFiles,
    ) -> Result<(Wal, Recovered), WalError> {
        create_log_dir(disk.as_ref(), dir).await?;
        let log = recover(disk.as_ref(), dir, first, false).await?;
        Wal::continuing(disk, dir, segment_bytes, retired, log).await
    }

    /// Does the same as [`Self::open`] with a log that ends before its recorded end.
    #[doc(hidden)]
    pub async fn open_shortened(
        disk: Arc<dyn Disk>,
        dir: &str,
        segment_bytes: usize,
    ) -> Result<(Wal, Recovered), WalError> {
        let log = recover(disk.as_ref(), dir, SegmentId(0), true).await?;
        Wal::continuing(disk, dir, segment_bytes, RetiredFiles::Recycle, log).await
    }

    /// Begins a new segment after a recovered log.
    async fn continuing(
        disk: Arc<dyn Disk>,
        dir: &str,
        segment_bytes: usize,
        retired: RetiredFiles,
        log: RecoveredLog,
    ) -> Result<(Wal, Recovered), WalError> {
        let RecoveredLog {
            recovered,
            segments,
            epoch,
            note,
        } = log;
        let pool = SegmentPool::new(disk, dir, segment_bytes, epoch + 1, &segments, retired);
        let mut wal = Wal::create_after(pool, dir, segment_bytes, segments).await?;
        wal.end_file.found_note = note;
        // This commit records that the recovered part is durable.
        wal.begin_segment();
        wal.commit().await?;
        Ok((wal, recovered))
    }

    /// Begins a new segment after a corrupt log, which remains as it is until its segments are removed. No
    /// record claims durability beyond the damage before the first commit. So after an earlier crash no more
    /// of the log counts as damaged than now.
    pub async fn open_after(
        disk: Arc<dyn Disk>,
        dir: &str,
        segment_bytes: usize,
        salvage: &Salvage,
    ) -> Result<Wal, WalError> {
        disk.sync_dir(dir).await?;
        let epoch = salvage.epoch + 1;
        let segments = salvage.segments.clone();
        let retired = RetiredFiles::Recycle;
        let pool = SegmentPool::new(disk, dir, segment_bytes, epoch, &segments, retired);
        let mut wal = Wal::create_after(pool, dir, segment_bytes, segments).await?;
        wal.durable = salvage.durable;
        Ok(wal)
    }

    /// Creates the writer of a log with these segments, which are durable, and a new one.
    async fn create_after(
        pool: SegmentPool,
        dir: &str,
        segment_bytes: usize,
        segments: Vec<(SegmentId, u64)>,
    ) -> Result<Wal, WalError> {
        let (last, end) = segments.last().copied().unwrap_or((SegmentId(0), 0));
        let current = pool.make(last.next()).await?.begin(end);
        Ok(Wal {
            next: SegmentPreparer::start(pool.clone()),
            end_file: pool.end_file(),
            pool,
            dir: dir.to_owned(),
            segment_bytes: (segment_bytes as u64).min(SEGMENT_BYTES_MAX / 2),
            closed: segments.into(),
            current,
            written: last.position(end),
            durable: last.position(end),
            written_bytes: 0,
            buffer: Vec::new(),
            health: WriterHealth::Good,
        })
    }

    /// Adds a record to the next batch. Its payload is the concatenation of `parts`. Panics if it exceeds
    /// [`PAYLOAD_BYTES_MAX`](super::PAYLOAD_BYTES_MAX).
    pub fn append(&mut self, kind: u8, shard: ShardId, parts: &[&[u8]]) {
        self.begin_segment();
        let stamp = self.stamp();
        put_record(&mut self.buffer, stamp, kind, shard, parts);
    }

    /// Adds the link if the current segment is empty.
    fn begin_segment(&mut self) {
        if self.current.end == HEADER_BYTES as u64 && self.buffer.is_empty() {
            let stamp = self.stamp();
            put_link(&mut self.buffer, stamp, self.current.previous_end);
        }
    }

    /// Returns the stamp of the next record.
    fn stamp(&self) -> RecordStamp {
        let offset = self.current.end + self.buffer.len() as u64;
        assert!(offset < SEGMENT_BYTES_MAX, "a segment of {offset} bytes");
        RecordStamp {
            epoch: self.current.header.epoch,
            position: self.segment().position(offset),
            batch: self.durable,
        }
    }

    /// Makes everything that was appended durable, with one write and one sync (and another sync for each
    /// older segment that was written without one). After an error, or if the future is dropped before its
    /// end, every later call fails.
    pub async fn commit(&mut self) -> Result<(), WalError> {
        self.begin()?;
        let result = self.write_and_sync().await;
        self.end(result)
    }

    /// Does the same as [`Self::commit`] with two syncs, so that a crash leaves all appended records or none. The first one is
    /// invalid until the others are durable. Panics if there is none.
    #[doc(hidden)]
    pub async fn commit_atomically(&mut self) -> Result<(), WalError> {
        self.begin()?;
        let offset = self.current.end + CHECKSUM_AT as u64;
        let right = [self.buffer[CHECKSUM_AT]];
        self.buffer[CHECKSUM_AT] = !right[0];
        let file = self.current.file.clone();
        let result = async {
            self.write_buffer(true).await?;
            file.write_at(offset, &right).await?;
            self.write_and_sync().await
        };
        let result = result.await;
        self.end(result)
    }

    /// Passes everything that was appended to the operating system. It survives a crash of this process, and
    /// becomes durable with the next commit. Errors: as for [`Self::commit`].
    pub async fn write(&mut self) -> Result<(), WalError> {
        self.begin()?;
        let result = self.write_buffer(false).await;
        self.end(result)
    }

    /// Does the same as [`Self::write`] on the calling thread. `None` if the disk does not support it; the
    /// appended records are then discarded.
    pub fn write_now(&mut self) -> Option<Result<(), WalError>> {
        self.write_synchronously(false)
    }

    /// Does the same as [`Self::commit`] on the calling thread. `None` if the disk does not support it now,
    /// or if older segments must be synced as well; the appended records are then discarded.
    pub fn commit_now(&mut self) -> Option<Result<(), WalError>> {
        match self.pool.unsynced.oldest().is_none() {
            true => self.write_synchronously(true),
            false => {
                self.buffer.clear();
                None
            }
        }
    }

    fn write_synchronously(&mut self, to_sync: bool) -> Option<Result<(), WalError>> {
        if let Err(error) = self.begin() {
            return Some(Err(error));
        }
        let Some(result) = self.current.write_now(&mut self.buffer, to_sync) else {
            self.buffer.clear();
            self.health = WriterHealth::Good;
            return None;
        };
        self.wrote_buffer();
        if to_sync && result.is_ok() {
            self.durable = self.written;
        }
        Some(self.end(result))
    }

    async fn write_buffer(&mut self, to_sync: bool) -> DiskResult<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let result = self.current.write(&mut self.buffer, to_sync).await;
        self.wrote_buffer();
        result
    }

    async fn write_and_sync(&mut self) -> DiskResult<()> {
        if self.buffer.is_empty() && self.durable == self.written {
            return Ok(());
        }
        while let Some((segment, file)) = self.pool.unsynced.oldest() {
            file.sync().await?;
            self.pool.unsynced.close_before(segment.next());
        }
        match self.buffer.is_empty() {
            true => self.current.file.sync().await?,
            false => self.write_buffer(true).await?,
        }
        self.durable = self.written;
        Ok(())
    }

    /// Updates the state after the buffer was written, or after a failure, which ends all writing.
    fn wrote_buffer(&mut self) {
        self.written_bytes += self.buffer.len() as u64;
        if !self.buffer.is_empty() {
            self.written = self.current.end_position();
        }
        self.buffer.clear();
        self.buffer.shrink_to(rare::bound(
            "the kept buffer of the log",
            BUFFER_KEPT_BYTES_MAX,
            64,
        ));
        if self.current.end >= self.segment_bytes / READY_AT {
            self.next.request(self.segment().next());
        }
    }

    /// Ends the background work, so that the directory can be opened again while this value exists. After
    /// that nothing may be written here.
    pub async fn close(&mut self) {
        self.next.end().await;
    }

    /// Returns the segment that is being written.
    pub fn segment(&self) -> SegmentId {
        self.current.header.sequence
    }

    /// Returns the oldest segment.
    pub fn first_segment(&self) -> SegmentId {
        let closed = self.closed.front();
        closed.map_or(self.segment(), |(oldest, _)| *oldest)
    }

    /// Returns the number of bytes written since the log was opened.
    pub fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    /// Returns the size of the log in bytes, without the space that its files hold beyond the valid parts.
    pub fn bytes(&self) -> u64 {
        let closed: u64 = self.closed.iter().map(|(_, bytes)| bytes).sum();
        closed + self.current.end
    }

    /// Returns whether the current segment has reached its length.
    pub fn should_rotate(&self) -> bool {
        self.current.end >= self.segment_bytes
    }

    /// Begins a new segment, unless the current one is empty. Records that were written without a sync remain
    /// unsynced. Panics if appended records were not written yet.
    pub async fn rotate(&mut self) -> Result<(), WalError> {
        self.begin()?;
        assert!(self.buffer.is_empty(), "a rotation with unwritten records");
        let (full, end) = (self.segment(), self.current.end);
        if end == HEADER_BYTES as u64 {
            return self.end(Ok(()));
        }
        let made = self.next.take(full.next()).await;
        let result = made.map(|prepared| {
            let before = std::mem::replace(&mut self.current, prepared.begin(end));
            self.closed.push_back((full, end));
            if self.durable < self.written {
                self.pool.unsynced.add(full, before.file);
            }
        });
        self.end(result)
    }

    /// Removes the segments before `first_kept`. Panics if the current one is among them.
    pub async fn remove_before(&mut self, first_kept: SegmentId) -> Result<(), WalError> {
        while let Some((oldest, _)) = self.closed.front().copied()
            && oldest < first_kept
        {
            self.begin()?;
            let result = self.pool.retire(oldest).await;
            self.end(result)?;
            self.release_before(oldest.next());
        }
        assert!(
            first_kept <= self.segment(),
            "the current segment must be kept"
        );
        Ok(())
    }

    /// Returns an object that removes the segments released by [`Self::release_before`].
    pub fn remover(&self) -> SegmentRemover {
        self.pool.remover()
    }

    /// Releases the segments before `first_kept`, whose files the [`SegmentRemover`] removes. The log must
    /// then be opened from there on. Panics if the current one is among them.
    pub fn release_before(&mut self, first_kept: SegmentId) {
        assert!(
            first_kept <= self.segment(),
            "the current segment must be kept"
        );
        let is_gone = |segment: SegmentId| segment < first_kept;
        while self
            .closed
            .front()
            .is_some_and(|(oldest, _)| is_gone(*oldest))
        {
            self.closed.pop_front();
        }
        self.pool.unsynced.close_before(first_kept);
    }

    /// Checks and updates the state before a disk operation.
    fn begin(&mut self) -> Result<(), WalError> {
        match &self.health {
            WriterHealth::Good => self.health = WriterHealth::Writing,
            WriterHealth::Failed(error) => return Err(error.clone().into()),
            WriterHealth::Writing => {
                let reason = "an earlier write was abandoned before its end";
                let error = DiskError::because("write", &self.dir, ErrorKind::Interrupted, reason);
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Updates the state with the result of a disk operation.
    fn end(&mut self, result: DiskResult<()>) -> Result<(), WalError> {
        self.health = match &result {
            Ok(()) => WriterHealth::Good,
            Err(error) => WriterHealth::Failed(error.clone()),
        };
        Ok(result?)
    }
}
