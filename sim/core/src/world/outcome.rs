//! The outcome of a run, and the record that the shrinker needs.

use std::sync::Arc;

use parking_lot::Mutex;
use sisyphus::types::Certainty;
use sisyphus_checker::history;

use super::World;
use crate::{coverage::Coverage, oracle::Violation, rare, trace::Lines};

/// The outcome of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunOutcome {
    /// The hash of all events.
    pub hash: u64,
    /// The number of events.
    pub events: u64,
    /// The first violation.
    pub violation: Option<Violation>,
    /// The time of the violation in milliseconds; `None` if it ended the run abruptly.
    pub violated_ms: Option<u64>,
    /// The number of the clients' operations by result.
    pub operations: OperationCounts,
    /// The operations that clients started, in order.
    pub begun: Vec<OperationStart>,
    /// The faults that struck, in order.
    pub strikes: Vec<FaultStart>,
    /// The indices of those without an end that were ended.
    pub cut_short: Vec<usize>,
    /// The virtual duration, in milliseconds.
    pub simulated_ms: u64,
    /// The CPU time, in microseconds.
    pub cpu_us: u64,
    /// The number of times that a process started.
    pub process_starts: u64,
    /// The number of warnings about strangers that the servers logged.
    pub warnings: u64,
    /// The rare events that the run reached.
    pub coverage: Coverage,
    /// The events as JSON lines, if requested.
    pub lines: Vec<String>,
    /// The history of the clients, if lines were requested and the run was not abandoned.
    pub history: Vec<history::Event>,
}

/// Operations by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OperationCounts {
    /// Done.
    pub done: u64,
    /// Not done.
    pub failed: u64,
    /// Unknown: possibly done.
    pub unknown: u64,
}

impl OperationCounts {
    /// Counts an operation.
    pub(super) fn count(&mut self, result: Certainty) {
        *match result {
            Certainty::Done => &mut self.done,
            Certainty::NotDone => &mut self.failed,
            Certainty::Unknown => &mut self.unknown,
        } += 1;
    }
}

/// The start of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OperationStart {
    /// The client.
    pub client: u64,
    /// The number of the operation among those of the client.
    pub operation: u64,
    /// The time in milliseconds.
    pub at_ms: u64,
}

/// The start of a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultStart {
    /// The index of the fault in the plan.
    pub place: usize,
    /// The time in milliseconds.
    pub at_ms: u64,
    /// For a fault that waited for an event: the number of the event among those of its kind in this millisecond.
    pub nth: u64,
}

/// The times of operations and faults, from which the shrinker makes a plan with fixed times.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RunRecord {
    /// The operations that clients started, in order.
    pub begun: Vec<OperationStart>,
    /// The faults that struck, in order.
    pub strikes: Vec<FaultStart>,
    /// The indices of the faults without an end that were ended, because the cluster could not do with them.
    pub cut_short: Vec<usize>,
}

/// The record of a run in progress. The caller shares it, so it survives a panic of the run.
#[derive(Clone, Debug, Default)]
pub struct Notes {
    /// The events as JSON lines, if requested.
    pub lines: Option<Lines>,
    /// The operations and faults.
    pub record: Arc<Mutex<RunRecord>>,
}

impl Notes {
    /// An empty record, with lines if `lines`.
    pub fn new(lines: bool) -> Self {
        Notes {
            lines: lines.then(Lines::default),
            record: Arc::default(),
        }
    }

    /// Returns the outcome of a run that was abandoned, with the record up to that point.
    pub fn of_broken(&self, violation: Violation) -> RunOutcome {
        let lines = self.lines.as_ref();
        let RunRecord { begun, strikes, .. } = std::mem::take(&mut *self.record.lock());
        RunOutcome {
            violation: Some(violation),
            begun,
            strikes,
            lines: lines.map_or(Vec::new(), |lines| std::mem::take(&mut lines.lock())),
            ..RunOutcome::default()
        }
    }
}

impl World {
    /// Records that these faults end, although their plan gives them no end.
    pub(crate) fn record_cut_short(&self, faults: impl Iterator<Item = usize>) {
        self.notes.record.lock().cut_short.extend(faults);
    }

    /// Returns the outcome of the run.
    pub(crate) fn outcome(&self) -> RunOutcome {
        let mut monitor = self.monitor.lock();
        let RunRecord {
            begun,
            strikes,
            cut_short,
        } = std::mem::take(&mut *self.notes.record.lock());
        RunOutcome {
            cut_short,
            hash: monitor.journal.hash(),
            events: monitor.journal.events(),
            violation: monitor.violation.take(),
            violated_ms: monitor.violated_us.map(|us| us / 1_000),
            operations: monitor.tally,
            coverage: monitor.rare.coverage(rare::seen().into_keys()),
            begun,
            strikes,
            simulated_ms: (self.now_us() - monitor.leapt_us) / 1_000,
            cpu_us: 0,
            process_starts: self.process_starts() + self.earlier_process_starts(),
            warnings: 0,
            history: match monitor.journal.has_lines() {
                true => self.client_events(),
                false => Vec::new(),
            },
            lines: monitor.journal.take_lines(),
        }
    }
}
