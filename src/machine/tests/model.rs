//! The dumb twin: the whole store copied at every revision, sessions in a list.

use std::collections::BTreeMap;

use super::*;

type Store = BTreeMap<Bytes, KeyValue>;

pub(super) struct Model {
    bounds: Bounds,
    /// The store at revision 1, 2, …
    history: Vec<Store>,
    /// The oldest readable revision.
    pub compacted: Revision,
    /// The one used longest ago comes first.
    sessions: Vec<ModelSession>,
    /// The last use of any evicted session.
    evicted: Index,
}

#[derive(Clone)]
struct ModelSession {
    request: RequestId,
    outcome: Outcome,
    used: Index,
}

impl Model {
    pub fn new() -> Self {
        Model {
            bounds: Bounds::test_min(),
            history: vec![Store::new()],
            compacted: 1,
            sessions: Vec::new(),
            evicted: 0,
        }
    }

    pub fn revision(&self) -> Revision {
        self.history.len() as u64
    }

    /// Applies the command of the entry at `index`.
    pub fn apply(&mut self, index: Index, command: &Command) -> Outcome {
        let Some(request) = command.id else {
            return self.request(&command.request);
        };
        let known = self
            .sessions
            .iter()
            .position(|session| session.request.client == request.client);
        let Some(known) = known else {
            if command.session_start < self.evicted || command.session_start >= index {
                return Err(Refusal::SessionExpired(request));
            }
            let outcome = self.request(&command.request);
            return self.remember(index, request, outcome);
        };
        let mut session = self.sessions.remove(known);
        if request.sequence > session.request.sequence {
            let outcome = self.request(&command.request);
            return self.remember(index, request, outcome);
        }
        session.used = index;
        self.sessions.push(session.clone());
        if request.sequence == session.request.sequence {
            session.outcome
        } else {
            Err(Refusal::StaleRequest(request))
        }
    }

    fn request(&mut self, request: &Request) -> Outcome {
        match request {
            Request::Txn(txn) => self.txn(txn),
            Request::Compact(asked) => {
                let (asked, compacted, latest) = (*asked, self.compacted, self.revision());
                if asked <= compacted || asked > latest {
                    return Err(Refusal::BadRevision {
                        asked,
                        compacted,
                        latest,
                    });
                }
                self.compacted = asked;
                self.txn(&Txn::default())
            }
            other => panic!("no step proposes {other:?}"),
        }
    }

    fn remember(&mut self, index: Index, request: RequestId, outcome: Outcome) -> Outcome {
        let revision = self.revision();
        let kept = match encode_outcome(&outcome).len() {
            0..=48 => outcome.clone(),
            _ => Err(Refusal::ReplyNotKept { request, revision }),
        };
        self.sessions.push(ModelSession {
            request,
            outcome: kept,
            used: index,
        });
        if self.sessions.len() > self.bounds.sessions_max {
            self.evicted = self.sessions.remove(0).used;
        }
        outcome
    }

    fn txn(&mut self, txn: &Txn) -> Outcome {
        for ops in [&txn.success, &txn.failure] {
            unique(ops)?;
        }
        let before = self.history.last().expect("a first revision").clone();
        let succeeded = txn.compares.iter().all(|compare| holds(compare, &before));
        let mut run = Run {
            model: self,
            store: before,
            written: Vec::new(),
            reply_bytes: 0,
            reads: 0,
        };
        let ops = if succeeded {
            &txn.success
        } else {
            &txn.failure
        };
        let results = ops
            .iter()
            .map(|op| run.op(op))
            .collect::<Result<Vec<_>, _>>()?;
        let Run { store, written, .. } = run;
        if !written.is_empty() {
            self.history.push(store);
        }
        Ok(Reply {
            revision: self.revision(),
            succeeded,
            results,
        })
    }

    pub fn page(&self, query: &Query) -> Result<Page, Refusal> {
        let latest = self.revision();
        match query.revision {
            0 => Ok(self.page_of(self.history.last().expect("a first revision"), query)),
            asked if (self.compacted..=latest).contains(&asked) => {
                Ok(self.page_of(&self.history[asked as usize - 1], query))
            }
            asked => Err(Refusal::BadRevision {
                asked,
                compacted: self.compacted,
                latest,
            }),
        }
    }

    fn page_of(&self, store: &Store, query: &Query) -> Page {
        let hits: Vec<_> = store
            .values()
            .filter(|kv| contains(&query.keys, &kv.key))
            .collect();
        let mut page = Page {
            count: hits.len() as u64,
            ..Page::default()
        };
        let mut bytes = 0;
        for hit in hits.iter().filter(|_| !query.count_only) {
            let mut kv = (*hit).clone();
            if query.keys_only {
                kv.value = Bytes::new();
            }
            bytes += size(&kv);
            let full = page.kvs.len() as u64 == self.bounds.page_keys_max
                || query.limit != 0 && page.kvs.len() as u64 == query.limit
                || bytes > self.bounds.page_bytes_max && !page.kvs.is_empty();
            if full {
                page.more = true;
                break;
            }
            page.kvs.push(kv);
        }
        page
    }
}

