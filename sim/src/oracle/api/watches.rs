//! WAT, watches: each receives every change of its range once, in the order of the revisions and operations, and wholly.
//!
//! A server handles the messages of a stream in their order, and its responses keep theirs. So the model of a stream has,
//! at each response, the watches that the server had when it sent it.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use sisyphus::{
    api::grpc::Frontend,
    machine::{Access, AuthError, KeyRange, RangeEnd},
    rpc::{
        etcd::TOO_MANY_REQUESTS,
        proto::etcdserverpb::{self as pb, watch_request::RequestUnion},
    },
    types::{Index, Revision},
};
use sisyphus_sim_core::{
    api::small_memory_budget,
    oracle::{OracleResult, Violation},
    trace::describe_api_message,
};

use super::{
    encoding::HeaderBase,
    requests::{key_range, natural},
    watch_faults::{describe_event, describe_fault},
    watch_state::WatchState,
    window::{CallWindow, Logins, WindowStart},
};
use crate::oracle::reference::ReferenceStore;

/// The id in responses that concern no single watch.
const NO_WATCH: i64 = -1;

/// The model of a stream.
#[derive(Debug, Default)]
pub(super) struct WatchStream {
    /// The messages whose responses have not come.
    pending: VecDeque<(RequestUnion, WindowStart)>,
    watches: BTreeMap<i64, WatchState>,
    /// The lowest id that the server may choose.
    next_id: i64,
    /// True if a watch has begun in the future, or may have got beyond the others. Then a request for progress may remain unanswered.
    was_ahead: bool,
}

fn ensure(holds: bool, what: impl FnOnce() -> String) -> Result<(), String> {
    holds.then_some(()).ok_or_else(what)
}

/// Checks that the revision of a response is not below the one that its node had.
fn ensure_current(revision: Revision, had: Revision) -> Result<(), String> {
    ensure(revision >= had, || {
        format!("a response shows revision {revision}, although its node had a later one")
    })
}

/// Returns the reason with which a watch ends for a caller that may not have it.
fn denial(error: AuthError) -> String {
    let code = match error {
        AuthError::UserEmpty => "InvalidArgument",
        AuthError::InvalidToken => "Unauthenticated",
        _ => "PermissionDenied",
    };
    format!("rpc error: code = {code} desc = etcdserver: {error}")
}

/// Returns the results of the check of the caller for these keys, from an entry on.
fn permissions<'a>(
    opened: &'a CallWindow<'_>,
    keys: &'a KeyRange,
    from: Index,
) -> impl Iterator<Item = Result<(), AuthError>> + 'a {
    opened
        .cases(from)
        .map(|(moment, caller)| moment.users().check(caller, Access::Read, keys))
}

impl WatchStream {
    /// Records a message of the client.
    pub fn received(&mut self, message: &pb::WatchRequest, start: WindowStart) {
        self.pending.extend(
            message
                .request_union
                .clone()
                .map(|request| (request, start)),
        );
    }

    /// Checks a response. `opened` has the callers that the server may have identified when the stream began.
    pub fn check(
        &mut self,
        opened: &CallWindow<'_>,
        logins: &Logins,
        header: HeaderBase,
        found: &pb::WatchResponse,
    ) -> OracleResult {
        self.was_ahead |= self.may_go_ahead(opened.reference);
        if let Some(watch) = self.watches.get_mut(&found.watch_id) {
            watch.silence = Duration::ZERO;
        }
        let plain = pb::WatchResponse {
            header: header.local(),
            watch_id: found.watch_id,
            ..Default::default()
        };
        let expected = match found {
            _ if found.created => self.created(opened, logins, found, plain),
            _ if found.canceled => self.cancelled(opened, found, plain),
            _ if found.events.is_empty() => self.progress(opened.reference, plain),
            _ => self.events(opened, found, plain),
        };
        let checked = expected
            .and_then(|expected| ensure(expected == *found, || describe_fault(found, &expected)));
        let checked = checked.map_err(|what| {
            let response = describe_api_message(found);
            let watch = self
                .watches
                .get(&found.watch_id)
                .map_or_else(String::new, |it| {
                    format!("\nwatch:    {}", describe_api_message(&it.request))
                });
            Violation::new("WAT", format!("{what}\nfound:    {response}{watch}"))
        });
        if found.canceled && !found.created {
            self.watches.remove(&found.watch_id);
        }
        checked
    }

    /// Takes the oldest message that `is_wanted` accepts. Errors: there is none, or one before it lacks its response.
    fn take(
        &mut self,
        is_wanted: impl Fn(&RequestUnion) -> bool,
    ) -> Result<(RequestUnion, WindowStart), String> {
        while let Some((request, start)) = self.pending.pop_front() {
            if is_wanted(&request) {
                return Ok((request, start));
            }
            ensure(!self.is_owed(&request), || {
                format!(
                    "a response overtakes the one to the earlier request {}",
                    describe_api_message(&request)
                )
            })?;
        }
        Err("a response comes that no request has asked for".to_owned())
    }

