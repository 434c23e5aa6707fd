//! Faults that take from a node what the others may still need: rollbacks, clones, and damage while another node lags.
//!
//! Writes are then safe only if a node that has them is reachable when the victim starts. If another fault acts then, the
//! first sign of their loss is no violation: the run continues beyond the budget.

use super::Task;
use std::{sync::Arc, time::Duration};
use tokio::time::sleep;

use serde_json::json;
use sisyphus::{gateway::SHARD, types::NodeId};

use crate::{
    disk::Drive,
    plan::{Corruption, FaultKind},
    stored_state::LOG_DIR,
    trace::EventSource,
    world::{World, failure_policy::Copies, processes::Falsification},
};

/// The time for which a node needs the copy of another one: a start, the wait for all voters, and an election. In microseconds.
const NEEDED_US: u64 = 2_000_000;

/// The interval between two looks at the faults in that time, in microseconds. One that is shorter than the first hinders nobody.
const LOOK_US: u64 = 5_000;

impl World {
    /// Takes a snapshot of the volume of `node` for the fault with this index, if the node has ever started.
    pub(super) fn copy_directory(&self, index: usize, node: NodeId) {
        if self.may_copy(node) {
            let copy = self.drive(node).image(self.plan.salt(index));
            self.nemesis.state.lock().copies.insert(index, copy);
        }
    }

    /// Does the same like `rsync`: lists the files, and reads one after the other. The copy counts as damaged if the node has removed
    /// one of them meanwhile, or has begun a segment of its log.
    pub(super) async fn copy_files(self: Arc<Self>, index: usize, node: NodeId, file_ms: u64) {
        let (drive, incarnation) = (self.drive(node), self.incarnation(node));
        let (paths, copy) = (drive.paths(), drive.image(0));
        copy.wipe();
        let mut is_whole = true;
        for path in &paths {
            is_whole &= copy.copy_from(drive, path);
            sleep(Duration::from_millis(file_ms)).await;
        }
        let is_new_segment = |path: &String| path.starts_with(LOG_DIR) && !paths.contains(path);
        // The previous version records the end of its log under a name that is read too late.
        if !is_whole || drive.paths().iter().any(is_new_segment) || self.plan.previous_version {
            copy.count_as_damaged();
        }
        if self.is_alive(node, incarnation) && self.may_copy(node) && self.is_active(index) {
            self.nemesis.state.lock().copies.insert(index, copy);
        }
    }

    fn may_copy(&self, node: NodeId) -> bool {
        self.group(SHARD, |group| group.holders.contains_key(&node)) && self.is_sound(node)
    }

    /// Lets the fault with this index take effect.
    pub(super) fn strike(self: &Arc<Self>, index: usize, node: NodeId) {
        let copy = self.nemesis.state.lock().copies.remove(&index);
        // The only voter has the only copy of all writes.
        let is_alone = copy.is_some() && self.settled_voters() == Some([node].into());
        if self.is_healed() || !self.is_present(node) {
            return;
        }
        // The others may be unable to tell the victim what it has lost.
        let is_unsettled = self.is_changing_members() || !self.impaired().is_empty();
        match (&self.plan.faults[index].what, copy) {
            (FaultKind::Clone { .. }, Some(copy)) => return self.start_clone(index, node, copy),
            (FaultKind::Rollback { .. }, Some(copy)) => {
                if is_alone {
                    self.monitor.lock().lose_writes(self.now_us());
                }
                self.restart_after(node, || self.roll_back(node, &copy));
            }
            (FaultKind::NeededDamage { how, prefix, .. }, _) => {
                self.restart_after(node, || {
                    self.damage(index, node, *how, prefix, Copies::One);
                    self.allow_for_lost_end(node, *how);
                });
            }
            _ => return,
        }
        self.monitor.lock().may_lose_writes |= is_unsettled;
        self.need_copy();
    }

    /// Begins the time in which a node may need the only copy of some writes.
    pub(in crate::world) fn need_copy(&self) {
        self.nemesis.state.lock().needed_until_us = self.now_us() + NEEDED_US;
        self.nemesis
            .schedule(Task::WatchHolders, self.now_us() + LOOK_US);
    }

    /// Returns true during that time.
    pub(in crate::world) fn is_copy_needed(&self) -> bool {
        self.now_us() < self.nemesis.state.lock().needed_until_us
    }

    /// Permits the loss of writes if a fault of any node or link is in force during that time.
    pub(super) fn watch_holders(&self) {
        if self.has_active_fault(|it| it.who().is_some() || it.cuts_links()) {
            self.monitor.lock().may_lose_writes = true;
        } else if self.is_copy_needed() {
            self.nemesis
                .schedule(Task::WatchHolders, self.now_us() + LOOK_US);
        }
    }

    /// Returns the time of the rollback of one founder among several, in microseconds, if no other fault has touched data or members.
    pub(crate) fn only_rollback_us(&self) -> Option<u64> {
        let [node] = Vec::from_iter(self.impaired())[..] else {
            return None;
        };
        let is_alone = self.plan.nodes >= 3
            && self.node_ids().into_iter().eq(self.plan.node_ids())
            && self.is_sound(node);
        match self.with_node(node, |state| state.falsified) {
            Some(Falsification::Rollback(us)) if is_alone => Some(us),
            _ => None,
        }
    }

    /// Lets the oracles expect what a log without its end shows: the terms and votes of an earlier copy.
    fn allow_for_lost_end(&self, node: NodeId, how: Corruption) {
        let is_log = self.drive(node).damaged().contains(LOG_DIR);
        if is_log && matches!(how, Corruption::Removed | Corruption::Truncated) {
            self.forget_promises(node);
        }
    }

    fn roll_back(&self, node: NodeId, copy: &Drive) {
        self.drive(node).load(copy);
        if !copy.damaged().is_empty() {
            self.monitor.lock().oracles.drive_damaged(node);
        }
        self.with_node(node, |state| {
            state.falsified = Some(Falsification::Rollback(self.now_us()))
        });
        self.forget_promises(node);
        self.weigh_loss(Copies::One);
        let detail = || json!({ "text": format!("the directory of {node} is rolled back") });
        self.note(EventSource::World, "disk-rolled-back", &[node.0], detail);
    }
}