struct Run<'a> {
    model: &'a Model,
    store: Store,
    written: Vec<Bytes>,
    reply_bytes: usize,
    reads: u64,
}

impl Run<'_> {
    fn op(&mut self, op: &Op) -> Result<OpResult, Refusal> {
        match op {
            Op::Put {
                key,
                value,
                want_previous,
            } => {
                self.written(key)?;
                let revision = self.model.revision() + 1;
                let previous = self.store.get(key).cloned();
                let kv = KeyValue {
                    key: key.clone(),
                    create_revision: previous.as_ref().map_or(revision, |kv| kv.create_revision),
                    mod_revision: revision,
                    version: previous.as_ref().map_or(0, |kv| kv.version) + 1,
                    lease: 0,
                    value: value.clone(),
                };
                self.store.insert(key.clone(), kv);
                let previous = previous.filter(|_| *want_previous);
                previous.iter().try_for_each(|kv| self.answered(kv))?;
                Ok(OpResult::Put(previous))
            }
            Op::PutLeased { .. } | Op::Txn(_) | Op::Select(..) => unreachable!("no step uses it"),
            Op::Delete {
                keys,
                want_previous,
            } => {
                let hits: Vec<_> = self.store.values().cloned().collect();
                let hits: Vec<_> = hits
                    .into_iter()
                    .filter(|kv| contains(keys, &kv.key))
                    .collect();
                for kv in &hits {
                    self.written(&kv.key)?;
                    self.store.remove(&kv.key);
                    if *want_previous {
                        self.answered(kv)?;
                    }
                }
                self.read(0, keys)?;
                Ok(OpResult::Delete {
                    deleted: hits.len() as u64,
                    previous: if *want_previous { hits } else { Vec::new() },
                })
            }
            Op::Range(query) => {
                let page = match query.revision {
                    0 => self.model.page_of(&self.store, query),
                    _ => self.model.page(query)?,
                };
                self.read(query.revision, &query.keys)?;
                page.kvs.iter().try_for_each(|kv| self.answered(kv))?;
                Ok(OpResult::Range(page))
            }
        }
    }

    /// Counts the keys in a range as they were stored at a revision (0: before the transaction).
    fn read(&mut self, revision: Revision, keys: &KeyRange) -> Result<(), Refusal> {
        let revision = match revision {
            0 => self.model.revision(),
            asked => asked,
        };
        let stored = self.model.history[revision as usize - 1].keys();
        self.reads += stored.filter(|key| contains(keys, key)).count() as u64;
        let keys_max = self.model.bounds.reads_max;
        match self.reads <= keys_max {
            true => Ok(()),
            false => Err(Refusal::TooManyReads { keys_max }),
        }
    }

    fn written(&mut self, key: &Bytes) -> Result<(), Refusal> {
        let keys_max = self.model.bounds.changes_max;
        if self.written.len() == keys_max {
            return Err(Refusal::TooManyChanges {
                keys_max: keys_max as u64,
            });
        }
        self.written.push(key.clone());
        Ok(())
    }

    fn answered(&mut self, kv: &KeyValue) -> Result<(), Refusal> {
        self.reply_bytes += size(kv);
        let bytes_max = self.model.bounds.reply_bytes_max;
        if self.reply_bytes > bytes_max {
            return Err(Refusal::ReplyTooLarge {
                bytes_max: bytes_max as u64,
            });
        }
        Ok(())
    }
}

fn size(kv: &KeyValue) -> usize {
    40 + kv.key.len() + kv.value.len()
}

fn contains(keys: &KeyRange, key: &Bytes) -> bool {
    match &keys.end {
        RangeEnd::Single => *key == keys.start,
        RangeEnd::Before(end) => *key >= keys.start && key < end,
        RangeEnd::Unbounded => *key >= keys.start,
    }
}

fn unique(ops: &[Op]) -> Result<(), Refusal> {
    let mut puts: Vec<&Bytes> = Vec::new();
    for op in ops {
        if let Op::Put { key, .. } = op {
            if puts.contains(&key) {
                return Err(Refusal::DuplicateKey(key.clone()));
            }
            puts.push(key);
        }
    }
    puts.sort();
    for op in ops {
        if let Op::Delete { keys, .. } = op
            && let Some(key) = puts.iter().find(|key| contains(keys, key))
        {
            return Err(Refusal::DuplicateKey((*key).clone()));
        }
    }
    Ok(())
}

fn holds(compare: &Compare, store: &Store) -> bool {
    let kv = store.get(&compare.key);
    let related = |less: bool, greater: bool| match compare.relation {
        Relation::Equal => !less && !greater,
        Relation::NotEqual => less || greater,
        Relation::Less => less,
        Relation::Greater => greater,
    };
    let (left, right) = match &compare.target {
        Target::Version(right) => (kv.map_or(0, |kv| kv.version), right),
        Target::CreateRevision(right) => (kv.map_or(0, |kv| kv.create_revision), right),
        Target::ModRevision(right) => (kv.map_or(0, |kv| kv.mod_revision), right),
        Target::Lease(_) => unreachable!("no step compares it"),
        Target::Value(right) => {
            return kv.is_some_and(|kv| related(kv.value < right, kv.value > right));
        }
    };
    related(left < *right, left > *right)
}
