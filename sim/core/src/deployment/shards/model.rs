//! One unsharded store, made of maps, for the requests that the clients draw.

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus::{
    machine::{ChangeEvent, KeyRange, KeyValue, Op, OpResult, Page, Query, Reply, Target, Txn},
    types::Revision,
};

/// The keys that exist.
type ModelKeys = BTreeMap<Bytes, KeyValue>;

/// All states of the store.
#[derive(Clone, Default)]
pub(super) struct ModelStore {
    /// The keys after each revision that has changed some.
    states: BTreeMap<Revision, ModelKeys>,
    events: Vec<ChangeEvent>,
}

/// A request that is being executed at a revision.
pub(super) struct ModelRun<'a> {
    store: &'a ModelStore,
    revision: Revision,
    before: ModelKeys,
    keys: ModelKeys,
    /// The changes so far.
    pub events: Vec<ChangeEvent>,
}

impl ModelStore {
    /// Returns the keys at a revision.
    pub fn at(&self, revision: Revision) -> ModelKeys {
        let state = self.states.range(..=revision).next_back();
        state.map(|(_, keys)| keys.clone()).unwrap_or_default()
    }

    /// Begins a request at a revision, on the latest state.
    pub fn run(&self, revision: Revision) -> ModelRun<'_> {
        let keys = self.at(revision);
        ModelRun {
            store: self,
            revision,
            before: keys.clone(),
            keys,
            events: Vec::new(),
        }
    }

    /// Applies the changes of one revision.
    pub fn commit(&mut self, revision: Revision, events: Vec<ChangeEvent>) {
        let mut keys = self.at(revision);
        for event in &events {
            match &event.kv {
                Some(kv) => keys.insert(event.key.clone(), kv.clone()),
                None => keys.remove(&event.key),
            };
        }
        self.states.insert(revision, keys);
        self.events.extend(events);
    }

    /// Takes the last revision back.
    pub fn undo(&mut self, revision: Revision) {
        self.states.remove(&revision);
        let earlier = self.events.partition_point(|it| it.revision < revision);
        self.events.truncate(earlier);
    }

    /// Returns the events of a range within these revisions.
    pub fn events(&self, keys: &KeyRange, from: Revision, through: Revision) -> Vec<ChangeEvent> {
        let is_wanted =
            |it: &&ChangeEvent| keys.contains(&it.key) && (from..=through).contains(&it.revision);
        self.events.iter().filter(is_wanted).cloned().collect()
    }
}

/// Returns the answer to a query of these keys.
pub(super) fn page(keys: &ModelKeys, query: &Query) -> Page {
    let all = keys.values().filter(|kv| query.keys.contains(&kv.key));
    let count = all.clone().count() as u64;
    let taken = match query.limit {
        _ if query.count_only => 0,
        0 => count,
        limit => limit.min(count),
    };
    Page {
        kvs: all.take(taken as usize).cloned().collect(),
        more: !query.count_only && taken < count,
        count,
    }
}

impl ModelRun<'_> {
    /// Executes a transaction.
    pub fn txn(&mut self, txn: &Txn) -> Reply {
        let succeeded = txn.compares.iter().all(|compare| {
            let modified = self
                .before
                .get(&compare.key)
                .map_or(0, |kv| kv.mod_revision);
            matches!(compare.target, Target::ModRevision(bound) if modified < bound)
        });
        let ops = if succeeded {
            &txn.success
        } else {
            &txn.failure
        };
        Reply {
            revision: self.revision,
            succeeded,
            results: ops.iter().map(|op| self.op(op)).collect(),
        }
    }

    /// Deletes the keys for which a condition holds. Returns their number.
    pub fn delete(&mut self, is_deleted: impl Fn(&KeyValue) -> bool) -> u64 {
        let deleted: Vec<_> = self
            .keys
            .values()
            .filter(|kv| is_deleted(kv))
            .cloned()
            .collect();
        for KeyValue { key, .. } in &deleted {
            self.keys.remove(key);
            self.record(key, None);
        }
        deleted.len() as u64
    }

    fn op(&mut self, op: &Op) -> OpResult {
        match op {
            Op::PutLeased {
                key,
                value,
                lease,
                want_previous,
            } => {
                let previous = self.keys.get(key).cloned();
                let kv = KeyValue {
                    key: key.clone(),
                    create_revision: (previous.as_ref())
                        .map_or(self.revision, |kv| kv.create_revision),
                    mod_revision: self.revision,
                    version: previous.as_ref().map_or(1, |kv| kv.version + 1),
                    lease: lease.unwrap_or_default(),
                    value: value.clone().unwrap_or_default(),
                };
                self.keys.insert(key.clone(), kv.clone());
                self.record(key, Some(kv));
                OpResult::Put(previous.filter(|_| *want_previous))
            }
            Op::Delete { keys, .. } => OpResult::Delete {
                deleted: self.delete(|kv| keys.contains(&kv.key)),
                previous: Vec::new(),
            },
            Op::Range(query) if query.revision == 0 => OpResult::Range(page(&self.keys, query)),
            Op::Range(query) => OpResult::Range(page(&self.store.at(query.revision), query)),
            Op::Txn(txn) => {
                let Reply {
                    succeeded, results, ..
                } = self.txn(txn);
                OpResult::Txn { succeeded, results }
            }
            Op::Put { .. } | Op::Select(..) => unreachable!("no client draws it"),
        }
    }

    fn record(&mut self, key: &Bytes, kv: Option<KeyValue>) {
        let (revision, key) = (self.revision, key.clone());
        self.events.push(ChangeEvent { revision, key, kv });
    }
}
