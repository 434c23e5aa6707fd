//! Open files of tables.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use crate::env::{Disk, DiskResult, File};

/// A bounded set of open files. Files are opened when they are needed, and the least recently used
/// one is closed first. A reader keeps its file open as long as it reads.
pub(super) struct Handles {
    disk: Arc<dyn Disk>,
    /// The most files that are kept open; at least one.
    max: usize,
    // Locked to look up, add and remove handles, and for nothing else.
    open: Mutex<Open>,
}

#[derive(Default)]
struct Open {
    /// The open files by the ids of their tables, each with the time of its last use.
    files: BTreeMap<u64, (Arc<dyn File>, u64)>,
    /// The ids by the time of last use.
    uses: BTreeMap<u64, u64>,
    /// The number of uses so far, which serves as a clock.
    now: u64,
}

impl Handles {
    /// An empty set for at most `max` files.
    pub(super) fn new(disk: Arc<dyn Disk>, max: usize) -> Self {
        Handles {
            disk,
            max: max.max(1),
            open: Mutex::default(),
        }
    }

    /// Returns the file of table `id`, which has this path.
    pub(super) async fn file(&self, id: u64, path: &str) -> DiskResult<Arc<dyn File>> {
        if let Some(file) = self.open.lock().touch(id) {
            return Ok(file);
        }
        // Two concurrent callers both open it; one handle is kept.
        let file = self.disk.open(path).await?;
        let closed = self.open.lock().insert(id, Arc::clone(&file), self.max);
        // Closing may take time, so it is not done under the lock.
        drop(closed);
        Ok(file)
    }

    /// Returns the file of table `id` if it is open. That does not count as a use.
    pub(super) fn peek(&self, id: u64) -> Option<Arc<dyn File>> {
        let open = self.open.lock();
        open.files.get(&id).map(|(file, _)| Arc::clone(file))
    }

    /// Closes the file of an obsolete table.
    pub(super) fn close(&self, id: u64) {
        let closed = self.open.lock().remove(id);
        drop(closed);
    }

    /// The number of open files.
    pub(super) fn count(&self) -> usize {
        self.open.lock().files.len()
    }
}

impl Open {
    /// Returns the file if it is open, and marks it as the most recently used.
    fn touch(&mut self, id: u64) -> Option<Arc<dyn File>> {
        self.now += 1;
        let (file, used) = self.files.get_mut(&id)?;
        self.uses.remove(used);
        self.uses.insert(self.now, id);
        *used = self.now;
        Some(Arc::clone(file))
    }

    /// Adds a file that was just opened. Returns a file to close.
    fn insert(&mut self, id: u64, file: Arc<dyn File>, max: usize) -> Option<Arc<dyn File>> {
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

    fn remove(&mut self, id: u64) -> Option<Arc<dyn File>> {
        let (file, used) = self.files.remove(&id)?;
        self.uses.remove(&used);
        Some(file)
    }
}
