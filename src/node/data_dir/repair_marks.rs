//! The files of a repair. Each step is durable before the next, and after a crash the next start repeats them all.
//!
//! | file | exists |
//! |---|---|
//! | `DAMAGED-N`, with the reason | from the finding until the state is replaced |
//! | `damaged/OUTVOTED-N`, `damaged/CONFLICT-N` | beside it, for these [causes](RepairCause) |
//! | `damaged/shard-N/` | with the old state, until the new one is verified |
//! | `damaged/UNVERIFIED-N`, `damaged/DISPUTED-N` | while the replica is so |
//! | `damaged/repair-N-TIME` | for each repair of the last day |
//! | `damaged/UNREPORTED` | until the cluster has an alarm for a wrong state, or for lost writes |
//! | `evidence/` | with the log and the first wrong state of each shard, and damaged logs that were passed over, until an operator removes it |
//!
//! Release 0.3 marked a wrong state with the file `FENCED`. It counts as a conflict in all shards.

use std::sync::Arc;

use crate::{
    env::{Disk, DiskResult},
    node::{
        FailureReason, LOG_DIR, StartError,
        files::{
            OLD_FILES, create_mark, files, has_mark, is_absent, link_all, read_mark, remove_files,
            remove_mark,
        },
        log_store::damaged_log,
        shard::{SYSTEM, shard_dir},
    },
    types::ShardId,
};

/// The directory for the files of wrong states.
pub(crate) const EVIDENCE: &str = "evidence";

/// The mark of release 0.3 for a wrong state.
pub(crate) const FENCED: &str = "FENCED";

const UNREPORTED: &str = "damaged/UNREPORTED";

/// The number of repairs of a shard that are made within [`DAY_MS`].
const REPAIRS_MAX: usize = 2;
const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// The reason for a repair.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RepairCause {
    /// The files of the state cannot be read.
    Damage,
    /// The state differs from that of the others.
    Outvoted,
    /// The log contradicts what a majority has committed, and is discarded too.
    Conflict,
}

/// A repair that has been requested and is not complete.
#[derive(Clone, Debug)]
pub(crate) struct Repair {
    pub cause: RepairCause,
    /// The finding. A mark keeps only its text.
    pub reason: FailureReason,
}

/// A lasting doubt about a replica's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// It came in a snapshot, and has not been compared since.
    Unverified,
    /// Its digest differs from that of a voter, and it is unknown which is right.
    Disputed,
}

/// The files about one replica in a data directory.
#[derive(Clone)]
pub(crate) struct RepairMarks {
    disk: Arc<dyn Disk>,
    shard: ShardId,
}

/// Returns the name of the file that marks a replica for any repair.
pub(crate) fn mark_name(shard: ShardId) -> String {
    match shard {
        SYSTEM => "DAMAGED".to_owned(),
        ShardId(id) => format!("DAMAGED-{id}"),
    }
}

impl RepairMarks {
    /// Returns the files about the replica of `shard`.
    pub fn new(disk: &Arc<dyn Disk>, shard: ShardId) -> Self {
        let disk = disk.clone();
        RepairMarks { disk, shard }
    }

    /// Has the next start of the replica repair it. `wall_ms` is the present time.
    pub async fn request(&self, repair: &Repair, wall_ms: u64) -> DiskResult<()> {
        let is_new = self.pending().await?.is_none();
        if repair.cause != RepairCause::Damage {
            create_mark(
                &self.disk,
                &self.of_cause(repair.cause),
                &repair.reason.text,
            )
            .await?;
        }
        create_mark(&self.disk, &mark_name(self.shard), &repair.reason.text).await?;
        if is_new {
            let record = format!("{OLD_FILES}/{}{wall_ms}", self.record_prefix());
            create_mark(&self.disk, &record, "").await?;
        }
        Ok(())
    }

    /// Marks the node for the alarm because acknowledged writes may be lost, and keeps its damaged logs for good.
    pub async fn record_loss(&self, reason: &str) -> DiskResult<()> {
        create_mark(&self.disk, UNREPORTED, "").await?;
        let note = format!("{EVIDENCE}/LOSS-{}", self.shard.0);
        create_mark(&self.disk, &note, reason).await?;
        damaged_log::keep_in(&self.disk, EVIDENCE).await
    }

    /// Returns the repair that is not complete; the most thorough one, if there are several.
    pub async fn pending(&self) -> DiskResult<Option<Repair>> {
        for cause in CAUSES {
            if let Some(reason) = read_mark(&self.disk, &self.of_cause(cause)).await? {
                let reason = reason.into();
                return Ok(Some(Repair { cause, reason }));
            }
        }
        Ok(None)
    }

