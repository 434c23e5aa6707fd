//! The store of etcd's robustness tests: ranges, transactions with conditions, leases, and one revision for all keys.
//!
//! It begins empty at revision 1, and leases never expire. A write with an unknown outcome can only fill a revision that no
//! answer claims, so few of them need a try.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Judgement, Model, TREE_MIN,
    typed::{Inquiry, Premises, TypedHistory, foreign, in_initial, search_alone},
    values::{ValueNumber, ValueTable},
};
use crate::input::{ActionTable, Datum};

/// The store.
struct EtcdModel {
    /// The revisions that operations with an answer created.
    claimed: BTreeSet<i64>,
    /// The greatest revision in an answer.
    latest: i64,
}

/// A request as a transaction.
#[derive(Default)]
struct EtcdCall {
    /// Keys with their expected revision and version. A version of 0 means that the revision is compared.
    conditions: Vec<(String, i64, i64)>,
    /// The steps if the conditions hold, and those if they do not.
    branches: [Vec<EtcdStep>; 2],
    /// The revision that the request created according to its answer.
    created: Option<i64>,
}

/// A part of a request.
enum EtcdStep {
    Range {
        start: String,
        end: String,
        limit: i64,
        keys_only: bool,
    },
    Put {
        key: String,
        value: Option<ValueNumber>,
        lease: i64,
    },
    Delete(String),
    Grant(i64),
    Revoke(i64),
}

/// A response.
struct EtcdAnswer {
    revision: i64,
    has_failed: bool,
    /// For each step, the keys that it returned, and the number of those that it found or deleted.
    results: Vec<(Vec<(String, EtcdValue)>, i64)>,
}

/// The content of a key.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct EtcdValue {
    /// `None` for the empty value.
    value: Option<ValueNumber>,
    revision: i64,
    /// 0 in an answer that lacks it.
    version: i64,
    /// 0 if the key has none. Answers lack it.
    lease: i64,
}

/// The state of the store.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct EtcdContent {
    revision: i64,
    keys: BTreeMap<String, EtcdValue>,
    leases: BTreeSet<i64>,
}

impl Model for EtcdModel {
    type Call = EtcdCall;
    type Answer = EtcdAnswer;
    type State = EtcdContent;

    fn init(&self) -> EtcdContent {
        EtcdContent {
            revision: 1,
            ..EtcdContent::default()
        }
    }

    fn step(
        &self,
        state: &EtcdContent,
        call: &EtcdCall,
        answer: Option<&EtcdAnswer>,
    ) -> Option<EtcdContent> {
        let has_failed = call.conditions.iter().any(|(key, revision, version)| {
            let found = state.keys.get(key).copied().unwrap_or_default();
            if *version > 0 {
                found.version != *version
            } else {
                found.revision != *revision
            }
        });
        let mut after = state.clone();
        for (at, step) in call.branches[usize::from(has_failed)].iter().enumerate() {
            let (found, count) = after.apply(step, state.revision + 1)?;
            if let Some((returned, told)) = answer.and_then(|answer| answer.results.get(at)) {
                let is_equal =
                    found.len() == returned.len() && found.iter().zip(returned).all(is_returned_as);
                (is_equal && count == *told).then_some(())?;
            }
        }
        let is_possible = match (answer, call.created) {
            (Some(answer), _) => {
                answer.has_failed == has_failed && answer.revision == after.revision
            }
            (None, _) if after.revision == state.revision => true,
            (None, Some(created)) => created == after.revision,
            (None, None) => {
                after.revision <= self.latest && !self.claimed.contains(&after.revision)
            }
        };
        is_possible.then_some(after)
    }

    fn heap_bytes(&self, state: &EtcdContent) -> usize {
        (state.keys.len() + state.leases.len() + TREE_MIN) * 2 * size_of::<(String, EtcdValue)>()
    }

    fn is_read(&self, call: &EtcdCall) -> bool {
        call.branches
            .iter()
            .flatten()
            .all(|step| matches!(step, EtcdStep::Range { .. }))
    }
}

fn is_returned_as(
    ((key, found), (name, told)): (&(String, EtcdValue), &(String, EtcdValue)),
) -> bool {
    key == name
        && (found.value, found.revision) == (told.value, told.revision)
        && [0, found.version].contains(&told.version)
}

