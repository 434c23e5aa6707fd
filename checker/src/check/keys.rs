//! The keys of a history, judged one by one.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    thread,
};

use bytes::Bytes;
use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHashSet};

use super::{
    CheckLimits, Contradiction, Limit, Report, Undecided, Verdict, contradiction,
    limits::Effort,
    register::Register,
    search::{SearchResult, search},
    witness,
    zones::{self, Zones},
};
use crate::history::{Call, History};

/// The operations of a history by key.
pub(super) struct Keys<'a> {
    history: &'a History,
    /// The indexes of each key's operations in the history, in the order of the keys' names.
    operations: Vec<Vec<u32>>,
}

/// The methods that may be used.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    /// The fastest one that decides.
    Fastest,
    /// The search alone.
    Search,
}

/// The verdict on a key.
#[derive(Clone, Debug)]
pub(super) struct KeyVerdict {
    result: KeyResult,
    steps: u64,
}

#[derive(Clone, Debug)]
enum KeyResult {
    ByWitness,
    ByZones,
    BySearch,
    /// The key's operations contradict each other: these ones, if they are known already.
    Impossible(Option<Vec<usize>>),
    Undecided(Limit),
}

impl KeyVerdict {
    pub fn is_undecided(&self) -> bool {
        matches!(self.result, KeyResult::Undecided(_))
    }
}

impl<'a> Keys<'a> {
    /// Groups the operations by their keys.
    pub fn of(history: &'a History) -> Keys<'a> {
        let mut numbers: FxHashMap<&[u8], usize> = FxHashMap::default();
        let mut operations: Vec<Vec<u32>> = Vec::new();
        for (at, operation) in (0..).zip(&history.operations) {
            let key = &history.text[operation.call.key().range()];
            let number = *numbers.entry(key).or_insert(operations.len());
            if number == operations.len() {
                operations.push(Vec::new());
            }
            operations[number].push(at);
        }
        let mut keys = Keys {
            history,
            operations: Vec::new(),
        };
        operations.sort_unstable_by_key(|operations| keys.key(operations));
        keys.operations = operations;
        keys
    }

    fn key(&self, operations: &[u32]) -> &'a [u8] {
        let first = &self.history.operations[operations[0] as usize];
        &self.history.text[first.call.key().range()]
    }

