//! The file of a table that is being written.

use std::sync::Arc;

use super::{
    compression::Compression,
    format::{Footer, Handle, put_block},
};
use crate::{
    env::{File, rare},
    lsm::error::Result,
};

/// The size at which finished blocks are written to the file, in bytes.
const WRITE_BYTES: usize = 256 << 10;

/// The number of bytes after which the file is synced. Syncing a whole table at once would keep the
/// disk busy, and delay the syncs of a log on the same disk.
const SYNC_BYTES: usize = 1 << 20;

/// A file with a buffer for its next blocks.
pub(super) struct TableOutput {
    /// The id of the table.
    pub(super) id: u64,
    file: Arc<dyn File>,
    /// The size at which finished blocks are written.
    write_bytes: usize,
    /// Finished blocks that are not written to the file yet.
    buffer: Vec<u8>,
    /// The length of the file.
    written: u64,
    /// The length up to which the file is synced.
    synced: u64,
}

impl TableOutput {
    /// Begins table `id` in an empty file.
    pub(super) fn new(id: u64, file: Arc<dyn File>) -> Self {
        TableOutput {
            id,
            file,
            write_bytes: rare::limit("the size of a table's writes", WRITE_BYTES, 1),
            buffer: Vec::new(),
            written: 0,
            synced: 0,
        }
    }

    /// The size of all that was added.
    pub(super) fn bytes(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }

    /// Adds a block with these stored bytes.
    pub(super) fn add(&mut self, compression: Compression, stored: &[u8]) -> Handle {
        let offset = self.bytes();
        put_block(&mut self.buffer, stored, compression, self.id, offset);
        let length = self.bytes() - offset;
        Handle { offset, length }
    }

    /// Writes the blocks to the file if there are enough of them.
    pub(super) async fn drain(&mut self) -> Result<()> {
        match self.buffer.len() < self.write_bytes {
            true => Ok(()),
            false => self.write().await,
        }
    }

    /// Completes the file, and makes it durable.
    pub(super) async fn finish(&mut self, footer: &Footer) -> Result<()> {
        self.buffer.extend_from_slice(&footer.encode());
        self.write().await?;
        Ok(self.file.sync().await?)
    }

    async fn write(&mut self) -> Result<()> {
        let offset = self.file.append(&self.buffer).await?;
        assert_eq!(offset, self.written, "a table has one writer");
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        let sync_bytes = rare::bound("the bytes between syncs of a table", SYNC_BYTES, 512);
        if self.written - self.synced >= sync_bytes as u64 {
            self.file.sync().await?;
            self.synced = self.written;
        }
        Ok(())
    }
}
