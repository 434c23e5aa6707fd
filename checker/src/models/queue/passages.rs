//! The way of each element through a queue into which no element is put twice, and the anomalies that it shows.
//!
//! These are the four of Henzinger, Sezgin and Vafeiadis ("Aspect-oriented linearizability proofs", CONCUR 2013), with an allowance
//! for dequeues with unknown outcomes.

use rustc_hash::FxHashMap;

use super::{QueueCall, QueuePartition};
use crate::models::{
    finding::{ElementSources, Refutation},
    values::ValueNumber,
};

/// An element that was enqueued, or a dequeue that found none.
#[derive(Clone, Copy)]
pub(super) struct Passage {
    pub enqueue: Option<usize>,
    pub dequeue: Option<usize>,
}

/// The operations of a queue by their roles.
pub(super) struct Passages<'a> {
    pub partition: &'a QueuePartition<'a>,
    pub is_ordered: bool,
    /// The elements that certainly were in the queue, and the dequeues that found none; by their first operations.
    pub all: Vec<Passage>,
    /// The dequeues with unknown outcomes, in the order of their invocations.
    pub lost_dequeues: Vec<usize>,
    /// The first drain with an unknown outcome.
    pub lost_drain: Option<usize>,
}

impl Passage {
    /// Returns the enqueue, or else the dequeue.
    pub fn first(&self) -> usize {
        self.enqueue.or(self.dequeue).unwrap_or_default()
    }
}

impl<'a> Passages<'a> {
    /// Pairs the enqueues with their dequeues. `None` if an element is enqueued twice.
    pub fn of(
        partition: &'a QueuePartition<'a>,
        is_ordered: bool,
        sources: ElementSources<'_>,
    ) -> Result<Option<Passages<'a>>, Refutation> {
        let (mut all, mut lost_dequeues, mut lost_drain) = (Vec::new(), Vec::new(), None);
        let (mut places, mut taken) = (FxHashMap::default(), Vec::new());
        for at in partition.all() {
            let (enqueue, dequeue) = match (&partition.operations[at].call, partition.answer(at)) {
                (QueueCall::Enqueue(element), _) => match places.insert(*element, all.len()) {
                    Some(_) => return Ok(None),
                    None => (Some(at), None),
                },
                (_, Some(None)) => (None, Some(at)),
                (call, answer) => {
                    match (call, answer.copied().flatten()) {
                        (_, Some(element)) => taken.push((at, element)),
                        (QueueCall::LostDrain, _) => lost_drain = lost_drain.or(Some(at)),
                        _ => lost_dequeues.push(at),
                    }
                    continue;
                }
            };
            all.push(Passage { enqueue, dequeue });
        }
        for (dequeue, element) in taken {
            let passage = places.get(&element).map(|place| &mut all[*place]);
            pair(partition, passage, dequeue, element, sources)?;
        }
        all.retain(|one| one.dequeue.is_some() || partition.answer(one.first()).is_some());
        Ok(Some(Passages {
            partition,
            is_ordered,
            all,
            lost_dequeues,
            lost_drain,
        }))
    }

    /// Returns the passages that need the elements before them to be gone: empty dequeues, and in a FIFO queue all others.
    pub fn followers(&self) -> impl Iterator<Item = (usize, usize)> {
        let all = self.all.iter();
        let all = all.filter(|one| self.is_ordered || one.enqueue.is_none());
        all.filter_map(|one| Some((one.first(), one.dequeue?)))
    }

    /// Checks that the elements which were enqueued before each follower can have left before it.
    pub fn check(&self) -> Result<(), Refutation> {
        let partition = self.partition;
        let mut elements: Vec<(usize, Option<usize>)> = (self.all.iter())
            .filter_map(|one| Some((one.enqueue?, one.dequeue)))
            .collect();
        elements.sort_unstable_by_key(|(enqueue, _)| partition.completed(*enqueue));
        let mut elements = elements.into_iter().peekable();
        // Of the earlier elements: the one whose dequeue begins last, and those without one.
        let (mut slowest, mut missing) = (None, Vec::new());
        for (first, dequeue) in self.followers() {
            while let Some(element) = elements.next_if(|(at, _)| partition.precedes(*at, first)) {
                match element {
                    (enqueue, Some(dequeue)) => slowest = slowest.max(Some((dequeue, enqueue))),
                    (enqueue, None) => missing.push(enqueue),
                }
            }
            if let Some((late, enqueue)) = slowest
                && self.dequeues_in_turn(dequeue, late)
            {
                return Err(self.overtaken(enqueue, (first, dequeue), Ok(late)));
            }
            let is_begun = |at: &usize| !partition.precedes(dequeue, *at);
            let excused = self.lost_dequeues.partition_point(is_begun);
            if missing.len() > excused && self.lost_drain.filter(is_begun).is_none() {
                return Err(self.overtaken(missing[excused], (first, dequeue), Err(excused)));
            }
        }
        Ok(())
    }

    /// Returns whether one dequeue comes before another one: in time, or as steps of a drain.
    fn dequeues_in_turn(&self, first: usize, second: usize) -> bool {
        let origins = &self.partition.origins;
        self.partition.precedes(first, second)
            || (first < second && origins[first] == origins[second])
    }

    /// Explains a follower that passed the element of `enqueue`. That has a later dequeue, or none although so many others are excused.
    fn overtaken(
        &self,
        enqueue: usize,
        (first, dequeue): (usize, usize),
        fate: Result<usize, usize>,
    ) -> Refutation {
        let anomaly = match fate {
            Err(_) => "lost element",
            Ok(_) if first == dequeue => "wrongly empty",
            Ok(_) => "wrong order",
        };
        self.partition.refutation(anomaly, |cite| {
            let (enqueue, follower) = (cite.of(enqueue), cite.of(first));
            let passing = match first == dequeue {
                true => format!("{follower} found the queue empty"),
                false => format!("{} took the element of {follower}", cite.of(dequeue)),
            };
            let fate = match fate {
                Ok(late) if cite.of(late) == cite.of(dequeue) => format!(" before that of {enqueue}"),
                Ok(late) => format!(" before {} took that of {enqueue}", cite.of(late)),
                Err(0) => format!(", and nobody took that of {enqueue}"),
                Err(excused) => format!(
                    "; more elements are missing by then, such as that of {enqueue}, than the {excused} dequeues with unknown outcomes can have taken"
                ),
            };
            format!("{enqueue} ended before {follower} began, yet {passing}{fate}.")
        })
    }
}

/// Adds a dequeue to the passage of its element.
fn pair(
    partition: &QueuePartition<'_>,
    passage: Option<&mut Passage>,
    dequeue: usize,
    element: ValueNumber,
    sources: ElementSources<'_>,
) -> Result<(), Refutation> {
    let name = || sources.values.name(element);
    let Some(passage) = passage else {
        return Err(partition.unexpected(dequeue, element, sources));
    };
    if let Some(earlier) = passage.dequeue.replace(dequeue) {
        return Err(partition.refutation("duplicate element", |cite| {
            let (earlier, later, name) = (cite.of(earlier), cite.of(dequeue), name());
            format!("{earlier} took the element {name}, which was enqueued once, and {later} took it again.")
        }));
    }
    match partition.precedes(dequeue, passage.first()) {
        false => Ok(()),
        true => Err(partition.refutation("read from the future", |cite| {
            let (dequeue, enqueue, name) = (cite.of(dequeue), cite.of(passage.first()), name());
            format!("{dequeue} returned the element {name} before its enqueue, {enqueue}, began.")
        })),
    }
}
