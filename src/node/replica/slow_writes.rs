//! The slow-request log of a leader: it states at which stage slow writes have spent their time.
//!
//! ```text
//!  arrived ── queue ──► proposed ── disks and followers ──► committed ── state machine ──► applied
//!                           └── own disk ──► stored
//! ```
//!
//! The times are recorded per batch, which is what one turn of the replica loop proposes. So the cost per write falls
//! with the load. A write that does not end, because a majority has no working disk or connection, is reported while
//! it waits.

use std::{collections::VecDeque, fmt};

use super::group::RaftGroup;
use crate::{
    env::{Clock, LogLimit, rare},
    raft::Membership,
    types::{Index, NodeId},
};

/// Maximum number of batches whose times are known. Further entries count as a part of the last one.
const BATCHES_MAX: usize = 256;

/// The times of the writes that are not applied yet.
#[derive(Debug)]
pub(crate) struct WriteTimes {
    /// Batches by their last entry.
    batches: VecDeque<BatchTimes>,
    /// The earliest arrival of a request since the last batch, in microseconds.
    arrived_us: Option<u64>,
    /// The last entry that belongs to a batch.
    last: Index,
    /// The last commit index.
    commit: Index,
    /// The duration from which on a write is slow, in microseconds.
    slow_us: u64,
    limit: LogLimit,
}

/// The times of a batch in microseconds of this node's clock.
#[derive(Clone, Copy, Debug)]
struct BatchTimes {
    /// Its last entry.
    last: Index,
    /// The arrival of its first request on this node.
    arrived_us: u64,
    /// The time at which it entered the log.
    proposed_us: u64,
    /// The time at which it was durable on this node's disk.
    stored_us: Option<u64>,
    /// The time at which it was committed, and the member whose disk completed the majority.
    committed: Option<(u64, NodeId)>,
    /// True after it was reported as waiting.
    is_reported: bool,
}

/// The explanation of a slow write.
struct SlowWrite {
    times: BatchTimes,
    /// This node.
    node: NodeId,
    now_us: u64,
    /// The time that the state machine waited for flushes and compactions meanwhile. `None` if the write is not applied
    /// yet.
    stalled_us: Option<u64>,
    /// The voters that have not confirmed that they stored it.
    lacking: Vec<NodeId>,
}

impl WriteTimes {
    /// Creates the times of a node that reports writes of `slow_ms` or more.
    pub(crate) fn new(slow_ms: u64, clock: Clock) -> Self {
        WriteTimes {
            batches: VecDeque::new(),
            arrived_us: None,
            last: 0,
            commit: 0,
            slow_us: slow_ms.saturating_mul(1_000),
            limit: LogLimit::new(clock),
        }
    }

    /// Records a request that was proposed in this turn.
    pub(crate) fn arrived(&mut self, arrived_us: u64) {
        let earliest_us = self.arrived_us.unwrap_or(arrived_us);
        self.arrived_us = Some(earliest_us.min(arrived_us));
    }

    /// Records that the leader's log ends at `last` after this turn. Entries that nobody requested are no batch.
    fn proposed(&mut self, last: Index, now_us: u64) {
        self.last = last;
        let Some(arrived_us) = self.arrived_us.take() else {
            return;
        };
        if self.batches.len() == rare::bound("timed batches", BATCHES_MAX, 2) {
            if let Some(newest) = self.batches.back_mut() {
                newest.last = last;
            }
            return;
        }
        self.batches.push_back(BatchTimes {
            last,
            arrived_us,
            proposed_us: now_us,
            stored_us: None,
            committed: None,
            is_reported: false,
        });
    }

    /// Records that this node's disk has all entries up to `index`.
    fn stored(&mut self, index: Index, now_us: u64) {
        let stored = self.batches.iter_mut().filter(|batch| batch.last <= index);
        for batch in stored {
            batch.stored_us.get_or_insert(now_us);
        }
    }