    /// Returns true if the watch of a single key may get beyond the others, because a shard has stalled.
    fn may_go_ahead(&self, reference: &ReferenceStore) -> bool {
        let is_single = |watch: &WatchState| watch.keys.end == RangeEnd::Single;
        reference.now().shards().is_some() && self.watches.values().any(is_single)
    }

    /// Returns true if a message needs a response.
    fn is_owed(&self, request: &RequestUnion) -> bool {
        match request {
            RequestUnion::CreateRequest(_) => true,
            RequestUnion::CancelRequest(cancel) => self.watches.contains_key(&cancel.watch_id),
            RequestUnion::ProgressRequest(_) => !self.was_ahead,
        }
    }

    fn created(
        &mut self,
        opened: &CallWindow<'_>,
        logins: &Logins,
        found: &pb::WatchResponse,
        plain: pb::WatchResponse,
    ) -> Result<pb::WatchResponse, String> {
        let (RequestUnion::CreateRequest(request), start) =
            self.take(|it| matches!(it, RequestUnion::CreateRequest(_)))?
        else {
            unreachable!("only such a request is wanted");
        };
        let first = Some(request.key.clone()).filter(|key| !key.is_empty());
        let keys = key_range(
            &first.unwrap_or(Bytes::from_static(&[0])),
            &request.range_end,
        );
        let now = CallWindow::new(
            opened.reference,
            opened.facts,
            start,
            logins,
            (false, opened.now_us),
        );
        let mut reasons: Vec<String> = permissions(opened, &keys, start.caught_up)
            .map(|it| it.map_or_else(denial, |()| String::new()))
            .collect();
        reasons.retain(|reason| !reason.is_empty() || !now.callers.is_empty());
        reasons.extend(
            now.may_reject_token
                .then(|| denial(AuthError::InvalidToken)),
        );
        if matches!(&keys.end, RangeEnd::Before(end) if *end <= keys.start) {
            reasons = vec!["mvcc: watcher range is empty".to_owned()];
        }
        if self.watches.contains_key(&request.watch_id) && request.watch_id != 0 {
            let valid = reasons.iter_mut().filter(|reason| reason.is_empty());
            valid.for_each(|reason| {
                *reason = "mvcc: duplicate watch ID provided on the WatchStream".to_owned()
            });
        }
        if small_memory_budget().is_some() && found.cancel_reason == TOO_MANY_REQUESTS {
            reasons.push(TOO_MANY_REQUESTS.to_owned());
        }
        let reason = reasons
            .iter()
            .find(|reason| **reason == found.cancel_reason)
            .or(reasons.last());
        let cancel_reason = reason.cloned().ok_or("the caller has no identity")?;
        if !cancel_reason.is_empty() {
            return Ok(pb::WatchResponse {
                watch_id: NO_WATCH,
                created: true,
                canceled: true,
                cancel_reason,
                ..plain
            });
        }
        let mut watch_id = request.watch_id;
        if watch_id == 0 {
            watch_id = (self.next_id..)
                .find(|id| !self.watches.contains_key(id))
                .unwrap_or_default();
            self.next_id = watch_id + 1;
        }
        let revision = revision_of(&plain);
        ensure_current(revision, opened.reference.at(start.caught_up).revision())?;
        let next = Some(natural(request.start_revision))
            .filter(|start| *start > 0)
            .unwrap_or(revision + 1);
        // With shards it may begin beyond the revision that all of them have reached.
        self.was_ahead |= next > revision + 1 || opened.reference.now().shards().is_some();
        let watch = WatchState {
            request,
            keys,
            created: start.caught_up,
            next,
            fragments: 0,
            silence: Duration::ZERO,
        };
        self.watches.insert(watch_id, watch);
        Ok(pb::WatchResponse {
            watch_id,
            created: true,
            ..plain
        })
    }

    fn cancelled(
        &mut self,
        opened: &CallWindow<'_>,
        found: &pb::WatchResponse,
        plain: pb::WatchResponse,
    ) -> Result<pb::WatchResponse, String> {
        let id = found.watch_id;
        if found.compact_revision == 0 && found.cancel_reason.is_empty() {
            self.take(
                |it| matches!(it, RequestUnion::CancelRequest(cancel) if cancel.watch_id == id),
            )?;
        }
        let watch = self.watches.get(&id).ok_or("there is no such watch")?;
        let mut compactions = opened
            .reference
            .since(watch.created)
            .map(|moment| moment.compacted());
        let compacted = natural(found.compact_revision);
        let is_compacted = compacted > watch.next && compactions.any(|it| it == compacted);
        let mut denials = permissions(opened, &watch.keys, watch.created)
            .filter_map(Result::err)
            .map(denial);
        Ok(pb::WatchResponse {
            canceled: true,
            compact_revision: if is_compacted {
                found.compact_revision
            } else {
                0
            },
            cancel_reason: denials
                .find(|reason| *reason == found.cancel_reason)
                .unwrap_or_default(),
            ..plain
        })
    }