    /// Returns the numbers of all keys.
    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.operations.len()
    }

    /// Returns the name of a key.
    pub fn name(&self, key: usize) -> Bytes {
        Bytes::copy_from_slice(self.key(&self.operations[key]))
    }

    /// Returns the indexes of a key's operations in the history.
    pub fn operations(&self, key: usize) -> &[u32] {
        &self.operations[key]
    }

    /// Judges one key.
    pub fn judge(&self, key: usize, method: Method, limits: CheckLimits) -> KeyVerdict {
        let register = Register::new(self.history, &self.operations[key]);
        let mut effort = Effort::new(limits);
        let result = match method {
            Method::Fastest if witness::order(&register).is_some() => KeyResult::ByWitness,
            Method::Fastest => match zones::judge(&register) {
                Zones::Order(_) => KeyResult::ByZones,
                Zones::Contradiction(facts) => {
                    match contradiction::smallest(&register, facts, &mut effort) {
                        Some(facts) => KeyResult::Impossible(Some(facts)),
                        None => by_search(&register, &mut effort),
                    }
                }
                Zones::Open => by_search(&register, &mut effort),
            },
            Method::Search => by_search(&register, &mut effort),
        };
        KeyVerdict {
            result,
            steps: effort.steps,
        }
    }

    /// Returns an order that explains the answers on a key, as indexes in the history.
    pub fn order(&self, key: usize, limits: CheckLimits) -> Option<Vec<usize>> {
        let register = Register::new(self.history, &self.operations[key]);
        let order = witness::order(&register).or_else(|| match zones::judge(&register) {
            Zones::Order(order) => Some(order),
            Zones::Contradiction(_) => None,
            Zones::Open => match search(&register, &mut Effort::new(limits)) {
                SearchResult::Order(order) => Some(order),
                SearchResult::Impossible | SearchResult::Stopped(_) => None,
            },
        });
        let index = |placement| self.operations[key][register.index(placement)] as usize;
        Some(order?.into_iter().map(index).collect())
    }

    /// Judges some keys on several threads. Returns the verdicts in the order of `keys`.
    pub fn judge_all(
        &self,
        keys: Vec<usize>,
        limits: CheckLimits,
        threads: usize,
        progress: &(dyn Fn(usize) + Sync),
    ) -> Vec<KeyVerdict> {
        let next = AtomicUsize::new(0);
        let found = Mutex::new(Vec::with_capacity(keys.len()));
        thread::scope(|scope| {
            for _ in 0..threads.clamp(1, keys.len().max(1)) {
                scope.spawn(|| {
                    while let Some(key) = keys.get(next.fetch_add(1, Ordering::Relaxed)) {
                        let verdict = self.judge(*key, Method::Fastest, limits);
                        progress(self.operations[*key].len());
                        found.lock().push((*key, verdict));
                    }
                });
            }
        });
        let mut found = found.into_inner();
        found.sort_unstable_by_key(|(key, _)| *key);
        found.into_iter().map(|(_, verdict)| verdict).collect()
    }

    /// Summarises the verdicts on all keys, and explains one violation.
    pub fn report(&self, verdicts: Vec<KeyVerdict>, limits: CheckLimits) -> Report {
        let mut report = Report {
            keys: self.operations.len(),
            operations: self.history.len(),
            ..Report::default()
        };
        let mut undecided = None;
        for (key, verdict) in verdicts.iter().enumerate() {
            report.steps += verdict.steps;
            match &verdict.result {
                KeyResult::ByWitness => report.by_witness += 1,
                KeyResult::ByZones => report.by_zones += 1,
                KeyResult::BySearch => {}
                KeyResult::Impossible(_) => report.violated.push(self.name(key)),
                KeyResult::Undecided(limit) => {
                    undecided = undecided.or(Some((key, *limit)));
                    report.undecided.push(self.name(key));
                }
            }
        }
        if let Some(violation) = self.first_violation(&verdicts, limits) {
            report.verdict = Verdict::Violation(Box::new(violation));
        } else if let Some((key, limit)) = undecided {
            report.verdict = Verdict::Undecided(self.hardness(key, limit));
        }
        report
    }

    /// Explains the violation that ends first; one whose operations are unknown yet only if there is no other.
    fn first_violation(
        &self,
        verdicts: &[KeyVerdict],
        limits: CheckLimits,
    ) -> Option<Contradiction> {
        let impossible = verdicts.iter().enumerate();
        let impossible = impossible.filter_map(|(key, verdict)| match &verdict.result {
            KeyResult::Impossible(facts) => Some((key, verdict, facts)),
            _ => None,
        });
        let ends = |key: usize, facts: &[usize]| {
            let ends = facts.iter().map(|at| self.fact(key, *at).completed());
            ends.max().flatten()
        };
        let (key, verdict, facts) = impossible.min_by_key(|(key, _, facts)| match facts {
            Some(facts) => (0, ends(*key, facts).map_or(0, |end| end as usize)),
            None => (1, self.operations[*key].len()),
        })?;
        let facts = facts.clone().unwrap_or_else(|| {
            let register = Register::new(self.history, &self.operations[key]);
            let mut effort = Effort::of_reduction(limits, verdict.steps);
            let all: Vec<usize> = (0..register.known.len()).collect();
            contradiction::smallest_of_impossible(&register, all, &mut effort)
        });
        let operations = facts
            .iter()
            .map(|at| self.history.spelled(self.fact(key, *at)));
        Some(Contradiction::new(self.name(key), operations.collect()))
    }

    /// Returns the `at`-th operation with an answer of a key.
    fn fact(&self, key: usize, at: usize) -> crate::history::Operation<crate::history::TextSpan> {
        let operations = self.operations[key].iter();
        let mut operations = operations.map(|at| self.history.operations[*at as usize]);
        let mut known = operations
            .by_ref()
            .filter(|operation| operation.completed().is_some());
        known
            .nth(at)
            .expect("a contradiction consists of the key's operations")
    }

    /// Describes the difficulty of an undecided key.
    fn hardness(&self, key: usize, limit: Limit) -> Undecided {
        let operations = || {
            let indexes = self.operations[key].iter();
            indexes.map(|at| &self.history.operations[*at as usize])
        };
        let mut events: Vec<(u32, bool)> = operations()
            .flat_map(|operation| {
                let completed = operation.completed().map(|completed| (completed, false));
                [Some((operation.invoked, true)), completed]
            })
            .flatten()
            .collect();
        events.sort_unstable();
        let (mut open, mut concurrent) = (0_usize, 0);
        for (_, begins) in events {
            open = if begins { open + 1 } else { open - 1 };
            concurrent = concurrent.max(open);
        }
        let written = operations().filter_map(|operation| match operation.call {
            Call::Put { value, .. } | Call::CompareAndSet { new: value, .. } => Some(value),
            _ => None,
        });
        let values: FxHashSet<&[u8]> = written
            .clone()
            .map(|value| &self.history.text[value.range()])
            .collect();
        Undecided {
            key: self.name(key),
            limit,
            concurrent,
            writes: written.count(),
            values: values.len(),
        }
    }
}

fn by_search(register: &Register, effort: &mut Effort) -> KeyResult {
    match search(register, effort) {
        SearchResult::Order(_) => KeyResult::BySearch,
        SearchResult::Impossible => KeyResult::Impossible(None),
        SearchResult::Stopped(limit) => KeyResult::Undecided(limit),
    }
}
