//! The plan of a run of the storage engine alone.

use serde::{Deserialize, Serialize};
use sisyphus::{
    lsm::Options,
    rng::Rng,
    store::{StoreOptions, SyncMode},
};

use crate::{
    disk::DiskFaults,
    draw::{Stream, draw, log_uniform},
    plan::{Corruption, DiskModel},
};

/// Draws the settings of a run.
const RUN: Stream = Stream::new("engine run");
/// Draws an opening.
const OPENING: Stream = Stream::new("engine life");

/// The number of openings per run.
const OPENINGS: u64 = 6;

/// The maximum working time per opening, in milliseconds.
const WORK_MS_MAX: u64 = 400;

/// Everything that a run depends on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EnginePlan {
    /// The seed of the batches, and of every decision that the plan does not contain.
    pub seed: u64,
    /// The number of concurrent writers.
    pub writers: u64,
    /// The speed of the disk.
    pub disk: DiskModel,
    /// The limits of the store.
    pub options: EngineOptions,
    /// The times that the store is open, one after the other.
    pub openings: Vec<Opening>,
}

/// The limits of the store. Sizes are in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EngineOptions {
    /// The moment at which a write is acknowledged.
    pub sync: PlannedSync,
    /// The longest time that a write waits for space, in milliseconds.
    pub stall_ms_max: u64,
    /// The size of a memtable.
    pub memtable_bytes: usize,
    /// The size of a table.
    pub table_bytes: usize,
    /// The most tables of level 0 that cause no compaction.
    pub level0_tables_max: usize,
    /// The smallest target size of a level below 0.
    pub level_base_bytes: usize,
    /// The size of the block cache.
    pub cache_bytes: usize,
    /// The most table files that are kept open.
    pub open_files_max: usize,
    /// The most frozen memtables.
    pub frozen_max: usize,
}

/// The moment at which a write is acknowledged, as [`SyncMode`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PlannedSync {
    /// After a sync of its own.
    EachWrite,
    /// After a shared sync.
    Group,
    /// Without a sync.
    None,
}

/// The store is opened, used and ended once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Opening {
    /// The number that the contents of batches depend on. It remains when other openings are removed.
    pub number: u64,
    /// The damage to a table before the store opens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damage: Option<Corruption>,
    /// The failing operations of the disk.
    #[serde(default)]
    pub faults: OpeningFaults,
    /// The working time in milliseconds, if the process does not end before.
    pub work_ms: u64,
    /// The process ends at this event of the disk, counted from the start of the opening.
    pub events: u64,
    /// The end.
    pub end: OpeningEnd,
}

/// The end of an opening.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OpeningEnd {
    /// The store is closed.
    Closed,
    /// The process ends.
    Crash,
    /// The power fails.
    PowerLoss,
}

/// Failure rates in millionths, and the free space. The default is a working disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct OpeningFaults {
    /// The failure rate of syncs.
    pub failed_sync_ppm: u32,
    /// Keeps pages dirty after a failed sync.
    pub keeps_dirty: bool,
    /// The failure rate of writes.
    pub failed_write_ppm: u32,
    /// The failure rate of reads.
    pub failed_read_ppm: u32,
    /// The free space at the start in bytes; `None` for no limit.
    pub room_bytes: Option<u64>,
}

impl EnginePlan {
    /// Generates the plan of `seed`.
    pub fn draw(seed: u64) -> EnginePlan {
        let mut rng = draw(seed, RUN, 0);
        EnginePlan {
            seed,
            disk: speed(&mut rng),
            options: options(&mut rng),
            writers: rng.between(1, 4),
            openings: (1..=OPENINGS)
                .map(|number| opening(draw(seed, OPENING, number), number))
                .collect(),
        }
    }
}

impl EngineOptions {
    /// Returns true if acknowledged writes survive a power loss.
    pub(super) fn is_durable(&self) -> bool {
        self.sync != PlannedSync::None
    }

