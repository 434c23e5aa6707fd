//! The times of leases, which only the leader knows.
//!
//! Every replica follows the leases that exist. A leader gives each of them a deadline by its own monotonic clock, and
//! ends those that have passed theirs by entries of the log.
//!
//! No lease ends early:
//! * A keep-alive is answered after the leader was confirmed (`lease_requests`), which happened after the request arrived. A later
//!   leader was therefore elected after that, and starts with the whole duration.
//! * A leader that was deposed cannot commit the end of a lease.
//! * A leader that is too busy applying its log to answer keep-alives ends no lease meanwhile (`renewal_horizon`).
//!
//! No lease lives for ever: from time to time the leader records the remaining time of long leases, and the next leader
//! starts with that, rounded up. The first keep-alive after a record was proposed removes it, by an entry, before it is
//! answered. A new leader ends no lease until it has applied all such entries.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound::{Excluded, Unbounded},
};

use super::renewal_horizon::RenewalHorizon;
use crate::{
    env::rare,
    machine::{Command, GrantedLease, LeaseChange, Request},
    node::replica::{
        group::RaftGroup,
        proposer::{Proposer, RequestStep},
    },
    rpc::{LeaderResult, LeaseRequest, LeaseTime},
    types::Term,
};

/// A second in microseconds.
const SECOND_US: u64 = 1_000_000;

/// The most leases that are ended in one tick. Further ones wait, so that writes continue.
const ENDED_PER_TICK: usize = 100;

/// The interval at which remaining times are recorded, in seconds. Leases that are shorter need no record.
const CHECKPOINT_INTERVAL_S: usize = 300;

/// The most leases in one record.
const CHECKPOINT_LEASES_MAX: usize = 1_000;

/// The leases and their deadlines.
#[derive(Debug, Default)]
pub(crate) struct LeaseTimers {
    leases: BTreeMap<i64, LeaseTimer>,
    /// The deadlines of leases that this node has not tried to end.
    due: BTreeSet<(u64, i64)>,
    horizon: RenewalHorizon,
    /// The term in which the deadlines are valid; 0 if this node does not lead.
    led: Term,
    /// The time of the next record, in microseconds.
    next_checkpoint_us: u64,
    /// The last lease in the previous record, if that was full. The next tick continues after it.
    recorded_through: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
struct LeaseTimer {
    lease: GrantedLease,
    /// The time at which the lease ends, in microseconds.
    deadline_us: u64,
    /// The number of records of its remaining time that this leader has proposed and not applied.
    proposed_records: u32,
}

fn checkpoint_interval_s() -> u64 {
    rare::bound("the record of remaining times", CHECKPOINT_INTERVAL_S, 1) as u64
}

fn checkpoint_leases_max() -> usize {
    rare::bound("leases in a record", CHECKPOINT_LEASES_MAX, 1)
}

impl LeaseTimers {
    /// Creates the timers of the leases that exist.
    pub(super) fn new(leases: Vec<LeaseChange>) -> Self {
        let mut timers = LeaseTimers::default();
        timers.update(leases, 0);
        timers
    }

    /// Applies changes of leases.
    pub(super) fn update(&mut self, changes: Vec<LeaseChange>, now_us: u64) {
        for change in changes {
            match change {
                LeaseChange::Set(id, lease) => match self.leases.get_mut(&id) {
                    // A record of the remaining time changes no deadline.
                    Some(timer) if lease.remaining_s > 0 => {
                        timer.lease = lease;
                        timer.proposed_records = timer.proposed_records.saturating_sub(1);
                    }
                    Some(_) => self.record_removed(id, lease, now_us),
                    None => self.start(id, lease, now_us),
                },
                LeaseChange::Ended(id) => {
                    if let Some(timer) = self.leases.remove(&id) {
                        self.due.remove(&(timer.deadline_us, id));
                    }
                }
                LeaseChange::Replaced => {
                    self.leases.clear();
                    self.due.clear();
                }
            }
        }
    }

    /// Allows a lease its whole duration again. The deadline of a new leader may stem from the record.
    fn record_removed(&mut self, id: i64, lease: GrantedLease, now_us: u64) {
        if let Some(timer) = self.find(id) {
            self.start(id, lease, now_us);
            self.recording(id, timer.proposed_records);
        }
        self.leases
            .entry(id)
            .and_modify(|timer| timer.lease = lease);
    }

    /// Counts further proposed records of a lease.
    fn recording(&mut self, id: i64, records: u32) {
        self.leases
            .entry(id)
            .and_modify(|timer| timer.proposed_records += records);
    }

    fn start(&mut self, id: i64, lease: GrantedLease, now_us: u64) {
        let allowed_s = match lease.remaining_s {
            0 => lease.ttl_s,
            remaining_s => remaining_s,
        };
        let deadline_us = now_us.saturating_add(allowed_s.saturating_mul(SECOND_US));
        let timer = LeaseTimer {
            lease,
            deadline_us,
            proposed_records: 0,
        };
        if let Some(old) = self.leases.insert(id, timer) {
            self.due.remove(&(old.deadline_us, id));
        }
        self.due.insert((deadline_us, id));
    }

