//! The responses to all clients, and their comparison with the model.
//!
//! Every write is repeated until its outcome is known, or was answered with "not done" at its first attempt. So the writes here
//! are all that may have had an effect, and one that had another shows in later responses.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
};

use bytes::Bytes;
use sisyphus::{
    machine::{ChangeEvent, KeyRange, KeyValue, Page, Query, Reply, Txn},
    types::Revision,
};

use super::{
    ORACLE,
    model::{ModelStore, page},
};
use crate::oracle::{OracleResult, Violation};

/// A request that was applied.
#[derive(Debug)]
pub(super) enum AppliedRequest {
    /// A transaction, with its reply unless that was too large to be kept.
    Txn(Txn, Option<Reply>),
    /// The end of a lease.
    Revoke(i64),
}

/// A view of the store that a client has had.
#[derive(Debug)]
pub(super) enum Observation {
    /// The answer to a query of a revision.
    Range(Query, Revision, Page),
    /// The keys of a lease at some revision between two.
    LeaseKeys(i64, [Revision; 2], Vec<Bytes>),
    /// All events of a range between two revisions, and the previous versions of their keys unless they were compacted.
    Events(
        KeyRange,
        [Revision; 2],
        Vec<(ChangeEvent, Option<KeyValue>)>,
    ),
    /// A backup with a history between two revisions: its changes in their order, and its values.
    Backup([Revision; 2], Vec<(Revision, Bytes)>, Vec<KeyValue>),
}

/// What the clients have done and seen.
#[derive(Default)]
pub(super) struct ClientHistory {
    /// The highest revision in any response so far.
    pub shown: Revision,
    /// The highest revision whose compaction was asked for.
    pub compacting: Revision,
    /// The last leases that were granted.
    pub leases: Vec<i64>,
    /// The leases whose end was asked for.
    pub revoking: BTreeSet<i64>,
    /// The requests by the revision of their response, each with the highest one that was shown before it began.
    applied: BTreeMap<Revision, Vec<(AppliedRequest, Revision)>>,
    observations: Vec<Observation>,
}

/// The model after some revisions.
#[derive(Clone, Default)]
struct ModelState {
    store: ModelStore,
    /// The leases that have ended.
    ended: BTreeSet<i64>,
}

fn expect<T: PartialEq + Debug>(what: impl Debug, found: T, wanted: T) -> OracleResult {
    match found == wanted {
        true => Ok(()),
        false => Err(violation(format!(
            "{what:?}\nhas {found:?},\nnot {wanted:?}"
        ))),
    }
}

pub(super) fn violation(what: String) -> Violation {
    Violation::new(ORACLE, what)
}

impl ClientHistory {
    /// Records the revision of a response, whose request began when `floor` had been shown.
    pub fn show(&mut self, revision: Revision, floor: Revision) -> OracleResult {
        self.shown = self.shown.max(revision);
        match revision >= floor {
            true => Ok(()),
            false => Err(violation(format!(
                "revision {revision} is shown after {floor}"
            ))),
        }
    }

    /// Records a request that was applied at a revision, and began when `floor` had been shown.
    pub fn apply(
        &mut self,
        request: AppliedRequest,
        revision: Revision,
        floor: Revision,
    ) -> OracleResult {
        self.applied
            .entry(revision)
            .or_default()
            .push((request, floor));
        self.show(revision, floor)
    }

    /// Records a view of the store.
    pub fn observe(&mut self, observation: Observation) {
        self.observations.push(observation);
    }

    /// Executes the requests on the model, and compares all responses with it.
    pub fn check(&self) -> OracleResult {
        self.check_from(0, ModelState::default())
    }

    /// Does that from a revision on. If several requests may have made a revision, one of them must explain all that follows.
    fn check_from(&self, first: Revision, mut state: ModelState) -> OracleResult {
        for (&revision, requests) in self.applied.range(first..) {
            let mut explanations = state.explanations(revision, requests)?;
            let last = explanations.pop().expect("there is one");
            for events in explanations {
                let mut other = state.clone();
                other.commit(revision, events, requests);
                if self.check_from(revision + 1, other).is_ok() {
                    return Ok(());
                }
            }
            state.commit(revision, last, requests);
        }
        (self.observations.iter()).try_for_each(|it| self.compare(&state.store, it))
    }

