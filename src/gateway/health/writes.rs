//! The writes through this node that have failed since the last success, by shard.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;

use crate::{Gateway, GatewayResult, node::RaftStatus, rpc::LeaderResult, types::ShardId};

/// The time for which a failure counts, in microseconds. A node that gets no more writes cannot learn that they work again.
const MEMORY_US: u64 = 15_000_000;

/// The time that a write must have waited before a missing answer counts, in microseconds. Less shows an impatient caller.
const WAIT_US_MIN: u64 = 250_000;

/// The series of failures of each shard.
#[derive(Debug, Default)]
pub(crate) struct FailedWrites(Mutex<BTreeMap<ShardId, FailureSeries>>);

/// The failures since the last success. Times are in microseconds.
#[derive(Clone, Copy, Debug, Default)]
struct FailureSeries {
    /// The beginning of the first failed write, or the last success if that was later.
    began_us: u64,
    /// The end of the last failed write, and this node's replica at that time; `None` after a success.
    last: Option<(u64, RaftStatus)>,
}

/// An attempt to write. It counts as unanswered if it is dropped without a result, because its caller has left.
pub(crate) struct WatchedWrite<'a> {
    gateway: &'a Gateway,
    shard: ShardId,
    began_us: u64,
    is_answered: bool,
}

impl FailedWrites {
    pub(super) fn succeed(&self, shard: ShardId, now_us: u64) {
        let series = FailureSeries {
            began_us: now_us,
            last: None,
        };
        self.0.lock().insert(shard, series);
    }

    pub(super) fn fail(&self, shard: ShardId, raft: RaftStatus, began_us: u64, now_us: u64) {
        let mut all = self.0.lock();
        let series = all.entry(shard).or_default();
        if (series.last).is_none_or(|(ended_us, _)| began_us >= ended_us + MEMORY_US) {
            series.began_us = series.began_us.max(began_us);
        }
        series.last = Some((now_us, raft));
    }

    /// Returns the time for which the writes to a shard have failed. It is zero if the last failure is old, or if entries were
    /// applied under a later leader. A new term alone proves nothing, since leaders that cannot commit follow each other.
    pub(super) fn duration(&self, shard: ShardId, raft: RaftStatus, now_us: u64) -> Duration {
        let series = self.0.lock().get(&shard).copied().unwrap_or_default();
        let has_recovered = |then: RaftStatus| raft.term > then.term && raft.applied > then.applied;
        match series.last {
            Some((ended_us, then)) if now_us < ended_us + MEMORY_US && !has_recovered(then) => {
                Duration::from_micros(ended_us.saturating_sub(series.began_us))
            }
            _ => Duration::ZERO,
        }
    }
}

impl Gateway {
    /// Begins to watch an attempt to write.
    pub(crate) fn watch_write(&self, shard: ShardId) -> WatchedWrite<'_> {
        WatchedWrite {
            gateway: self,
            shard,
            began_us: self.clock.now_us(),
            is_answered: false,
        }
    }
}

impl WatchedWrite<'_> {
    /// Records the result. A refusal of the state machine is a success, since the command was committed.
    pub fn end(mut self, result: &GatewayResult<LeaderResult>) {
        let Gateway {
            clock, failures, ..
        } = self.gateway;
        match result {
            Ok(LeaderResult::Applied { .. }) => failures.succeed(self.shard, clock.now_us()),
            Ok(LeaderResult::NotDone(_)) => self.fail(),
            // The alarm is a finding of its own.
            Ok(LeaderResult::NoSpace) => {}
            Ok(_) | Err(_) => return,
        }
        self.is_answered = true;
    }

    /// Records the result of a step that comes before the command is sent. Its success proves nothing.
    pub fn end_preparation(mut self, has_succeeded: bool) {
        if !has_succeeded {
            self.fail();
        }
        self.is_answered = true;
    }

    fn fail(&self) {
        let (gateway, shard) = (self.gateway, self.shard);
        // These causes are findings of their own, which end as soon as the cause does.
        if gateway.is_leader_absent_for(|it| it == shard) || gateway.host.is_disputed(shard) {
            return;
        }
        let raft = gateway.host.standing(shard).unwrap_or_default();
        (gateway.failures).fail(shard, raft, self.began_us, gateway.clock.now_us());
    }
}

impl Drop for WatchedWrite<'_> {
    fn drop(&mut self) {
        if !self.is_answered && self.gateway.clock.now_us() >= self.began_us + WAIT_US_MIN {
            self.fail();
        }
    }
}