    /// Gives all leases new deadlines if this node has begun to lead. `term` is 0 if it does not lead.
    pub(super) fn lead(&mut self, term: Term, now_us: u64) {
        if std::mem::replace(&mut self.led, term) == term || term == 0 {
            return;
        }
        self.next_checkpoint_us = now_us + checkpoint_interval_s() * SECOND_US;
        self.recorded_through = None;
        let leases: Vec<(i64, GrantedLease)> =
            self.leases.iter().map(|(id, t)| (*id, t.lease)).collect();
        for (id, lease) in leases {
            self.start(id, lease, now_us);
        }
    }

    /// Returns the leases that have ended, at most [`ENDED_PER_TICK`].
    fn ended(&self, now_us: u64) -> Vec<i64> {
        let ended = self.due.iter().take_while(|(at_us, _)| *at_us <= now_us);
        ended
            .map(|(_, id)| *id)
            .take(rare::bound("leases that end in a tick", ENDED_PER_TICK, 1))
            .collect()
    }

    /// Records that the end of a lease was proposed. From now on it cannot be renewed.
    fn ending(&mut self, id: i64) {
        if let Some(timer) = self.leases.get(&id) {
            self.due.remove(&(timer.deadline_us, id));
        }
    }

    /// Returns a lease that has not ended.
    fn find(&self, id: i64) -> Option<LeaseTimer> {
        let timer = *self.leases.get(&id)?;
        self.due.contains(&(timer.deadline_us, id)).then_some(timer)
    }

    /// Returns the remaining seconds of the next leases for which a record is worthwhile.
    fn to_record(&self, now_us: u64) -> Vec<(i64, u64)> {
        let remaining_s =
            |timer: &LeaseTimer| timer.deadline_us.saturating_sub(now_us).div_ceil(SECOND_US);
        let start = self.recorded_through.map_or(Unbounded, Excluded);
        let long = self.leases.range((start, Unbounded)).filter(|(_, timer)| {
            let recorded_s = match timer.lease.remaining_s {
                0 => timer.lease.ttl_s,
                recorded_s => recorded_s,
            };
            let is_long = timer.lease.ttl_s > checkpoint_interval_s();
            is_long && remaining_s(timer) + checkpoint_interval_s() / 2 < recorded_s
        });
        // The rest would be 0, which stands for all of the duration.
        long.map(|(id, timer)| (*id, remaining_s(timer).max(1)))
            .take(checkpoint_leases_max())
            .collect()
    }
}

impl LeaseTimers {
    /// Answers a request as a confirmed leader. Errors: the id of a lease that cannot be renewed before the record of its
    /// remaining time is removed.
    pub(super) fn answer(
        &mut self,
        request: LeaseRequest,
        now_us: u64,
    ) -> Result<LeaderResult, i64> {
        Ok(match request {
            LeaseRequest::List => LeaderResult::Leases(self.leases.keys().copied().collect()),
            LeaseRequest::TimeToLive(id) => {
                LeaderResult::Lease(self.find(id).map(|timer| LeaseTime {
                    granted_s: timer.lease.ttl_s,
                    remaining_s: timer.deadline_us.saturating_sub(now_us) / SECOND_US,
                }))
            }
            LeaseRequest::KeepAlive(id) => match self.find(id) {
                None => LeaderResult::Lease(None),
                Some(timer) if timer.lease.remaining_s > 0 || timer.proposed_records > 0 => {
                    return Err(id);
                }
                Some(timer) => {
                    self.start(id, timer.lease, now_us);
                    LeaderResult::Lease(Some(LeaseTime {
                        granted_s: timer.lease.ttl_s,
                        remaining_s: timer.lease.ttl_s,
                    }))
                }
            },
        })
    }

    /// Ends the leases that have expired, and records the remaining times of others. For the leader.
    pub(super) fn tick(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) {
        let now_us = group.now_us();
        if self.led != group.raft.term() || !group.has_applied_own_term() {
            return;
        }
        let through_us = self
            .horizon
            .advance(group.raft.commit(), group.applied(), now_us);
        for id in self.ended(through_us) {
            let request = Command::of_cluster(Request::LeaseRevoke(id), proposer.cluster_version());
            let RequestStep::Proposed(_) = proposer.propose(group, request.encode()) else {
                return;
            };
            rare::probe("a lease expired");
            self.ending(id);
        }
        if now_us >= self.next_checkpoint_us {
            self.record(group, proposer, now_us);
        }
    }

