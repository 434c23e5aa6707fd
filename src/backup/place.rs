//! The places that an operator can name: a directory, or a bucket of an object store.

use std::{
    io::{self, ErrorKind},
    path::{self, Component, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use bytes::Bytes;
use object_store::{ListResult, ObjectStore, ObjectStoreExt, path::Path};
use sisyphus_env::resolve_path;

use super::{
    BackupError, BackupStore, StoreError,
    bucket::S3Bucket,
    contain::blocking,
    directory,
    error::PLAIN,
    medium::{BackupFile, BackupMedium, MediumError},
    store::store_on,
};

/// The name of the store in errors about a variable of the environment.
pub(super) const SETTING: &str = "environment";

/// A directory with a folder for each backup.
#[derive(Debug)]
struct DirectoryMedium(PathBuf);

/// A part of a bucket.
#[derive(Debug)]
struct BucketMedium {
    bucket: S3Bucket,
    /// The folder with all backups.
    root: Path,
    /// The place as the operator wrote it.
    place: String,
}

impl BackupStore {
    /// Opens `s3://BUCKET/PATH`, or a directory, which may not exist yet. The credentials and the endpoint of an object store
    /// come from the variables that Amazon's own programs use (`AWS_ACCESS_KEY_ID`, `AWS_ENDPOINT_URL` …), which are read at
    /// the first request. Errors: the place is malformed.
    pub fn open(place: &str) -> Result<BackupStore, BackupError> {
        let name = place.trim_end_matches('/');
        let medium = parse(place, name).map_err(|reason| BackupError::Place {
            place: place.to_owned(),
            reason,
        })?;
        Ok(store_on(medium, name))
    }

    /// Creates a place in any object store.
    #[cfg(test)]
    pub(super) fn new(objects: Arc<dyn ObjectStore>, root: Path, place: &str) -> BackupStore {
        let medium = BucketMedium {
            bucket: S3Bucket::with_client(objects),
            root,
            place: place.to_owned(),
        };
        store_on(Arc::new(medium), place)
    }
}

impl BackupError {
    /// Creates the error about a variable of the environment.
    pub(super) fn setting(place: &str, what: String) -> BackupError {
        let (file, store, source) = (place.to_owned(), SETTING, what.into());
        let error = StoreError::Generic { store, source };
        BackupError::Store { file, error }
    }

    /// Returns true if a variable of the environment must be corrected.
    #[doc(hidden)]
    pub fn is_setting(&self) -> bool {
        matches!(
            self,
            BackupError::Store {
                error: StoreError::Generic { store: SETTING, .. },
                ..
            }
        )
    }
}

/// Returns the medium of a place. `name` is for messages. Errors: the reason why the place is malformed.
fn parse(place: &str, name: &str) -> Result<Arc<dyn BackupMedium>, String> {
    match place.split_once("://") {
        Some(("s3", rest)) => {
            let (bucket, folder) = rest.split_once('/').unwrap_or((rest, ""));
            Ok(Arc::new(BucketMedium {
                root: Path::parse(folder).map_err(|error| error.to_string())?,
                bucket: S3Bucket::new(bucket)?,
                place: name.to_owned(),
            }))
        }
        Some((scheme, _)) => Err(format!("{scheme} is not supported")),
        None => {
            let mut root = path::absolute(place).map_err(|error| error.to_string())?;
            // Only if needed: a symbolic link may get another target while a server runs.
            if root.components().any(|name| name == Component::ParentDir) {
                root = resolve_path(&root).map_err(|error| error.to_string())?;
            }
            Ok(Arc::new(DirectoryMedium(root)))
        }
    }
}

/// Returns the parts of a file's path. Empty names stand for the folder above.
fn steps((backup, file): BackupFile<'_>) -> impl Iterator<Item = &str> {
    [backup, file].into_iter().filter(|name| !name.is_empty())
}

impl DirectoryMedium {
    fn path(&self, file: BackupFile<'_>) -> PathBuf {
        self.0.join(Vec::from_iter(steps(file)).join("/"))
    }
}

#[async_trait]
impl BackupMedium for DirectoryMedium {
    async fn folders(&self) -> Result<Vec<String>, MediumError> {
        let path = self.path(("", ""));
        local(move || directory::names(&path, true)).await
    }

    async fn files(&self, folder: &str) -> Result<Vec<String>, MediumError> {
        let path = self.path((folder, ""));
        local(move || directory::names(&path, false)).await
    }

    async fn get(&self, file: BackupFile<'_>, bytes_max: u64) -> Result<Bytes, MediumError> {
        let path = self.path(file);
        local(move || directory::read(&path, bytes_max).map(Bytes::from)).await
    }

    async fn put(&self, file: BackupFile<'_>, bytes: Bytes) -> Result<(), MediumError> {
        let path = self.path(file);
        local(move || directory::write(&path, &bytes)).await
    }

    async fn copy(&self, from: BackupFile<'_>, to: BackupFile<'_>) -> Result<(), MediumError> {
        let (from, to) = (self.path(from), self.path(to));
        local(move || directory::link(&from, &to)).await
    }

    async fn delete(&self, file: BackupFile<'_>) -> Result<(), MediumError> {
        let path = self.path(file);
        local(move || directory::remove(&path)).await
    }

    async fn remove_empty_folder(&self, folder: &str) -> Result<(), MediumError> {
        let path = self.path((folder, ""));
        let removed = blocking(move || directory::remove_if_empty(&path)).await;
        removed.map_err(MediumError::NotMade)
    }

    fn fails_by_file(&self) -> bool {
        true
    }
}

/// Executes work on files. Its error becomes that of a store.
async fn local<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, MediumError> {
    let done = blocking(work).await.map_err(MediumError::NotMade)?;
    done.map_err(|error| {
        let (path, kind, source) = (String::new(), error.kind(), error.into());
        MediumError::Store(match kind {
            ErrorKind::NotFound => StoreError::NotFound { path, source },
            ErrorKind::PermissionDenied => StoreError::PermissionDenied { path, source },
            _ => StoreError::Generic {
                store: PLAIN,
                source,
            },
        })
    })
}

impl BucketMedium {
    /// Errors: the settings of the bucket cannot be used.
    async fn objects(&self) -> Result<Arc<dyn ObjectStore>, MediumError> {
        let client = self.bucket.client(&self.place).await;
        client.map_err(MediumError::NotMade)
    }

    fn path(&self, file: BackupFile<'_>) -> Path {
        steps(file).fold(self.root.clone(), Path::join)
    }

    async fn list(&self, folder: &str) -> Result<ListResult, MediumError> {
        let (objects, path) = (self.objects().await?, self.path((folder, "")));
        Ok(objects.list_with_delimiter(Some(&path)).await?)
    }
}

fn last_names<'a>(paths: impl Iterator<Item = &'a Path>) -> Vec<String> {
    let names = paths.filter_map(Path::filename);
    names.map(str::to_owned).collect()
}

#[async_trait]
impl BackupMedium for BucketMedium {
    async fn folders(&self) -> Result<Vec<String>, MediumError> {
        Ok(last_names(self.list("").await?.common_prefixes.iter()))
    }

    async fn files(&self, folder: &str) -> Result<Vec<String>, MediumError> {
        let objects = self.list(folder).await?.objects;
        Ok(last_names(objects.iter().map(|object| &object.location)))
    }

    async fn get(&self, file: BackupFile<'_>, bytes_max: u64) -> Result<Bytes, MediumError> {
        let found = self.objects().await?.get(&self.path(file)).await?;
        if found.meta.size > bytes_max {
            return Err(MediumError::TooLarge);
        }
        Ok(found.bytes().await?)
    }

    async fn put(&self, file: BackupFile<'_>, bytes: Bytes) -> Result<(), MediumError> {
        let objects = self.objects().await?;
        objects.put(&self.path(file), bytes.into()).await?;
        Ok(())
    }

    async fn copy(&self, from: BackupFile<'_>, to: BackupFile<'_>) -> Result<(), MediumError> {
        let objects = self.objects().await?;
        Ok(objects.copy(&self.path(from), &self.path(to)).await?)
    }

    async fn delete(&self, file: BackupFile<'_>) -> Result<(), MediumError> {
        Ok(self.objects().await?.delete(&self.path(file)).await?)
    }
}
