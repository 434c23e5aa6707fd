//! The operators who split the cluster, place its replicas and raise alarms, and the loss of the frames of one group.
//!
//! An operator repeats a request at one node after the other, until it is accepted or impossible. That may outlast the faults.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use serde_json::json;
use sisyphus::{
    cluster::Reason,
    gateway::{Gateway, GatewayError, PlacementCommand, RequestContext, SHARD},
    machine::{Caller, ShardPlacement, SlotMap},
    rpc::{self, RelayedFrame},
    types::{NodeId, ShardId},
};
use tokio::time::{sleep, timeout};

use super::World;
use crate::{
    plan::FaultKind,
    trace::{EventSource, describe_value},
};

/// The time that one node has for a request.
const REQUEST_TIMEOUT: Duration = Duration::from_millis(500);

/// The pause between two attempts or polls.
const PAUSE: Duration = Duration::from_millis(40);

/// Stands for the index of a fault, in a cut that a check makes.
pub(crate) const NO_FAULT: usize = usize::MAX;

/// The state of the operators and of the cuts.
#[derive(Default)]
pub(super) struct ShardOperators {
    /// The number of operators that are at work.
    busy: u64,
    /// The number of requests to change the placement whose outcome is unknown. They may take effect after later ones.
    doubtful: u64,
    /// The cuts in force by the indices of their faults: the group, and the nodes.
    cuts: BTreeMap<usize, (ShardId, BTreeSet<NodeId>)>,
}

impl World {
    /// Starts the operator of the fault with this index, which has struck `nodes`.
    pub(super) fn operate(self: Arc<Self>, index: usize, nodes: Vec<NodeId>) {
        self.shards.lock().busy += 1;
        madsim::task::spawn(async move {
            match self.plan.faults[index].what {
                FaultKind::Split { from_bytes: None } => self.split(self.plan.shards).await,
                FaultKind::Split {
                    from_bytes: Some(bytes),
                } => self.split_from_size(bytes).await,
                FaultKind::FirstSplit { shards } => self.split(shards.min(self.plan.shards)).await,
                FaultKind::CancelSplit => self.split(1).await,
                FaultKind::Move { from, to } => self.move_replica(index, from, to).await,
                FaultKind::Drain { .. } => self.drain(index, nodes[0]).await,
                FaultKind::Alarm => {
                    self.set_alarm(true).await;
                    self.outlast(index).await;
                    self.set_alarm(false).await;
                }
                FaultKind::SystemVoters { count } => self.limit_voters(count).await,
                FaultKind::Replicas { count } => {
                    self.place(PlacementCommand::Replicas(count)).await
                }
                _ => unreachable!("other faults have other operators"),
            }
            self.shards.lock().busy -= 1;
        });
    }

    /// Returns true while an operator is at work.
    pub(crate) fn is_operating(&self) -> bool {
        self.shards.lock().busy > 0
    }

    /// Returns true if every move is known to have been followed by its unpinning.
    pub(crate) fn are_moves_undone(&self) -> bool {
        self.shards.lock().doubtful == 0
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
        self.insist_on_request(format!("asks for {shards} shards"), split)
            .await;
    }

    /// Starts the task that `sisyphus serve --shards` has, in the first process that serves.
    async fn split_from_size(&self, bytes: u64) {
        let shards = self.plan.shards;
        let start = |node: &NodeId| {
            let task = self.serve(*node, false, |_, services| {
                services.gateway.clone().split_from_size(shards, bytes)
            });
            task.is_some()
        };
        while !self.node_ids().iter().any(start) {
            sleep(PAUSE).await;
        }
    }

    /// Moves a replica from one of the nodes that have it to one of the others, and unpins its shard when the fault ends.
    async fn move_replica(&self, index: usize, from: u64, to: u64) {
        let shard = self.shard_of(index);
        let Some(placement) = self.placement() else {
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
            self.outlast(index).await;
            self.place(PlacementCommand::Unpin(shard)).await;
        }
    }

    /// Sets the voters of the system group as soon as there are shards, unless the faults end first.
    async fn limit_voters(&self, count: u32) {
        while self.placement().is_none() && !self.is_healed() {
            sleep(PAUSE).await;
        }
        self.place(PlacementCommand::SystemVoters(count)).await;
    }

    async fn drain(&self, index: usize, node: NodeId) {
        self.place(PlacementCommand::Drain(node, true)).await;
        self.outlast(index).await;
        self.place(PlacementCommand::Drain(node, false)).await;
    }

