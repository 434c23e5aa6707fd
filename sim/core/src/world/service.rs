//! The service that a cluster owes while nothing is wrong: no request fails for lack of a leader or of time.

use std::fmt::Display;
use tonic::{Code, Status};

use sisyphus::{gateway::SHARD, node::Node, types::NodeId};

use super::World;
use crate::{
    oracle::Violation,
    plan::{FaultKind, HEALTHY_TIMEOUT_MS},
};

impl World {
    /// Returns true if a request that begins now with this timeout must be executed, unless a fault strikes before its end. Small bounds
    /// and buggify refuse requests by design, and a new cluster needs time for its leaders and its version.
    pub(crate) fn owes_service(&self, timeout_ms: u64) -> bool {
        let is_ready = |node| {
            let server = self.server(node);
            server.is_some_and(|it| {
                it.has_caught_up() && it.cluster_version(SHARD) == it.supported_version()
            })
        };
        timeout_ms >= HEALTHY_TIMEOUT_MS
            && !self.plan.small_bounds
            && !self.plan.buggify
            && self.is_faultless()
            && self.node_ids().into_iter().all(is_ready)
    }

    /// Judges the error of a request that `node` owed. The other oracles judge those that refuse the request itself.
    pub(crate) fn service_failed(&self, node: NodeId, request: impl Display, status: &Status) {
        let (code, error) = (status.code(), status.message());
        if matches!(
            code,
            Code::Unavailable | Code::DeadlineExceeded | Code::Internal
        ) && self.is_faultless()
        {
            let what = format!("without any fault, {node} does not execute `{request}`: {error}");
            self.report(Violation::new("LIVE", what));
        }
    }

    /// Returns true if nothing has struck so far but operators who divide and place the keys, and no split holds requests
    /// until the new shards have leaders.
    fn is_faultless(&self) -> bool {
        use FaultKind::*;
        let is_harmless = |what: &FaultKind| {
            matches!(
                what,
                Split { .. }
                    | FirstSplit { .. }
                    | CancelSplit
                    | Move { .. }
                    | Drain { .. }
                    | Replicas { .. }
                    | SystemVoters { .. }
                    | Learner
                    | Drill { .. }
            )
        };
        let record = self.notes.record.lock();
        let mut struck = record
            .strikes
            .iter()
            .map(|it| self.plan.faults.get(it.place));
        self.plan.cluster == 0
            && !self.is_healed()
            && struck.all(|it| it.is_some_and(|it| is_harmless(&it.what)))
            && !self.is_splitting()
    }

    /// Returns true until the shards of a split have had leaders.
    pub(crate) fn is_splitting(&self) -> bool {
        let holds_requests = |server: Node| {
            let is_founding = server
                .stale(SHARD)
                .ok()
                .and_then(|it| it.with_order(|order| !order.has_founded_shards()));
            server.sharding().splitting_into().is_some() || is_founding == Some(true)
        };
        self.servers().any(holds_requests)
    }
}
