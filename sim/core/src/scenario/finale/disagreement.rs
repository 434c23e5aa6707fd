//! Shards that disagree with the system group, because one of the groups has lost committed entries for good.
//!
//! One node, the *keeper*, misses the entries of one group, while a lease ends, another begins, and all shards take writes. Then
//! the other nodes are rolled back. So that group has lost those entries, and the keeper's other groups have not.
//!
//! The cluster must be consistent again, or raise an alarm. After the operator's command it is consistent, its history is compacted,
//! and the alarm does not return.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use sisyphus::{
    gateway::{Consistency, Gateway, GatewayError, RequestContext, SHARD},
    machine::{KeyRange, Op, Query, Refusal, Txn},
    node::Status,
    types::{NodeId, Revision, ShardId},
};
use tokio::time::sleep;

use crate::{
    draw::{Stream, draw},
    oracle::{OracleResult, Violation},
    scenario::{Judge, requests::NodeResponse},
    world::{NO_FAULT, WHOLE_CLUSTER},
};

/// The keeper, the group that it misses, and the crash during the repair.
const CHOICES: Stream = Stream::new("disagreement of shards");

/// The lease that ends in the lost entries, and the one that begins there.
const LEASES: [i64; 2] = [0x0123_4567_0001, 0x0123_4567_0002];

/// Their duration in seconds, which no run reaches.
const LEASE_TTL_S: u64 = 1_000_000;

/// The time after which the shards have reported what they have applied, and after which an alarm would have returned.
const SETTLING: Duration = Duration::from_secs(1);

impl Judge {
    /// Makes the groups of these nodes disagree, and checks the alarm and the repair.
    pub(super) async fn check_disagreement(&self, nodes: &[NodeId]) -> OracleResult {
        let world = &self.world;
        let shards = world.data_shards();
        if nodes.len() < 3 || shards.is_empty() {
            return Ok(());
        }
        world.restart(nodes);
        self.await_writes(nodes).await?;
        let mut rng = draw(world.plan.seed, CHOICES, 0);
        let keeper = *rng.pick(nodes);
        let client = *rng.pick(nodes);
        let writer = *nodes.iter().find(|node| **node != keeper).expect("3 nodes");
        self.use_lease(writer, LEASES[0]).await;
        let missed = match rng.chance(0.5) {
            true => SHARD,
            false => *rng.pick(&shards),
        };
        world.nemesis.cut_shard(NO_FAULT, missed, &[keeper]);
        self.lose_entries(nodes, keeper, writer).await;

        self.await_alarm_if_ahead(nodes, client).await?;
        let has_alarm = || async {
            if world.falsifier.has_corruption_alarm(client) {
                return Ok(true);
            }
            self.find_inconsistency(client).await.map_or(Ok(false), Err)
        };
        let violation =
            |what| Violation::new("QUAR", format!("there is no alarm, although {what}"));
        if !world
            .retry_or(world.deadline(), violation, has_alarm)
            .await?
        {
            return Ok(());
        }
        let revision = self.reconcile(client).await?;
        if rng.chance(0.5) {
            world.restart(&[*rng.pick(nodes)]);
        }
        self.check_reconciled(nodes, revision).await
    }

    /// Changes the leases and their keys through `writer`, and then rolls all nodes but the keeper back to the time before.
    async fn lose_entries(&self, nodes: &[NodeId], keeper: NodeId, writer: NodeId) {
        let world = &self.world;
        let others = nodes.iter().filter(|node| **node != keeper);
        let copies = Vec::from_iter(others.map(|node| (*node, world.drive(*node).image(node.0))));
        self.ask(writer, |gateway, context| async move {
            gateway.lease_revoke(LEASES[0], &context).await
        })
        .await;
        self.use_lease(writer, LEASES[1]).await;
        sleep(SETTLING).await;
        self.switch_off(nodes);
        for (node, copy) in copies {
            world.drive(node).load(&copy);
        }
        world.nemesis.mend_shard(NO_FAULT);
        nodes.iter().for_each(|node| world.release(*node));
    }

    /// Checks that a shard that is ahead of the system group raises the alarm without any write.
    async fn await_alarm_if_ahead(&self, nodes: &[NodeId], client: NodeId) -> OracleResult {
        let world = &self.world;
        self.await_reads(nodes).await?;
        let deadline = world.deadline();
        while !world.falsifier.has_corruption_alarm(client)
            && let Some(shard) = world.servers().find_map(|it| shard_ahead(&it.status()))
        {
            let what = format!("there is no alarm, although {shard} is ahead of shard 0");
            (world.pause_until(deadline, || Violation::new("QUAR", what))).await?;
        }
        Ok(())
    }

    /// Waits until each node has an answer from the leader of the system group.
    async fn await_reads(&self, nodes: &[NodeId]) -> OracleResult {
        for node in nodes {
            self.owe(*node, &format!("{node} lists no leases"), list_leases)
                .await?;
        }
        Ok(())
    }

