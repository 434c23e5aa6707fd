//! The files of a log: created before they are needed, removed, and recycled.
//!
//! A file gets the name of a segment when its header is durable, so every file with such a name has a header.
//! Before that, and after the segment was removed, the file is a *spare*: its content does not count, and the
//! next opening deletes it. An opening takes over no spares, because it could not know which records they
//! contain, and of which epoch. Only the opening that has seen the end of a file's previous use recycles it.

use std::{collections::VecDeque, io::ErrorKind, sync::Arc};

use parking_lot::Mutex;

use super::{
    SegmentId,
    durable_end::DurableEndFile,
    record::{HEADER_BYTES, SegmentHeader},
    segment::{ActiveSegment, growth},
    unsynced_files::UnsyncedFiles,
};
use crate::env::{
    Disk, DiskError, DiskResult, File, rare, space_of,
    task::{Receiver, Sender, Tasks, channel},
};

/// The largest number of files that are kept for reuse.
const SPARES_MAX: usize = 2;

/// Files are kept for reuse only if the free space is at least this multiple of the length of a segment.
const SPARES_SHARE: u64 = 16;

/// The suffix of the names of spares.
const SPARE: &str = ".spare";

/// The treatment of the files of removed segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetiredFiles {
    /// A few are kept for reuse, and new ones are preallocated with zeros: for logs that are synced.
    Recycle,
    /// They are deleted: a log that is rarely synced would gain nothing for the space they take.
    Delete,
}

/// The pool of a log's segment files. Clones share it.
#[derive(Clone)]
pub(super) struct SegmentPool {
    disk: Arc<dyn Disk>,
    dir: Arc<str>,
    /// The expected length of a segment.
    segment_bytes: u64,
    /// The epoch of this opening.
    epoch: u64,
    /// The first segment of this opening. The files of earlier ones may have other names, under which they are kept.
    first_own: SegmentId,
    retired: RetiredFiles,
    /// Removed segments whose files wait for reuse, the oldest first.
    spares: Arc<Mutex<VecDeque<SegmentId>>>,
    pub(super) unsynced: Arc<UnsyncedFiles>,
}

/// A segment with a name and a header, and without records.
pub(super) struct PreparedSegment {
    file: Arc<dyn File>,
    header: SegmentHeader,
    /// The length of the file.
    length: u64,
    growth: u64,
}

/// Removes segments independently of the log's writer, which has released them.
pub struct SegmentRemover {
    pool: SegmentPool,
}

impl SegmentPool {
    /// Creates the pool of the files in `dir`, for the opening of this epoch, which continues after these segments.
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        dir: &str,
        segment_bytes: usize,
        epoch: u64,
        earlier: &[(SegmentId, u64)],
        retired: RetiredFiles,
    ) -> SegmentPool {
        let last = earlier.last().map_or(SegmentId(0), |(last, _)| *last);
        SegmentPool {
            disk,
            dir: dir.into(),
            segment_bytes: segment_bytes as u64,
            epoch,
            first_own: last.next(),
            retired,
            spares: Arc::default(),
            unsynced: Arc::default(),
        }
    }

    /// Returns the file for the durable end of this log.
    pub(super) fn end_file(&self) -> DurableEndFile {
        DurableEndFile::new(self.disk.clone(), &self.dir)
    }

    /// Creates a segment durably.
    pub(super) async fn make(&self, sequence: SegmentId) -> DiskResult<PreparedSegment> {
        let header = SegmentHeader {
            sequence,
            epoch: self.epoch,
        };
        let spare = self.spares.lock().pop_front();
        let (path, file, length) = match spare {
            Some(spare) => self.reuse(spare, header).await?,
            None => self.create(header).await?,
        };
        file.sync().await?;
        // A link instead of a renaming, which would replace a file that someone else has put there.
        self.disk.link(&path, &self.path(sequence)).await?;
        self.disk.remove(&path).await?;
        self.disk.sync_dir(&self.dir).await?;
        Ok(PreparedSegment {
            file,
            header,
            length,
            growth: growth(self.segment_bytes),
        })
    }

    /// Writes the header into the file of a removed segment.
    async fn reuse(
        &self,
        spare: SegmentId,
        header: SegmentHeader,
    ) -> DiskResult<(String, Arc<dyn File>, u64)> {
        rare::probe("a log segment was reused");
        let path = self.spare_path(spare);
        let file = self.disk.open(&path).await?;
        let mut length = file.length().await?;
        if length > self.segment_bytes {
            // A file that one huge batch has enlarged need not keep its size for ever.
            length = self.segment_bytes.max(HEADER_BYTES as u64);
            file.truncate(length).await?;
        }
        file.write_at(0, &header.encode()).await?;
        Ok((path, file, length))
    }

    /// Writes the header into a new file, followed by zeros if they are useful and there is space.
    async fn create(&self, header: SegmentHeader) -> DiskResult<(String, Arc<dyn File>, u64)> {
        let path = self.spare_path(header.sequence);
        let file = self.create_file(&path).await?;
        let mut bytes = header.encode().to_vec();
        if self.retired == RetiredFiles::Recycle {
            bytes.resize(growth(self.segment_bytes) as usize, 0);
        }
        let mut written = file.write_at(0, &bytes).await;
        if failed_with(&written, ErrorKind::StorageFull) {
            bytes.truncate(HEADER_BYTES);
            file.truncate(0).await?;
            written = file.write_at(0, &bytes).await;
        }
        written?;
        Ok((path, file, bytes.len() as u64))
    }

    /// Creates a spare file, and replaces what a failed attempt has left of it.
    async fn create_file(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        let created = self.disk.create(path).await;
        if !failed_with(&created, ErrorKind::AlreadyExists) {
            return created;
        }
        self.disk.remove(path).await?;
        self.disk.create(path).await
    }

    /// Removes a segment durably. Its file may be kept for reuse, if the disk has space for that.
    pub(super) async fn retire(&self, segment: SegmentId) -> DiskResult<()> {
        self.unsynced.close_before(segment.next());
        let path = self.path(segment);
        let has_room = self.spares.lock().len() < rare::bound("spare segments", SPARES_MAX, 1);
        let is_reusable = self.retired == RetiredFiles::Recycle && segment >= self.first_own;
        let is_kept = is_reusable && has_room && self.has_ample_space().await;
        match is_kept {
            true => self.disk.rename(&path, &self.spare_path(segment)).await?,
            false => self.disk.remove(&path).await?,
        }
        // The name of the segment must be gone durably before anything is written into the spare.
        self.disk.sync_dir(&self.dir).await?;
        if is_kept {
            self.spares.lock().push_back(segment);
        }
        Ok(())
    }

    /// Returns false if the disk is so full that the space of unused files is needed.
    async fn has_ample_space(&self) -> bool {
        let space = space_of(self.disk.as_ref(), &self.dir).await;
        space.is_none_or(|space| space.free_bytes >= SPARES_SHARE * self.segment_bytes)
    }

    /// Returns an object that removes segments independently of the writer.
    pub(super) fn remover(&self) -> SegmentRemover {
        SegmentRemover { pool: self.clone() }
    }

    fn path(&self, segment: SegmentId) -> String {
        format!("{}/{segment}", self.dir)
    }

    fn spare_path(&self, segment: SegmentId) -> String {
        format!("{}/{}", self.dir, spare_name(segment))
    }
}

