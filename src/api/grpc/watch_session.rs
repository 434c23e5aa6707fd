//! The watches of one stream.
//!
//! A single task sends everything on the stream, so progress never overtakes an event. It sleeps until a change concerns
//! one of its watches ([`WatchSet`]), sends whole revisions at a time, and has only a short queue: while the client does
//! not read, it waits, and continues where it was.
//!
//! # Invariants
//! * After a report of progress at revision R, no event up to R follows: for its watch, or for any if it names none.
//! * `created` comes first, in the order of the requests. Events of a watch follow.
//! * A watch ends as soon as its caller may not read its range any more, without further events.
//! * Events of a watch are complete and ordered from its start. All of one revision are in one response, or in several
//!   that are marked as fragments.

mod admission;
mod pages;

use std::{collections::BTreeMap, pin::pin, sync::Arc};

use tonic::Status;

use self::admission::StreamAdmission;
use super::{Frontend, ResponseMemory, errors, watch_events::page_bytes};
use crate::{
    api::{
        auth::Credentials,
        etcd::{self, WatchRange},
    },
    env::task::{Receiver, Sender, select, sleep, watch, yield_now},
    gateway::Presence,
    gateway::{
        GatewayError,
        admission::{AdmittedRequest, Charge},
    },
    machine::{Caller, KeyRange, QueryError, Reader, Refusal, WatchSet},
    node::RequestError,
    proto::etcdserverpb::{
        WatchCreateRequest, WatchRequest, WatchResponse, watch_request::RequestUnion,
    },
    types::Revision,
};

/// The id in responses that concern no single watch.
const NO_WATCH: i64 = -1;

/// An argument of [`WatchSession::new`] without effect: streams take turns as all other work of clients does.
#[derive(Clone, Debug, Default)]
pub struct WatchStreams(());

/// The watches of one stream.
pub struct WatchSession {
    frontend: Frontend,
    reader: Reader,
    caller: Caller,
    /// The proof of the caller's identity, which must still be valid for each new watch.
    credentials: Option<Credentials>,
    watches: BTreeMap<i64, Watch>,
    next_id: i64,
    /// The places of the watches in the history.
    cursors: WatchSet,
    requires_leader: bool,
    responses: Sender<Result<WatchResponse, Status>>,
    memory: Option<Arc<dyn ResponseMemory>>,
    /// `None` unless a client has opened the stream.
    admitted: Option<StreamAdmission>,
    stopping: watch::Receiver<bool>,
    _presence: Presence,
}

/// A watch of a stream.
struct Watch {
    range: WatchRange,
    has_previous: bool,
    has_fragments: bool,
    has_progress: bool,
    /// True if events were sent since the last progress.
    is_active: bool,
    _memory: Option<Charge>,
    _presence: Presence,
}

/// The end of a stream: the client has gone, or was told the reason.
struct StreamEnded;

type Step = Result<(), StreamEnded>;

impl WatchSession {
    /// Creates a stream without watches. Errors: this node cannot serve it.
    pub fn new(
        frontend: Frontend,
        caller: Caller,
        requires_leader: bool,
        responses: Sender<Result<WatchResponse, Status>>,
        _: WatchStreams,
        stopping: watch::Receiver<bool>,
    ) -> Result<WatchSession, Status> {
        if requires_leader && frontend.gateway.is_system_leader_absent() {
            return Err(errors::no_leader());
        }
        let reader = frontend.gateway.event_reader(&caller);
        let reader = reader.map_err(errors::of_request)?;
        let admitted = AdmittedRequest::current().map(StreamAdmission::new);
        let mut cursors = WatchSet::new(reader.clone(), page_bytes()).with_parts();
        if let Some(admitted) = admitted.clone() {
            cursors = cursors.with_admission(move |read| admitted.catch_up(read));
        }
        Ok(WatchSession {
            _presence: frontend.gateway.activity().watch_streams.enter(),
            cursors,
            admitted,
            frontend,
            reader,
            caller,
            credentials: None,
            watches: BTreeMap::new(),
            next_id: 0,
            requires_leader,
            responses,
            memory: None,
            stopping,
        })
    }

    /// Has the caller identified again for each new watch.
    pub fn with_credentials(self, credentials: Credentials) -> WatchSession {
        WatchSession {
            credentials: Some(credentials),
            ..self
        }
    }

    /// Has oversized responses wait for their memory.
    pub(super) fn with_memory(self, memory: Option<Arc<dyn ResponseMemory>>) -> WatchSession {
        WatchSession { memory, ..self }
    }

