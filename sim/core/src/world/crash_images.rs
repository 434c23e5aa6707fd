//! Recovery of other disk images that a crash might have left.
//!
//! After a power loss or the end of a process, the run continues with one disk image. This module recovers a
//! few of the other possible ones beside the run, as far as the promises of the node go: term, vote and
//! acknowledged entries are present, the log and the state machine fit together, and everything opens (PROM;
//! Raft figure 2). An image costs a few milliseconds, another seed fifty.

use std::sync::Arc;

use sisyphus::{
    config::Limits,
    env::Disk,
    gateway::SHARD,
    machine::Machine,
    node::{LogStore, look},
    types::NodeId,
};

use super::World;
use crate::{
    disk::Drive,
    oracle::{RecoveryCheck, Violation},
    stored_state::{LOG_DIR, STORE_DIR},
};

/// A disk image that waits for its recovery.
pub(super) struct CrashImage {
    node: NodeId,
    expected: Box<dyn RecoveryCheck>,
    drive: Drive,
}

impl World {
    /// Takes images that the drive of `node` might hold after a power loss at this moment. A damaged or emptied
    /// drive is left out, because its contents are not determined.
    pub(super) fn take_crash_images(&self, node: NodeId) {
        let drive = &self.drives[&node];
        let is_leaving = self.fleet.lock().leaving.contains(&node);
        let is_determined = drive.damaged().is_empty() && !is_leaving && self.diverged().is_none();
        if self.plan.images == 0 || self.plan.beyond || !is_determined {
            return;
        }
        // A restored drive has contents that no event has reported before the first start.
        if self.plan.cluster > 0 && self.progress(node).starts == 0 {
            return;
        }
        let monitor = self.monitor.lock();
        let images = (1..=self.plan.images).map(|number| CrashImage {
            node,
            expected: monitor.oracles.recovery_check(SHARD, node),
            drive: drive.image(number),
        });
        let images = images.collect();
        drop(monitor);
        self.nemesis.recover_images(images, self.now_us());
    }

    /// Recovers an image, and reports what is missing.
    pub(super) async fn recover_image(self: Arc<Self>, image: CrashImage) {
        let CrashImage {
            node,
            expected,
            drive,
        } = image;
        let recovered = recover(drive.boot(), &self.limits(node), expected.as_ref()).await;
        if let Err(why) = recovered {
            let what = format!("in a possible disk image of {node} after a power loss: {why}");
            self.report(Violation::new("PROM", what));
        }
    }
}

async fn recover(
    disk: Arc<dyn Disk>,
    limits: &Limits,
    expected: &dyn RecoveryCheck,
) -> Result<(), String> {
    let known = look(disk.as_ref())
        .await
        .map_err(|error| error.to_string())?;
    if known.is_none() && expected.allows_empty() {
        return Ok(());
    }
    let store = LogStore::open(disk.clone(), LOG_DIR, limits.segment_bytes).await;
    let (_store, mut logs) = store.map_err(|error| error.to_string())?;
    let log = logs.remove(&SHARD).unwrap_or_default();
    expected.check(&log)?;
    let machine = Machine::open(disk, STORE_DIR, limits).await;
    let machine = machine.map_err(|error| error.to_string())?;
    let (base, applied) = (log.base.at, machine.applied());
    match applied.index < base.index {
        true => Err(format!(
            "the log begins after {base}, the state machine ends at {applied}"
        )),
        false => Ok(()),
    }
}
