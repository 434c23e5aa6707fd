//! The oracles of counters and of expiry.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    oracle::{OracleResult, Violation},
    plan::{FaultKind, Plan},
};

/// What the clients have done and seen.
pub(in crate::world) struct StringLedger {
    counters: BTreeMap<String, CounterLedger>,
    /// The keys that were set with a lifetime.
    pub(super) expiring: BTreeMap<String, ExpiringKey>,
    /// The most time by which wrong clocks can shorten a lifetime, in milliseconds.
    pub clock_gain_ms: u64,
}

/// A key that is only ever raised by one.
#[derive(Default)]
pub(super) struct CounterLedger {
    /// The highest value in any reply.
    pub shown: i64,
    /// The number of increments that were sent, less those that have certainly had no effect.
    pub possible: i64,
    /// The results of increments.
    results: BTreeSet<i64>,
}

/// A key whose write was acknowledged.
#[derive(Clone, Copy, Debug)]
pub(super) struct ExpiringKey {
    /// The time before which it must exist, in milliseconds; `u64::MAX` once it has lost its deadline.
    pub until_ms: u64,
    /// True if it may have lost its deadline.
    pub may_last: bool,
    /// True once a client has found it absent.
    pub is_gone: bool,
}

/// Returns a violation of the counters' oracle.
pub(super) fn miscounted(what: String) -> Violation {
    Violation::new("CNT", what)
}

impl CounterLedger {
    /// Checks a value of a request that began when `floor` had been shown.
    pub fn show(&mut self, value: i64, floor: i64) -> OracleResult {
        self.shown = self.shown.max(value);
        match (floor..=self.possible).contains(&value) {
            true => Ok(()),
            false => Err(miscounted(format!(
                "a counter is {value}, and not {floor} to {}",
                self.possible
            ))),
        }
    }

    /// Does the same for the result of an increment.
    pub fn raise(&mut self, value: i64, floor: i64) -> OracleResult {
        match self.results.insert(value) {
            true => self.show(value, floor + 1),
            false => Err(miscounted(format!("two increments have returned {value}"))),
        }
    }
}

impl StringLedger {
    /// The ledger of a run of `plan`.
    pub fn new(plan: &Plan) -> StringLedger {
        let drift_gain_ms = 2 * plan.safety_ms * plan.drift_ppm_max() / 1_000_000;
        let gains = plan.faults.iter().map(|fault| match fault.what {
            FaultKind::Clock { leap_ms, .. } => leap_ms + drift_gain_ms,
            _ => 0,
        });
        StringLedger {
            counters: BTreeMap::new(),
            expiring: BTreeMap::new(),
            clock_gain_ms: gains.sum(),
        }
    }

    pub(super) fn counter(&mut self, key: &str) -> &mut CounterLedger {
        self.counters.entry(key.to_owned()).or_default()
    }

    /// Checks that a key exists or not, by a request that began in the state `before` and has ended now.
    pub(super) fn observe(
        &mut self,
        key: &str,
        before: ExpiringKey,
        exists: bool,
        now_ms: u64,
    ) -> OracleResult {
        let state = self.expiring.get_mut(key).expect("the key was set");
        state.is_gone |= !exists;
        let what = match exists {
            true if before.is_gone => "has returned".to_owned(),
            false if now_ms + self.clock_gain_ms < before.until_ms => {
                format!("is gone, but was to last until {} ms", before.until_ms)
            }
            _ => return Ok(()),
        };
        Err(Violation::new("EXP", format!("{key} {what}")))
    }
}
