//! The operators who split the cluster, place its replicas and raise alarms.
//!
//! An operator repeats a request at one node after the other, until it is accepted or impossible. That may outlast the faults.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde_json::json;
use sisyphus::{
    cluster::Reason,
    gateway::{Gateway, GatewayError, PlacementCommand, RequestContext},
    types::NodeId,
};

use super::WorldLink;
use crate::{
    plan::FaultKind,
    trace::{EventSource, describe_value},
};

/// The time that one node has for a request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// The operators.
pub(crate) struct ShardOperators {
    world: WorldLink,
    counts: Mutex<OperatorCounts>,
}

#[derive(Default)]
struct OperatorCounts {
    /// The number of operators that are at work.
    busy: u64,
    /// The number of requests to change the placement whose outcome is unknown. They may take effect after later ones.
    doubtful: u64,
}

impl ShardOperators {
    pub(super) fn new(world: WorldLink) -> Arc<Self> {
        Arc::new(ShardOperators {
            world,
            counts: Mutex::default(),
        })
    }
    /// Starts the operator of the fault with this index, which has struck `nodes`.
    pub(super) fn operate(self: Arc<Self>, index: usize, nodes: Vec<NodeId>) {
        let world = self.world.get();
        self.counts.lock().busy += 1;
        madsim::task::spawn(async move {
            match world.plan.faults[index].what {
                FaultKind::Split { from_bytes: None } => self.split(world.plan.shards).await,
                FaultKind::Split {
                    from_bytes: Some(bytes),
                } => self.split_from_size(bytes).await,
                FaultKind::FirstSplit { shards } => self.split(shards.min(world.plan.shards)).await,
                FaultKind::CancelSplit => self.split(1).await,
                FaultKind::Move { from, to } => self.move_replica(index, from, to).await,
                FaultKind::Drain { .. } => self.drain(index, nodes[0]).await,
                FaultKind::Alarm => {
                    self.set_alarm(true).await;
                    world.until(|| !world.nemesis.is_active(index)).await;
                    self.set_alarm(false).await;
                }
                FaultKind::SystemVoters { count } => self.limit_voters(count).await,
                FaultKind::Replicas { count } => {
                    self.place(PlacementCommand::Replicas(count)).await
                }
                _ => unreachable!("other faults have other operators"),
            }
            self.counts.lock().busy -= 1;
        });
    }

    /// Returns true while an operator is at work.
    pub(crate) fn is_operating(&self) -> bool {
        self.counts.lock().busy > 0
    }

    /// Returns true if every move is known to have been followed by its unpinning.
    pub(crate) fn are_moves_undone(&self) -> bool {
        self.counts.lock().doubtful == 0
    }

    async fn split(&self, shards: u32) {
        let split = move |gateway: Gateway, context: RequestContext| async move {
            match gateway.split(shards, &context).await {
                // The operator waits for a split into fewer shards.
                Err(GatewayError::Invalid(reason @ Reason::SplitRunning(_))) => {
                    Err(GatewayError::Unavailable(reason))
                }
                result => result,
            }
        };
        self.insist_on_request(format!("asks for {shards} shards"), false, split)
            .await;
    }

    /// Starts the task that `sisyphus serve --shards` has, in the first process that serves.
    async fn split_from_size(&self, bytes: u64) {
        let world = self.world.get();
        let shards = world.plan.shards;
        let start = |node: &NodeId| {
            let task = world.serve(*node, false, |_, services| {
                services.gateway.clone().split_from_size(shards, bytes)
            });
            task.is_some()
        };
        world.until(|| world.node_ids().iter().any(start)).await;
    }

    /// Moves a replica from one of the nodes that have it to one of the others, and unpins its shard when the fault ends.
    async fn move_replica(&self, index: usize, from: u64, to: u64) {
        let world = self.world.get();
        let shard = world.nemesis.shard_of(index);
        let Some(placement) = world.placement() else {
            return;
        };
        let Some((_, placed)) = placement.shards().find(|(id, _)| *id == shard) else {
            return;
        };
        let others = &placement.membership().voters - &placed.place.nodes;
        let nth = |nodes: &BTreeSet<NodeId>, place: u64| {
            let place = place.checked_rem(nodes.len() as u64)?;
            nodes.iter().nth(place as usize).copied()
        };
        if let Some((from, to)) = nth(&placed.place.nodes, from).zip(nth(&others, to)) {
            self.place(PlacementCommand::Move(shard, from, to)).await;
            world.until(|| !world.nemesis.is_active(index)).await;
            self.place(PlacementCommand::Unpin(shard)).await;
        }
    }

    /// Sets the voters of the system group as soon as there are shards, unless the faults end first.
    async fn limit_voters(&self, count: u32) {
        let world = self.world.get();
        world
            .until(|| world.placement().is_some() || world.nemesis.is_healed())
            .await;
        self.place(PlacementCommand::SystemVoters(count)).await;
    }

    async fn drain(&self, index: usize, node: NodeId) {
        let world = self.world.get();
        self.place(PlacementCommand::Drain(node, true)).await;
        world.until(|| !world.nemesis.is_active(index)).await;
        self.place(PlacementCommand::Drain(node, false)).await;
    }

    async fn set_alarm(&self, is_active: bool) {
        let set = move |gateway: Gateway, context: RequestContext| async move {
            let all_members = NodeId(0);
            let set = gateway.change_space_alarm(all_members, is_active, &context);
            set.await.map(drop)
        };
        let what = if is_active { "raises" } else { "ends" };
        self.insist_on_request(format!("{what} an alarm"), false, set)
            .await;
    }

    async fn place(&self, command: PlacementCommand) {
        let place = move |gateway: Gateway, context: RequestContext| async move {
            gateway.place(command, &context).await
        };
        self.insist_on_request(describe_value(&command), true, place)
            .await;
    }

    /// Repeats a request until it is accepted or impossible. It `places` replicas, or not.
    async fn insist_on_request<F>(
        &self,
        what: String,
        places: bool,
        request: impl Fn(Gateway, RequestContext) -> F,
    ) where
        F: Future<Output = Result<(), GatewayError>> + Send + 'static,
    {
        let world = self.world.get();
        let (world, what, request) = (&world, &what, &request);
        let attempt = |_, node| async move {
            let result = world.ask_gateway(node, REQUEST_TIMEOUT, request).await;
            let text = || match &result {
                Some(Ok(())) => "done".to_owned(),
                Some(Err(error)) => error.to_string(),
                None => "no response".to_owned(),
            };
            let detail = || json!({ "text": format!("{what}, at {node}: {}", text()) });
            world.note(EventSource::World, "operator", &[node.0], detail);
            match result {
                Some(Ok(()) | Err(GatewayError::Invalid(_))) => return Some(()),
                Some(Err(GatewayError::Unavailable(_))) => {}
                _ => self.counts.lock().doubtful += u64::from(places),
            }
            None
        };
        world.at_each_node(attempt).await;
    }
}