    /// Moves the state aside if a repair is pending, and returns that. Errors: there were too many, and no file was changed.
    pub async fn begin(&self, wall_ms: u64) -> Result<Option<Repair>, StartError> {
        let Some(repair) = self.pending().await? else {
            return Ok(None);
        };
        if self.count_repairs(wall_ms).await? > REPAIRS_MAX {
            return Err(StartError::Fenced(repair.reason.text));
        }
        if repair.cause != RepairCause::Damage {
            self.keep_evidence(&repair.reason.text).await?;
            create_mark(&self.disk, UNREPORTED, "").await?;
        }
        let dir = shard_dir(self.shard);
        // A crash may have left a part of the new state. The files of the old one were linked first, and stay.
        self.keep_files(&dir, OLD_FILES).await?;
        remove_files(&self.disk, &dir).await?;
        self.set(Doubt::Disputed, false).await?;
        Ok(Some(repair))
    }

    /// Ends a repair, because a snapshot has replaced the state.
    pub async fn replaced(&self) -> DiskResult<()> {
        for cause in CAUSES {
            remove_mark(&self.disk, &self.of_cause(cause)).await?;
        }
        Ok(())
    }

    /// Removes the old state and the doubt about the new one.
    pub async fn verified(&self) -> DiskResult<()> {
        let old = format!("{OLD_FILES}/{}", shard_dir(self.shard));
        remove_files(&self.disk, &old).await?;
        self.set(Doubt::Unverified, false).await
    }

    /// Removes all marks and the old state, because the replica has no state: it was removed, or begins at the first entry.
    pub async fn clear(&self) -> DiskResult<()> {
        self.set(Doubt::Disputed, false).await?;
        self.verified().await?;
        self.replaced().await
    }

    /// Returns true if a doubt is recorded.
    pub async fn has(&self, doubt: Doubt) -> DiskResult<bool> {
        has_mark(&self.disk, &self.of_doubt(doubt)).await
    }

    /// Records that a doubt exists, or has ended.
    pub async fn set(&self, doubt: Doubt, exists: bool) -> DiskResult<()> {
        match exists {
            true => create_mark(&self.disk, &self.of_doubt(doubt), "").await,
            false => remove_mark(&self.disk, &self.of_doubt(doubt)).await,
        }
    }

    /// Returns the number of repairs within a day of `wall_ms`, and removes the records of the others.
    async fn count_repairs(&self, wall_ms: u64) -> DiskResult<usize> {
        let mut count = 0;
        for name in files(&self.disk, OLD_FILES).await? {
            let time = name.strip_prefix(&self.record_prefix());
            match time.and_then(|time| time.parse::<u64>().ok()) {
                Some(ms) if ms.abs_diff(wall_ms) < DAY_MS => count += 1,
                Some(_) => remove_mark(&self.disk, &format!("{OLD_FILES}/{name}")).await?,
                None => {}
            }
        }
        Ok(count)
    }

    /// Links the state and the log to the evidence, unless that has a state of this shard.
    pub async fn keep_evidence(&self, reason: &str) -> DiskResult<()> {
        let last = format!("{EVIDENCE}/REASON-{}", self.shard.0);
        if has_mark(&self.disk, &last).await? {
            return Ok(());
        }
        tracing::error!("{reason}; the old files are kept in {EVIDENCE}");
        for dir in [&shard_dir(self.shard), LOG_DIR] {
            self.keep_files(dir, EVIDENCE).await?;
        }
        create_mark(&self.disk, &last, reason).await
    }

    /// Links the files of `dir` to a directory of the same name in `keeper`.
    async fn keep_files(&self, dir: &str, keeper: &str) -> DiskResult<()> {
        let names = files(&self.disk, dir).await?;
        match link_all(&self.disk, dir, &names, &format!("{keeper}/{dir}")).await {
            // An open log or engine removes files at any time.
            Err(error) if is_absent(&error) => Ok(()),
            linked => linked,
        }
    }

    fn of_cause(&self, cause: RepairCause) -> String {
        match cause {
            RepairCause::Damage => mark_name(self.shard),
            RepairCause::Outvoted => format!("{OLD_FILES}/OUTVOTED-{}", self.shard.0),
            RepairCause::Conflict => format!("{OLD_FILES}/CONFLICT-{}", self.shard.0),
        }
    }

    fn of_doubt(&self, doubt: Doubt) -> String {
        match doubt {
            Doubt::Unverified => format!("{OLD_FILES}/UNVERIFIED-{}", self.shard.0),
            Doubt::Disputed => format!("{OLD_FILES}/DISPUTED-{}", self.shard.0),
        }
    }

    fn record_prefix(&self) -> String {
        format!("repair-{}-", self.shard.0)
    }
}

/// All causes, the most thorough repair first.
const CAUSES: [RepairCause; 3] = [
    RepairCause::Conflict,
    RepairCause::Outvoted,
    RepairCause::Damage,
];

