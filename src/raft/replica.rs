//! The public interface of a replica.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::follower::Follower;
use super::role::{Role, Transition};
use super::shared::SharedState;
use super::{
    Base, Body, Capacity, Entry, Loss, Membership, MembershipChange, MembershipError, Message,
    NotLeader, Payload, ProposeError, RaftConfig, Ready, RecalledLog, ReplicaStatus, Restored,
    TransferError,
};
use crate::rng::Rng;
use crate::types::{Index, LogPosition, NodeId, Term};

/// A replica of one shard's log.
#[derive(Debug)]
pub struct Raft {
    pub(super) shared: SharedState,
    pub(super) role: Role,
}

impl Raft {
    /// Creates a replica from its durable state, as a follower without a leader. `rng` must differ between
    /// two starts of a node, because request numbers are drawn from it. `now_us` is the node's clock in
    /// microseconds since any moment, here and in all other calls. Panics if `config` or `restored` is
    /// inconsistent.
    pub fn new(config: RaftConfig, restored: Restored, rng: Rng, now_us: u64) -> Raft {
        Raft::recalling(config, restored, RecalledLog::default(), rng, now_us)
    }

    /// Creates a replica that knows more about its earlier log than `restored` contains.
    #[doc(hidden)]
    pub fn recalling(
        config: RaftConfig,
        restored: Restored,
        recalled: RecalledLog,
        rng: Rng,
        now_us: u64,
    ) -> Raft {
        let mut shared = SharedState::new(config, restored, rng, now_us);
        if let (Loss::Unknown, Some(end)) = (shared.loss, recalled.lost_end) {
            shared.loss = Loss::UpTo(end);
        }
        shared.is_reopened = recalled.is_reopened;
        if let Some(at) = recalled.commit.filter(|at| shared.log.has(*at)) {
            shared.commit_to(at.index);
        }
        let role = Role::Follower(Follower::new(None, shared.commit));
        Raft { shared, role }
    }

    /// Changes [`RaftConfig::uncommitted_bytes_max`] and [`RaftConfig::inflight_bytes_max`]. Entries beyond them stay.
    #[doc(hidden)]
    pub fn limit_memory(&mut self, uncommitted_bytes_max: usize, inflight_bytes_max: usize) {
        self.shared.config.uncommitted_bytes_max = uncommitted_bytes_max;
        self.shared.config.inflight_bytes_max = inflight_bytes_max;
    }

    /// Advances the timers by one tick. `now_us` is this replica's clock after it.
    pub fn tick(&mut self, now_us: u64) {
        self.shared.update_clock(now_us);
        self.shared.disk.tick();
        self.shared.stalls.tick(self.shared.config.election_ticks);
        self.shared.contradiction_ticks = self.shared.contradiction_ticks.map(|ticks| ticks + 1);
        self.shared.tick_roll_call();
        self.tick_notices();
        if self.has_leader() {
            self.shared.election_timeout.tick();
        }
        let shared = &mut self.shared;
        let transition = match &mut self.role {
            Role::Leader(leader) => leader.tick(shared),
            // While its own vote is being written the others have not been asked yet.
            Role::Candidate(candidate) if !candidate.has_requested_votes() => Transition::Stay,
            _ => {
                shared.elapsed += 1;
                let is_free = shared.may_campaign() && !shared.is_bound_by_lease();
                // Until its last vote is durable, another one would only wait for the same disk.
                if shared.is_timed_out() && is_free && shared.is_hard_state_durable() {
                    self.time_out()
                } else {
                    Transition::Stay
                }
            }
        };
        self.transition(transition);
    }

    /// Ends the wait for a leader, and for the result of an election if there was one.
    fn time_out(&mut self) -> Transition {
        let has_failed = match &self.role {
            Role::Follower(follower) => follower.has_voted(),
            Role::Candidate(_) => true,
            Role::PreCandidate(_) | Role::Leader(_) => false,
        };
        if has_failed {
            self.shared.election_timeout.election_failed();
        }
        Transition::PreCampaign
    }

    /// Starts a pre-vote without waiting for the election timeout, and campaigns if it succeeds. Does nothing
    /// on a leader, on a replica that takes no part in elections, and on one that is bound by a lease
    /// promise.
    pub fn campaign(&mut self, now_us: u64) {
        self.shared.update_clock(now_us);
        let is_free = self.shared.may_campaign() && !self.shared.is_bound_by_lease();
        if !matches!(self.role, Role::Leader(_)) && is_free {
            self.transition(Transition::PreCampaign);
        }
    }

