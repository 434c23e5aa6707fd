//! A replica whose state differs from that of the others, as after an error of its memory.
//!
//! While the node is down, it applies a committed entry with a log time that is one millisecond off. That changes the hash of its
//! state and no response, so all oracles of responses stay in force. The node has to notice the difference, set its
//! state aside, and receive another one.

use std::sync::Arc;

use serde_json::json;
use sisyphus::{
    gateway::SHARD,
    machine::{Command, Request},
    node::RaftStatus,
    raft::{Entry, Payload},
    types::NodeId,
};

use super::{Falsifier, PAUSE, WHOLE_CLUSTER};
use crate::{
    oracle::{OracleResult, Violation},
    stored_state::{committed_tail, falsify},
    trace::EventSource,
    workbench::Workbench,
    world::processes::Falsification,
};

/// Returns true if a millisecond more in an entry changes no deadline of a key, neither in it nor in the next one.
fn is_timeless(entry: &Entry, next: Option<&Entry>) -> bool {
    let Payload::Command { log_time_ms, data } = &entry.payload else {
        return false;
    };
    let may_put = Command::decode(data.clone()).is_ok_and(|command| {
        matches!(&command.request, Request::Txn(txn) | Request::Sequence(txn) if txn.may_put())
    });
    !may_put && next.is_some_and(|next| *log_time_ms < next.payload.log_time_ms())
}

impl Falsifier {
    /// Falsifies the state of `node`, on behalf of the fault with this index.
    pub(in crate::world) async fn diverge(self: Arc<Self>, fault: usize, node: NodeId) {
        let world = &self.world.get();
        let tail = loop {
            if world.nemesis.is_healed() || !world.is_present(node) {
                return;
            }
            match self.stop_with_tail(node).await {
                Some(tail) => break tail,
                None => tokio::time::sleep(PAUSE).await,
            }
        };
        let limits = world.limits(node);
        let drive = world.drive(node);
        let bench = Workbench::new(node, &mut world.operator_rng(fault));
        bench.drive.load(drive);
        let falsified = bench.run(|disk| falsify(disk, limits, tail, 1)).await;
        if falsified.flatten().is_some() && world.is_sound(node) {
            drive.load(&bench.drive);
            self.begin_falsehood(node, Falsification::Hash);
            let detail = || json!({ "text": format!("the state of {node} is falsified") });
            world.note(EventSource::World, "state-diverged", &[node.0], detail);
            world.monitor.lock().oracles.diverged();
        }
        world.release(node);
    }

    /// Cuts the power of `node` and holds it down, if it has committed entries that its flushed state lacks. Returns those.
    async fn stop_with_tail(self: &Arc<Self>, node: NodeId) -> Option<Vec<Entry>> {
        let world = &self.world.get();
        // A look at an image spares the node a power loss in vain.
        self.falsifiable_tail(node, self.damageable_status(node)?)
            .await?;
        let raft = self.damageable_status(node)?;
        world.hold_down(node);
        world.drive(node).lose_power();
        let tail = self.falsifiable_tail(node, raft).await;
        if tail.is_none() {
            world.release(node);
        }
        tail
    }

    /// Returns the status of a node that runs, and whose files can be read.
    fn damageable_status(&self, node: NodeId) -> Option<RaftStatus> {
        let world = &self.world.get();
        let raft = world.server(node)?.standing(SHARD);
        raft.filter(|_| world.is_sound(node))
    }

    /// Returns the committed entries that the flushed state of `node` lacks, up to one whose log time may be wrong.
    async fn falsifiable_tail(&self, node: NodeId, raft: RaftStatus) -> Option<Vec<Entry>> {
        let world = &self.world.get();
        let may_be_last = |entry: &Entry, next: Option<&Entry>| {
            !world.plan.has_redis() || is_timeless(entry, next)
        };
        let tail = committed_tail(world.drive(node), &world.limits(node), raft, may_be_last).await;
        Some(tail).filter(|tail| !tail.is_empty())
    }

    /// Returns the node whose state was falsified.
    pub(in crate::world) fn diverged(&self) -> Option<NodeId> {
        let world = &self.world.get();
        world.falsified(Falsification::Hash)
    }

    /// Returns true if `node` serves, and knows an alarm that the replicas differ without a majority.
    pub(crate) fn has_corruption_alarm(&self, node: NodeId) -> bool {
        let world = &self.world.get();
        let services = world.services(node);
        services.is_some_and(|it| it.gateway.corruption_alarms().contains(&WHOLE_CLUSTER))
    }

    /// Waits until all replicas have the same state again, if one was falsified. Otherwise there must be no alarm.
    pub(crate) async fn await_convergence(&self) -> OracleResult {
        let world = &self.world.get();
        let deadline = world.deadline();
        let alarmed = world
            .node_ids()
            .into_iter()
            .find(|node| self.has_corruption_alarm(*node));
        if let Some(node) =
            alarmed.filter(|_| world.impaired().is_empty() && self.victim().is_none())
        {
            let what = format!("{node} has an alarm, although all replicas agree");
            return Err(Violation::new("QUAR", what));
        }
        while self.diverged().is_some() && !world.has_failed() {
            let nodes = world.node_ids();
            match world.ask_oracles(|oracles| oracles.check_converged(&nodes)) {
                Err(_) if world.now_us() <= deadline => tokio::time::sleep(PAUSE).await,
                verdict => return verdict,
            }
        }
        Ok(())
    }
}