    /// Records that the entries up to `index` are committed, because `by` has stored them.
    fn committed(&mut self, index: Index, by: NodeId, now_us: u64) {
        if index == self.commit {
            return;
        }
        self.commit = index;
        let committed = self.batches.iter_mut().filter(|batch| batch.last <= index);
        for batch in committed {
            batch.committed.get_or_insert((now_us, by));
        }
    }

    /// Removes the batches up to `index`, which are applied. Returns the slowest one, if it is slow.
    fn applied(&mut self, index: Index, now_us: u64) -> Option<BatchTimes> {
        let mut slowest: Option<BatchTimes> = None;
        while let Some(batch) = self.batches.front().copied()
            && batch.last <= index
        {
            self.batches.pop_front();
            if slowest.is_none_or(|slowest| batch.arrived_us < slowest.arrived_us) {
                slowest = Some(batch);
            }
        }
        slowest.filter(|batch| now_us.saturating_sub(batch.arrived_us) >= self.slow_us)
    }

    /// Returns the oldest batch if it is slow and was not reported yet.
    fn waiting(&mut self, now_us: u64) -> Option<BatchTimes> {
        let slow_us = self.slow_us;
        let oldest = self.batches.front_mut()?;
        let is_slow = now_us.saturating_sub(oldest.arrived_us) >= slow_us;
        (is_slow && !std::mem::replace(&mut oldest.is_reported, is_slow)).then_some(*oldest)
    }

    /// Forgets all batches, because this node does not lead.
    fn clear(&mut self, last: Index) {
        self.batches.clear();
        self.arrived_us = None;
        self.last = last;
    }
}

impl fmt::Display for SlowWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let BatchTimes {
            arrived_us,
            proposed_us,
            stored_us,
            committed,
            ..
        } = self.times;
        let ms = |from_us: u64, to_us: u64| to_us.saturating_sub(from_us) / 1_000;
        let (committed_us, last) = committed.unwrap_or((self.now_us, self.node));
        let verb = match self.stalled_us {
            Some(_) => "took",
            None => "has waited for",
        };
        write!(
            f,
            "a write {verb} {} ms: {} ms in the queue of the leader, {} ms for disks and followers (",
            ms(arrived_us, self.now_us),
            ms(arrived_us, proposed_us),
            ms(proposed_us, committed_us),
        )?;
        match stored_us {
            Some(stored_us) => write!(f, "the leader's disk {} ms", ms(proposed_us, stored_us))?,
            None => write!(f, "the leader's disk has not stored it")?,
        }
        if committed.is_some() && last != self.node {
            write!(f, "; {last} completed the majority")?;
        }
        for lacking in &self.lacking {
            write!(f, "; {lacking} has not stored it")?;
        }
        write!(f, ")")?;
        if committed.is_some() {
            write!(f, ", {} ms to apply it", ms(committed_us, self.now_us))?;
        }
        match self.stalled_us.unwrap_or(0) / 1_000 {
            0 => Ok(()),
            stalled_ms => write!(f, ", {stalled_ms} ms of it for flushes and compactions"),
        }
    }
}

impl WriteTimes {
    /// Records what this turn has proposed.
    pub(super) fn record_proposed(&mut self, group: &RaftGroup) {
        let last = group.raft.brief().last.index;
        if !group.is_leader() {
            self.clear(last);
        } else if last > self.last {
            self.proposed(last, group.now_us());
        }
    }

    /// Records what this node's disk has stored.
    pub(super) fn record_stored(&mut self, group: &RaftGroup) {
        let durable = group.raft.brief().durable;
        self.stored(durable, group.now_us());
        self.record_commit(group, group.outbox.node);
    }

    /// Records the commit index after a message from `by`, or after a sync of this node.
    pub(super) fn record_commit(&mut self, group: &RaftGroup, by: NodeId) {
        let commit = group.raft.commit();
        if commit != self.commit {
            self.committed(commit, by, group.now_us());
        }
    }

    /// Reports the slowest write up to `applied`, if it was slow. The state machine has waited for `stalled_us`
    /// meanwhile.
    pub(super) fn record_applied(&mut self, group: &RaftGroup, applied: Index, stalled_us: u64) {
        let now_us = group.now_us();
        if let Some(times) = self.applied(applied, now_us) {
            self.report_slow(group, times, now_us, Some(stalled_us));
        }
    }

