//! The role of a leader: it replicates its log, commits what a quorum holds, and confirms reads.

use std::collections::BTreeMap;

use super::lease::Lease;
use super::link_check::LinkCheck;
use super::log::weight;
use super::progress::Progress;
use super::reads::{PendingRead, ReadQueue};
use super::reconfigure::CatchUpRound;
use super::role::Transition;
use super::sending::{send_commit, send_due};
use super::shared::SharedState;
use super::stall::ProgressWatch;
use super::status::PeerStatus;
use super::transfer::LeaderTransfer;
use super::{Body, Entry, LogConflict, Membership, Payload, ProposeError};
use crate::types::{Index, LogPosition, NodeId};

/// The leader of its term.
#[derive(Debug)]
pub(super) struct Leader {
    /// The replication progress of all other members, and for a while of removed ones.
    pub peers: BTreeMap<NodeId, Progress>,
    /// The current catch-up round of each learner that is to become a voter.
    pub rounds: BTreeMap<NodeId, CatchUpRound>,
    /// The ticks since the current membership was committed. Removed members are still sent entries for a
    /// while, so that they learn of their removal.
    pub removal_notice_ticks: u32,
    /// The leadership transfer in progress.
    pub transfer: Option<LeaderTransfer>,
    /// The index of the no-op entry that began the term.
    term_start: Index,
    /// The number of the last heartbeat round.
    round: u64,
    /// The ticks since the last periodic heartbeat round.
    ticks_since_round: u32,
    reads: ReadQueue,
    /// The send times of heartbeats, from which the ends of lease promises follow.
    pub lease: Lease,
    /// The observation of the outstanding entries.
    pub watch: ProgressWatch,
    /// The check of its links.
    pub links: LinkCheck,
}

impl Leader {
    /// Begins the term with a no-op entry, since a leader may commit only entries of its own term by counting
    /// (§5.4.2). The append also announces the new leader to all.
    pub fn new(shared: &mut SharedState) -> Self {
        let next = shared.log.last().index + 1;
        let own = shared.id();
        // Members that are removed by an uncommitted change are included, so that they learn of it.
        let memberships = shared.log.memberships_since(shared.commit);
        let members = memberships.flat_map(Membership::members);
        let others = members.filter(|id| *id != own);
        let mut leader = Leader {
            peers: others.map(|id| (id, Progress::new(next))).collect(),
            rounds: BTreeMap::new(),
            removal_notice_ticks: 0,
            transfer: None,
            term_start: next,
            round: 0,
            ticks_since_round: 0,
            reads: ReadQueue::default(),
            lease: Lease::default(),
            watch: ProgressWatch::default(),
            links: LinkCheck::default(),
        };
        leader.append(shared, Payload::Noop);
        leader
    }

    /// Appends a command to the log.
    pub fn propose(
        &mut self,
        shared: &mut SharedState,
        payload: Payload,
    ) -> Result<LogPosition, ProposeError> {
        if self.is_transferring_leadership() {
            return Err(ProposeError::NotLeader { leader: None });
        }
        let waiting = shared.log.bytes_between(shared.applied, Index::MAX);
        let limit = shared.config.uncommitted_bytes_max as u64;
        if waiting > 0 && waiting + weight(&payload) > limit {
            return Err(ProposeError::Busy);
        }
        Ok(self.append(shared, payload))
    }

    /// Appends an entry to the log.
    pub fn append(&mut self, shared: &mut SharedState, payload: Payload) -> LogPosition {
        let at = LogPosition {
            term: shared.term,
            index: shared.log.last().index + 1,
        };
        shared.log.append(Entry { at, payload });
        at
    }

    /// Advances the timers by one tick. Steps down if a quorum has not answered for an election timeout: this
    /// replica may have been replaced without knowing, and clients should not wait for it. It also does if its
    /// entries reach no quorum.
    pub fn tick(&mut self, shared: &mut SharedState) -> Transition {
        self.ticks_since_round += 1;
        if self.ticks_since_round >= shared.config.heartbeat_ticks {
            self.ticks_since_round = 0;
            self.peers.values_mut().for_each(Progress::check_unanswered);
            self.retry_timeout_now();
            self.start_round(shared);
        }
        self.tick_members(shared);
        shared.elapsed += 1;
        if shared.elapsed >= shared.config.election_ticks {
            shared.elapsed = 0;
            if !self.is_quorum_active(shared) {
                return shared.step_down();
            }
        }
        let reached = self.quorum_index(shared);
        if self.watch.has_stalled(shared, &self.peers, reached) || self.links.has_failed(shared) {
            return shared.step_down();
        }
        self.tick_transfer(shared)
    }

