//! A wrapper around the disk that times its fsync calls, and counts the bytes of the log.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, histogram::Histogram};

use crate::{
    env::{Clock, Disk, DiskResult, DiskSpace, File},
    gateway::health::{SLOW_SYNC, SyncCounts},
    node::LOG_DIR,
};

/// The number of minutes for which a sync of the log counts in the health report.
const RECENT_MINUTES: u64 = 5;

/// The syncs of the log in the last minutes. A histogram has only the totals since the start.
#[derive(Debug)]
pub(crate) struct RecentSyncs {
    clock: Clock,
    /// A ring of minutes of that clock, each with its syncs.
    minutes: Mutex<[(u64, SyncCounts); RECENT_MINUTES as usize]>,
}

impl RecentSyncs {
    pub(super) fn new(clock: Clock) -> Self {
        let minutes = Mutex::default();
        RecentSyncs { clock, minutes }
    }

    fn minute(&self) -> u64 {
        self.clock.now_us() / 60_000_000
    }

    fn add(&self, now: u64, took: Duration) {
        let mut minutes = self.minutes.lock();
        let (minute, counts) = &mut minutes[(now % RECENT_MINUTES) as usize];
        if *minute != now {
            (*minute, *counts) = (now, SyncCounts::default());
        }
        counts.all += 1;
        counts.slow += u64::from(took > SLOW_SYNC);
    }

    /// Returns the sums of the last minutes.
    pub fn counts(&self) -> SyncCounts {
        self.counts_at(self.minute())
    }

    fn counts_at(&self, now: u64) -> SyncCounts {
        let (minutes, mut sum) = (*self.minutes.lock(), SyncCounts::default());
        for (minute, counts) in minutes {
            if minute + RECENT_MINUTES > now {
                sum.all += counts.all;
                sum.slow += counts.slow;
            }
        }
        sum
    }
}

/// The durations of fsync calls, by the files that they concern.
#[derive(Clone, Debug)]
pub(super) struct FsyncDurations {
    /// Those of the Raft log, which every write waits for.
    pub log: Histogram,
    /// Those of all other files, mostly tables.
    pub tables: Histogram,
    /// Both together.
    pub all: Histogram,
    /// The latest ones of the log.
    pub recent: Arc<RecentSyncs>,
    /// The bytes that were written to the log.
    pub log_bytes: Counter,
}

/// A disk whose fsync calls are timed. All other calls are passed on.
pub(super) struct MeasuredDisk {
    inner: Arc<dyn Disk>,
    durations: FsyncDurations,
    clock: Clock,
}

struct MeasuredFile {
    inner: Arc<dyn File>,
    timer: FsyncTimer,
}

#[derive(Clone)]
struct FsyncTimer {
    durations: Histogram,
    all: Histogram,
    /// `None` for other files than the log.
    recent: Option<Arc<RecentSyncs>>,
    /// The bytes that were written; `None` for other files than the log.
    written: Option<Counter>,
    clock: Clock,
}

impl FsyncTimer {
    fn count(&self, bytes: &[u8]) {
        if let Some(written) = &self.written {
            written.inc_by(bytes.len() as u64);
        }
    }

    async fn time<T>(&self, sync: impl Future<Output = T>) -> T {
        let began_us = self.clock.now_us();
        let done = sync.await;
        self.observe(began_us);
        done
    }

    /// Records a sync that began at `began_us` and has just ended.
    fn observe(&self, began_us: u64) {
        let took = Duration::from_micros(self.clock.now_us() - began_us);
        self.durations.observe(took.as_secs_f64());
        self.all.observe(took.as_secs_f64());
        if let Some(recent) = &self.recent {
            recent.add(recent.minute(), took);
        }
    }
}

impl MeasuredDisk {
    pub(super) fn new(inner: Arc<dyn Disk>, durations: FsyncDurations, clock: Clock) -> Self {
        MeasuredDisk {
            inner,
            durations,
            clock,
        }
    }

