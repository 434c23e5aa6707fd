//! The steps of all transactions by key, and the anomalies that need no cycle.

use super::{KeyNames, NO_LIST, TransactionPartition, graph::Vertex};
use crate::models::{
    finding::Refutation,
    sequences::ContentStep,
    values::{ValueNumber, ValueTable},
};

/// The kind of a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum StepKind {
    Read,
    Write,
    Append,
}

/// A step of a transaction, with the content that it read or wrote.
pub(super) struct KeyStep<'a> {
    pub key: u32,
    pub transaction: Vertex,
    pub kind: StepKind,
    pub content: &'a [ValueNumber],
}

/// Returns the steps in the order of their keys, and then of their transactions. Reads that say nothing are left out.
pub(super) fn by_key<'a>(partition: &TransactionPartition<'a>) -> Vec<KeyStep<'a>> {
    let mut all = Vec::new();
    for (transaction, operation) in (0..).zip(&partition.operations) {
        let mut reads = operation.completed.iter().flat_map(|(_, reads)| reads);
        for step in &operation.call {
            let (kind, content) = match step {
                ContentStep::Read(_) => (StepKind::Read, reads.next().and_then(Option::as_ref)),
                ContentStep::Write(_, content) => (StepKind::Write, Some(content)),
                ContentStep::Append(_, content) => (StepKind::Append, Some(content)),
            };
            all.extend(content.map(|content| KeyStep {
                key: step.key() as u32,
                transaction,
                kind,
                content,
            }));
        }
    }
    all.sort_by_key(|access| access.key);
    all
}

/// The steps on one key.
pub(super) struct KeyAccesses<'a> {
    pub number: u32,
    pub all: &'a [KeyStep<'a>],
    /// The content at the beginning, if it is known.
    pub initial: Option<&'a [ValueNumber]>,
    pub partition: &'a TransactionPartition<'a>,
    pub values: &'a ValueTable,
    pub names: &'a KeyNames,
}

impl<'a> KeyAccesses<'a> {
    /// Returns the steps of each transaction.
    pub fn by_transaction(&self) -> impl Iterator<Item = &'a [KeyStep<'a>]> + use<'a> {
        (self.all).chunk_by(|one, next| one.transaction == next.transaction)
    }

    /// Returns whether a step is of this kind.
    pub fn has(&self, kind: StepKind) -> bool {
        self.all.iter().any(|access| access.kind == kind)
    }

    /// Returns the name of the key.
    pub fn name(&self) -> &str {
        self.values.name(self.names.all[self.number as usize])
    }

    /// Errors: a transaction read its own later write, or a write that is not the last one of its transaction.
    pub fn check_source(
        &self,
        writer: Vertex,
        is_last: bool,
        reader: Vertex,
    ) -> Result<(), Refutation> {
        if writer == reader {
            return Err(self.internal(reader));
        }
        match is_last {
            true => Ok(()),
            false => Err(self.partition.refutation("G1b", |cite| {
                let (writer, reader) = (cite.of(writer as usize), cite.of(reader as usize));
                let key = self.name();
                format!("{writer} wrote key {key} several times, and {reader} read it between two of these writes.")
            })),
        }
    }

    /// Explains a transaction whose read contradicts its own other steps.
    pub fn internal(&self, transaction: Vertex) -> Refutation {
        self.partition.refutation("internal", |cite| {
            let (transaction, key) = (cite.of(transaction as usize), self.name());
            format!("A read of key {key} in {transaction} contradicts another step of the same transaction.")
        })
    }

    /// Explains a read of a content that no transaction with an effect wrote.
    pub fn unwritten(&self, reader: Vertex, content: &[ValueNumber]) -> Refutation {
        let key = self.name();
        let (shown, failed) = match content {
            [value] | [value, NO_LIST] if *value != NO_LIST => (
                self.values.name(*value).to_owned(),
                self.names.failed_writes.get(&(self.number, *value)),
            ),
            _ => (super::content_text(self.values, content), None),
        };
        match failed {
            Some(writer) => self.partition.refutation("G1a", |cite| {
                let (writer, reader) = (cite.of_file(*writer), cite.of(reader as usize));
                format!("{writer} failed, yet {reader} read its write of {shown} to key {key}.")
            }),
            None => self.partition.refutation("unexpected value", |cite| {
                let reader = cite.of(reader as usize);
                format!("{reader} read {shown} in key {key}, which no transaction put there.")
            }),
        }
    }
}
