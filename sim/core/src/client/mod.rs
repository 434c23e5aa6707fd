//! The clients: they send requests, retry, and record the results.
//!
//! A client has one operation in progress at a time. Each attempt goes to another node. Its result is one of
//! three: done, not done, or unknown. A write may carry an identity (client, sequence): then it can be repeated
//! after an unknown result without taking effect twice. Without an identity the result remains unknown. Replies
//! may be lost on their way back.
//!
//! Each operation comes from a generator ([`generators`]) with keys and invariants of its own. There are few
//! keys, so that clients conflict. No value is written twice, so that a value identifies its write.
//!
//! * [`decisions`]: the next operation and the next node, drawn from (seed, client, number of the operation).
//! * [`sender`], [`messages`]: requests and replies in etcd's protocol; [`connection`]: their way to a server
//!   and back.
//! * [`library`]: a client that uses the product's client library.
//! * [`call`]: operations on single keys in the terms of the linearizability checker.
//! * [`details`]: the description of operations in the trace.

mod call;
mod connection;
mod decisions;
mod details;
mod generators;
mod library;
mod messages;
mod sender;

use std::{sync::Arc, time::Duration};

use sisyphus::{
    rng::Rng,
    types::{Certainty, Index, NodeId, RequestId, Revision, WriteIdentity},
};
use sisyphus_checker::history::OpId;

pub(crate) use call::{outcome_of, request_of};
pub(crate) use generators::key;
pub(crate) use library::{NUMBER as LIBRARY_CLIENT, run_library_client};
pub(crate) use sender::{CallError, RequestSender};

use self::{
    decisions::Decisions,
    details::{begins, ends, fails, number, received, sent},
    generators::GeneratedOp,
};
use crate::{
    draw::{Stream, draw},
    oracle::exchange::{ClientReply, ClientRequest, Exchange},
    trace::EventSource,
    world::{World, client_link::CallDirection},
};

/// The pause before an operation is sent again, in milliseconds.
const RETRY_MS: u64 = 20;

/// The ids of sessions.
const SESSION: Stream = Stream::new("session");

/// A client of the workload.
pub(crate) struct SimClient {
    world: Arc<World>,
    number: u64,
    sender: RequestSender,
    decisions: Decisions,
    /// The session's id and the number of its latest request; `None` for a client without identity.
    session: Option<RequestId>,
    /// The start of the session; `None` before its first request.
    session_start: Option<Index>,
    /// True while the client sends no start, which equals start 0.
    omits_start: bool,
    /// The number of sessions so far.
    sessions: u64,
}

impl SimClient {
    pub fn new(world: Arc<World>, number: u64) -> Self {
        let decisions = Decisions::new(&world.plan, world.seed.clone(), number);
        let mut client = SimClient {
            sender: RequestSender::new(&world.plan),
            omits_start: decisions.omits_start(),
            decisions,
            session: None,
            session_start: None,
            sessions: 0,
            world,
            number,
        };
        if client.decisions.has_identity() {
            client.begin_session();
        }
        client
    }

    /// Runs the operations of the plan until they are done or the fault phase is over.
    pub async fn run(mut self) {
        for (operation, at_ms) in self.world.plan.agenda(self.number) {
            let pause_ms = self.decisions.pause_ms(operation);
            self.world.await_operation(at_ms, pause_ms).await;
            if self.is_over() {
                return;
            }
            self.operation(operation).await;
        }
    }

    /// Runs so many operations without a pause, unless the fault phase ends before.
    pub async fn run_burst(mut self, operations: u64) {
        for operation in 1..=operations {
            if self.is_over() {
                return;
            }
            self.operation(operation).await;
        }
    }

    fn is_over(&self) -> bool {
        let is_late = self.world.now_us() / 1_000 >= self.world.plan.safety_ms;
        is_late || self.world.has_failed()
    }

    /// Runs one operation, from the first attempt to its result.
    async fn operation(&mut self, operation: u64) {
        let now = self.world.now_us();
        self.world.begin(self.number, operation);
        let lease = self.world.api.latest_lease();
        let (generator, generated) = self.decisions.next(operation, lease);
        let op =
            (generated.call.clone()).map(|call| self.world.recorder.invoke(self.number, now, call));
        self.note("invoked", number(&generated), || {
            begins(op, operation, &generated)
        });
        let id = match generated.request.is_read() {
            true => None,
            false => self.next_id(),
        };
        let result = self.attempts(operation, &generated, id).await;
        if let Ok(reply) = &result
            && let Err(violation) = self.decisions.learn(generator, &generated, reply)
        {
            self.world.report(violation);
        }
        self.conclude(op, &generated, id, result);
    }

