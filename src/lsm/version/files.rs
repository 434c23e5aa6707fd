//! The directory of a database, in which tables are created, opened and removed.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering},
};

use super::obsolete_files::{LiveTable, ObsoleteFiles};
use crate::{
    env::Disk,
    lsm::{
        error::Result,
        names,
        options::Options,
        shared::Share,
        table::{Table, TableAccess, TableBuilder, TableInfo},
    },
};

/// The table files of one database.
pub(crate) struct Files {
    disk: Arc<dyn Disk>,
    dir: String,
    options: Options,
    /// Open files and cached blocks, shared by all tables.
    access: Arc<TableAccess>,
    share: Arc<Share>,
    next_id: AtomicU64,
    /// The size from which on values go into value blocks, in bytes.
    separate_bytes: AtomicUsize,
    /// True if new tables store a repeated value once.
    pub(crate) shares_repeated: AtomicBool,
    obsolete_files: Arc<ObsoleteFiles>,
}

impl Files {
    /// The files in `dir`, whose tables all have ids below `next_id`.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        dir: &str,
        options: Options,
        share: Share,
        next_id: u64,
        obsolete_files: Arc<ObsoleteFiles>,
    ) -> Self {
        Files {
            access: Arc::new(TableAccess::new(Arc::clone(&disk), dir, &share)),
            share: Arc::new(share),
            disk,
            dir: dir.to_owned(),
            options,
            next_id: AtomicU64::new(next_id),
            separate_bytes: AtomicUsize::new(usize::MAX),
            shares_repeated: AtomicBool::new(false),
            obsolete_files,
        }
    }

    /// The options of the database.
    pub(crate) fn options(&self) -> &Options {
        &self.options
    }

    /// The place of the database among those that share resources.
    pub(crate) fn share(&self) -> &Arc<Share> {
        &self.share
    }

    /// The id of the next table; all tables so far have lower ids.
    pub(crate) fn next_id(&self) -> u64 {
        self.next_id.load(Ordering::Relaxed)
    }

    /// Returns a new id for a table.
    pub(crate) fn take_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Open files and cached blocks, shared by all tables.
    pub(crate) fn access(&self) -> &TableAccess {
        &self.access
    }

    /// Creates the file of a table. `level` decides on its compression.
    pub(crate) async fn create(&self, id: u64, level: usize) -> Result<TableBuilder> {
        let file = self.disk.create(&self.path(id)).await?;
        let builder = TableBuilder::new(id, file, level, &self.options);
        Ok(builder
            .separate_values(self.separate_bytes.load(Ordering::Relaxed))
            .share_repeated_values(self.shares_repeated.load(Ordering::Relaxed)))
    }

    /// Has new tables store values of at least this size in value blocks.
    pub(crate) fn separate_values(&self, bytes_min: usize) {
        self.separate_bytes.store(bytes_min, Ordering::Relaxed);
    }

    /// Returns an existing table. The first read opens its file.
    pub(crate) fn table(&self, info: TableInfo) -> Arc<LiveTable> {
        let table = Table::new(Arc::clone(&self.access), info);
        Arc::new(LiveTable::new(table, Arc::clone(&self.obsolete_files)))
    }

    /// Makes the names of new tables durable.
    pub(crate) async fn sync_names(&self) -> Result<()> {
        Ok(self.disk.sync_dir(&self.dir).await?)
    }

    /// Marks the files of tables that will not be used as obsolete.
    pub(crate) fn discard(&self, ids: Vec<u64>) {
        if !ids.is_empty() {
            self.obsolete_files.push(ids);
        }
    }

    /// Removes obsolete files.
    pub(crate) async fn remove_obsolete(&self) {
        let ids = self.obsolete_files.take();
        if ids.is_empty() {
            return;
        }
        self.access.forget(ids.clone());
        for id in ids {
            // A file that cannot be removed does no harm: the next opening removes it.
            let _ = self.disk.remove(&self.path(id)).await;
        }
    }

    /// The disk.
    pub(crate) fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// The path of a file in the directory; for an empty name, the prefix of all paths.
    pub(crate) fn path_of(&self, name: &str) -> String {
        names::path(&self.dir, name)
    }

    fn path(&self, id: u64) -> String {
        names::path(&self.dir, &names::table(id))
    }
}
