//! Keep-alives and questions about leases. The leader answers them from its timers, after a quorum has confirmed that it leads.

use super::leases::LeaseTimers;
use crate::{
    cluster::Reason,
    env::{rare, task::oneshot},
    machine::{Command, Reader, Request},
    node::{
        replica::{
            group::RaftGroup,
            proposer::{Proposer, RequestStep},
            reads::Reads,
        },
        waiter::Waiter,
    },
    rpc::LeaseRequest,
};

/// The most requests that wait for a confirmation of the leader.
const REQUESTS_MAX: usize = 16_384;

/// Requests that share a confirmation of the leader.
type RequestBatch = Vec<(LeaseRequest, Waiter)>;

/// The requests about leases that are not answered.
#[derive(Debug, Default)]
pub(in crate::replica) struct LeaseRequests {
    /// The requests since the last turn of the replica loop.
    arrived: RequestBatch,
    /// The batches that wait until the leader is confirmed.
    asked: Vec<(oneshot::Receiver<()>, RequestBatch)>,
}

impl LeaseRequests {
    /// Adds a request, or refuses it.
    pub fn take(&mut self, group: &RaftGroup, request: LeaseRequest, waiter: Waiter) {
        if group.applier.cannot_apply() {
            return group.refuse(waiter, "the state of the leader is damaged");
        }
        let waiting: usize = self.asked.iter().map(|(_, batch)| batch.len()).sum();
        match waiting + self.arrived.len() < rare::bound("requests about leases", REQUESTS_MAX, 1) {
            true => self.arrived.push((request, waiter)),
            false => group.refuse(waiter, "too many requests"),
        }
    }

    /// Makes a batch of the requests that have arrived, which waits like one read.
    pub fn confirm_leader(&mut self, reads: &mut Reads) {
        if !self.arrived.is_empty() {
            let (waiter, confirmed) = oneshot::channel();
            reads.arrive(waiter);
            let batch = std::mem::take(&mut self.arrived);
            self.asked.push((confirmed, batch));
        }
    }

    /// Answers the batches for which the leader was confirmed, and refuses those for which it cannot be.
    pub fn answer(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        timers: &mut LeaseTimers,
        state: &Reader,
    ) {
        let term = match group.is_leader() {
            true => group.raft.term(),
            false => 0,
        };
        timers.lead(term, group.now_us());
        for (mut confirmed, batch) in std::mem::take(&mut self.asked) {
            match confirmed.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) if term > 0 => {
                    self.asked.push((confirmed, batch));
                }
                Ok(()) if term > 0 => {
                    // The sender may lack the fence, behind which the leases live on in another cluster.
                    let is_fenced = state.mirror().is_fenced();
                    for (request, waiter) in batch {
                        if is_fenced && matches!(request, LeaseRequest::KeepAlive(_)) {
                            group.refuse(waiter, Reason::Fenced);
                            continue;
                        }
                        match timers.answer(request, group.now_us()) {
                            Ok(result) => group.outbox.answer(waiter, result),
                            Err(recorded) => remove_record(group, proposer, recorded, waiter),
                        }
                    }
                }
                _ => {
                    for (_, waiter) in batch {
                        group.refuse(waiter, "the leader could not be confirmed");
                    }
                }
            }
        }
    }
}

/// Removes the record of a lease's remaining time. The sender repeats the keep-alive after that.
fn remove_record(group: &mut RaftGroup, proposer: &mut Proposer, id: i64, waiter: Waiter) {
    let request = Request::LeaseCheckpoint(vec![(id, 0)]);
    match proposer.propose(group, Command::anonymous(request).encode()) {
        RequestStep::Proposed(at) => proposer.pending.insert(at, waiter),
        _ => group.refuse(waiter, "too many requests"),
    }
}
