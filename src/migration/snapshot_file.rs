//! The checksum of a snapshot file: the SHA-256 of everything before it, behind the last page.

use std::sync::Arc;

use bytes::Bytes;
use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};

use super::ImportError;
use crate::env::{File, rare};

/// The number of bytes that are read at a time.
const READ_BYTES: usize = 1 << 20;

/// Databases consist of blocks of this size. So the length of a file shows whether a checksum follows.
const BLOCK_BYTES: u64 = 512;

/// A snapshot file whose checksum was verified.
pub(super) struct SnapshotFile {
    pub file: Arc<dyn File>,
    /// The length of the database at its beginning.
    pub database_bytes: u64,
    /// The SHA-256 of the database.
    pub digest: Bytes,
}

impl SnapshotFile {
    /// Verifies the checksum of a file. With `is_copy`, it may be missing or wrong. `on_progress` receives the number of bytes
    /// that were read.
    pub async fn verify(
        file: Arc<dyn File>,
        is_copy: bool,
        on_progress: &(dyn Fn(u64) + Sync),
    ) -> Result<SnapshotFile, ImportError> {
        let length = file.length().await?;
        let has_checksum = length % BLOCK_BYTES == SHA256_OUTPUT_LEN as u64;
        if !has_checksum && !is_copy {
            return Err(ImportError::NoChecksum);
        }
        let database_bytes = match has_checksum {
            true => length - SHA256_OUTPUT_LEN as u64,
            false => length,
        };
        let mut context = Context::new(&SHA256);
        let mut offset = 0;
        while offset < database_bytes {
            let most = rare::bound("snapshot file read", READ_BYTES, 4 << 10);
            let wanted = (database_bytes - offset).min(most as u64) as usize;
            let bytes = file.read_at(offset, wanted).await?;
            if bytes.is_empty() {
                return Err(ImportError::WrongChecksum);
            }
            context.update(&bytes);
            offset += bytes.len() as u64;
            on_progress(offset);
        }
        let digest = Bytes::copy_from_slice(context.finish().as_ref());
        let stored = file.read_at(database_bytes, SHA256_OUTPUT_LEN).await?;
        if !is_copy && stored != digest {
            return Err(ImportError::WrongChecksum);
        }
        Ok(SnapshotFile {
            file,
            database_bytes,
            digest,
        })
    }
}
