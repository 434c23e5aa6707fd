//! The outcome of a comparison after the state of one node was falsified: who may be outvoted, and the operator who ends a dispute.
//!
//! An *original* is a replica on another node that has installed no snapshot since. It is right, and as a voter it is never
//! outvoted. Any other replica may have the false state.

use std::{sync::Arc, time::Duration};

use sisyphus::{
    gateway::SHARD,
    machine::SHARDS_MAX,
    node::FailureCause,
    types::{NodeId, ShardId},
};
use tokio::time::sleep;

use super::REQUEST_TIMEOUT;
use crate::{
    draw::{Stream, draw},
    world::{WorldLink, failure_policy::Copies, processes::Falsification},
};

/// The choice whether the operator acts before the faults have ended.
const EAGER: Stream = Stream::new("eager operator of a dispute");

/// The interval at which the operator looks for an alarm.
const INTERVAL: Duration = Duration::from_millis(250);

/// The number of those looks after the faults have ended.
const LOOKS_MAX: u32 = 240;

/// The falsifier of states, and the operator who ends the disputes about them.
pub(crate) struct Falsifier {
    pub(super) world: WorldLink,
}

impl Falsifier {
    pub(in crate::world) fn new(world: WorldLink) -> Arc<Self> {
        Arc::new(Falsifier { world })
    }

    /// Records that the state of `victim` is falsified, and has an operator watch the cluster. The right state is owed only if
    /// it is the first false one, and a majority is intact.
    pub(super) fn begin_falsehood(self: &Arc<Self>, victim: NodeId, how: Falsification) {
        let world = &self.world.get();
        if self.victim().is_some() || !world.has_core_beside(&[victim].into()) {
            world.saw("a state was falsified without an intact majority");
            world.exceed_budget();
        }
        world.with_node(victim, |state| state.falsified = Some(how));
        world.weigh_loss(Copies::None);
        for group in world.monitor.lock().groups.values_mut() {
            group.copies.clear();
        }
        drop(madsim::task::spawn(self.clone().end_disputes()));
    }

    /// Returns true if `node` may end its service for this reason because it was outvoted.
    pub(in crate::world) fn may_be_outvoted(&self, node: NodeId, cause: FailureCause) -> bool {
        let world = &self.world.get();
        let FailureCause::Outvoted(shard) = cause else {
            return false;
        };
        world.is_beyond() || self.victim().is_some() && !self.originals(shard).contains(&node)
    }

    /// Records that a node has marked a replica as outvoted, and must not start with its state.
    pub(in crate::world) fn expect_quarantine(&self, node: NodeId, cause: FailureCause) {
        let world = &self.world.get();
        world.saw("a diverged replica was quarantined");
        if world.is_sound(node) && cause == FailureCause::Outvoted(SHARD) {
            world.monitor.lock().oracles.quarantined(node);
        }
    }

    /// Chooses the replica of `node` in its dispute. Returns true if the node has accepted that.
    pub(crate) async fn keep_replica(&self, node: NodeId, shard: ShardId) -> bool {
        let world = &self.world.get();
        let kept = world.ask_gateway(node, REQUEST_TIMEOUT, |gateway, context| async move {
            gateway.keep_replica(shard, node, &context).await.is_ok()
        });
        let is_kept = kept.await == Some(true);
        if is_kept {
            world.tell("replica-kept", || format!("{node} is right in {shard}"));
            world.saw("an operator ended a dispute");
        }
        is_kept
    }

    /// Returns the node whose state was falsified, even if it has left since.
    pub(super) fn victim(&self) -> Option<NodeId> {
        let world = &self.world.get();
        self.diverged().or(world.falsified(Falsification::Value))
    }

    /// Returns the voters of a shard that are originals.
    fn originals(&self, shard: ShardId) -> Vec<NodeId> {
        let world = &self.world.get();
        let mut nodes = world.node_ids();
        nodes.retain(|node| Some(*node) != self.victim());
        // A split copies the state of the system group.
        world.group(SHARD, |system| {
            nodes.retain(|node| !system.copies.contains_key(node));
        });
        world.group(shard, |group| {
            let is_voter = |node| group.voter_sets().iter().all(|set| set.contains(&node));
            nodes.retain(|node| is_voter(*node) && !group.copies.contains_key(node));
        });
        nodes
    }

    /// Chooses a right replica whenever a node has the alarm, and a dispute.
    async fn end_disputes(self: Arc<Self>) {
        let world = &self.world.get();
        let is_eager = draw(world.plan.seed, EAGER, 0).chance(0.5);
        let mut looks = 0;
        while looks < LOOKS_MAX {
            sleep(INTERVAL).await;
            looks += u32::from(world.nemesis.is_healed());
            for node in world.node_ids() {
                if (is_eager || world.nemesis.is_healed())
                    && self.has_corruption_alarm(node)
                    && let Some(shard) = self.disputed_shard(node)
                    && self.seems_right(node, shard).await
                    && self.keep_replica(node, shard).await
                {
                    break;
                }
            }
        }
    }

    fn disputed_shard(&self, node: NodeId) -> Option<ShardId> {
        let world = &self.world.get();
        let server = world.server(node)?;
        let mut shards = (0..=SHARDS_MAX).map(ShardId);
        shards.find(|shard| server.is_disputed(*shard))
    }

    /// Returns true for an original. Without any, the operator reads the value.
    async fn seems_right(&self, node: NodeId, shard: ShardId) -> bool {
        match self.originals(shard) {
            originals if !originals.is_empty() => originals.contains(&node),
            _ if self.diverged().is_some() => true,
            _ => self.has_right_value(node).await == Ok(true),
        }
    }
}