    /// Reports writes that have waited for a long time.
    pub(super) fn tick(&mut self, group: &RaftGroup) {
        let now_us = group.now_us();
        if let Some(times) = self.waiting(now_us) {
            self.report_slow(group, times, now_us, None);
        }
    }

    fn report_slow(
        &self,
        group: &RaftGroup,
        times: BatchTimes,
        now_us: u64,
        stalled_us: Option<u64>,
    ) {
        let Some(suppressed) = self.limit.permit() else {
            return;
        };
        let progress = group.raft.status().progress;
        let Membership { voters, .. } = group.raft.membership();
        let lacks = |id: &NodeId| {
            progress
                .get(id)
                .is_some_and(|peer| peer.matched < times.last)
        };
        let slow = SlowWrite {
            times,
            node: group.outbox.node,
            now_us,
            stalled_us,
            lacking: voters.iter().copied().filter(lacks).collect(),
        };
        tracing::warn!("{}: {slow}{suppressed}", group.outbox.shard);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times() -> WriteTimes {
        WriteTimes::new(100, Clock::system())
    }

    fn explained(
        times: BatchTimes,
        now_us: u64,
        stalled_us: Option<u64>,
        lacking: &[u64],
    ) -> String {
        let slow = SlowWrite {
            times,
            node: NodeId(1),
            now_us,
            stalled_us,
            lacking: lacking.iter().copied().map(NodeId).collect(),
        };
        slow.to_string()
    }

    #[test]
    fn the_report_names_the_stage_that_took_the_time() {
        let mut times = times();
        times.arrived(9_000);
        times.arrived(5_000);
        times.proposed(7, 10_000);
        times.stored(7, 900_000);
        times.committed(7, NodeId(2), 310_000);
        let slow = times.applied(7, 1_010_000).expect("it is slow");
        assert_eq!(
            explained(slow, 1_010_000, Some(600_000), &[3]),
            "a write took 1005 ms: 5 ms in the queue of the leader, 300 ms for disks and followers (the leader's \
             disk 890 ms; n2 completed the majority; n3 has not stored it), 700 ms to apply it, 600 ms of it for \
             flushes and compactions"
        );
        assert!(times.batches.is_empty());
    }

    #[test]
    fn a_write_without_a_majority_is_reported_once_while_it_waits() {
        let mut times = times();
        times.arrived(0);
        times.proposed(3, 0);
        times.stored(3, 2_000);
        assert!(times.waiting(99_999).is_none());
        let slow = times.waiting(100_000).expect("it is slow");
        assert_eq!(
            explained(slow, 100_000, None, &[2, 3]),
            "a write has waited for 100 ms: 0 ms in the queue of the leader, 100 ms for disks and followers (the \
             leader's disk 2 ms; n2 has not stored it; n3 has not stored it)"
        );
        assert!(times.waiting(200_000).is_none());
    }

    #[test]
    fn fast_writes_are_not_reported() {
        let mut times = times();
        for last in 1..=10 {
            times.arrived(last * 1_000);
            times.proposed(last, last * 1_000);
        }
        assert!(times.applied(9, 100_000).is_none(), "99 ms");
        assert_eq!(times.batches.len(), 1);
        assert!(times.applied(10, 110_000).is_some(), "100 ms");
    }

    #[test]
    fn the_memory_is_bounded_and_the_oldest_times_are_kept() {
        let mut times = times();
        for last in 1..=10_000 {
            times.arrived(last);
            times.proposed(last, last);
        }
        assert_eq!(times.batches.len(), BATCHES_MAX);
        let slowest = times.applied(9_999, 300_000).expect("it is slow");
        assert_eq!((slowest.last, times.batches.len()), (1, 1));
        times.arrived(1);
        times.clear(20_000);
        times.proposed(20_001, 2);
        assert!(times.batches.is_empty(), "nobody waits for this entry");
    }
}
