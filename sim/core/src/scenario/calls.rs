//! The checks of the whole API after the faults: every feature is offered, and every stream and blocking call makes progress.

use std::time::Duration;

use serde_json::json;
use sisyphus::{
    gateway::SHARD,
    rpc::{
        etcd::is_not_done,
        proto::etcdserverpb::{self as pb, watch_request::RequestUnion},
    },
    types::{NodeId, Revision},
};
use tonic::{Code, Status};

use super::{Judge, liveness::LAST_CLIENT};
use crate::{
    api::{ApiRequest, SHORT_LEASE_S, small_memory_budget},
    draw::draw,
    oracle::{OracleResult, ablation::counted},
    trace::EventSource,
    world::{LAST_WAY, last_operation},
};

/// The time within which a final watch has reached its node.
const WATCH_START: Duration = Duration::from_millis(10);

/// The time for a revision of the history while memory is short, in microseconds. A watch then reads it in a page of its own.
const REVISION_US: u64 = 5_000;

impl Judge {
    /// Checks that the nodes in `slots` read their own states, and that one of them serves leases.
    pub(super) async fn check_features(&self, slots: &[NodeId]) -> OracleResult {
        let world = &self.world;
        if world.plan.api.roles.is_empty() {
            return Ok(());
        }
        let range = pb::RangeRequest {
            key: "~".into(),
            range_end: "\0".into(),
            serializable: true,
            count_only: true,
            ..Default::default()
        };
        for slot in slots {
            self.insist_on_call(*slot, ApiRequest::Range(range.clone()))
                .await?;
        }
        // A member that has joined may be of an older release. Until it names its version, a new cluster has no leases.
        let has_joined = |slot: &NodeId| {
            let node = world.node_in_slot(*slot);
            node.0 > world.plan.nodes || world.plan.is_late_founder(node)
        };
        if world
            .slots()
            .iter()
            .any(|slot| !slots.contains(slot) && has_joined(slot))
        {
            return Ok(());
        }
        let slot = *draw(world.seed.get(), LAST_WAY, 0).pick(slots);
        let grant = pb::LeaseGrantRequest { ttl: 1_000, id: 0 };
        self.insist_on_call(slot, ApiRequest::LeaseGrant(grant))
            .await?;
        self.insist_on_call(slot, ApiRequest::LeaseLeases(pb::LeaseLeasesRequest {}))
            .await
    }

    /// Waits until the streams have caught up, all leases have ended, and with them the calls that wait in queues.
    pub(super) async fn finish_calls(&self) -> OracleResult {
        let world = &self.world;
        self.watch_histories().await;
        let revision = world.ask_oracles(|oracles| oracles.revision_applied());
        let catch_up_us = small_memory_budget().map_or(0, |_| revision * REVISION_US);
        let deadline = world.deadline() + catch_up_us;
        let has_caught_up = || {
            world.ask_oracles(|oracles| {
                oracles
                    .check_streams(revision)
                    .and(oracles.check_abandoned())
            })
        };
        while let Err(violation) = counted(has_caught_up()) {
            world.pause_until(deadline, || violation).await?;
        }
        world.api.close_streams();
        let deadline = world.deadline() + SHORT_LEASE_S * 1_000_000;
        loop {
            let leases = world.ask_oracles(|oracles| oracles.leases());
            let what = match (leases.first(), world.api.blocked_call()) {
                (Some(lease), _) => format!("lease {} does not end", lease.id),
                (None, Some(call)) => format!("{call} waits in an empty queue"),
                _ if !world.is_judged() => "a shard does not reach its revisions".to_owned(),
                (None, None) => return Ok(()),
            };
            for lease in leases.iter().filter(|lease| !lease.must_expire) {
                let revoke = ApiRequest::LeaseRevoke(pb::LeaseRevokeRequest { id: lease.id });
                self.insist_on_call(world.slots()[0], revoke).await?;
            }
            world.pause_owed(deadline, what).await?;
        }
    }

    /// Watches all keys on each node that has compacted its history or lacks memory, from the first revision that it still has.
    async fn watch_histories(&self) {
        let world = &self.world;
        let is_worth = |first: &Revision| *first > 1 || small_memory_budget().is_some();
        for node in world.node_ids() {
            let reader = world
                .server(node)
                .and_then(|server| server.stale(SHARD).ok());
            let Some(first) = reader.map(|it| it.compacted()).filter(is_worth) else {
                continue;
            };
            let create = pb::WatchCreateRequest {
                range_end: "\0".into(),
                start_revision: first.max(1) as i64,
                ..Default::default()
            };
            let request = ApiRequest::Watch(pb::WatchRequest {
                request_union: Some(RequestUnion::CreateRequest(create)),
            });
            let watch = last_operation(request, world.patience());
            let detail = || json!({ "writes": false, "text": format!("{watch} at {node}") });
            world.note(EventSource::Client(LAST_CLIENT), "invoked", &[], detail);
            let world = world.clone();
            let way = draw(world.seed.get(), LAST_WAY.of(node), 0);
            // The oracles judge the responses.
            madsim::task::spawn(async move { drop(world.api.call(node, &watch, None, way).await) });
        }
        tokio::time::sleep(WATCH_START).await;
    }

    /// Tries once to end the alarm for space, if an operator has raised it.
    pub(super) async fn end_alarm(&self, node: NodeId) {
        let world = &self.world;
        if world
            .gateway(node)
            .is_none_or(|it| it.space_alarms().is_empty())
        {
            return;
        }
        let request = pb::AlarmRequest {
            action: pb::alarm_request::AlarmAction::Deactivate.into(),
            ..Default::default()
        };
        // The write that it holds up is repeated, and so is this.
        let _ = world.api.call_last(node, ApiRequest::Alarm(request)).await;
    }

    /// Repeats a request until the node in `slot` executes or refuses it. The oracles judge the result.
    pub(super) async fn insist_on_call(&self, slot: NodeId, request: ApiRequest) -> OracleResult {
        let world = &self.world;
        let is_final = |status: &Status| {
            is_not_done(status)
                && match status.code() {
                    Code::NotFound | Code::ResourceExhausted => true,
                    // An earlier attempt has granted the lease.
                    Code::FailedPrecondition => {
                        matches!(request, ApiRequest::LeaseGrant(grant) if grant.id != 0)
                    }
                    _ => false,
                }
        };
        let attempt = || async {
            let node = world.node_in_slot(slot);
            match world.api.call_last(node, request.clone()).await {
                Err(status) if !is_final(&status) => {
                    let error = status.message();

                    Err(format!("{node} does not respond to `{request}`: {error}"))
                }
                _ => Ok(()),
            }
        };
        world.retry(world.deadline(), attempt).await
    }
}
