//! The watches of one stream.
//!
//! A single task sends everything on the stream, so progress never overtakes an event. It reads the events of each watch
//! from the node's applied state, whole revisions at a time, and has only a short queue: while the client does not read,
//! it waits, and continues where it was.
//!
//! # Invariants
//! * After a response with the revision R in its header and without events, no event up to R follows on the stream.
//! * `created` comes first, in the order of the requests. Events of a watch follow.
//! * A watch ends as soon as its caller may not read its range any more, without further events.
//! * Events of a watch are complete and ordered from its start. All of one revision are in one response, or in several
//!   that are marked as fragments.

use std::{collections::BTreeMap, time::Duration};

use prost::Message;
use tonic::Status;

use super::{
    Frontend, errors,
    watch_events::{encode, fragment_len, page_bytes},
    watch_pace::{WatchPace, WatchStreams},
};
use crate::{
    env::{
        rare,
        task::{Receiver, Sender, now, select, sleep, watch},
    },
    machine::{AuthError, Caller, KeyRange, QueryError, Reader, Refusal},
    rpc::{
        etcd::{self, WatchRange},
        proto::{
            etcdserverpb::{
                WatchCreateRequest, WatchRequest, WatchResponse, watch_request::RequestUnion,
            },
            mvccpb::Event,
        },
    },
    service::auth::Credentials,
    types::Revision,
};

/// The interval at which the stream checks that there is a leader, if the client requires one.
const LEADER_INTERVAL: Duration = Duration::from_millis(500);

/// The id in responses that concern no single watch.
const NO_WATCH: i64 = -1;

/// The size up to which a response is small, in bytes. A larger one waits until all others are sent.
const SMALL_BYTES: usize = 4 << 10;

/// The watches of one stream.
pub struct WatchSession {
    frontend: Frontend,
    reader: Reader,
    caller: Caller,
    /// The proof of the caller's identity, which must still be valid for each new watch.
    credentials: Option<Credentials>,
    watches: BTreeMap<i64, Watch>,
    next_id: i64,
    /// All watches have received their events up to this revision.
    delivered: Revision,
    /// The number of responses with events.
    sent: u64,
    pace: WatchPace,
    requires_leader: bool,
    responses: Sender<Result<WatchResponse, Status>>,
    stopping: watch::Receiver<bool>,
}

