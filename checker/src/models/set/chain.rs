//! The exact method for a set that only grows.
//!
//! Its reads must contain each other, so their sizes give their order. Each add lies between the last read that lacks its element
//! and the first one that has it. Every operation is placed as early as that allows; if this is after its end, no order exists.

use std::borrow::Cow;

use super::{SetPartition, lost};
use crate::models::{
    finding::{ElementSources, Refutation},
    values::ValueNumber,
};

/// A read and its elements, in order.
pub(super) type SetRead<'a> = (usize, Cow<'a, [ValueNumber]>);

/// An operation's earliest moment: the invocation of this operation. `None` is the beginning.
type EarliestMoment = Option<usize>;

/// The derivation of an order.
pub(super) struct GrowingSet<'a> {
    partition: &'a SetPartition<'a>,
    sources: ElementSources<'a>,
    /// The elements with their adds, in order.
    adds: &'a [(ValueNumber, usize)],
    /// The operations with their moments. Operations are numbered by invocation, so moments compare as times do.
    placed: Vec<(EarliestMoment, usize)>,
}

impl<'a> GrowingSet<'a> {
    /// Prepares the derivation with the sorted list of the elements and their adds.
    pub fn new(
        partition: &'a SetPartition<'a>,
        sources: ElementSources<'a>,
        adds: &'a [(ValueNumber, usize)],
    ) -> GrowingSet<'a> {
        GrowingSet {
            partition,
            sources,
            adds,
            placed: Vec::with_capacity(partition.operations.len()),
        }
    }

    /// Returns an order of the adds and reads. `initial` is `None` if the set may begin with any elements.
    pub fn order(
        mut self,
        initial: Option<&[ValueNumber]>,
        mut reads: Vec<SetRead<'_>>,
    ) -> Result<Vec<usize>, Refutation> {
        reads.sort_by_key(|(_, elements)| elements.len());
        let smallest = reads.first().map(|(read, elements)| (*read, &elements[..]));
        let (mut last_read, mut known) = match (initial, smallest) {
            (None, Some((read, elements))) => (Some(read), elements),
            _ => (None, initial.unwrap_or_default()),
        };
        for element in known {
            let adds = self.adds_of(*element).iter();
            self.placed.extend(adds.map(|(_, add)| (Some(*add), *add)));
        }
        let mut now: EarliestMoment = None;
        for equal in reads.chunk_by(|(_, one), (_, other)| one == other) {
            let (first, elements) = (equal[0].0, &equal[0].1[..]);
            let added: Vec<ValueNumber> = difference(elements, known).collect();
            if let Some(missing) = difference(known, elements).next() {
                return Err(self.not_nested((last_read, missing), (first, added.first())));
            }
            let mut complete = now;
            for element in &added {
                let adds = self.adds_of(*element);
                let (_, earliest) = adds
                    .first()
                    .ok_or_else(|| self.partition.unexpected(first, *element, self.sources))?;
                complete = complete.max(Some(*earliest));
                adds.iter()
                    .try_for_each(|add| self.place_add(*add, now, last_read))?;
            }
            for (read, _) in equal {
                if let Some(cause) = self.too_late(complete, *read) {
                    return Err(self.read_too_early(
                        *read,
                        cause,
                        &added,
                        last_read.filter(|_| initial.is_none()),
                    ));
                }
                now = now.max(self.place(complete, *read));
            }
            (last_read, known) = (Some(first), elements);
        }
        for &(element, add) in self.adds {
            if self.partition.answer(add).is_some() && known.binary_search(&element).is_err() {
                self.place_add((element, add), now, last_read)?;
            }
        }
        let is_idle = |at: &usize| {
            self.partition.answer(*at) == Some(&None)
                && super::element(self.partition, *at).is_none()
        };
        self.placed.extend(
            self.partition
                .all()
                .filter(is_idle)
                .map(|read| (Some(read), read)),
        );
        self.placed.sort_by_key(|(moment, _)| *moment);
        Ok(self.placed.into_iter().map(|(_, at)| at).collect())
    }

    fn place(&mut self, now: EarliestMoment, operation: usize) -> EarliestMoment {
        let moment = now.max(Some(operation));
        self.placed.push((moment, operation));
        moment
    }

    /// Returns the operation whose invocation makes `now` too late for another one.
    fn too_late(&self, now: EarliestMoment, operation: usize) -> Option<usize> {
        now.filter(|cause| self.partition.precedes(operation, *cause))
    }

    fn adds_of(&self, element: ValueNumber) -> &'a [(ValueNumber, usize)] {
        let rest = &self.adds[self.adds.partition_point(|(other, _)| *other < element)..];
        &rest[..rest
            .iter()
            .take_while(|(other, _)| *other == element)
            .count()]
    }

    /// Places the add of an element that `last_read` lacks.
    fn place_add(
        &mut self,
        (element, add): (ValueNumber, usize),
        now: EarliestMoment,
        last_read: Option<usize>,
    ) -> Result<(), Refutation> {
        match (self.too_late(now, add), last_read) {
            (None, _) => drop(self.place(now, add)),
            (Some(later), Some(read)) if super::element(self.partition, later).is_some() => {
                return Err(self.partition.refutation("lost element", |cite| {
                        let (add, later, read) = (cite.of(add), cite.of(later), cite.of(read));
                        format!("{add} ended before {later} began, yet {read} has the element of {later} without that of {add}.")
                    }));
            }
            (Some(last), _) => {
                // No placed read has the element.
                let placed = self.placed.iter().map(|(_, at)| *at);
                let reads = placed.filter(|at| super::element(self.partition, *at).is_none());
                let read = reads
                    .filter(|at| self.partition.precedes(add, *at))
                    .min()
                    .unwrap_or(last);
                return Err(lost(
                    self.partition,
                    add,
                    read,
                    self.sources.values.name(element),
                ));
            }
        }
        Ok(())
    }

    /// Explains a read that ended before `cause` began: an add of one of its elements, or a read without those that were `added`.
    /// `last_read` lacks these; it is given if the beginning is unknown.
    fn read_too_early(
        &self,
        read: usize,
        cause: usize,
        added: &[ValueNumber],
        last_read: Option<usize>,
    ) -> Refutation {
        let Some(element) = super::element(self.partition, cause) else {
            return self.partition.refutation("lost element", |cite| {
                let (read, cause) = (cite.of(read), cite.of(cause));
                let element = self.sources.values.name(added[0]);
                format!("{read} had returned the element {element} before {cause} began, which lacks it.")
            });
        };
        self.partition.refutation("read from the future", |cite| {
            let (read, add, name) = (
                cite.of(read),
                cite.of(cause),
                self.sources.values.name(element),
            );
            let lacking = last_read.filter(|_| added.contains(&element));
            let lacking = lacking.map(|other| {
                format!(
                    ", and {} shows that the set did not begin with it",
                    cite.of(other)
                )
            });
            format!(
                "{read} returned the element {name} before its first add, {add}, began{}.",
                lacking.unwrap_or_default()
            )
        })
    }

    /// Explains two reads, each with an element that the other lacks. The first one is missing if it is the beginning.
    fn not_nested(
        &self,
        (first, only_first): (Option<usize>, ValueNumber),
        (second, only_second): (usize, Option<&ValueNumber>),
    ) -> Refutation {
        let (partition, name) = (self.partition, |element| self.sources.values.name(element));
        let (Some(first), Some(&only_second)) = (first, only_second) else {
            return partition.refutation("lost element", |cite| {
                let (read, element) = (cite.of(second), name(only_first));
                format!("{read} lacks the element {element}, which the set had at the beginning.")
            });
        };
        for (element, has, lacks) in [(only_first, first, second), (only_second, second, first)] {
            let is_add = |at: &usize| super::element(partition, *at) == Some(element);
            let mut adds = partition.all().filter(is_add);
            match adds.clone().find(|add| partition.precedes(*add, lacks)) {
                Some(add) => return lost(partition, add, lacks, name(element)),
                None if has == second && adds.next().is_none() => {
                    return self.partition.unexpected(has, element, self.sources);
                }
                None => {}
            }
        }
        partition.refutation("incompatible reads", |cite| {
            let (first, second) = (cite.of(first), cite.of(second));
            let (one, other) = (name(only_first), name(only_second));
            format!("{first} has the element {one} without {other}, and {second} has {other} without {one}.")
        })
    }
}

/// Returns the elements of a sorted list that another one lacks.
fn difference<'a>(
    all: &'a [ValueNumber],
    mut other: &'a [ValueNumber],
) -> impl Iterator<Item = ValueNumber> + 'a {
    all.iter().copied().filter(move |element| {
        while other.first().is_some_and(|first| first < element) {
            other = &other[1..];
        }
        other.first() != Some(element)
    })
}
