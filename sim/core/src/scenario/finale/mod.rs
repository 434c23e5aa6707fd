//! The [finale](Finale) of a run: a fault beyond the budget, after all other checks. The usual oracles have ended by then.
//!
//! Damage, rollbacks and lost machines also strike any number of nodes among the other faults, and `beyond` judges that. But then nobody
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

use std::sync::Arc;

use bytes::Bytes;
use sisyphus::{
    gateway::SHARD,
    machine::{Op, Txn},
    types::NodeId,
};
use tokio::time::sleep;

use crate::{
    oracle::{OracleResult, Violation},
    plan::Finale,
    world::{POLL, World},
};

/// The time in which pods without a majority could found a second cluster, in microseconds.
const FOUNDING_US: u64 = 3_000_000;

/// Returns the put of a key with itself as its value.
fn own_name(key: &Bytes) -> Txn {
    Txn::of(Op::put(key.clone(), key.clone()))
}

impl World {
    /// Runs a finale on the audited cluster, whose nodes have stopped.
    pub(super) async fn run_finale(self: &Arc<Self>, finale: Finale) -> OracleResult {
        let nodes = self.node_ids();
        if !self.impaired().is_empty() || !nodes.iter().all(|node| self.is_sound(*node)) {
            return Ok(());
        }
        self.exceed_budget();
        self.tell("finale", || "the last fault begins".to_owned());
        match finale {
            Finale::Divergence if nodes.len() > 1 => self.check_divergence(&nodes).await,
            Finale::Divergence => Ok(()),
            Finale::Rot(rot) => Box::pin(self.check_rot(&nodes, rot)).await,
            Finale::Disagreement => Box::pin(self.check_disagreement(&nodes)).await,
            Finale::LostShard => Box::pin(self.check_lost_shard_for_good(&nodes)).await,
            Finale::LostVolumes => self.check_lost_volumes(&nodes).await,
        }
    }

    /// Checks that no pod leads after a majority has lost its volumes, both of the pods and of the voters of the system group.
    async fn check_lost_volumes(&self, nodes: &[NodeId]) -> OracleResult {
        let membership = self.group(SHARD, |group| group.membership.clone());
        let mut lost = Vec::new();
        while lost.len() <= nodes.len() / 2 || membership.has_quorum(|id| !lost.contains(&id)) {
            lost.push(self.kubernetes.pod_node(lost.len()));
        }
        (0..lost.len()).for_each(|ordinal| self.kubernetes.lose_volume(ordinal));
        self.restart(nodes);
        let end_us = self.now_us() + FOUNDING_US;
        while self.now_us() < end_us {
            if let Some(leader) = self.servers().find(|it| it.leader(SHARD) == Some(it.id())) {
                let what = format!("{} leads a second cluster", leader.id());
                return Err(Violation::new("BOOT", what));
            }
            sleep(POLL).await;
        }
        self.saw("a majority of the pods lost its volumes");
        Ok(())
    }

    pub(super) fn restart(&self, nodes: &[NodeId]) {
        for node in nodes {
            self.restart_after(*node, || {});
        }
    }

    /// Cuts the power of these nodes, and keeps them down.
    fn switch_off(&self, nodes: &[NodeId]) {
        for node in nodes {
            self.hold_down(*node);
            self.drive(*node).lose_power();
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
    async fn insist_on_put(self: &Arc<Self>, node: NodeId, key: &Bytes) -> OracleResult {
        self.owe_txn(node, &own_name(key), &format!("{node} takes no write"))
            .await
    }

    /// Waits until each of these nodes has taken a write.
    pub(super) async fn await_writes(self: &Arc<Self>, nodes: &[NodeId]) -> OracleResult {
        for node in nodes {
            self.insist_on_put(*node, &"%finale".into()).await?;
        }
        Ok(())
    }
}