    /// Appends a command to the log, with the leader's log time in milliseconds. The command must not be empty.
    /// It is committed if `Ready::apply` returns it at this very position. If an entry of another term appears
    /// at that index, the command will never be applied.
    pub fn propose(&mut self, log_time_ms: u64, data: Bytes) -> Result<LogPosition, ProposeError> {
        assert!(!data.is_empty(), "a command must not be empty");
        self.append(Payload::Command { log_time_ms, data })
    }

    /// Does the same for a no-op.
    #[doc(hidden)]
    pub fn propose_noop(&mut self) -> Result<LogPosition, ProposeError> {
        self.append(Payload::Noop)
    }

    fn append(&mut self, payload: Payload) -> Result<LogPosition, ProposeError> {
        let leader = self.leader();
        match &mut self.role {
            Role::Leader(role) => role.propose(&mut self.shared, payload),
            _ => Err(ProposeError::NotLeader { leader }),
        }
    }

    /// Begins a membership change (thesis §4); all of `changes` take effect or none. The new membership is in
    /// force as soon as this returns. It is committed once `Ready::apply` returns its entry at this very
    /// position, with `context` for the state machine. If more than one voter changed, the leader ends the
    /// change by itself with a second entry, without a context.
    pub fn propose_membership(
        &mut self,
        changes: &[MembershipChange],
        context: Bytes,
    ) -> Result<LogPosition, MembershipError> {
        let leader = self.leader();
        match &mut self.role {
            Role::Leader(role) => role.reconfigure(&mut self.shared, changes, context),
            _ => Err(MembershipError::NotLeader { leader }),
        }
    }

    /// Returns true if this replica leads, and a peer has reported no lower priority than its own.
    #[doc(hidden)]
    pub fn may_yield_to(&self, peer: NodeId) -> bool {
        let Role::Leader(role) = &self.role else {
            return false;
        };
        (role.peers.get(&peer)).is_some_and(|it| it.priority() >= self.shared.config.priority)
    }

    /// Keeps these learners, and no others, from being promoted when they have caught up.
    #[doc(hidden)]
    pub fn hold_learners(&mut self, learners: impl IntoIterator<Item = NodeId>) {
        self.shared.held_learners = learners.into_iter().collect();
    }

    /// Does the same for one member, for as long as its state `is_verifying`.
    #[doc(hidden)]
    pub fn hold_unverified(&mut self, member: NodeId, is_verifying: bool) {
        let mut held = std::mem::take(&mut self.shared.unverified_learners);
        held.retain(|id| *id != member && self.membership().learners.contains_key(id));
        held.extend(is_verifying.then_some(member));
        self.shared.unverified_learners = held;
    }

    /// Has a leader replace no other voter while it `is_damaged`, since that voter may have the only intact state.
    #[doc(hidden)]
    pub fn keep_voters(&mut self, is_damaged: bool) {
        self.shared.keeps_voters = is_damaged;
    }

    /// Lets fewer reads wait than [`READS_MAX`](super::READS_MAX).
    #[doc(hidden)]
    pub fn limit_reads(&mut self, reads_max: usize) {
        self.shared.reads_max = reads_max;
    }

    /// Lets a leader keep fewer send times than [`SEND_TIMES_MAX`](super::SEND_TIMES_MAX).
    #[doc(hidden)]
    pub fn limit_send_times(&mut self, send_times_max: usize) {
        self.shared.send_times_max = send_times_max;
    }

    /// Begins a leadership transfer (thesis §3.10) to this voter, or to the most suitable one, and returns
    /// its id. Meanwhile commands are refused. They are accepted again if the successor has not started an
    /// election within an election timeout.
    pub fn transfer_leadership(&mut self, to: Option<NodeId>) -> Result<NodeId, TransferError> {
        let leader = self.leader();
        match &mut self.role {
            Role::Leader(role) => role.start_transfer(&self.shared, to),
            _ => Err(TransferError::NotLeader { leader }),
        }
    }

