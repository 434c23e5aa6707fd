//! Sets with `add`, `remove` and `read`. A read returns all elements.
//!
//! The history of some elements is linearizable if the whole is. So those that are never removed are judged together and exactly
//! (`chain.rs`), and each of the others by itself (`presence.rs`). Only a set without removes gets an order in this way.

mod chain;
mod presence;

use std::{borrow::Cow, collections::BTreeMap};

use self::{
    chain::{GrowingSet, SetRead},
    presence::ElementHistory,
};
use super::{
    Judgement, Model,
    finding::{ElementSources, MethodEnd, MethodResult, Partition, Refutation},
    typed::{Inquiry, Premises, TypedHistory, foreign, in_initial},
    values::{ValueNumber, ValueTable},
};
use crate::input::ActionTable;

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

/// The operations on one set.
type SetPartition<'a> = Partition<'a, SetCall, Option<Vec<ValueNumber>>>;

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
        self.advance(state.clone(), call, answer)
    }

    fn advance(
        &self,
        mut state: SetMembers,
        call: &SetCall,
        answer: Option<&Self::Answer>,
    ) -> Option<SetMembers> {
        let (element, is_added) = match (call, answer) {
            (SetCall::Add(element), _) => (*element, true),
            (SetCall::Remove(element), _) => (*element, false),
            (SetCall::Read, Some(Some(read))) if !state.allows(read) => return None,
            (SetCall::Read, Some(Some(read))) if state.absent.is_some() => {
                return Some(SetMembers {
                    present: read.clone(),
                    absent: None,
                });
            }
            (SetCall::Read, _) => return Some(state),
        };
        place(&mut state.present, element, is_added);
        if let Some(absent) = &mut state.absent {
            place(absent, element, !is_added);
        }
        Some(state)
    }

    fn heap_bytes(&self, state: &SetMembers) -> usize {
        size_of_val(&state.present[..]) + state.absent.as_deref().map_or(0, size_of_val)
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
    inquiry: Inquiry<'_>,
) -> Result<Judgement, String> {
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
    let model = SetModel { initial };
    let sources = ElementSources {
        actions,
        values: &values,
        function: "add",
    };
    Ok(history.judge(
        &model,
        inquiry,
        |partition| examine(partition, model.initial.as_deref(), sources),
        |set, _| values.list(set.present.iter()),
    ))
}

/// Checks each element that is removed, and all others as a set that only grows.
fn examine(
    partition: &SetPartition<'_>,
    initial: Option<&[ValueNumber]>,
    sources: ElementSources<'_>,
) -> MethodResult {
    let values = sources.values;
    let read = |at| Some((at, Cow::Borrowed(partition.answer(at)?.as_deref()?)));
    let mut reads: Vec<SetRead<'_>> = partition.all().filter_map(read).collect();
    for (read, elements) in &reads {
        if let Some(twice) = elements.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(partition.refutation("duplicate element", |cite| {
                format!(
                    "{} returned the element {} twice.",
                    cite.of(*read),
                    values.name(twice[0])
                )
            }));
        }
    }
    let changes = || {
        partition
            .all()
            .filter_map(|at| Some((at, element(partition, at)?)))
    };
    let removes =
        changes().filter(|(at, _)| matches!(partition.operations[*at].call, SetCall::Remove(_)));
    let mut removed: BTreeMap<ValueNumber, ElementHistory> = removes
        .map(|(_, element)| (element, ElementHistory::default()))
        .collect();
    let mut staying = initial.map(<[ValueNumber]>::to_vec);
    if !removed.is_empty() {
        for (at, element) in changes() {
            removed
                .entry(element)
                .and_modify(|history| history.changes.push(at));
        }
        for (read, elements) in &mut reads {
            let stays = |element: &ValueNumber| {
                removed
                    .get_mut(element)
                    .map(|history| history.holders.push(*read))
                    .is_none()
            };
            *elements = elements.iter().copied().filter(stays).collect();
        }
        staying
            .iter_mut()
            .for_each(|all| all.retain(|element| !removed.contains_key(element)));
    }
    let readers: Vec<usize> = reads.iter().map(|(read, _)| *read).collect();
    for (element, history) in &removed {
        let initially = initial.map(|all| all.binary_search(element).is_ok());
        history.check(partition, &readers, initially, || {
            values.name(*element).to_owned()
        })?;
    }
    let adds = changes().filter(|(_, element)| !removed.contains_key(element));
    let mut adds: Vec<(ValueNumber, usize)> = adds.map(|(add, element)| (element, add)).collect();
    adds.sort_unstable();
    let order = GrowingSet::new(partition, sources, &adds).order(staying.as_deref(), reads)?;
    Ok(match removed.is_empty() {
        true => MethodEnd::Order(order),
        false => MethodEnd::NoAnomaly("no element is lost, revived or unexpected"),
    })
}

/// Returns the element that an operation adds or removes.
fn element(partition: &SetPartition<'_>, operation: usize) -> Option<ValueNumber> {
    match partition.operations[operation].call {
        SetCall::Add(element) | SetCall::Remove(element) => Some(element),
        SetCall::Read => None,
    }
}

/// Explains a read that lacks the element of an earlier add.
fn lost(partition: &SetPartition<'_>, add: usize, read: usize, element: &str) -> Refutation {
    partition.refutation("lost element", |cite| {
        let (add, read) = (cite.of(add), cite.of(read));
        format!("{add} had added the element {element} before {read} began, which lacks it.")
    })
}
