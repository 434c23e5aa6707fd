//! Faults that take from a node what the others may still need: rollbacks, clones, and damage while another node lags.
//!
//! Writes are then safe only if a node that has them is reachable when the victim starts. So such a fault begins a *calm*: all
//! others end, and none begins for a while.

use std::{sync::Arc, time::Duration};

use serde_json::json;
use sisyphus::{gateway::SHARD, types::NodeId};

use crate::{
    disk::Drive,
    plan::{Corruption, FaultKind},
    stored_state::LOG_DIR,
    trace::EventSource,
    world::{World, processes::Falsification},
};

/// The length of a calm: a start, the wait for all voters, and an election.
pub(in crate::world) const CALM: Duration = Duration::from_secs(2);

impl World {
    /// Takes a snapshot of the volume of `node` for the fault with this index, if the node has ever started.
    pub(super) fn copy_directory(&self, index: usize, node: NodeId) {
        if self.group(SHARD, |group| group.holders.contains_key(&node)) && self.is_sound(node) {
            let copy = self.drive(node).image(self.plan.salt(index));
            self.nemesis.state.lock().copies.insert(index, copy);
        }
    }

    /// Lets the fault with this index take effect, if the fault budget allows it.
    pub(super) fn strike(self: &Arc<Self>, index: usize, node: NodeId) {
        let copy = self.nemesis.state.lock().copies.remove(&index);
        if self.is_healed() || !self.is_present(node) || !self.may_lose_needed(node) {
            return;
        }
        match (&self.plan.faults[index].what, copy) {
            (FaultKind::Clone { .. }, Some(copy)) => self.start_clone(index, node, copy),
            (FaultKind::Rollback { .. }, Some(copy)) => {
                self.restart_after(node, || self.roll_back(node, &copy));
            }
            (FaultKind::NeededDamage { how, prefix, .. }, _) => {
                self.restart_after(node, || {
                    self.corrupt(index, node, *how, prefix);
                    self.allow_for_lost_end(node, *how);
                });
            }
            _ => return,
        }
        if !self.plan.beyond {
            self.begin_calm(Some(CALM));
        }
    }

    /// Ends all faults, and lets none begin for so long, or until [`World::end_calm`].
    pub(in crate::world) fn begin_calm(&self, length: Option<Duration>) {
        let end_us = length.map_or(u64::MAX, |length| self.now_us() + length.as_micros() as u64);
        self.nemesis.state.lock().calm_until_us = end_us;
        self.end_faults(&[]);
    }

    /// Returns true during a calm.
    pub(in crate::world) fn is_calm(&self) -> bool {
        self.now_us() < self.nemesis.state.lock().calm_until_us
    }

    /// Lets faults begin again.
    pub(in crate::world) fn end_calm(&self) {
        self.nemesis.state.lock().calm_until_us = 0;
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
        self.with_node(node, |state| {
            state.falsified = Some(Falsification::Rollback)
        });
        self.forget_promises(node);
        let detail = || json!({ "text": format!("the directory of {node} is rolled back") });
        self.note(EventSource::World, "disk-rolled-back", &[node.0], detail);
    }
}
