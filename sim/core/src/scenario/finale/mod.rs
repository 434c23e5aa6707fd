//! The [finale](Finale) of a run: a fault beyond the budget, after all other checks. The usual oracles have ended by then.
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

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use sisyphus::{
    gateway::{Gateway, GatewayError, RequestContext, SHARD},
    machine::{Op, Txn},
    types::NodeId,
};
use tokio::time::sleep;

use super::waiting::POLL;
use crate::{
    oracle::{OracleResult, Violation},
    plan::Finale,
    world::World,
};

/// The time in which pods without a majority could found a second cluster, in microseconds.
const FOUNDING_US: u64 = 3_000_000;

/// The time that a node has for one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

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
            lost.push(self.pod_node(lost.len()));
        }
        (0..lost.len()).for_each(|ordinal| self.lose_volume(ordinal));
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

    /// Repeats a request at the gateway of `node` until it is executed. `what` is the complaint otherwise.
    async fn retry_request<T: Send + 'static, F>(
        &self,
        node: NodeId,
        what: &str,
        request: impl Fn(Gateway, RequestContext) -> F,
    ) -> Result<T, Violation>
    where
        F: Future<Output = Result<T, GatewayError>> + Send + 'static,
    {
        let attempt = || async {
            match self.ask(node, &request).await {
                Some(result) => result.map_err(|error| format!("{what}: {error}")),
                None => Err(format!("{what}: no response")),
            }
        };
        self.retry(self.deadline(), attempt).await
    }

    /// Writes a key through `node`, with itself as its value. Returns true if that is acknowledged.
    async fn put_own_name(&self, node: NodeId, key: Bytes) -> bool {
        let put = Txn::of(Op::put(key.clone(), key));
        let written = self.ask_gateway(node, REQUEST_TIMEOUT, |gateway, context| async move {
            gateway.transact(put, &context).await.is_ok()
        });
        written.await == Some(true)
    }

    /// Does the same until it is acknowledged.
    async fn insist_on_put(&self, node: NodeId, key: &Bytes) -> OracleResult {
        let put = |gateway: Gateway, context| {
            let put = Txn::of(Op::put(key.clone(), key.clone()));
            async move { gateway.transact(put, &context).await.map(drop) }
        };
        self.retry_request(node, &format!("{node} takes no write"), put)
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
