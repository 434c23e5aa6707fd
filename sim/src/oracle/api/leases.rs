//! LEAS, leases of clients: no lease ends earlier than its duration after the last renewal that a server has acknowledged.
//!
//! The duration counts from the moment at which that renewal reached the server. Clocks may run fast by as much as the plan
//! says. In runs with a clock that leaps no time is checked.

use std::collections::BTreeMap;

use sisyphus::{
    machine::{Access, AuthError},
    rpc::proto::etcdserverpb as pb,
    types::Index,
};
use sisyphus_sim_core::{
    api::{ApiRequest, ApiResponse},
    oracle::{OracleResult, Violation},
    plan::{FaultKind, Plan},
};

use super::{CallRecord, encoding::RightAnswer, reads::ReadCheck, window::CallWindow};
use crate::oracle::reference::{ReferenceStore, StoreMoment};

/// The resolution of simulated timers, in microseconds.
const TIMER_US: u64 = 2_000;

/// The oracle with the end of each lease.
#[derive(Debug, Default)]
pub(super) struct LeaseExpiry {
    /// The largest error of a clock's rate in millionths; `None` if a clock leaps.
    drift_ppm_max: Option<u64>,
    /// The earliest end of each lease in microseconds, by the entry that granted it.
    until_us: BTreeMap<Index, u64>,
}

/// Returns the largest error of a clock's rate in a plan, in millionths; `None` if a clock leaps.
pub(in crate::oracle) fn drift_ppm_max(plan: &Plan) -> Option<u64> {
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

    /// Records an acknowledged renewal of the lease that this entry has granted.
    fn renewed(&mut self, granted: Index, began_us: u64, ttl_s: u64) {
        let Some(drift_ppm) = self.drift_ppm_max else {
            return;
        };
        let until_us = began_us + ttl_s * 1_000_000 - ttl_s * drift_ppm.min(900_000) - TIMER_US;
        let known = self.until_us.entry(granted).or_default();
        *known = until_us.max(*known);
    }

    /// Checks that the lease may have ended which this entry has granted.
    fn ended(&self, id: i64, granted: Index, now_us: u64) -> OracleResult {
        match self.until_us.get(&granted) {
            Some(until_us) if now_us < *until_us => {
                let what = format!(
                    "lease {id} has ended {} µs too early for its holder",
                    until_us - now_us
                );
                Err(Violation::new("LEAS", what))
            }
            _ => Ok(()),
        }
    }

    /// Checks the leases that the last entry has ended, unless a call `is_requested` it.
    pub fn applied(
        &self,
        reference: &ReferenceStore,
        is_requested: bool,
        now_us: u64,
    ) -> OracleResult {
        let (before, after) = (
            reference.at(reference.applied() - 1).leases(),
            reference.now().leases(),
        );
        if is_requested || before.len() <= after.len() {
            return Ok(());
        }
        let mut ended = before.iter().filter(|(id, _)| !after.contains_key(id));
        ended.try_for_each(|(id, lease)| self.ended(*id, lease.granted, now_us))
    }

    /// Returns the responses to a request that asks the leader about leases, and records a renewal.
    pub fn expected(
        &mut self,
        check: &ReadCheck<'_>,
        call: &mut CallRecord,
    ) -> Result<Vec<RightAnswer>, Violation> {
        let window = check.window;
        match (&call.facts.request, check.response) {
            (ApiRequest::LeaseGrant(_), Some(ApiResponse::LeaseGrant(lease)))
                if !call.is_ambiguous =>
            {
                for entry in call.entries.iter().filter(|entry| entry.has_effect) {
                    self.renewed(
                        entry.at.index,
                        window.start.began_us,
                        lease.ttl.max(1) as u64,
                    );
                }
                Ok(Vec::new())
            }
            (ApiRequest::LeaseKeepAlive(_), _) if !call.renewals.is_empty() => {
                self.keep_alive(check, call.renewals.remove(0).0)
            }
            (ApiRequest::LeaseTimeToLive(request), _) => self.time_to_live(check, request),
            (ApiRequest::LeaseLeases(_), _) => Ok(list(check)),
            _ => Ok(Vec::new()),
        }
    }

    /// Returns the durations that the leader may report for a lease. `None` if it is gone, or has expired and is about to go.
    fn durations(
        &self,
        window: &CallWindow<'_>,
        id: i64,
        is_reported_gone: bool,
    ) -> Result<Vec<Option<u64>>, Violation> {
        let leases = window
            .reference
            .since(window.start.fresh)
            .map(|moment| moment.leases().get(&id).copied());
        let mut durations: Vec<Option<u64>> =
            leases.map(|lease| lease.map(|lease| lease.ttl_s)).collect();
        if is_reported_gone && !durations.contains(&None) {
            self.ended(
                id,
                window.reference.now().leases()[&id].granted,
                window.now_us,
            )?;
            durations.push(None);
        }
        durations.dedup();
        Ok(durations)
    }

    fn keep_alive(
        &mut self,
        check: &ReadCheck<'_>,
        id: i64,
    ) -> Result<Vec<RightAnswer>, Violation> {
        let (window, header) = (check.window, check.header.local());
        let found = match check.response {
            Some(ApiResponse::LeaseKeepAlive(found)) => Some(found.ttl),
            _ => None,
        };
        let checks = window
            .cases(window.start.caught_up)
            .map(|(moment, caller)| moment.lease_keys(caller, id, Access::Write));
        let (permitted, mut expected) = partition(checks);
        for ttl_s in self
            .durations(window, id, found == Some(0))?
            .into_iter()
            .filter(|_| !permitted.is_empty())
        {
            let ttl = ttl_s.unwrap_or(0) as i64;
            expected.push(Ok(ApiResponse::LeaseKeepAlive(
                pb::LeaseKeepAliveResponse { header, id, ttl },
            )));
        }
        // Another lease with this id may have been granted meanwhile.
        let [then, now] = [
            window.reference.at(window.start.fresh),
            window.reference.now(),
        ]
        .map(|at| at.leases().get(&id));
        if let Some(lease) = now.filter(|_| then == now && found > Some(0)) {
            self.renewed(lease.granted, window.start.began_us, lease.ttl_s);
        }
        Ok(expected)
    }

    fn time_to_live(
        &self,
        check: &ReadCheck<'_>,
        request: &pb::LeaseTimeToLiveRequest,
    ) -> Result<Vec<RightAnswer>, Violation> {
        let (window, header, id) = (check.window, check.header.local(), request.id);
        let found = match check.response {
            Some(ApiResponse::LeaseTimeToLive(found)) => found.ttl,
            _ => 0,
        };
        let keys = window
            .cases(window.start.fresh)
            .map(|(moment, caller)| match request.keys {
                true => moment.lease_keys(caller, id, Access::Read),
                false => Ok(Vec::new()),
            });
        let (keys, mut expected) = partition(keys);
        let response = |ttl, granted_ttl, keys| {
            Ok(ApiResponse::LeaseTimeToLive(pb::LeaseTimeToLiveResponse {
                header,
                id,
                ttl,
                granted_ttl,
                keys,
            }))
        };
        for ttl_s in self.durations(window, id, found < 0)? {
            match ttl_s.map(|ttl_s| ttl_s as i64) {
                None => expected.push(response(-1, 0, Vec::new())),
                Some(granted) => {
                    // A clock is at most ten times as fast as it should be, or leaps.
                    let passed_s = self
                        .drift_ppm_max
                        .map_or(granted, |_| 10 * (window.now_us / 1_000_000 + 1) as i64);
                    let remaining = found.clamp((granted - passed_s).max(0), granted);
                    expected.extend(
                        keys.iter()
                            .map(|keys| response(remaining, granted, keys.clone())),
                    );
                }
            }
        }
        Ok(expected)
    }
}

