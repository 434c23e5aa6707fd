//! The absence of a leader, for clients that would rather ask another node than wait.
//!
//! An election is no reason to turn them away. So a leader counts as absent only after several election timeouts.

use std::time::Duration;

use super::{Gateway, RequestContext, SHARD};
use crate::{env::rare, types::ShardId};

/// The number of election timeouts after which a leader is absent, and the least time.
const ABSENT_TIMEOUTS: u32 = 3;
const ABSENT_TIME_MIN: Duration = Duration::from_millis(1_500);

/// The interval at which streams look for a leader.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Gateway {
    /// Returns true if this node knows a leader.
    pub fn has_leader(&self) -> bool {
        self.host.leader(SHARD).is_some()
    }

    /// Returns true if this node has known no leader of some shard for longer than an election takes.
    pub fn is_leader_absent(&self) -> bool {
        self.is_leader_absent_for(|_| true)
    }

    /// Does the same for the system group alone.
    #[doc(hidden)]
    pub fn is_system_leader_absent(&self) -> bool {
        self.is_leader_absent_for(|_| false)
    }

    /// Does the same for the system group, and for the data shards that a call `needs`.
    #[doc(hidden)]
    pub fn is_leader_absent_for(&self, needs: impl Fn(ShardId) -> bool) -> bool {
        let patience = self.absence();
        let mut groups = (0..=self.host.data_shards().unwrap_or(0)).map(ShardId);
        let is_absent = |shard| (self.host.leaderless_for(shard)).is_some_and(|it| it >= patience);
        groups.any(|shard| is_absent(shard) && (shard == SHARD || needs(shard)))
    }

    /// Returns the time without a leader after which it is absent.
    pub(super) fn absence(&self) -> Duration {
        let shortest = Duration::from_millis(100);
        let least = rare::interval("the absence of a leader", ABSENT_TIME_MIN, shortest);
        (self.limits.election_timeout() * ABSENT_TIMEOUTS).max(least)
    }

    /// Waits for the end of an election. False if there is no leader after it, or at the deadline.
    pub async fn await_leader(&self, context: &RequestContext) -> bool {
        while !self.has_leader() {
            if self.is_system_leader_absent() || !self.pause(context).await {
                return false;
            }
        }
        true
    }

    /// Waits until the leader is absent. One caller at a time looks for it, so that idle streams cost nothing. The future
    /// must be polled or dropped, since the others wait for it.
    pub async fn leader_absent(&self) {
        if self.is_leader_absent() {
            return;
        }
        let _looking = self.leader_lookout.acquire().await;
        while !self.is_leader_absent() {
            self.clock.sleep(CHECK_INTERVAL).await;
        }
    }

    /// Does the same for the system group, and for the data shards that a call `needs`.
    #[doc(hidden)]
    pub async fn leader_absent_for(&self, needs: impl Fn(ShardId) -> bool) {
        loop {
            self.leader_absent().await;
            if self.is_leader_absent_for(&needs) {
                return;
            }
            self.clock.sleep(CHECK_INTERVAL).await;
        }
    }
}
