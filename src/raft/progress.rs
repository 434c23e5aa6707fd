//! The replication progress of one peer, and the message that it may be sent next.
//!
//! ```text
//!                        rejected
//!          ┌────────────────────────────────────┐
//!          ▼            accepted                │
//!        Probe ────────────────────────────▶ Replicate
//!         ▲ │                                 ▲   │
//!    ended│ │log is                   accepted│   │log is
//!         │ │compacted                 at last│   │compacted
//!         │ ▼                                 │   ▼
//!        Snapshot ────────────────────────────┴ ──┘
//! ```
//!
//! A lost append has no answer. So a peer that answers heartbeats, but leaves an append unanswered from one
//! periodic heartbeat to the next, is sent an append without entries. That costs little when the peer's disk
//! was merely slow, and its answer shows what was lost. If the peer's disk has entries that it did not
//! acknowledge, the acknowledgement was lost, and the empty append is sent at once.

use super::PeerState;
use super::inflight::{Inflight, InflightLimits};
use super::status::PeerStatus;
use crate::types::{Index, LogPosition, Term};

/// The leader's view of one peer.
#[derive(Debug)]
pub(super) struct Progress {
    /// The last index up to which the peer's durable log matches.
    matched: Index,
    /// The term of the entry there.
    matched_term: Term,
    /// The index of the next entry to send.
    next: Index,
    /// The highest commit index that was sent to the peer. The message may have been lost.
    commit_sent: Index,
    /// The last heartbeat round that the peer answered.
    round: u64,
    /// The time on the leader's clock until which the peer certainly votes for no other candidate; 0 if it
    /// may at any time.
    promised_until_us: u64,
    /// The oldest unanswered append at the last periodic heartbeat.
    unanswered_at_heartbeat: Option<Index>,
    /// That append was unanswered at the heartbeat before, too.
    overdue: bool,
    /// The peer has sent a message since the last check of the quorum.
    active: bool,
    /// It had sent one in the period before.
    was_active: bool,
    /// It has committed an entry that the leader lacks, and accepts no others in its place.
    contradicts: bool,
    /// The priority in the peer's last heartbeat reply.
    priority: u8,
    state: ProgressState,
}

#[derive(Debug)]
enum ProgressState {
    Probe(ProbeState),
    Replicate {
        /// The unacknowledged appends with entries.
        window: Inflight,
        /// An empty append is to be sent, to learn the end of the matching log.
        ask: bool,
    },
    /// A snapshot that reaches at least this index is being transferred.
    Snapshot(Index),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProbeState {
    /// An append may be sent, with entries: if `next` is right they need not be sent twice.
    Due,
    /// An append was sent and is not answered yet.
    Sent,
    /// An append is to be sent again, without entries: those of the last one may still be on their way to the
    /// peer's disk.
    Overdue,
}

/// The next message to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Due {
    /// None.
    Nothing,
    /// An append of the entries from `next` on, if there are any, of at most this many bytes.
    Append(u64),
    /// An append without entries.
    EmptyAppend,
    /// A snapshot, because the log no longer holds the entries that the peer needs.
    Snapshot,
}

impl Progress {
    /// Creates the progress of a peer whose log is unknown. The first append tries the entries from `next`
    /// on.
    pub fn new(next: Index) -> Self {
        Progress {
            matched: 0,
            matched_term: 0,
            next,
            commit_sent: 0,
            round: 0,
            promised_until_us: 0,
            unanswered_at_heartbeat: None,
            overdue: false,
            active: true,
            was_active: false,
            contradicts: false,
            priority: 0,
            state: ProgressState::Probe(ProbeState::Due),
        }
    }

    /// Returns the last index up to which the peer's durable log matches.
    pub fn matched(&self) -> Index {
        self.matched
    }

    /// Returns the position of the last entry that the peer acknowledged.
    pub fn matched_position(&self) -> LogPosition {
        LogPosition {
            term: self.matched_term,
            index: self.matched,
        }
    }

    /// Returns the index of the next entry to send.
    pub fn next(&self) -> Index {
        self.next
    }

    /// Returns the last heartbeat round that the peer answered.
    pub fn round(&self) -> u64 {
        self.round
    }

    /// Returns the time on the leader's clock until which the peer certainly votes for no other candidate.
    pub fn promised_until_us(&self) -> u64 {
        self.promised_until_us
    }