    /// Proposes a record of remaining times. If that is not possible now, the next tick repeats it.
    fn record(&mut self, group: &mut RaftGroup, proposer: &mut Proposer, now_us: u64) {
        let remaining = self.to_record(now_us);
        if !remaining.is_empty() {
            let command = Command::anonymous(Request::LeaseCheckpoint(remaining.clone()));
            let RequestStep::Proposed(_) = proposer.propose(group, command.encode()) else {
                return;
            };
        }
        self.recorded(&remaining, now_us);
    }

    /// Notes a proposed record. The round ends with the first one that is not full.
    fn recorded(&mut self, remaining: &[(i64, u64)], now_us: u64) {
        for (id, _) in remaining {
            self.recording(*id, 1);
        }
        let is_full = remaining.len() == checkpoint_leases_max();
        self.recorded_through = remaining.last().filter(|_| is_full).map(|(id, _)| *id);
        if !is_full {
            self.next_checkpoint_us = now_us + checkpoint_interval_s() * SECOND_US;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(ttl_s: u64, remaining_s: u64) -> GrantedLease {
        GrantedLease { ttl_s, remaining_s }
    }

    /// The leases that have ended at this second.
    fn ended(timers: &LeaseTimers, at_s: u64) -> Vec<i64> {
        timers.ended(at_s * SECOND_US)
    }

    #[test]
    fn a_new_leader_allows_the_whole_duration_or_what_was_recorded() {
        let all = vec![
            LeaseChange::Set(1, lease(10, 0)),
            LeaseChange::Set(2, lease(1_000, 5)),
        ];
        let mut timers = LeaseTimers::new(all);
        timers.lead(7, 100 * SECOND_US);
        assert_eq!(ended(&timers, 104), [0; 0]);
        assert_eq!(ended(&timers, 105), [2]);
        assert_eq!(ended(&timers, 110), [2, 1]);
        timers.lead(0, 110 * SECOND_US);
        timers.lead(8, 120 * SECOND_US);
        assert_eq!(ended(&timers, 124), [0; 0]);
    }

    #[test]
    fn the_removal_of_a_record_that_a_new_leader_applies_late_allows_the_whole_duration() {
        let mut timers = LeaseTimers::new(vec![LeaseChange::Set(1, lease(1_000, 5))]);
        timers.lead(7, 0);
        timers.update(vec![LeaseChange::Set(1, lease(1_000, 0))], 0);
        assert_eq!(ended(&timers, 999), [0; 0]);
        assert_eq!(ended(&timers, 1_000), [1]);
    }

    #[test]
    fn a_proposed_record_counts_until_it_is_applied() {
        let mut timers = LeaseTimers::new(vec![LeaseChange::Set(1, lease(1_000, 700))]);
        timers.recording(1, 1);
        for (remaining_s, proposed) in [(0, 1), (400, 0)] {
            timers.update(vec![LeaseChange::Set(1, lease(1_000, remaining_s))], 0);
            assert_eq!(timers.leases[&1].proposed_records, proposed);
        }
    }

    #[test]
    fn a_lease_whose_end_was_proposed_is_not_found_and_not_ended_again() {
        let mut timers = LeaseTimers::default();
        timers.lead(1, 0);
        timers.update(vec![LeaseChange::Set(1, lease(10, 0))], 0);
        assert!(timers.find(1).is_some());
        assert_eq!(ended(&timers, 10), [1]);
        timers.ending(1);
        assert!(timers.find(1).is_none());
        assert_eq!(ended(&timers, 20), [0; 0]);
        timers.update(vec![LeaseChange::Ended(1)], 0);
        assert!(timers.leases.is_empty());
    }

    #[test]
    fn a_round_records_all_leases_however_many_they_are() {
        let all = (1..=2_500).map(|id| LeaseChange::Set(id, lease(3_600, 0)));
        let mut timers = LeaseTimers::new(all.collect());
        timers.lead(1, 0);
        let now_us = 300 * SECOND_US;
        let mut ids = Vec::new();
        while now_us >= timers.next_checkpoint_us {
            let record = timers.to_record(now_us);
            ids.extend(record.iter().map(|(id, _)| *id));
            timers.recorded(&record, now_us);
        }
        assert_eq!(ids, Vec::from_iter(1..=2_500));
    }

    #[test]
    fn remaining_times_are_recorded_for_long_leases_without_keep_alives() {
        let all = vec![
            LeaseChange::Set(1, lease(3_600, 0)),
            LeaseChange::Set(2, lease(60, 0)),
        ];
        let mut timers = LeaseTimers::new(all);
        timers.lead(1, 0);
        assert_eq!(timers.to_record(100 * SECOND_US), []);
        assert_eq!(timers.to_record(300 * SECOND_US), [(1, 3_300)]);
        assert_eq!(
            timers.to_record(300 * SECOND_US + 1),
            [(1, 3_300)],
            "rounded up"
        );
        timers.update(vec![LeaseChange::Set(1, lease(3_600, 3_300))], 0);
        assert_eq!(timers.to_record(300 * SECOND_US), []);
        assert_eq!(timers.to_record(5_000 * SECOND_US), [(1, 1)]);
    }
}
