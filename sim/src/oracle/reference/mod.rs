//! The reference store: a simple model of the store, made of maps.
//!
//! It applies each entry once, when the first replica does, and keeps every version forever. SMS checks that
//! all replicas apply the same entries. XO, SNAP and AUD compare replies and stores with this model.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use sisyphus::{
    machine::{Command, KeyRange, KeyValue, Op, Page, Query, RangeEnd, Reply, Request, Txn},
    types::{Index, LogPosition, RequestId, Revision},
};
use sisyphus_sim_core::trace::request_name;

use self::{sessions::ReferenceSessions, users::ReferenceUsers};

mod sessions;
mod txn;
mod users;

/// The revision of an empty store.
const FIRST: Revision = 1;

/// The complete history of one shard.
#[derive(Clone, Debug, Default)]
pub struct ReferenceStore {
    /// The revision after each entry, starting with entry 1.
    revisions: Vec<Revision>,
    keys: BTreeMap<Bytes, Vec<ReferenceVersion>>,
    /// The transactions with an effect, by the revision that they created.
    changes: BTreeMap<Revision, AppliedTxn>,
    /// The first result of each request with an identity; `None` if it was rejected.
    requests: BTreeMap<RequestId, Option<Reply>>,
    /// The clients whose requests are recognised.
    sessions: ReferenceSessions,
    /// The revision of the first write of each value.
    values: BTreeMap<Bytes, Revision>,
    /// The leases that exist.
    leases: BTreeSet<i64>,
    /// The users after each entry that changed them.
    users: BTreeMap<Index, ReferenceUsers>,
}

/// One version of a key.
#[derive(Clone, Debug)]
struct ReferenceVersion {
    revision: Revision,
    /// The key with its metadata; `None` if it was deleted.
    kv: Option<KeyValue>,
}

/// A transaction with an effect.
#[derive(Clone, Debug)]
pub struct AppliedTxn {
    /// The transaction.
    pub txn: Txn,
    /// The identity of the request, if it has one.
    pub request: Option<RequestId>,
    /// The result.
    pub reply: Reply,
}

impl AppliedTxn {
    /// Returns whether transaction, identity and result are equal to these.
    pub fn is(&self, txn: &Txn, request: Option<RequestId>, reply: &Reply) -> bool {
        self.txn == *txn && self.request == request && self.reply == *reply
    }
}

impl ReferenceStore {
    /// Applies an entry that a replica has applied. Errors: a skipped entry, or a value that is written twice.
    pub fn apply(&mut self, at: LogPosition, data: &Bytes) -> Result<(), String> {
        let next = self.revisions.len() as Index + 1;
        if at.index < next {
            return Ok(());
        }
        if at.index > next {
            return Err(format!(
                "{at} is applied, but {next} was not applied by any node"
            ));
        }
        let done = match Command::decode(data.clone()) {
            Ok(command) => self.command(at.index, command),
            Err(_) => Ok(()),
        };
        self.revisions.push(self.latest());
        done
    }

    fn command(&mut self, index: Index, command: Command) -> Result<(), String> {
        let Command {
            id: request,
            session_start,
            caller,
            request: operation,
        } = command;
        let txn = match operation {
            Request::Txn(txn) => txn,
            Request::LeaseGrant { id, .. } => {
                self.leases.insert(id);
                return Ok(());
            }
            Request::LeaseRevoke(id) => {
                self.revoke(id);
                return Ok(());
            }
            Request::Auth(change) => {
                let mut users = self.users().cloned().unwrap_or_default();
                if users.may_administer(&caller) {
                    users.apply(&change);
                }
                self.users.insert(index, users);
                return Ok(());
            }
            _ => return Ok(()),
        };
        if let Some(request) = request {
            if !self.sessions.is_first(request, session_start, index) {
                self.requests.entry(request).or_insert(None);
                return Ok(());
            }
            // The rules of sessions rely on their starts, which clients and servers have to pass on correctly.
            if let Some(Some(_)) = self.requests.get(&request) {
                let name = request_name(request);
                return Err(format!("request {name} is applied again by entry {index}"));
            }
        }
        if (self.users()).is_some_and(|users| !users.may_execute(&caller, &txn)) {
            self.requests.extend(request.map(|request| (request, None)));
            return Ok(());
        }
        if self.attaches_to_nothing(&txn) {
            self.requests.extend(request.map(|request| (request, None)));
            return Ok(());
        }
        let (changes, reply) = self.evaluate(&txn, self.latest())?;
        if let Some(request) = request {
            self.requests.insert(request, Some(reply.clone()));
        }
        if changes.is_empty() {
            return Ok(());
        }
        let revision = reply.revision;
        let change = AppliedTxn {
            txn,
            request,
            reply,
        };
        self.changes.insert(revision, change);
        let mut twice = Ok(());
        for (key, kv) in changes {
            if let Some(kv) = &kv {
                let first = *self.values.entry(kv.value.clone()).or_insert(revision);
                if first != revision {
                    let value = kv.value.escape_ascii();
                    twice = Err(format!(
                        "\"{value}\" is written at {first} and again at {revision}"
                    ));
                }
            }
            let versions = self.keys.entry(key).or_default();
            versions.push(ReferenceVersion { revision, kv });
        }
        twice
    }

