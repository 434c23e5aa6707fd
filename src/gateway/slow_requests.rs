//! The slow-request log of the node that received a request. The leader explains the time between the proposal of a
//! write and its result (`node/replica/slow_writes`). This part covers what happens on other nodes, and reads.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use super::{Gateway, SHARD};
use crate::{
    GatewayResult,
    env::{Clock, LogLimit},
    raft::RoleName,
    rpc::LeaderResult,
};

/// Reports slow requests, and counts failed writes. Clones share the limit on messages.
#[derive(Clone, Debug)]
pub(super) struct SlowRequests {
    slow_us: u64,
    limit: Arc<LogLimit>,
    /// The number of attempts to write that failed, or whose outcome is unknown.
    failed: Arc<AtomicU64>,
}

impl SlowRequests {
    /// Reports requests that take `slow_ms` or longer.
    pub(super) fn new(slow_ms: u64, clock: Clock) -> SlowRequests {
        SlowRequests {
            slow_us: slow_ms.saturating_mul(1_000),
            limit: Arc::new(LogLimit::new(clock)),
            failed: Arc::default(),
        }
    }

    /// Counts the result of an attempt to write.
    pub(super) fn count(&self, result: &GatewayResult<LeaderResult>) {
        let is_answered = matches!(
            result,
            Ok(LeaderResult::Applied { .. } | LeaderResult::NoSpace)
        );
        if !is_answered {
            self.failed.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Gateway {
    /// The number of attempts to write that failed on this node, or whose outcome is unknown.
    pub fn failed_writes(&self) -> u64 {
        self.slow.failed.load(Ordering::Relaxed)
    }

    /// Reports a read that began at `began_us`, had a reader at `ready_us`, and found `keys`, if it was slow.
    pub(super) fn report_slow_read(&self, began_us: u64, ready_us: u64, keys: u64) {
        let now_us = self.clock.now_us();
        if now_us.saturating_sub(began_us) < self.slow.slow_us {
            return;
        }
        if let Some(suppressed) = self.slow.limit.permit() {
            tracing::warn!(
                "{SHARD}: a read took {} ms: {} ms until this node was up to date{}, {} ms to read {keys} keys{suppressed}",
                (now_us - began_us) / 1_000,
                (ready_us - began_us) / 1_000,
                self.leader_hint(),
                (now_us - ready_us) / 1_000,
            );
        }
    }

    /// Reports a write that began at `began_us`, if it was slow and another node led.
    pub(super) fn report_slow_write(&self, began_us: u64, attempts: u32) {
        let took_us = self.clock.now_us().saturating_sub(began_us);
        if took_us < self.slow.slow_us {
            return;
        }
        let leader = self.leader_hint();
        if attempts == 1 && leader.is_empty() {
            return;
        }
        if let Some(suppressed) = self.slow.limit.permit() {
            tracing::warn!(
                "{SHARD}: a write took {} ms in {attempts} attempts{leader}{suppressed}",
                took_us / 1_000,
            );
        }
    }

    /// Returns a note about the leader, whose log can explain more; empty if this node leads.
    fn leader_hint(&self) -> String {
        match self.host.standing(SHARD) {
            Some(raft) if raft.role == RoleName::Leader => String::new(),
            Some(raft) => match raft.leader {
                Some(leader) => format!(" (see also the log of the leader {leader})"),
                None => " (there is no leader)".to_owned(),
            },
            None => String::new(),
        }
    }
}
