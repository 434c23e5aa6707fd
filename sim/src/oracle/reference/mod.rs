//! The reference store: a simple model of the store, made of maps.
//!
//! It applies each entry once, when the first replica does, and keeps every version and every state forever. SMS checks
//! that all replicas apply the same entries. The other oracles compare responses and stores with this model.
//!
//! * [`entries`]: the execution of an entry of the system group, with the writes of the data shards at its revisions.
//! * [`moment`]: the state after one entry, and the result that a request has there.
//! * `txn`, `users`, `sessions`: the rules of transactions, of users, and of repeated requests.
//! * `state_kinds`: the features that a state uses.

mod entries;
mod moment;
mod sessions;
mod state_kinds;
#[cfg(test)]
pub(super) mod tests;
mod txn;
mod users;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use sisyphus::{
    machine::{KeyRange, KeyValue, Page, Query, Refusal, Reply, Txn},
    types::{Index, LogPosition, RequestId, Revision},
};
use sisyphus_sim_core::api::has_unique_values;

pub use self::{
    entries::{ExecutedCommand, OrderedEntry},
    moment::StoreMoment,
    txn::{Changes, end_early, is_written_twice},
    users::{ReferenceUser, ReferenceUsers},
};
use self::{moment::StateAfter, sessions::ReferenceSessions, state_kinds::StateKindIndex};

/// The revision of an empty store.
const FIRST: Revision = 1;

/// The complete history of a cluster.
#[derive(Clone, Debug)]
pub struct ReferenceStore {
    /// Everything that has happened, from which an earlier store is made.
    steps: Vec<ReferenceStep>,
    /// The index of the first state: 0, or the base of the log of a restored cluster.
    base: Index,
    /// The state at the base, and after each later entry.
    states: Vec<StateAfter>,
    /// True while a restored cluster has not chosen its revision.
    is_sealed: bool,
    keys: BTreeMap<Bytes, Vec<ReferenceVersion>>,
    /// The transactions with an effect, by the revision that they created.
    changes: BTreeMap<Revision, AppliedTxn>,
    /// The first result of each request with an identity; `None` if it was rejected.
    requests: BTreeMap<RequestId, Option<Reply>>,
    /// The last command and the state before it; `None` if it was not executed, because its identity was used before or its
    /// session has ended.
    last: Option<(ExecutedCommand, StateAfter)>,
    /// The clients whose requests are recognised.
    sessions: ReferenceSessions,
    /// The revision of the first write of each value.
    values: BTreeMap<Bytes, Revision>,
    /// The places of the kinds of state that only a scan would find.
    kinds: StateKindIndex,
}

/// An event in the life of a store.
#[derive(Clone, Debug)]
enum ReferenceStep {
    Entry(OrderedEntry),
    Restore(Index, Option<u64>),
    Import,
    End(Revision),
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
    /// The transaction; an empty one for the end of a lease.
    pub txn: Txn,
    /// The identity of the request, if it has one.
    pub request: Option<RequestId>,
    /// The result.
    pub reply: Reply,
    /// The changes, in the order of the operations.
    pub changes: Changes,
}

impl AppliedTxn {
    /// Returns whether transaction, identity and result are equal to these.
    pub fn is(&self, txn: &Txn, request: Option<RequestId>, reply: &Reply) -> bool {
        self.txn == *txn && self.request == request && self.reply == *reply
    }
}

impl Default for ReferenceStore {
    fn default() -> Self {
        let empty = StateAfter {
            revision: FIRST,
            compacted: FIRST,
            settings: Arc::default(),
        };
        ReferenceStore {
            steps: Vec::new(),
            base: 0,
            states: vec![empty],
            is_sealed: false,
            keys: BTreeMap::new(),
            changes: BTreeMap::new(),
            requests: BTreeMap::new(),
            last: None,
            sessions: ReferenceSessions::default(),
            values: BTreeMap::new(),
            kinds: StateKindIndex::default(),
        }
    }
}

