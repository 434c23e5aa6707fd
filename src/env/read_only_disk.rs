//! A directory of the operating system that is only read, and may lie on a read-only file system.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

use std::{
    fs,
    io::{self, ErrorKind},
    path::{Component, Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use rustix::io::Errno;

use super::{
    Disk, DiskError, DiskResult, File,
    disk::{check_dir, check_path},
    open_file,
    os_lock::FileLock,
};

/// The file by which an [`OsDisk`](super::OsDisk) locks its root.
const LOCK: &str = "LOCK";

/// The files below one directory. Every change is refused, and not even a lock file is created.
#[derive(Debug)]
pub struct ReadOnlyDisk {
    root: PathBuf,
    _lock: Option<FileLock>,
}

impl ReadOnlyDisk {
    /// Shows a directory that others may change meanwhile.
    pub fn unlocked(root: &Path) -> ReadOnlyDisk {
        ReadOnlyDisk {
            root: root.to_owned(),
            _lock: None,
        }
    }

    /// Shows a directory, and keeps every [`OsDisk`](super::OsDisk) from opening it. The root of that disk may be a
    /// directory above, so the nearest lock file counts. `root` must be [resolved](resolve_path).
    ///
    /// Errors: `ResourceBusy`, with the path of the lock file, if the directory is open.
    pub fn locked(root: &Path) -> DiskResult<ReadOnlyDisk> {
        fs::read_dir(root).map_err(|error| named("open", root, &error))?;
        let mut locks = root.ancestors().map(|dir| dir.join(LOCK));
        let lock = locks.find(|lock| lock.is_file()).map(|path| {
            let lock = lock_shared(&path);
            lock.map_err(|error| named("lock", &path, &error))
        });
        Ok(ReadOnlyDisk {
            root: root.to_owned(),
            _lock: lock.transpose()?,
        })
    }

    /// Does the same as [`Self::locked`] for the source of a copy. `None` if the directory `to` lies within it.
    #[doc(hidden)]
    pub fn source_of(from: &Path, to: &Path) -> DiskResult<Option<ReadOnlyDisk>> {
        let from = resolve_path(from)?;
        let is_apart = !resolve_path(to)?.starts_with(&from);
        is_apart.then(|| ReadOnlyDisk::locked(&from)).transpose()
    }

    fn names(&self, dir: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.root.join(dir))? {
            let entry = entry?;
            // Follows symbolic links: an operator may have moved a directory to another disk.
            let slash = if entry.path().is_dir() { "/" } else { "" };
            names.push(format!("{}{slash}", entry.file_name().to_string_lossy()));
        }
        names.retain(|name| !(dir.is_empty() && name == LOCK));
        names.sort();
        Ok(names)
    }
}

/// Returns the absolute path without symbolic links and `..`. Its end need not exist.
pub fn resolve_path(path: &Path) -> DiskResult<PathBuf> {
    let absolute = std::path::absolute(path).map_err(|error| named("open", path, &error))?;
    let mut resolved = PathBuf::new();
    for component in absolute.components() {
        match component {
            Component::ParentDir => drop(resolved.pop()),
            name => resolved.push(name),
        }
        resolved = resolved.canonicalize().unwrap_or(resolved);
    }
    Ok(resolved)
}

fn lock_shared(path: &Path) -> io::Result<FileLock> {
    match FileLock::shared(fs::File::open(path)?) {
        Ok(lock) => Ok(lock),
        Err(Errno::WOULDBLOCK) => Err(ErrorKind::ResourceBusy.into()),
        Err(error) => Err(error.into()),
    }
}

fn named(op: &'static str, path: &Path, error: &io::Error) -> DiskError {
    DiskError::new(op, &path.to_string_lossy(), error)
}

fn refuse<T>(op: &'static str, path: &str) -> DiskResult<T> {
    let (kind, reason) = (ErrorKind::ReadOnlyFilesystem, "the directory is only read");
    Err(DiskError::because(op, path, kind, reason))
}

#[async_trait]
impl Disk for ReadOnlyDisk {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        check_path("open", path)?;
        let opened = open_file(&self.root.join(path)).await;
        let path = path.to_owned();
        opened.map_err(|error| DiskError { path, ..error })
    }

    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        check_dir("list", dir)?;
        let shown = if dir.is_empty() {
            &self.root
        } else {
            Path::new(dir)
        };
        self.names(dir)
            .map_err(|error| named("list", shown, &error))
    }

    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        refuse("create", path)
    }

    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        refuse("create_dir", path)
    }

    async fn link(&self, _: &str, to: &str) -> DiskResult<()> {
        refuse("link", to)
    }

    async fn rename(&self, from: &str, _: &str) -> DiskResult<()> {
        refuse("rename", from)
    }

    async fn remove(&self, path: &str) -> DiskResult<()> {
        refuse("remove", path)
    }

    async fn sync_dir(&self, dir: &str) -> DiskResult<()> {
        refuse("sync_dir", dir)
    }
}
