//! The service that a cluster owes while nothing is wrong: no request fails for lack of a leader or of time.
//!
//! Only the *take-over* of a split holds requests: the time from the last copy until the new shards have leaders. It has bounds of
//! its own.

use std::fmt::Display;
use tonic::{Code, Status};

use sisyphus::{gateway::SHARD, node::Node, types::NodeId};

use super::World;
use crate::{
    oracle::{OracleResult, Violation},
    plan::FaultKind,
};

/// The time from the first start of a new shard until it has a leader, in milliseconds, if a split does not wait for all
/// copies. A voter may then start so late that the others end their roll call without it.
const TAKE_OVER_MS: u64 = 3_000;

/// The time for an election among voters that all run, besides one heartbeat for their roll call: in ticks, and in milliseconds
/// for its messages and syncs.
const FIRST_ELECTION_TICKS: u64 = 4;
const FIRST_ELECTION_MS: u64 = 150;

/// A request that must be executed, unless a fault strikes before its end.
#[derive(Clone, Copy)]
pub(crate) struct OwedRequest {
    began_us: u64,
}

impl World {
    /// Returns the demand on a request that begins now with this timeout; `None` if there is none. A new cluster needs time for its
    /// leaders and its version. Small bounds and buggify are faults: the first overload a node, and the second refuses at random.
    pub(crate) fn owe_service(&self, timeout_ms: u64) -> Option<OwedRequest> {
        let is_ready = |node| {
            let server = self.server(node);
            server.is_some_and(|it| {
                it.has_caught_up() && it.cluster_version(SHARD) == it.supported_version()
            })
        };
        let is_owed = timeout_ms >= self.plan.healthy_timeout_ms()
            && !self.plan.small_bounds
            && !self.plan.buggify
            && self.is_faultless()
            && !self.is_taking_over()
            && self.node_ids().into_iter().all(is_ready);
        let began_us = self.now_us();
        is_owed.then_some(OwedRequest { began_us })
    }

    /// Judges the error of a request that `node` owed. The other oracles judge those that refuse the request itself.
    pub(crate) fn service_failed(
        &self,
        owed: OwedRequest,
        node: NodeId,
        request: impl Display,
        status: &Status,
    ) {
        use Code::{DeadlineExceeded, Internal, Unavailable};
        if matches!(status.code(), Unavailable | DeadlineExceeded | Internal) {
            let error = status.message();
            self.service_refused(
                owed,
                format!("{node} does not execute `{request}`: {error}"),
            );
        }
    }

    /// Reports an owed request that was not served, unless a fault or a take-over has begun meanwhile.
    pub(crate) fn service_refused(&self, OwedRequest { began_us }: OwedRequest, what: String) {
        let is_new = |shard| self.group(shard, |it| it.founding.led_us >= Some(began_us));
        let was_held = self.is_taking_over() || self.data_shards().into_iter().any(is_new);
        if self.is_faultless() && !was_held {
            self.report(Violation::new("LIVE", format!("without any fault, {what}")));
        }
    }

    /// Checks that the new shards of a split get their leaders in time, as long as no fault has struck.
    pub(super) fn check_take_over(&self) -> OracleResult {
        let limits = &self.plan.limits;
        let ticks = u64::from(limits.heartbeat_ticks) + FIRST_ELECTION_TICKS;
        let election_ms = ticks * limits.tick_ms + FIRST_ELECTION_MS * self.plan.load_factor();
        let late_ms = if self.plan.small_bounds || self.plan.buggify {
            TAKE_OVER_MS
        } else {
            self.plan.election_ms() + election_ms
        };
        for shard in self.data_shards() {
            let wait = self.group(shard, |group| {
                let founding = &group.founding;
                let first_us = *founding.started_us.values().min()?;
                let last_us = *founding.started_us.values().max()?;
                let is_together = founding.started_us.len() >= founding.voters
                    && last_us - first_us < self.plan.election_ms() * 1_000;
                let (since_us, limit_ms) = if is_together {
                    (last_us, election_ms)
                } else {
                    (first_us, late_ms)
                };
                let led_us = founding.led_us.unwrap_or(self.now_us());
                Some(((led_us - since_us) / 1_000, limit_ms))
            });
            let Some((waited_ms, limit_ms)) = wait else {
                continue;
            };
            if waited_ms > limit_ms && self.is_faultless() {
                let what = format!(
                    "without any fault, the new {shard} holds its requests for {waited_ms} ms before it has a leader"
                );
                return Err(Violation::new("LIVE", what));
            }
        }
        Ok(())
    }

    /// Returns true if nothing has struck so far but operators who divide and place the keys.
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
            && self.plan.has_healthy_hardware()
            && !self.nemesis.is_healed()
            && struck.all(|it| it.is_some_and(|it| is_harmless(&it.what)))
    }

    /// Returns true until the shards of a split have had leaders.
    pub(crate) fn is_splitting(&self) -> bool {
        let is_copying = |server: Node| server.sharding().splitting_into().is_some();
        self.is_taking_over() || self.servers().any(is_copying)
    }

    /// Returns true during the take-over of a split.
    fn is_taking_over(&self) -> bool {
        let mut systems = self.servers().flat_map(|server| server.stale(SHARD));
        systems.any(|it| it.with_order(|order| order.has_founded_shards()) == Some(false))
    }
}
