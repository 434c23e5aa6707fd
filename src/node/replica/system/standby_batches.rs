//! The moments at which the leader of the system group sends its log to the standbys.
//!
//! No commit waits for a standby, and it can use an entry only once that is committed. So it gets entries together with their commit
//! index, and while commits follow each other closely, in batches. Nothing is held back from a standby that waits: for a request of its
//! own, for a read, or for a directive.

use std::{collections::BTreeMap, future::pending, time::Duration};

use crate::{
    env::{Timer, rare},
    node::replica::group::RaftGroup,
    types::{Index, NodeId},
};

/// The least time between two batches, and so the longest delay of a watch on a standby.
const INTERVAL_MAX: Duration = Duration::from_millis(5);

/// The time after a read for which a standby gets each commit at once, in microseconds.
const READING_US: u64 = 20_000;

/// The batches of a leader.
#[derive(Default)]
pub(in crate::replica) struct StandbyBatches {
    standbys: BTreeMap<NodeId, StandbyState>,
    /// Ends when the held commits are due.
    timer: Option<Timer>,
}

#[derive(Default)]
struct StandbyState {
    /// The commit index in its last batch, and the time of that in microseconds.
    commit: Index,
    sent_us: u64,
    /// The entry of its last request.
    awaited: Index,
    /// The end of the time in which it reads, in microseconds.
    reads_until_us: u64,
}

impl StandbyBatches {
    /// Records that a member has forwarded a request, whose entry is the last one.
    pub fn forwarded(&mut self, group: &RaftGroup, from: NodeId) {
        if let Some(standby) = self.standbys.get_mut(&from) {
            standby.awaited = group.raft.brief().last.index;
        }
    }

    /// Records that a member has asked for a read index.
    pub fn reads(&mut self, group: &RaftGroup, from: NodeId) {
        if let Some(standby) = self.standbys.get_mut(&from) {
            standby.reads_until_us = group.now_us() + READING_US;
        }
    }

    /// Tells Raft which standbys get nothing in its next output. With `has_directives`, their shards may wait for each commit.
    pub fn hold(&mut self, group: &mut RaftGroup, has_directives: impl Fn() -> bool) {
        let membership = group.raft.membership();
        let is_leader = group.is_leader();
        (self.standbys).retain(|id, _| is_leader && membership.is_standby(*id));
        if !is_leader || membership.learners.is_empty() {
            return;
        }
        let interval = rare::interval("the batches of a standby", INTERVAL_MAX, INTERVAL_MAX / 5);
        let now_us = group.now_us();
        let commit = group.raft.commit();
        let is_urgent = has_directives();
        let mut held = Vec::new();
        for id in membership.standbys() {
            let standby = self.standbys.entry(id).or_default();
            let waits = is_urgent
                || (standby.commit + 1..=commit).contains(&standby.awaited)
                || now_us < standby.reads_until_us;
            let due_us = standby.sent_us + interval.as_micros() as u64;
            if commit == standby.commit {
                // One that catches up gets its entries without further commits.
                held.extend((commit < group.raft.brief().last.index).then_some(id));
            } else if waits || now_us >= due_us {
                (standby.commit, standby.sent_us) = (commit, now_us);
            } else {
                held.push(id);
                let rest = Duration::from_micros(due_us.saturating_sub(now_us));
                self.timer.get_or_insert_with(|| group.clock.timer(rest));
            }
        }
        group.raft.hold_standbys(held);
    }

    /// Waits until held commits are due; for ever if there are none. May be cancelled.
    pub async fn due(&mut self) {
        match &mut self.timer {
            Some(timer) => timer.await,
            None => pending().await,
        }
        self.timer = None;
    }
}
