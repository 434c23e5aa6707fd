//! The free space on a node's disk, and its reserve.
//!
//! The reserve is the part of the disk that puts must not use: deletions, compactions and the log need space
//! before they free any. A node that has begun to use it reports that to the other members, and the leader
//! refuses puts if a quorum would need the reserve (`replica/space`).
//!
//! The storage engine needs most of it. It merges tables into new ones before it removes the old ones: at most
//! level 0 and the base level, which are about 21 memtables. On small disks memtables are smaller
//! ([`Limits::for_disk`](crate::config::Limits::for_disk)).
//!
//! If the log is on another file system, each has a reserve, and the status is that of the one with less of it left.

use std::{sync::Arc, time::Duration};

use serde::Serialize;

use crate::{
    env::{Clock, Disk, DiskSpace, task::watch},
    node::LOG_DIR,
};

/// The shortest and the longest time between two measurements, in milliseconds.
const INTERVAL_MS: [u64; 2] = [5, 250];

/// The rate at which a fast disk fills, in bytes per millisecond.
const FILL_RATE: u64 = 4_000_000;

/// The reserve is at most this part of the disk, so that small disks are of use.
const RESERVE_SHARE: u64 = 10;

/// The reserve is full again when the free space exceeds it by this part. Otherwise puts would be refused and
/// accepted in turns.
const RESERVE_MARGIN: u64 = 8;

/// The rest of the reserve that a node keeps for compactions and truncations, as a part of the reserve.
const REST_SHARE: u64 = 8;

/// The space on a node's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct SpaceStatus {
    /// The free bytes; `None` if unknown.
    pub free_bytes: Option<u64>,
    /// The size of the file system in bytes; `None` if unknown.
    pub total_bytes: Option<u64>,
    /// The size of the reserve in bytes.
    pub reserve_bytes: u64,
    /// True while the reserve is in use.
    pub is_low: bool,
    /// True while the reserve is nearly used up.
    pub is_exhausted: bool,
}

/// The task that measures the free space.
pub(super) struct SpaceMonitor {
    disk: Arc<dyn Disk>,
    clock: Clock,
    /// The configured size of the reserve.
    reserve_bytes: u64,
    status: watch::Sender<SpaceStatus>,
}

impl SpaceStatus {
    /// Returns the status after a measurement.
    fn measured(self, space: Option<DiskSpace>, reserve_bytes: u64) -> SpaceStatus {
        let Some(DiskSpace {
            free_bytes,
            total_bytes,
        }) = space
        else {
            return SpaceStatus::default();
        };
        let reserve_bytes = reserve_bytes.min(total_bytes / RESERVE_SHARE);
        let enough_bytes = match self.is_low {
            true => reserve_bytes + reserve_bytes / RESERVE_MARGIN,
            false => reserve_bytes,
        };
        SpaceStatus {
            free_bytes: Some(free_bytes),
            total_bytes: Some(total_bytes),
            reserve_bytes,
            is_low: free_bytes < enough_bytes,
            is_exhausted: free_bytes < reserve_bytes / REST_SHARE,
        }
    }
}

impl SpaceStatus {
    /// Returns the time until the next measurement. Puts must not use up the reserve before.
    fn interval(&self) -> Duration {
        let [shortest, longest] = INTERVAL_MS;
        let ms = match self.free_bytes {
            Some(free_bytes) if !self.is_low => {
                free_bytes.saturating_sub(self.reserve_bytes) / FILL_RATE
            }
            _ => longest,
        };
        Duration::from_millis(ms.clamp(shortest, longest))
    }
}

impl SpaceMonitor {
    /// Creates the monitor of a disk, and measures for the first time.
    pub(super) async fn new(disk: Arc<dyn Disk>, clock: Clock, reserve_bytes: u64) -> Self {
        let monitor = SpaceMonitor {
            disk,
            clock,
            reserve_bytes,
            status: watch::Sender::new(SpaceStatus::default()),
        };
        monitor.measure().await;
        monitor
    }

    /// Returns a receiver of the latest measurement.
    pub(super) fn status(&self) -> watch::Receiver<SpaceStatus> {
        self.status.subscribe()
    }