    /// Returns true if a transaction is refused because its lease does not exist.
    fn attaches_to_nothing(&self, txn: &Txn) -> bool {
        txn.success.iter().any(
            |op| matches!(op, Op::PutLeased { lease: Some(id), .. } if !self.leases.contains(id)),
        )
    }

    /// Ends a lease: deletes its keys at one revision.
    fn revoke(&mut self, id: i64) {
        let latest = self.latest();
        let keys = self.keys.keys().cloned();
        let attached = |key: &Bytes| self.get(key, latest).is_some_and(|kv| kv.lease == id);
        let keys: Vec<Bytes> = keys.filter(attached).collect();
        if !self.leases.remove(&id) || keys.is_empty() {
            return;
        }
        let revision = latest + 1;
        let change = AppliedTxn {
            txn: Txn::default(),
            request: None,
            reply: Reply {
                revision,
                succeeded: true,
                results: Vec::new(),
            },
        };
        self.changes.insert(revision, change);
        for key in keys {
            let kv = None;
            let versions = self.keys.entry(key).or_default();
            versions.push(ReferenceVersion { revision, kv });
        }
    }

    /// Returns the latest revision.
    pub fn latest(&self) -> Revision {
        self.changes.keys().next_back().copied().unwrap_or(FIRST)
    }

    /// Returns the revision after the entry at `index`, or `None` if that was not applied.
    pub fn revision_after(&self, index: Index) -> Option<Revision> {
        match index {
            0 => Some(FIRST),
            _ => self.revisions.get(index as usize - 1).copied(),
        }
    }

    /// Returns the last entry after which the store was at `revision` or before.
    pub fn last_index_at(&self, revision: Revision) -> Index {
        self.revisions.partition_point(|after| *after <= revision) as Index
    }

    /// Returns `key` at revision `at`.
    pub fn get(&self, key: &Bytes, at: Revision) -> Option<&KeyValue> {
        let versions = self.keys.get(key)?;
        let count = versions.partition_point(|version| version.revision <= at);
        versions.get(count.checked_sub(1)?)?.kv.as_ref()
    }

    /// Returns the result of a query at revision `at`.
    pub fn page(&self, query: &Query, at: Revision) -> Page {
        let keys = self.keys.range(query.keys.start.clone()..);
        let inside = keys.take_while(|(key, _)| is_inside(key, &query.keys));
        let found = inside.filter_map(|(key, _)| self.get(key, at));
        page_of(query, found)
    }

    /// Returns the keys that changed from revision `from` to `through`, as they were after each change.
    pub fn changes_between(
        &self,
        from: Revision,
        through: Revision,
    ) -> impl Iterator<Item = ((Revision, &Bytes), Option<&KeyValue>)> {
        self.keys.iter().flat_map(move |(key, versions)| {
            let first = versions.partition_point(|version| version.revision < from);
            let rest = versions[first..].iter();
            let changes = rest.take_while(move |version| version.revision <= through);
            changes.map(move |version| ((version.revision, key), version.kv.as_ref()))
        })
    }

    fn users(&self) -> Option<&ReferenceUsers> {
        self.users.values().next_back()
    }

    /// Returns the users after the entry at `index`, and after each later one that changed them.
    pub fn users_since(&self, index: Index) -> impl Iterator<Item = ReferenceUsers> {
        let first = self.users.range(..=index).next_back();
        let first = first.map_or_else(ReferenceUsers::default, |(_, users)| users.clone());
        let later = self.users.range(index + 1..);
        std::iter::once(first).chain(later.map(|(_, users)| users.clone()))
    }

    /// Returns the transaction that created a revision.
    pub fn change(&self, revision: Revision) -> Option<&AppliedTxn> {
        self.changes.get(&revision)
    }