/// A watch of a stream.
struct Watch {
    range: WatchRange,
    /// The revision of the next event.
    next: Revision,
    has_previous: bool,
    has_fragments: bool,
    has_progress: bool,
    /// True if events were sent since the last progress.
    is_active: bool,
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
        streams: WatchStreams,
        stopping: watch::Receiver<bool>,
    ) -> Result<WatchSession, Status> {
        if requires_leader && frontend.gateway.is_leader_absent() {
            return Err(errors::no_leader());
        }
        let reader = frontend.gateway.event_reader(&caller);
        let reader = reader.map_err(errors::of_request)?;
        Ok(WatchSession {
            delivered: reader.revision(),
            frontend,
            reader,
            caller,
            credentials: None,
            watches: BTreeMap::new(),
            next_id: 0,
            sent: 0,
            pace: WatchPace::new(streams),
            requires_leader,
            responses,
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

    /// Serves the stream until its client has gone. One that sends no more requests still receives events.
    pub async fn run(mut self, mut requests: Receiver<WatchRequest>) {
        let mut has_requests = true;
        let interval = self.frontend.progress_interval;
        let mut until_progress = interval;
        let mut stopping = self.stopping.clone();
        let mut tick = Box::pin(sleep(until_progress.min(LEADER_INTERVAL)));
        loop {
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
                () = self.responses.closed() => return,
                () = &mut tick => {
                    let is_due = until_progress <= LEADER_INTERVAL;
                    until_progress = if is_due { interval } else { until_progress - LEADER_INTERVAL };
                    tick = Box::pin(sleep(until_progress.min(LEADER_INTERVAL)));
                    if self.requires_leader && self.frontend.gateway.is_leader_absent() {
                        self.end(errors::no_leader()).await
                    } else if is_due {
                        self.notify().await
                    } else {
                        Ok(())
                    }
                }
                () = self.next_revision() => self.deliver().await,
            };
            if step.is_err() {
                return;
            }
        }
    }

    /// Waits until there are changes that the watches have not seen.
    async fn next_revision(&self) {
        if self.watches.is_empty() || !self.reader.reached(self.delivered + 1).await {
            return std::future::pending().await;
        }
        self.pace.next_look().await;
    }

    async fn request(&mut self, request: WatchRequest) -> Step {
        match request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(&create).await,
            Some(RequestUnion::CancelRequest(cancel)) => {
                let id = cancel.watch_id;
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
        if let Err(error) = self.check_caller(&range.keys).await {
            let reason = errors::watch_denial(error);
            return self.refuse(&reason).await;
        }
        let id = match create.watch_id {
            0 => self.free_id(),
            id if self.watches.contains_key(&id) => {
                let reason = "mvcc: duplicate watch ID provided on the WatchStream";
                return self.refuse(reason).await;
            }
            id => id,
        };
        let revision = self.reader.revision();
        let next = match range.start {
            0 => revision + 1,
            start => start,
        };
        let watch = Watch {
            range,
            next,
            has_previous: create.prev_kv,
            has_fragments: create.fragment,
            has_progress: create.progress_notify,
            is_active: false,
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
        if self.watches.is_empty() {
            self.delivered = revision;
        }
        self.watches.insert(id, watch);
        let through = self.delivered;
        self.deliver_to(id, through).await
    }

    /// Errors: the caller may not begin to watch these keys.
    async fn check_caller(&self, keys: &KeyRange) -> Result<(), AuthError> {
        if let Some(credentials) = &self.credentials {
            self.frontend.message_context(credentials).await?;
        }
        self.reader.settings().auth.check_read(&self.caller, keys)
    }

    fn free_id(&mut self) -> i64 {
        while self.watches.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Sends all events up to the present revision.
    async fn deliver(&mut self) -> Step {
        let began = now();
        let sent = self.sent;
        let through = self.reader.revision();
        let ids: Vec<i64> = self.watches.keys().copied().collect();
        for id in ids {
            self.deliver_to(id, through).await?;
        }
        self.delivered = through;
        self.pace.looked(began, self.sent != sent);
        Ok(())
    }

    /// Sends the events of a watch up to a revision.
    async fn deliver_to(&mut self, id: i64, through: Revision) -> Step {
        while let Some(watch) = self.watches.get(&id).filter(|watch| watch.next <= through) {
            let keys = &watch.range.keys;
            let mut page = match self.reader.events(keys, watch.next, page_bytes()).await {
                Ok(page) => page,
                Err(QueryError::Refused(Refusal::BadRevision { compacted, .. })) => {
                    self.watches.remove(&id);
                    return self.cancelled(id, compacted, "").await;
                }
                Err(QueryError::Refused(Refusal::Auth(error))) => {
                    self.watches.remove(&id);
                    let reason = errors::watch_denial(error);
                    return self.cancelled(id, 0, &reason).await;
                }
                Err(error) => return self.fail(error).await,
            };
            // The store may have advanced. A watch that ran ahead of the others would hold up a report of progress.
            page.events.retain(|event| event.revision <= through);
            page.through = page.through.min(through);
            let events =
                match encode(&self.reader, &watch.range, watch.has_previous, page.events).await {
                    Ok(events) => events,
                    Err(error) => return self.fail(error.into()).await,
                };
            let has_fragments = watch.has_fragments;
            if let Some(watch) = self.watches.get_mut(&id) {
                watch.next = page.through + 1;
                watch.is_active |= !events.is_empty();
            }
            self.send_events(id, page.through, events, has_fragments)
                .await?;
        }
        Ok(())
    }

    async fn send_events(
        &mut self,
        id: i64,
        revision: Revision,
        mut events: Vec<Event>,
        has_fragments: bool,
    ) -> Step {
        while !events.is_empty() {
            let count = match has_fragments {
                true => fragment_len(&events),
                false => events.len(),
            };
            self.sent += 1;
            let rest = events.split_off(count);
            if events.iter().map(Message::encoded_len).sum::<usize>()
                > rare::bound("a small response", SMALL_BYTES, 64)
            {
                let sent = self.responses.reserve_many(self.responses.max_capacity());
                sent.await.map_err(|_| StreamEnded)?;
            }
            self.send(WatchResponse {
                watch_id: id,
                fragment: !rest.is_empty(),
                events,
                ..self.response(revision)
            })
            .await?;
            events = rest;
        }
        Ok(())
    }

    /// Answers a request for progress. It remains unanswered while a watch begins in the future, as far as this node
    /// knows.
    async fn progress(&mut self) -> Step {
        self.deliver().await?;
        let revision = self.delivered;
        if self.watches.values().any(|watch| watch.next > revision + 1) {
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
        self.deliver().await?;
        let revision = self.delivered;
        let mut idle = Vec::new();
        for (id, watch) in &mut self.watches {
            let was_active = std::mem::take(&mut watch.is_active);
            if watch.has_progress && !was_active && watch.next == revision + 1 {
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
        self.end(Status::unavailable(format!("etcdserver: {error}")))
            .await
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
        let sent = self.responses.send(Ok(response)).await;
        sent.map_err(|_| StreamEnded)
    }
}

/// Waits until the server stops.
pub(super) async fn stopped(stopping: &mut watch::Receiver<bool>) {
    let _ = stopping.wait_for(|stopping| *stopping).await;
}
