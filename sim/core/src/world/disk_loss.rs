//! Machines that stay while their disks are emptied, and the return of their nodes.
//!
//! A process on an empty disk asks the cluster which member it is, as in production. It becomes a new member
//! with an id of its own, and takes over the machine ([`World::hand_over`]). A founder that reaches nobody
//! starts under its old id. As soon as a member refuses it permanently, its operator follows the message and
//! empties the disk once more ([`World::empty_again`]).

use std::{collections::BTreeSet, sync::Arc};

use serde_json::json;
use sisyphus::types::NodeId;

use super::{World, fleet::votes};
use crate::{plan::Deployment, trace::EventSource};

/// The pause before the process of a node is started again, in microseconds.
const RESTART_PAUSE_US: u64 = 100_000;

impl World {
    /// Empties the disk of `node`, which is down. Its operator replaces a node that cannot return by itself.
    pub(super) fn empty(&self, node: NodeId) {
        let returns = self.can_return(node) && self.operator.begin_change();
        self.wipe(node);
        if !returns {
            return self.retire(node);
        }
        let machine = self.with_node(node, |state| state.machine);
        let mut fleet = self.fleet.lock();
        fleet.leaving.insert(node);
        fleet.returning = Some(machine);
        self.nemesis.await_return(node, self.now_us());
    }

    /// Returns whether the cluster would replace `node` on an empty disk. Every other node must know the id of its data directory.
    /// Before that, at the birth of a cluster, nothing distinguishes a founder's second disk from its first, in any system whose
    /// nodes found it by themselves.
    fn can_return(&self, node: NodeId) -> bool {
        !self.is_beyond()
            && self.settled_voters().is_some_and(|it| it.contains(&node))
            && self.tolerates_loss_of(node)
            && self.is_known_everywhere(node)
            && self.is_found(node)
    }

    /// Returns whether `node` reaches a member that refuses its old id, or is called by one.
    fn is_found(&self, node: NodeId) -> bool {
        let (machine, join) =
            self.with_node(node, |state| (state.machine, state.launch.join.clone()));
        let nodes = self.node_ids();
        let is_asked = |other: &NodeId| {
            let at = self.with_node(*other, |state| state.machine);
            let is_configured = match join.is_empty() {
                true => at.0 <= self.plan.nodes,
                false => join.contains(&self.address(*other).to_string()),
            };
            *other != node && is_configured && at != machine
        };
        nodes.iter().any(is_asked) || self.is_sole_founder(node) && !self.has_moved(node)
    }

    /// Empties the disk of `node`, which is down.
    pub(super) fn wipe(&self, node: NodeId) {
        self.drive(node).wipe();
        self.with_node(node, |state| state.is_emptied = true);
        self.forget_promises(node);
        let detail = || json!({ "text": format!("the disk of {node} is wiped") });
        self.note(EventSource::World, "disk-wiped", &[node.0], detail);
        // Before its first entry is executed, a single node is in no roster.
        if self.agreed_roster().membership.voters == [node].into() || self.node_ids() == [node] {
            self.monitor.lock().lose_writes(self.now_us());
        }
    }

    /// Records that the drive of `node` shows nothing of what the node has promised.
    pub(super) fn forget_promises(&self, node: NodeId) {
        let mut monitor = self.monitor.lock();
        monitor.oracles.drive_emptied(node);
        for group in monitor.groups.values_mut() {
            group.holders.remove(&node);
        }
    }

    /// Returns whether `node` is on a machine whose disk was emptied and where no member votes yet.
    pub(super) fn is_returning(&self, node: NodeId) -> bool {
        let machine = self.with_node(node, |state| state.machine);
        self.fleet.lock().returning == Some(machine)
    }

    /// Returns whether `node` would bootstrap a cluster by itself on an empty disk.
    pub(super) fn is_sole_founder(&self, node: NodeId) -> bool {
        let is_first = self.with_node(node, |it| {
            it.machine == NodeId(1) && it.launch.join.is_empty()
        });
        is_first && self.plan.nodes == 1 && self.plan.deployment == Deployment::Listed
    }

    /// Lets `node` start after a fault that may have emptied its disk. A sole founder asks nobody, so it is safe only if its peers
    /// can call it.
    pub(super) fn release_emptied(&self, node: NodeId) {
        self.release(node);
        if self.is_returning(node) && self.is_sole_founder(node) {
            self.nemesis.need_copy();
        }
    }

    /// Empties the disk of `node` once more, and starts it.
    pub(super) fn empty_again(&self, node: NodeId) {
        if self.is_present(node) && self.is_returning(node) {
            if self.is_sole_founder(node) {
                self.saw("the first node of a grown cluster did not bootstrap again");
                let join = self.addresses_for(node);
                self.with_node(node, |state| state.launch.join = join);
            }
            self.restart_after(node, || self.wipe(node));
        }
    }

    /// Restarts `node`, whose process has ended by itself, after a pause.
    pub(super) fn start_later(&self, node: NodeId) {
        self.nemesis.restart(node, self.now_us() + RESTART_PAUSE_US);
    }

    /// Waits until the node on the machine of `old` votes under a new id. The old id does not count: a founder
    /// that reaches nobody is a voter by its own initial membership. Runs on a machine that never fails.
    pub(super) async fn await_return(self: Arc<Self>, old: NodeId) {
        let machine = self.with_node(old, |state| state.machine);
        let before: BTreeSet<NodeId> = self.nodes.lock().keys().copied().collect();
        let is_back = || {
            let node = self.occupant(machine);
            let rosters = self.rosters();
            !before.contains(&node) && rosters.iter().any(|roster| votes(roster, node))
        };
        // A node whose data is lost again meanwhile is replaced by the next change. One that gets a copy of its data is the old one.
        let is_unusable = || self.with_node(self.occupant(machine), |it| it.unusable);
        self.until(|| is_back() || is_unusable() || !self.with_node(old, |it| it.is_emptied))
            .await;
        let mut fleet = self.fleet.lock();
        fleet.leaving.remove(&old);
        fleet.returning = None;
        fleet.is_changing = false;
    }
}
