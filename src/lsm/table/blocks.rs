//! Reading of blocks by cursors in both directions.

use super::{block::Block, cache::Caching, format::Handle, reader::Table};
use crate::{env::rare, lsm::error::Result};

/// The number of blocks after which a cursor no longer adds blocks to the cache, since it is on a
/// long scan.
pub(super) const FILL_BLOCKS_MAX: usize = 64;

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

    /// Reads the next block.
    pub(super) async fn read(&mut self, table: &Table, handle: Handle) -> Result<Block> {
        self.read += 1;
        if self.read > rare::bound("the cached blocks of a scan", FILL_BLOCKS_MAX, 1) {
            self.caching = Caching::Pass;
        }
        table.block(handle, self.caching).await
    }
}
