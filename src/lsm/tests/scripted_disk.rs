//! A disk in memory on which a test decides the result of each operation.

use std::{io::ErrorKind, sync::Arc};

use async_trait::async_trait;
use bytes::Bytes;

use crate::env::{Disk, DiskError, DiskResult, DiskSpace, File, MemDisk, task::watch::Receiver};

/// The result of an operation.
pub enum ScriptedResult {
    /// It succeeds.
    Go,
    /// It fails without effect.
    Fail(ErrorKind),
    /// It panics.
    Panic,
    /// It succeeds once this is true.
    Wait(Receiver<bool>),
}

/// Decides by the name of an operation and the path.
type Judge = dyn Fn(&'static str, &str) -> ScriptedResult + Send + Sync;

/// A disk with scripted results.
#[derive(Clone)]
pub struct ScriptedDisk {
    /// The disk that stores the data.
    pub disk: MemDisk,
    judge: Arc<Judge>,
}

/// A file of the disk.
struct ScriptedFile {
    file: Arc<dyn File>,
    scripted_disk: ScriptedDisk,
    path: String,
}

impl ScriptedDisk {
    /// A disk whose results `judge` decides.
    pub fn new(
        disk: MemDisk,
        judge: impl Fn(&'static str, &str) -> ScriptedResult + Send + Sync + 'static,
    ) -> Arc<ScriptedDisk> {
        let judge = Arc::new(judge);
        Arc::new(ScriptedDisk { disk, judge })
    }

    async fn ask(&self, op: &'static str, path: &str) -> DiskResult<()> {
        match (self.judge)(op, path) {
            ScriptedResult::Go => Ok(()),
            ScriptedResult::Fail(kind) => Err(DiskError::because(op, path, kind, "it was to fail")),
            ScriptedResult::Panic => panic!("the {op} of {path} was to panic"),
            ScriptedResult::Wait(mut gate) => {
                while !*gate.borrow_and_update() {
                    gate.changed().await.expect("a gate that is opened");
                }
                Ok(())
            }
        }
    }

    fn file(&self, path: &str, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(ScriptedFile {
            file,
            scripted_disk: self.clone(),
            path: path.to_owned(),
        })
    }
}

impl ScriptedFile {
    async fn ask(&self, op: &'static str) -> DiskResult<()> {
        self.scripted_disk.ask(op, &self.path).await
    }
}

#[async_trait]
impl Disk for ScriptedDisk {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        self.ask("open", path).await?;
        Ok(self.file(path, self.disk.open(path).await?))
    }
    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        self.ask("create", path).await?;
        Ok(self.file(path, self.disk.create(path).await?))
    }
    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        self.ask("create_dir", path).await?;
        self.disk.create_dir(path).await
    }
    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        self.ask("list", dir).await?;
        self.disk.list(dir).await
    }
    async fn link(&self, from: &str, to: &str) -> DiskResult<()> {
        self.ask("link", to).await?;
        self.disk.link(from, to).await
    }
    async fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        self.ask("rename", from).await?;
        self.disk.rename(from, to).await
    }
    async fn remove(&self, path: &str) -> DiskResult<()> {
        self.ask("remove", path).await?;
        self.disk.remove(path).await
    }
    async fn sync_dir(&self, dir: &str) -> DiskResult<()> {
        self.ask("sync_dir", dir).await?;
        self.disk.sync_dir(dir).await
    }
    async fn space(&self) -> Option<DiskSpace> {
        self.disk.space().await
    }
}

#[async_trait]
impl File for ScriptedFile {
    async fn read_at(&self, offset: u64, length: usize) -> DiskResult<Bytes> {
        self.ask("read").await?;
        self.file.read_at(offset, length).await
    }
    fn prefetch(&self, _offset: u64, _length: u64) {
        (self.scripted_disk.judge)("prefetch", &self.path);
    }
    async fn append(&self, bytes: &[u8]) -> DiskResult<u64> {
        self.ask("append").await?;
        self.file.append(bytes).await
    }
    async fn write_at(&self, offset: u64, bytes: &[u8]) -> DiskResult<()> {
        self.ask("write").await?;
        self.file.write_at(offset, bytes).await
    }
    async fn truncate(&self, length: u64) -> DiskResult<()> {
        self.ask("truncate").await?;
        self.file.truncate(length).await
    }
    async fn sync(&self) -> DiskResult<()> {
        self.ask("sync").await?;
        self.file.sync().await
    }
    async fn length(&self) -> DiskResult<u64> {
        self.file.length().await
    }
}