impl EtcdContent {
    /// Applies a step whose changes get `revision`. Returns its result; `None` if it names a lease that does not exist.
    fn apply(&mut self, step: &EtcdStep, revision: i64) -> Option<(Vec<(String, EtcdValue)>, i64)> {
        let before = self.keys.len();
        match step {
            EtcdStep::Range {
                start,
                end,
                limit,
                keys_only,
            } => {
                let is_within =
                    |key: &String| (key == start && end.is_empty()) || key < end || end == "\0";
                let found = self
                    .keys
                    .range(start.clone()..)
                    .take_while(|(key, _)| is_within(key));
                let count = found.clone().count() as i64;
                let found = found.take(if *limit > 0 {
                    *limit as usize
                } else {
                    usize::MAX
                });
                let shown = |found: &EtcdValue| EtcdValue {
                    value: found.value.filter(|_| !keys_only),
                    ..*found
                };
                return Some((
                    found
                        .map(|(key, found)| (key.clone(), shown(found)))
                        .collect(),
                    count,
                ));
            }
            EtcdStep::Put { lease, .. } if *lease != 0 && !self.leases.contains(lease) => {
                return None;
            }
            EtcdStep::Put { key, value, lease } => {
                let version = self.keys.get(key).map_or(1, |old| old.version + 1);
                self.keys.insert(
                    key.clone(),
                    EtcdValue {
                        value: *value,
                        revision,
                        version,
                        lease: *lease,
                    },
                );
                self.revision = revision;
            }
            EtcdStep::Delete(key) => drop(self.keys.remove(key)),
            // A grant without an answer has the id 0, which nobody can use.
            EtcdStep::Grant(lease) => self.leases.extend(Some(*lease).filter(|lease| *lease != 0)),
            EtcdStep::Revoke(lease) => {
                if self.leases.remove(lease) {
                    self.keys.retain(|_, found| found.lease != *lease);
                }
            }
        }
        let deleted = before.saturating_sub(self.keys.len());
        if deleted > 0 {
            self.revision = revision;
        }
        Some((Vec::new(), deleted as i64))
    }
}

/// Judges the records of all clients of a test.
pub(super) fn check(
    actions: &ActionTable,
    premises: Premises<'_>,
    inquiry: Inquiry<'_>,
) -> Result<Judgement, String> {
    if premises.initial_value()? != Some(Datum::Nil) {
        return Err(in_initial(
            "etcd's tests begin with an empty store; omit the option".to_owned(),
        ));
    }
    let mut values = ValueTable::default();
    let mut model = EtcdModel {
        claimed: BTreeSet::new(),
        latest: 1,
    };
    let history = TypedHistory::of(actions, |_, action| {
        let mut call = request(&action.argument, &mut values)?;
        let is_range = text(Some(&action.argument), "Type") == "range";
        let answer = action
            .answer
            .as_ref()
            .map(|answer| response(answer, is_range, &mut values))
            .transpose()?;
        if let Some(answer) = &answer {
            let steps = &call.branches[usize::from(answer.has_failed)];
            let is_lease = matches!(steps[..], [EtcdStep::Grant(_) | EtcdStep::Revoke(_)]);
            let results = answer.results.len();
            if !is_lease && results != steps.len() {
                return Err(format!(
                    "the response has {results} results for {} operations",
                    steps.len()
                ));
            }
            let writes = steps
                .iter()
                .zip(&answer.results)
                .any(|(step, (_, count))| match step {
                    EtcdStep::Delete(_) => *count > 0,
                    step => matches!(step, EtcdStep::Put { .. }),
                });
            call.created = writes.then_some(answer.revision);
            model.claimed.extend(call.created);
            model.latest = model.latest.max(answer.revision);
        }
        Ok([(call, answer)])
    })?;
    Ok(history.judge(&model, inquiry, search_alone, |store, _| {
        format!("revision {}, {} keys", store.revision, store.keys.len())
    }))
}

/// A part of a record. A missing one has Go's default value.
type RecordPart<'a> = Option<&'a Datum<'a>>;

fn at<'a>(part: RecordPart<'a>, name: &str) -> RecordPart<'a> {
    part?.field(name)
}

fn text(part: RecordPart<'_>, name: &str) -> String {
    at(part, name)
        .map(|text| text.canonical().into_owned())
        .unwrap_or_default()
}

