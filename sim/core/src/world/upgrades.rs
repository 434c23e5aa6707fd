//! The upgrade from the previous cluster version, and the way back.
//!
//! A server of that version is this one, which claims no newer version. If the cluster version rises while a member runs it,
//! that member stops serving, which is a violation.

use std::{collections::BTreeMap, sync::Arc};

use sisyphus::{
    gateway::SHARD,
    machine::{TEST_VERSION, VERSION},
    types::NodeId,
};

use super::World;
use crate::oracle::OracleResult;

impl World {
    /// Returns the newest cluster version that a process of `node` supports if it starts now.
    pub(super) fn installed_version(&self, node: NodeId) -> u32 {
        let machine = self.with_node(node, |state| state.machine);
        let is_left =
            (self.fleet.lock().upgraded.as_ref()).is_some_and(|it| !it.contains(&machine));
        match self.plan.upgrade_ms {
            Some(ms) if self.now_ms() >= ms => TEST_VERSION,
            _ if self.plan.previous_version && is_left => VERSION - 1,
            _ => VERSION,
        }
    }

    /// Upgrades so many nodes and takes them back, then upgrades all. The operator changes no member meanwhile.
    pub(super) async fn upgrade(self: Arc<Self>, returns: u64) {
        if !self.plan.previous_version || !self.begin_change() {
            return;
        }
        let nodes = self.node_ids();
        let tried = &nodes[..(nodes.len() - 1).min(returns as usize)];
        for (nodes, is_new) in [(tried, true), (tried, false), (&nodes[..], true)] {
            for node in nodes {
                self.install(*node, is_new).await;
            }
        }
        if !tried.is_empty() {
            self.saw("a node went back to the previous version");
        }
        let mut fleet = self.fleet.lock();
        (fleet.upgraded, fleet.is_changing) = (None, false);
    }

    /// Restarts `node` with the present or the previous version, and waits until it has caught up or cannot run.
    async fn install(&self, node: NodeId, is_new: bool) {
        let machine = self.with_node(node, |state| state.machine);
        match &mut self.fleet.lock().upgraded {
            Some(upgraded) if is_new => upgraded.insert(machine),
            Some(upgraded) => upgraded.remove(&machine),
            None => return,
        };
        self.tell("upgraded", || {
            format!("{node} gets version {}", self.installed_version(node))
        });
        self.restart_after(node, || {});
        let is_unusable = || self.with_node(node, |state| state.unusable);
        self.until(|| self.server(node).is_some_and(|it| it.has_caught_up()) || is_unusable())
            .await;
    }

    /// Checks that the cluster reaches the version that all its members support. One that does not run counts with its last
    /// announcement.
    pub(crate) async fn await_version(&self) -> OracleResult {
        self.await_owed(self.deadline(), "the cluster version does not rise", || {
            self.has_reached_version()
        })
        .await
    }

    /// Returns true if it has.
    pub(crate) fn has_reached_version(&self) -> bool {
        let running =
            BTreeMap::from_iter(self.servers().map(|it| (it.id(), it.supported_version())));
        let roster = self.agreed_roster();
        let versions =
            (roster.members.iter()).map(|it| running.get(&it.id).unwrap_or(&it.supported_version));
        self.servers().map(|it| it.cluster_version(SHARD)).min() >= versions.min().copied()
    }
}
