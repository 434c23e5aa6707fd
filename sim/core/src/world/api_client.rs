//! A client of the whole API, and the way of its calls to a server and back.
//!
//! A request or a response may be lost, and so may the cancellation of a call. Some calls go to the node that has started last.

use std::{
    collections::BTreeMap,
    future::pending,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use parking_lot::Mutex;
use serde_json::json;
use sisyphus::{
    env::task::watch,
    gateway::SHARD,
    machine::ROOT,
    rng::Rng,
    rpc::{etcd::is_not_done, proto::etcdserverpb::CompactionRequest},
    types::{Certainty, NodeId, RequestId, WriteIdentity},
};
use tokio::{
    sync::oneshot,
    time::{sleep, timeout},
};
use tonic::{Code, Status};

use super::{
    World, WorldLink,
    api_handler::CallHandler,
    client_link::{CallDirection, ClientLink},
};
use crate::{
    api::{ApiOperation, ApiRequest, ApiResponse, ClientMemory, Credential, OperationDraws},
    draw::{Stream, draw, fingerprint},
    oracle::calls::{CallEvent, CallId},
    plan::ClientRole,
    trace::EventSource,
};

/// The content of operations.
const OPERATION: Stream = Stream::new("api operation");

/// The pauses, targets and travel times of operations.
const WAY: Stream = Stream::new("api way");

/// The travel times of the final calls.
pub(crate) const LAST_WAY: Stream = Stream::new("last way");

/// The nodes that clients are beside.
const HOME: Stream = Stream::new("api home");

/// The longest travel time of a message, in microseconds.
const TRAVEL_US_MAX: u64 = 4_000;

/// The share of calls to the node that has started last.
const TO_NEWEST: f64 = 0.2;

/// The share of cancellations that do not reach the server.
const UNNOTICED: f64 = 0.2;

/// The share of puts with an identity, among those that return a key.
const WITH_IDENTITY: f64 = 0.7;

/// The share of those that use the last identity again.
const REUSED: f64 = 0.6;

/// The calls of the whole API, and the state that their clients share.
pub(crate) struct ApiCalls {
    world: WorldLink,
    memory: Mutex<ClientMemory>,
    /// The number of calls so far, and the descriptions of the blocking ones that have not ended.
    calls: Mutex<(u64, BTreeMap<CallId, String>)>,
    /// The identity that was used last.
    identity: Mutex<Option<WriteIdentity>>,
    /// The node whose process has begun to serve last.
    newest: Mutex<Option<NodeId>>,
    /// True once the streams that were open at the end of the faults may be closed.
    closes_streams: watch::Sender<bool>,
}

/// A client of the plan.
pub(crate) struct ApiClient {
    pub world: Arc<World>,
    pub number: u64,
    pub role: ClientRole,
}

impl ApiCalls {
    pub(super) fn new(world: WorldLink) -> Arc<Self> {
        Arc::new(ApiCalls {
            world,
            memory: Mutex::default(),
            calls: Mutex::default(),
            identity: Mutex::default(),
            newest: Mutex::default(),
            closes_streams: watch::Sender::new(false),
        })
    }

    /// Records that the process of a node has begun to serve.
    pub fn serves(&self, node: NodeId) {
        *self.newest.lock() = Some(node);
    }

    /// Returns the lease that was granted last; 0 for none.
    pub fn latest_lease(&self) -> i64 {
        self.memory.lock().latest_lease()
    }

    /// Lets the clients close their streams.
    pub fn close_streams(&self) {
        self.closes_streams.send_replace(true);
    }

    /// Returns a call that still waits for its turn in a queue.
    pub fn blocked_call(&self) -> Option<String> {
        self.calls.lock().1.values().next().cloned()
    }
}

impl ApiClient {
    /// Runs the operations of the plan until the fault phase is over.
    pub async fn run(self) {
        let (world, plan) = (&self.world, &self.world.plan);
        for (operation, at_ms) in plan.agenda(self.number) {
            let mut way = draw(world.seed.get(), WAY.at(self.number), operation);
            let pause_ms = way.between(0, plan.api.think_ms_max);
            world.await_operation(at_ms, pause_ms).await;
            if world.now_us() / 1_000 >= plan.safety_ms
                || world.nemesis.is_healed()
                || world.has_failed()
            {
                return;
            }
            self.operation(operation, way).await;
        }
    }

    async fn operation(&self, number: u64, mut way: Rng) {
        let world = &self.world;
        world.begin(self.number, number);
        let mut operation = OperationDraws {
            rng: draw(world.seed.get(), OPERATION.at(self.number), number),
            tag: format!("{}.{number}", self.number),
            plan: &world.plan,
            memory: &world.api.memory.lock(),
        }
        .operation(self.role);
        let node = self.target(&mut way);
        operation.identity = self.identity(&operation.request, node, way.fork("identity"));
        let method = fingerprint(operation.request.method().as_bytes());
        let source = EventSource::Client(self.number);
        world.note(source, "invoked", &[method], || {
            let text = format!("{operation} at {node}");
            json!({ "op": null, "operation": number, "writes": false, "may_be_old": false, "text": text })
        });
        // These wait for other clients, or for the storage engine.
        let may_wait = operation.request.is_blocking()
            || matches!(
                &operation.request,
                ApiRequest::Defragment(_)
                    | ApiRequest::Compact(CompactionRequest { physical: true, .. })
            );
        let timeout_ms = operation.timeout_ms.filter(|_| !may_wait);
        let owed = timeout_ms.and_then(|ms| world.owe_service(ms));
        let term = || world.server(node).map(|it| it.term(SHARD));
        let first_term = term();
        let result = self.call(node, &operation, way).await;
        // Clients transfer the leadership. The answer to a change of members may be lost with it; the log has that to a write.
        if let Err(status) = &result
            && let Some(owed) = owed
            && (term() == first_term || !operation.request.changes_members())
        {
            if operation.request.is_refused_snapshot(status) {
                let what = format!("{node} refuses `{operation}`: {}", status.message());
                world.service_refused(owed, what);
            } else {
                world.service_failed(owed, node, &operation, status);
            }
        }
        world.api.memory.lock().learn(&operation, &result);
        let (kind, end) = match &result {
            Ok(_) => ("done", Certainty::Done),
            Err(status) if is_not_done(status) => ("not-done", Certainty::NotDone),
            Err(_) => ("unknown", Certainty::Unknown),
        };
        world.count(end);
        world.note(source, kind, &[method], || match &result {
            Ok(response) => json!({ "op": null, "text": response.to_string() }),
            Err(status) => {
                json!({ "op": null, "text": format!("{:?}: {}", status.code(), status.message()) })
            }
        });
    }

    /// Executes an operation on `node`, over the client's link.
    async fn call(
        &self,
        node: NodeId,
        operation: &ApiOperation,
        way: Rng,
    ) -> Result<ApiResponse, Status> {
        let world = &self.world;
        let mut link = world.client_link(self.home(), node, way.fork("links"));
        // The checks after the faults do not expect further calls.
        if !link.cross(CallDirection::ToServer).await || world.nemesis.is_healed() {
            return Err(no_response());
        }
        let result = world
            .api
            .call(node, operation, Some(link.fork("stream")), way)
            .await;
        match link.cross(CallDirection::ToClient).await {
            true => result,
            false => Err(no_response()),
        }
    }

    /// Draws the identity of a put that returns a key. All callers share it, as users do who copy a client id.
    fn identity(&self, request: &ApiRequest, node: NodeId, mut rng: Rng) -> Option<WriteIdentity> {
        let returns_key = matches!(request, ApiRequest::Put(put) if put.prev_kv);
        if !returns_key || !self.world.plan.users || !rng.chance(WITH_IDENTITY) {
            return None;
        }
        let new = WriteIdentity {
            id: RequestId {
                client: rng.next_u64(),
                sequence: 1,
            },
            session_start: self.world.progress(node).commit,
        };
        let mut last = self.world.api.identity.lock();
        *last = last.filter(|_| rng.chance(REUSED)).or(Some(new));
        *last
    }

    /// Returns the node that the client is beside, if any.
    fn home(&self) -> Option<NodeId> {
        let mut habits = draw(self.world.seed.get(), HOME, self.number);
        let node = self.any_node(&mut habits);
        habits.chance(0.5).then_some(node)
    }

    fn any_node(&self, rng: &mut Rng) -> NodeId {
        let slot = NodeId(rng.between(1, self.world.plan.nodes));
        self.world.node_in_slot(slot)
    }

    fn target(&self, way: &mut Rng) -> NodeId {
        let (world, home) = (&self.world, self.home());
        let newest = world
            .api
            .newest
            .lock()
            .filter(|node| world.is_present(*node));
        let any = self.any_node(way);
        let wanted = newest.filter(|_| way.chance(TO_NEWEST));
        let wanted = wanted.or(home.filter(|_| way.chance(0.7))).unwrap_or(any);
        home.filter(|home| world.net.is_cut(*home, wanted))
            .unwrap_or(wanted)
    }
}

impl ApiCalls {
    /// Executes an operation on `node`. The messages of a stream cross `link`. Returns the last response.
    pub(crate) async fn call(
        self: &Arc<Self>,
        node: NodeId,
        operation: &ApiOperation,
        link: Option<ClientLink>,
        mut way: Rng,
    ) -> Result<ApiResponse, Status> {
        let world = &self.world.get();
        let loss = f64::from(world.plan.workload.lost_answer_ppm) / 1e6;
        let [is_request_lost, is_response_lost] =
            [(); 2].map(|()| way.chance(loss / 2.0) && !world.nemesis.is_healed());
        let [there, back] =
            [(); 2].map(|()| Duration::from_micros(way.between(1_000, TRAVEL_US_MAX)));
        sleep(there).await;
        let result = match is_request_lost {
            true => None,
            false => self.serve_call(node, operation, link, way).await,
        };
        sleep(back).await;
        let result = result.filter(|_| !is_response_lost);
        result.unwrap_or_else(|| Err(no_response()))
    }

    async fn serve_call(
        self: &Arc<Self>,
        node: NodeId,
        operation: &ApiOperation,
        link: Option<ClientLink>,
        mut way: Rng,
    ) -> Option<Result<ApiResponse, Status>> {
        let world = &self.world.get();
        let id = {
            let mut calls = self.calls.lock();
            calls.0 += 1;
            CallId(calls.0)
        };
        // Only a call with a deadline ends by itself.
        let is_noticed = operation.request.is_stream()
            || operation.timeout_ms.is_none()
            || !way.chance(UNNOTICED);
        let (cancel, cancelled) = oneshot::channel::<()>();
        let mut served = world.serve(node, false, |node, services| {
            let handler = CallHandler {
                world: world.clone(),
                services,
                id,
                node,
                operation: operation.clone(),
                link,
                has_stalled: AtomicBool::new(false),
                rng: way,
            };
            handler.run(async move {
                let _ = cancelled.await;
                if !is_noticed {
                    pending().await
                }
            })
        })?;
        if operation.request.is_blocking() {
            self.calls
                .lock()
                .1
                .insert(id, format!("`{operation}` on {node}"));
        }
        let mut ended = tokio::select! {
            biased;
            ended = &mut served => Some(ended),
            () = self.await_cancellation(operation) => None,
        };
        drop(cancel);
        if ended.is_none() && operation.request.is_stream() {
            let last = timeout(Duration::from_micros(TRAVEL_US_MAX), served).await;
            // The process is paused, and may never notice the end.
            ended = last
                .inspect_err(|_| world.call_event(id, CallEvent::Broken))
                .ok();
        }
        self.calls.lock().1.remove(&id);
        ended?
            .inspect_err(|_| world.call_event(id, CallEvent::Broken))
            .ok()?
    }

    /// Waits until the client gives up a call. A stream that outlasts the faults stays open until it is checked.
    async fn await_cancellation(&self, operation: &ApiOperation) {
        let world = &self.world.get();
        let Some(ms) = operation.cancel_ms else {
            return pending().await;
        };
        sleep(Duration::from_millis(ms)).await;
        if operation.request.is_stream() && world.nemesis.is_healed() {
            let _ = self
                .closes_streams
                .subscribe()
                .wait_for(|closes| *closes)
                .await;
        }
    }

    /// Makes a final call of the administrator at `node`, which the oracles see.
    pub(crate) async fn call_last(
        self: &Arc<Self>,
        node: NodeId,
        request: ApiRequest,
    ) -> Result<ApiResponse, Status> {
        let world = &self.world.get();
        let way = draw(world.seed.get(), LAST_WAY, world.now_us());
        self.call(node, &last_operation(request, world.patience()), None, way)
            .await
    }
}

/// Returns the error of a call whose request or response is lost.
fn no_response() -> Status {
    Status::new(Code::Cancelled, "no response has arrived")
}

/// Returns a final call of the administrator. A stream stays open until it is checked.
pub(crate) fn last_operation(request: ApiRequest, patience: Duration) -> ApiOperation {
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