    fn is_quorum_active(&mut self, shared: &SharedState) -> bool {
        let own = shared.id();
        let peers = &self.peers;
        let follows = |peer: &Progress| peer.is_active() && !peer.contradicts();
        let is_active = |id| id == own || peers.get(&id).is_some_and(follows);
        let has_quorum = shared.membership().has_quorum(is_active);
        self.peers.values_mut().for_each(Progress::reset_activity);
        has_quorum
    }

    /// Sends a heartbeat to all peers. Waiting reads are confirmed when a quorum has answered it.
    fn start_round(&mut self, shared: &mut SharedState) {
        self.round += 1;
        let round = self.round;
        self.lease
            .begin(round, shared.now_us, shared.send_times_max);
        if self.has_committed_in_term(shared) {
            self.reads.begin(round, shared.commit);
        }
        for (id, peer) in &mut self.peers {
            let matched = peer.matched_position();
            let commit = matched.index.min(shared.commit);
            peer.record_commit_sent(commit);
            let body = Body::Heartbeat {
                matched,
                commit,
                round,
            };
            shared.send(*id, body);
        }
        self.confirm_reads(shared);
    }

    /// Handles a message of the present term.
    pub fn step(&mut self, shared: &mut SharedState, from: NodeId, body: Body) -> Transition {
        let Some(peer) = self.peers.get_mut(&from) else {
            return Transition::Stay;
        };
        match body {
            Body::AppendAccepted {
                matched,
                entry_term,
            } => {
                peer.record_activity();
                let at = LogPosition {
                    term: entry_term,
                    index: matched,
                };
                if !shared.log.lacks(at) {
                    peer.accepted(at);
                    return self.advance_commit(shared);
                }
                let agreed = shared.log.newest_at_most(matched, entry_term);
                peer.contradicted(agreed.index, shared.log.last().index);
                return self.contradicted(shared, from, at);
            }
            Body::LogBehind { commit } if shared.log.lacks(commit) => {
                return self.contradicted(shared, from, commit);
            }
            Body::AppendRejected { prev, hint } => {
                peer.record_activity();
                // Where this log's terms exceed the hint's term, the peer's log cannot match: those terms are
                // skipped as a whole.
                let agreed = shared.log.newest_at_most(hint.index, hint.term);
                peer.rejected(prev, agreed.index.min(hint.index));
            }
            Body::HeartbeatReply {
                round,
                last,
                priority,
                promise_us,
            } if round <= self.round => {
                peer.heartbeat_answered(round, last);
                peer.set_priority(priority);
                if let Some(drift_ppm) = shared.config.lease_drift_ppm {
                    let until_us = self.lease.promise_end_us(round, promise_us, drift_ppm);
                    peer.record_promise(until_us.unwrap_or_default());
                }
                self.confirm_reads(shared);
            }
            Body::Recover { id, last } => {
                peer.lost_after(last);
                // A learner can vote only when it has this log, so its catch-up round must not end earlier.
                self.rounds.remove(&from);
                let last = shared.log.last().index;
                shared.send(from, Body::RecoverReply { id, last });
            }
            Body::ReadIndex { id } => self.read_for_follower(shared, from, id),
            _ => {}
        }
        Transition::Stay
    }