    async fn attempts(
        &mut self,
        operation: u64,
        generated: &GeneratedOp,
        id: Option<RequestId>,
    ) -> Result<ClientReply, CallError> {
        let request = &generated.request;
        let (is_read, floor) = (request.is_read(), self.world.revision_replied());
        let mut in_doubt = None;
        for attempt in 0..=self.world.plan.workload.retries {
            let (slot, is_lost) = self.decisions.attempt(operation, attempt);
            let trip = self.decisions.trip(operation, attempt);
            let node = self.world.node_in_slot(self.reachable(slot));
            let identity = id.map(|id| self.identify(id, node));
            self.note("request-sent", node.0, || sent(node, id));
            let result = self
                .attempt(node, request, identity, floor, is_lost, trip)
                .await;
            self.note("response-received", node.0, || {
                received(node, generated, &result)
            });
            match result {
                Ok(reply) => {
                    if attempt > 0 {
                        self.world.saw("a client succeeded after a retry");
                    }
                    return Ok(reply);
                }
                Err(CallError::Unknown(why)) => {
                    in_doubt = Some(why);
                    if id.is_none() && !is_read {
                        break;
                    }
                }
                // The session cannot report the result of the request any more.
                Err(CallError::SessionLost(why)) => {
                    in_doubt = Some(why);
                    self.omits_start = false;
                    self.begin_session();
                    break;
                }
                Err(CallError::NotDone(_)) => {}
            }
            tokio::time::sleep(Duration::from_millis(RETRY_MS)).await;
        }
        Err(match in_doubt {
            Some(why) if !is_read => CallError::Unknown(why),
            _ => CallError::NotDone("gave up".to_owned()),
        })
    }

    /// Sends a request to `node` once. The oracles see the reply, unless it gets lost.
    async fn attempt(
        &self,
        node: NodeId,
        request: &ClientRequest,
        identity: Option<WriteIdentity>,
        floor: Revision,
        is_lost: bool,
        trip: Rng,
    ) -> Result<ClientReply, CallError> {
        let (world, progress) = (&self.world, self.world.progress(node));
        let lost = |what: &str| Err(CallError::Unknown(format!("the {what} was lost")));
        let home = self.decisions.home().map(|slot| world.node_in_slot(slot));
        let mut link = world.client_link(home, node, trip.fork("link"));
        if !link.cross(CallDirection::ToServer).await {
            return lost("request");
        }
        let result = self.sender.send(world, node, request, identity, trip).await;
        if !link.cross(CallDirection::ToClient).await || is_lost && result.is_ok() {
            return lost("answer");
        }
        let reply = result?;
        self.world.replied(&Exchange {
            request,
            id: identity.map(|identity| identity.id),
            session_start: identity.map_or(0, |identity| identity.session_start),
            reply: &reply,
            node,
            progress,
            floor,
        });
        Ok(reply)
    }

    /// Returns `slot`, or the client's home if a partition lies between them: a client beside a node is cut off
    /// with it.
    fn reachable(&self, slot: NodeId) -> NodeId {
        let node = |slot| self.world.node_in_slot(slot);
        let is_cut_off = |home: &NodeId| self.world.net.is_cut(node(*home), node(slot));
        self.decisions.home().filter(is_cut_off).unwrap_or(slot)
    }

    /// Records the result of an operation.
    fn conclude(
        &self,
        op: Option<OpId>,
        generated: &GeneratedOp,
        id: Option<RequestId>,
        result: Result<ClientReply, CallError>,
    ) {
        let (kind, end) = match &result {
            Ok(_) => ("done", Certainty::Done),
            Err(CallError::NotDone(_)) => ("not-done", Certainty::NotDone),
            Err(CallError::Unknown(_) | CallError::SessionLost(_)) => {
                ("unknown", Certainty::Unknown)
            }
        };
        self.world.count(end);
        self.note(kind, number(generated), || match &result {
            Ok(reply) => ends(op, generated, reply),
            Err(error) => fails(op, error),
        });
        if let (ClientRequest::Write(txn), Err(CallError::NotDone(_))) =
            (&generated.request, &result)
        {
            self.world.rejected(txn, id);
        }
        if let (Some(op), Some(call)) = (op, &generated.call) {
            let (recorder, number, now) = (&self.world.recorder, self.number, self.world.now_us());
            match result {
                Ok(reply) => recorder.ok(number, op, now, outcome_of(call, &reply)),
                Err(CallError::NotDone(why)) => recorder.fail(number, op, now, why),
                Err(CallError::Unknown(why) | CallError::SessionLost(why)) => {
                    recorder.unknown(number, op, now, why);
                }
            }
        }
    }

    fn begin_session(&mut self) {
        self.sessions += 1;
        let stream = SESSION.at(self.number);
        let client = draw(self.world.plan.seed, stream, self.sessions).next_u64();
        self.session = Some(RequestId {
            client,
            sequence: 0,
        });
        self.session_start = None;
    }

    /// Returns the identity of a request. The first one of a session asks `node` for the session's start.
    fn identify(&mut self, id: RequestId, node: NodeId) -> WriteIdentity {
        let start = || match self.omits_start {
            true => 0,
            false => self.world.progress(node).commit,
        };
        WriteIdentity {
            id,
            session_start: *self.session_start.get_or_insert_with(start),
        }
    }

    fn next_id(&mut self) -> Option<RequestId> {
        let is_short = self.world.plan.workload.short_sessions && !self.decisions.keeps_session();
        if self.session.is_some() && is_short {
            self.begin_session();
        }
        let session = self.session.as_mut()?;
        session.sequence += 1;
        Some(*session)
    }

    fn note(&self, kind: &str, number: u64, detail: impl FnOnce() -> serde_json::Value) {
        let source = EventSource::Client(self.number);
        self.world.note(source, kind, &[number], detail);
    }
}
