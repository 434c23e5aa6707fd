//! The history that a leader discards by itself is older than the configured limit.

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus::{
    config::HistoryLimit,
    machine::{Command, Request},
    types::{LogPosition, Revision},
};
use sisyphus_sim_core::{
    oracle::{OracleResult, Violation},
    plan::Plan,
};

use super::drift_ppm_max;
use crate::oracle::reference::ReferenceStore;

/// The error of times that servers have rounded to milliseconds, in microseconds.
const ROUNDING_US: u64 = 10_000;

/// The oracle with the ages of all revisions.
pub(super) struct RetainedHistory {
    limit: HistoryLimit,
    /// The largest error of a clock's rate in millionths; `None` if a clock leaps.
    drift_ppm_max: Option<u64>,
    /// The times of the proposals that no node has applied, in microseconds.
    proposed_us: BTreeMap<LogPosition, u64>,
    /// The times at which the revisions were proposed.
    written_us: BTreeMap<Revision, u64>,
}

impl RetainedHistory {
    /// The oracle of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        RetainedHistory {
            limit: plan.history.unwrap_or_default(),
            drift_ppm_max: drift_ppm_max(plan),
            proposed_us: BTreeMap::new(),
            written_us: BTreeMap::new(),
        }
    }

    /// Records a proposal.
    pub fn stamped(&mut self, at: LogPosition, now_us: u64) {
        self.proposed_us.insert(at, now_us);
    }

    /// Checks the entry that the reference store has just applied. `is_requested` is true if a client has sent it.
    pub fn applied(
        &mut self,
        reference: &ReferenceStore,
        (at, data): (LogPosition, &Bytes),
        is_requested: bool,
    ) -> OracleResult {
        let Some(proposed_us) = self.proposed_us.remove(&at) else {
            return Ok(());
        };
        let (before, after) = (reference.at(at.index - 1), reference.now());
        let (first, latest) = (after.compacted(), after.revision());
        if latest > before.revision() {
            self.written_us.insert(latest, proposed_us);
        }
        let is_compaction = |command: Command| matches!(command.request, Request::Compact(_));
        if is_requested
            || first == before.compacted()
            || !Command::decode(data.clone()).is_ok_and(is_compaction)
        {
            return Ok(());
        }
        let is_kept = match self.limit {
            HistoryLimit::Forever => false,
            HistoryLimit::Revisions(count) => first + count <= latest,
            HistoryLimit::Duration { ms } => self.may_be_older(first, ms, proposed_us),
        };
        if is_kept {
            return Ok(());
        }
        let what = format!(
            "entry {at} discards the history before revision {first} of {latest}, but the limit is {}",
            self.limit
        );
        Err(Violation::new("API", what))
    }

    /// Returns true if a revision may have reached an age, by the fastest clock.
    fn may_be_older(&self, revision: Revision, age_ms: u64, now_us: u64) -> bool {
        let (Some(written_us), Some(drift_ppm)) =
            (self.written_us.get(&revision), self.drift_ppm_max)
        else {
            return true;
        };
        let least_us = (age_ms * 1_000).saturating_sub(age_ms * drift_ppm / 1_000);
        written_us + least_us <= now_us + ROUNDING_US
    }
}
