//! The migration of a directory: its kind, and the checks before anything is written.

use std::{io::ErrorKind, path::Path, pin::Pin, sync::Arc};

use sisyphus_env::{ReadOnlyDisk, resolve_path};

use super::{
    error::{MigrateError, Result, unwritable},
    identity,
    node::{self, OldNode},
    store::{self, OldStore},
    target,
};
use crate::{
    config::Limits,
    env::{Disk, OsDisk},
    types::Revision,
};

/// The size of the memtables during a migration, in bytes. It determines the memory that the tables need.
const MEMTABLE_BYTES: usize = 16 << 20;

/// A receiver of the share of the work that is done, from 0 to 1.
pub(crate) type ReportProgress<'a> = &'a (dyn Fn(f64) + Sync);

/// The contents of a migrated directory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Migrated {
    /// The data directory of a node.
    Node {
        /// The name of the node.
        name: String,
        /// The number of keys in its tables, at `revision`.
        keys: u64,
        /// The last revision in its tables.
        revision: Revision,
        /// The number of later entries in its log. The node applies those that the cluster commits.
        unapplied_entries: u64,
    },
    /// The directory of an embedded store.
    Store {
        /// The number of tables.
        tables: u64,
        /// The number of log records with writes that are in no table yet.
        log_records: u64,
    },
}

/// A source of which everything but the tables was read.
pub(super) enum OldDirectory {
    /// The data directory of a node.
    Node(Box<OldNode>),
    /// The directory of an embedded store.
    Store(OldStore),
}

/// Converts the directory `from`, which release 0.1 wrote, into the empty or new directory `to`.
///
/// `from` is the data directory of a node, or the directory of an embedded [`Store`](crate::store::Store), which contains
/// `tables` and `log`. It is only read, and must not be in use. After an error or an interruption nothing opens the
/// files in `to`, and the call can be repeated.
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use std::{path::Path, sync::Arc};
/// use sisyphus::{env::OsDisk, migration::migrate, store::{Store, StoreOptions}};
///
/// migrate(Path::new("data/db"), Path::new("new-data/db")).await?;
/// let disk = Arc::new(OsDisk::open(Path::new("new-data"))?);
/// let store = Store::open(disk, "db", StoreOptions::default()).await?;
/// # Ok(())
/// # }
/// ```
pub async fn migrate(from: &Path, to: &Path) -> std::result::Result<Migrated, MigrateError> {
    migrate_with_progress(from, to, &|_| {}).await
}

/// Does the same as [`migrate`], and reports its progress. The future is boxed, so that it is compiled once.
pub(crate) fn migrate_with_progress<'a>(
    from: &'a Path,
    to: &'a Path,
    report: ReportProgress<'a>,
) -> Pin<Box<dyn Future<Output = Result<Migrated>> + Send + 'a>> {
    Box::pin(async move {
        let from = resolve_path(from).map_err(MigrateError::Read)?;
        let to = resolve_path(to).map_err(unwritable)?;
        if to.starts_with(&from) {
            return Err(MigrateError::TargetInSource(to));
        }
        let source = ReadOnlyDisk::locked(&from).map_err(|error| match error.kind {
            ErrorKind::ResourceBusy => MigrateError::InUse(error.path),
            _ => MigrateError::Read(error),
        })?;
        let old = OldDirectory::read(&source).await?;
        // Opening the target creates its lock, which must not appear among foreign files.
        match ReadOnlyDisk::unlocked(&to).list("").await {
            Err(error) if error.kind == ErrorKind::NotFound => {}
            names => target::check(&names.map_err(unwritable)?, old.names())?,
        }
        let target = Arc::new(OsDisk::open(&to).map_err(unwritable)?);
        let limits = Limits {
            memtable_bytes: MEMTABLE_BYTES,
            cache_bytes: MEMTABLE_BYTES,
            ..Limits::default()
        };
        old.convert(&source, target, &limits, report).await
    })
}

impl OldDirectory {
    /// Recognises and reads a source.
    pub async fn read(source: &dyn Disk) -> Result<OldDirectory> {
        let names = source.list("").await.map_err(MigrateError::Read)?;
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        if has(identity::FILE) {
            Ok(OldDirectory::Node(Box::new(OldNode::read(source).await?)))
        } else if has(store::NAMES[0]) {
            Ok(OldDirectory::Store(OldStore::read(source).await?))
        } else {
            Err(MigrateError::Unrecognised)
        }
    }

    /// Writes the new directory.
    pub async fn convert(
        self,
        source: &dyn Disk,
        target: Arc<dyn Disk>,
        limits: &Limits,
        report: ReportProgress<'_>,
    ) -> Result<Migrated> {
        match self {
            OldDirectory::Node(node) => node.convert(source, target, limits, report).await,
            OldDirectory::Store(store) => store.convert(source, target, report).await,
        }
    }

    /// The names that the conversion creates.
    fn names(&self) -> &'static [&'static str] {
        match self {
            OldDirectory::Node(_) => node::NAMES,
            OldDirectory::Store(_) => store::NAMES,
        }
    }
}
