//! The place of backups: a directory, or a bucket of an object store.

use std::{
    io::{self, ErrorKind},
    path::{self, Component, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use object_store::{ObjectStore, ObjectStoreExt, path::Path};
use sisyphus_env::resolve_path;

use super::{
    BackupError, BackupManifest,
    bucket::S3Bucket,
    contain::blocking,
    directory,
    names::{MANIFEST, is_name, is_own_file},
};

/// The size of the largest file that is read, in bytes. A larger one is not ours.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// A place with any number of backups.
#[derive(Clone, Debug)]
pub struct BackupStore {
    medium: Medium,
    /// The place as the operator wrote it.
    place: String,
}

/// The storage of a place, and the folder with all backups in it.
#[derive(Clone, Debug)]
enum Medium {
    Directory(PathBuf),
    Bucket(Arc<S3Bucket>, Path),
}

/// A file or folder of a place.
enum Located {
    File(PathBuf),
    Object(Arc<dyn ObjectStore>, Path),
}

/// A backup in a store.
#[derive(Debug)]
pub struct StoredBackup {
    /// The name, which begins with the time.
    pub name: String,
    /// The manifest. An error if the backup is incomplete, or the manifest damaged or unreadable.
    pub manifest: Result<BackupManifest, BackupError>,
}

impl BackupStore {
    /// Opens `s3://BUCKET/PATH`, or a directory, which may not exist yet. The credentials and the endpoint of an object store
    /// come from the variables that Amazon's own programs use (`AWS_ACCESS_KEY_ID`, `AWS_ENDPOINT_URL` …), which are read at
    /// the first request. Errors: the place is malformed.
    pub fn open(place: &str) -> Result<BackupStore, BackupError> {
        let medium = Medium::parse(place).map_err(|reason| BackupError::Place {
            place: place.to_owned(),
            reason,
        })?;
        let place = place.trim_end_matches('/').to_owned();
        Ok(BackupStore { medium, place })
    }

    /// Creates a place in any object store.
    #[cfg(test)]
    pub(super) fn new(objects: Arc<dyn ObjectStore>, root: Path, place: &str) -> BackupStore {
        BackupStore {
            medium: Medium::Bucket(Arc::new(S3Bucket::with_client(objects)), root),
            place: place.to_owned(),
        }
    }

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
        use object_store::Error::{NotFound, PermissionDenied};
        match error {
            BackupError::Store { error, .. } => {
                matches!(self.medium, Medium::Directory(_))
                    || matches!(error, NotFound { .. } | PermissionDenied { .. })
            }
            other => !matches!(other, BackupError::Stopped),
        }
    }

    /// Returns the names of all backups, complete or not, the oldest first.
    pub(super) async fn names(&self) -> Result<Vec<String>, BackupError> {
        let mut names = match self.children("", true).await {
            Err(error) if error.is_absent() => Vec::new(),
            names => names?,
        };
        names.retain(|name| is_name(name));
        names.sort_unstable();
        Ok(names)
    }

    /// Returns the names of the files of a backup.
    pub(super) async fn files(&self, backup: &str) -> Result<Vec<String>, BackupError> {
        self.children(backup, false).await
    }

    async fn children(&self, folder: &str, folders: bool) -> Result<Vec<String>, BackupError> {
        let names = match self.locate(folder, "").await? {
            Located::File(path) => local(move || directory::names(&path, folders)).await?,
            Located::Object(objects, path) => {
                let listed = objects.list_with_delimiter(Some(&path)).await;
                listed.map(|listed| {
                    let paths: Vec<Path> = match folders {
                        true => listed.common_prefixes,
                        false => listed.objects.into_iter().map(|it| it.location).collect(),
                    };
                    let names = paths.iter().filter_map(Path::filename);
                    names.map(str::to_owned).collect()
                })
            }
        };
        names.map_err(|error| self.failed(folder, "", error))
    }

    pub(super) async fn get(&self, backup: &str, file: &str) -> Result<Bytes, BackupError> {
        let failed = |error| self.failed(backup, file, error);
        match self.locate(backup, file).await? {
            Located::File(path) => {
                let read = local(move || directory::read(&path, FILE_BYTES_MAX)).await?;
                read.map(Bytes::from).map_err(failed)
            }
            Located::Object(objects, path) => {
                let found = objects.get(&path).await.map_err(failed)?;
                if found.meta.size > FILE_BYTES_MAX {
                    return Err(self.damaged(backup, file, "it is too large"));
                }
                found.bytes().await.map_err(failed)
            }
        }
    }

    pub(super) async fn put(
        &self,
        backup: &str,
        file: &str,
        bytes: Bytes,
    ) -> Result<(), BackupError> {
        let put = match self.locate(backup, file).await? {
            Located::File(path) => local(move || directory::write(&path, &bytes)).await?,
            Located::Object(objects, path) => objects.put(&path, bytes.into()).await.map(drop),
        };
        put.map_err(|error| self.failed(backup, file, error))
    }

    /// Copies a file without reading it. Returns false if the store cannot: the file may have been deleted.
    pub(super) async fn copy(&self, from: (&str, &str), to: (&str, &str)) -> bool {
        let from = self.locate(from.0, from.1).await.ok();
        let to = self.locate(to.0, to.1).await.ok();
        match from.zip(to) {
            Some((Located::File(from), Located::File(to))) => {
                let linked = blocking(move || directory::link(&from, &to)).await;
                matches!(linked, Ok(Ok(())))
            }
            Some((Located::Object(objects, from), Located::Object(_, to))) => {
                objects.copy(&from, &to).await.is_ok()
            }
            _ => false,
        }
    }

    /// Deletes a file, if it exists.
    pub(super) async fn delete(&self, backup: &str, file: &str) -> Result<(), BackupError> {
        let deleted = match self.locate(backup, file).await? {
            Located::File(path) => local(move || directory::remove(&path)).await?,
            Located::Object(objects, path) => objects.delete(&path).await,
        };
        match deleted {
            Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.failed(backup, file, error)),
        }
    }

    /// Deletes the folder of a backup if it is empty. A bucket has no empty folders.
    pub(super) async fn remove_empty_folder(&self, backup: &str) -> Result<(), BackupError> {
        match self.locate(backup, "").await? {
            Located::File(path) => blocking(move || directory::remove_if_empty(&path)).await,
            Located::Object(..) => Ok(()),
        }
    }

    /// Returns the error about a damaged file.
    pub(super) fn damaged(&self, backup: &str, file: &str, what: impl ToString) -> BackupError {
        BackupError::Damaged {
            file: self.file(backup, file),
            what: what.to_string(),
        }
    }

    fn failed(&self, backup: &str, file: &str, error: object_store::Error) -> BackupError {
        BackupError::Store {
            file: self.file(backup, file),
            error,
        }
    }

    /// Finds a file. Empty names stand for the folder above. Errors: the settings of the bucket cannot be used.
    async fn locate(&self, backup: &str, file: &str) -> Result<Located, BackupError> {
        let names: Vec<&str> = [backup, file]
            .into_iter()
            .filter(|it| !it.is_empty())
            .collect();
        Ok(match &self.medium {
            Medium::Directory(root) => Located::File(root.join(names.join("/"))),
            Medium::Bucket(bucket, root) => {
                let path = names.into_iter().fold(root.clone(), Path::join);
                Located::Object(bucket.client(&self.place).await?, path)
            }
        })
    }

    /// Returns the name of a file for messages.
    fn file(&self, backup: &str, file: &str) -> String {
        let parts = [self.place(), backup, file].into_iter();
        let parts: Vec<&str> = parts.filter(|part| !part.is_empty()).collect();
        parts.join("/")
    }
}

