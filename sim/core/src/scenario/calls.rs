//! The checks of the whole API after the faults: every feature is offered, and every stream and blocking call makes progress.

use std::{sync::Arc, time::Duration};

use sisyphus::{
    gateway::SHARD,
    machine::ROOT,
    rpc::{
        etcd::is_not_done,
        proto::etcdserverpb::{self as pb, watch_request::RequestUnion},
    },
    types::{NodeId, Revision},
};
use tonic::{Code, Status};

use crate::{
    api::{ApiOperation, ApiRequest, ApiResponse, Credential, SHORT_LEASE_S, small_memory_budget},
    draw::{Stream, draw},
    oracle::{OracleResult, ablation::counted},
    world::World,
};

/// The travel times of the final calls.
const LAST_WAY: Stream = Stream::new("last way");

/// The time within which a final watch has reached its node.
const WATCH_START: Duration = Duration::from_millis(10);

/// The time for a revision of the history while memory is short, in microseconds. A watch then reads it in a page of its own.
const REVISION_US: u64 = 5_000;

impl World {
    /// Checks that the nodes in `slots` read their own states, and that one of them serves leases.
    pub(super) async fn check_features(self: &Arc<Self>, slots: &[NodeId]) -> OracleResult {
        if self.plan.api.roles.is_empty() {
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
            let node = self.node_in_slot(*slot);
            node.0 > self.plan.nodes || self.plan.is_late_founder(node)
        };
        if self
            .slots()
            .iter()
            .any(|slot| !slots.contains(slot) && has_joined(slot))
        {
            return Ok(());
        }
        let slot = *draw(self.seed.get(), LAST_WAY, 0).pick(slots);
        let grant = pb::LeaseGrantRequest { ttl: 1_000, id: 0 };
        self.insist_on_call(slot, ApiRequest::LeaseGrant(grant))
            .await?;
        self.insist_on_call(slot, ApiRequest::LeaseLeases(pb::LeaseLeasesRequest {}))
            .await
    }

    /// Waits until the streams have caught up, all leases have ended, and with them the calls that wait in queues.
    pub(super) async fn finish_calls(self: &Arc<Self>) -> OracleResult {
        self.watch_histories().await;
        let revision = self.ask_oracles(|oracles| oracles.revision_applied());
        let catch_up_us = small_memory_budget().map_or(0, |_| revision * REVISION_US);
        let deadline = self.deadline() + catch_up_us;
        let has_caught_up = || {
            self.ask_oracles(|oracles| {
                oracles
                    .check_streams(revision)
                    .and(oracles.check_abandoned())
            })
        };
        while let Err(violation) = counted(has_caught_up()) {
            self.pause_until(deadline, || violation).await?;
        }
        self.api.close_streams();
        let deadline = self.deadline() + SHORT_LEASE_S * 1_000_000;
        loop {
            let leases = self.ask_oracles(|oracles| oracles.leases());
            let what = match (leases.first(), self.api.blocked_call()) {
                (Some(lease), _) => format!("lease {} does not end", lease.id),
                (None, Some(call)) => format!("{call} waits in an empty queue"),
                _ if !self.is_judged() => "a shard does not reach its revisions".to_owned(),
                (None, None) => return Ok(()),
            };
            for lease in leases.iter().filter(|lease| !lease.must_expire) {
                let revoke = ApiRequest::LeaseRevoke(pb::LeaseRevokeRequest { id: lease.id });
                self.insist_on_call(self.slots()[0], revoke).await?;
            }
            self.pause_owed(deadline, what).await?;
        }
    }

    /// Watches all keys on each node that has compacted its history or lacks memory, from the first revision that it still has.
    async fn watch_histories(self: &Arc<Self>) {
        let is_worth = |first: &Revision| *first > 1 || small_memory_budget().is_some();
        for node in self.node_ids() {
            let reader = self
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
            let (world, watch) = (self.clone(), last_operation(request, self.patience()));
            let way = draw(self.seed.get(), LAST_WAY.of(node), 0);
            // The oracles judge the responses.
            madsim::task::spawn(async move { drop(world.call(node, &watch, None, way).await) });
        }
        tokio::time::sleep(WATCH_START).await;
    }

    /// Tries once to end the alarm for space, if an operator has raised it.
    pub(super) async fn end_alarm(self: &Arc<Self>, node: NodeId) {
        if self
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
        let _ = self.call_last(node, ApiRequest::Alarm(request)).await;
    }

    /// Repeats a request until the node in `slot` executes or refuses it. The oracles judge the result.
    pub(super) async fn insist_on_call(
        self: &Arc<Self>,
        slot: NodeId,
        request: ApiRequest,
    ) -> OracleResult {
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
            let node = self.node_in_slot(slot);
            match self.call_last(node, request.clone()).await {
                Err(status) if !is_final(&status) => {
                    let error = status.message();

                    Err(format!("{node} does not respond to `{request}`: {error}"))
                }
                _ => Ok(()),
            }
        };
        self.retry(self.deadline(), attempt).await
    }

    /// Makes a final call of the administrator at `node`, which the oracles see.
    pub(crate) async fn call_last(
        self: &Arc<Self>,
        node: NodeId,
        request: ApiRequest,
    ) -> Result<ApiResponse, Status> {
        let way = draw(self.seed.get(), LAST_WAY, self.now_us());
        self.call(node, &last_operation(request, self.patience()), None, way)
            .await
    }
}

/// Returns a final call of the administrator. A stream stays open until it is checked.
fn last_operation(request: ApiRequest, patience: Duration) -> ApiOperation {
    let patience_ms = patience.as_millis() as u64;
    let (timeout_ms, cancel_ms) = match request.is_stream() {
        true => (None, 0),
        false => (Some(patience_ms), 2 * patience_ms),
    };
    ApiOperation {
        credential: Credential::Certificate(ROOT.to_owned()),
        request,
        further: Vec::new(),
        requires_leader: false,
        identity: None,
        timeout_ms,
        cancel_ms: Some(cancel_ms),
    }
}
