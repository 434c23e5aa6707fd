//! The upgrade from the previous cluster version, and the way back.
//!
//! A server of that version is this one, which claims no newer version. If the cluster version rises while a member runs it,
//! that member stops serving, which is a violation.

use std::{collections::BTreeMap, sync::Arc};

use sisyphus::{gateway::SHARD, types::NodeId};

use super::membership::MemberOperator;
use crate::oracle::OracleResult;

impl MemberOperator {
    /// Upgrades so many nodes and takes them back, then upgrades all. The operator changes no member meanwhile.
    pub(super) async fn upgrade(self: Arc<Self>, returns: u64) {
        let world = &self.world.get();
        if !world.plan.previous_version || !self.begin_change() {
            return;
        }
        let nodes = world.node_ids();
        let tried = &nodes[..(nodes.len() - 1).min(returns as usize)];
        for (nodes, is_new) in [(tried, true), (tried, false), (&nodes[..], true)] {
            for node in nodes {
                self.install(*node, is_new).await;
            }
        }
        if !tried.is_empty() {
            world.saw("a node went back to the previous version");
        }
        let mut fleet = world.fleet.lock();
        (fleet.upgraded, fleet.is_changing) = (None, false);
    }

    /// Restarts `node` with the present or the previous version, and waits until it has caught up or cannot run.
    async fn install(&self, node: NodeId, is_new: bool) {
        let world = &self.world.get();
        let machine = world.with_node(node, |state| state.machine);
        match &mut world.fleet.lock().upgraded {
            Some(upgraded) if is_new => upgraded.insert(machine),
            Some(upgraded) => upgraded.remove(&machine),
            None => return,
        };
        world.tell("upgraded", || {
            format!("{node} gets version {}", world.installed_version(node))
        });
        world.restart_after(node, || {});
        let has_caught_up = |node| world.server(node).is_some_and(|it| it.has_caught_up());
        let is_done = |node| has_caught_up(node) || world.with_node(node, |state| state.unusable);
        // A machine that loses its data returns as another member.
        world.until(|| is_done(world.occupant(machine))).await;
    }

    /// Checks that the cluster reaches the version that all its members support. One that does not run counts with its last
    /// announcement.
    pub(crate) async fn await_version(&self) -> OracleResult {
        let world = &self.world.get();
        world
            .await_owed(
                world.deadline(),
                "the cluster version does not rise",
                || self.has_reached_version(),
            )
            .await
    }

    /// Returns true if it has.
    pub(crate) fn has_reached_version(&self) -> bool {
        let world = &self.world.get();
        let running =
            BTreeMap::from_iter(world.servers().map(|it| (it.id(), it.supported_version())));
        let roster = world.agreed_roster();
        let versions =
            (roster.members.iter()).map(|it| running.get(&it.id).unwrap_or(&it.supported_version));
        world.servers().map(|it| it.cluster_version(SHARD)).min() >= versions.min().copied()
    }
}
