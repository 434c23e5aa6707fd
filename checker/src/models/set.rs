//! Sets with `add`, `remove` and `read`. A read returns all elements.

use super::{
    Model, ModelVerdict,
    typed::{Premises, TypedHistory, foreign, in_initial},
    values::{ValueNumber, ValueTable},
};
use crate::{check::CheckLimits, input::ActionTable};

/// A set.
struct SetModel {
    /// The elements at the beginning, in order. `None` if they are unknown.
    initial: Option<Vec<ValueNumber>>,
}

/// A request to a set.
enum SetCall {
    Add(ValueNumber),
    Remove(ValueNumber),
    Read,
}

/// The knowledge about a set's elements.
#[derive(Clone, PartialEq, Eq, Hash)]
struct SetMembers {
    /// The elements that it has, in order.
    present: Vec<ValueNumber>,
    /// The elements that it lacks, in order. `None` if it lacks all others.
    absent: Option<Vec<ValueNumber>>,
}

impl Model for SetModel {
    type Call = SetCall;
    /// The elements that were read, in order. An element that was returned twice makes the answer impossible.
    type Answer = Option<Vec<ValueNumber>>;
    type State = SetMembers;

    fn init(&self) -> SetMembers {
        SetMembers {
            present: self.initial.clone().unwrap_or_default(),
            absent: self.initial.is_none().then(Vec::new),
        }
    }

    fn step(
        &self,
        state: &SetMembers,
        call: &SetCall,
        answer: Option<&Self::Answer>,
    ) -> Option<SetMembers> {
        let (element, is_added) = match (call, answer) {
            (SetCall::Add(element), _) => (*element, true),
            (SetCall::Remove(element), _) => (*element, false),
            (SetCall::Read, Some(Some(read))) => {
                return state.allows(read).then(|| SetMembers {
                    present: read.clone(),
                    absent: None,
                });
            }
            (SetCall::Read, _) => return Some(state.clone()),
        };
        let mut after = state.clone();
        place(&mut after.present, element, is_added);
        if let Some(absent) = &mut after.absent {
            place(absent, element, !is_added);
        }
        Some(after)
    }

    fn is_read(&self, call: &SetCall) -> bool {
        matches!(call, SetCall::Read)
    }
}

impl SetMembers {
    fn allows(&self, read: &[ValueNumber]) -> bool {
        let has = |element| read.binary_search(element).is_ok();
        match &self.absent {
            None => self.present == read,
            Some(absent) => {
                read.is_sorted_by(|a, b| a < b)
                    && self.present.iter().all(has)
                    && !absent.iter().any(has)
            }
        }
    }
}

/// Puts an element into a sorted list, or takes it out.
fn place(elements: &mut Vec<ValueNumber>, element: ValueNumber, is_member: bool) {
    match elements.binary_search(&element) {
        Err(at) if is_member => elements.insert(at, element),
        Ok(at) if !is_member => drop(elements.remove(at)),
        _ => {}
    }
}

/// Judges a history of sets.
pub(super) fn check(
    actions: &ActionTable,
    premises: Premises<'_>,
    limits: CheckLimits,
) -> Result<ModelVerdict, String> {
    let mut values = ValueTable::default();
    let sorted = |mut elements: Vec<ValueNumber>| {
        elements.sort_unstable();
        elements
    };
    let initial = premises.initial_value()?.map(|list| values.numbers(&list));
    let mut initial = initial.transpose().map_err(in_initial)?.map(sorted);
    initial.iter_mut().for_each(Vec::dedup);
    let history = TypedHistory::of(actions, |_, action| {
        let (call, read) = match action.function {
            "add" => (SetCall::Add(values.number(&action.argument)?), None),
            "remove" => (SetCall::Remove(values.number(&action.argument)?), None),
            "read" | "get" => (SetCall::Read, premises.read(action.answer.as_ref())),
            other => return Err(foreign(other, "add, remove, read")),
        };
        let read = read.map(|list| values.numbers(list)).transpose()?;
        Ok([(call, Some(read.map(sorted)))])
    })?;
    Ok(history.search(&SetModel { initial }, limits))
}
