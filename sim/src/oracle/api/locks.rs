//! LOCK, locks and elections. Clients queue with keys that are attached to their leases, and the oldest key has its turn.
//!
//! * A caller that is told that it has its turn is at the head of the queue, with its value.
//! * No other call takes its key away.
//! * A caller that has given up leaves the queue.
//! * An observer is told each leader once, and in the end the last one.

use std::collections::BTreeSet;

use bytes::Bytes;
use sisyphus::{
    machine::{Access, KeyRange, KeyValue, Op, RangeEnd, Request, Txn},
    rpc::proto::{v3electionpb as election, v3lockpb as lock},
    types::Revision,
};
use sisyphus_sim_core::{
    api::{ApiRequest, ApiResponse},
    oracle::{OracleResult, Violation},
};
use tonic::Code;

use super::{
    CallRecord,
    encoding::{ExpectedError, RightAnswer, key_value},
    entries::CausedEntry,
    reads::ReadCheck,
    requests::natural,
};
use crate::oracle::reference::ReferenceStore;

/// The oracle with the turns that callers were told.
#[derive(Debug, Default)]
pub(super) struct Locks {
    /// The revisions that created their keys.
    held: BTreeSet<Revision>,
    /// The leases that were granted for callers without one.
    granted: BTreeSet<i64>,
}

/// The last leader that an observer was told.
#[derive(Debug, Default)]
pub(super) struct ObserverState {
    /// The last change of the leader's key.
    told: Option<Revision>,
}

/// Returns the keys of a queue.
fn queue(name: &Bytes) -> KeyRange {
    let with = |last: &[u8]| Bytes::from([&name[..], last].concat());
    KeyRange {
        start: with(b"/"),
        end: RangeEnd::Before(with(b"0")),
    }
}

/// Returns the oldest key of a queue at a revision.
fn head<'a>(
    reference: &'a ReferenceStore,
    name: &Bytes,
    revision: Revision,
) -> Option<&'a KeyValue> {
    reference
        .range(&queue(name), revision)
        .min_by_key(|kv| kv.create_revision)
}

impl Locks {
    /// Returns true if a server has granted this lease for a caller without one.
    pub fn has_granted(&self, lease: i64) -> bool {
        self.granted.contains(&lease)
    }

    /// Checks the last entry, which a call in a queue has caused.
    pub fn applied(&mut self, reference: &ReferenceStore, entry: &CausedEntry) -> OracleResult {
        if let Request::LeaseGrant { id, .. } = entry.request {
            self.granted.insert(id);
        }
        let revision = reference.latest();
        let is_deletion = entry.has_effect && matches!(entry.request, Request::Txn(_));
        let changes = reference
            .change(revision)
            .filter(|_| is_deletion)
            .map(|txn| &txn.changes);
        let deleted = changes.into_iter().flatten().filter(|(_, kv)| kv.is_none());
        let mut before = deleted.filter_map(|(key, _)| reference.get(key, revision - 1));
        match before.find(|kv| self.held.contains(&kv.create_revision)) {
            Some(kv) => {
                let what = format!(
                    "it deletes \"{}\" at revision {revision}, which has its turn",
                    kv.key.escape_ascii()
                );
                Err(Violation::new("LOCK", what))
            }
            None => Ok(()),
        }
    }

    /// Returns the responses to a request about a queue.
    pub fn expected(&mut self, check: &ReadCheck<'_>, call: &mut CallRecord) -> Vec<RightAnswer> {
        let (name, lease, value) = match &call.facts.request {
            ApiRequest::Lock(lock) => (&lock.name, lock.lease, Bytes::new()),
            ApiRequest::Campaign(campaign) => {
                (&campaign.name, campaign.lease, campaign.value.clone())
            }
            ApiRequest::Leader(request) => return leaders(check, &request.name, None),
            ApiRequest::Observe(request) => return call.observer.expected(check, &request.name),
            _ => return Vec::new(),
        };
        let leases = match lease {
            0 => call.entries.iter().filter_map(granted).collect(),
            lease => vec![lease],
        };
        let mut expected = interruptions(check, name, leases.last().copied().unwrap_or(0));
        let revision = check.header.0.revision as Revision;
        let is_own = |kv: &&KeyValue| {
            let key = KeyRange::single(kv.key.clone());
            let mut versions =
                check
                    .window
                    .reference
                    .changes_between(&key, kv.create_revision, revision);
            leases.contains(&kv.lease)
                && kv.key == [&name[..], format!("/{:x}", kv.lease).as_bytes()].concat()
                && versions
                    .any(|(_, _, version)| version.is_some_and(|version| version.value == value))
        };
        let is_fresh = revision
            >= check
                .window
                .reference
                .at(check.window.start.fresh)
                .revision();
        let Some(own) = head(check.window.reference, name, revision)
            .filter(is_own)
            .filter(|_| is_fresh)
        else {
            expected.push(Err(ExpectedError::new(
                Code::Ok,
                "none yet: the key is not at the head of the queue with its value",
            )));
            return expected;
        };
        self.held.insert(own.create_revision);
        let (header, key) = (check.header.at(revision), own.key.clone());
        expected.push(Ok(match call.facts.request {
            ApiRequest::Lock(_) => ApiResponse::Lock(lock::LockResponse { header, key }),
            _ => {
                let leader = election::LeaderKey {
                    name: name.clone(),
                    key,
                    rev: own.create_revision as i64,
                    lease: own.lease,
                };
                ApiResponse::Campaign(election::CampaignResponse {
                    header,
                    leader: Some(leader),
                })
            }
        }));
        expected
    }
}

