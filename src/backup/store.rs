//! A place of backups, on any medium.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    BackupError, BackupManifest, StoreError,
    medium::{BackupMedium, MediumError},
    names::{MANIFEST, is_name, is_own_file},
};

/// The size of the largest file that is read, in bytes. A larger one is not ours.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// A place with any number of backups.
#[derive(Clone, Debug)]
pub struct BackupStore {
    medium: Arc<dyn BackupMedium>,
    /// The place as the operator wrote it.
    place: String,
}

/// A backup in a store.
#[derive(Debug)]
pub struct StoredBackup {
    /// The name, which begins with the time.
    pub name: String,
    /// The manifest. An error if the backup is incomplete, or the manifest damaged or unreadable.
    pub manifest: Result<BackupManifest, BackupError>,
}

/// Returns the backups on a medium. `place` is for messages.
pub fn store_on(medium: Arc<dyn BackupMedium>, place: &str) -> BackupStore {
    let place = place.to_owned();
    BackupStore { medium, place }
}

impl BackupStore {
    /// The place as the operator wrote it.
    pub fn place(&self) -> &str {
        &self.place
    }

    /// Returns all backups, the oldest first.
    pub async fn list(&self) -> Result<Vec<StoredBackup>, BackupError> {
        let mut backups = Vec::new();
        for name in self.names().await? {
            let manifest = self.examine(&name).await?;
            if let Err(BackupError::Incomplete(_)) = manifest
                && !self.files(&name).await?.iter().any(|it| is_own_file(it))
            {
                continue;
            }
            backups.push(StoredBackup { name, manifest });
        }
        Ok(backups)
    }

    /// Returns the complete backup that began last, of whichever cluster.
    pub async fn latest(&self) -> Result<Option<(String, BackupManifest)>, BackupError> {
        Ok(self.recent(1, |_| true).await?.pop())
    }

    /// Returns the latest complete backups that `is_wanted` accepts, at most `count`, the latest first.
    pub async fn recent(
        &self,
        count: usize,
        is_wanted: impl Fn(&BackupManifest) -> bool,
    ) -> Result<Vec<(String, BackupManifest)>, BackupError> {
        let mut recent = Vec::new();
        for name in self.names().await?.into_iter().rev() {
            match self.examine(&name).await? {
                Ok(manifest) if is_wanted(&manifest) => recent.push((name, manifest)),
                _ => {}
            }
            if recent.len() >= count {
                break;
            }
        }
        Ok(recent)
    }

    /// Returns the manifest of a backup.
    pub async fn manifest(&self, name: &str) -> Result<BackupManifest, BackupError> {
        let text = match self.get(name, MANIFEST).await {
            Err(error) if error.is_absent() => {
                return Err(BackupError::Incomplete(self.file(name, MANIFEST)));
            }
            text => text?,
        };
        BackupManifest::decode(&text).map_err(|what| self.damaged(name, MANIFEST, what))
    }

    /// Returns the manifest of a backup, or the reason why this backup has none. Errors: the whole store has failed.
    pub(super) async fn examine(
        &self,
        name: &str,
    ) -> Result<Result<BackupManifest, BackupError>, BackupError> {
        match self.manifest(name).await {
            Err(error) if !self.concerns_one_file(&error) => Err(error),
            manifest => Ok(manifest),
        }
    }

    /// Returns true if other files can be read despite an error. A backup of another user, or one that was moved to cold
    /// storage, must not prevent new ones.
    pub(super) fn concerns_one_file(&self, error: &BackupError) -> bool {
        use StoreError::{NotFound, PermissionDenied};
        match error {
            BackupError::Store { error, .. } => {
                self.medium.fails_by_file()
                    || matches!(error, NotFound { .. } | PermissionDenied { .. })
            }
            other => !matches!(other, BackupError::Stopped),
        }
    }

    /// Returns the names of all backups, complete or not, the oldest first.
    pub(super) async fn names(&self) -> Result<Vec<String>, BackupError> {
        let listed = self.medium.folders().await;
        let mut names = match listed.map_err(|error| self.failed("", "", error)) {
            Err(error) if error.is_absent() => Vec::new(),
            names => names?,
        };
        names.retain(|name| is_name(name));
        names.sort_unstable();
        Ok(names)
    }

    /// Returns the names of the files of a backup.
    pub(super) async fn files(&self, backup: &str) -> Result<Vec<String>, BackupError> {
        let listed = self.medium.files(backup).await;
        listed.map_err(|error| self.failed(backup, "", error))
    }

    pub(super) async fn get(&self, backup: &str, file: &str) -> Result<Bytes, BackupError> {
        let read = self.medium.get((backup, file), FILE_BYTES_MAX).await;
        read.map_err(|error| self.failed(backup, file, error))
    }

    pub(super) async fn put(
        &self,
        backup: &str,
        file: &str,
        bytes: Bytes,
    ) -> Result<(), BackupError> {
        let put = self.medium.put((backup, file), bytes).await;
        put.map_err(|error| self.failed(backup, file, error))
    }

    /// Copies a file without reading it. Returns false if the store cannot: the file may have been deleted.
    pub(super) async fn copy(&self, from: (&str, &str), to: (&str, &str)) -> bool {
        self.medium.copy(from, to).await.is_ok()
    }

    /// Deletes a file, if it exists.
    pub(super) async fn delete(&self, backup: &str, file: &str) -> Result<(), BackupError> {
        match self.medium.delete((backup, file)).await {
            Ok(()) | Err(MediumError::Store(StoreError::NotFound { .. })) => Ok(()),
            Err(error) => Err(self.failed(backup, file, error)),
        }
    }

    /// Deletes the folder of a backup if it is empty.
    pub(super) async fn remove_empty_folder(&self, backup: &str) -> Result<(), BackupError> {
        let removed = self.medium.remove_empty_folder(backup).await;
        removed.map_err(|error| self.failed(backup, "", error))
    }

    /// Returns the error about a damaged file.
    pub(super) fn damaged(&self, backup: &str, file: &str, what: impl ToString) -> BackupError {
        BackupError::Damaged {
            file: self.file(backup, file),
            what: what.to_string(),
        }
    }

    fn failed(&self, backup: &str, file: &str, error: MediumError) -> BackupError {
        match error {
            MediumError::Store(error) => BackupError::Store {
                file: self.file(backup, file),
                error,
            },
            MediumError::TooLarge => self.damaged(backup, file, "it is too large"),
            MediumError::NotMade(error) => error,
        }
    }

    /// Returns the name of a file for messages.
    fn file(&self, backup: &str, file: &str) -> String {
        let parts = [self.place(), backup, file].into_iter();
        let parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
        parts.join("/")
    }
}
