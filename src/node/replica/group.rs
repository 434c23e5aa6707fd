//! The Raft group as one replica takes part in it. Every other component of the replica reads it, and acts through it.

use std::{sync::Arc, time::Duration};

use super::{applier_queue::ApplierQueue, outbox::Outbox, removal_polls::RemovalPolls};
use crate::{
    cluster::Reason,
    config::Limits,
    env::{Clock, Timer},
    machine::since,
    node::{Failure, findings::Findings, shard::SYSTEM, waiter::Waiter},
    raft::{Body, Message, Notice, NoticeBody, PeerState, Raft, ReplicaStatus},
    rpc::{LeaderResult, PeerBody},
    types::{Index, LogPosition, NodeId, Term},
};

/// Raft, and the ways from it to the peers, the state machine and the node.
pub(crate) struct RaftGroup {
    /// The protocol's state.
    pub raft: Raft,
    /// Sends to peers and callers.
    pub outbox: Outbox,
    /// The input of the applier.
    pub applier: ApplierQueue,
    /// The node's clock.
    pub clock: Clock,
    /// The node's limits, with this replica's part of the log that is kept.
    pub limits: Limits,
    /// The newest cluster version that the node supports.
    pub supported_version: u32,
    /// Ends the node's service.
    pub failure: Failure,
    /// The findings of the node's replicas about their states.
    pub findings: Arc<Findings>,
    /// The answers of followers since a voter was to be removed.
    pub removal_polls: RemovalPolls,
}

impl RaftGroup {
    /// Returns the time of the node's monotonic clock, in microseconds.
    pub fn now_us(&self) -> u64 {
        self.clock.now_us()
    }

    /// Returns the timer of the next tick. The data shards of a node tick at the same moments, so that they share its wake-ups and
    /// its packets.
    pub fn tick_timer(&self) -> Timer {
        let tick_us = self.limits.tick_ms * 1_000;
        self.clock
            .timer(Duration::from_micros(match self.is_system() {
                true => tick_us,
                // At least half a tick, also after a timer that has ended early.
                false => tick_us * 3 / 2 - (self.now_us() + tick_us / 2) % tick_us,
            }))
    }

    /// Returns true if this replica exchanges the reports about its whole node: its space and its version. One does that for all.
    pub fn speaks_for_node(&self) -> bool {
        self.is_system()
    }

    /// Returns true if the group counts the log time. Data shards take that of the system group.
    pub fn keeps_log_time(&self) -> bool {
        self.is_system()
    }

    /// Returns true if a node can give this replica up, and get it again later.
    pub fn can_move(&self) -> bool {
        !self.is_system()
    }

    /// Returns the number of entries that this replica keeps, if so many share the node's limit. The entries of the system group are
    /// small, and its archive needs those of all shards.
    pub fn share_of_entries(&self, entries: u64, replicas: usize) -> u64 {
        match self.is_system() {
            true => entries,
            false => entries.div_ceil(replicas as u64),
        }
    }

    fn is_system(&self) -> bool {
        self.outbox.shard == SYSTEM
    }

    /// Returns true if this replica leads.
    pub fn is_leader(&self) -> bool {
        self.raft.leader() == Some(self.outbox.node)
    }

    /// Returns true if a node is another voter that is up to date, and has no lower priority.
    pub fn can_lead(&self, status: &ReplicaStatus, id: NodeId) -> bool {
        let is_ready = status.progress.get(&id).is_some_and(|peer| {
            let is_near = peer.matched + self.limits.log_entries_kept >= status.commit;
            peer.active && peer.state == PeerState::Replicate && is_near
        });
        is_ready && self.raft.membership().voters.contains(&id) && self.raft.may_yield_to(id)
    }

    /// Returns true if a node is much slower than the others.
    pub fn is_slow(&self, id: NodeId) -> bool {
        self.findings.loads.lock().is_slow(id)
    }

    /// Returns true if this term has a leader, and this replica has committed one of its entries.
    pub fn follows_current_leader(&self) -> bool {
        let committed = self.raft.position(self.raft.commit());
        self.raft.leader().is_some() && committed.is_some_and(|at| at.term == self.raft.term())
    }

    /// Returns true if this replica does not lead, and has committed an entry that another log contradicts.
    pub fn contradicts_leader(&self) -> bool {
        self.raft.brief().conflict.is_some() && !self.is_leader()
    }

