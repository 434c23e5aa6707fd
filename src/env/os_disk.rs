//! The real disk: a directory of the operating system's file system.

#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "env is the access to the environment"
)]

use std::{
    collections::BTreeMap,
    fs,
    io::{self, ErrorKind},
    os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
    panic::RefUnwindSafe,
    path::{Path, PathBuf},
    sync::Arc,
};

use async_trait::async_trait;
use parking_lot::Mutex;
use rustix::io::Errno;

use super::{
    Disk, DiskError, DiskResult, DiskSpace, File,
    disk::{check_dir, check_path},
    os_file::{OsFile, blocking},
    os_lock::FileLock,
    platform, read_past_bad_sectors,
};

/// The file in the root whose lock marks the directory as in use. Hidden from `list`.
const LOCK: &str = "LOCK";

/// The suffix of a file that is being copied in the place of a hard link.
const PARTIAL_COPY: &str = ".partial";

/// The size of the pieces in which a file is copied, in bytes.
const COPY_PIECE_BYTES: usize = 1 << 20;

/// The files below one directory, which is locked for this process as long as the value exists.
///
/// Reads that the page cache answers run on the calling thread: a switch to another thread would cost more than they do.
/// So do writes, except on the threads that serve a server's requests, which never wait for the device. Other reads, syncs with
/// their writes, and everything that changes or reads directories run on a blocking thread. On a fast drive that switch costs as much as a
/// third of the sync itself. [`File::write_synced_now`] avoids it as long as syncs are fast and the runtime
/// has other threads for other tasks.
///
/// A symbolic link to a directory counts as that directory, which may be on another file system.
#[derive(Debug)]
pub struct OsDisk {
    root: PathBuf,
    _lock: FileLock,
    /// The linked directories in use, with their locks if their file systems have any. A copy of the root has the same links.
    linked: Mutex<BTreeMap<PathBuf, Option<FileLock>>>,
}

// As in earlier releases. No panic can leave the map of links half changed.
impl RefUnwindSafe for OsDisk {}

impl OsDisk {
    /// Creates the directory `root` if needed and locks it. Errors: `ResourceBusy` if another process holds
    /// the lock.
    pub fn open(root: &Path) -> DiskResult<OsDisk> {
        let shown = root.to_string_lossy();
        let named = |error: &io::Error| {
            let remedy = match error.kind() {
                ErrorKind::AlreadyExists | ErrorKind::NotADirectory => {
                    "a file is in the way; choose another directory"
                }
                ErrorKind::PermissionDenied => {
                    "run as the owner of the directory, change its owner, or choose another one"
                }
                _ => return DiskError::new("open", &shown, error),
            };
            DiskError::because("open", &shown, error.kind(), &format!("{error}: {remedy}"))
        };
        create_dir(root).map_err(|error| named(&error))?;
        warn_if_accessible(root);
        let lock = open_options()
            .create(true)
            .open(root.join(LOCK))
            .map_err(|error| named(&error))?;
        match FileLock::exclusive(lock) {
            Ok(lock) => Ok(OsDisk {
                root: root.to_owned(),
                _lock: lock,
                linked: Mutex::default(),
            }),
            Err(Errno::WOULDBLOCK) => Err(DiskError::because(
                "open",
                &shown,
                ErrorKind::ResourceBusy,
                "another process uses this directory: stop it, or choose another directory",
            )),
            Err(error) => Err(named(&error.into())),
        }
    }

    /// Returns the file's path in the operating system.
    fn file_path(&self, op: &'static str, path: &str) -> DiskResult<PathBuf> {
        check_path(op, path)?;
        if path == LOCK {
            let reason = "the lock of the data directory";
            return Err(DiskError::because(
                op,
                path,
                ErrorKind::InvalidInput,
                reason,
            ));
        }
        Ok(self.root.join(path))
    }

    /// Returns the directory's path in the operating system.
    fn dir_path(&self, op: &'static str, dir: &str) -> DiskResult<PathBuf> {
        check_dir(op, dir)?;
        Ok(self.root.join(dir))
    }

    /// Copies a file to a free name, which it gets when its content is durable.
    async fn copy(&self, from: &str, to: &str) -> DiskResult<()> {
        let partial = format!("{to}{PARTIAL_COPY}");
        // An earlier attempt may have left one.
        let _ = self.remove(&partial).await;
        let original = self.open(from).await?;
        let copy = self.create(&partial).await?;
        for offset in (0..original.length().await?).step_by(COPY_PIECE_BYTES) {
            let piece = read_past_bad_sectors(original.as_ref(), offset, COPY_PIECE_BYTES).await?;
            copy.append(&piece).await?;
        }
        copy.sync().await?;
        self.rename(&partial, to).await
    }
}

/// Opens a file outside the data directory for reading, such as a snapshot that an operator names.
pub async fn open_file(path: &Path) -> DiskResult<Arc<dyn File>> {
    let (shown, place) = (path.to_string_lossy(), path.to_owned());
    OsFile::open("open", &shown, move || fs::File::open(place)).await
}

