//! The role of a follower: it appends the leader's entries and acknowledges them once they are durable.

use std::collections::VecDeque;

use super::shared::SharedState;
use super::{Body, Entry, LogConflict, NotLeader, NoticeBody};
use crate::types::{Index, LogPosition, NodeId};

/// The largest number of unanswered read-index requests.
const READ_REQUESTS_MAX: usize = 4096;

/// The age at which the oldest of so many counts as lost, in microseconds. It doubles with each loss in a row, up to so many times,
/// since the link may only be slow.
const READ_PATIENCE_US: u64 = 200_000;
const READ_DOUBLINGS_MAX: u32 = 3;

/// A follower of its term's leader, or of none yet.
#[derive(Debug)]
pub(super) struct Follower {
    leader: Option<NodeId>,
    /// The last index up to which the log in memory is known to match the leader's.
    verified: Index,
    /// The highest commit index received from the leader. This log may not reach so far yet.
    leader_commit: Index,
    /// The last index that was acknowledged to the leader, or need not be.
    acked: Index,
    /// The highest commit index in a heartbeat.
    heard_commit: Index,
    /// It has acknowledged all that it was sent, at some time since it last rejected an append or was called.
    is_in_step: bool,
    /// The last index of an append whose acknowledgement waits until the entries are durable.
    pending_ack: Option<Index>,
    /// The last index of the leader's log when this replica asked for it after a loss of entries.
    recovery_target: Option<Index>,
    /// It has voted in this role, and waits for the result of the election.
    has_voted: bool,
    /// The reply that grants this term's vote waits until the vote is durable.
    is_vote_pending: bool,
    /// Reads that wait for the next read-index request.
    reads: Vec<u64>,
    /// Read-index requests without an answer, oldest first.
    read_requests: VecDeque<ReadRequest>,
    /// The number of those that were given up since the last answer.
    lost_requests: u32,
}

/// A read-index request on behalf of all reads that waited.
#[derive(Debug)]
struct ReadRequest {
    /// The number that matches the answer with the request.
    nonce: u64,
    sent_us: u64,
    reads: Vec<u64>,
}

impl Follower {
    /// Creates a follower whose log is committed up to `commit`. Up to there it matches every leader's log
    /// (§5.4.3).
    pub fn new(leader: Option<NodeId>, commit: Index) -> Self {
        Follower {
            leader,
            verified: commit,
            leader_commit: commit,
            acked: commit,
            heard_commit: 0,
            is_in_step: false,
            pending_ack: None,
            recovery_target: None,
            has_voted: false,
            is_vote_pending: false,
            reads: Vec::new(),
            read_requests: VecDeque::new(),
            lost_requests: 0,
        }
    }

    /// Returns the leader, or `None` if it is not known yet.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// Returns whether the leader seems to send entries without waiting for acknowledgements.
    pub fn is_streamed_to(&self) -> bool {
        self.is_in_step && self.leader_commit.max(self.heard_commit) <= self.verified
    }

    /// Records that the leader waits for an acknowledgement.
    pub fn leave_stream(&mut self) {
        self.is_in_step = false;
    }

    /// Returns whether it has voted in an election that has no result yet.
    pub fn has_voted(&self) -> bool {
        self.has_voted && self.leader.is_none()
    }

    /// Records the leader of this term. Returns `false` if another replica already acted as its leader, which
    /// no correct replica does.
    pub fn accept_leader(&mut self, leader: NodeId) -> bool {
        *self.leader.get_or_insert(leader) == leader
    }

    /// Returns the reads that will never be answered.
    pub fn into_lost_reads(self) -> Vec<u64> {
        let requested = self
            .read_requests
            .into_iter()
            .flat_map(|request| request.reads);
        requested.chain(self.reads).collect()
    }

    /// Gives this term's vote to `candidate`, and restarts the election timer.
    pub fn grant_vote(&mut self, shared: &mut SharedState, candidate: NodeId) {
        shared.vote = Some(candidate);
        self.has_voted = true;
        shared.restart_timer();
        self.is_vote_pending = true;
        self.send_pending_replies(shared);
    }

    /// Queues a read for the next read-index request.
    pub fn read(&mut self, shared: &mut SharedState, id: u64) -> Result<(), NotLeader> {
        if self.leader.is_none() {
            return Err(NotLeader);
        }
        if self.reads.len() < shared.reads_max {
            self.reads.push(id);
        } else {
            shared.out.reads_lost.push(id);
        }
        Ok(())
    }