impl ReferenceStore {
    /// Adds the versions of a transaction. Errors: a client whose values identify its writes has written one before.
    fn write(&mut self, change: AppliedTxn) -> Result<(), String> {
        let (revision, mut twice) = (change.reply.revision, Ok(()));
        for (key, kv) in change.changes.clone() {
            if let Some(kv) = kv.as_ref().filter(|_| has_unique_values(&key)) {
                let first = *self.values.entry(kv.value.clone()).or_insert(revision);
                if first != revision {
                    let value = kv.value.escape_ascii();
                    twice = Err(format!(
                        "\"{value}\" is written at {first} and again at {revision}"
                    ));
                }
            }
            self.keys
                .entry(key)
                .or_default()
                .push(ReferenceVersion { revision, kv });
        }
        self.kinds.record(&change);
        self.changes.insert(revision, change);
        twice
    }

    /// Returns the store as it was after the entry at `index`.
    pub fn until(&self, index: Index) -> ReferenceStore {
        let mut store = ReferenceStore::default();
        let is_restore = |step: &ReferenceStep| matches!(step, ReferenceStep::Restore(..));
        // The entries of earlier clusters have indices of their own.
        let inherited = self.steps.iter().rposition(is_restore).unwrap_or(0);
        for (number, step) in self.steps.iter().enumerate() {
            match step {
                ReferenceStep::Entry(it) if it.at.index > index && number >= inherited => break,
                // Its errors were reported the first time.
                ReferenceStep::Entry(entry) => drop(store.apply_entry(entry.clone(), |_, _| ())),
                ReferenceStep::Restore(base, ahead) => store = store.restored(*base, *ahead),
                ReferenceStep::Import => store = store.imported(),
                ReferenceStep::End(revision) => store.end_at(*revision),
            }
        }
        store
    }

    /// Returns true if the store has applied this entry, in a cluster without shards.
    pub fn has_applied(&self, at: LogPosition) -> bool {
        let own = self.steps.iter().rev().map_while(|step| match step {
            ReferenceStep::Entry(entry) => Some(entry),
            _ => None,
        });
        own.filter(|entry| entry.sharded.is_none())
            .any(|entry| entry.at == at)
    }

    /// Drops the changes of the last entry that follow a revision.
    pub fn end_at(&mut self, revision: Revision) {
        for versions in self.keys.values_mut() {
            versions.retain(|version| version.revision <= revision);
        }
        self.changes.split_off(&(revision + 1));
        self.kinds.end_at(revision);
        self.state_mut().revision = revision;
        self.steps.push(ReferenceStep::End(revision));
    }

    fn state_mut(&mut self) -> &mut StateAfter {
        self.states.last_mut().expect("there is a first state")
    }

    /// Returns the store without what etcd's format lacks: sessions, and the ages of logins and leases.
    pub fn imported(mut self) -> ReferenceStore {
        Arc::make_mut(&mut self.state_mut().settings).forget_ages();
        (self.sessions, self.requests) = Default::default();
        self.steps.push(ReferenceStep::Import);
        self
    }

    /// Returns the store of a cluster that was restored from this one, and whose log begins after `base`. It continues
    /// `revisions_ahead` later; with `None` at the revision that its first leader chooses.
    pub fn restored(mut self, base: Index, revisions_ahead: Option<u64>) -> ReferenceStore {
        let mut state = self.now().state.clone();
        state.skip_to(state.revision + revisions_ahead.unwrap_or(0));
        Arc::make_mut(&mut state.settings).forget_cluster();
        self.steps
            .push(ReferenceStep::Restore(base, revisions_ahead));
        (self.base, self.states, self.is_sealed) = (base, vec![state], revisions_ahead.is_none());
        self
    }

    /// Returns the index of the last entry.
    pub fn applied(&self) -> Index {
        self.base + self.states.len() as Index - 1
    }