    /// Returns true if an entry of this term is applied, and so all that earlier leaders have committed.
    pub fn has_applied_own_term(&self) -> bool {
        let applied = self.raft.base_at(self.raft.brief().applied);
        applied.is_some_and(|applied| applied.at.term == self.raft.term())
    }

    /// Returns true if this replica leads, is a quorum by itself, and has applied all that is committed. No other one can commit
    /// anything before this one has sent it a new membership.
    pub fn is_current_alone(&self) -> bool {
        let is_alone = self
            .raft
            .membership()
            .has_quorum(|id| id == self.outbox.node);
        let leads = is_alone && self.is_leader() && self.follows_current_leader();
        leads && self.applied() == self.raft.commit()
    }

    /// Returns the last entry that reads can rely on. Raft does not know that the state machine was replaced by an
    /// empty one.
    pub fn applied(&self) -> Index {
        match self.applier.lacks_state() {
            true => 0,
            false => self.raft.brief().applied,
        }
    }

    /// Returns true if `from` leads the current term of this node, and can have a snapshot as of `at`. Others are
    /// ignored, so that the state machine never contains entries of a later term. A snapshot also waits until the committed
    /// entries are applied, because it is compared with their values.
    pub fn accepts_snapshot(&self, from: NodeId, term: Term, at: LogPosition) -> bool {
        let is_current = self.applier.cannot_apply() || self.applied() == self.raft.brief().commit;
        let is_leader = term == self.raft.term() && self.raft.leader() == Some(from);
        is_current && is_leader && at.term <= term
    }

    /// Advances the timers of Raft, and its knowledge of the time and of the other members' versions.
    pub fn tick(&mut self, cluster_version: u32) {
        let knows_probes = |version: &u32| *version >= since::LINK_CHECKS;
        let all_know = knows_probes(&cluster_version)
            || self.findings.versions.lock().values().all(knows_probes);
        self.raft.check_links(all_know);
        self.raft.set_wall_ms(self.clock.wall_ms());
        self.raft.tick(self.now_us());
    }

    /// Passes the notice of a peer to Raft.
    pub fn notice(&mut self, notice: Notice) {
        if let Some(observer) = &self.outbox.observer
            && let NoticeBody::Entries { entries, .. } = &notice.body
        {
            observer.fetched(self.outbox.shard, entries);
        }
        self.raft.notice(notice);
    }

    /// Passes the message of a peer to Raft.
    pub fn step(&mut self, message: Message) {
        if let Some(sent_us) = self.raft.answered_heartbeat_us(&message) {
            self.removal_polls.record(message.from, sent_us);
        }
        // A pre-vote only asks about its term.
        let is_outdated =
            message.term < self.raft.term() && !matches!(message.body, Body::PreVote { .. });
        let observer = self.outbox.observer.as_ref().filter(|_| is_outdated);
        let observed = observer.map(|observer| (observer, self.raft.describe()));
        // The time is read here, not at the start of the loop: lease promises begin now.
        self.raft.step(message, self.clock.now_us());
        if let Some((observer, before)) = observed {
            observer.outdated(self.outbox.shard, &before, &self.raft.describe());
        }
    }

    /// Sends messages of Raft, and its notices.
    pub fn send(&mut self, messages: Vec<Message>) {
        for message in messages {
            self.outbox.send_raft(message);
        }
        for notice in self.raft.take_notices() {
            self.outbox.send_notice(&notice);
        }
    }

    /// Returns the other members.
    pub fn others(&self) -> impl Iterator<Item = NodeId> {
        let members = self.raft.membership().members().into_iter();
        members.filter(|member| *member != self.outbox.node)
    }

    /// Sends a message to all other members.
    pub fn broadcast(&self, body: &PeerBody) {
        for member in self.others() {
            self.outbox.send(member, body.clone());
        }
    }

    /// Answers that a request did not take effect and never will.
    pub fn refuse(&self, waiter: Waiter, why: impl Into<Reason>) {
        self.outbox
            .answer(waiter, LeaderResult::NotDone(why.into()));
    }

    /// Answers that a request may take effect.
    pub fn abandon(&self, waiter: Waiter, why: &str) {
        self.outbox
            .answer(waiter, LeaderResult::Unknown(why.into()));
    }
}
