//! The *finale* of a run: the fault that waits for the [audit](Trigger::Audited). The usual oracles have ended by then.
//!
//! Damage, rollbacks, false states and lost machines also strike any number of nodes among the other faults, and `beyond` judges that. But then nobody
//! knows which writes must survive, so it can demand only service. A finale writes the keys itself, and demands each of them. It runs
//! last so that its run has the audit too.
//!
//! * [`divergence`]: replicas that differ without a majority (QUAR).
//! * [`disagreement`]: shards that disagree with the system group (QUAR).
//! * [`lost_shard`]: a shard without a majority, and the survivors of a cluster with shards (QUAR, REST).
//! * [`rot`]: a damaged log whose entries are known (ROT).
//! * This file: the loss of most volumes of a StatefulSet (BOOT).

mod disagreement;
mod divergence;
mod lost_shard;
mod rot;

use bytes::Bytes;
use sisyphus::{
    gateway::SHARD,
    machine::{Op, Txn},
    types::NodeId,
};
use tokio::time::sleep;

use crate::{
    oracle::{OracleResult, Violation},
    plan::{FaultKind, Trigger},
    scenario::Judge,
    world::POLL,
};

/// The time in which pods without a majority could found a second cluster, in microseconds.
const FOUNDING_US: u64 = 3_000_000;

/// Returns the put of a key with itself as its value.
fn own_name(key: &Bytes) -> Txn {
    Txn::of(Op::put(key.clone(), key.clone()))
}

impl Judge {
    /// Injects the first fault that waits for the audit, if all members are intact voters, and checks its demands.
    pub(super) async fn check_finale(&self) -> OracleResult {
        let world = &self.world;
        let Some(&index) = world.plan.faults_at(&Trigger::Audited).first() else {
            return Ok(());
        };
        let nodes = world.node_ids();
        let voters = world.agreed_roster().membership.voters;
        let is_fit = |node: &NodeId| voters.contains(node) && world.is_sound(*node);
        if !world.impaired().is_empty() || !nodes.iter().all(is_fit) {
            return Ok(());
        }
        world.exceed_budget();
        world.nemesis.inject_late(index);
        nodes.iter().for_each(|node| world.stop(*node));
        match world.plan.faults[index].what {
            FaultKind::Divergence if nodes.len() > 1 => self.check_divergence(&nodes).await,
            FaultKind::Rot(rot) => Box::pin(self.check_rot(&nodes, rot)).await,
            FaultKind::Disagreement => Box::pin(self.check_disagreement(&nodes)).await,
            FaultKind::LostShard => Box::pin(self.check_lost_shard_for_good(&nodes)).await,
            FaultKind::LostVolumes => self.check_lost_volumes(&nodes).await,
            _ => Ok(()),
        }
    }

    /// Checks that no pod leads after a majority has lost its volumes, both of the pods and of the voters of the system group.
    async fn check_lost_volumes(&self, nodes: &[NodeId]) -> OracleResult {
        let world = &self.world;
        let membership = world.group(SHARD, |group| group.membership.clone());
        let mut lost = Vec::new();
        while lost.len() <= nodes.len() / 2 || membership.has_quorum(|id| !lost.contains(&id)) {
            lost.push(world.kubernetes.pod_node(lost.len()));
        }
        (0..lost.len()).for_each(|ordinal| world.kubernetes.lose_volume(ordinal));
        world.restart(nodes);
        let end_us = world.now_us() + FOUNDING_US;
        while world.now_us() < end_us {
            if let Some(leader) = world.servers().find(|it| it.leader(SHARD) == Some(it.id())) {
                let what = format!("{} leads a second cluster", leader.id());
                return Err(Violation::new("BOOT", what));
            }
            sleep(POLL).await;
        }
        world.saw("a majority of the pods lost its volumes");
        Ok(())
    }

    /// Cuts the power of these nodes, and keeps them down.
    fn switch_off(&self, nodes: &[NodeId]) {
        let world = &self.world;
        for node in nodes {
            world.hold_down(*node);
            world.drive(*node).lose_power();
        }
    }

    /// Writes a key through `node`, with itself as its value. Returns true if that is acknowledged.
    async fn put_own_name(&self, node: NodeId, key: Bytes) -> bool {
        let written = self.ask(node, |gateway, context| async move {
            gateway.transact(own_name(&key), &context).await
        });
        matches!(written.await, Some(Ok(_)))
    }

    /// Does the same until it is acknowledged.
    async fn insist_on_put(&self, node: NodeId, key: &Bytes) -> OracleResult {
        self.owe_txn(node, &own_name(key), &format!("{node} takes no write"))
            .await
    }

    /// Waits until each of these nodes has taken a write.
    pub(super) async fn await_writes(&self, nodes: &[NodeId]) -> OracleResult {
        for node in nodes {
            self.insist_on_put(*node, &"%finale".into()).await?;
        }
        Ok(())
    }
}