impl Medium {
    /// Errors: the reason why the place is malformed.
    fn parse(place: &str) -> Result<Medium, String> {
        match place.split_once("://") {
            Some(("s3", rest)) => {
                let (bucket, folder) = rest.split_once('/').unwrap_or((rest, ""));
                let root = Path::parse(folder).map_err(|error| error.to_string())?;
                Ok(Medium::Bucket(Arc::new(S3Bucket::new(bucket)?), root))
            }
            Some((scheme, _)) => Err(format!("{scheme} is not supported")),
            None => {
                let root = path::absolute(place).map_err(|error| error.to_string())?;
                // Only if needed: a symbolic link may get another target while a server runs.
                match root.components().any(|name| name == Component::ParentDir) {
                    true => resolve_path(&root).map_err(|error| error.to_string()),
                    false => Ok(root),
                }
                .map(Medium::Directory)
            }
        }
    }
}

/// Executes work on files. Its error becomes that of a store.
async fn local<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<object_store::Result<T>, BackupError> {
    Ok(blocking(work).await?.map_err(|error| {
        let (path, kind, source) = (String::new(), error.kind(), error.into());
        match kind {
            ErrorKind::NotFound => object_store::Error::NotFound { path, source },
            ErrorKind::PermissionDenied => object_store::Error::PermissionDenied { path, source },
            _ => {
                let store = super::error::PLAIN;
                object_store::Error::Generic { store, source }
            }
        }
    }))
}