    /// Records the peer's promise to vote for no other candidate until then.
    pub fn record_promise(&mut self, until_us: u64) {
        self.promised_until_us = self.promised_until_us.max(until_us);
    }

    /// Records that the peer sent a message.
    pub fn record_activity(&mut self) {
        self.active = true;
    }

    /// Returns whether the peer has sent a message since [`reset_activity`](Self::reset_activity).
    pub fn is_active(&self) -> bool {
        self.active
    }

    /// Returns whether the peer has sent a message in this period or the last one. At the start of a period no peer has yet.
    pub fn was_lately_active(&self) -> bool {
        self.active || self.was_active
    }

    /// Begins a new period in which the peer must send a message to count as active.
    pub fn reset_activity(&mut self) {
        self.was_active = std::mem::take(&mut self.active);
    }

    /// Records that the peer has committed an entry that the leader lacks.
    pub fn record_contradiction(&mut self) {
        self.contradicts = true;
    }

    /// Returns whether the peer contradicts the leader, and has accepted nothing since.
    pub fn contradicts(&self) -> bool {
        self.contradicts
    }

    /// Returns the peer's priority as a leader, as it last reported.
    pub fn priority(&self) -> u8 {
        self.priority
    }

    /// Records the peer's priority as a leader.
    pub fn set_priority(&mut self, priority: u8) {
        self.priority = priority;
    }

    /// Returns whether appends are sent to the peer without waiting for answers.
    pub fn is_streaming(&self) -> bool {
        matches!(self.state, ProgressState::Replicate { .. })
    }

    /// Returns the next message to the peer, given the first and last index of the log and the limits in
    /// flight.
    pub fn due(&self, first: Index, last: Index, max: InflightLimits) -> Due {
        let due = match &self.state {
            ProgressState::Probe(ProbeState::Due) => Due::Append(max.bytes),
            ProgressState::Probe(ProbeState::Overdue)
            | ProgressState::Replicate { ask: true, .. } => Due::EmptyAppend,
            ProgressState::Replicate { window, .. } if self.next <= last => {
                window.room(max).map_or(Due::Nothing, Due::Append)
            }
            _ => Due::Nothing,
        };
        match due {
            Due::Append(_) | Due::EmptyAppend if self.next >= first => due,
            // A snapshot is expensive, so it is sent only to a peer that is reachable.
            Due::Append(_) | Due::EmptyAppend if self.active => Due::Snapshot,
            _ => Due::Nothing,
        }
    }

    /// Records an append with `count` entries of `bytes` from `next` on, or an empty one.
    pub fn sent(&mut self, count: usize, bytes: u64) {
        match &mut self.state {
            ProgressState::Probe(probe) => *probe = ProbeState::Sent,
            ProgressState::Replicate { window, ask } => {
                *ask = false;
                if count > 0 {
                    self.next += count as u64;
                    window.push(self.next - 1, bytes);
                }
            }
            ProgressState::Snapshot(_) => {
                unreachable!("no append is sent during a snapshot transfer")
            }
        }
    }

    /// Records that the peer is being sent this commit index.
    pub fn record_commit_sent(&mut self, commit: Index) {
        self.commit_sent = self.commit_sent.max(commit);
    }

    /// Returns whether the peer was not sent this commit index yet.
    pub fn needs_commit(&self, commit: Index) -> bool {
        commit > self.commit_sent
    }

    /// Begins to wait for a snapshot that reaches at least `base`.
    pub fn await_snapshot(&mut self, base: Index) {
        self.state = ProgressState::Snapshot(base);
    }

    /// Records the peer's acknowledgement of its log up to the entry `matched`.
    pub fn accepted(&mut self, matched: LogPosition) {
        self.contradicts = false;
        if matched.index > self.matched {
            (self.matched, self.matched_term) = (matched.index, matched.term);
        }
        self.next = self.next.max(self.matched + 1);
        match &mut self.state {
            ProgressState::Replicate { window, .. } => window.answered(self.matched),
            // Not the awaited answer: that one will reach further.
            ProgressState::Snapshot(awaited) if self.matched < *awaited => {}
            ProgressState::Probe(_) if self.matched < self.next - 1 => {}
            ProgressState::Snapshot(_) | ProgressState::Probe(_) => {
                self.next = self.matched + 1;
                self.state = ProgressState::Replicate {
                    window: Inflight::default(),
                    ask: false,
                };
            }
        }
    }