    /// Sends the leader one read-index request on behalf of all queued reads.
    pub fn request_read_index(&mut self, shared: &mut SharedState) {
        let Some(leader) = self.leader.filter(|_| !self.reads.is_empty()) else {
            return;
        };
        if self.read_requests.len() >= READ_REQUESTS_MAX.min(shared.reads_max) {
            // A lost read is asked again at once. If it displaced a young request, each would go just before its answer.
            let patience_us = READ_PATIENCE_US << self.lost_requests.min(READ_DOUBLINGS_MAX);
            if shared.now_us < self.read_requests[0].sent_us + patience_us {
                return;
            }
            self.lost_requests = self.lost_requests.saturating_add(1);
            let lost = self.read_requests.pop_front().map(|request| request.reads);
            shared.out.reads_lost.extend(lost.unwrap_or_default());
        }
        // Drawn instead of counted, so that the answer to a request from before a restart never matches a
        // later request.
        let nonce = shared.rng.next_u64();
        shared.send(leader, Body::ReadIndex { id: nonce });
        let reads = std::mem::take(&mut self.reads);
        let sent_us = shared.now_us;
        self.read_requests.push_back(ReadRequest {
            nonce,
            sent_us,
            reads,
        });
    }

    /// Handles a message of the present term.
    pub fn step(&mut self, shared: &mut SharedState, from: NodeId, body: Body) {
        match body {
            Body::Append {
                prev,
                entries,
                commit,
            } => self.append(shared, from, prev, entries, commit),
            Body::Heartbeat {
                matched,
                commit,
                round,
            } => self.heartbeat(shared, from, (matched, commit), round),
            Body::ReadIndexReply { id, index } if self.leader == Some(from) => {
                self.reads_confirmed(shared, id, index);
            }
            Body::RecoverReply { id, last } if shared.recovering == Some(id) => {
                self.recovery_target = self.recovery_target.or(Some(last));
                self.send_pending_replies(shared);
            }
            _ => {}
        }
    }

    fn heartbeat(
        &mut self,
        shared: &mut SharedState,
        from: NodeId,
        (matched, commit): (LogPosition, Index),
        round: u64,
    ) {
        // This replica acknowledged the entry in this term, perhaps before a crash. The leader's knowledge is
        // better than this role's. It is even better than the disk's, if the disk lost a write that it had
        // reported as durable and now returns what was there before.
        let is_new = matched.index > shared.commit;
        self.heard_commit = self.heard_commit.max(commit);
        if is_new && shared.log.has(matched) {
            self.verified = self.verified.max(matched.index);
            shared.commit_to(commit.min(matched.index));
        } else if is_new {
            shared.begin_recovery();
        } else {
            self.compare(shared, (matched, &[]), commit);
        }
        let last = shared.disk.durable();
        let priority = shared.priority();
        let promise_us = shared.promise_lease();
        shared.send(
            from,
            Body::HeartbeatReply {
                round,
                last,
                priority,
                promise_us,
            },
        );
        if let Some(id) = shared.recovering {
            let last = self.verified.min(last);
            shared.send(from, Body::Recover { id, last });
        }
        let lag_ticks = shared.disk.lag_ticks(shared.log.last().index);
        let is_busy = lag_ticks >= shared.config.election_ticks || has_backlog(shared);
        if is_busy && shared.is_voter() {
            shared.notify(from, NoticeBody::Busy);
        }
    }

    /// Ends the recovery from a loss of entries once this log durably holds everything that the leader's log
    /// held when this replica asked. Then nothing that it ever acknowledged is missing. What it acknowledged
    /// to this leader is in that log. What it acknowledged to earlier leaders either is there too or will
    /// never be committed, because during its recovery this replica votes only for a log that is at least as
    /// recent as its own was.
    fn recover(&mut self, shared: &mut SharedState) {
        let matched = self.verified.min(shared.disk.durable());
        let is_complete = self.recovery_target.is_some_and(|end| matched >= end);
        if is_complete && shared.recovering.is_some() {
            shared.end_recovery();
        }
    }

    fn append(
        &mut self,
        shared: &mut SharedState,
        from: NodeId,
        prev: LogPosition,
        entries: Vec<Entry>,
        commit: Index,
    ) {
        if !self.compare(shared, (prev, &entries), commit) {
            return;
        }
        if has_backlog(shared) {
            // The append counts as lost until the state machine has caught up.
            return;
        }
        if prev.index < shared.commit {
            // An old append. The committed part matches every leader's log, so it can be acknowledged.
            return self.accept(shared, shared.commit);
        }
        if !shared.log.has(prev) {
            let hint = shared.log.newest_at_most(prev.index, prev.term);
            let prev = prev.index;
            self.is_in_step = false;
            return shared.send(from, Body::AppendRejected { prev, hint });
        }
        let end = prev.index + entries.len() as u64;
        // An append that only announces a commit needs no answer. A leader that lacks the earlier
        // acknowledgement asks again, and then announces nothing new.
        let is_announcement =
            entries.is_empty() && end <= self.acked && commit.min(end) > shared.commit;
        if !shared.merge(entries, self.verified) {
            return;
        }
        self.verified = self.verified.max(end);
        shared.contradiction_ticks = None;
        self.update_commit(shared, commit);
        if !is_announcement {
            self.accept(shared, end);
        }
    }

