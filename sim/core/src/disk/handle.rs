//! The implementation of the product's interfaces: the disk and its open files.

use std::{future::pending, io, sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use sisyphus::{
    env::{Disk, DiskError, DiskResult, DiskSpace, File},
    rng::Rng,
};

use super::{
    DiskEvent,
    drive::DriveInner,
    platter::{DiskFaults, Platter},
};

/// The reason of a read that meets an unreadable sector.
const BAD_SECTOR: &str = "the medium has a bad sector";

/// The drive of one process.
pub struct SimDisk {
    session: DriveSession,
}

/// An open file.
struct SimFile {
    session: DriveSession,
    inode: u64,
    path: String,
}

/// The access of one process to the drive.
#[derive(Clone)]
struct DriveSession {
    drive: Arc<DriveInner>,
    generation: u64,
}

impl SimDisk {
    pub(super) fn new(drive: Arc<DriveInner>, generation: u64) -> Self {
        SimDisk {
            session: DriveSession { drive, generation },
        }
    }

    fn file(&self, path: &str, inode: u64) -> Arc<dyn File> {
        self.session.count_files(|open| open + 1);
        Arc::new(SimFile {
            session: self.session.clone(),
            inode,
            path: path.to_owned(),
        })
    }
}

impl DriveSession {
    /// Runs `work` at once. Never returns to a process that has ended.
    async fn act<T>(
        &self,
        op: &'static str,
        path: &str,
        work: impl FnOnce(&mut Platter) -> Result<T, io::ErrorKind> + Send,
    ) -> DiskResult<T> {
        match self.drive.with(self.generation, work) {
            Some(result) => result.map_err(|kind| DiskError::new(op, path, &kind.into())),
            None => pending().await,
        }
    }

    /// Changes the number of files that this process has open.
    fn count_files(&self, change: impl FnOnce(u64) -> u64) {
        let count = |platter: &mut Platter| {
            platter.open_files = change(platter.open_files);
            Ok(())
        };
        let _ = self.drive.with(self.generation, count);
    }

    /// Reports an event. Never returns if that ended the process.
    async fn notify(&self, event: DiskEvent, path: &str) {
        self.drive.notify(event, path);
        if self.drive.with(self.generation, |_| Ok(())).is_none() {
            pending::<()>().await;
        }
    }

    /// Waits for the page cache: usually not at all. Returns the duration of the stall.
    async fn wait_for_cache(&self) -> Duration {
        let (mut rng, model) = self.drive.next_operation();
        let stall_us = match rng.below(1_000_000) < u64::from(model.stall_ppm) {
            true => rng.between(1, model.stall_us_max.max(1)),
            false => 0,
        };
        wait(stall_us).await;
        self.drive.wait_while_stuck(self.generation, false).await;
        Duration::from_micros(stall_us)
    }

    /// Waits for the medium.
    async fn wait_for_platter(&self) {
        let (mut rng, model) = self.drive.next_operation();
        wait(rng.between(model.sync_us_min, model.sync_us_max)).await;
        self.drive.wait_while_stuck(self.generation, true).await;
    }

    /// Changes names. A change that fails has no effect.
    async fn change<T>(
        &self,
        op: &'static str,
        path: &str,
        work: impl FnOnce(&mut Platter) -> Result<T, io::ErrorKind> + Send,
    ) -> DiskResult<T> {
        self.wait_for_cache().await;
        match self.fails(path, |faults| faults.failed_write_ppm) {
            Some(_) => Err(failed(op, path)),
            None => self.act(op, path, work).await,
        }
    }

    /// Returns the randomness of the partial effect if the operation fails.
    fn fails(&self, path: &str, rate: impl Fn(&DiskFaults) -> u32) -> Option<Rng> {
        self.drive.next_failure(path, rate)
    }
}

/// An error of the device.
fn failed(op: &'static str, path: &str) -> DiskError {
    let why = "the device reports an error";
    DiskError::because(op, path, io::ErrorKind::Other, why)
}

/// Waits. Madsim's timers have a resolution of one millisecond, so a shorter wait only yields to other tasks.
async fn wait(us: u64) {
    if us == 0 {
        return;
    }
    if us < 1_000 {
        tokio::task::yield_now().await;
    } else {
        tokio::time::sleep(Duration::from_micros(us)).await;
    }
}

#[async_trait]
impl Disk for SimDisk {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        self.session.wait_for_cache().await;
        let inode = self
            .session
            .act("open", path, |p| p.tree.file(path))
            .await?;
        Ok(self.file(path, inode))
    }

    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        let work = |platter: &mut Platter| {
            if platter.room() == 0 {
                return Err(io::ErrorKind::StorageFull);
            }
            let inode = platter.new_inode();
            platter.tree.create(path, inode).map(|()| inode)
        };
        let inode = self.session.change("create", path, work).await?;
        self.session.notify(DiskEvent::Created, path).await;
        Ok(self.file(path, inode))
    }

    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        let work = |platter: &mut Platter| platter.tree.create_dir(path);
        self.session.change("create_dir", path, work).await?;
        self.session.notify(DiskEvent::Created, path).await;
        Ok(())
    }

    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        self.session.wait_for_cache().await;
        self.session.act("list", dir, |p| p.tree.list(dir)).await
    }

    async fn link(&self, from: &str, to: &str) -> DiskResult<()> {
        let work = |platter: &mut Platter| platter.tree.link(from, to);
        self.session.change("link", from, work).await?;
        self.session.notify(DiskEvent::Created, to).await;
        Ok(())
    }

    async fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        let work = |platter: &mut Platter| platter.tree.rename(from, to);
        self.session.change("rename", from, work).await?;
        self.session.notify(DiskEvent::Renamed, to).await;
        Ok(())
    }

    async fn remove(&self, path: &str) -> DiskResult<()> {
        let work = |platter: &mut Platter| platter.tree.remove(path);
        self.session.change("remove", path, work).await?;
        self.session.notify(DiskEvent::Removed, path).await;
        Ok(())
    }

    async fn sync_dir(&self, dir: &str) -> DiskResult<()> {
        let begin = |platter: &mut Platter| platter.tree.begin_sync(dir);
        let covered = self.session.act("sync_dir", dir, begin).await?;
        self.session.wait_for_platter().await;
        // The changes remain pending: a later sync may cover them.
        if self
            .session
            .fails(dir, |faults| faults.failed_sync_ppm)
            .is_some()
        {
            return Err(failed("sync_dir", dir));
        }
        let end = |platter: &mut Platter| {
            platter.tree.end_sync(dir, covered);
            Ok(())
        };
        self.session.act("sync_dir", dir, end).await?;
        self.session.notify(DiskEvent::DirSynced, dir).await;
        Ok(())
    }

    fn first_epoch(&self) -> u64 {
        self.session.drive.first_epoch()
    }

    async fn space(&self) -> Option<DiskSpace> {
        let work = |platter: &mut Platter| Ok(platter.space());
        self.session.act("space", "", work).await.ok()?
    }
}

