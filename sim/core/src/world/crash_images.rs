//! Recovery of other disk images that a crash might have left.
//!
//! After a power loss or the end of a process, the run continues with one disk image. This module recovers a
//! few of the other possible ones beside the run, as far as the promises of the node go: term, vote and
//! acknowledged entries are present, the log and the state machine fit together, and everything opens (PROM;
//! Raft figure 2). An image costs a few milliseconds, another seed fifty.
//!
//! Some images are also damaged. A log with a damaged last sector must have its term and vote, or refuse to open. A
//! closed log that lacks its last record must count as incomplete, or refuse to open.

use std::sync::Arc;

use sisyphus::{
    config::Limits,
    env::Disk,
    machine::Machine,
    node::{LogStore, LogStoreError, look},
    types::{NodeId, ShardId},
    wal::{WalError, intact_records},
};

use super::{inspections::Inspector, processes::Falsification};
use crate::{
    disk::Drive,
    oracle::{RecoveryCheck, Violation},
    stored_state::{LOG_DIR, repair_mark, store_dir},
};

/// The most sectors at the end of a log that are damaged, each in an image of its own.
const LATEST_SECTORS: usize = 2;

/// A disk image that waits for its recovery.
pub(super) struct CrashImage {
    node: NodeId,
    /// The demands on each replica, beginning with the system group.
    expected: Vec<(ShardId, Box<dyn RecoveryCheck>)>,
    drive: Drive,
    damage: Option<ImageDamage>,
}

/// Damage to an image beside the loss of power.
enum ImageDamage {
    /// One of the last sectors of its log is inverted. Only term and vote are stored twice.
    Sector,
    /// Its log, which was closed, lacks its last record.
    End,
}

impl Inspector {
    /// Takes images that the drive of `node` might hold after a power loss at this moment. A damaged or emptied
    /// drive is left out, because its contents are not determined.
    pub(super) fn take_crash_images(&self, node: NodeId) {
        let world = &self.world.get();
        if world.plan.images == 0 || world.is_beyond() {
            return;
        }
        let drive = world.drive(node);
        let is_leaving =
            world.fleet.lock().leaving.contains(&node) || world.kubernetes.is_removed_pod(node);
        let is_determined =
            drive.damaged().is_empty() && !is_leaving && world.falsifier.diverged().is_none();
        if !is_determined {
            return;
        }
        // A restored drive or a copy has contents that no event has reported, and that its first start completes.
        let is_restored = world.plan.cluster > 0 && world.progress(node).starts == 0;
        let is_copy = world.with_node(node, |state| {
            matches!(state.falsified, Some(Falsification::Rollback(_)))
        });
        if is_restored || is_copy && world.server(node).is_none() {
            return;
        }
        let shards = world.shards_on(node);
        let monitor = world.monitor.lock();
        let demand = |shard: &ShardId| (*shard, monitor.oracles.recovery_check(*shard, node));
        let images = (1..=world.plan.images).map(|number| CrashImage {
            node,
            expected: shards.iter().map(demand).collect(),
            drive: drive.image(number),
            damage: None,
        });
        let damaged = (0..LATEST_SECTORS.min(world.plan.images as usize)).map(|nth| {
            let drive = drive.image(0);
            drive.invert_latest(LOG_DIR, nth);
            CrashImage {
                node,
                expected: shards.iter().map(demand).collect(),
                drive,
                damage: Some(ImageDamage::Sector),
            }
        });
        let images = images.chain(damaged).collect();
        drop(monitor);
        world.nemesis.recover_images(images, world.now_us());
    }

    /// Takes an image of a node that has stopped gracefully, whose log is to lose its end.
    pub(super) fn take_shortened_image(&self, node: NodeId) {
        let world = &self.world.get();
        if world.is_sound(node) && !world.is_beyond() {
            let image = CrashImage {
                node,
                expected: Vec::new(),
                drive: world.drive(node).image(0),
                damage: Some(ImageDamage::End),
            };
            world.nemesis.recover_images(vec![image], world.now_us());
        }
    }

