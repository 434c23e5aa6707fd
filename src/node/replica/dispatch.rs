//! Requests that need the leader, of this node's callers and of followers: the leader proposes them, a follower forwards them
//! to the leader, and without a leader they are queued.

use bytes::Bytes;

use super::{
    duties::Duties,
    forwards::Forwards,
    group::RaftGroup,
    inputs::LocalRequest,
    proposer::{Proposer, RequestStep, TOO_LARGE},
    space::ClusterSpace,
};
use crate::{
    env::{rare, task::oneshot},
    machine::{Caller, is_corruption_alarm, since},
    node::{describe_dispute, waiter::Waiter},
    raft::Entry,
    rpc::{Forward, ForwardReply, LeaderRequest, LeaderResult, PeerBody},
    types::{Index, NodeId},
};

/// The components of a replica that such a request passes, borrowed for one input.
pub(super) struct Dispatch<'a> {
    pub group: &'a mut RaftGroup,
    pub proposer: &'a mut Proposer,
    pub forwards: &'a mut Forwards,
    pub space: &'a mut ClusterSpace,
    pub duties: &'a mut Duties,
}

impl Dispatch<'_> {
    /// Processes the request of a caller on this node. It arrived at `arrived_us`, and waits for a leader until `expires_us`.
    pub fn local(
        &mut self,
        request: LeaderRequest,
        waiter: oneshot::Sender<LeaderResult>,
        arrived_us: u64,
        expires_us: u64,
    ) {
        match self.take(request.clone()) {
            RequestStep::NotLeader(Some(leader)) => self.forward(leader, request, waiter),
            RequestStep::NotLeader(None) => self.park(LocalRequest::Leader {
                request,
                waiter,
                arrived_us,
                expires_us,
            }),
            step => self.conclude(step, Waiter::Local(waiter), arrived_us),
        }
    }

    /// Executes a request, if this node leads.
    fn take(&mut self, request: LeaderRequest) -> RequestStep {
        let (group, proposer) = (&mut *self.group, &mut *self.proposer);
        let is_disputed = group.is_leader() && group.findings.disputed.has(group.outbox.shard);
        let (command, caller) = match request {
            LeaderRequest::Lease(request) => return self.duties.lease(group, request),
            _ if group.is_leader() && group.applier.cannot_apply() => {
                let why = "the state of the leader is damaged, and another node will lead";
                return RequestStep::Busy(why);
            }
            LeaderRequest::Write(_) if group.is_leader() && self.duties.is_sealed() => {
                return RequestStep::Busy("the restored cluster has not chosen its revision yet");
            }
            LeaderRequest::Write(command) if is_disputed && !is_corruption_alarm(&command) => {
                let why = describe_dispute(group.outbox.shard);
                return RequestStep::Settled(LeaderResult::NotDone(why.into()));
            }
            LeaderRequest::Write(command) if self.space.refuses(group, &command) => {
                return RequestStep::Settled(LeaderResult::NoSpace);
            }
            LeaderRequest::Write(command) => return self.write(command),
            LeaderRequest::Admin(command) => (command, Caller::Cluster),
            LeaderRequest::ClientAdmin(user, command) => {
                (command, user.map_or(Caller::Anonymous, Caller::User))
            }
        };
        self.duties.admin(group, proposer, command, &caller)
    }

    /// Proposes a command, unless it needs a revision first.
    fn write(&mut self, command: Bytes) -> RequestStep {
        if !self.group.is_leader() || self.group.raft.is_transferring_leadership() {
            return self.proposer.propose(self.group, command);
        }
        (self.duties).write(self.group, self.proposer, self.space, command)
    }

    /// Answers a request that this node has taken as the leader, or registers its waiter for the entry.
    fn conclude(&mut self, step: RequestStep, waiter: Waiter, arrived_us: u64) {
        match step {
            RequestStep::Proposed(at) => {
                self.proposer.write_times.arrived(arrived_us);
                self.proposer.pending.insert(at, waiter);
            }
            RequestStep::Settled(result) => self.group.outbox.answer(waiter, result),
            RequestStep::Busy(reason) => self.group.refuse(waiter, reason),
            RequestStep::TooLarge => self.group.refuse(waiter, TOO_LARGE),
            step => self.duties.queue(self.group, step, waiter, arrived_us),
        }
    }

    fn park(&mut self, request: LocalRequest) {
        rare::probe("a request waited for a leader");
        if let Some(LocalRequest::Leader { waiter, .. }) = self.forwards.park(request) {
            (self.group).refuse(Waiter::Local(waiter), "there is no leader");
        }
    }

    fn forward(
        &mut self,
        leader: NodeId,
        request: LeaderRequest,
        waiter: oneshot::Sender<LeaderResult>,
    ) {
        // First, because below a client's request may take the form of the node's own commands.
        if !self.forwards.sent.has_room_for(&request) {
            return (self.group).refuse(Waiter::Local(waiter), "too many requests");
        }
        let (term, now_us) = (self.group.raft.term(), self.group.now_us());
        let request = match request {
            // The leader may not know such a request. The check of this node's front end must do.
            LeaderRequest::ClientAdmin(_, command)
                if self.proposer.cluster_version() < since::ADMIN_CALLERS =>
            {
                LeaderRequest::Admin(command)
            }
            request => request,
        };
        let forward = self
            .forwards
            .sent
            .register(leader, term, request, waiter, now_us);
        self.group.outbox.send(leader, PeerBody::Forward(forward));
    }

    /// Executes a request that another node forwarded to this one as the leader of a term. The message may be a
    /// duplicate, and older than this process. So "not done" is answered only where it is certain.
    pub fn forwarded(&mut self, from: NodeId, forward: Forward) {
        let Forward {
            number,
            origin,
            term,
            request,
        } = forward;
        let waiter = Waiter::Remote {
            to: from,
            origin,
            number,
        };
        if term <= self.forwards.ignorant_up_to() {
            let reason = "the leader restarted while the request was in transit";
            return self.group.abandon(waiter, reason);
        }
        let now = self.group.raft.term();
        if !self.forwards.is_first(from, origin, number, now) {
            let is_old = self.forwards.is_old(from, origin, number);
            return (self.group.outbox).repeat_answer((from, origin, number), is_old);
        }
        // Proposed in the term that the sender named, or not at all. Otherwise the request could be in the log
        // twice, once from this leader and once from the next.
        if term != now {
            return self.group.refuse(waiter, "the leader changed");
        }
        let step = self.take(request);
        self.conclude(step, waiter, self.group.now_us());
        self.duties.forwarded(self.group, from);
    }

    /// Processes the leader's reply to a forwarded request.
    pub fn replied(&mut self, reply: ForwardReply) {
        if let LeaderResult::Applied { at, .. } = reply.result {
            // Replies get lost, and this node then finds the outcome in its log.
            if rare::buggify("miss the reply to a forwarded write") {
                return;
            }
            self.group.raft.learn_commit(at);
        }
        let (applied, now_us) = (self.group.applied(), self.group.now_us());
        self.forwards
            .sent
            .replied(reply, self.group.raft.leader(), applied, now_us);
    }

    /// Ends the requests that have waited too long for a leader, and repeats those that it has not answered. A replica that
    /// `is_stuck` would not find their outcome in its log.
    pub fn tick(&mut self, is_stuck: bool) {
        self.proposer.pending.sweep();
        if is_stuck {
            self.stop_tracing();
        }
        let group = &*self.group;
        for waiter in self.forwards.sweep(group.now_us()) {
            group.refuse(Waiter::Local(waiter), "there is no leader");
        }
        for (leader, forward) in self.forwards.sent.repeat(group.raft.term(), group.now_us()) {
            rare::probe("a forwarded request was repeated");
            group.outbox.send(leader, PeerBody::Forward(forward));
        }
    }

    /// Passes committed entries to the applier, with the callers that wait for them. Answers those whose entries they have
    /// replaced.
    pub fn committed(&mut self, entries: Vec<Entry>) {
        let term = entries.last().map_or(0, |entry| entry.at.term);
        let batch = entries.into_iter().map(|entry| {
            let waiter = self.proposer.pending.take(&self.group.outbox, entry.at);
            let waiter = waiter.or_else(|| self.forwards.sent.take(&entry));
            (entry, waiter)
        });
        let batch = batch.collect();
        for waiter in self.forwards.sent.overtaken(term) {
            rare::probe("a forwarded write was found to be lost with its leader");
            let why = "the leader was succeeded before it committed the request";
            self.group.refuse(waiter, why);
        }
        self.group.applier.apply(batch);
    }

    /// Answers the requests whose entries may be in a snapshot that ends at `index`. Their outcome is unknown.
    pub fn installed(&mut self, index: Index) {
        self.forwards.sent.applied(index);
        self.stop_tracing();
        for waiter in self.proposer.pending.up_to(index) {
            rare::probe("a pending request was covered by a snapshot");
            (self.group).abandon(waiter, "its effect arrived in a snapshot");
        }
    }

    /// Informs the callers of commands that this replica proposed as a leader, because its disk has stalled. The next leader
    /// may commit them, but this replica will not apply them soon.
    pub fn release_callers(&mut self) {
        for waiter in self.proposer.pending.up_to(Index::MAX - 1) {
            (self.group).abandon(waiter, "the disk of the former leader has stalled");
        }
    }

    /// Stops to look for forwarded writes in the log.
    fn stop_tracing(&mut self) {
        self.forwards.sent.stop_tracing();
        self.release_orphans();
    }

    /// Informs the callers of requests to former leaders whose outcome this node cannot find out.
    pub fn release_orphans(&mut self) {
        for waiter in self.forwards.sent.orphans(self.group.raft.term()) {
            rare::probe("the leader of a forwarded request was deposed");
            let why = "the leader was succeeded while it had the request";
            self.group.abandon(waiter, why);
        }
    }
}