    /// Compares a part of the leader's log, whose commit index is `commit`, with the committed entries of this
    /// replica. Returns `false` and reports the conflict if they differ. The leader then gets no
    /// acknowledgement, but the reason, unless a majority has decided against this replica.
    fn compare(
        &self,
        shared: &mut SharedState,
        (prev, entries): (LogPosition, &[Entry]),
        commit: Index,
    ) -> bool {
        let Some(at) = shared.contradicted(prev, entries) else {
            return true;
        };
        let ticks = *shared.contradiction_ticks.get_or_insert(0);
        shared.report_conflict(LogConflict {
            at,
            peer: self.leader,
            is_outvoted: commit >= at.index && ticks >= shared.roll_call.patience(),
        });
        if let Some(leader) = self.leader.filter(|_| !shared.is_outvoted()) {
            shared.send(leader, Body::LogBehind { commit: at });
            shared.send_report(leader, 0, true);
        }
        false
    }

    /// Takes over the leader's commit index, as far as this log is known to match the leader's. The rest
    /// follows when it does.
    pub fn update_commit(&mut self, shared: &mut SharedState, commit: Index) {
        self.leader_commit = self.leader_commit.max(commit);
        shared.commit_to(self.leader_commit.min(self.verified));
    }

    /// Schedules an acknowledgement of the log up to `index`.
    fn accept(&mut self, shared: &mut SharedState, index: Index) {
        self.pending_ack = self.pending_ack.max(Some(index));
        self.send_pending_replies(shared);
    }

    /// Acknowledges a snapshot that the state machine has installed. Its state was committed.
    pub fn installed(&mut self, shared: &mut SharedState) {
        self.verified = self.verified.max(shared.commit);
        self.accept(shared, shared.commit);
    }

    /// Sends the pending replies whose data is durable. Replies that are still pending when the role ends are
    /// never sent, since they belong to an older term.
    pub fn send_pending_replies(&mut self, shared: &mut SharedState) {
        self.recover(shared);
        if !shared.is_hard_state_durable() {
            return;
        }
        if std::mem::take(&mut self.is_vote_pending) {
            let candidate = shared.vote.expect("a pending reply implies a vote");
            shared.send(candidate, Body::VoteReply { granted: true });
            // The time that the disk took does not shorten the time that the candidate has to lead.
            shared.elapsed = 0;
        }
        let (Some(index), Some(leader)) = (self.pending_ack, self.leader) else {
            return;
        };
        if self.withholds_acks(shared) {
            return;
        }
        let matched = self.verified.min(shared.disk.durable());
        let is_durable = matched >= index;
        if is_durable {
            (self.pending_ack, self.is_in_step) = (None, true);
        }
        if is_durable || matched > self.acked {
            self.acked = self.acked.max(matched);
            let entry_term = shared.log.term_at(matched);
            let body = Body::AppendAccepted {
                matched,
                entry_term: entry_term.expect("what is verified is in the log"),
            };
            shared.send(leader, body);
        }
    }

    /// Returns whether an acknowledgement could have this learner promoted while it refuses to vote. The leader
    /// must first have answered its recovery request, and then awaits the index of that answer. The
    /// acknowledgement of that index waits until the end of the recovery is durable.
    fn withholds_acks(&self, shared: &SharedState) -> bool {
        let is_unannounced = shared.recovering.is_some() && self.recovery_target.is_none();
        (is_unannounced || shared.disk.is_ending_damage()) && !shared.is_voter()
    }

    /// Lets the reads of a request be served at `index`, unless this replica has applied another history up to there.
    fn reads_confirmed(&mut self, shared: &mut SharedState, nonce: u64, index: Index) {
        // A leader confirms reads only at an entry of its own term.
        let term = shared.term;
        if !self.compare(shared, (LogPosition { term, index }, &[]), index) {
            return;
        }
        let position = self
            .read_requests
            .iter()
            .position(|request| request.nonce == nonce);
        if let Some(request) = position.and_then(|at| self.read_requests.remove(at)) {
            self.lost_requests = 0;
            let reads = request.reads.into_iter().map(|id| (id, index));
            shared.out.reads.extend(reads);
            // Without this the reads would wait for the next message that carries the commit index.
            self.update_commit(shared, index);
        }
    }
}

/// Returns whether the state machine lags so far that further entries are refused.
fn has_backlog(shared: &SharedState) -> bool {
    let backlog = shared.log.bytes_between(shared.applied, shared.commit);
    backlog > shared.config.uncommitted_bytes_max as u64
}