    /// Serves the stream until its client has gone. One that sends no more requests still receives events.
    pub async fn run(self, requests: Receiver<WatchRequest>) {
        // Also within a step, which may hold events while it waits for memory, or wait for a leader to check a token.
        let (responses, gateway) = (self.responses.clone(), self.frontend.gateway.clone());
        let requires_leader = self.requires_leader;
        select! {
            biased;
            () = self.serve(requests) => {}
            () = responses.closed() => {}
            () = gateway.leader_absent_for(|_| false), if requires_leader => {
                let _ = responses.send(Err(errors::no_leader())).await;
            }
        }
    }

    async fn serve(mut self, mut requests: Receiver<WatchRequest>) {
        let mut has_requests = true;
        let interval = self.frontend.progress_interval;
        let (mut stopping, gateway) = (self.stopping.clone(), self.frontend.gateway.clone());
        let mut progress_due = pin!(sleep(interval));

        loop {
            let watches = &self.watches;
            let reader = &self.reader;
            let needs = move |shard| {
                watches
                    .values()
                    .any(|it| reader.may_have(shard, &it.range.keys))
            };
            let step = select! {
                biased;
                () = stopped(&mut stopping) => self.end(errors::stopping()).await,
                request = requests.recv(), if has_requests => match request {
                    Some(request) => self.request(request).await,
                    None => {
                        has_requests = false;
                        Ok(())
                    }
                },
                () = gateway.leader_absent_for(needs), if self.requires_leader => self.end(errors::no_leader()).await,
                () = &mut progress_due => {
                    progress_due.set(sleep(interval));
                    self.notify().await
                }
                is_ready = self.cursors.ready() => match is_ready {
                    true => {
                        self.cursors.begin_round();
                        self.deliver().await
                    }
                    // The replica has stopped, with its node or for a repair.
                    false => self.end(errors::stopping()).await,
                },
            };
            if step.is_err() {
                return;
            }
        }
    }