/// Replaces the mark of release 0.3, if there is one, by a repair of each of these shards.
pub(crate) async fn convert_fence(
    disk: &Arc<dyn Disk>,
    shards: impl Iterator<Item = ShardId>,
    wall_ms: u64,
) -> DiskResult<()> {
    let Some(reason) = read_mark(disk, FENCED).await? else {
        return Ok(());
    };
    let cause = RepairCause::Conflict;
    let repair = Repair {
        cause,
        reason: reason.into(),
    };
    for shard in shards {
        let marks = RepairMarks::new(disk, shard);
        marks.request(&repair, wall_ms).await?;
    }
    remove_mark(disk, FENCED).await
}

/// Errors: the state of the system group awaits a repair, and must not be the origin of another cluster.
pub(crate) async fn check_survivor(disk: &Arc<dyn Disk>) -> Result<(), StartError> {
    let pending = RepairMarks::new(disk, SYSTEM).pending().await?;
    let fenced = read_mark(disk, FENCED).await?;
    let reason = fenced.or(pending.map(|repair| repair.reason.text));
    reason.map_or(Ok(()), |reason| Err(StartError::WrongSurvivor(reason)))
}

/// Returns true if a state was wrong or writes may be lost, and no alarm was raised for it.
pub(crate) async fn is_unreported(disk: &Arc<dyn Disk>) -> DiskResult<bool> {
    has_mark(disk, UNREPORTED).await
}

/// Records that the alarm was raised.
pub(crate) async fn reported(disk: &Arc<dyn Disk>) -> DiskResult<()> {
    remove_mark(disk, UNREPORTED).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::{MemDisk, task::block_on};

    async fn write(disk: &MemDisk, path: &str, text: &str) {
        let (dir, _) = path.split_once('/').unwrap();
        disk.create_dir(dir).await.unwrap();
        disk.sync_dir("").await.unwrap();
        let file = disk.create(path).await.unwrap();
        file.append(text.as_bytes()).await.unwrap();
        file.sync().await.unwrap();
        disk.sync_dir(dir).await.unwrap();
    }

    fn marks(disk: &MemDisk, shard: u32) -> RepairMarks {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        RepairMarks::new(&disk, ShardId(shard))
    }

    fn repair(cause: RepairCause) -> Repair {
        let reason = "a reason".to_owned().into();
        Repair { cause, reason }
    }

    #[test]
    fn a_crash_at_any_step_keeps_the_old_files_until_the_new_state_is_verified() {
        for (steps, cause) in (0..60).flat_map(|steps| CAUSES.map(|cause| (steps, cause))) {
            block_on(async {
                let disk = MemDisk::new();
                write(&disk, "shard-0/manifest", "old").await;
                write(&disk, "log/1.wal", "entries").await;
                marks(&disk, 0).request(&repair(cause), 0).await.unwrap();
                disk.stop_after(disk.operations() + steps);
                let _ = marks(&disk, 0).begin(0).await;

                let disk = disk.restart();
                let marks = marks(&disk, 0);
                let begun = marks.begin(0).await.unwrap().unwrap();
                assert_eq!((begun.cause, &*begun.reason.text), (cause, "a reason"));
                assert!(disk.list("shard-0").await.unwrap().is_empty());
                // A snapshot that is being installed.
                write(&disk, "shard-0/manifest", "new").await;
                marks.begin(0).await.unwrap();
                marks.replaced().await.unwrap();
                assert!(marks.begin(0).await.unwrap().is_none());
                assert_eq!(disk.contents("damaged/shard-0/manifest"), b"old");

                marks.verified().await.unwrap();
                assert!(disk.list("damaged/shard-0").await.unwrap().is_empty());
                let is_wrong = cause != RepairCause::Damage;
                assert_eq!(is_unreported(&marks.disk).await.unwrap(), is_wrong);
                if is_wrong {
                    assert_eq!(disk.contents("evidence/shard-0/manifest"), b"old");
                    assert_eq!(disk.contents("evidence/log/1.wal"), b"entries");
                }
            });
        }
    }

    #[tokio::test]
    async fn the_third_repair_of_a_shard_within_a_day_is_refused() {
        let disk = MemDisk::new();
        let is_repaired = async |shard, wall_ms| {
            let (marks, repair) = (marks(&disk, shard), repair(RepairCause::Damage));
            // One that is pending counts once.
            marks.request(&repair, wall_ms).await.unwrap();
            marks.request(&repair, wall_ms + 1).await.unwrap();
            marks.begin(wall_ms).await.is_ok() && marks.replaced().await.is_ok()
        };
        assert!(is_repaired(1, 0).await && is_repaired(1, 10).await);
        assert!(is_repaired(11, 20).await, "another shard");
        write(&disk, "shard-1/manifest", "kept").await;
        assert!(!is_repaired(1, 30).await);
        assert_eq!(disk.contents("shard-1/manifest"), b"kept");
        assert!(is_repaired(1, DAY_MS).await);
    }
}
