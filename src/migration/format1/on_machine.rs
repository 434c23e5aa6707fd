//! The migration between two directories of the machine's file system.

use std::{io::ErrorKind, path::Path, pin::Pin, sync::Arc};

use sisyphus_env::{ReadOnlyDisk, resolve_path};

use super::{
    Migrated,
    directory::{OldDirectory, ReportProgress},
    error::{MigrateError, Result, unwritable},
};
use crate::{
    config::Limits,
    env::{Disk, OsDisk},
};

/// The size of the memtables during a migration, in bytes. It determines the memory that the tables need.
const MEMTABLE_BYTES: usize = 16 << 20;

/// Converts the directory `from`, which release 0.1 wrote, into the empty or new directory `to`.
///
/// `from` is the data directory of a node, or the directory of an embedded `Store`, which contains
/// `tables` and `log`. It is only read, and must not be in use. After an error or an interruption nothing opens the
/// files in `to`, and the call can be repeated.
///
/// ```no_run
/// # mod sisyphus { pub use {sisyphus_env as env, sisyphus_migration as migration, sisyphus_store as store}; }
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
pub fn migrate_with_progress<'a>(
    from: &'a Path,
    to: &'a Path,
    report: ReportProgress<'a>,
) -> Pin<Box<dyn Future<Output = Result<Migrated>> + Send + 'a>> {
    Box::pin(async move {
        let to = resolve_path(to).map_err(unwritable)?;
        let source = ReadOnlyDisk::source_of(from, &to).map_err(|error| match error.kind {
            ErrorKind::ResourceBusy => MigrateError::InUse(error.path),
            _ => MigrateError::Read(error),
        })?;
        let source = source.ok_or_else(|| MigrateError::TargetInSource(to.clone()))?;
        let old = OldDirectory::read(&source).await?;
        // Opening the target creates its lock, which must not appear among foreign files.
        match ReadOnlyDisk::unlocked(&to).list("").await {
            Err(error) if error.kind == ErrorKind::NotFound => {}
            names => old.check_target(&names.map_err(unwritable)?)?,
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