    async fn request(&mut self, request: WatchRequest) -> Step {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(&create).await,
            Some(RequestUnion::CancelRequest(cancel)) => {
                let id = cancel.watch_id;
                self.cursors.remove(id);
                match self.watches.remove(&id) {
                    Some(_) => self.cancelled(id, 0, "").await,
                    None => Ok(()),
                }
            }
            Some(RequestUnion::ProgressRequest(_)) => self.progress().await,
            None => Ok(()),
        }
    }

    async fn create(&mut self, create: &WatchCreateRequest) -> Step {
        let range = match etcd::watch(create) {
            Ok(range) => range,
            Err(error) => return self.refuse(&error.to_string()).await,
        };
        match self.check_caller(&range.keys).await {
            Ok(()) => {}
            Err(RequestError::Refused(Refusal::Auth(error))) => {
                return self.refuse(&errors::watch_denial(error)).await;
            }
            Err(error) => return self.end_because(error.into()).await,
        }
        let key_bytes = create.key.len() + create.range_end.len();
        let memory = self
            .admitted
            .as_ref()
            .map(|it| it.request.begin_watch(key_bytes));
        let Ok(memory) = memory.transpose() else {
            return self.refuse(etcd::TOO_MANY_REQUESTS).await;
        };
        let id = match create.watch_id {
            0 => self.free_id(),
            id if self.watches.contains_key(&id) => {
                let reason = "mvcc: duplicate watch ID provided on the WatchStream";
                return self.refuse(reason).await;
            }
            id => id,
        };
        let revision = self.frontend.gateway.watch_revision(&self.reader);
        let next = match range.start {
            0 => revision + 1,
            start => start,
        };
        let watch = Watch {
            range,
            has_previous: create.prev_kv,
            has_fragments: create.fragment,
            has_progress: create.progress_notify,
            is_active: false,
            _memory: memory,
            _presence: self.frontend.gateway.activity().watches.enter(),
        };
        self.send(WatchResponse {
            watch_id: id,
            created: true,
            ..self.response(revision)
        })
        .await?;
        let compacted = self.reader.compacted();
        if next < compacted {
            return self.cancelled(id, compacted, "").await;
        }
        self.cursors.add(id, watch.range.keys.clone(), next);
        self.watches.insert(id, watch);
        Ok(())
    }

    /// Errors: the caller may not begin to watch these keys, or this node cannot tell.
    async fn check_caller(&self, keys: &KeyRange) -> Result<(), RequestError> {
        if let Some(credentials) = &self.credentials {
            self.frontend.message_context(credentials).await?;
        }
        let checked = self.reader.settings().auth.check_read(&self.caller, keys);
        checked.map_err(|error| RequestError::Refused(error.into()))
    }

    fn free_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Sends the pages of a round.
    async fn deliver(&mut self) -> Step {
        loop {
            self.fit_next_page().await?;
            match self.cursors.next_page() {
                Some((id, Ok(page))) => {
                    let _memory = self.admitted.as_ref().and_then(|it| it.take_page(&page));
                    self.send_page(id, page).await?;
                }
                Some((id, Err(error))) => self.end_watch_for(id, error).await?,
                None => return Ok(()),
            }
        }
    }

    /// Ends a watch whose events cannot be read; the whole stream if this node is the cause.
    async fn end_watch_for(&mut self, id: i64, error: QueryError) -> Step {
        match error {
            QueryError::Refused(Refusal::BadRevision { compacted, .. }) => {
                self.end_watch(id, compacted, "").await
            }
            QueryError::Refused(Refusal::Auth(error)) => {
                self.end_watch(id, 0, &errors::watch_denial(error)).await
            }
            error => self.fail(error).await,
        }
    }

    async fn end_watch(&mut self, id: i64, compacted: Revision, reason: &str) -> Step {
        self.cursors.remove(id);
        self.watches.remove(&id);
        self.cancelled(id, compacted, reason).await
    }

    /// Answers a request for progress. It remains unanswered while a watch begins in the future, as far as this node
    /// knows.
    async fn progress(&mut self) -> Step {
        self.frontend.gateway.await_resolved(&self.reader).await;
        let revision = self.cursors.begin_round();
        self.deliver().await?;
        while self.cursors.repeat_round().await {
            yield_now().await;
            self.deliver().await?;
        }
        if !self.watches.keys().all(|id| self.cursors.is_synced(*id)) {
            return Ok(());
        }
        self.send(WatchResponse {
            watch_id: NO_WATCH,
            ..self.response(revision)
        })
        .await
    }

    /// Sends the progress of the watches that request it and had no events.
    async fn notify(&mut self) -> Step {
        let revision = self.cursors.begin_round();
        self.deliver().await?;
        let mut idle = Vec::new();
        for (id, watch) in &mut self.watches {
            let was_active = std::mem::take(&mut watch.is_active);
            if watch.has_progress && !was_active && self.cursors.is_synced(*id) {
                idle.push(*id);
            }
        }
        for watch_id in idle {
            self.send(WatchResponse {
                watch_id,
                ..self.response(revision)
            })
            .await?;
        }
        Ok(())
    }

    /// Rejects a request for a watch. The response has no id: the client would end another watch that has it.
    async fn refuse(&self, reason: &str) -> Step {
        self.send(WatchResponse {
            watch_id: NO_WATCH,
            created: true,
            canceled: true,
            cancel_reason: reason.to_owned(),
            ..self.response(self.reader.revision())
        })
        .await
    }

    /// Reports the end of a watch; `compacted` is not 0 if its next revision was compacted.
    async fn cancelled(&self, watch_id: i64, compacted: Revision, reason: &str) -> Step {
        self.send(WatchResponse {
            watch_id,
            canceled: true,
            cancel_reason: reason.to_owned(),
            compact_revision: etcd::signed(compacted),
            ..self.response(self.reader.revision())
        })
        .await
    }

    /// Ends the stream because of a failed read. The client continues on another node.
    async fn fail(&self, error: QueryError) -> Step {
        let gateway = &self.frontend.gateway;
        let error = gateway.read_error(error, &self.caller).await;
        self.end_because(error.into()).await
    }

    async fn end_because(&self, error: GatewayError) -> Step {
        let status = Status::unavailable(format!("etcdserver: {error}"));
        self.end(status).await
    }

    async fn end(&self, status: Status) -> Step {
        let _ = self.responses.send(Err(status)).await;
        Err(StreamEnded)
    }

    fn response(&self, revision: Revision) -> WatchResponse {
        let term = self.frontend.gateway.term();
        WatchResponse {
            header: self.frontend.header(revision, term).encode(),
            ..WatchResponse::default()
        }
    }

    async fn send(&self, response: WatchResponse) -> Step {
        self.admitted.as_ref().inspect(|it| it.queue(&response));
        self.frontend
            .gateway
            .activity()
            .add_events(response.events.len());
        let sent = self.responses.send(Ok(response)).await;
        sent.map_err(|_| StreamEnded)
    }
}

/// Waits until the server stops.
pub(super) async fn stopped(stopping: &mut watch::Receiver<bool>) {
    let _ = stopping.wait_for(|stopping| *stopping).await;
}
