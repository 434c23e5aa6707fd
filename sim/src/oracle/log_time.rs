//! CLK, log time: between two committed commands it advances by no more than the time that passed between their
//! proposals. So nothing that is measured in it ends early, whichever nodes restart or lead.
//!
//! Clocks may run fast by as much as the plan says. In runs with a clock that leaps nothing is checked.

use std::collections::BTreeMap;

use sisyphus::{
    node::Event,
    types::{LogPosition, NodeId, ShardId},
};
use sisyphus_sim_core::{
    oracle::{OracleResult, Violation},
    plan::Plan,
};

use super::{EventOracle, api::drift_ppm_max};

/// The error of rounding to milliseconds, in microseconds.
const ROUNDING_US: u64 = 2_000;

/// The oracle with the stamps of leaders.
#[derive(Debug, Default)]
pub(super) struct LogTime {
    /// The largest error of a clock's rate in millionths; `None` if a clock leaps.
    drift_ppm_max: Option<u64>,
    /// The stamps of entries that no node has applied.
    proposed: BTreeMap<LogPosition, Stamp>,
    /// The highest stamp of an applied entry.
    latest: Option<Stamp>,
}

#[derive(Clone, Copy, Debug)]
struct Stamp {
    log_time_ms: u64,
    /// The true time, in microseconds.
    made_us: u64,
}

impl LogTime {
    /// The oracle of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        LogTime {
            drift_ppm_max: drift_ppm_max(plan),
            ..LogTime::default()
        }
    }

    /// Records the stamp of a proposal.
    pub fn stamped(&mut self, at: LogPosition, log_time_ms: u64, made_us: u64) {
        self.proposed.insert(
            at,
            Stamp {
                log_time_ms,
                made_us,
            },
        );
    }

    fn applied(&mut self, at: LogPosition) -> OracleResult {
        let (Some(stamp), Some(drift_ppm)) = (self.proposed.remove(&at), self.drift_ppm_max) else {
            return Ok(());
        };
        let before = *self.latest.get_or_insert(stamp);
        let Some(advanced_ms) = stamp.log_time_ms.checked_sub(before.log_time_ms) else {
            return Ok(());
        };
        self.latest = Some(stamp);
        let passed_us = stamp.made_us.saturating_sub(before.made_us);
        // Drift scales the true length of what a clock measures.
        let least_us = (advanced_ms * 1_000).saturating_sub(ROUNDING_US);
        if least_us.saturating_sub(least_us * drift_ppm / 1_000_000) <= passed_us {
            return Ok(());
        }
        let passed_ms = passed_us / 1_000;
        let what = format!(
            "entry {at} advances log time by {advanced_ms} ms, but {passed_ms} ms have passed"
        );
        Err(Violation::new("CLK", what))
    }
}

impl EventOracle for LogTime {
    fn event(&mut self, _: NodeId, _: ShardId, event: &Event<'_>) -> OracleResult {
        match event {
            Event::Applied { at, .. } => self.applied(*at),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_time_may_lag_but_not_jump() {
        let mut oracle = LogTime {
            drift_ppm_max: Some(0),
            ..LogTime::default()
        };
        let mut apply = |index, log_time_ms, made_ms: u64| {
            let at = LogPosition { term: index, index };
            oracle.stamped(at, log_time_ms, made_ms * 1_000);
            oracle.applied(at).is_ok()
        };
        assert!(apply(1, 100, 100) && apply(2, 110, 5_000) && apply(3, 210, 5_100));
        assert!(!apply(4, 5_200, 5_200));
    }
}
