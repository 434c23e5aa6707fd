//! Requests of this node's callers and of followers: the leader proposes them, a follower forwards them to the
//! leader, and without a leader they are queued.

use crate::{
    env::{rare, task::oneshot},
    machine::{Caller, Snapshot, since},
    node::replica::{Replica, applied_log::AppliedEntries, applier::ApplierJob, waiter::Waiter},
    raft::Entry,
    rpc::{Forward, ForwardReply, LeaderRequest, LeaderResult, PeerBody},
    types::{LogPosition, NodeId},
};

/// A request of a caller on this node.
#[derive(Debug)]
pub(crate) enum LocalRequest {
    /// Has the leader execute a request.
    Leader {
        /// The request.
        request: LeaderRequest,
        /// The receiver of the result.
        waiter: oneshot::Sender<LeaderResult>,
        /// The time of its arrival by this node's clock, in microseconds.
        arrived_us: u64,
        /// The time by this node's clock until which the request waits for a leader, in microseconds.
        expires_us: u64,
    },
    /// Reports that a read found a damaged file, with the error that names it.
    Damaged(String),
    /// Takes a snapshot of the state machine.
    Snapshot {
        /// Receives it; dropped if the state machine is busy or damaged.
        waiter: oneshot::Sender<Snapshot>,
    },
    /// Reads the applied entries after a position.
    Log {
        /// The position.
        after: LogPosition,
        /// Maximum size of the entries in bytes.
        bytes_max: usize,
        /// Receives them; `None` if the log does not contain the position.
        waiter: oneshot::Sender<Option<AppliedEntries>>,
    },
    /// Has the state machine remove what no reader can see, as soon as it can.
    ReclaimSpace,
    /// Waits until this node has applied everything that was acknowledged before the request.
    Read {
        /// Notified then; dropped if there are too many reads.
        waiter: oneshot::Sender<()>,
    },
    /// Transfers leadership to another node.
    StepDown {
        /// Notified when another node leads, or if none can.
        waiter: oneshot::Sender<()>,
    },
}

/// The first step of a request that needs a leader.
pub(super) enum RequestStep {
    /// The request is in the log at this position. The result follows when the entry is applied.
    Proposed(LogPosition),
    /// The request is complete.
    Settled(LeaderResult),
    /// Another node leads, if any.
    NotLeader(Option<NodeId>),
    /// The request cannot be executed now, for this reason.
    Busy(&'static str),
}

impl LocalRequest {
    /// Returns true if the caller has stopped waiting.
    pub(crate) fn is_gone(&self) -> bool {
        match self {
            LocalRequest::Leader { waiter, .. } => waiter.is_closed(),
            LocalRequest::Damaged(_) | LocalRequest::ReclaimSpace => false,
            LocalRequest::Snapshot { waiter } => waiter.is_closed(),
            LocalRequest::Log { waiter, .. } => waiter.is_closed(),
            LocalRequest::Read { waiter } | LocalRequest::StepDown { waiter } => waiter.is_closed(),
        }
    }
}

impl Replica {
    /// Processes a request of a caller on this node.
    pub(crate) fn request(&mut self, request: LocalRequest) {
        match request {
            _ if request.is_gone() => {}
            LocalRequest::Read { waiter } => self.reads.arrive(waiter),
            LocalRequest::Damaged(reason) => self.state_damaged(reason, false),
            LocalRequest::Snapshot { waiter } => {
                // If the queue is full, the dropped waiter tells the caller.
                self.applier_job(ApplierJob::Snapshot(waiter));
            }
            LocalRequest::Log {
                after,
                bytes_max,
                waiter,
            } => {
                // The caller may have gone.
                let _ = waiter.send(self.applied_after(after, bytes_max));
            }
            LocalRequest::ReclaimSpace => {
                // Callers ask again.
                self.applier_job(ApplierJob::ReclaimSpace(true));
            }
            LocalRequest::StepDown { waiter } => self.step_down(waiter),
            LocalRequest::Leader {
                request: LeaderRequest::Lease(request),
                waiter,
                ..
            } if self.is_leader() => self.take_lease_request(request, Waiter::Local(waiter)),
            LocalRequest::Leader {
                request,
                waiter,
                arrived_us,
                expires_us,
            } => match self.take(request.clone()) {
                RequestStep::Proposed(at) => {
                    self.write_times.arrived(arrived_us);
                    self.pending.insert(at, Waiter::Local(waiter));
                }
                RequestStep::Settled(result) => self.outbox.answer(Waiter::Local(waiter), result),
                RequestStep::Busy(reason) => self.refuse(Waiter::Local(waiter), reason),
                RequestStep::NotLeader(Some(leader)) => self.forward(leader, request, waiter),
                RequestStep::NotLeader(None) => {
                    let request = LocalRequest::Leader {
                        request,
                        waiter,
                        arrived_us,
                        expires_us,
                    };
                    rare::probe("a request waited for a leader");
                    if let Some(LocalRequest::Leader { waiter, .. }) = self.forwards.park(request) {
                        self.refuse(Waiter::Local(waiter), "there is no leader");
                    }
                }
            },
        }
    }

