//! The status of a node, for monitoring.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;

use crate::{
    cluster::{ClusterOrigin, Roster},
    lsm,
    node::SpaceStatus,
    raft,
    types::{Index, LogPosition, NodeId, Revision, ShardId, Term},
};

/// The status of a node and its shards.
#[derive(Clone, Debug, Serialize)]
pub struct Status {
    /// The cluster id.
    pub cluster: u64,
    /// The node's id.
    pub node: NodeId,
    /// The reason why the node has stopped serving, if it has failed.
    pub failure: Option<String>,
    /// True if the process ends for this failure; false if it stays up and is not ready.
    pub is_fatal: bool,
    /// The space on the node's disk.
    pub disk: SpaceStatus,
    /// The shards, by id.
    pub shards: Vec<ShardStatus>,
}

/// The status of a shard on one node.
#[derive(Clone, Debug, Serialize)]
pub struct ShardStatus {
    /// The shard's id.
    pub shard: ShardId,
    /// The applied membership.
    pub roster: Roster,
    /// The status of Raft.
    #[serde(flatten)]
    pub raft: RaftStatus,
    /// The latest revision that reads can see.
    pub revision: Revision,
    /// The oldest revision that reads can ask for.
    pub compacted: Revision,
    /// The members whose disks are nearly full, as this node knows them.
    pub low_on_space: BTreeSet<NodeId>,
    /// The members for which an operator has raised the alarm that there is no space; 0 stands for all.
    pub alarms: BTreeSet<NodeId>,
    /// The damage of the node's state, which a snapshot from the leader is about to replace; `None` if there is none.
    pub damage: Option<String>,
    /// The other members as this leader sees them; empty on other nodes.
    pub followers: BTreeMap<NodeId, FollowerStatus>,
    /// The statistics of the storage engine.
    pub lsm: lsm::Stats,
}

/// A member as its leader sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FollowerStatus {
    /// False if it has not answered for several election timeouts.
    pub is_reachable: bool,
    /// The number of entries in the leader's log that it has not confirmed.
    pub lag_entries: u64,
    /// The last entry that it has confirmed to this leader. Until the first, its lag counts the whole log.
    #[serde(skip)]
    pub(super) confirmed: Index,
    /// The number of ticks since it was last active.
    #[serde(skip)]
    pub(super) silent_ticks: u32,
    /// The durations between heartbeats and their answers.
    #[serde(skip)]
    pub round_trips: RoundTrips,
}

impl FollowerStatus {
    /// Returns the lag in entries; `None` if the leader does not know where the member's log ends.
    #[doc(hidden)]
    pub fn known_lag(&self) -> Option<u64> {
        (self.is_reachable && self.confirmed > 0).then_some(self.lag_entries)
    }

    /// Returns the last entry that it has confirmed; `None` if it has all.
    #[doc(hidden)]
    pub fn behind_at(&self) -> Option<Index> {
        (self.lag_entries > 0).then_some(self.confirmed)
    }
}

/// A histogram of the round trips to a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RoundTrips {
    /// The number of round trips of at most [`Self::bound_us`], and longer than the bound before; in the last bucket
    /// all longer ones.
    pub buckets: [u64; 16],
    /// The sum of all round trips in microseconds.
    pub sum_us: u64,
}

impl RoundTrips {
    /// Returns the upper bound of a bucket in microseconds: 100 for the first, and twice as much for each further one.
    /// `None` for the last one.
    pub fn bound_us(&self, bucket: usize) -> Option<u64> {
        (bucket + 1 < self.buckets.len()).then(|| 100 << bucket)
    }

    /// Adds a round trip.
    pub(super) fn add(&mut self, us: u64) {
        let fits = |bucket: &usize| self.bound_us(*bucket).is_none_or(|bound_us| us <= bound_us);
        let bucket = (0..self.buckets.len()).find(fits);
        self.buckets[bucket.unwrap_or_default()] += 1;
        self.sum_us += us;
    }
}

impl ShardStatus {
    /// Returns the members with an alarm for lack of space, whether their disks are nearly full or an operator has raised
    /// it.
    pub fn space_alarms(&self) -> BTreeSet<NodeId> {
        &self.low_on_space | &self.alarms
    }
}

/// The Raft status of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RaftStatus {
    /// Its role.
    pub role: raft::RoleName,
    /// Its current term.
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The commit index.
    pub commit: Index,
    /// The index of the last applied entry.
    pub applied: Index,
    /// The last entry in the log.
    pub last: LogPosition,
    /// The index of the first entry in the log.
    pub first: Index,
    /// True while the node has lost log entries. Until it has them again, it neither votes nor starts elections.
    pub recovering: bool,
    /// A committed entry that this node and another one do not agree on, because a disk has lost synced data.
    pub conflict: Option<LogPosition>,
    /// The number of times that this process has learned of a new leader, or has become one.
    pub leader_changes: u64,
    /// The number of writes of clients and followers that this node has passed on, and whose fate is open.
    pub pending: u64,
    /// The number of read groups that this process has answered under a leader lease, without a round of
    /// heartbeats.
    pub lease_reads: u64,
    /// True while the node applies no new entries, because its disk is full or does not respond, or because its
    /// state is damaged.
    pub is_stalled: bool,
    /// True while the state machine is empty and waits for a snapshot that replaces a damaged one.
    pub lacks_state: bool,
}

