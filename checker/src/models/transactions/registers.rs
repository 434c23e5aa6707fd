//! The dependencies on a key to which every value is written once.
//!
//! A read names its write, but not the order of the writes. That is known in part: the initial value comes first, a transaction's
//! write follows the value that it read, and a value precedes another one if an operation on it ended before one on the other began.

use rustc_hash::FxHashMap;

use super::{
    TransactionPartition,
    accesses::{KeyAccesses, StepKind},
    graph::{EdgeKind, Edges, Evidence, Vertex},
    schedule::RegisterUse,
};
use crate::models::{finding::Refutation, values::ValueNumber};

/// The greatest number of versions that are recorded as directly before one.
const PREDECESSORS_MAX: usize = 32;

/// The operations whose invocations show that a version is a later one.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum TimeInference {
    /// Its writer alone, which gives cycles that are easier to follow.
    Writers,
    /// Also its readers.
    Readers,
    /// The same, with edges between the writers. They guide the schedule, but a cycle of them would pass for G0.
    Everything,
}

/// The value that a transaction left in a key.
struct RegisterVersion {
    writer: Vertex,
    /// The transactions that read it, in order.
    readers: Vec<Vertex>,
}

/// A key with single values.
pub(super) struct RegisterKey {
    number: u32,
    /// The readers of the initial value, in order.
    initial: Vec<Vertex>,
    /// The versions in the order of their writers.
    versions: Vec<RegisterVersion>,
}

impl RegisterKey {
    /// Pairs the reads with their writes. `None` if a value is written twice.
    pub fn of(key: &KeyAccesses<'_>) -> Result<Option<RegisterKey>, Refutation> {
        let (mut versions, mut reads) = (Vec::new(), Vec::new());
        // For each value: the version of its transaction, and whether it is that version.
        let mut sources: FxHashMap<&[ValueNumber], (usize, bool)> = FxHashMap::default();
        for accesses in key.by_transaction() {
            let transaction = accesses[0].transaction;
            let last = accesses.iter().rposition(|one| one.kind == StepKind::Write);
            for (at, access) in accesses.iter().enumerate() {
                if access.kind == StepKind::Write {
                    let source = (versions.len(), Some(at) == last);
                    let is_repeated = sources.insert(access.content, source).is_some();
                    if is_repeated || Some(access.content) == key.initial {
                        return Ok(None);
                    }
                } else if at == 0 {
                    reads.push((transaction, access.content));
                } else if access.content != accesses[at - 1].content {
                    return Err(key.internal(transaction));
                }
            }
            versions.extend(last.map(|_| RegisterVersion {
                writer: transaction,
                readers: Vec::new(),
            }));
        }
        let (mut beginning, mut initial) = (key.initial, Vec::new());
        for (reader, value) in reads {
            match sources.get(value) {
                Some((version, is_last)) => {
                    key.check_source(versions[*version].writer, *is_last, reader)?;
                    versions[*version].readers.push(reader);
                }
                None if *beginning.get_or_insert(value) == value => initial.push(reader),
                None => return Err(key.unwritten(reader, value)),
            }
        }
        Ok(Some(RegisterKey {
            number: key.number,
            initial,
            versions,
        }))
    }

    /// Adds the dependencies, and marks the transactions whose writes were read.
    pub fn infer(
        &self,
        partition: &TransactionPartition<'_>,
        inference: TimeInference,
        edges: &mut Edges,
        is_seen: &mut [bool],
    ) {
        let writers: Vec<Vertex> = self.versions.iter().map(|one| one.writer).collect();
        edges.overwrite(&self.initial, &writers, self.number);
        for RegisterVersion { writer, readers } in &self.versions {
            is_seen[*writer as usize] |= !readers.is_empty();
            for reader in readers {
                edges.add(
                    (*writer, *reader),
                    EdgeKind::WriteRead,
                    self.number,
                    Evidence::None,
                );
            }
            let is_writer = |reader: &Vertex| writers.binary_search(reader).is_ok();
            let next: Vec<Vertex> = readers.iter().copied().filter(is_writer).collect();
            edges.overwrite(readers, &next, self.number);
        }
        self.infer_from_times(partition, inference, edges);
    }

