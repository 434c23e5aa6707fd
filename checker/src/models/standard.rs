//! The models that the program offers, applied to the operations of a file.

use std::collections::BTreeSet;

use super::{
    Judgement, ModelVerdict, bank, counter, etcd,
    guess::SIGNS,
    mutex, queue, set, text, transactions,
    typed::{Inquiry, Premises},
};
use crate::{
    check::CheckLimits,
    history::InitialState,
    input::{ActionTable, RecordedAction},
};

/// A system that the program knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StandardModel {
    /// A register for each key, which `check/` judges.
    Registers,
    /// Strings with append.
    Text,
    /// Transactions over several keys.
    Transactions,
    /// A set.
    Set,
    /// A queue that may change the order of its elements.
    Queue,
    /// A queue that keeps the order of its elements.
    FifoQueue,
    /// A lock.
    Mutex,
    /// Accounts.
    Bank,
}

/// The result of a check.
#[derive(Clone, Debug)]
pub struct ModelReport {
    /// The verdict.
    pub verdict: ModelVerdict,
    /// The number of operations.
    pub operations: usize,
}

impl StandardModel {
    /// Recognises a system by the functions that its history calls.
    pub fn of_functions(functions: &BTreeSet<String>) -> StandardModel {
        let found = SIGNS
            .iter()
            .find(|(function, _)| functions.contains(*function));
        found.map_or(StandardModel::Registers, |(_, model)| *model)
    }
}

/// Judges the operations of a system that is no register. `initial` is the value of every key at the beginning. Errors: an
/// operation does not belong to the system.
pub fn check_actions(
    model: StandardModel,
    actions: &[RecordedAction],
    initial: &InitialState,
    limits: CheckLimits,
) -> Result<ModelReport, String> {
    let premises = Premises {
        initial: Some(initial).filter(|initial| **initial != InitialState::Absent),
        skips_nil: matches!(initial, InitialState::Value(_)),
    };
    let judgement =
        SystemKind::Standard(model).check(&ActionTable::of(actions), premises, limits.into())?;
    Ok(ModelReport {
        verdict: judgement.into(),
        operations: actions.len(),
    })
}

/// Any system that the program knows. [`StandardModel`] is exhaustive and public, so it cannot grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SystemKind {
    Standard(StandardModel),
    Counter,
    Etcd,
}

impl SystemKind {
    /// Returns the name of the model.
    pub fn name(self) -> &'static str {
        match self {
            SystemKind::Standard(StandardModel::Registers) => "registers",
            SystemKind::Standard(StandardModel::Text) => "text",
            SystemKind::Standard(StandardModel::Transactions) => "transactions",
            SystemKind::Standard(StandardModel::Set) => "set",
            SystemKind::Standard(StandardModel::Queue) => "queue",
            SystemKind::Standard(StandardModel::FifoQueue) => "fifo-queue",
            SystemKind::Standard(StandardModel::Mutex) => "mutex",
            SystemKind::Standard(StandardModel::Bank) => "bank",
            SystemKind::Counter => "counter",
            SystemKind::Etcd => "etcd",
        }
    }

    /// Returns whether the system has reads, for which `nil` may mean nothing.
    pub fn has_reads(self) -> bool {
        !matches!(
            self,
            SystemKind::Standard(
                StandardModel::Queue | StandardModel::FifoQueue | StandardModel::Mutex
            ) | SystemKind::Etcd
        )
    }

    /// Judges the operations. Errors: an operation or a premise does not belong to the system.
    pub fn check(
        self,
        actions: &ActionTable,
        premises: Premises<'_>,
        inquiry: Inquiry<'_>,
    ) -> Result<Judgement, String> {
        match self {
            SystemKind::Standard(model) => match model {
                StandardModel::Registers => Err("registers have a checker of their own".to_owned()),
                StandardModel::Text => text::check(actions, premises, inquiry),
                StandardModel::Transactions => transactions::check(actions, premises, inquiry),
                StandardModel::Set => set::check(actions, premises, inquiry),
                StandardModel::Queue => queue::check(actions, false, premises, inquiry),
                StandardModel::FifoQueue => queue::check(actions, true, premises, inquiry),
                StandardModel::Mutex => mutex::check(actions, premises, inquiry),
                StandardModel::Bank => bank::check(actions, premises, inquiry),
            },
            SystemKind::Etcd => etcd::check(actions, premises, inquiry),
            SystemKind::Counter => counter::check(actions, premises, inquiry),
        }
    }
}
