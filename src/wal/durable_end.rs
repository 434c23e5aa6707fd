//! The record of a log's durable end, by which a log that has lost its last segment, or the end of it, is told from one that
//! simply ends there.
//!
//! ```text
//!  0        8          16        24
//!  +--------+----------+---------+----------------+------+----------+
//!  | epoch  | segment  | offset  | length, varint | note | checksum |
//!  +--------+----------+---------+----------------+------+----------+
//!   numbers little-endian, CRC-32 of all bytes before it; the note is the writer's
//! ```
//!
//! The record is written after the sync that it describes, so it is a lower bound whenever it is read. One that is late, torn
//! or missing only proves less. It therefore needs neither a sync of its own nor a second copy.
//!
//! The file has one of two names:
//!
//! | name | purpose |
//! |---|---|
//! | `000000003ffffffe.spare` | that of a spare which no log reaches. A release without the record deletes it, and 0.4 knows no other |
//! | `0000000000000000.end` | it sorts before all segments, by bytes and in any locale. The log keeps it once it has it |
//!
//! A tool that copies a log in the order of its names, while it is written, reads a record with the second name before the
//! segments. So that record is a lower bound in the copy as well. No name helps in another order: a segment that was copied before
//! the record equals one that has lost its last writes.

use std::{io::ErrorKind, sync::Arc};

use bytes::Bytes;

use super::{
    SegmentId, Wal, WalError, record::SEQUENCE_MAX, recovery::corrupt, segment_pool::spare_name,
};
use crate::{
    codec::{self, DecodeError, Decoder},
    env::{Disk, DiskResult, File, read_past_bad_sectors},
};

/// The violated rule of a log that does not reach the record.
const SHORTENED: &str =
    "the log had been durable beyond this place, and its end is missing or damaged";

/// The name of the file that sorts before the segments.
pub(super) const LEADING_NAME: &str = "0000000000000000.end";

/// The greatest length of a record.
const BYTES_MAX: usize = 16 << 10;

/// The greatest distance between two epochs of one log. After a power loss the file may show the record of a removed log, whose
/// epochs began at another random number.
const EPOCHS_MAX: u64 = 1 << 20;

/// A place up to which a log has been durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DurableEnd {
    /// The epoch of the opening that wrote up to there.
    pub epoch: u64,
    /// The segment.
    pub segment: SegmentId,
    /// The offset in its file.
    pub offset: u64,
    /// What the writer has recorded with it.
    pub note: Bytes,
}

/// The file with the record.
pub(super) struct DurableEndFile {
    disk: Arc<dyn Disk>,
    dir: String,
    file: Option<Arc<dyn File>>,
    /// True if the file is to get the leading name.
    leads: bool,
    /// The note that the opening has found; empty if there was none.
    pub found_note: Bytes,
}

/// Returns the name of the file that sorts after the segments.
pub(super) fn trailing_name() -> String {
    spare_name(SegmentId(SEQUENCE_MAX))
}

impl DurableEnd {
    /// Reads the record in a file. `None` if it is not intact.
    pub async fn read(disk: &dyn Disk, path: &str) -> DiskResult<Option<DurableEnd>> {
        let file = disk.open(path).await?;
        let bytes = read_past_bad_sectors(file.as_ref(), 0, BYTES_MAX).await?;
        Ok(DurableEnd::decode(Decoder::new(bytes.clone()))
            .ok()
            .filter(|end| bytes.starts_with(&end.encode())))
    }

    /// Returns true if this is the record of the log whose newest epoch is `epoch`.
    pub fn is_of(&self, epoch: u64) -> bool {
        epoch.abs_diff(self.epoch) <= EPOCHS_MAX
    }