    async fn set_alarm(&self, is_active: bool) {
        let set = move |gateway: Gateway, context: RequestContext| async move {
            let all_members = NodeId(0);
            let set = gateway.change_space_alarm(all_members, is_active, &context);
            set.await.map(drop)
        };
        let what = if is_active { "raises" } else { "ends" };
        self.insist_on_request(format!("{what} an alarm"), set)
            .await;
    }

    /// Waits until the fault with this index has ended.
    async fn outlast(&self, index: usize) {
        while self.is_active(index) {
            sleep(PAUSE).await;
        }
    }

    async fn place(&self, command: PlacementCommand) {
        let place = move |gateway: Gateway, context: RequestContext| async move {
            gateway.place(command, &context).await
        };
        let doubtful = self
            .insist_on_request(describe_value(&command), place)
            .await;
        self.shards.lock().doubtful += doubtful;
    }

    /// Repeats a request until it is accepted or impossible. Returns the number of attempts with an unknown outcome.
    async fn insist_on_request<F>(
        &self,
        what: String,
        request: impl Fn(Gateway, RequestContext) -> F,
    ) -> u64
    where
        F: Future<Output = Result<(), GatewayError>> + Send + 'static,
    {
        let mut doubtful = 0;
        for attempt in 0_usize.. {
            let nodes = self.node_ids();
            let node = nodes[attempt % nodes.len()];
            let (is_done, text) = match self.ask_gateway(node, REQUEST_TIMEOUT, &request).await {
                Some(Ok(())) => (true, "done".to_owned()),
                Some(Err(error @ GatewayError::Invalid(_))) => (true, error.to_string()),
                Some(Err(GatewayError::Unavailable(reason))) => (false, reason.to_string()),
                result => {
                    doubtful += 1;
                    let error = result.and_then(Result::err);
                    (
                        false,
                        error.map_or("no response".to_owned(), |it| it.to_string()),
                    )
                }
            };
            let detail = || json!({ "text": format!("{what}, at {node}: {text}") });
            self.note(EventSource::World, "operator", &[node.0], detail);
            if is_done {
                break;
            }
            sleep(PAUSE).await;
        }
        doubtful
    }

    /// Executes a request of the cluster's administrator in the process of `node`. `None` if that does not respond.
    pub(crate) async fn ask_gateway<A: Send + 'static, F: Future<Output = A> + Send + 'static>(
        &self,
        node: NodeId,
        within: Duration,
        request: impl FnOnce(Gateway, RequestContext) -> F,
    ) -> Option<A> {
        let result = self.serve(node, true, |_, services| {
            let context = services.gateway.context(within).for_caller(Caller::Cluster);
            request(services.gateway.clone(), context)
        })?;
        timeout(2 * within, result).await.ok()?.ok()
    }

    /// Returns the newest placement that a running node has; `None` before the split.
    pub(crate) fn placement(&self) -> Option<ShardPlacement> {
        let services = self.node_ids().into_iter();
        let services = services.filter_map(|node| self.with_node(node, |it| it.service.clone()));
        let placements = services.filter_map(|services| services.gateway.placement());
        placements.max_by_key(ShardPlacement::version)
    }

    /// Returns the newest slots that a running node has; `None` before the split.
    pub(crate) fn slot_map(&self) -> Option<SlotMap> {
        let maps = self
            .servers()
            .filter_map(|it| it.stale(SHARD).ok()?.slot_map());
        maps.max_by_key(SlotMap::shards)
    }

    /// Drops the frames of a group to and from `nodes`, on behalf of the fault with this index.
    pub(crate) fn cut_shard(&self, index: usize, shard: ShardId, nodes: &[NodeId]) {
        let cut = (shard, nodes.iter().copied().collect());
        self.shards.lock().cuts.insert(index, cut);
    }

    /// Lets them pass again.
    pub(crate) fn mend_shard(&self, index: usize) {
        self.shards.lock().cuts.remove(&index);
    }

    /// Returns true if a frame between two nodes is dropped because of its group.
    pub(super) fn is_shard_cut(&self, ends: [NodeId; 2], frame: &Bytes) -> bool {
        let relayed = RelayedFrame::is_one(frame).then(|| RelayedFrame::decode(frame.clone()));
        let (ends, frame) = match &relayed {
            Some(Ok(it)) => ([it.origin, it.destination], &it.frame),
            _ => (ends, frame),
        };
        self.shards.lock().cuts.values().any(|(shard, nodes)| {
            ends.iter().any(|end| nodes.contains(end))
                && rpc::decode(frame.clone()).is_ok_and(|it| it.shard == *shard)
        })
    }
}
