//! Counters with `add` and `read`. An absent counter is 0.

use super::{
    Judgement, Model,
    finding::{MethodResult, Partition},
    sums::{Ledger, LedgerEntry},
    typed::{Inquiry, Premises, TypedHistory, foreign, in_initial},
};
use crate::{
    check::CheckLimits,
    input::{ActionTable, Datum},
};

/// A counter.
struct CounterModel {
    /// The count at the beginning, if it is known.
    initial: Option<i128>,
}

/// A request to a counter.
enum CounterRequest {
    Add(i128),
    Read,
}

impl Model for CounterModel {
    type Call = CounterRequest;
    /// The count that was read.
    type Answer = Option<i128>;
    /// The count; `None` until the first read if the beginning is unknown.
    type State = Option<i128>;

    fn init(&self) -> Option<i128> {
        self.initial
    }

    fn step(
        &self,
        count: &Option<i128>,
        call: &CounterRequest,
        answer: Option<&Option<i128>>,
    ) -> Option<Option<i128>> {
        match (call, answer) {
            (CounterRequest::Add(amount), _) => Some(count.map(|count| count + amount)),
            (CounterRequest::Read, Some(Some(read))) => count
                .is_none_or(|count| count == *read)
                .then_some(Some(*read)),
            (CounterRequest::Read, _) => Some(*count),
        }
    }

    fn is_read(&self, call: &CounterRequest) -> bool {
        matches!(call, CounterRequest::Read)
    }
}

/// Judges a history of counters.
pub(super) fn check(
    actions: &ActionTable,
    premises: Premises<'_>,
    inquiry: Inquiry<'_>,
) -> Result<Judgement, String> {
    let count = |value: &Datum<'_>| match value {
        Datum::Nil => Ok(0),
        value => amount(value),
    };
    let initial = premises
        .initial_value()?
        .as_ref()
        .map(count)
        .transpose()
        .map_err(in_initial)?;
    let history = TypedHistory::of(actions, |_, action| {
        let (call, read) = match action.function {
            "add" => (CounterRequest::Add(amount(&action.argument)?), None),
            "read" | "get" => (CounterRequest::Read, premises.read(action.answer.as_ref())),
            other => return Err(foreign(other, "add, read")),
        };
        Ok([(call, Some(read.map(count).transpose()?))])
    })?;
    Ok(history.judge(
        &CounterModel { initial },
        inquiry,
        |partition| examine(partition, initial, inquiry.limits),
        |count, _| count.map_or("unknown".to_owned(), |count| count.to_string()),
    ))
}

fn examine(
    partition: &Partition<'_, CounterRequest, Option<i128>>,
    initial: Option<i128>,
    limits: CheckLimits,
) -> MethodResult {
    let entry = |at: usize| match (&partition.operations[at].call, partition.answer(at)) {
        (CounterRequest::Add(amount), _) => LedgerEntry::Change([(0, *amount), (0, 0)]),
        (CounterRequest::Read, Some(Some(count))) => LedgerEntry::Read([*count].into()),
        (CounterRequest::Read, _) => LedgerEntry::Idle,
    };
    let ledger = Ledger {
        partition,
        entries: partition.all().map(entry).collect(),
        accounts: 1,
        initial: initial.map(|count| vec![count]),
    };
    ledger.examine(limits, |_| "the counter".to_owned())
}

/// Converts a number of 64 bits to a type in which no sum of a history overflows.
pub(super) fn amount(value: &Datum<'_>) -> Result<i128, String> {
    let amount = value.integer().map(i128::from);
    amount.ok_or_else(|| format!("expected a whole number of at most 64 bits, not {value}"))
}