    /// Checks a log whose newest epoch is `epoch`, and whose segments have these valid lengths. Errors: it ends before this place.
    pub fn check(
        &self,
        dir: &str,
        epoch: u64,
        segments: &[(SegmentId, u64)],
    ) -> Result<(), WalError> {
        let is_removed = segments
            .first()
            .is_none_or(|(first, _)| *first > self.segment);
        let found = segments.iter().find(|(id, _)| *id == self.segment);
        let length = found.map_or(0, |(_, length)| *length);
        if is_removed || length >= self.offset || !self.is_of(epoch) {
            return Ok(());
        }
        Err(corrupt(
            &format!("{dir}/{}", self.segment),
            length as usize,
            SHORTENED,
        ))
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = [self.epoch, self.segment.0, self.offset]
            .map(u64::to_le_bytes)
            .concat();
        codec::put_bytes(&mut out, &self.note);
        out.extend_from_slice(&codec::checksum(&out).to_le_bytes());
        out
    }

    fn decode(mut input: Decoder) -> Result<DurableEnd, DecodeError> {
        Ok(DurableEnd {
            epoch: input.u64("an epoch")?,
            segment: SegmentId(input.u64("a segment")?),
            offset: input.u64("an offset")?,
            note: input.bytes("a note")?,
        })
    }
}

impl DurableEndFile {
    /// Returns the file of the log in `dir`. It is opened or created by the first write.
    pub fn new(disk: Arc<dyn Disk>, dir: &str) -> DurableEndFile {
        DurableEndFile {
            disk,
            dir: dir.to_owned(),
            file: None,
            leads: false,
            found_note: Bytes::new(),
        }
    }

    async fn file(&mut self) -> DiskResult<Arc<dyn File>> {
        if let Some(file) = &self.file {
            return Ok(file.clone());
        }
        let leading = format!("{}/{LEADING_NAME}", self.dir);
        let file = match self.disk.open(&leading).await {
            Err(error) if error.kind == ErrorKind::NotFound => self.open_trailing(&leading).await?,
            opened => opened?,
        };
        Ok(self.file.insert(file).clone())
    }

    /// Opens or creates the file with the trailing name, and renames it to `leading` if that is due.
    async fn open_trailing(&self, leading: &str) -> DiskResult<Arc<dyn File>> {
        let path = format!("{}/{}", self.dir, trailing_name());
        let file = match self.disk.open(&path).await {
            Err(error) if error.kind == ErrorKind::NotFound => self.disk.create(&path).await?,
            opened => opened?,
        };
        if !self.leads {
            return Ok(file);
        }
        self.disk.rename(&path, leading).await?;
        self.disk.open(leading).await
    }
}

#[doc(hidden)]
impl Wal {
    /// Has the next record of the durable end sort before the segments, for good. Release 0.4 cannot open the log then.
    pub fn put_end_first(&mut self) {
        if !std::mem::replace(&mut self.end_file.leads, true) {
            self.end_file.file = None;
        }
    }

    /// Records the position up to which the log is durable, so that an opening notices a log that ends before it. The record
    /// itself is durable only if it `syncs`. An error does not affect the log.
    pub async fn record_end(&mut self, note: Bytes, syncs: bool) -> Result<(), WalError> {
        let (segment, offset) = SegmentId::locate(self.durable);
        let end = DurableEnd {
            epoch: self.current.header.epoch,
            segment,
            offset,
            note,
        };
        let file = self.end_file.file().await?;
        file.write_at(0, &end.encode()).await?;
        if syncs {
            file.sync().await?;
            self.end_file.disk.sync_dir(&self.end_file.dir).await?;
        }
        Ok(())
    }

    /// Returns the note of the record that this opening has found; empty if there was none.
    pub fn recorded_note(&self) -> &Bytes {
        &self.end_file.found_note
    }
}

impl WalError {
    /// Returns true if all records are intact as far as the log goes, and it ends before its recorded end.
    #[doc(hidden)]
    pub fn is_shortened(&self) -> bool {
        matches!(self, WalError::Corrupt { what, .. } if *what == SHORTENED)
    }
}
