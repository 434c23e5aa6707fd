//! The dependencies on a key to which every element is appended once. Its longest read shows the order of the appends.

use super::{
    accesses::{KeyAccesses, KeyStep, StepKind},
    graph::{EdgeKind, Edges, Evidence, Vertex},
};
use crate::models::{finding::Refutation, values::ValueNumber};

/// An append.
#[derive(Clone, Copy)]
struct Append {
    element: ValueNumber,
    transaction: Vertex,
    /// The element that its transaction appended to the key before.
    previous: Option<ValueNumber>,
    /// Its transaction appends nothing to the key afterwards.
    is_last: bool,
}

/// The reads of a transaction, without the elements that the key began with.
#[derive(Clone, Copy)]
struct ListRead<'a> {
    reader: Vertex,
    /// The elements of its last read.
    elements: &'a [ValueNumber],
    /// The number of those at the end that it had appended itself.
    own: usize,
}

/// A key with lists.
pub(super) struct ListKey<'a> {
    key: &'a KeyAccesses<'a>,
    /// The appends in the order of their elements.
    appends: Vec<Append>,
}

impl<'a> ListKey<'a> {
    /// Returns `None` if an element is appended twice.
    pub fn of(key: &'a KeyAccesses<'a>) -> Option<ListKey<'a>> {
        let mut appends: Vec<Append> = Vec::new();
        for access in key.all.iter().filter(|one| one.kind == StepKind::Append) {
            let last = appends.last_mut();
            let previous = last.filter(|last| last.transaction == access.transaction);
            let previous = previous.map(|previous| {
                previous.is_last = false;
                previous.element
            });
            appends.push(Append {
                element: access.content[0],
                transaction: access.transaction,
                previous,
                is_last: true,
            });
        }
        appends.sort_unstable_by_key(|append| append.element);
        let is_unique = appends.is_sorted_by(|one, next| one.element < next.element);
        is_unique.then_some(ListKey { key, appends })
    }

    /// Adds the dependencies, and marks the transactions whose appends were read.
    pub fn infer(&self, edges: &mut Edges, is_seen: &mut [bool]) -> Result<(), Refutation> {
        let (key, reads) = (self.key.number, self.reads()?);
        let Some(longest) = reads.iter().copied().max_by_key(|read| read.elements.len()) else {
            return Ok(());
        };
        let order = self.order(longest)?;
        // The readers that missed no append that another one saw.
        let mut latest = Vec::new();
        for read @ ListRead {
            reader,
            elements,
            own,
        } in reads
        {
            if !longest.elements.starts_with(elements) {
                self.order(read)?;
                return Err(self.incompatible(reader, longest.reader));
            }
            let read = &elements[..elements.len() - own];
            if let Some(last) = order[..read.len()].last() {
                self.key
                    .check_source(last.transaction, last.is_last, reader)?;
                edges.add(
                    (last.transaction, reader),
                    EdgeKind::WriteRead,
                    key,
                    Evidence::None,
                );
            }
            match order.get(read.len()) {
                Some(next) => {
                    let ends = (reader, next.transaction);
                    let is_known = self.key.partition.answer(ends.1 as usize).is_some();
                    let evidence = if is_known {
                        Evidence::None
                    } else {
                        Evidence::Read(longest.reader)
                    };
                    edges.add(ends, EdgeKind::ReadWrite, key, evidence);
                }
                None => latest.push(reader),
            }
        }
        let mut read: Vec<ValueNumber> = longest.elements.to_vec();
        read.sort_unstable();
        let unread = (self.appends.iter()).filter(|one| read.binary_search(&one.element).is_err());
        let mut unread: Vec<Vertex> = unread.map(|append| append.transaction).collect();
        unread.sort_unstable();
        unread.dedup();
        edges.overwrite(&latest, &unread, key);
        for (at, append) in order.iter().enumerate() {
            is_seen[append.transaction as usize] = true;
            let next = order
                .get(at + 1)
                .map(|next| std::slice::from_ref(&next.transaction));
            for next in next.unwrap_or(&unread) {
                let ends = (append.transaction, *next);
                edges.add(
                    ends,
                    EdgeKind::WriteWrite,
                    key,
                    Evidence::Read(longest.reader),
                );
            }
        }
        Ok(())
    }

    /// Returns the read of each transaction that has one.
    fn reads(&self) -> Result<Vec<ListRead<'a>>, Refutation> {
        let (mut reads, mut own) = (Vec::new(), Vec::new());
        for accesses in self.key.by_transaction() {
            let (reader, mut last, mut foreign) = (accesses[0].transaction, None, None);
            own.clear();
            for KeyStep { kind, content, .. } in accesses {
                if *kind == StepKind::Append {
                    own.push(content[0]);
                    continue;
                }
                let before = content.strip_suffix(&own[..]);
                if before.is_none() || *foreign.get_or_insert(before) != before {
                    return Err(self.key.internal(reader));
                }
                last = Some(ListRead {
                    reader,
                    elements: content,
                    own: own.len(),
                });
            }
            reads.extend(last);
        }
        let longest = reads
            .iter()
            .map(|read| read.elements)
            .max_by_key(|read| read.len());
        let longest = longest.unwrap_or_default();
        let unwritten = longest
            .iter()
            .take_while(|one| self.append(**one).is_none());
        let initial = self.key.initial.unwrap_or(&longest[..unwritten.count()]);
        for ListRead {
            reader,
            elements,
            own,
        } in &mut reads
        {
            let rest = elements
                .strip_prefix(initial)
                .filter(|rest| rest.len() >= *own);
            *elements = rest.ok_or_else(|| self.key.unwritten(*reader, elements))?;
        }
        Ok(reads)
    }

    fn append(&self, element: ValueNumber) -> Option<&Append> {
        let at = (self.appends).binary_search_by_key(&element, |append| append.element);
        at.ok().map(|at| &self.appends[at])
    }

    /// Returns the appends that a read shows.
    fn order(
        &self,
        ListRead {
            reader, elements, ..
        }: ListRead<'_>,
    ) -> Result<Vec<Append>, Refutation> {
        let (partition, name) = (self.key.partition, |element| self.key.values.name(element));
        let mut seen = rustc_hash::FxHashSet::default();
        let append = |element: &ValueNumber| {
            let unwritten = || self.key.unwritten(reader, std::slice::from_ref(element));
            let append = *self.append(*element).ok_or_else(unwritten)?;
            if let Some(previous) = append.previous.filter(|one| !seen.contains(one)) {
                return Err(partition.refutation("incompatible order", |cite| {
                    let writer = cite.of(append.transaction as usize);
                    let (reader, key) = (cite.of(reader as usize), self.key.name());
                    let (first, second) = (name(previous), name(*element));
                    format!("{writer} appended {first} and then {second} to key {key}, but {reader} read {second} without {first} before it.")
                }));
            }
            match seen.insert(*element) {
                true => Ok(append),
                false => Err(partition.refutation("duplicate element", |cite| {
                    let (reader, key) = (cite.of(reader as usize), self.key.name());
                    format!(
                        "{reader} read {} twice in key {key}, but it was appended once.",
                        name(*element)
                    )
                })),
            }
        };
        elements.iter().map(append).collect()
    }

    fn incompatible(&self, one: Vertex, other: Vertex) -> Refutation {
        self.key.partition.refutation("incompatible order", |cite| {
            let (one, other) = (
                cite.of(one.min(other) as usize),
                cite.of(one.max(other) as usize),
            );
            let key = self.key.name();
            format!(
                "{one} and {other} read lists of key {key} of which neither begins with the other."
            )
        })
    }
}