    /// Orders each version after those that precede it in time, except where that follows through another one.
    fn infer_from_times(
        &self,
        partition: &TransactionPartition<'_>,
        inference: TimeInference,
        edges: &mut Edges,
    ) {
        let ends = self
            .versions
            .iter()
            .map(|one| (one.first_to_end(partition), one));
        let mut by_end: Vec<(Vertex, &RegisterVersion)> = ends.collect();
        by_end.sort_unstable_by_key(|(ended, _)| partition.completed(*ended as usize));
        // Of the versions up to each, the two that begin last.
        let latest = by_end
            .iter()
            .enumerate()
            .scan([None; 2], |two, (at, (_, one))| {
                let own = Some((one.last_to_begin(inference), at));
                *two = [two[0].max(own), two[1].max(two[0].min(own))];
                Some(*two)
            });
        let latest: Vec<[Option<(Vertex, usize)>; 2]> = latest.collect();
        let ended_before = |begun: Vertex| {
            by_end.partition_point(|(ended, _)| partition.precedes(*ended as usize, begun as usize))
        };
        for (own, (_, later)) in by_end.iter().enumerate() {
            let begun = later.last_to_begin(inference);
            let count = ended_before(begun);
            let two = latest[..count].last().into_iter().flatten().flatten();
            let Some((nearest_begun, nearest)) = two.copied().find(|(_, at)| *at != own) else {
                continue;
            };
            let others = (ended_before(nearest_begun)..count)
                .rev()
                .take(PREDECESSORS_MAX);
            let others = others.filter(|at| ![own, nearest].contains(at));
            for (ended, earlier) in others.chain([nearest]).map(|at| by_end[at]) {
                let evidence = Evidence::Times(ended, begun);
                for reader in &earlier.readers {
                    edges.add(
                        (*reader, later.writer),
                        EdgeKind::ReadWrite,
                        self.number,
                        evidence,
                    );
                }
                if inference == TimeInference::Everything {
                    let ends = (earlier.writer, later.writer);
                    edges.add(ends, EdgeKind::WriteWrite, self.number, evidence);
                }
            }
        }
    }

    /// Adds the claim of each transaction on this key, which is the lock with this number. Returns the readers of the initial value.
    pub fn claim(
        &self,
        partition: &TransactionPartition<'_>,
        lock: usize,
        has_effect: &[bool],
        claims: &mut [Vec<RegisterUse>],
    ) -> u32 {
        let readers = self.versions.iter().flat_map(|version| &version.readers);
        for reader in readers.chain(&self.initial) {
            claims[*reader as usize].push(RegisterUse::Read(lock));
        }
        let versions = || (self.versions.iter()).filter(|one| has_effect[one.writer as usize]);
        let span = |one: &RegisterVersion| {
            let begun = one.last_to_begin(TimeInference::Readers) as usize;
            let ended = one.first_to_end(partition) as usize;
            (partition.invoked(begun), partition.completed(ended))
        };
        let (mut begins, mut ends): (Vec<u32>, Vec<u32>) = versions().map(span).unzip();
        begins.sort_unstable();
        ends.sort_unstable();
        for version in versions() {
            let ((begin, end), own) = (span(version), &mut claims[version.writer as usize]);
            let before = ends.partition_point(|other| *other < begin);
            let after = begins.len() - begins.partition_point(|other| *other < end);
            let ordered = before + after - 2 * usize::from(end < begin);
            let has_read = own.last() == Some(&RegisterUse::Read(lock));
            own.push(RegisterUse::Write {
                lock,
                readers: version.readers.len() as u32,
                has_read,
                is_contested: !has_read && !version.readers.is_empty() && ordered + 1 < ends.len(),
                end,
            });
        }
        self.initial.len() as u32
    }
}

impl RegisterVersion {
    fn first_to_end(&self, partition: &TransactionPartition<'_>) -> Vertex {
        let all = self.readers.iter().copied().chain([self.writer]);
        let first = all.min_by_key(|one| partition.completed(*one as usize));
        first.unwrap_or(self.writer)
    }

    fn last_to_begin(&self, inference: TimeInference) -> Vertex {
        let reader = self
            .readers
            .last()
            .filter(|_| inference != TimeInference::Writers);
        reader.map_or(self.writer, |reader| self.writer.max(*reader))
    }
}