#[async_trait]
impl Disk for OsDisk {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        let place = self.file_path("open", path)?;
        OsFile::open("open", path, move || open_options().open(place)).await
    }

    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        let place = self.file_path("create", path)?;
        let create = move || open_options().create_new(true).open(place);
        OsFile::open("create", path, create).await
    }

    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        let place = self.dir_path("create_dir", path)?;
        if self.linked.lock().contains_key(&place) {
            return Ok(());
        }
        let dir = place.clone();
        let is_root = path.is_empty();
        let create = move || {
            create_dir(&dir)?;
            let is_link = !is_root && dir.is_symlink();
            is_link.then(|| lock_linked(&dir)).transpose()
        };
        if let Some(lock) = blocking("create_dir", path, create).await? {
            self.linked.lock().insert(place, lock);
        }
        Ok(())
    }

    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        let place = self.dir_path("list", dir)?;
        let mut names = blocking("list", dir, move || read_names(&place)).await?;
        names.retain(|name| !(dir.is_empty() && name == LOCK));
        Ok(names)
    }

    async fn link(&self, from: &str, to: &str) -> DiskResult<()> {
        let (old, new) = (self.file_path("link", from)?, self.file_path("link", to)?);
        match blocking("link", to, move || fs::hard_link(old, new)).await {
            Err(error) if error.kind == ErrorKind::CrossesDevices => self.copy(from, to).await,
            linked => linked,
        }
    }

    async fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        let (old, new) = (
            self.file_path("rename", from)?,
            self.file_path("rename", to)?,
        );
        blocking("rename", from, move || fs::rename(old, new)).await
    }

    async fn remove(&self, path: &str) -> DiskResult<()> {
        let place = self.file_path("remove", path)?;
        blocking("remove", path, move || fs::remove_file(place)).await
    }

    async fn sync_dir(&self, dir: &str) -> DiskResult<()> {
        let place = self.dir_path("sync_dir", dir)?;
        blocking("sync_dir", dir, move || {
            platform::sync_dir(&fs::File::open(place)?)
        })
        .await
    }

    async fn space(&self) -> Option<DiskSpace> {
        let root = self.root.clone();
        blocking("space", "", move || space(&root)).await.ok()?
    }

    async fn separate_space(&self, dir: &str) -> Option<DiskSpace> {
        let (root, place) = (self.root.clone(), self.dir_path("space", dir).ok()?);
        let ask = move || {
            if fs::metadata(&place)?.dev() == fs::metadata(root)?.dev() {
                return Ok(None);
            }
            space(&place)
        };
        blocking("space", dir, ask).await.ok()?
    }
}

/// Returns the space of a directory's file system. `None` if that does not report its size.
fn space(dir: &Path) -> io::Result<Option<DiskSpace>> {
    let system = rustix::fs::statvfs(dir)?;
    Ok((system.f_blocks > 0).then(|| DiskSpace {
        free_bytes: system.f_bavail.saturating_mul(system.f_frsize),
        total_bytes: system.f_blocks.saturating_mul(system.f_frsize),
    }))
}

/// Opens the target of a link, and locks it if its file system can lock directories. Errors: another process has the lock.
fn lock_linked(link: &Path) -> io::Result<Option<FileLock>> {
    match FileLock::exclusive(fs::File::open(link)?) {
        Err(Errno::WOULDBLOCK) => Err(io::Error::new(
            ErrorKind::ResourceBusy,
            "another process uses the target of this link: stop it, or give this directory a copy of the target",
        )),
        locked => Ok(locked.ok()),
    }
}

/// Returns options for files that only their owner can access.
fn open_options() -> fs::OpenOptions {
    let mut options = fs::OpenOptions::new();
    options.read(true).write(true).mode(0o600);
    options
}

/// Creates a directory, and those above it, that only its owner can access.
pub fn create_dir(path: &Path) -> io::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(path)
}

/// Warns if other users can access the directory. One of another owner, such as the root of a volume in Kubernetes, is not
/// ours to change; all that is created in it is private.
fn warn_if_accessible(root: &Path) {
    let user = rustix::process::geteuid().as_raw();
    let is_open = |found: fs::Metadata| found.uid() == user && found.mode() & 0o007 != 0;
    if fs::metadata(root).is_ok_and(is_open) {
        tracing::warn!(
            "other users can access the data directory: run chmod 700 {}",
            root.display()
        );
    }
}

/// Returns the sorted names in a directory. Bytes that are not UTF-8 are replaced: such a name cannot be one of ours.
fn read_names(dir: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let mut name = entry.file_name().to_string_lossy().into_owned();
        let kind = entry.file_type()?;
        if kind.is_dir() || kind.is_symlink() && entry.path().is_dir() {
            name.push('/');
        }
        names.push(name);
    }
    names.sort();
    Ok(names)
}
