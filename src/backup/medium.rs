//! The storage of a place: folders of files, each of which is written whole and in one step.

use std::fmt::Debug;

use async_trait::async_trait;
use bytes::Bytes;

use super::{BackupError, StoreError};

/// A file of a place: the name of its backup, and its own name.
pub type BackupFile<'a> = (&'a str, &'a str);

/// The reason why a request to a medium has failed. A request that changes something may have had its effect.
#[derive(Debug)]
pub enum MediumError {
    /// The medium returned an error.
    Store(StoreError),
    /// The file is larger than the caller accepts.
    TooLarge,
    /// The request could not be made.
    NotMade(BackupError),
}

/// A directory, a bucket of an object store, or a simulation of them.
#[async_trait]
pub trait BackupMedium: Debug + Send + Sync {
    /// Returns the names of the folders at the place.
    async fn folders(&self) -> Result<Vec<String>, MediumError>;

    /// Returns the names of the files in a folder, which may not exist.
    async fn files(&self, folder: &str) -> Result<Vec<String>, MediumError>;

    /// Reads a file, or at most `bytes_max` bytes of it.
    async fn get(&self, file: BackupFile<'_>, bytes_max: u64) -> Result<Bytes, MediumError>;

    /// Creates or replaces a file, durably.
    async fn put(&self, file: BackupFile<'_>, bytes: Bytes) -> Result<(), MediumError>;

    /// Copies a file without transferring it, durably.
    async fn copy(&self, from: BackupFile<'_>, to: BackupFile<'_>) -> Result<(), MediumError>;

    /// Deletes a file.
    async fn delete(&self, file: BackupFile<'_>) -> Result<(), MediumError>;

    /// Deletes a folder if it is empty. A bucket has no empty folders.
    async fn remove_empty_folder(&self, _folder: &str) -> Result<(), MediumError> {
        Ok(())
    }

    /// Returns true if every error about a file concerns that file alone. A bucket can fail as a whole.
    fn fails_by_file(&self) -> bool {
        false
    }
}

impl From<StoreError> for MediumError {
    fn from(error: StoreError) -> MediumError {
        MediumError::Store(error)
    }
}