    /// Returns whether this replica leads and refuses commands because of a leadership transfer.
    pub fn is_transferring_leadership(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.is_transferring_leadership())
    }

    /// Requests the index at which a linearizable read that begins now may be served. The answer is in
    /// `Ready::reads` or `Ready::reads_lost`. A follower's answer may never arrive if messages are lost. `id`
    /// is chosen by the caller and unique.
    pub fn read(&mut self, id: u64) -> Result<(), NotLeader> {
        match &mut self.role {
            Role::Leader(leader) => {
                leader.read(&mut self.shared, id);
                Ok(())
            }
            Role::Follower(follower) => follower.read(&mut self.shared, id),
            Role::PreCandidate(_) | Role::Candidate(_) => Err(NotLeader),
        }
    }

    /// Returns the accumulated work, as far as `capacity` allows. `now_us` is this replica's clock, read
    /// after all other inputs: reads may be answered as of that moment.
    pub fn ready(&mut self, capacity: Capacity, now_us: u64) -> Ready {
        self.shared.update_clock(now_us);
        match &mut self.role {
            Role::Leader(leader) => leader.replicate(&mut self.shared, capacity.announce_commits),
            Role::Follower(follower) => follower.request_read_index(&mut self.shared),
            Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
        let shared = &mut self.shared;
        let mut ready = std::mem::take(&mut shared.out);
        if capacity.persist {
            ready.persist = shared.disk.next_batch(shared.hard_state(), &shared.log);
        }
        ready.apply = shared.next_applicable(capacity.apply_bytes);
        ready
    }

    /// Records that a batch is durable. Panics on any other ticket than the last one handed out.
    pub fn persisted(&mut self, ticket: u64) {
        let ticks = self.shared.disk.complete(ticket);
        self.shared.election_timeout.log_written(ticks);
        let transition = match &mut self.role {
            Role::Follower(follower) => {
                follower.send_pending_replies(&mut self.shared);
                Transition::Stay
            }
            Role::PreCandidate(_) => Transition::Stay,
            Role::Candidate(candidate) => candidate.persisted(&mut self.shared),
            Role::Leader(leader) => leader.advance_commit(&mut self.shared),
        };
        self.transition(transition);
    }

    /// Records that the state machine has applied everything up to `index`. Panics if it has not received
    /// that yet.
    pub fn applied(&mut self, index: Index) {
        assert!(
            index <= self.shared.applying,
            "{index} was never handed out"
        );
        self.shared.applied = self.shared.applied.max(index);
    }

    /// Removes the entries up to `index`, which the state machine holds durably. Peers that need them receive
    /// a snapshot from now on.
    pub fn compact(&mut self, index: Index) {
        assert!(index <= self.shared.applied, "{index} is not applied");
        if index > self.shared.log.base().index {
            self.shared.log.compact(index);
        }
    }

    /// Records that the state machine has durably installed a snapshot of `base` from a peer. Entries after
    /// it remain if the log contains `base`; otherwise the log is reset. Does nothing if `base` was applied
    /// already.
    pub fn install(&mut self, base: Base) {
        if base.at.term > self.shared.term {
            // No log is ahead of its replica's term, and pending replies to an older leader are void.
            let (term, leader) = (base.at.term, None);
            self.transition(Transition::Follow { term, leader });
        }
        if !self.shared.install(base) {
            return;
        }
        if let Role::Follower(follower) = &mut self.role {
            follower.installed(&mut self.shared);
        }
    }

    /// Records that an entry is committed, as the answer to a forwarded request shows. An entry of another term
    /// says nothing about the log of this term's leader.
    pub fn learn_commit(&mut self, at: LogPosition) {
        if let Role::Follower(follower) = &mut self.role
            && at.term == self.shared.term
        {
            follower.update_commit(&mut self.shared, at.index);
        }
    }

    /// Records the end of a snapshot transfer to `peer`, which `Ready::snapshots` had named. `ok` if the peer
    /// has installed it.
    pub fn snapshot_ended(&mut self, peer: NodeId, ok: bool) {
        if let Role::Leader(leader) = &mut self.role {
            leader.snapshot_ended(peer, ok);
        }
    }

    /// Returns the leader of the term, or `None` if it is not known, or has been silent for an election timeout.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            // A voter would have become a pre-candidate by now.
            Role::Follower(_) if self.shared.is_timed_out() && !self.shared.may_campaign() => None,
            Role::Follower(follower) => follower.leader(),
            Role::Leader(_) => Some(self.shared.id()),
            Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }

    /// Returns the time at which this leader sent the heartbeat that `message` answers; `None` if it is no answer
    /// in this term, or if the time is not known exactly.
    pub fn answered_heartbeat_us(&self, message: &Message) -> Option<u64> {
        match (&self.role, &message.body) {
            (Role::Leader(leader), Body::HeartbeatReply { round, .. })
                if message.term == self.shared.term =>
            {
                leader.lease.sent_us(*round)
            }
            _ => None,
        }
    }

    /// Returns the entries of the log in memory, from `ReplicaStatus::first` to `ReplicaStatus::last`.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.shared.log.iter()
    }

    /// Returns the applied entries after a position, of at most `bytes_max` together; at least one if there are any. `None` if
    /// the log does not contain the position.
    pub fn applied_after(&self, position: LogPosition, bytes_max: usize) -> Option<Vec<Entry>> {
        let (log, applied) = (&self.shared.log, self.shared.applied);
        let contains = log.has(position);
        contains.then(|| log.slice(position.index + 1, applied, bytes_max))
    }

    /// Returns the log time of the last command that is not applied yet; `None` if there is none.
    pub fn unapplied_log_time_ms(&self) -> Option<u64> {
        let newest_first = self.shared.log.iter().rev();
        let unapplied = newest_first.take_while(|entry| entry.at.index > self.shared.applied);
        let mut stamps = unapplied.map(|entry| entry.payload.log_time_ms());
        stamps.find(|stamp| *stamp > 0)
    }

    /// Returns the term, durable or not.
    pub fn term(&self) -> Term {
        self.shared.term
    }

    /// Returns the commit index.
    pub fn commit(&self) -> Index {
        self.shared.commit
    }

    /// Returns the position of the entry at `index`, or `None` if it is compacted or does not exist.
    pub fn position(&self, index: Index) -> Option<LogPosition> {
        let term = self.shared.log.term_at(index)?;
        Some(LogPosition { term, index })
    }

    /// Returns the base of the log after a [`compact`](Raft::compact) to `index`, or `None` if the log does
    /// not reach there.
    pub fn base_at(&self, index: Index) -> Option<Base> {
        self.shared.log.base_at(index)
    }

    /// Returns the membership in force, committed or not.
    pub fn membership(&self) -> &Membership {
        self.shared.membership()
    }

    /// Returns the smallest index to which the log could be compacted so that the entries up to `to` have at
    /// most `bytes_max` bytes. It helps to decide on a [`compact`](Raft::compact).
    pub fn reach_back(&self, to: Index, bytes_max: u64) -> Index {
        self.shared.log.reach_back(to, bytes_max)
    }

    /// Returns the size in bytes of the entries after `after` and up to `to` that the log holds.
    pub fn bytes_between(&self, after: Index, to: Index) -> u64 {
        self.shared.log.bytes_between(after, to)
    }

    /// Returns the status without the peers' progress, which is cheaper than [`Raft::status`].
    pub fn brief(&self) -> ReplicaStatus {
        let shared = &self.shared;
        ReplicaStatus {
            id: shared.id(),
            term: shared.term,
            vote: shared.vote,
            role: self.role.name(),
            leader: self.leader(),
            commit: shared.commit,
            applied: shared.applied,
            durable: shared.disk.durable(),
            last: shared.log.last(),
            recovering: shared.recovering.is_some(),
            conflict: shared.conflict,
            lease_reads: shared.lease_reads,
            implausible_terms: shared.implausible_terms,
            election_ticks: shared.election_timeout.ticks(),
            first: shared.log.base().index + 1,
            progress: BTreeMap::new(),
        }
    }

    /// Returns a text with the status, the timers, the answered reads and all state of the role. It omits the
    /// clock and the messages to send.
    #[doc(hidden)]
    pub fn describe(&self) -> String {
        let SharedState {
            elapsed,
            promised_until_us,
            out,
            ..
        } = &self.shared;
        let status = self.brief();
        let role = &self.role;
        let reads = &out.reads;
        format!(
            "Raft {{ status: {status:?}, role: {role:?}, elapsed: {elapsed}, \
             promised_until_us: {promised_until_us}, reads: {reads:?} }}"
        )
    }

    /// Returns the status.
    pub fn status(&self) -> ReplicaStatus {
        let progress = match &self.role {
            Role::Leader(leader) => leader.progress(),
            _ => BTreeMap::new(),
        };
        ReplicaStatus {
            progress,
            ..self.brief()
        }
    }
}