    /// Returns the timer for a path from the root of the data directory.
    fn timer(&self, path: &str) -> FsyncTimer {
        let is_log = path.split('/').next() == Some(LOG_DIR);
        let durations = match is_log {
            true => &self.durations.log,
            false => &self.durations.tables,
        };
        FsyncTimer {
            durations: durations.clone(),
            all: self.durations.all.clone(),
            recent: is_log.then(|| self.durations.recent.clone()),
            written: is_log.then(|| self.durations.log_bytes.clone()),
            clock: self.clock.clone(),
        }
    }

    fn file(&self, path: &str, inner: Arc<dyn File>) -> Arc<dyn File> {
        let timer = self.timer(path);
        Arc::new(MeasuredFile { inner, timer })
    }
}

#[async_trait]
impl Disk for MeasuredDisk {
    async fn open(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        Ok(self.file(path, self.inner.open(path).await?))
    }
    async fn create(&self, path: &str) -> DiskResult<Arc<dyn File>> {
        Ok(self.file(path, self.inner.create(path).await?))
    }
    async fn create_dir(&self, path: &str) -> DiskResult<()> {
        self.inner.create_dir(path).await
    }
    async fn list(&self, dir: &str) -> DiskResult<Vec<String>> {
        self.inner.list(dir).await
    }
    async fn link(&self, from: &str, to: &str) -> DiskResult<()> {
        self.inner.link(from, to).await
    }
    async fn rename(&self, from: &str, to: &str) -> DiskResult<()> {
        self.inner.rename(from, to).await
    }
    async fn remove(&self, path: &str) -> DiskResult<()> {
        self.inner.remove(path).await
    }
    async fn sync_dir(&self, dir: &str) -> DiskResult<()> {
        self.timer(dir).time(self.inner.sync_dir(dir)).await
    }
    async fn space(&self) -> Option<DiskSpace> {
        self.inner.space().await
    }
    async fn separate_space(&self, dir: &str) -> Option<DiskSpace> {
        self.inner.separate_space(dir).await
    }
}

#[async_trait]
impl File for MeasuredFile {
    async fn read_at(&self, offset: u64, length: usize) -> DiskResult<Bytes> {
        self.inner.read_at(offset, length).await
    }
    fn prefetch(&self, offset: u64, length: u64) {
        self.inner.prefetch(offset, length);
    }
    async fn append(&self, bytes: &[u8]) -> DiskResult<u64> {
        self.timer.count(bytes);
        self.inner.append(bytes).await
    }
    async fn write_at(&self, offset: u64, bytes: &[u8]) -> DiskResult<()> {
        self.timer.count(bytes);
        self.inner.write_at(offset, bytes).await
    }
    async fn write_synced(&self, offset: u64, bytes: &mut Vec<u8>) -> DiskResult<()> {
        self.timer.count(bytes);
        self.timer
            .time(self.inner.write_synced(offset, bytes))
            .await
    }
    fn write_now(&self, offset: u64, bytes: &[u8]) -> Option<DiskResult<()>> {
        let done = self.inner.write_now(offset, bytes)?;
        self.timer.count(bytes);
        Some(done)
    }
    fn write_synced_now(&self, offset: u64, bytes: &[u8]) -> Option<DiskResult<()>> {
        let began_us = self.timer.clock.now_us();
        let done = self.inner.write_synced_now(offset, bytes)?;
        self.timer.observe(began_us);
        self.timer.count(bytes);
        Some(done)
    }
    async fn truncate(&self, length: u64) -> DiskResult<()> {
        self.inner.truncate(length).await
    }
    async fn sync(&self) -> DiskResult<()> {
        self.timer.time(self.inner.sync()).await
    }
    async fn length(&self) -> DiskResult<u64> {
        self.inner.length().await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_sync_counts_for_five_minutes() {
        let recent = RecentSyncs::new(Clock::system());
        let counts = |now| (recent.counts_at(now).all, recent.counts_at(now).slow);
        recent.add(0, 2 * SLOW_SYNC);
        recent.add(1, SLOW_SYNC);
        assert_eq!([counts(4), counts(5)], [(2, 1), (1, 0)]);
        recent.add(5, SLOW_SYNC);
        assert_eq!(counts(5), (2, 0));
    }
}