    /// Records that the peer lacks the entry `prev` and can match at most up to `agreed`. Late answers to
    /// appends that were answered otherwise since are ignored.
    pub fn rejected(&mut self, prev: Index, agreed: Index) {
        let current = match self.state {
            ProgressState::Probe(_) => prev == self.next - 1,
            ProgressState::Replicate { .. } => prev > self.matched && prev < self.next,
            ProgressState::Snapshot(_) => false,
        };
        if current {
            // At least one entry back, whatever the hint, so that probing always ends.
            self.next = (agreed + 1).min(prev).max(self.matched + 1);
            self.state = ProgressState::Probe(ProbeState::Due);
            // The peer did not take over the commit index of the refused append either.
            self.commit_sent = self.commit_sent.min(self.matched);
        }
    }

    /// Records that the peer acknowledged an entry which this log lacks; the logs may match up to `agreed`. The next
    /// append shows the peer the difference. `last` is the end of this log.
    pub fn contradicted(&mut self, agreed: Index, last: Index) {
        if matches!(self.state, ProgressState::Snapshot(_)) {
            return;
        }
        self.next = agreed.max(self.matched) + 1;
        // Without entries to compare, the peer would answer the same again at once.
        self.state = ProgressState::Probe(match self.next <= last {
            true => ProbeState::Due,
            false => ProbeState::Sent,
        });
    }

    /// Records that the peer has lost everything that it acknowledged after `last`. What was committed with
    /// its help stays committed, but the peer does not count towards a quorum until it has those entries
    /// again.
    pub fn lost_after(&mut self, last: Index) {
        if self.matched <= last {
            return;
        }
        (self.matched, self.matched_term) = (0, 0);
        self.next = last + 1;
        self.commit_sent = 0;
        if !matches!(self.state, ProgressState::Snapshot(_)) {
            self.state = ProgressState::Probe(ProbeState::Due);
        }
    }

    /// Compares the oldest unanswered append with that at the last periodic heartbeat. Called when a new one
    /// is sent.
    pub fn check_unanswered(&mut self) {
        let unanswered = self.unanswered();
        self.overdue = unanswered.is_some() && unanswered == self.unanswered_at_heartbeat;
        self.unanswered_at_heartbeat = unanswered;
    }

    /// Records the answer to a heartbeat. The peer's durable log ends at `last`.
    pub fn heartbeat_answered(&mut self, round: u64, last: Index) {
        self.active = true;
        self.round = self.round.max(round);
        let overdue = std::mem::take(&mut self.overdue);
        let overdue = overdue && self.unanswered() == self.unanswered_at_heartbeat;
        match &mut self.state {
            ProgressState::Probe(probe) if overdue => *probe = ProbeState::Overdue,
            ProgressState::Replicate { window, ask } => {
                *ask |= overdue || window.front().is_some_and(|end| end <= last);
            }
            _ => {}
        }
    }

    /// Returns the last index of the oldest unanswered append.
    fn unanswered(&self) -> Option<Index> {
        match &self.state {
            ProgressState::Probe(ProbeState::Sent) => Some(self.next),
            ProgressState::Replicate { window, .. } => window.front(),
            _ => None,
        }
    }

    /// Records the end of a snapshot transfer. If it succeeded, an empty append finds out the end of the
    /// matching log. If it failed, the next attempt waits until the peer is overdue: an immediate one would
    /// be a busy loop while the peer is unreachable.
    pub fn snapshot_ended(&mut self, ok: bool) {
        if let ProgressState::Snapshot(awaited) = self.state {
            let agreed = if ok { awaited } else { self.matched };
            self.next = agreed.max(self.matched) + 1;
            self.state = ProgressState::Probe(if ok {
                ProbeState::Overdue
            } else {
                ProbeState::Sent
            });
        }
    }

    /// Returns the progress for reports and metrics.
    pub fn status(&self) -> PeerStatus {
        PeerStatus {
            matched: self.matched,
            next: self.next,
            state: match self.state {
                ProgressState::Probe(_) => PeerState::Probe,
                ProgressState::Replicate { .. } => PeerState::Replicate,
                ProgressState::Snapshot(_) => PeerState::Snapshot,
            },
            active: self.was_lately_active(),
        }
    }
}
