//! The names that methods had in release 0.1.

use std::sync::Arc;

use super::{RetiredFiles, Salvage, SegmentId, Wal, WalError};
use crate::env::Disk;

impl Wal {
    /// Calls [`Self::open_after`].
    pub async fn open_behind(
        disk: Arc<dyn Disk>,
        dir: &str,
        segment_bytes: usize,
        salvage: &Salvage,
    ) -> Result<Wal, WalError> {
        Self::open_after(disk, dir, segment_bytes, salvage).await
    }

    /// Calls [`Self::release_before`].
    pub fn forget_before(&mut self, first_kept: SegmentId) {
        self.release_before(first_kept);
    }
}

#[expect(non_upper_case_globals, reason = "they stand for variants")]
impl RetiredFiles {
    /// The same as [`Self::Recycle`].
    pub const Kept: RetiredFiles = RetiredFiles::Recycle;
    /// The same as [`Self::Delete`].
    pub const Removed: RetiredFiles = RetiredFiles::Delete;
}
