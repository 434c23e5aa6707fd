//! Reading of blocks by cursors in both directions.

use super::{
    block::Block,
    cache::Caching,
    format::Handle,
    reader::{BlockKind, Table},
};
use crate::{env::rare, lsm::error::Result};

/// The number of blocks after which a cursor no longer adds blocks to the cache, since it is on a
/// long scan.
pub(super) const FILL_BLOCKS_MAX: usize = 1_024;

/// A sequence of reads of blocks.
pub(super) struct Blocks {
    caching: Caching,
    /// The number of blocks that were read.
    read: usize,
}

impl Blocks {
    /// A sequence that has not begun.
    pub(super) fn new(caching: Caching) -> Self {
        Blocks { caching, read: 0 }
    }

    /// Reads the next data block.
    pub(super) async fn read(&mut self, table: &Table, handle: Handle) -> Result<Block> {
        table.block(handle, BlockKind::Data, self.count()).await
    }

    /// Reads the next value block, from the file with this id.
    pub(super) async fn read_values(
        &mut self,
        table: &Table,
        file: u64,
        handle: Handle,
    ) -> Result<Block> {
        table
            .block(handle, BlockKind::Values(file), self.count())
            .await
    }

    /// Counts a read, and returns its use of the cache.
    fn count(&mut self) -> Caching {
        self.read += 1;
        if self.read > rare::bound("the cached blocks of a scan", FILL_BLOCKS_MAX, 1) {
            self.caching = Caching::Pass;
        }
        self.caching
    }
}
