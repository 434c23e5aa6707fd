//! Replicas whose states differ so that no majority agrees, as when disks lose synced data and a term is used twice.
//!
//! No replica can tell that it is wrong, so the cluster must raise an alarm, and raise it again after an operator has ended it. It
//! takes no write until the operator chooses a replica, and then all have that one's state.

use std::{collections::BTreeSet, time::Duration};

use sisyphus::{
    gateway::{Gateway, SHARD},
    types::NodeId,
};
use tokio::time::sleep;

use crate::{
    draw::{Stream, draw},
    oracle::{OracleResult, Violation},
    scenario::Judge,
    stored_state::{committed_tail, falsify},
    workbench::as_process,
    world::WHOLE_CLUSTER,
};

/// The crash of a node while the replicas differ.
const CRASH: Stream = Stream::new("crash of a diverged replica");

/// The time within which a cluster without faults must raise the alarm, in microseconds.
const ALARM_US: u64 = 15_000_000;

impl Judge {
    /// Falsifies the states of these nodes, and checks the alarm.
    pub(super) async fn check_divergence(&self, nodes: &[NodeId]) -> OracleResult {
        let world = &self.world;
        world.restart(nodes);
        self.await_writes(nodes).await?;
        self.falsify_all(nodes).await;
        let mut rng = draw(world.plan.seed, CRASH, 0);
        sleep(Duration::from_millis(rng.below(2_000))).await;
        world.restart(&[*rng.pick(nodes)]);
        self.expect_alarm(nodes, "the replicas differ").await?;
        self.end_corruption_alarm(nodes[0]).await?;
        let cause = "the replicas still differ after it was ended";
        self.expect_alarm(nodes, cause).await?;
        if self.states_agree(nodes) {
            return Ok(());
        }
        self.end_dispute(nodes, *rng.pick(nodes)).await
    }

    /// Checks that a disputed cluster takes no write, and that it serves again once the replica of `kept` is chosen.
    async fn end_dispute(&self, nodes: &[NodeId], kept: NodeId) -> OracleResult {
        let world = &self.world;
        if self.put_own_name(kept, "%finale".into()).await && !self.states_agree(nodes) {
            let what = format!("{kept} acknowledged a write, although the replicas differ");
            return Err(Violation::new("QUAR", what));
        }
        let deadline = world.deadline();
        while !self.states_agree(nodes) {
            world.falsifier.keep_replica(kept, SHARD).await;
            world
                .pause_owed(deadline, "the replicas differ after one was chosen")
                .await?;
        }
        self.await_writes(nodes).await
    }

    fn states_agree(&self, nodes: &[NodeId]) -> bool {
        self.world.group(SHARD, |group| {
            let states = BTreeSet::from_iter(nodes.iter().map(|node| group.states.get(node)));
            states.len() == 1
        })
    }

    /// Restarts all nodes with states of which none has a majority. A state that has no entry to apply stays.
    async fn falsify_all(&self, nodes: &[NodeId]) {
        let world = &self.world;
        let status = |node: &NodeId| world.server(*node)?.standing(SHARD);
        let statuses = Vec::from_iter(nodes.iter().map(status));
        self.switch_off(nodes);
        for (place, (node, raft)) in nodes.iter().zip(statuses).enumerate() {
            let skew_ms = (place / (nodes.len() / 2)) as u64;
            let drive = world.drive(*node);
            let limits = world.limits(*node);
            if let Some(raft) = raft.filter(|_| skew_ms > 0) {
                let tail = committed_tail(drive, &limits, raft, |_, _| true).await;
                as_process(falsify(drive.boot(), limits, tail, skew_ms)).await;
            }
        }
        nodes.iter().for_each(|node| world.release(*node));
    }

    /// Checks that all nodes soon know the alarm, unless their states come to agree.
    async fn expect_alarm(&self, nodes: &[NodeId], cause: &str) -> OracleResult {
        let world = &self.world;
        let deadline = world.now_us() + ALARM_US;
        self.await_writes_or_alarm(nodes, deadline).await;
        while !nodes
            .iter()
            .all(|node| world.falsifier.has_corruption_alarm(*node))
        {
            if self.states_agree(nodes) {
                return Ok(());
            }
            let what = format!("there is no alarm, although {cause}");
            world
                .pause_until(deadline, || Violation::new("QUAR", what))
                .await?;
        }
        world.saw("replicas without a majority raised an alarm");
        Ok(())
    }

    /// Has an entry applied on top of each falsified state, so that the reported states are the present ones.
    async fn await_writes_or_alarm(&self, nodes: &[NodeId], deadline: u64) {
        let world = &self.world;
        for node in nodes {
            while !world.falsifier.has_corruption_alarm(*node)
                && !self.put_own_name(*node, "%finale".into()).await
                && world.now_us() < deadline
            {
                sleep(super::POLL).await;
            }
        }
    }

    /// Ends the alarm, and repeats that until `node` has applied it. An alarm on that node is then a new one.
    pub(super) async fn end_corruption_alarm(&self, node: NodeId) -> OracleResult {
        let end = |gateway: Gateway, context| async move {
            let ended = gateway.change_corruption_alarm(WHOLE_CLUSTER, false, &context);
            ended.await.map(drop)
        };
        self.owe(node, "the alarm cannot be ended", end).await
    }
}