/// Returns the lease that an entry has granted.
fn granted(entry: &CausedEntry) -> Option<i64> {
    match entry.request {
        Request::LeaseGrant { id, .. } if entry.has_effect => Some(id),
        _ => None,
    }
}

/// Returns the errors that may end the wait of a caller with this lease, beside the refusals of its entries.
fn interruptions(check: &ReadCheck<'_>, name: &Bytes, lease: i64) -> Vec<RightAnswer> {
    if check.response.is_some() {
        return Vec::new();
    }
    let (window, key) = (
        check.window,
        Bytes::from([&name[..], format!("/{lease:x}").as_bytes()].concat()),
    );
    let mut errors = read_errors(check, name);
    let put = Txn::of(Op::PutLeased {
        key: key.clone(),
        value: None,
        lease: Some(lease),
        want_previous: false,
    });
    let renewals = window
        .cases(window.start.caught_up)
        .map(|(moment, caller)| moment.authorise(caller, &put));
    errors.extend(
        renewals
            .filter_map(Result::err)
            .map(|error| Err(error.into())),
    );
    let from = window.reference.at(window.start.fresh).revision();
    let key = KeyRange::single(key);
    if window
        .reference
        .changes_between(&key, from, Revision::MAX)
        .any(|(_, _, kv)| kv.is_none())
    {
        errors.push(Err(ExpectedError::new(
            Code::InvalidArgument,
            "the lease has ended",
        )));
    }
    // A renewal by the server may come too late.
    if window
        .reference
        .now()
        .leases()
        .get(&lease)
        .is_none_or(|lease| lease.ttl_s <= 8)
    {
        errors.push(Err(ExpectedError::new(
            Code::NotFound,
            "requested lease not found",
        )));
    }
    errors
}

/// Returns the errors of the reads of a queue.
fn read_errors(check: &ReadCheck<'_>, name: &Bytes) -> Vec<RightAnswer> {
    let cases = check.window.cases(check.window.start.caught_up);
    let denials = cases.filter_map(|(moment, caller)| {
        moment
            .users()
            .check(caller, Access::Read, &queue(name))
            .err()
    });
    denials.map(ExpectedError::from).map(Err).collect()
}

/// Returns the leaders of an election, except for the one whose key was last changed at `told`.
fn leaders(check: &ReadCheck<'_>, name: &Bytes, told: Option<Revision>) -> Vec<RightAnswer> {
    let mut expected = read_errors(check, name);
    let window = check.window;
    let first = window.reference.at(window.start.fresh).revision();
    let shown = natural(check.header.0.revision);
    expected.extend(
        check.each_at_header(check.window.start.fresh, |moment, caller| {
            moment.users().check(caller, Access::Read, &queue(name))?;
            // With shards an entry has several revisions, and a read may see any of them.
            let is_shown = (first..=moment.revision()).contains(&shown);
            let revision = if is_shown && moment.shards().is_some() {
                shown
            } else {
                moment.revision()
            };
            let leader =
                head(moment.store, name, revision).filter(|kv| Some(kv.mod_revision) != told);
            let leader =
                leader.ok_or_else(|| ExpectedError::new(Code::Unknown, "election: no leader"))?;
            let response = election::LeaderResponse {
                header: check.header.at(revision),
                kv: Some(key_value(leader)),
            };
            Ok(match check.window.facts.request {
                ApiRequest::Leader(_) => ApiResponse::Leader(response),
                _ => ApiResponse::Observe(response),
            })
        }),
    );
    expected
}

impl ObserverState {
    fn expected(&mut self, check: &ReadCheck<'_>, name: &Bytes) -> Vec<RightAnswer> {
        let expected = leaders(check, name, self.told);
        if let Some(ApiResponse::Observe(response)) = check.response {
            self.told = response.kv.as_ref().map(|kv| kv.mod_revision as Revision);
        }
        expected
    }

    /// Describes the leader that the observer has to be told: one that has stayed the same since a revision.
    pub fn owed(
        &self,
        reference: &ReferenceStore,
        name: &Bytes,
        revision: Revision,
    ) -> Option<String> {
        let leader = head(reference, name, revision)?;
        let is_owed = head(reference, name, reference.latest()) == Some(leader)
            && self.told != Some(leader.mod_revision);
        is_owed.then(|| format!("the leader \"{}\"", leader.key.escape_ascii()))
    }
}

/// Checks that nothing is left of what a call has created with these entries, unless another call has taken it over.
pub(super) fn check_left(reference: &ReferenceStore, entries: &[CausedEntry]) -> OracleResult {
    for entry in entries.iter().filter(|entry| entry.has_effect) {
        let revision = entry.before + 1;
        let changes = reference
            .change(revision)
            .filter(|_| matches!(entry.request, Request::Txn(_)));
        let created = changes
            .into_iter()
            .flat_map(|txn| &txn.changes)
            .filter_map(|(_, kv)| kv.as_ref());
        let mut left = created
            .filter(|kv| kv.version == 1 && reference.get(&kv.key, reference.latest()) == Some(kv));
        let what = match (left.next(), granted(entry)) {
            (Some(kv), _) => format!("its key \"{}\"", kv.key.escape_ascii()),
            (_, Some(id)) if reference.now().leases().contains_key(&id) => {
                format!("its lease {id}")
            }
            _ => continue,
        };
        return Err(Violation::new(
            "LOCK",
            format!("its caller has given up, but {what} remains"),
        ));
    }
    Ok(())
}