fn number(part: RecordPart<'_>, name: &str) -> Result<i64, String> {
    let wrong = || format!("field `{name}`: is no whole number");
    at(part, name).map_or(Ok(0), |number| number.integer().ok_or_else(wrong))
}

fn list<'a>(part: RecordPart<'a>, name: &str) -> Vec<RecordPart<'a>> {
    at(part, name)
        .and_then(Datum::list)
        .unwrap_or_default()
        .iter()
        .map(Some)
        .collect()
}

fn value(part: RecordPart<'_>, values: &mut ValueTable) -> Result<Option<ValueNumber>, String> {
    at(part, "Value")
        .map(|value| values.number(value))
        .transpose()
}

fn request(request: &Datum<'_>, values: &mut ValueTable) -> Result<EtcdCall, String> {
    let request = Some(request);
    let mut call = EtcdCall::default();
    let lease = |name| number(at(request, name), "LeaseID");
    match &text(request, "Type")[..] {
        "range" => call.branches[0].push(range(at(request, "Range"))?),
        "leaseGrant" => call.branches[0].push(EtcdStep::Grant(lease("LeaseGrant")?)),
        "leaseRevoke" => call.branches[0].push(EtcdStep::Revoke(lease("LeaseRevoke")?)),
        "txn" => {
            let txn = at(request, "Txn");
            for condition in list(txn, "Conditions") {
                let (revision, version) = (
                    number(condition, "ExpectedRevision")?,
                    number(condition, "ExpectedVersion")?,
                );
                call.conditions
                    .push((text(condition, "Key"), revision, version));
            }
            for (branch, name) in call
                .branches
                .iter_mut()
                .zip(["OperationsOnSuccess", "OperationsOnFailure"])
            {
                *branch = list(txn, name)
                    .into_iter()
                    .map(|part| operation(part, values))
                    .collect::<Result<_, _>>()?;
            }
        }
        other => return Err(foreign(other, "range, txn, leaseGrant, leaseRevoke")),
    }
    Ok(call)
}

fn operation(part: RecordPart<'_>, values: &mut ValueTable) -> Result<EtcdStep, String> {
    let put = at(part, "Put");
    match &text(part, "Type")[..] {
        "range-operation" => range(at(part, "Range")),
        "put-operation" => Ok(EtcdStep::Put {
            key: key(put, "Key")?,
            value: value(put, values)?,
            lease: number(put, "LeaseID")?,
        }),
        "delete-operation" => Ok(EtcdStep::Delete(key(at(part, "Delete"), "Key")?)),
        other => Err(foreign(
            other,
            "range-operation, put-operation, delete-operation",
        )),
    }
}

fn key(part: RecordPart<'_>, name: &str) -> Result<String, String> {
    Some(text(part, name))
        .filter(|key| !key.is_empty())
        .ok_or_else(|| format!("field `{name}`: is missing"))
}

fn range(part: RecordPart<'_>) -> Result<EtcdStep, String> {
    let end = text(part, "End");
    Ok(EtcdStep::Range {
        start: if end.is_empty() {
            key(part, "Start")?
        } else {
            text(part, "Start")
        },
        end,
        limit: number(part, "Limit")?,
        keys_only: at(part, "KeysOnly").is_some(),
    })
}

/// Converts a response.
fn response(
    response: &Datum<'_>,
    is_range: bool,
    values: &mut ValueTable,
) -> Result<EtcdAnswer, String> {
    let (response, txn) = (Some(response), response.field("Txn"));
    let parts = match is_range {
        true => vec![at(response, "Range")],
        false => list(txn, "Results"),
    };
    let mut results = Vec::new();
    for part in parts {
        let mut found = Vec::new();
        for pair in list(part, "KVs") {
            let (revision, version) = (number(pair, "ModRevision")?, number(pair, "Version")?);
            found.push((
                text(pair, "Key"),
                EtcdValue {
                    value: value(pair, values)?,
                    revision,
                    version,
                    lease: 0,
                },
            ));
        }
        results.push((found, number(part, "Count")?.max(number(part, "Deleted")?)));
    }
    Ok(EtcdAnswer {
        revision: number(response, "Revision")?,
        has_failed: at(txn, "Failure").is_some(),
        results,
    })
}
