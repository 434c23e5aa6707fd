//! The true times at which entries were proposed and acknowledged, for the oracles of backups.

use std::collections::BTreeMap;

use sisyphus::{
    node::Event,
    types::{Index, LogPosition},
};
use sisyphus_sim_core::plan::{FaultKind, Plan};

/// The error of times that a server has rounded to milliseconds, in microseconds.
const ROUNDING_US: u64 = 3_000;

/// The times of all writes, in microseconds of the run.
#[derive(Debug, Default)]
pub(super) struct EntryTimes {
    /// False if the wall time of a server may be wrong. Then nothing is known about any time that it names.
    has_true_clocks: bool,
    /// The times at which the last acknowledged entry has advanced, and that entry.
    acknowledged: Vec<(u64, Index)>,
    /// The times of proposals that no node has applied.
    proposed: BTreeMap<LogPosition, u64>,
    /// The times at which the applied commands were proposed, and their entries.
    applied: Vec<(u64, Index)>,
    /// The number of elections so far.
    elections: u64,
    /// True if a fault may hold a process up or stop it.
    has_stalls: bool,
}

impl EntryTimes {
    /// The times of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        let faults = || plan.faults.iter().map(|fault| &fault.what);
        EntryTimes {
            has_true_clocks: !faults().any(|fault| matches!(fault, FaultKind::Clock { .. })),
            has_stalls: faults()
                .any(|fault| matches!(fault, FaultKind::Pause { .. } | FaultKind::Stop { .. })),
            ..EntryTimes::default()
        }
    }

    /// Records a proposal.
    pub fn stamped(&mut self, at: LogPosition, now_us: u64) {
        self.proposed.insert(at, now_us);
    }

    /// Records an event of a replica.
    pub fn event(&mut self, now_us: u64, event: &Event<'_>) {
        match event {
            Event::Acknowledged { at } if at.index > self.acknowledged() => {
                self.acknowledged.push((now_us, at.index));
            }
            Event::Applied { at, .. } => {
                let proposed = self.proposed.remove(at);
                self.applied.extend(proposed.map(|us| (us, at.index)));
            }
            Event::Leader { .. } => self.elections += 1,
            _ => {}
        }
    }

    /// Returns true if one leader has stamped and archived all entries without a pause, so that their dates are exact.
    pub fn has_exact_dates(&self) -> bool {
        self.elections == 1 && !self.has_stalls
    }

    /// Returns the last acknowledged entry.
    pub fn acknowledged(&self) -> Index {
        self.acknowledged.last().map_or(0, |(_, index)| *index)
    }

    /// Returns the last entry that was certainly acknowledged before a time that a server names.
    pub fn acknowledged_before(&self, time_us: u64) -> Index {
        let mut acknowledged = self.acknowledged.iter().rev();
        let last = acknowledged.find(|(us, _)| us + ROUNDING_US < time_us && self.has_true_clocks);
        last.map_or(0, |(_, index)| *index)
    }

    /// Returns the first entry that was certainly proposed after a time that a server names.
    pub fn proposed_after(&self, time_us: u64) -> Option<Index> {
        let mut applied = self.applied.iter();
        let first = applied.find(|(us, _)| *us > time_us + ROUNDING_US && self.has_true_clocks);
        first.map(|(_, index)| *index)
    }
}
