//! Temporary files in the data directory, which may be the only place that a node can write to.
//!
//! A file loses its name before its first byte. So the system frees its space when it is dropped, or when the process dies.

use std::{io::ErrorKind, sync::Arc};

use bytes::Bytes;

use crate::{
    env::{Disk, DiskError, DiskResult, File, task::Semaphore},
    node::SCRATCH_FILE,
};

/// The place of temporary files.
#[derive(Clone)]
pub struct ScratchSpace {
    disk: Arc<dyn Disk>,
    /// The free bytes that belong to the node.
    reserve_bytes: u64,
    /// The permission to use the name, which all files share.
    name: Arc<Semaphore>,
}

/// A temporary file, which is created by the first write.
pub struct ScratchFile {
    space: ScratchSpace,
    file: Option<Arc<dyn File>>,
    /// The length in bytes.
    pub bytes: u64,
}

impl ScratchSpace {
    /// Creates the place in a data directory. Files leave `reserve_bytes` free.
    pub fn new(disk: Arc<dyn Disk>, reserve_bytes: u64) -> ScratchSpace {
        let name = Arc::new(Semaphore::new(1));
        ScratchSpace {
            disk,
            reserve_bytes,
            name,
        }
    }

    /// Returns an empty file.
    pub fn file(&self) -> ScratchFile {
        ScratchFile {
            space: self.clone(),
            file: None,
            bytes: 0,
        }
    }

    async fn create(&self) -> DiskResult<Arc<dyn File>> {
        let _name = self.name.clone().acquire_owned().await;
        let file = match self.disk.create(SCRATCH_FILE).await {
            // A crash came before its removal, so it is empty.
            Err(error) if error.kind == ErrorKind::AlreadyExists => {
                self.disk.open(SCRATCH_FILE).await?
            }
            created => created?,
        };
        self.disk.remove(SCRATCH_FILE).await?;
        Ok(file)
    }
}

impl ScratchFile {
    /// Appends bytes. Errors: `StorageFull` if the node would begin to refuse puts.
    pub async fn append(&mut self, bytes: &[u8]) -> DiskResult<()> {
        let needed_bytes = self.space.reserve_bytes + bytes.len() as u64;
        let space = self.space.disk.space().await;
        if space.is_some_and(|space| space.free_bytes < needed_bytes) {
            let reason = "only the reserve of the disk is left";
            return Err(DiskError::because(
                "append",
                SCRATCH_FILE,
                ErrorKind::StorageFull,
                reason,
            ));
        }
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(self.space.create().await?),
        };
        file.append(bytes).await?;
        self.bytes += bytes.len() as u64;
        Ok(())
    }

    /// Returns the file; `None` if it is empty.
    pub fn into_file(self) -> Option<Arc<dyn File>> {
        self.file
    }

    /// Reads up to `length` bytes from `offset`; fewer only at the end of the file.
    pub async fn read_at(&self, offset: u64, length: usize) -> DiskResult<Bytes> {
        match &self.file {
            Some(file) => file.read_at(offset, length).await,
            None => Ok(Bytes::new()),
        }
    }
}
