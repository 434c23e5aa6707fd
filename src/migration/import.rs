//! The import of a snapshot file into an empty data directory.

use std::sync::Arc;

use super::{
    ImportError,
    database::{DatabaseSurvey, EtcdDatabase},
    snapshot_file::SnapshotFile,
};
use crate::{
    env::{Disk, File},
    machine::{AuthStore, MirrorSource, Refusal},
    node::{NodeConfig, RestoredDataDir},
    types::Revision,
};

/// The file of an etcd.
pub struct ImportSource {
    /// The file.
    pub file: Arc<dyn File>,
    /// True for a copy of etcd's own file, which has no checksum.
    pub is_copy: bool,
}

/// The contents of an imported store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ImportSummary {
    /// The number of keys at the last revision.
    pub keys: u64,
    /// The last revision.
    pub revision: Revision,
    /// The oldest revision that can be read.
    pub compacted: Revision,
    /// The number of leases.
    pub leases: u64,
    /// The number of users.
    pub users: u64,
}

/// Imports a snapshot file of an etcd into the empty data directory of a founding member. `on_progress` receives the number
/// of bytes that were read, of twice the length of the file. After an error the import can be repeated.
pub async fn import(
    source: ImportSource,
    config: NodeConfig,
    disk: Arc<dyn Disk>,
    on_progress: &(dyn Fn(u64) + Sync),
) -> Result<ImportSummary, ImportError> {
    let snapshot = SnapshotFile::verify(source.file, source.is_copy, on_progress).await?;
    let database = EtcdDatabase::open(snapshot.file, snapshot.database_bytes).await?;
    let on_progress = |bytes| on_progress(snapshot.database_bytes + bytes);
    database
        .import(config, disk, &snapshot.digest, &on_progress)
        .await
}

/// Does the same with the backup of a lost cluster, whose clients may have seen later revisions.
pub async fn import_backup(
    file: Arc<dyn File>,
    config: NodeConfig,
    disk: Arc<dyn Disk>,
    on_progress: &(dyn Fn(u64) + Sync),
) -> Result<RestoredDataDir, ImportError> {
    let snapshot = SnapshotFile::verify(file, false, on_progress).await?;
    let database = EtcdDatabase::open(snapshot.file, snapshot.database_bytes).await?;
    let on_progress = |bytes| on_progress(snapshot.database_bytes + bytes);
    let (import, _) = database.load(config, disk, &on_progress).await?;
    Ok(import.finish_as_backup(&snapshot.digest).await?)
}

/// Verifies the checksum and all records of a snapshot file.
pub async fn verify(file: Arc<dyn File>) -> Result<DatabaseSurvey, ImportError> {
    let snapshot = SnapshotFile::verify(file, false, &|_| ()).await?;
    let database = EtcdDatabase::open(snapshot.file, snapshot.database_bytes).await?;
    database.survey().await
}

/// Imports a snapshot that a running etcd has sent, as the first state of its mirror.
pub async fn import_mirror(
    file: Arc<dyn File>,
    source: MirrorSource,
    config: NodeConfig,
    disk: Arc<dyn Disk>,
) -> Result<ImportSummary, ImportError> {
    let snapshot = SnapshotFile::verify(file, false, &|_| ()).await?;
    let mut database = EtcdDatabase::open(snapshot.file, snapshot.database_bytes).await?;
    database.source = Some(source);
    (database.import(config, disk, &snapshot.digest, &|_| ())).await
}

/// Reads the users and roles in a snapshot file.
pub async fn read_users(file: Arc<dyn File>) -> Result<AuthStore, ImportError> {
    let snapshot = SnapshotFile::verify(file, false, &|_| ()).await?;
    let database = EtcdDatabase::open(snapshot.file, snapshot.database_bytes).await?;
    Ok(AuthStore::imported(database.users().await?).map_err(Refusal::Auth)?)
}