/// Separates the results of checks from their errors.
fn partition<T>(checks: impl Iterator<Item = Result<T, AuthError>>) -> (Vec<T>, Vec<RightAnswer>) {
    let mut parts = (Vec::new(), Vec::new());
    for check in checks {
        match check {
            Ok(value) => parts.0.push(value),
            Err(error) => parts.1.push(Err(error.into())),
        }
    }
    parts
}

/// Returns the lists of leases. A user gets one only if it may read the keys of every lease, each in a state of its own.
fn list(check: &ReadCheck<'_>) -> Vec<RightAnswer> {
    let (window, start) = (check.window, check.window.start);
    let reads = |id: i64| {
        let cases = window.cases(start.caught_up);
        cases.map(move |(moment, caller)| moment.lease_keys(caller, id, Access::Read).map(drop))
    };
    let logins = window
        .cases(start.fresh)
        .map(|(moment, caller)| moment.users().check_login(caller));
    let mut expected = partition(logins).1;
    let mut lists: Vec<_> = window
        .reference
        .since(start.fresh)
        .map(StoreMoment::leases)
        .collect();
    lists.dedup();
    let ids = lists.iter().flat_map(|leases| leases.keys());
    expected.extend(partition(ids.flat_map(|id| reads(*id))).1);
    lists.retain(|leases| leases.keys().all(|id| reads(*id).any(|read| read.is_ok())));
    expected.extend(lists.into_iter().map(|leases| {
        let leases = leases
            .keys()
            .map(|id| pb::LeaseStatus { id: *id })
            .collect();
        Ok(ApiResponse::LeaseLeases(pb::LeaseLeasesResponse {
            header: check.header.local(),
            leases,
        }))
    }));
    expected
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
        leases.renewed(3, 500_000, 1);
        leases.renewed(3, 100_000, 1);
        assert!(leases.ended(7, 3, 1_490_000).is_err());
        assert_eq!(leases.ended(7, 3, 1_500_000), Ok(()));
        assert_eq!(
            leases.ended(7, 4, 0),
            Ok(()),
            "a later lease with the same id"
        );
    }
}
