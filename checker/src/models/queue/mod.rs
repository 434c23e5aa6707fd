//! Queues with `enqueue`, `dequeue` and `drain`.
//!
//! A dequeue with an unknown outcome may have taken any element. It may take effect at any later time, so the model does
//! not choose the element: it keeps a *credit*, which removes an element when one is in the way of an answer.
//!
//! A drain is not atomic. Jepsen's clients dequeue until the queue is empty, so it becomes these dequeues, in their order.

mod order;
mod passages;

use std::collections::{BTreeMap, VecDeque};

use self::passages::Passages;
use super::{
    Judgement, Model,
    finding::{ElementSources, MethodEnd, MethodResult, Partition},
    typed::{Inquiry, Premises, TypedHistory, foreign, in_initial},
    values::{ValueNumber, ValueTable},
};
use crate::input::{ActionTable, Datum};

/// The credits after a drain with an unknown outcome, which may take any number of elements.
const UNLIMITED: usize = usize::MAX;

/// A queue.
struct QueueModel {
    /// The elements leave the queue in the order in which they came.
    is_ordered: bool,
    initial: Vec<ValueNumber>,
}

/// A request to a queue.
enum QueueCall {
    Enqueue(ValueNumber),
    Dequeue,
    /// One of the dequeues of a drain: the drain, the number of those before it, and the element. The last one finds none.
    DrainStep(usize, usize, Option<ValueNumber>),
    /// A drain with an unknown outcome.
    LostDrain,
}

/// The operations on one queue.
type QueuePartition<'a> = Partition<'a, QueueCall, Option<ValueNumber>>;

/// The state of a queue.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct QueueContent {
    /// The elements, the oldest first; sorted if their order does not count.
    elements: VecDeque<ValueNumber>,
    /// The number of elements that dequeues with unknown outcomes may remove.
    credits: usize,
    /// The number of completed steps of each drain in progress.
    drains: BTreeMap<usize, usize>,
}

impl Model for QueueModel {
    type Call = QueueCall;
    /// The element of a `dequeue`, or `None` if the queue was empty.
    type Answer = Option<ValueNumber>;
    type State = QueueContent;

    fn init(&self) -> QueueContent {
        let mut content = QueueContent::default();
        self.initial
            .iter()
            .for_each(|element| self.enqueue(&mut content, *element));
        content
    }

    fn step(
        &self,
        state: &QueueContent,
        call: &QueueCall,
        answer: Option<&Self::Answer>,
    ) -> Option<QueueContent> {
        self.advance(state.clone(), call, answer)
    }

    fn advance(
        &self,
        mut state: QueueContent,
        call: &QueueCall,
        answer: Option<&Self::Answer>,
    ) -> Option<QueueContent> {
        if let QueueCall::DrainStep(drain, done, _) = call
            && state.drains.get(drain).unwrap_or(&0) != done
        {
            return None;
        }
        match (call, answer) {
            (QueueCall::Enqueue(element), _) => self.enqueue(&mut state, *element),
            (QueueCall::Dequeue, Some(element)) => self.dequeue(&mut state, *element)?,
            // A credit that has no element yet can as well be taken later.
            (QueueCall::Dequeue, None) => {
                state.credits += usize::from(state.credits < state.elements.len())
            }
            (QueueCall::LostDrain, _) => state.credits = UNLIMITED,
            (QueueCall::DrainStep(drain, done, element), _) => {
                self.dequeue(&mut state, *element)?;
                match element {
                    Some(_) => state.drains.insert(*drain, done + 1),
                    None => state.drains.remove(drain),
                };
            }
        }
        Some(state)
    }

    fn heap_bytes(&self, state: &QueueContent) -> usize {
        state.elements.len() * size_of::<ValueNumber>()
    }
}

impl QueueModel {
    /// Looks for an anomaly, and then for an order.
    fn examine(&self, partition: &QueuePartition<'_>, sources: ElementSources<'_>) -> MethodResult {
        if !self.initial.is_empty() {
            return Ok(MethodEnd::Unsuited);
        }
        let Some(passages) = Passages::of(partition, self.is_ordered, sources)? else {
            return Ok(MethodEnd::Unsuited);
        };
        passages.check()?;
        let checked = "no element is lost, duplicated, unexpected or out of order";
        Ok(order::derive(&passages).map_or(MethodEnd::NoAnomaly(checked), MethodEnd::Order))
    }

    fn enqueue(&self, content: &mut QueueContent, element: ValueNumber) {
        let place = content
            .elements
            .partition_point(|other| self.is_ordered || *other < element);
        content.elements.insert(place, element);
    }

    /// Removes an element, or finds the queue empty. `None` if the credits do not suffice for the elements in the way.
    fn dequeue(&self, content: &mut QueueContent, element: Option<ValueNumber>) -> Option<()> {
        let elements = &mut content.elements;
        let in_the_way = match element {
            None => elements.len(),
            Some(element) => {
                let place = match self.is_ordered {
                    true => elements.iter().position(|other| *other == element)?,
                    false => elements.binary_search(&element).ok()?,
                };
                elements.remove(place);
                if self.is_ordered { place } else { 0 }
            }
        };
        elements.drain(..in_the_way);
        if content.credits != UNLIMITED {
            content.credits = content.credits.checked_sub(in_the_way)?;
        }
        Some(())
    }
}

/// Judges a history of queues.
pub(super) fn check(
    actions: &ActionTable,
    is_ordered: bool,
    premises: Premises<'_>,
    inquiry: Inquiry<'_>,
) -> Result<Judgement, String> {
    let mut values = ValueTable::default();
    let unknown = || {
        in_initial(
            "a queue cannot begin in an unknown state; give the list of its elements".to_owned(),
        )
    };
    let initial = values
        .numbers(&premises.initial_value()?.ok_or_else(unknown)?)
        .map_err(in_initial)?;
    let history = TypedHistory::of(actions, |at, action| {
        Ok(match (action.function, &action.answer) {
            ("enqueue", _) => vec![(
                QueueCall::Enqueue(values.number(&action.argument)?),
                Some(None),
            )],
            ("dequeue", None | Some(Datum::Nil)) => vec![(QueueCall::Dequeue, Some(None))],
            ("dequeue", Some(element)) => {
                vec![(QueueCall::Dequeue, Some(Some(values.number(element)?)))]
            }
            ("drain", None) => vec![(QueueCall::LostDrain, None)],
            ("drain", Some(elements)) => {
                let steps = values
                    .numbers(elements)?
                    .into_iter()
                    .map(Some)
                    .chain([None])
                    .enumerate();
                steps
                    .map(|(done, element)| (QueueCall::DrainStep(at, done, element), Some(element)))
                    .collect()
            }
            (other, _) => return Err(foreign(other, "enqueue, dequeue, drain")),
        })
    })?;
    let model = QueueModel {
        is_ordered,
        initial,
    };
    let sources = ElementSources {
        actions,
        values: &values,
        function: "enqueue",
    };
    let show = |queue: &QueueContent, _: &QueueCall| match (
        values.list(queue.elements.iter()),
        queue.credits,
    ) {
        (elements, 0) => elements,
        (elements, _) => format!("{elements}, less what dequeues with unknown outcomes took"),
    };
    Ok(history.judge(
        &model,
        inquiry,
        |partition| model.examine(partition, sources),
        show,
    ))
}