/// The possible staleness of a read that does not contact other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Behind {
    /// The number of entries that this node knows to be committed and has not applied.
    pub entries: u64,
    /// The time since the last message of the leader, in milliseconds; 0 on the leader, `None` without one. This
    /// node may not know what was committed since then.
    pub leader_heard_ms: Option<u64>,
}

/// The status that the replica loop publishes. The lock is held for a short copy only.
#[derive(Clone, Debug, Default)]
pub(super) struct StatusCell {
    latest: Arc<Mutex<RaftStatus>>,
    followers: Arc<Mutex<BTreeMap<NodeId, FollowerStatus>>>,
    /// The time of the leader's last message, in microseconds of the node's clock.
    heard_us: Arc<AtomicU64>,
    /// The time at which the node lost its last leader, or started.
    leaderless_since_us: Arc<AtomicU64>,
    /// The log time less the time of the node's clock, in microseconds. It wraps around.
    log_offset_us: Arc<AtomicU64>,
    /// True while a read needs neither a read index nor further entries.
    is_current: Arc<AtomicBool>,
    /// The data with which the cluster began, as far as the node knew at its start.
    pub(super) origin: ClusterOrigin,
}

impl StatusCell {
    pub(super) fn new(origin: ClusterOrigin, now_us: u64) -> StatusCell {
        StatusCell {
            leaderless_since_us: Arc::new(now_us.into()),
            log_offset_us: Arc::new(now_us.wrapping_neg().into()),
            origin,
            ..StatusCell::default()
        }
    }

    pub(super) fn publish(&self, status: RaftStatus, now_us: impl FnOnce() -> u64) {
        let mut latest = self.latest.lock();
        if latest.leader.is_some() && status.leader.is_none() {
            self.leaderless_since_us.store(now_us(), Ordering::Relaxed);
        }
        *latest = status;
    }

    /// Returns the time since which the node has known no leader; `None` if it knows one.
    pub(super) fn leaderless_since_us(&self) -> Option<u64> {
        let is_leaderless = self.read().leader.is_none();
        is_leaderless.then(|| self.leaderless_since_us.load(Ordering::Relaxed))
    }

    pub(super) fn read(&self) -> RaftStatus {
        *self.latest.lock()
    }

    /// The other members as this node has seen them as a leader.
    pub(super) fn followers(&self) -> MutexGuard<'_, BTreeMap<NodeId, FollowerStatus>> {
        self.followers.lock()
    }

    /// Publishes whether the state is known to have all committed entries, without a question to any other node.
    pub(super) fn set_current(&self, is_current: bool) {
        self.is_current.store(is_current, Ordering::SeqCst);
    }

    /// Returns true if the state is known to have all committed entries, as long as the replica runs.
    pub(super) fn is_current(&self) -> bool {
        self.is_current.load(Ordering::SeqCst)
    }

    /// Publishes the clock of the log time.
    pub(super) fn set_log_offset(&self, offset_us: u64) {
        self.log_offset_us.store(offset_us, Ordering::Relaxed);
    }

    /// Returns the log time at a time of the node's clock, in milliseconds.
    pub(super) fn log_time_ms(&self, now_us: u64) -> u64 {
        let time_us = now_us.wrapping_add(self.log_offset_us.load(Ordering::Relaxed));
        // The clock may have been set after `now_us` was read.
        (time_us as i64).max(0) as u64 / 1_000
    }

    /// Records a message of the leader.
    pub(super) fn heard(&self, now_us: u64) {
        self.heard_us.store(now_us, Ordering::Relaxed);
    }

    /// Returns the possible staleness of the node's state.
    pub(super) fn behind(&self, now_us: u64) -> Behind {
        let status = self.read();
        let since_us = match status.role {
            raft::RoleName::Leader => 0,
            _ => now_us.saturating_sub(self.heard_us.load(Ordering::Relaxed)),
        };
        Behind {
            entries: status.commit.saturating_sub(status.applied),
            leader_heard_ms: status.leader.map(|_| since_us / 1_000),
        }
    }
}

impl RaftStatus {
    /// Returns the status of `raft`.
    pub(super) fn of(raft: &raft::Raft) -> Self {
        let brief = raft.brief();
        RaftStatus {
            role: brief.role,
            term: brief.term,
            leader: brief.leader,
            commit: brief.commit,
            applied: brief.applied,
            last: brief.last,
            first: brief.first,
            recovering: brief.recovering,
            conflict: brief.conflict.map(|conflict| conflict.at),
            lease_reads: brief.lease_reads,
            ..RaftStatus::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_are_counted_by_their_duration() {
        let mut round_trips = RoundTrips::default();
        for us in [0, 100, 101, 200, 1_638_400, 1_638_401, u64::from(u32::MAX)] {
            round_trips.add(us);
        }
        assert_eq!(round_trips.buckets[..3], [2, 2, 0]);
        assert_eq!(round_trips.buckets[14..], [1, 2]);
        assert_eq!(round_trips.bound_us(14), Some(1_638_400));
        assert_eq!(round_trips.bound_us(15), None);
    }
}
