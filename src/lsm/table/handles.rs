//! Open files of tables.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use super::access::FileKey;
use crate::env::{Disk, DiskResult, File};

/// A bounded set of open files. Files are opened when they are needed, and the least recently used
/// one is closed first. A reader keeps its file open as long as it reads.
pub(super) struct Handles {
    /// The most files that are kept open; at least one.
    max: usize,
    // Locked to look up, add and remove handles, and for nothing else.
    open: Mutex<Open>,
}

#[derive(Default)]
struct Open {
    /// The open files by the ids of their tables, each with the time of its last use.
    files: BTreeMap<FileKey, (Arc<dyn File>, u64)>,
    /// The ids by the time of last use.
    uses: BTreeMap<u64, FileKey>,
    /// The number of uses so far, which serves as a clock.
    now: u64,
}

impl Handles {
    /// An empty set for at most `max` files.
    pub(super) fn new(max: usize) -> Self {
        Handles {
            max: max.max(1),
            open: Mutex::default(),
        }
    }

    /// Returns the file of table `id`, which has this path.
    pub(super) async fn file(
        &self,
        disk: &dyn Disk,
        id: FileKey,
        path: &str,
    ) -> DiskResult<Arc<dyn File>> {
        if let Some(file) = self.open.lock().touch(id) {
            return Ok(file);
        }
        // Two concurrent callers both open it; one handle is kept.
        let file = disk.open(path).await?;
        let closed = self.open.lock().insert(id, Arc::clone(&file), self.max);
        // Closing may take time, so it is not done under the lock.
        drop(closed);
        Ok(file)
    }

    /// Returns the file of table `id` if it is open. That does not count as a use.
    pub(super) fn peek(&self, id: FileKey) -> Option<Arc<dyn File>> {
        let open = self.open.lock();
        open.files.get(&id).map(|(file, _)| Arc::clone(file))
    }

    /// Closes the file of an obsolete table.
    pub(super) fn close(&self, id: FileKey) {
        let closed = self.open.lock().remove(id);
        drop(closed);
    }

    /// Closes all files of a database.
    pub(super) fn close_all(&self, database: u64) {
        let keys = (database, 0)..=(database, u64::MAX);
        let ids: Vec<FileKey> = self
            .open
            .lock()
            .files
            .range(keys)
            .map(|(id, _)| *id)
            .collect();
        ids.into_iter().for_each(|id| self.close(id));
    }

    /// The number of open files.
    pub(super) fn count(&self) -> usize {
        self.open.lock().files.len()
    }
}

impl Open {
    /// Returns the file if it is open, and marks it as the most recently used.
    fn touch(&mut self, id: FileKey) -> Option<Arc<dyn File>> {
        self.now += 1;
        let (file, used) = self.files.get_mut(&id)?;
        self.uses.remove(used);
        self.uses.insert(self.now, id);
        *used = self.now;
        Some(Arc::clone(file))
    }

    /// Adds a file that was just opened. Returns a file to close.
    fn insert(&mut self, id: FileKey, file: Arc<dyn File>, max: usize) -> Option<Arc<dyn File>> {
        let twice = self.remove(id);
        self.now += 1;
        self.files.insert(id, (file, self.now));
        self.uses.insert(self.now, id);
        if self.files.len() <= max {
            return twice;
        }
        let (_, oldest) = self.uses.pop_first()?;
        self.files.remove(&oldest).map(|(file, _)| file)
    }

    fn remove(&mut self, id: FileKey) -> Option<Arc<dyn File>> {
        let (file, used) = self.files.remove(&id)?;
        self.uses.remove(&used);
        Some(file)
    }
}
