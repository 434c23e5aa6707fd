//! LEAS, leases of clients: no lease ends earlier than its duration after the last renewal that its holder knows of.
//!
//! The duration counts from the moment at which the holder sent that renewal, which is the least that it may rely on.
//! Clocks may run fast by as much as the plan says. In runs with a clock that leaps nothing is checked.

use std::collections::BTreeMap;

use sisyphus::{
    machine::{Command, Request},
    node::Event,
    types::{NodeId, ShardId},
};
use sisyphus_sim_core::{
    oracle::{OracleResult, Violation},
    plan::{FaultKind, Plan},
};

use super::EventOracle;

/// The length of an encoded [`Request::LeaseRevoke`] without an identity.
const REVOCATION_BYTES: usize = 10;

/// The resolution of simulated timers, in microseconds.
const TIMER_US: u64 = 2_000;

/// The oracle with the end of each lease.
#[derive(Debug, Default)]
pub(super) struct LeaseExpiry {
    /// The largest error of a clock's rate in millionths; `None` if a clock leaps.
    drift_ppm_max: Option<u64>,
    /// The time of the current event, in microseconds.
    now_us: u64,
    /// The earliest end of each lease, in microseconds.
    until_us: BTreeMap<i64, u64>,
}

/// Returns the largest error of a clock's rate in a plan, in millionths; `None` if a clock leaps.
pub(super) fn drift_ppm_max(plan: &Plan) -> Option<u64> {
    let mut faults = plan.faults.iter();
    faults.try_fold(0, |most: u64, fault| match fault.what {
        FaultKind::Clock {
            leap_ms: 0,
            drift_ppm,
            ..
        } => Some(most.max(drift_ppm.unsigned_abs())),
        FaultKind::Clock { .. } => None,
        _ => Some(most),
    })
}

impl LeaseExpiry {
    /// The oracle of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        LeaseExpiry {
            drift_ppm_max: drift_ppm_max(plan),
            ..LeaseExpiry::default()
        }
    }

    /// Sets the time of the next event.
    pub fn set_time(&mut self, now_us: u64) {
        self.now_us = now_us;
    }

    /// Records an acknowledged renewal.
    pub fn renewed(&mut self, lease: i64, began_us: u64, ttl_s: u64) {
        let Some(drift_ppm) = self.drift_ppm_max else {
            return;
        };
        let ttl_us = ttl_s * 1_000_000;
        let until_us = began_us + ttl_us - ttl_us * drift_ppm / 1_000_000 - TIMER_US;
        let known = self.until_us.entry(lease).or_default();
        *known = until_us.max(*known);
    }

    /// Checks that a lease may have ended.
    pub fn ended(&self, lease: i64, now_us: u64) -> OracleResult {
        match self.until_us.get(&lease) {
            Some(until_us) if now_us < *until_us => {
                let what = format!(
                    "lease {lease:x} has ended {} µs too early for its holder",
                    until_us - now_us
                );
                Err(Violation::new("LEAS", what))
            }
            _ => Ok(()),
        }
    }
}

impl EventOracle for LeaseExpiry {
    fn event(&mut self, _: NodeId, _: ShardId, event: &Event<'_>) -> OracleResult {
        let Event::Applied { data, .. } = event else {
            return Ok(());
        };
        if data.len() != REVOCATION_BYTES {
            return Ok(());
        }
        match Command::decode((*data).clone()) {
            Ok(Command {
                request: Request::LeaseRevoke(lease),
                ..
            }) => self.ended(lease, self.now_us),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_no_earlier_than_its_duration_after_the_last_renewal() {
        let mut leases = LeaseExpiry {
            drift_ppm_max: Some(1_000),
            ..LeaseExpiry::default()
        };
        leases.renewed(7, 500_000, 1);
        leases.renewed(7, 100_000, 1);
        assert!(leases.ended(7, 1_490_000).is_err());
        assert_eq!(leases.ended(7, 1_500_000), Ok(()));
        assert_eq!(leases.ended(8, 0), Ok(()), "its holder knows of no renewal");
        let revoke = Command::anonymous(Request::LeaseRevoke(7)).encode();
        assert_eq!(revoke.len(), REVOCATION_BYTES);
    }
}
