//! Linearizable reads without log entries: ReadIndex (thesis §6.4).
//!
//! A read may be served from the state as of a commit index that was current at some moment after the read
//! began. A leader knows the commit index of its term, but not whether another term has begun. A quorum that
//! answers a heartbeat sent after the read began proves that none had. So reads wait in a queue. The next
//! heartbeat round takes all of them, with the commit index at its start. When a quorum has answered that
//! round, or a later one, they may be served. There is one round at a time; reads that arrive meanwhile wait
//! for the next.
//!
//! A follower that forms a quorum with its leader, as one of three voters does, needs no round. A later leader
//! would have had the vote of one of them, and both were still in this term after the read began.

use crate::types::{Index, NodeId};

/// The largest number of reads that wait at a replica. Further ones are lost.
pub const READS_MAX: usize = 16_384;

/// The reads that wait until leadership is confirmed.
#[derive(Debug, Default)]
pub(super) struct ReadQueue {
    waiting: Vec<PendingRead>,
    round: Option<ReadRound>,
}

/// A waiting read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PendingRead {
    /// The node where the read began: the leader itself or a follower.
    pub at: NodeId,
    /// The read's id at that node.
    pub id: u64,
}

#[derive(Debug)]
struct ReadRound {
    number: u64,
    commit: Index,
    reads: Vec<PendingRead>,
}

impl ReadQueue {
    /// Queues a read. Returns `false` if `reads_max` wait already.
    pub fn add(&mut self, read: PendingRead, reads_max: usize) -> bool {
        let has_room = self.waiting.len() < reads_max;
        if has_room {
            self.waiting.push(read);
        }
        has_room
    }

    /// Returns whether no read waits.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.round.is_none()
    }

    /// Removes and returns all waiting reads, which may be served as of this moment.
    pub fn take_all(&mut self) -> Vec<PendingRead> {
        std::mem::take(self).into_all().collect()
    }

    /// Returns whether reads wait for a heartbeat round and none is in progress.
    pub fn want_round(&self) -> bool {
        self.round.is_none() && !self.waiting.is_empty()
    }

    /// Assigns the waiting reads to the heartbeat round that begins now, with the current commit index.
    pub fn begin(&mut self, number: u64, commit: Index) {
        if self.want_round() {
            let reads = std::mem::take(&mut self.waiting);
            self.round = Some(ReadRound {
                number,
                commit,
                reads,
            });
        }
    }

    /// Records that a quorum has answered round `number` or a later one. Returns the reads that may be
    /// served, and the index that must be applied first.
    pub fn confirm(&mut self, number: u64) -> (Index, Vec<PendingRead>) {
        match self.round.take_if(|round| round.number <= number) {
            Some(round) => (round.commit, round.reads),
            None => (0, Vec::new()),
        }
    }

    /// Returns all waiting reads, which will never be answered.
    pub fn into_all(self) -> impl Iterator<Item = PendingRead> {
        let confirming = self.round.into_iter().flat_map(|round| round.reads);
        confirming.chain(self.waiting)
    }
}
