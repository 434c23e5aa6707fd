//! A disk that shows another one and never writes to it. Changes stay in memory and are lost with the value.
//! It answers what opening a data directory would lead to.

use std::{collections::BTreeSet, io::ErrorKind, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;

use super::{Disk, DiskError, DiskResult, File, MemDisk, read_past_bad_sectors};

/// A disk in memory in front of another one, for one user at a time. Writes cost memory: a file of the base
/// disk is copied as a whole before its first byte changes.
pub struct Overlay {
    base: Arc<dyn Disk>,
    memory: MemDisk,
    /// Names of the base disk that were removed or replaced.
    hidden: Mutex<BTreeSet<String>>,
}

/// A file of an overlay that may not have been written to yet.
struct OverlayFile {
    path: String,
    base: Arc<dyn File>,
    memory: MemDisk,
}

impl Overlay {
    /// Creates an overlay of `base`, which must not be written to meanwhile.
    pub fn new(base: Arc<dyn Disk>) -> Self {
        Overlay {
            base,
            memory: MemDisk::new(),
            hidden: Mutex::default(),
        }
    }

    /// Opens a file of the base disk. Errors: `NotFound` if it is hidden.
    async fn base(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        if self.hidden.lock().contains(path) {
            let what = "it was removed";
            return Err(DiskError::because("open", path, ErrorKind::NotFound, what));
        }
        self.base.open(path).await
    }

    /// Checks that a name is free. Errors: `AlreadyExists` if it is taken.
    async fn check_free(&self, op: &'static str, path: &str) -> DiskResult<()> {
        match self.open(path).await {
            Err(error) if error.kind == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
            Ok(_) => Err(DiskError::because(
                op,
                path,
                ErrorKind::AlreadyExists,
                "exists",
            )),
        }
    }

    /// Copies a file into memory unless it is there already.
    async fn fetch(&self, path: &str) -> DiskResult<()> {
        match self.memory.open(path).await {
            Err(error) if error.kind == ErrorKind::NotFound => {
                let base = self.base(path).await?;
                copy(&self.memory, base.as_ref(), path).await.map(drop)
            }
            opened => opened.map(drop),
        }
    }

    /// Creates the directory above a path in memory.
    async fn create_parent(&self, path: &str) -> DiskResult<()> {
        match path.rsplit_once('/') {
            Some((dir, _)) => self.memory.create_dir(dir).await,
            None => Ok(()),
        }
    }
}

/// Copies a file into memory, under a name that is free there.
async fn copy(memory: &MemDisk, file: &dyn File, path: &str) -> DiskResult<Arc<dyn File>> {
    let bytes = read_past_bad_sectors(file, 0, file.length().await? as usize).await?;
    let copy = create(memory, path).await?;
    copy.append(&bytes).await?;
    Ok(copy)
}

/// Creates a file in memory, and the directories above it.
async fn create(memory: &MemDisk, path: &str) -> DiskResult<Arc<dyn File>> {
    if let Some((dir, _)) = path.rsplit_once('/') {
        memory.create_dir(dir).await?;
    }
    memory.create(path).await
}

#[async_trait]
impl Disk for Overlay {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        match self.memory.open(path).await {
            Err(error) if error.kind == ErrorKind::NotFound => Ok(Arc::new(OverlayFile {
                path: path.to_owned(),
                base: self.base(path).await?,
                memory: self.memory.clone(),
            })),
            opened => opened,
        }
    }

    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        self.check_free("create", path).await?;
        create(&self.memory, path).await
    }

    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        self.memory.create_dir(path).await
    }

    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        let (memory, base) = (self.memory.list(dir).await, self.base.list(dir).await);
        if let (Err(_), Err(error)) = (&memory, &base) {
            return Err(error.clone());
        }
        let hidden = self.hidden.lock();
        let is_there = |name: &String| match dir {
            "" => !hidden.contains(name),
            dir => !hidden.contains(&format!("{dir}/{name}")),
        };
        let mut names: BTreeSet<String> = base.unwrap_or_default().into_iter().collect();
        names.retain(is_there);
        names.extend(memory.unwrap_or_default());
        Ok(names.into_iter().collect())
    }

    async fn link(&self, from: &str, to: &str) -> DiskResult<()> {
        self.check_free("link", to).await?;
        self.fetch(from).await?;
        self.create_parent(to).await?;
        self.memory.link(from, to).await
    }

    async fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        self.fetch(from).await?;
        self.create_parent(to).await?;
        self.memory.rename(from, to).await?;
        self.hidden.lock().extend([from.to_owned(), to.to_owned()]);
        Ok(())
    }

    async fn remove(&self, path: &str) -> DiskResult<()> {
        match self.memory.remove(path).await {
            Err(error) if error.kind == ErrorKind::NotFound => {
                self.base(path).await?;
            }
            removed => removed?,
        }
        self.hidden.lock().insert(path.to_owned());
        Ok(())
    }

    async fn sync_dir(&self, _: &str) -> DiskResult<()> {
        Ok(())
    }
}

