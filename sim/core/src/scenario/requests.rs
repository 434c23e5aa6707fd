//! The requests of the checks, which an administrator sends to the gateway of a node.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use sisyphus::{
    gateway::{Consistency, Gateway, GatewayError, RequestContext},
    machine::{
        Caller, Compare, KeyRange, KeyValue, Op, OpResult, Query, Relation, SlotMap, Target, Txn,
    },
    types::{NodeId, ShardId},
};
use tokio::time::sleep;

use super::Judge;
use crate::{
    oracle::{OracleResult, Violation},
    world::POLL,
};

/// The time that a node has for a request of an operator who repairs the cluster.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of a request; `None` if the node does not respond.
pub(super) type NodeResponse<T> = Option<Result<T, GatewayError>>;

impl Judge {
    /// Sends such a request once.
    pub(super) async fn ask<T, F>(
        &self,
        node: NodeId,
        request: impl FnOnce(Gateway, RequestContext) -> F,
    ) -> NodeResponse<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, GatewayError>> + Send + 'static,
    {
        self.world.ask_gateway(node, REPAIR_TIMEOUT, request).await
    }

    /// Repeats a request at `node` until it is executed. `what` is the complaint otherwise.
    pub(super) async fn owe<T, F>(
        &self,
        node: NodeId,
        what: &str,
        request: impl Fn(Gateway, RequestContext) -> F,
    ) -> Result<T, Violation>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, GatewayError>> + Send + 'static,
    {
        let world = &self.world;
        let timeout = if world.is_beyond() {
            REPAIR_TIMEOUT
        } else {
            world.patience()
        };
        let attempt = || async {
            let error = match world.ask_gateway(node, timeout, &request).await {
                Some(Ok(result)) => return Ok(result),
                Some(Err(error)) => error.to_string(),
                None => "no response".to_owned(),
            };
            self.end_alarm(node).await;
            Err(format!("{what}: {error}"))
        };
        world.retry(world.deadline(), attempt).await
    }

    /// Checks that `node` takes a transaction. `what` is the complaint otherwise.
    pub(super) async fn owe_txn(&self, node: NodeId, txn: &Txn, what: &str) -> OracleResult {
        let write = |gateway: Gateway, context: RequestContext| {
            let txn = txn.clone();
            async move { gateway.transact(txn, &context).await.map(drop) }
        };
        self.owe(node, what, write).await
    }

    /// Checks that `node` takes a transaction with a key of each of these shards.
    pub(super) async fn owe_write(
        &self,
        node: NodeId,
        shards: &[ShardId],
        outage: &str,
    ) -> OracleResult {
        let put = |shard: &ShardId| Op::put(self.key_in(*shard), "written".into());
        let txn = Txn {
            success: shards.iter().map(put).collect(),
            ..Txn::default()
        };
        let names = Vec::from_iter(shards.iter().map(ShardId::to_string)).join(" and ");
        let what = format!("while {outage}, {node} does not write keys of {names}");
        self.owe_txn(node, &txn, &what).await
    }

    /// Checks that `node` writes to every shard, executes a transaction, lists and watches.
    pub(super) async fn check_all_keys(&self, node: NodeId, outage: &str) -> OracleResult {
        for shard in self.final_map().all().iter() {
            self.owe_write(node, &[shard], outage).await?;
        }
        self.check_both_branches(node, outage).await?;
        let list = |gateway: Gateway, context: RequestContext| async move {
            let query = Query::of(KeyRange::all());
            let read = gateway.query(query, Consistency::Linearizable, &context);
            let revision = read.await?.revision;
            let events = gateway.event_reader(&Caller::Cluster)?;
            while events.resolved() < revision {
                sleep(POLL).await;
            }
            Ok(())
        };
        let what = format!("while {outage}, {node} does not list and watch all keys");
        self.owe(node, &what, list).await
    }

    /// Checks that a transaction reads the present version of a key, although its other branch names an earlier one.
    async fn check_both_branches(&self, node: NodeId, outage: &str) -> OracleResult {
        let key = self.key_in(ShardId(1));
        let is_outdated = Arc::new(AtomicBool::new(false));
        let read = |gateway: Gateway, context: RequestContext| {
            let key = key.clone();
            let is_outdated = is_outdated.clone();
            async move {
                let put = Txn::of(Op::put(key.clone(), "written".into()));
                let written = gateway.transact(put, &context).await?.reply.revision;
                let present = Query::of(KeyRange::single(key.clone()));
                let earlier = Query {
                    revision: written - 1,
                    ..present.clone()
                };
                let txn = Txn {
                    compares: vec![Compare::of(key, Relation::Equal, Target::ModRevision(0))],
                    success: vec![Op::Range(earlier)],
                    failure: vec![Op::Range(present)],
                };
                let results = gateway.transact(txn, &context).await?.reply.results;
                let is_present = |kv: &KeyValue| kv.mod_revision >= written;
                let is_right = matches!(&results[..], [OpResult::Range(page)] if page.kvs.iter().any(is_present));
                is_outdated.fetch_or(!is_right, Relaxed);
                Ok(())
            }
        };
        let what = format!("while {outage}, {node} executes no transaction with two branches");
        self.owe(node, &what, read).await?;
        match is_outdated.load(Relaxed) {
            true => Err(Violation::new(
                "LIN",
                format!("a transaction at {node} has missed the write before it"),
            )),
            false => Ok(()),
        }
    }

    /// Returns a key that a data shard has after the split.
    pub(super) fn key_in(&self, shard: ShardId) -> Bytes {
        let [key] = self.keys_in(shard, "%outage");
        key
    }

    /// Returns several such keys with a prefix.
    pub(super) fn keys_in<const N: usize>(&self, shard: ShardId, prefix: &str) -> [Bytes; N] {
        // A split into fewer shards may have ended since the caller chose this one.
        let map = Some(self.final_map()).filter(|map| map.all().contains(shard));
        let map = map.unwrap_or_else(|| SlotMap::new(self.world.plan.shards));
        let keys = (0_u64..).map(|number| Bytes::from(format!("{prefix}{number}")));
        let mut keys = keys.filter(|key| map.shard_of(key) == shard);
        std::array::from_fn(|_| keys.next().expect("every shard has slots"))
    }

    /// Returns the slots of a cluster whose splits are complete. Without a split, any keys will do.
    pub(super) fn final_map(&self) -> SlotMap {
        let world = &self.world;
        (world.slot_map()).unwrap_or_else(|| SlotMap::new(world.plan.shards))
    }
}
