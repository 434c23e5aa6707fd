//! Faults of drives: errors, and damage to synced data.

use serde_json::json;
use sisyphus::types::NodeId;

use super::Nemesis;
use crate::{
    disk::DiskFaults,
    plan::{Corruption, FaultKind},
    trace::EventSource,
    world::failure_policy::Copies,
};

impl Nemesis {
    /// Makes operations of a node's drive fail, as `fault` specifies.
    pub(super) fn fail_drive(&self, node: NodeId, fault: &FaultKind) {
        let world = &self.world.get();
        let FaultKind::Failing {
            failed_sync_ppm,
            keeps_dirty,
            failed_write_ppm,
            failed_read_ppm,
            files,
            room_bytes,
            ..
        } = *fault
        else {
            return;
        };
        let drive = world.drive(node);
        let used = drive.used_bytes();
        drive.set_faults(DiskFaults {
            failed_sync_ppm,
            keeps_dirty,
            failed_write_ppm,
            failed_read_ppm,
            files,
            capacity_bytes: room_bytes.map(|room| used + room),
        });
        world.with_node(node, |state| state.drive_failed = true);
    }

    /// Repairs the drive of `node`, and starts the process if it stopped because of the drive.
    pub(super) fn repair_drive(&self, node: NodeId) {
        let world = &self.world.get();
        world.drive(node).set_faults(DiskFaults::default());
        if world.with_node(node, |state| std::mem::take(&mut state.awaits_drive)) {
            world.release(node);
        }
    }

    /// Damages synced data of `node` on behalf of the fault `index`.
    pub(super) fn damage(
        &self,
        index: usize,
        node: NodeId,
        how: Corruption,
        prefix: &str,
        copies: Copies,
    ) {
        let world = &self.world.get();
        let files = world
            .drive(node)
            .damage(how, prefix, world.plan.salt(index));
        if files.is_empty() {
            return;
        }
        let detail = || json!({ "node": node, "how": how, "files": files });
        world.note(EventSource::World, "disk-corrupted", &[node.0], detail);
        if files.iter().any(|file| !file.starts_with("shard-")) {
            world.monitor.lock().oracles.drive_damaged(node);
        }
        world.weigh_loss(copies);
    }
}
