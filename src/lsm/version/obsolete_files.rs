//! Obsolete files: tables that the manifest no longer names, whose files are removed once no reader
//! uses them, and no other table refers to their values.

use std::{
    collections::BTreeMap,
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use parking_lot::Mutex;

use crate::{
    env::task::watch,
    lsm::table::{Table, TableInfo},
};

/// The ids of tables whose files may be removed.
pub(crate) struct ObsoleteFiles {
    ids: Mutex<Vec<u64>>,
    /// The number of tables that need each file, by its id.
    users: Mutex<BTreeMap<u64, usize>>,
    changes: watch::Sender<()>,
}

/// A table in use, shared by versions, readers and snapshots. If it is disposable when the last of
/// them drops it, the files that no other table needs become obsolete.
pub(crate) struct LiveTable {
    table: Table,
    /// True while no manifest names the table.
    disposable: AtomicBool,
    obsolete_files: Arc<ObsoleteFiles>,
}

impl ObsoleteFiles {
    /// An empty list; `changes` is signalled when a file is added.
    pub(crate) fn new(changes: watch::Sender<()>) -> Self {
        ObsoleteFiles {
            ids: Mutex::default(),
            users: Mutex::default(),
            changes,
        }
    }

    /// Adds the files of these tables.
    pub(crate) fn push(&self, ids: impl IntoIterator<Item = u64>) {
        self.ids.lock().extend(ids);
        self.changes.send_replace(());
    }

    /// Counts a table as a user of its files.
    fn acquire(&self, table: &TableInfo) {
        let mut users = self.users.lock();
        for id in table.file_ids() {
            *users.entry(id).or_default() += 1;
        }
    }

    /// Undoes [`Self::acquire`], and adds the files that have lost their last user.
    fn release(&self, table: &TableInfo) {
        let mut users = self.users.lock();
        let is_unused = |id: &u64| {
            let count = users.get_mut(id).expect("the table has acquired the file");
            *count -= 1;
            *count == 0 && users.remove(id).is_some()
        };
        self.push(table.file_ids().filter(is_unused));
    }

    /// Removes and returns all ids.
    pub(crate) fn take(&self) -> Vec<u64> {
        std::mem::take(&mut self.ids.lock())
    }
}

impl LiveTable {
    /// A new table. It is disposable until [`Self::keep`] is called.
    pub(crate) fn new(table: Table, obsolete_files: Arc<ObsoleteFiles>) -> Self {
        obsolete_files.acquire(table.info());
        LiveTable {
            table,
            disposable: AtomicBool::new(true),
            obsolete_files,
        }
    }

    /// Keeps the file, because the manifest names the table or may do so from now on.
    pub(crate) fn keep(&self) {
        self.disposable.store(false, Ordering::Relaxed);
    }

    /// Releases the file to its last user, because the manifest durably no longer names the table.
    pub(crate) fn dispose(&self) {
        self.disposable.store(true, Ordering::Relaxed);
    }
}

impl Deref for LiveTable {
    type Target = Table;

    fn deref(&self) -> &Table {
        &self.table
    }
}

impl Drop for LiveTable {
    fn drop(&mut self) {
        if self.disposable.load(Ordering::Relaxed) {
            self.obsolete_files.release(self.table.info());
        }
    }
}