    /// Recovers an image, and reports what is missing.
    pub(super) async fn recover_image(self: Arc<Self>, image: CrashImage) {
        let world = &self.world.get();
        let CrashImage {
            node,
            expected,
            drive,
            damage,
        } = image;
        let limits = world.limits(node);
        let recovered = match damage {
            Some(ImageDamage::Sector) => recover_votes(drive.boot(), &limits, &expected).await,
            Some(ImageDamage::End) => notice_lost_end(drive.boot(), &limits).await,
            None => recover(drive.boot(), &limits, &expected).await,
        };
        if let Err(why) = recovered {
            let what = format!("in a possible disk image of {node} after a power loss: {why}");
            world.report(Violation::new("PROM", what));
        }
    }
}

/// Cuts a log short before its last record, and checks that it then counts as incomplete, or does not open.
async fn notice_lost_end(disk: Arc<dyn Disk>, limits: &Limits) -> Result<(), String> {
    let cut = async {
        let Some(last) = intact_records(&*disk, LOG_DIR).await?.pop() else {
            return Ok(false);
        };
        let file = disk.open(&format!("{LOG_DIR}/{}", last.segment)).await?;
        file.truncate(last.offset).await?;
        Ok::<_, WalError>(true)
    };
    let is_cut = cut.await.map_err(|error| error.to_string())?;
    match LogStore::open(disk, LOG_DIR, limits.segment_bytes).await {
        Ok((_, logs)) if is_cut && logs.values().any(|log| !log.damaged) => {
            Err("a log that lacks its last record counts as complete".to_owned())
        }
        _ => Ok(()),
    }
}

/// Checks that a damaged log has every term and vote, unless it refuses to open because one may be lost.
async fn recover_votes(
    disk: Arc<dyn Disk>,
    limits: &Limits,
    expected: &[(ShardId, Box<dyn RecoveryCheck>)],
) -> Result<(), String> {
    let (_store, mut logs) = match LogStore::open(disk, LOG_DIR, limits.segment_bytes).await {
        Ok(opened) => opened,
        Err(LogStoreError::Lost { .. }) => return Ok(()),
        Err(error) => return Err(format!("with one damaged sector: {error}")),
    };
    expected.iter().try_for_each(|(shard, expected)| {
        let checked = expected.check_vote(&logs.remove(shard).unwrap_or_default());
        checked.map_err(|why| format!("{shard}, with one damaged sector: {why}"))
    })
}

async fn recover(
    disk: Arc<dyn Disk>,
    limits: &Limits,
    expected: &[(ShardId, Box<dyn RecoveryCheck>)],
) -> Result<(), String> {
    let known = look(disk.as_ref())
        .await
        .map_err(|error| error.to_string())?;
    if known.is_none() && expected.iter().all(|(_, it)| it.allows_empty()) {
        return Ok(());
    }
    let store = LogStore::open(disk.clone(), LOG_DIR, limits.segment_bytes).await;
    let (_store, mut logs) = store.map_err(|error| error.to_string())?;
    for (shard, expected) in expected {
        let log = logs.remove(shard).unwrap_or_default();
        expected
            .check(&log)
            .map_err(|why| format!("{shard}: {why}"))?;
        // The next start moves the state of a marked replica aside, whatever is left of it.
        if disk.open(&repair_mark(*shard)).await.is_ok() {
            continue;
        }
        let machine = Machine::open(disk.clone(), &store_dir(*shard), limits).await;
        let applied = machine.map_err(|error| error.to_string())?.applied();
        let base = log.base.at;
        if applied.index < base.index {
            return Err(format!(
                "the log of {shard} begins after {base}, the state machine ends at {applied}"
            ));
        }
    }
    Ok(())
}
