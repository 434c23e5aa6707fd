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
    World,
    api_handler::CallHandler,
    client_link::{CallDirection, ClientLink},
};
use crate::{
    api::{ApiOperation, ApiRequest, ApiResponse, ClientMemory, OperationDraws},
    draw::{Stream, draw, fingerprint},
    oracle::calls::{CallEvent, CallId},
    plan::ClientRole,
    trace::EventSource,
};

/// The content of operations.
const OPERATION: Stream = Stream::new("api operation");

/// The pauses, targets and travel times of operations.
const WAY: Stream = Stream::new("api way");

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

/// The state that the clients of a run share.
pub(crate) struct ApiState {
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

impl Default for ApiState {
    fn default() -> Self {
        ApiState {
            memory: Mutex::default(),
            calls: Mutex::default(),
            identity: Mutex::default(),
            newest: Mutex::default(),
            closes_streams: watch::Sender::new(false),
        }
    }
}

impl ApiState {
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
            if world.now_us() / 1_000 >= plan.safety_ms || world.is_healed() || world.has_failed() {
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
        let is_owed = !may_wait
            && operation
                .timeout_ms
                .is_some_and(|ms| world.owes_service(ms));
        let term = || world.server(node).map(|it| it.term(SHARD));
        let first_term = term();
        let result = self.call(node, &operation, way).await;
        // Clients transfer the leadership. The answer to a change of members may be lost with it; the log has that to a write.
        if let Err(status) = &result
            && is_owed
            && (term() == first_term || !operation.request.changes_members())
        {
            world.service_failed(node, &operation, status);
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
        if !link.cross(CallDirection::ToServer).await || world.is_healed() {
            return Err(no_response());
        }
        let result = world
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
        Some(self.any_node(&mut habits)).filter(|_| habits.chance(0.5))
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

impl World {
    /// Executes an operation on `node`. The messages of a stream cross `link`. Returns the last response.
    pub(crate) async fn call(
        self: &Arc<Self>,
        node: NodeId,
        operation: &ApiOperation,
        link: Option<ClientLink>,
        mut way: Rng,
    ) -> Result<ApiResponse, Status> {
        let loss = f64::from(self.plan.workload.lost_answer_ppm) / 1e6;
        let [is_request_lost, is_response_lost] =
            [(); 2].map(|()| way.chance(loss / 2.0) && !self.is_healed());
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
        let id = {
            let mut calls = self.api.calls.lock();
            calls.0 += 1;
            CallId(calls.0)
        };
        // Only a call with a deadline ends by itself.
        let is_noticed = operation.request.is_stream()
            || operation.timeout_ms.is_none()
            || !way.chance(UNNOTICED);
        let (cancel, cancelled) = oneshot::channel::<()>();
        let mut served = self.serve(node, false, |node, services| {
            let handler = CallHandler {
                world: self.clone(),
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
            self.api
                .calls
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
                .inspect_err(|_| self.call_event(id, CallEvent::Broken))
                .ok();
        }
        self.api.calls.lock().1.remove(&id);
        ended?
            .inspect_err(|_| self.call_event(id, CallEvent::Broken))
            .ok()?
    }

    /// Waits until the client gives up a call. A stream that outlasts the faults stays open until it is checked.
    async fn await_cancellation(&self, operation: &ApiOperation) {
        let Some(ms) = operation.cancel_ms else {
            return pending().await;
        };
        sleep(Duration::from_millis(ms)).await;
        if operation.request.is_stream() && self.is_healed() {
            let _ = self
                .api
                .closes_streams
                .subscribe()
                .wait_for(|closes| *closes)
                .await;
        }
    }
}

/// Returns the error of a call whose request or response is lost.
fn no_response() -> Status {
    Status::new(Code::Cancelled, "no response has arrived")
}