    /// Executes a request, if this node leads.
    fn take(&mut self, request: LeaderRequest) -> RequestStep {
        match request {
            _ if self.is_leader() && self.damage.cannot_apply() => {
                RequestStep::Busy("the state of the leader is damaged, and another node will lead")
            }
            LeaderRequest::Write(_) if self.is_leader() && self.is_sealed() => {
                RequestStep::Busy("the restored cluster has not chosen its revision yet")
            }
            LeaderRequest::Write(command) if self.lacks_space_for(&command) => {
                RequestStep::Settled(LeaderResult::NoSpace)
            }
            LeaderRequest::Write(command) => self.propose(command),
            LeaderRequest::Admin(command) => self.admin(command, &Caller::Cluster),
            LeaderRequest::ClientAdmin(user, command) => {
                self.admin(command, &user.map_or(Caller::Anonymous, Caller::User))
            }
            // Leaders answer them later.
            LeaderRequest::Lease(_) => RequestStep::NotLeader(self.raft.leader()),
        }
    }

    fn forward(
        &mut self,
        leader: NodeId,
        request: LeaderRequest,
        waiter: oneshot::Sender<LeaderResult>,
    ) {
        // First, because below a client's request may take the form of the node's own commands.
        if !self.forwards.has_room_for(&request) {
            return self.refuse(Waiter::Local(waiter), "too many requests");
        }
        let (term, now_us) = (self.raft.term(), self.clock.now_us());
        let request = match request {
            // The leader may not know such a request. The check of this node's front end must do.
            LeaderRequest::ClientAdmin(_, command)
                if self.cluster_version < since::ADMIN_CALLERS =>
            {
                LeaderRequest::Admin(command)
            }
            request => request,
        };
        let forward = (self.forwards).register(leader, term, request, waiter, now_us);
        self.outbox.send(leader, PeerBody::Forward(forward));
    }

    /// Executes a request that another node forwarded to this one as the leader of a term. The message may be a
    /// duplicate, and older than this process. So "not done" is answered only where it is certain.
    pub(crate) fn take_forward(&mut self, from: NodeId, forward: Forward) {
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
            return self
                .outbox
                .answer(waiter, LeaderResult::Unknown(reason.into()));
        }
        let now = self.raft.term();
        if !self.forwards.is_first(from, origin, number, now) {
            let is_old = self.forwards.is_old(from, origin, number);
            return self.outbox.repeat_answer((from, origin, number), is_old);
        }
        // Proposed in the term that the sender named, or not at all. Otherwise the request could be in the log
        // twice, once from this leader and once from the next.
        if term != now {
            return self.refuse(waiter, "the leader changed");
        }
        if let LeaderRequest::Lease(request) = request
            && self.is_leader()
        {
            return self.take_lease_request(request, waiter);
        }
        match self.take(request) {
            RequestStep::Proposed(at) => {
                self.write_times.arrived(self.clock.now_us());
                self.pending.insert(at, waiter);
            }
            RequestStep::Settled(result) => self.outbox.answer(waiter, result),
            RequestStep::Busy(reason) => self.refuse(waiter, reason),
            RequestStep::NotLeader(_) => self.refuse(waiter, "the leader changed"),
        }
    }

    /// Processes the leader's reply to a forwarded request.
    pub(super) fn take_reply(&mut self, reply: ForwardReply) {
        if let LeaderResult::Applied { at, .. } = reply.result {
            // Replies get lost, and this node then finds the outcome in its log.
            if rare::buggify("miss the reply to a forwarded write") {
                return;
            }
            self.raft.learn_commit(at);
        }
        let (applied, now_us) = (self.applied(), self.clock.now_us());
        self.forwards
            .replied(reply, self.raft.leader(), applied, now_us);
    }

    /// Ends the requests that have waited too long for a leader, and repeats those that it has not answered.
    pub(super) fn tick_forwards(&mut self) {
        if self.is_stalled() {
            self.stop_tracing();
        }
        for waiter in self.forwards.sweep(self.clock.now_us()) {
            self.refuse(Waiter::Local(waiter), "there is no leader");
        }
        for (leader, forward) in self.forwards.repeat(self.raft.term(), self.clock.now_us()) {
            rare::probe("a forwarded request was repeated");
            self.outbox.send(leader, PeerBody::Forward(forward));
        }
    }

    /// Returns committed entries with the callers that wait for them, and answers those whose entries they have replaced.
    pub(super) fn with_waiters(&mut self, entries: Vec<Entry>) -> Vec<(Entry, Option<Waiter>)> {
        let term = entries.last().map_or(0, |entry| entry.at.term);
        let batch = entries.into_iter().map(|entry| {
            let waiter = self.pending.take(&self.outbox, entry.at);
            let waiter = waiter.or_else(|| self.forwards.take(&entry));
            (entry, waiter)
        });
        let batch = batch.collect();
        for waiter in self.forwards.overtaken(term) {
            rare::probe("a forwarded write was found to be lost with its leader");
            self.refuse(
                waiter,
                "the leader was succeeded before it committed the request",
            );
        }
        batch
    }

    /// Stops to look for forwarded writes in the log.
    pub(super) fn stop_tracing(&mut self) {
        self.forwards.stop_tracing();
        self.release_orphans();
    }

    /// Informs the callers of requests to former leaders whose outcome this node cannot find out.
    pub(super) fn release_orphans(&mut self) {
        for waiter in self.forwards.orphans(self.raft.term()) {
            rare::probe("the leader of a forwarded request was deposed");
            let why = "the leader was succeeded while it had the request";
            self.outbox
                .answer(waiter, LeaderResult::Unknown(why.into()));
        }
    }

    /// Asks Raft for the read index of a group of reads. Without a leader, `publish` asks again once there is
    /// one.
    pub(crate) fn ask(&mut self, id: u64) {
        if self.reads.waits(id) {
            let _ = self.raft.read(id);
        }
    }
}