    /// Tries to grant a lease, and to attach a key in each shard.
    async fn use_lease(&self, node: NodeId, lease: i64) {
        self.ask(node, move |gateway, context| async move {
            gateway.lease_grant(lease, LEASE_TTL_S, &context).await
        })
        .await;
        for key in self.keys_of(lease) {
            self.attach(node, key, lease).await;
        }
    }

    /// Repeats the operator's command until `node` accepts it, and returns the new revision.
    async fn reconcile(&self, node: NodeId) -> Result<Revision, Violation> {
        let reconcile =
            |gateway: Gateway, context| async move { gateway.reconcile(&context).await };
        let revision = self
            .owe(node, "the shards cannot be reconciled", reconcile)
            .await?;
        self.world.saw("an operator reconciled the shards");
        Ok(revision)
    }

    /// Checks all nodes after a reconciliation at `revision`.
    pub(super) async fn check_reconciled(
        &self,
        nodes: &[NodeId],
        revision: Revision,
    ) -> OracleResult {
        let world = &self.world;
        let deadline = world.deadline();
        for node in nodes {
            let attempt = || async { self.find_inconsistency(*node).await.map_or(Ok(()), Err) };
            let violation = |what| Violation::new("QUAR", format!("after a reconciliation {what}"));
            world.retry_or(deadline, violation, attempt).await?;
            let mut earlier = Query::of(KeyRange::all());
            earlier.revision = revision - 1;
            if let Some(Ok(_)) = self.read_keys(*node, earlier).await {
                let what = format!("after a reconciliation {node} shows the history before it");
                return Err(Violation::new("QUAR", what));
            }
        }
        // A finding may still be on its way to the alarm.
        sleep(SETTLING).await;
        self.end_corruption_alarm(nodes[0]).await?;
        sleep(SETTLING).await;
        let has_alarm = self.ask(nodes[0], |gateway, _| async move {
            Ok(gateway.corruption_alarms().contains(&WHOLE_CLUSTER))
        });
        match has_alarm.await {
            Some(Ok(true)) => Err(Violation::new(
                "QUAR",
                "the alarm returns after a reconciliation",
            )),
            _ => Ok(()),
        }
    }

    /// Describes a shard that `node` cannot use, or that has other leases than the system group; `None` if there is none.
    async fn find_inconsistency(&self, node: NodeId) -> Option<String> {
        let Some(Ok(existing)) = self.ask(node, list_leases).await else {
            return Some(format!("{node} lists no leases"));
        };
        for lease in LEASES {
            for key in self.keys_of(lease) {
                let attached = self.attach(node, key.clone(), lease).await;
                let found = self.read_keys(node, Query::of(KeyRange::single(key))).await;
                match (existing.contains(&lease), &attached, &found) {
                    (true, Some(Ok(())), Some(Ok(1))) => {}
                    (
                        false,
                        Some(Err(GatewayError::Refused(Refusal::LeaseNotFound(_)))),
                        Some(Ok(0)),
                    ) => {}
                    (exists, ..) => {
                        return Some(format!(
                            "lease {lease} exists: {exists}; at {node} a put with it yields {attached:?}, and a read {found:?}"
                        ));
                    }
                }
            }
        }
        None
    }

    /// Returns the keys for a lease: one in each shard.
    fn keys_of(&self, lease: i64) -> Vec<Bytes> {
        let map = self.final_map();
        let mut used = BTreeSet::new();
        let keys = (0..).map(|number| Bytes::from(format!("%{}/{number}", lease % 16)));
        let firsts = keys.filter(|key| used.insert(map.shard_of(key)));
        firsts.take(map.shards() as usize).collect()
    }

    async fn attach(&self, node: NodeId, key: Bytes, lease: i64) -> NodeResponse<()> {
        let put = Txn::of(Op::PutLeased {
            key,
            value: Some(Bytes::new()),
            lease: Some(lease),
            want_previous: false,
        });
        self.ask(node, |gateway, context| async move {
            gateway.transact(put, &context).await.map(drop)
        })
        .await
    }

    /// Returns the number of keys that a linearizable read finds.
    pub(super) async fn read_keys(&self, node: NodeId, query: Query) -> NodeResponse<usize> {
        self.ask(node, |gateway, context| async move {
            let reply = gateway.query(query, Consistency::Linearizable, &context);
            Ok(reply.await?.page.kvs.len())
        })
        .await
    }
}

/// Returns a data shard whose replica on a node has a higher revision than that of the system group.
fn shard_ahead(status: &Status) -> Option<ShardId> {
    let system = status.shards.iter().find(|it| it.shard == SHARD)?;
    let ahead = status
        .shards
        .iter()
        .find(|it| it.revision > system.revision);
    ahead.map(|it| it.shard)
}

async fn list_leases(gateway: Gateway, context: RequestContext) -> Result<Vec<i64>, GatewayError> {
    gateway.lease_ids(&context).await
}
