//! Reads of files that have unreadable sectors.
//!
//! A drive that cannot read a sector fails the whole request, and fails it again after every restart. To a reader with checksums
//! that is damage like any other. So it receives garbage in place of that sector, and its usual repair follows.

use bytes::Bytes;

use super::{DiskResult, File, rare};

/// The smallest unit that a drive can lose, in bytes.
const SECTOR_BYTES: u64 = 512;

/// The content of an unreadable sector. Zeros would look like space that was never written.
const GARBAGE: u8 = 0xa5;

/// Does the same as [`File::read_at`], but returns garbage for unreadable sectors. Only for data whose reader notices garbage,
/// and for text that may be incomplete.
pub async fn read_past_bad_sectors(
    file: &dyn File,
    offset: u64,
    length: usize,
) -> DiskResult<Bytes> {
    match file.read_at(offset, length).await {
        Err(error) if error.is_bad_sector() => {
            rare::probe("an unreadable sector was taken for damage");
            Box::pin(read_by_sector(file, offset, length)).await
        }
        read => read,
    }
}

async fn read_by_sector(file: &dyn File, offset: u64, length: usize) -> DiskResult<Bytes> {
    let end = (offset.saturating_add(length as u64)).min(file.length().await?);
    let mut bytes = Vec::with_capacity(end.saturating_sub(offset) as usize);
    let mut at = offset;
    while at < end {
        let next = (at + 1).next_multiple_of(SECTOR_BYTES).min(end);
        let length = (next - at) as usize;
        match file.read_at(at, length).await {
            Err(error) if error.is_bad_sector() => bytes.resize(bytes.len() + length, GARBAGE),
            read => bytes.extend_from_slice(&read?),
        }
        at = next;
    }
    Ok(bytes.into())
}