    /// Measures at intervals, for as long as the node runs.
    pub(super) async fn run(self) {
        loop {
            let interval = self.status.borrow().interval();
            self.clock.sleep(interval).await;
            self.measure().await;
        }
    }

    async fn measure(&self) {
        let space = scarcest(file_systems(self.disk.as_ref()).await, self.reserve_bytes);
        let before = *self.status.borrow();
        let now = before.measured(space, self.reserve_bytes);
        if now.is_low && !before.is_low {
            tracing::warn!(
                free_bytes = now.free_bytes,
                reserve_bytes = now.reserve_bytes,
                "the disk is nearly full: free space, or delete keys and compact old revisions"
            );
        } else if before.is_low && !now.is_low {
            tracing::info!(free_bytes = now.free_bytes, "the disk has space again");
        }
        self.status.send_replace(now);
    }
}

/// Returns the known spaces of the file systems that a data directory uses.
pub(super) async fn file_systems(disk: &dyn Disk) -> Vec<DiskSpace> {
    let spaces = [disk.space().await, disk.separate_space(LOG_DIR).await];
    spaces.into_iter().flatten().collect()
}

/// Returns the space that has the least free bytes in relation to its reserve.
fn scarcest(spaces: Vec<DiskSpace>, reserve_bytes: u64) -> Option<DiskSpace> {
    spaces.into_iter().min_by_key(|space| {
        let status = SpaceStatus::default().measured(Some(*space), reserve_bytes);
        (u128::from(space.free_bytes) << u64::BITS) / u128::from(status.reserve_bytes.max(1))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn space(free_bytes: u64, total_bytes: u64) -> Option<DiskSpace> {
        Some(DiskSpace {
            free_bytes,
            total_bytes,
        })
    }

    #[test]
    fn the_space_is_measured_more_often_as_it_shrinks() {
        let interval_ms = |free_bytes| {
            let status = SpaceStatus::default().measured(space(free_bytes, 1 << 40), 1 << 30);
            status.interval().as_millis()
        };
        assert_eq!(interval_ms(1 << 39), 250);
        assert_eq!(interval_ms((1 << 30) + 400_000_000), 100);
        assert_eq!(interval_ms(1 << 30), 5);
        assert_eq!(interval_ms(1 << 20), 250, "puts are refused already");
        assert_eq!(SpaceStatus::default().interval().as_millis(), 250);
    }

    #[test]
    fn the_reserve_is_in_use_until_more_than_the_reserve_is_free() {
        let mut status = SpaceStatus::default();
        let mut is_low = |free_bytes| {
            status = status.measured(space(free_bytes, 100_000), 800);
            status.is_low
        };
        let measured = [800, 799, 800, 899, 900, 800].map(&mut is_low);
        assert_eq!(measured, [false, true, true, true, false, false]);
    }

    #[test]
    fn of_two_file_systems_the_one_nearer_to_its_reserve_counts() {
        let of = |spaces: [Option<DiskSpace>; 2]| {
            scarcest(spaces.into_iter().flatten().collect(), 1_000)
        };
        let (large, small) = (space(999, 1 << 20), space(500, 1_000));
        assert_eq!(of([large, small]), large);
        assert_eq!(of([large, space(50, 1_000)]), space(50, 1_000));
        assert_eq!(of([None, small]), small);
    }

    #[test]
    fn a_small_disk_has_a_small_reserve() {
        let status = SpaceStatus::default().measured(space(999, 10_000), 1 << 30);
        assert_eq!(status.reserve_bytes, 1_000);
        assert!(status.is_low && !status.is_exhausted);
        assert!(status.measured(space(124, 10_000), 1 << 30).is_exhausted);
    }

    #[test]
    fn nothing_is_refused_if_the_space_is_unknown() {
        let low = SpaceStatus::default().measured(space(0, 10_000), 1 << 30);
        assert!(low.is_low && low.is_exhausted);
        assert_eq!(low.measured(None, 1 << 30), SpaceStatus::default());
    }
}