    fn compare(&self, store: &ModelStore, observation: &Observation) -> OracleResult {
        match observation {
            Observation::Range(query, at, found) => {
                expect((query, at), found, &page(&store.at(*at), query))
            }
            Observation::LeaseKeys(lease, [first, last], found) => {
                let at = |revision| {
                    let attached = store
                        .at(revision)
                        .into_values()
                        .filter(|kv| kv.lease == *lease);
                    attached.map(|kv| kv.key).collect::<Vec<_>>()
                };
                let matching = (*first..=*last).map(at).find(|keys| keys == found);
                expect(
                    ("lease", lease, first),
                    found,
                    &matching.unwrap_or_else(|| at(*first)),
                )
            }
            Observation::Events(keys, [from, through], found) => {
                let events = found.iter().map(|(event, _)| event.clone()).collect();
                let wanted = store.events(keys, *from, *through);
                expect((keys, from, through), in_order(events), in_order(wanted))?;
                let certain = found.iter().filter(|(it, _)| it.revision > self.compacting);
                certain.into_iter().try_for_each(|(event, previous)| {
                    let wanted = store.at(event.revision - 1).remove(&event.key);
                    expect(("the version before", event), previous, &wanted)
                })
            }
            Observation::Backup([compacted, revision], changes, values) => {
                let event = |(revision, key): &(Revision, Bytes)| ChangeEvent {
                    revision: *revision,
                    key: key.clone(),
                    kv: (values.iter())
                        .find(|kv| (kv.mod_revision, &kv.key) == (*revision, key))
                        .cloned(),
                };
                let events = in_order(changes.iter().map(event).collect());
                let wanted = store.events(&KeyRange::all(), compacted + 1, *revision);
                expect(("a backup", compacted, revision), events, in_order(wanted))?;
                let oldest = values
                    .iter()
                    .filter(|kv| kv.mod_revision <= *compacted)
                    .cloned();
                let oldest: BTreeMap<_, _> = oldest.map(|kv| (kv.key.clone(), kv)).collect();
                expect(("a backup", compacted), oldest, store.at(*compacted))
            }
        }
    }
}

impl ModelState {
    /// Returns the sets of changes that explain the responses with one revision. Errors: there is none.
    ///
    /// Before the split, requests without a change have the revision of the last one with a change. A reply that was not kept, or
    /// that of a revocation, does not tell which one that is.
    fn explanations(
        &mut self,
        revision: Revision,
        requests: &[(AppliedRequest, Revision)],
    ) -> Result<Vec<Vec<ChangeEvent>>, Violation> {
        let (mut found, mut failure) = (Vec::new(), None);
        for first in 0..requests.len() {
            match self.changes(revision, requests, first) {
                Ok(events) if found.contains(&events) => {}
                Ok(events) => found.push(events),
                Err(violation) => _ = failure.get_or_insert(violation),
            }
        }
        failure.filter(|_| found.is_empty()).map_or(Ok(found), Err)
    }

    /// Returns the changes of a revision if this request came first. Errors: a response contradicts that.
    fn changes(
        &mut self,
        revision: Revision,
        requests: &[(AppliedRequest, Revision)],
        first: usize,
    ) -> Result<Vec<ChangeEvent>, Violation> {
        let misplaced = |request| {
            violation(format!(
                "{request:?}\nhas revision {revision}, which was used or shown before, or at which its lease had ended"
            ))
        };
        let (request, floor) = &requests[first];
        let events = execute(&self.store, revision, request)?;
        let mut leases = events.iter().flat_map(|it| &it.kv).map(|kv| kv.lease);
        if !events.is_empty() && (*floor >= revision || leases.any(|it| self.ended.contains(&it))) {
            return Err(misplaced(request));
        }
        self.store.commit(revision, events.clone());
        let mut others = (0..requests.len()).filter(|place| *place != first);
        let checked = others.try_for_each(|place| {
            let (other, _) = &requests[place];
            match execute(&self.store, revision, other)?.is_empty() {
                true => Ok(()),
                false => Err(misplaced(other)),
            }
        });
        self.store.undo(revision);
        checked.map(|()| events)
    }

    fn commit(
        &mut self,
        revision: Revision,
        events: Vec<ChangeEvent>,
        requests: &[(AppliedRequest, Revision)],
    ) {
        self.store.commit(revision, events);
        for (request, _) in requests {
            if let AppliedRequest::Revoke(lease) = request {
                self.ended.insert(*lease);
            }
        }
    }
}

/// Returns the changes of a request at a revision. Errors: its reply is not that of the model.
fn execute(
    store: &ModelStore,
    revision: Revision,
    request: &AppliedRequest,
) -> Result<Vec<ChangeEvent>, Violation> {
    let mut run = store.run(revision);
    match request {
        AppliedRequest::Txn(txn, found) => {
            let wanted = run.txn(txn);
            expect(txn, found.as_ref().unwrap_or(&wanted), &wanted)?;
        }
        AppliedRequest::Revoke(lease) => _ = run.delete(|kv| kv.lease == *lease),
    }
    Ok(run.events)
}

/// Sorts consecutive deletions of one revision by key. With shards they have another order.
fn in_order(mut events: Vec<ChangeEvent>) -> Vec<ChangeEvent> {
    let are_deletions = |a: &ChangeEvent, b: &ChangeEvent| {
        a.revision == b.revision && a.kv.is_none() && b.kv.is_none()
    };
    for deletions in events.chunk_by_mut(are_deletions) {
        deletions.sort_by(|a, b| a.key.cmp(&b.key));
    }
    events
}