    /// Returns the result of a request with an identity: `None` if it was never applied, `Some(None)` if it was
    /// rejected.
    pub fn request(&self, request: RequestId) -> Option<Option<&Reply>> {
        self.requests.get(&request).map(Option::as_ref)
    }

    /// Returns the latest start of a session in any command of `client`; 0 if it has none.
    pub fn session_start(&self, client: u64) -> Index {
        self.sessions.start(client)
    }

    /// Returns the revision of the first write of a value.
    pub fn written(&self, value: &Bytes) -> Option<Revision> {
        self.values.get(value).copied()
    }
}

fn page_of<'a>(query: &Query, found: impl Iterator<Item = &'a KeyValue>) -> Page {
    let limit = match query.limit {
        0 => u64::MAX,
        limit => limit,
    };
    let mut page = Page::default();
    for kv in found {
        page.count += 1;
        if query.count_only {
            continue;
        }
        if page.count > limit {
            page.more = true;
            continue;
        }
        let mut kv = kv.clone();
        if query.keys_only {
            kv.value = Bytes::new();
        }
        page.kvs.push(kv);
    }
    page
}

fn is_inside(key: &Bytes, keys: &KeyRange) -> bool {
    match &keys.end {
        RangeEnd::Single => *key == keys.start,
        RangeEnd::Before(end) => *key < *end && *key >= keys.start,
        RangeEnd::Unbounded => *key >= keys.start,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use sisyphus::machine::{Compare, OpResult, Relation, Target};

    use super::*;

    pub fn put(key: &'static str, value: &'static str) -> Txn {
        let (key, value) = (Bytes::from(key), Bytes::from(value));
        let want_previous = false;
        Txn {
            success: vec![Op::Put {
                key,
                value,
                want_previous,
            }],
            ..Txn::default()
        }
    }

    pub fn all() -> Query {
        Query::of(KeyRange {
            start: Bytes::from("a"),
            end: RangeEnd::Unbounded,
        })
    }

    /// A reference store with these commands applied.
    pub fn truth(commands: &[(Option<RequestId>, Txn)]) -> ReferenceStore {
        let mut truth = ReferenceStore::default();
        for (index, (request, txn)) in (1..).zip(commands) {
            let command = Command {
                id: *request,
                ..Command::anonymous(Request::Txn(txn.clone()))
            };
            let at = LogPosition { term: 1, index };
            truth.apply(at, &command.encode()).unwrap();
        }
        truth
    }

    pub fn request(sequence: u64) -> Option<RequestId> {
        let client = 9;
        Some(RequestId { client, sequence })
    }

    #[test]
    fn a_repeated_request_is_applied_once_and_a_skipped_entry_is_an_error() {
        let once = (request(1), put("k", "a"));
        let mut truth = truth(&[once.clone(), once, (None, put("k", "b"))]);
        assert_eq!(truth.latest(), 3);
        assert_eq!(truth.revision_after(2), Some(2));
        assert_eq!(truth.last_index_at(2), 2);
        let kv = truth.get(&Bytes::from("k"), 3).unwrap();
        assert_eq!((kv.version, kv.create_revision), (2, 2));
        let at = LogPosition { term: 1, index: 9 };
        assert!(truth.apply(at, &Bytes::new()).is_err());
    }

    #[test]
    fn a_value_that_is_written_twice_is_an_error() {
        let mut truth = truth(&[(None, put("k", "a"))]);
        let command = Command::anonymous(Request::Txn(put("k", "a")));
        let at = LogPosition { term: 1, index: 2 };
        let seen = truth.apply(at, &command.encode()).unwrap_err();
        assert!(seen.contains("again at 3"), "{seen}");
    }

    #[test]
    fn conditions_choose_the_branch_and_reads_see_earlier_writes() {
        let mut txn = put("k", "b");
        let unchanged = Target::ModRevision(2);
        txn.compares
            .push(Compare::of("k".into(), Relation::Equal, unchanged));
        txn.success.push(Op::Range(all()));
        txn.failure.push(Op::Range(all()));
        let truth = truth(&[(None, put("k", "a"))]);
        let (changes, reply) = truth.evaluate(&txn, 2).unwrap();
        assert_eq!(
            (changes.len(), reply.succeeded, reply.revision),
            (1, true, 3)
        );
        let OpResult::Range(page) = &reply.results[1] else {
            panic!("a range answers with a page");
        };
        assert_eq!(page.kvs[0].value, "b");
        let (changes, reply) = truth.evaluate(&txn, 1).unwrap();
        assert_eq!(
            (changes.len(), reply.succeeded, reply.revision),
            (0, false, 1)
        );
    }
}