    /// Returns the options of the store. Those that the plan does not contain are small.
    pub(super) fn store_options(&self) -> StoreOptions {
        StoreOptions {
            sync: match self.sync {
                PlannedSync::EachWrite => SyncMode::EachWrite,
                PlannedSync::Group => SyncMode::Group,
                PlannedSync::None => SyncMode::None,
            },
            stall_ms_max: self.stall_ms_max,
            engine: Options {
                memtable_bytes: self.memtable_bytes,
                table_bytes: self.table_bytes,
                level0_tables_max: self.level0_tables_max,
                level_base_bytes: self.level_base_bytes,
                cache_bytes: self.cache_bytes,
                open_files_max: self.open_files_max,
                frozen_max: self.frozen_max,
                ..Options::test_min()
            },
        }
    }
}

impl OpeningFaults {
    /// Returns the faults of a disk with so many bytes in use.
    pub(super) fn on_disk_with(&self, used_bytes: u64) -> DiskFaults {
        DiskFaults {
            failed_sync_ppm: self.failed_sync_ppm,
            keeps_dirty: self.keeps_dirty,
            failed_write_ppm: self.failed_write_ppm,
            failed_read_ppm: self.failed_read_ppm,
            capacity_bytes: self.room_bytes.map(|room| used_bytes + room),
            ..DiskFaults::default()
        }
    }
}

fn opening(mut rng: Rng, number: u64) -> Opening {
    Opening {
        number,
        faults: faults(&mut rng),
        end: *rng.pick(&[
            OpeningEnd::Closed,
            OpeningEnd::Crash,
            OpeningEnd::Crash,
            OpeningEnd::PowerLoss,
            OpeningEnd::PowerLoss,
        ]),
        events: log_uniform(&mut rng, 1, 3_000),
        work_ms: rng.between(1, WORK_MS_MAX),
        damage: damage(&mut rng, number),
    }
}

/// Draws damage for one of the last openings of one run in five: afterwards the store may refuse to work.
fn damage(rng: &mut Rng, number: u64) -> Option<Corruption> {
    let is_late = number + 1 >= OPENINGS;
    let how = *rng.pick(&[
        Corruption::Flip,
        Corruption::Garbage,
        Corruption::Lost,
        Corruption::MisdirectedWrite,
        Corruption::MisdirectedWrite,
    ]);
    (rng.chance(0.1) && is_late).then_some(how)
}

fn speed(rng: &mut Rng) -> DiskModel {
    let sync_us_max = log_uniform(rng, 100, 5_000);
    DiskModel {
        sync_us_min: sync_us_max / 10,
        sync_us_max,
        stall_ppm: *rng.pick(&[0, 10_000, 100_000]),
        stall_us_max: log_uniform(rng, 100, 3_000),
    }
}

/// Draws the disk faults of an opening: none for half of them, else failing syncs, writes or reads, or little space.
fn faults(rng: &mut Rng) -> OpeningFaults {
    let (kind, room) = (rng.below(8), log_uniform(rng, 1, 64 << 10));
    let rate = log_uniform(rng, 1_000, 300_000) as u32;
    let rate_if = |wanted| if kind == wanted { rate } else { 0 };
    OpeningFaults {
        failed_sync_ppm: rate_if(0),
        keeps_dirty: rng.chance(0.5) && kind == 0,
        failed_write_ppm: rate_if(1),
        failed_read_ppm: rate_if(2),
        room_bytes: (kind == 3).then_some(room),
    }
}

/// Draws small limits, under which rare code paths are common.
fn options(rng: &mut Rng) -> EngineOptions {
    EngineOptions {
        memtable_bytes: log_uniform(rng, 1 << 10, 16 << 10) as usize,
        table_bytes: log_uniform(rng, 1 << 10, 8 << 10) as usize,
        level0_tables_max: rng.between(1, 4) as usize,
        level_base_bytes: log_uniform(rng, 1 << 10, 8 << 10) as usize,
        cache_bytes: *rng.pick(&[0, 4 << 10, 1 << 20]),
        open_files_max: rng.between(1, 8) as usize,
        frozen_max: rng.between(1, 3) as usize,
        sync: *rng.pick(&[
            PlannedSync::EachWrite,
            PlannedSync::Group,
            PlannedSync::Group,
            PlannedSync::None,
        ]),
        stall_ms_max: log_uniform(rng, 1, 5_000),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_survives_its_file_format() {
        for seed in 0..50 {
            let plan = EnginePlan::draw(seed);
            let json = serde_json::to_string(&plan).unwrap();
            assert_eq!(serde_json::from_str(&json).ok(), Some(plan));
        }
    }
}
