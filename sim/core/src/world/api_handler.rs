//! The server's end of a call. It runs in a task of the server's process, and reports each step to the oracles.

use std::{
    future::pending,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use sisyphus::{
    api::auth::CommonName,
    gateway::{SHARD, admission::AdmittedRequest},
    rng::Rng,
    types::NodeId,
};
use tokio::{
    sync::mpsc,
    time::{sleep, timeout},
};
use tonic::{
    Request, Status,
    codegen::{BoxStream, tokio_stream::StreamExt},
};

use super::{
    World,
    client_link::{CallDirection, ClientLink, RETRANSMISSION},
};
use crate::{
    api::{
        ApiOperation, ApiRequest, ApiResponse, CallerConnection, Credential, Services,
        on_behalf_of, small_memory_budget, with_identity,
    },
    oracle::{
        Violation,
        calls::{CallEvent, CallFacts, CallId},
    },
    plan::FaultKind,
};

/// The interval at which a call that requires a leader is checked.
const LEADER_INTERVAL: Duration = Duration::from_millis(250);

/// The number of checks in a row without a leader by which such a call must have ended.
const LEADERLESS_CHECKS: u32 = 5;

/// The share of the calls that have a connection of their own.
const APART: f64 = 0.2;

/// The longest time for which a client does not read a stream, in milliseconds.
const UNREAD_MS_MAX: u64 = 100;

/// The time within which a watch receives an event that its node has applied, unless a fault slows that node.
const WATCH_DELAY_MAX: Duration = Duration::from_millis(100);

/// The same for an observer of an election, whose node asks a quorum.
const OBSERVER_DELAY_MAX: Duration = Duration::from_millis(200);

/// Returns true if so few reads may wait in this run that a replica turns some away.
fn has_short_read_queues() -> bool {
    let is_small = |name| sisyphus::env::rare::bound(name, usize::MAX, 2) < usize::MAX;
    is_small("the reads that wait") || is_small("waiting reads")
}

/// A call at its server.
pub(super) struct CallHandler {
    pub world: Arc<World>,
    pub services: Arc<Services>,
    pub id: CallId,
    pub node: NodeId,
    pub operation: ApiOperation,
    /// The link that the messages of a stream cross; `None` for one without faults.
    pub link: Option<ClientLink>,
    /// True if the link has held up a message since the last check of the leader.
    pub has_stalled: AtomicBool,
    pub rng: Rng,
}

impl CallHandler {
    /// Executes the call until it is complete or `cancelled`. Returns the last response, if there was any.
    pub async fn run(
        self,
        cancelled: impl Future<Output = ()>,
    ) -> Option<Result<ApiResponse, Status>> {
        self.begin();
        let mut last = None;
        // A client that is owed service has a connection of its own.
        let is_apart = self.world.nemesis.is_healed() || self.rng.fork("connection").chance(APART);
        let (connection, closed) = self.services.connections.of_call(self.id, is_apart);
        tokio::select! {
            biased;
            () = cancelled => {}
            () = closed => {}
            () = on_behalf_of(self.id, self.execute(&connection, &mut last)) => {}
            () = self.check_leader() => {}
        }
        self.tell(CallEvent::Ended);
        last
    }

    fn tell(&self, event: CallEvent) {
        self.world.call_event(self.id, event);
    }

    fn begin(&self) {
        let (gateway, operation) = (&self.services.gateway, &self.operation);
        self.tell(CallEvent::Began(Box::new(CallFacts {
            node: self.node,
            cluster: self.world.cluster_id(),
            limits: gateway.limits().clone(),
            request: operation.request.clone(),
            credential: operation.credential.clone(),
            timeout_ms: operation.timeout_ms,
            requires_leader: operation.requires_leader,
            has_leader: gateway.has_leader(),
            is_leader_absent: gateway.is_system_leader_absent(),
            has_whole_ranges: gateway.has_whole_ranges(),
            may_have_shards: self.world.plan.shards > 1,
        })));
    }

    pub(super) fn request(&self) -> Request<ApiRequest> {
        let operation = &self.operation;
        let mut request = Request::new(operation.request.clone());
        if let Some(ms) = operation.timeout_ms {
            request.set_timeout(Duration::from_millis(ms));
        }
        let text = |text: &str| text.parse().expect("the value is ASCII");
        if operation.requires_leader {
            request.metadata_mut().insert("hasleader", text("true"));
        }
        match &operation.credential {
            Credential::Missing => {}
            Credential::Certificate(name) => {
                request.extensions_mut().insert(CommonName(name[..].into()));
            }
            Credential::Token(token, _) if self.rng.fork("header").chance(0.2) => {
                let bearer = text(&format!("Bearer {token}"));
                request.metadata_mut().insert("authorization", bearer);
            }
            Credential::Token(token, _) => {
                drop(request.metadata_mut().insert("token", text(token)))
            }
        }
        with_identity(request, operation.identity)
    }

    async fn execute(
        &self,
        connection: &CallerConnection,
        last: &mut Option<Result<ApiResponse, Status>>,
    ) {
        let result = match self.admit(connection) {
            Err(status) => Err(status),
            Ok(admitted) if self.operation.request.is_stream() => {
                let stream = admitted.clone().scope(self.stream(&admitted, last));
                match Box::pin(connection.account.clone().task(stream)).await {
                    Ok(()) => return,
                    Err(status) => Err(status),
                }
            }
            Ok(admitted) => {
                let call = admitted.clone().scope(self.services.call(self.request()));
                let result = Box::pin(connection.account.clone().request_task(call)).await;
                self.answer(result, last);
                return self.keep_response(&admitted, last.as_ref()).await;
            }
        };
        self.answer(result, last);
    }

    fn answer(
        &self,
        result: Result<ApiResponse, Status>,
        last: &mut Option<Result<ApiResponse, Status>>,
    ) {
        let wants_roster = matches!(
            result,
            Ok(ApiResponse::MemberList(_) | ApiResponse::Status(_))
        );
        let server = wants_roster.then(|| self.world.server(self.node)).flatten();
        let roster = server.and_then(|server| Some(server.roster(SHARD).ok()?.borrow().clone()));
        self.tell(CallEvent::Answered {
            result: Box::new(result.clone()),
            roster: roster.map(Box::new),
        });
        *last = Some(result);
    }

    /// Sends the messages of a stream, and reads the responses. Errors: the status that ends the stream.
    async fn stream(
        &self,
        admitted: &AdmittedRequest,
        last: &mut Option<Result<ApiResponse, Status>>,
    ) -> Result<(), Status> {
        let operation = &self.operation;
        let (sender, messages) = mpsc::channel(1 + operation.further.len());
        let mut responses = self.services.open(self.request(), messages).await?;
        let mut rng = self.rng.fork("stream");
        // Some clients close their half of the stream after the last message.
        let closes = matches!(operation.request, ApiRequest::Watch(_)) && rng.chance(0.2);
        let send = pin!(async move {
            let deliver = |message: &ApiRequest| {
                if sender.try_send(message.clone()).is_ok() {
                    self.tell(CallEvent::Received(Box::new(message.clone())));
                }
            };
            deliver(&operation.request);
            let mut link = self.link.as_ref().map(|link| link.fork("requests"));
            for (pause_ms, message) in &operation.further {
                if *pause_ms > 0 {
                    sleep(Duration::from_millis(*pause_ms)).await;
                }
                self.carry(&mut link, CallDirection::ToServer).await;
                if self.world.nemesis.is_healed() {
                    break;
                }
                deliver(message);
            }
            let _open = (!closes).then_some(sender);
            pending().await
        });
        let read = pin!(async {
            let mut link = self.link.as_ref().map(|link| link.fork("responses"));
            while let Some(response) = self.next_response(&mut responses).await {
                admitted.output().clear();
                self.answer(Ok(response?), last);
                self.carry(&mut link, CallDirection::ToClient).await;
                if rng.chance(0.1) && !self.world.nemesis.is_healed() {
                    sleep(Duration::from_millis(rng.below(UNREAD_MS_MAX))).await;
                }
            }
            self.violate("LIVE", "ends without an error");
            Ok(())
        });
        tokio::select! {
            biased;
            () = send => Ok(()),
            ended = read => ended,
        }
    }

    /// Waits until a message of a stream has crossed its link. A lost one is sent again and holds up those behind it, as over
    /// TCP.
    async fn carry(&self, link: &mut Option<ClientLink>, direction: CallDirection) {
        while let Some(link) = link.as_mut().filter(|_| !self.world.nemesis.is_healed()) {
            let delay = link.delay(direction);
            if delay != Some(Duration::ZERO) {
                self.has_stalled.store(true, Ordering::Relaxed);
                sleep(delay.unwrap_or(RETRANSMISSION)).await;
            }
            if delay.is_some() {
                return;
            }
        }
    }

    /// Waits for the next response of a stream, and reports each long silence. A check at the end of the run would miss a
    /// response that only a later write sets off.
    async fn next_response(
        &self,
        responses: &mut BoxStream<ApiResponse>,
    ) -> Option<Result<ApiResponse, Status>> {
        let (world, plan, gateway) = (&self.world, &self.world.plan, &self.services.gateway);
        let delay_max = match self.operation.request {
            // The events of shards may come from other nodes, and wait for all leaders.
            _ if plan.shards > 1 => None,
            // A lack of memory slows the reading of events.
            _ if small_memory_budget().is_some() => None,
            ApiRequest::Watch(_) if !plan.has_fault(slows_nodes) => Some(WATCH_DELAY_MAX),
            // A read that is turned away is repeated only after a pause.
            ApiRequest::Observe(_)
                if plan.is_calm() && !plan.buggify && !has_short_read_queues() =>
            {
                Some(OBSERVER_DELAY_MAX)
            }
            _ => None,
        };
        let drive = world.drive(self.node);
        // Healing may stop or cut off a node.
        while let Some(delay_max) = delay_max.filter(|_| !world.nemesis.is_healed()) {
            let leader_term = || gateway.has_leader().then(|| gateway.term());
            let term = leader_term();
            let stalls = drive.read_stalls();
            self.tell(CallEvent::Waits);
            if let Ok(response) = timeout(delay_max, responses.next()).await {
                return response;
            }
            // A watch that catches up may read many events that its filter leaves out.
            let was_reading = drive.read_stalls() - stalls > delay_max / 2;
            if term.is_some() && term == leader_term() && !world.nemesis.is_healed() && !was_reading
            {
                self.tell(CallEvent::Silent);
            }
        }
        responses.next().await
    }

    /// Reports a call that requires a leader and continues without one. A watch may be held up by its disk.
    async fn check_leader(&self) {
        let (plan, operation) = (&self.world.plan, &self.operation);
        let delays_reads =
            |fault: &FaultKind| matches!(fault, FaultKind::Disks { .. } | FaultKind::Stuck { .. });
        let may_be_held =
            matches!(operation.request, ApiRequest::Watch(_)) && plan.has_fault(delays_reads);
        let lasts = operation.request.is_stream() || operation.request.is_blocking();
        if !operation.requires_leader || !lasts || may_be_held {
            return pending().await;
        }
        // A queue is a range, which needs all shards.
        let is_queued = operation.request.is_blocking();
        let mut checks = 0;
        while checks < LEADERLESS_CHECKS {
            sleep(LEADER_INTERVAL).await;
            let has_stalled = self.has_stalled.swap(false, Ordering::Relaxed);
            let is_absent = (self.services.gateway).is_leader_absent_for(|_| is_queued);
            checks = match is_absent && !has_stalled {
                true => checks + 1,
                false => 0,
            };
        }
        self.violate("API", "continues although its node has no leader");
    }

    pub(super) fn violate(&self, oracle: &'static str, what: &str) {
        if self.world.server(self.node).is_some() {
            let what = format!("on {}, `{}` {what}", self.node, self.operation);
            self.world.report(Violation::new(oracle, what));
        }
    }
}

/// Returns true if a fault can keep a running node from sending what it has applied.
fn slows_nodes(fault: &FaultKind) -> bool {
    use FaultKind::*;
    matches!(
        fault,
        Pause { .. } | Disks { .. } | Failing { .. } | Stuck { .. } | Damage { .. } | Clock { .. }
    )
}