    /// Returns the state in which the last command was executed; `None` if its identity has kept it from that.
    pub fn before_last(&self) -> Option<StoreMoment<'_>> {
        let (command, state) = self.last.as_ref()?;
        Some(self.before(command, state))
    }

    /// Returns the latest state.
    pub fn now(&self) -> StoreMoment<'_> {
        self.at(self.applied())
    }

    /// Returns the state after the entry at `index`; the first or the last state if there is no such entry.
    pub fn at(&self, index: Index) -> StoreMoment<'_> {
        let index = index.clamp(self.base, self.applied());
        let state = &self.states[(index - self.base) as usize];
        StoreMoment {
            store: self,
            index,
            revision: state.revision,
            state,
            next: None,
        }
    }

    /// Returns the state after the entry at `index`, and after each later one that changed it.
    pub fn since(&self, index: Index) -> impl Iterator<Item = StoreMoment<'_>> + Clone {
        let first = self.at(index);
        let later = (first.index + 1..=self.applied()).map(|index| self.at(index));
        let changed = later.filter(|moment| !moment.state.is_same(self.at(moment.index - 1).state));
        std::iter::once(first).chain(changed)
    }

    /// Returns the latest revision.
    pub fn latest(&self) -> Revision {
        self.now().revision()
    }

    /// Returns the revision after the entry at `index`, or `None` if that was not applied.
    pub fn revision_after(&self, index: Index) -> Option<Revision> {
        let is_known = (self.base..=self.applied()).contains(&index);
        is_known.then(|| self.at(index).revision())
    }

    /// Returns the last entry after which the store was at `revision` or before.
    pub fn last_index_at(&self, revision: Revision) -> Index {
        let count = self
            .states
            .partition_point(|state| state.revision <= revision);
        (self.base + count as Index).saturating_sub(1)
    }

    /// Returns `key` at revision `at`.
    pub fn get(&self, key: &Bytes, at: Revision) -> Option<&KeyValue> {
        let versions = self.keys.get(key)?;
        let count = versions.partition_point(|version| version.revision <= at);
        versions.get(count.checked_sub(1)?)?.kv.as_ref()
    }

    /// Returns the keys of a range at revision `at`, ascending.
    pub fn range<'a>(
        &'a self,
        keys: &KeyRange,
        at: Revision,
    ) -> impl Iterator<Item = &'a KeyValue> + use<'a> {
        let (known, keys) = (self.keys.range(keys.start.clone()..), keys.clone());
        let inside = known.take_while(move |(key, _)| txn::is_inside(key, &keys));
        inside.filter_map(move |(key, _)| self.get(key, at))
    }

    /// Returns the result of a query at revision `at`.
    pub fn page(&self, query: &Query, at: Revision) -> Page {
        txn::page_of(query, None, self.range(&query.keys, at).cloned().collect())
    }

    /// Returns the changes of a range from revision `from` to `through`, in their order.
    pub fn changes_between<'a>(
        &'a self,
        keys: &'a KeyRange,
        from: Revision,
        through: Revision,
    ) -> impl Iterator<Item = (Revision, &'a Bytes, Option<&'a KeyValue>)> {
        let later = self
            .changes
            .range(from..)
            .take_while(move |(revision, _)| **revision <= through);
        let changes = later.flat_map(|(revision, txn)| {
            txn.changes
                .iter()
                .map(|(key, kv)| (*revision, key, kv.as_ref()))
        });
        changes.filter(|(_, key, _)| txn::is_inside(key, keys))
    }

    /// Returns the changes and the reply of `txn`, if the store has revision `at` after it and it changes nothing.
    pub fn evaluate(&self, txn: &Txn, at: Revision) -> Result<(Changes, Reply), Refusal> {
        let moment = self.at(self.last_index_at(at));
        // With shards an entry has several revisions. A write has one of its own, and a read may see any of them.
        let is_own = moment.shards().is_some() && txn.writes();
        let revision = match moment.shards() {
            Some(_) if is_own => at - 1,
            Some(_) => at.min(self.latest()),
            None => moment.revision(),
        };
        let moment = StoreMoment { revision, ..moment };
        let (changes, mut reply) = moment.evaluate(txn, u64::MAX)?;
        reply.revision = if is_own { at } else { reply.revision };
        Ok((changes, reply))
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
