//! Faults that take from a node what the others may still need: rollbacks, clones, and damage while another node lags.
//!
//! Writes are then safe only if a node that has them is reachable when the victim starts. If another fault acts then, the
//! first sign of their loss is no violation: the run continues beyond the budget.

use std::{sync::Arc, time::Duration};

use serde_json::json;
use sisyphus::{gateway::SHARD, types::NodeId};
use tokio::time::sleep;

use super::{Nemesis, Task};
use crate::{
    disk::Drive,
    plan::{Corruption, FaultKind},
    stored_state::LOG_DIR,
    trace::EventSource,
    world::{failure_policy::Copies, processes::Falsification},
};

/// The time for which a node needs the copy of another one: a start, the wait for all voters, and an election. In microseconds.
const NEEDED_US: u64 = 2_000_000;

/// The interval between two looks at the faults in that time, in microseconds. One that is shorter than the first hinders nobody.
const LOOK_US: u64 = 5_000;

impl Nemesis {
    /// Takes a snapshot of the volume of `node` for the fault with this index, if the node has ever started.
    pub(super) fn copy_directory(&self, index: usize, node: NodeId) {
        let world = &self.world.get();
        if self.may_copy(node) {
            let copy = world.drive(node).image(world.plan.salt(index));
            self.state.lock().copies.insert(index, copy);
        }
    }

    /// Does the same like `rsync`: lists the files, and reads one after the other. The copy counts as damaged if the node has removed
    /// one of them meanwhile, or has begun a segment of its log.
    pub(super) async fn copy_files(self: Arc<Self>, index: usize, node: NodeId, file_ms: u64) {
        let world = &self.world.get();
        let drive = world.drive(node);
        let incarnation = world.incarnation(node);
        let (paths, copy) = (drive.paths(), drive.image(0));
        copy.wipe();
        let mut is_whole = true;
        for path in &paths {
            is_whole &= copy.copy_from(drive, path);
            sleep(Duration::from_millis(file_ms)).await;
        }
        let is_new_segment = |path: &String| path.starts_with(LOG_DIR) && !paths.contains(path);
        // The previous version records the end of its log under a name that is read too late.
        if !is_whole || drive.paths().iter().any(is_new_segment) || world.plan.previous_version {
            copy.count_as_damaged();
        }
        if world.is_alive(node, incarnation) && self.may_copy(node) && self.is_active(index) {
            self.state.lock().copies.insert(index, copy);
        }
    }

    fn may_copy(&self, node: NodeId) -> bool {
        let world = &self.world.get();
        world.group(SHARD, |group| group.holders.contains_key(&node)) && world.is_sound(node)
    }

    /// Lets the fault with this index take effect.
    pub(super) fn strike(self: &Arc<Self>, index: usize, node: NodeId) {
        let world = &self.world.get();
        let copy = self.state.lock().copies.remove(&index);
        // The only voter has the only copy of all writes.
        let is_alone = copy.is_some() && world.settled_voters() == Some([node].into());
        if self.is_healed() || !world.is_present(node) {
            return;
        }
        // The others may be unable to tell the victim what it has lost.
        let is_unsettled = world.is_changing_members() || !world.impaired().is_empty();
        match (&world.plan.faults[index].what, copy) {
            (FaultKind::Clone { .. }, Some(copy)) => {
                return world.outsiders.clone().start_clone(index, node, copy);
            }
            (FaultKind::Rollback { .. }, Some(copy)) => {
                if is_alone {
                    world.monitor.lock().lose_writes(world.now_us());
                }
                world.restart_after(node, || self.roll_back(node, &copy));
            }
            (FaultKind::NeededDamage { how, prefix, .. }, _) => {
                world.restart_after(node, || {
                    self.damage(index, node, *how, prefix, Copies::One);
                    self.allow_for_lost_end(node, *how);
                });
            }
            _ => return,
        }
        world.monitor.lock().may_lose_writes |= is_unsettled;
        self.need_copy();
    }

    /// Begins the time in which a node may need the only copy of some writes.
    pub(in crate::world) fn need_copy(&self) {
        let world = &self.world.get();
        self.state.lock().needed_until_us = world.now_us() + NEEDED_US;
        self.schedule(Task::WatchHolders, world.now_us() + LOOK_US);
    }

    /// Returns true during that time.
    pub(in crate::world) fn is_copy_needed(&self) -> bool {
        let world = &self.world.get();
        world.now_us() < self.state.lock().needed_until_us
    }

    /// Permits the loss of writes if a fault of any node or link is in force during that time.
    pub(super) fn watch_holders(&self) {
        let world = &self.world.get();
        if self.has_active_fault(|it| it.who().is_some() || it.cuts_links()) {
            world.monitor.lock().may_lose_writes = true;
        } else if self.is_copy_needed() {
            self.schedule(Task::WatchHolders, world.now_us() + LOOK_US);
        }
    }

    /// Returns the time of the rollback of one founder among several, in microseconds, if no other fault has touched data or members.
    pub(crate) fn only_rollback_us(&self) -> Option<u64> {
        let world = &self.world.get();
        let [node] = Vec::from_iter(world.impaired())[..] else {
            return None;
        };
        let is_alone = world.plan.nodes >= 3
            && world.node_ids().into_iter().eq(world.plan.node_ids())
            && world.is_sound(node);
        match world.with_node(node, |state| state.falsified) {
            Some(Falsification::Rollback(us)) if is_alone => Some(us),
            _ => None,
        }
    }

    /// Lets the oracles expect what a log without its end shows: the terms and votes of an earlier copy.
    fn allow_for_lost_end(&self, node: NodeId, how: Corruption) {
        let world = &self.world.get();
        let is_log = world.drive(node).damaged().contains(LOG_DIR);
        if is_log && matches!(how, Corruption::Removed | Corruption::Truncated) {
            world.forget_promises(node);
        }
    }

    fn roll_back(&self, node: NodeId, copy: &Drive) {
        let world = &self.world.get();
        world.drive(node).load(copy);
        if !copy.damaged().is_empty() {
            world.monitor.lock().oracles.drive_damaged(node);
        }
        world.with_node(node, |state| {
            state.falsified = Some(Falsification::Rollback(world.now_us()));
            state.is_emptied = false;
        });
        world.forget_promises(node);
        world.weigh_loss(Copies::One);
        let detail = || json!({ "text": format!("the directory of {node} is rolled back") });
        world.note(EventSource::World, "disk-rolled-back", &[node.0], detail);
    }
}