impl SimFile {
    async fn act<T>(
        &self,
        op: &'static str,
        work: impl FnOnce(&mut Platter) -> T + Send,
    ) -> DiskResult<T> {
        self.session.act(op, &self.path, |p| Ok(work(p))).await
    }

    /// Writes at `offset`, or at the end. A failed write may have written a prefix.
    async fn put(&self, op: &'static str, offset: Option<u64>, bytes: &[u8]) -> DiskResult<u64> {
        self.session.wait_for_cache().await;
        let failure = self
            .session
            .fails(&self.path, |faults| faults.failed_write_ppm);
        let done = match &failure {
            Some(rng) => rng.clone().between(0, bytes.len() as u64) as usize,
            None => bytes.len(),
        };
        let work = |p: &mut Platter| p.write(self.inode, offset, &bytes[..done]);
        let offset = self.session.act(op, &self.path, work).await?;
        self.notify(DiskEvent::Wrote).await;
        match failure {
            Some(_) => Err(failed(op, &self.path)),
            None => Ok(offset),
        }
    }

    async fn notify(&self, event: DiskEvent) {
        self.session.notify(event, &self.path).await;
    }
}

impl Drop for SimFile {
    fn drop(&mut self) {
        self.session.count_files(|open| open - 1);
    }
}

#[async_trait]
impl File for SimFile {
    async fn read_at(&self, offset: u64, length: usize) -> DiskResult<Bytes> {
        let stall = self.session.wait_for_cache().await;
        *self.session.drive.read_stalls.lock() += stall;
        if self
            .session
            .fails(&self.path, |faults| faults.failed_read_ppm)
            .is_some()
        {
            return Err(failed("read", &self.path));
        }
        let work = |platter: &mut Platter| {
            let inode = platter.inode(self.inode);
            let is_readable = !inode.is_unreadable(offset, length);
            is_readable.then(|| Bytes::copy_from_slice(inode.read(offset, length)))
        };
        self.act("read", work).await?.ok_or_else(|| {
            DiskError::because("read", &self.path, io::ErrorKind::InvalidData, BAD_SECTOR)
        })
    }

    async fn append(&self, bytes: &[u8]) -> DiskResult<u64> {
        self.put("append", None, bytes).await
    }

    async fn write_at(&self, offset: u64, bytes: &[u8]) -> DiskResult<()> {
        self.put("write", Some(offset), bytes).await.map(|_| ())
    }

    async fn truncate(&self, length: u64) -> DiskResult<()> {
        let work = |p: &mut Platter| {
            p.inode(self.inode).truncate(length as usize);
            Ok(())
        };
        self.session.change("truncate", &self.path, work).await?;
        self.notify(DiskEvent::Wrote).await;
        Ok(())
    }

    async fn sync(&self) -> DiskResult<()> {
        let flush = self
            .act("sync", |p| p.inode(self.inode).begin_sync())
            .await?;
        self.notify(DiskEvent::Syncing).await;
        self.session.wait_for_platter().await;
        if let Some(mut rng) = self
            .session
            .fails(&self.path, |faults| faults.failed_sync_ppm)
        {
            let fail = |p: &mut Platter| {
                let keeps_dirty = p.faults.keeps_dirty;
                let (inode, free) = p.inode_and_free(self.inode);
                inode.fail_sync(flush, keeps_dirty, free, &mut rng);
            };
            self.act("sync", fail).await?;
            return Err(failed("sync", &self.path));
        }
        let end = |p: &mut Platter| {
            let (inode, free) = p.inode_and_free(self.inode);
            inode.end_sync(flush, free);
        };
        self.act("sync", end).await?;
        self.notify(DiskEvent::Synced).await;
        Ok(())
    }

    async fn length(&self) -> DiskResult<u64> {
        self.act("length", |p| p.inode(self.inode).length() as u64)
            .await
    }
}