impl PreparedSegment {
    /// Starts the segment after one whose valid part ends at `previous_end`.
    pub(super) fn begin(self, previous_end: u64) -> ActiveSegment {
        ActiveSegment::new(
            self.file,
            self.header,
            previous_end,
            self.length,
            self.growth,
        )
    }
}

impl SegmentRemover {
    /// Removes segments that their log has released: those from `from` on and before `to`, each durably
    /// before the next.
    pub async fn remove(&self, from: SegmentId, to: SegmentId) -> DiskResult<()> {
        for sequence in from.0..to.0 {
            self.pool.retire(SegmentId(sequence)).await?;
        }
        Ok(())
    }
}

/// A task that creates the next segment while the current one is written.
pub(super) struct SegmentPreparer {
    pool: SegmentPool,
    requests: Sender<SegmentId>,
    prepared_segments: Receiver<DiskResult<PreparedSegment>>,
    /// A segment was requested and not taken yet.
    is_requested: bool,
    _tasks: Tasks,
}

impl SegmentPreparer {
    /// Starts the task.
    pub(super) fn start(pool: SegmentPool) -> SegmentPreparer {
        let (requests, mut requested) = channel::<SegmentId>(1);
        let (sender, prepared_segments) = channel(1);
        let mut tasks = Tasks::default();
        let maker = pool.clone();
        tasks.spawn(async move {
            while let Some(sequence) = requested.recv().await {
                let made = maker.make(sequence).await;
                if sender.send(made).await.is_err() {
                    return;
                }
            }
        });
        SegmentPreparer {
            pool,
            requests,
            prepared_segments,
            is_requested: false,
            _tasks: tasks,
        }
    }

    /// Requests this segment unless one is requested already. The next call of [`Self::take`] must name the
    /// same one.
    pub(super) fn request(&mut self, sequence: SegmentId) {
        if !self.is_requested {
            self.is_requested = self.requests.try_send(sequence).is_ok();
        }
    }

    /// Ends the task, after the segment that it is creating. Later segments are created by [`Self::take`].
    pub(super) async fn end(&mut self) {
        let (closed, _) = channel(1);
        self.requests = closed;
        while self.prepared_segments.recv().await.is_some() {}
        self.is_requested = false;
    }

    /// Returns the segment. It is created now if it was not requested, or if the disk was full, which may be
    /// long ago.
    pub(super) async fn take(&mut self, sequence: SegmentId) -> DiskResult<PreparedSegment> {
        if !std::mem::take(&mut self.is_requested) {
            return self.pool.make(sequence).await;
        }
        match self.prepared_segments.recv().await {
            Some(Ok(prepared)) => {
                assert_eq!(prepared.header.sequence, sequence, "the requested segment");
                Ok(prepared)
            }
            Some(Err(error)) if error.kind != ErrorKind::StorageFull => Err(error),
            _ => self.pool.make(sequence).await,
        }
    }
}

/// Returns whether the operation failed with an error of this kind.
fn failed_with<T>(result: &DiskResult<T>, kind: ErrorKind) -> bool {
    result
        .as_ref()
        .is_err_and(|error: &DiskError| error.kind == kind)
}

/// Returns whether a file in a log's directory is a spare.
pub(super) fn is_spare(name: &str) -> bool {
    let digits = name.strip_suffix(SPARE);
    let id = digits.and_then(|digits| SegmentId::from_name(&format!("{digits}.wal")));
    id.is_some()
}

/// Creates the log's directory durably. The parent directories are synced even if they exist: an earlier
/// process may have crashed before it did so.
pub(super) async fn create_log_dir(disk: &dyn Disk, dir: &str) -> DiskResult<()> {
    disk.create_dir(dir).await?;
    disk.sync_dir("").await?;
    for (at, _) in dir.match_indices('/') {
        disk.sync_dir(&dir[..at]).await?;
    }
    Ok(())
}

/// Returns the name of the spare that was, or is to become, this segment.
pub(super) fn spare_name(segment: SegmentId) -> String {
    format!("{:016x}{SPARE}", segment.0)
}
