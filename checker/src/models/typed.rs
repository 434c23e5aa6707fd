//! Typed operations: the form in which every standard model receives a history.
//!
//! Each model converts the operations of a file once, into calls and answers whose values are numbers from a
//! [`ValueTable`](super::values::ValueTable).

use std::collections::BTreeMap;

use super::{
    Judgement, Model, TimedOperation,
    finding::{MethodEnd, MethodResult, Partition},
    judge::judge,
    points,
};
use crate::{
    check::CheckLimits,
    history::{InitialState, LinearizationPoint},
    input::{ActionTable, ActionView, Datum, returns_value},
};

/// Facts about a history that its operations do not contain.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Premises<'a> {
    /// The state at the beginning. `None` if nobody stated it.
    pub initial: Option<&'a InitialState>,
    /// A read of `nil` says nothing.
    pub skips_nil: bool,
}

impl<'a> Premises<'a> {
    /// Returns the value at the beginning: `nil` for an absent one, `None` if it is unknown. Errors: it is not text.
    pub(super) fn initial_value(&self) -> Result<Option<Datum<'a>>, String> {
        match self.initial {
            None | Some(InitialState::Absent) => Ok(Some(Datum::Nil)),
            Some(InitialState::Unknown) => Ok(None),
            Some(InitialState::Value(value)) => match str::from_utf8(value) {
                Ok(text) => Ok(Some(Datum::of_argument(text))),
                Err(_) => Err(in_initial("is not UTF-8".to_owned())),
            },
        }
    }

    /// Returns the answer of a read, or `None` if it says nothing.
    pub(super) fn read<'b>(&self, answer: Option<&'b Datum<'b>>) -> Option<&'b Datum<'b>> {
        answer.filter(|answer| !self.skips_nil || **answer != Datum::Nil)
    }
}

/// The limits of a check, and the linearization points that it reports.
#[derive(Clone, Copy)]
pub(crate) struct Inquiry<'a> {
    pub limits: CheckLimits,
    /// `None` if only the verdict is wanted.
    pub points: Option<PointRequest<'a>>,
}

/// The operations of the file whose points are wanted, and the receiver of those of each partition that has an order.
type PointRequest<'a> = (
    &'a dyn Fn(usize) -> bool,
    &'a dyn Fn(Vec<LinearizationPoint>),
);

impl From<CheckLimits> for Inquiry<'_> {
    fn from(limits: CheckLimits) -> Self {
        Inquiry {
            limits,
            points: None,
        }
    }
}

/// Attributes a problem to the stated beginning.
pub(super) fn in_initial(problem: String) -> String {
    format!("--initial: {problem}")
}

/// The operations of a history as calls and answers of a model.
pub(super) struct TypedHistory<C, A> {
    /// The operations. One of the file may have become several.
    pub operations: Vec<TimedOperation<C, A>>,
    /// The index of each operation among those of the file.
    pub origins: Vec<usize>,
    /// The indexes of the operations of each key. Keys share no state.
    pub partitions: BTreeMap<String, Vec<usize>>,
}

impl<C, A> TypedHistory<C, A> {
    /// Converts the operations of a file. `parse` receives each with its index, and returns its calls with their answers.
    pub fn of<I: IntoIterator<Item = (C, Option<A>)>>(
        actions: &ActionTable,
        mut parse: impl FnMut(usize, &ActionView<'_>) -> Result<I, String>,
    ) -> Result<TypedHistory<C, A>, String> {
        let mut operations = Vec::with_capacity(actions.effective());
        let mut origins = Vec::with_capacity(actions.effective());
        let mut partitions: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (at, action) in actions.iter().enumerate() {
            let row = action.row;
            let parsed = refuse_denial(&action)
                .and_then(|()| parse(at, &action))
                .map_err(|problem| format!("line {}: {problem}", row.line))?;
            let key = action.key.unwrap_or_default();
            let partition = match partitions.get_mut(key) {
                Some(partition) => partition,
                None => partitions.entry(key.to_owned()).or_default(),
            };
            for (call, answer) in parsed {
                partition.push(operations.len());
                origins.push(at);
                operations.push(TimedOperation {
                    call,
                    invoked: row.invoked,
                    completed: row.completed.zip(answer),
                    revision: row.revision,
                });
            }
        }
        Ok(TypedHistory {
            operations,
            origins,
            partitions,
        })
    }

    /// Judges the history: each partition by `method`, and by the search if that does not decide. `show` describes the state
    /// after a call.
    pub fn judge<M: Model<Call = C, Answer = A>>(
        &self,
        model: &M,
        inquiry: Inquiry<'_>,
        method: impl Fn(&Partition<'_, C, A>) -> MethodResult,
        show: impl Fn(&M::State, &C) -> String,
    ) -> Judgement {
        let partitions = self.partitions.iter().map(|(name, indexes)| {
            Partition::new(name, &self.operations, indexes, |at| self.origins[at])
        });
        judge(
            model,
            partitions,
            inquiry.limits,
            method,
            |partition, order| {
                if let Some((wanted, receive)) = inquiry.points {
                    receive(points::of(model, partition, order, wanted, &show));
                }
            },
        )
    }
}

/// Errors: a request that changes something is reported as done, but its answer says that it was not.
fn refuse_denial(action: &ActionView<'_>) -> Result<(), String> {
    let no = Datum::Flag(false);
    match action.answer.as_ref() == Some(&no)
        && action.argument != no
        && !returns_value(action.function)
    {
        true => Err("the answer is false; write `fail` for a request without effect".to_owned()),
        false => Ok(()),
    }
}

/// The method of a model that has none but the search.
pub(super) fn search_alone<C, A>(_: &Partition<'_, C, A>) -> MethodResult {
    Ok(MethodEnd::Unsuited)
}

/// Returns the error for a function that a model does not have.
pub(super) fn foreign(function: &str, known: &str) -> String {
    format!("`{function}` is none of {known}; for another system use --model")
}