    /// Checks the promise that no event up to the revision of a response follows, for one watch or for all.
    fn progress(
        &mut self,
        reference: &ReferenceStore,
        plain: pb::WatchResponse,
    ) -> Result<pb::WatchResponse, String> {
        let (revision, id) = (revision_of(&plain), plain.watch_id);
        if id == NO_WATCH {
            let (_, start) = self.take(|it| matches!(it, RequestUnion::ProgressRequest(_)))?;
            // With shards the progress may lag.
            if reference.now().shards().is_none() {
                ensure_current(revision, reference.at(start.local).revision())?;
            }
        } else {
            let watch = self.watches.get(&id).ok_or("there is no such watch")?;
            ensure(watch.request.progress_notify, || {
                "the watch asks for no progress".to_owned()
            })?;
        }
        for (_, watch) in self
            .watches
            .iter_mut()
            .filter(|(own, _)| [NO_WATCH, **own].contains(&id))
        {
            let missing = watch.expected(reference, revision);
            ensure(missing.is_empty(), || {
                let event = describe_event(&missing[0]);
                format!(
                    "{event} is missing, although a response reports progress up to revision {revision}"
                )
            })?;
            ensure(watch.next <= revision + 1, || {
                format!(
                    "a response reports progress up to revision {revision}, although a watch continues only at revision {}",
                    watch.next
                )
            })?;
            watch.next = revision + 1;
        }
        Ok(plain)
    }

    fn events(
        &mut self,
        opened: &CallWindow<'_>,
        found: &pb::WatchResponse,
        plain: pb::WatchResponse,
    ) -> Result<pb::WatchResponse, String> {
        let (reference, revision) = (opened.reference, revision_of(&plain));
        let watch = self
            .watches
            .get_mut(&found.watch_id)
            .ok_or("there is no such watch")?;
        ensure(
            watch.next >= reference.at(watch.created).compacted(),
            || {
                format!(
                    "a watch gets events from revision {} on, although that was compacted before",
                    watch.next
                )
            },
        )?;
        let reached = reference.last_index_at(revision - 1) + 1;
        let is_permitted =
            permissions(opened, &watch.keys, reached.max(watch.created)).any(|it| it.is_ok());
        ensure(is_permitted, || {
            let event = found.events.first().map(describe_event).unwrap_or_default();
            format!("{event} is sent, although the caller has lost the permission to read it")
        })?;
        let mut events = watch.expected(reference, revision);
        events.drain(..watch.fragments.min(events.len()));
        let fragment =
            watch.request.fragment && found.fragment && found.events.len() < events.len();
        if fragment {
            events.truncate(found.events.len());
        }
        // The previous value is gone if its revision is compacted.
        for (event, found) in events.iter_mut().zip(&found.events) {
            let at = event.kv.as_ref().map_or(0, |kv| natural(kv.mod_revision));
            event
                .prev_kv
                .take_if(|_| found.prev_kv.is_none() && at <= reference.now().compacted());
        }
        watch.fragments += events.len();
        if !fragment {
            (watch.next, watch.fragments) = (revision + 1, 0);
        }
        Ok(pb::WatchResponse {
            events,
            fragment,
            ..plain
        })
    }

    /// Returns true if a request has no response yet. It may hold up the events.
    pub fn has_pending_request(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Counts a silence that began at a revision, and describes a periodic notification that is overdue. An event cancels the one at the
    /// end of its interval, so two intervals may pass, and a third one allows for the steps in which silence is counted.
    pub fn count_silence(&mut self, revision: Revision, silence: Duration) -> Option<String> {
        let mut watches = self.watches.iter_mut();
        watches.find_map(|(id, watch)| {
            if watch.request.progress_notify && watch.next <= revision + 1 {
                watch.silence += silence;
            }
            (watch.silence > 3 * Frontend::default_progress_interval())
                .then(|| format!("the periodic progress of watch {id}"))
        })
    }

    /// Describes the first thing that the stream lacks, up to a revision.
    pub fn owed(&self, reference: &ReferenceStore, revision: Revision) -> Option<String> {
        let is_excused = |request: &RequestUnion| {
            matches!(request, RequestUnion::ProgressRequest(_)) && self.may_go_ahead(reference)
        };
        let mut pending = self.pending.iter();
        let request = pending.find(|(request, _)| self.is_owed(request) && !is_excused(request));
        let event = self.watches.iter().find_map(|(id, watch)| {
            Some((id, watch.expected(reference, revision).into_iter().next()?))
        });
        let request = request
            .map(|(request, _)| format!("the response to {}", describe_api_message(request)));
        request.or(event.map(|(id, event)| format!("{} for watch {id}", describe_event(&event))))
    }
}

fn revision_of(response: &pb::WatchResponse) -> Revision {
    response.header.map_or(0, |header| natural(header.revision))
}