impl OverlayFile {
    /// Returns the file in memory, or `None` if it was not written to yet.
    async fn written(&self) -> Option<Arc<dyn File>> {
        self.memory.open(&self.path).await.ok()
    }

    /// Returns the file in memory for writing, and copies it first if needed.
    async fn to_write(&self) -> DiskResult<Arc<dyn File>> {
        match self.written().await {
            Some(file) => Ok(file),
            None => copy(&self.memory, self.base.as_ref(), &self.path).await,
        }
    }
}

#[async_trait]
impl File for OverlayFile {
    async fn read_at(&self, offset: u64, length: usize) -> DiskResult<Bytes> {
        match self.written().await {
            Some(file) => file.read_at(offset, length).await,
            None => self.base.read_at(offset, length).await,
        }
    }

    async fn append(&self, bytes: &[u8]) -> DiskResult<u64> {
        self.to_write().await?.append(bytes).await
    }

    async fn write_at(&self, offset: u64, bytes: &[u8]) -> DiskResult<()> {
        self.to_write().await?.write_at(offset, bytes).await
    }

    async fn truncate(&self, length: u64) -> DiskResult<()> {
        self.to_write().await?.truncate(length).await
    }

    async fn sync(&self) -> DiskResult<()> {
        Ok(())
    }

    async fn length(&self) -> DiskResult<u64> {
        match self.written().await {
            Some(file) => file.length().await,
            None => self.base.length().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn content(disk: &dyn Disk, path: &str) -> Bytes {
        let file = disk.open(path).await.unwrap();
        file.read_at(0, 100).await.unwrap()
    }

    async fn put(disk: &dyn Disk, path: &str, bytes: &str) {
        let file = disk.create(path).await.unwrap();
        file.append(bytes.as_bytes()).await.unwrap();
    }

    #[tokio::test]
    async fn writes_are_visible_and_the_base_disk_is_unchanged() {
        let base = MemDisk::new();
        base.create_dir("d").await.unwrap();
        for name in ["a", "d/b", "d/c", "d/e"] {
            put(&base, name, name).await;
        }
        let disk = Overlay::new(Arc::new(base.clone()));
        assert_eq!(disk.list("d").await.unwrap(), ["b", "c", "e"]);
        let early = disk.open("a").await.unwrap();
        disk.open("a").await.unwrap().append(b"+").await.unwrap();
        early.write_at(0, b"A").await.unwrap();
        assert_eq!(content(&disk, "a").await, "A+");
        disk.rename("d/b", "d/c").await.unwrap();
        disk.remove("d/e").await.unwrap();
        assert_eq!(disk.list("d").await.unwrap(), ["c"]);
        assert_eq!(content(&disk, "d/c").await, "d/b");
        put(&disk, "d/e", "new").await;
        assert!(disk.create("d/e").await.is_err(), "taken in memory");
        assert!(disk.create("a").await.is_err(), "taken in the base");
        disk.link("d/e", "d/f").await.unwrap();
        assert_eq!(content(&disk, "d/f").await, "new");
        assert_eq!(disk.list("").await.unwrap(), ["a", "d/"]);
        assert!(disk.open("d/b").await.is_err() && disk.list("x").await.is_err());

        assert_eq!(base.list("d").await.unwrap(), ["b", "c", "e"]);
        for name in ["a", "d/b", "d/c", "d/e"] {
            assert_eq!(content(&base, name).await, name);
        }
    }
}
