//! Backups in a directory or an object store. [`sisyphus_backup`] documents their design.

pub use sisyphus_backup::{
    ArchivedLog, BackupError, BackupManifest, BackupReader, BackupStore, BackupWriter, LogSegment,
    RestoreOptions, RestorePoint, RestoreResult, SentSnapshot, StoredBackup, UnconfirmedBackup,
    restore,
};