    /// Records that the peer `from` has committed the entry `at`, which this log lacks. Steps down if a quorum
    /// has done so: this replica can then never commit anything.
    fn contradicted(
        &mut self,
        shared: &mut SharedState,
        from: NodeId,
        at: LogPosition,
    ) -> Transition {
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.record_contradiction();
        }
        let contradicts = |id| self.peers.get(&id).is_some_and(Progress::contradicts);
        let is_outvoted = shared.membership().has_quorum(contradicts);
        shared.report_conflict(LogConflict {
            at,
            peer: Some(from),
            is_outvoted,
        });
        match is_outvoted {
            true => shared.step_down(),
            false => Transition::Stay,
        }
    }

    /// Queues a read of this replica until leadership is confirmed.
    pub fn read(&mut self, shared: &mut SharedState, id: u64) {
        let at = shared.id();
        if !self.reads.add(PendingRead { at, id }, shared.reads_max) {
            shared.out.reads_lost.push(id);
        }
    }

    /// Answers the read of a follower at once if both are a quorum; otherwise queues it. The request proves
    /// as much as a heartbeat reply: its sender was in this term after the read began.
    fn read_for_follower(&mut self, shared: &mut SharedState, from: NodeId, id: u64) {
        let is_in_term = |member| member == from || member == shared.id();
        let is_confirmed = shared.membership().has_quorum(is_in_term);
        if is_confirmed && self.has_committed_in_term(shared) {
            let index = shared.commit;
            shared.send(from, Body::ReadIndexReply { id, index });
        } else {
            // If the queue is full the request counts as lost, and the follower's node retries.
            self.reads
                .add(PendingRead { at: from, id }, shared.reads_max);
        }
    }

    /// Returns whether an entry of this term is committed. Before that a leader does not know how far its
    /// predecessors committed.
    pub fn has_committed_in_term(&self, shared: &SharedState) -> bool {
        shared.commit >= self.term_start
    }

    /// Returns whether a quorum is certain to vote for no other replica at this moment (thesis §6.4.1). This
    /// replica itself does not as long as it leads.
    fn holds_lease(&self, shared: &SharedState) -> bool {
        if shared.config.lease_drift_ppm.is_none() || self.lease.is_released() {
            return false;
        }
        let (own, peers) = (shared.id(), &self.peers);
        let bound = |id| {
            id == own
                || peers
                    .get(&id)
                    .is_some_and(|p| p.promised_until_us() > shared.now_us)
        };
        shared.membership().has_quorum(bound)
    }

    /// Answers all waiting reads if the lease is valid; otherwise starts a heartbeat round for them.
    fn serve_reads(&mut self, shared: &mut SharedState) {
        if self.reads.is_empty() || !self.has_committed_in_term(shared) {
            return;
        }
        if self.holds_lease(shared) {
            let reads = self.reads.take_all();
            shared.lease_reads += reads.len() as u64;
            answer(shared, shared.commit, reads);
        } else if self.reads.want_round() {
            self.start_round(shared);
        }
    }

    fn confirm_reads(&mut self, shared: &mut SharedState) {
        let (own, round) = (shared.id(), self.round);
        let peers = &self.peers;
        let confirmed = |id| match id == own {
            true => round,
            false => peers.get(&id).map_or(0, Progress::round),
        };
        let reached = shared.membership().quorum_value(confirmed);
        let (index, reads) = self.reads.confirm(reached);
        answer(shared, index, reads);
    }

    /// Returns the last index that a quorum holds durably. This replica's own log counts like any other.
    fn quorum_index(&self, shared: &SharedState) -> Index {
        let (own, durable) = (shared.id(), shared.disk.durable());
        let peers = &self.peers;
        let matched = |id| match id == own {
            true => durable,
            false => peers.get(&id).map_or(0, Progress::matched),
        };
        shared.membership().quorum_value(matched)
    }

    /// Commits the entries up to the last one that a quorum holds durably, if that one is of this term: an
    /// older entry that a quorum holds can still be overwritten (§5.4.2, figure 8).
    pub fn advance_commit(&mut self, shared: &mut SharedState) -> Transition {
        let reached = self.quorum_index(shared);
        if reached > shared.commit && shared.log.term_at(reached) == Some(shared.term) {
            shared.commit_to(reached);
            return self.finish_membership_change(shared);
        }
        Transition::Stay
    }

    /// Sends every peer the entries that it may be sent. Entries proposed since the last call travel
    /// together, and carry the commit index. If `announce_commits` is set, peers without new entries receive
    /// it in an empty append.
    pub fn replicate(&mut self, shared: &mut SharedState, announce_commits: bool) {
        self.serve_reads(shared);
        let held = std::mem::take(&mut shared.held_standbys);
        for (id, peer) in &mut self.peers {
            if held.contains(id) && peer.is_streaming() && shared.called_standby != Some(*id) {
                continue;
            }
            send_due(shared, *id, peer);
            if announce_commits {
                send_commit(shared, *id, peer);
            }
        }
        self.send_timeout_now(shared);
    }

    /// Records the end of a snapshot transfer to `peer`.
    pub fn snapshot_ended(&mut self, peer: NodeId, ok: bool) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.snapshot_ended(ok);
        }
    }

    /// Returns the reads of this replica that will never be answered.
    pub fn into_lost_reads(self, own: NodeId) -> Vec<u64> {
        let reads = self.reads.into_all();
        reads.filter(|read| read.at == own).map(|r| r.id).collect()
    }

    /// Returns the replication progress of each peer.
    pub fn progress(&self) -> BTreeMap<NodeId, PeerStatus> {
        self.peers.iter().map(|(id, p)| (*id, p.status())).collect()
    }
}

/// Reports reads as servable once `index` is applied, to this replica or to the follower that asked.
fn answer(shared: &mut SharedState, index: Index, reads: Vec<PendingRead>) {
    for PendingRead { at, id } in reads {
        if at == shared.id() {
            shared.out.reads.push((id, index));
        } else {
            shared.send(at, Body::ReadIndexReply { id, index });
        }
    }
}
