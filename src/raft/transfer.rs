//! Leadership transfer (thesis §3.10).
//!
//! The leader refuses commands, waits until its successor has the whole log, and asks it to campaign at once.
//! The successor skips the pre-vote. Its vote request states that it acts for the leader, so replicas that
//! are in contact with the leader grant it too. Safety is not affected: it is an election like any other. If
//! the election has not happened within an election timeout, the leader continues as before.

use std::cmp::Reverse;

use super::leader::Leader;
use super::progress::Progress;
use super::role::Transition;
use super::shared::SharedState;
use super::{Body, TransferError};
use crate::types::NodeId;

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderTransfer {
    to: NodeId,
    /// The ticks since it began.
    ticks: u32,
    /// `TimeoutNow` was sent since the last periodic heartbeat.
    timeout_now_sent: bool,
}

impl Leader {
    /// Returns whether a transfer is in progress, during which commands are refused.
    pub fn is_transferring_leadership(&self) -> bool {
        self.transfer.is_some()
    }

    /// Begins a transfer to `to`, or to the most suitable voter, and returns its id. A transfer to the same
    /// replica that is in progress continues.
    pub fn start_transfer(
        &mut self,
        shared: &SharedState,
        to: Option<NodeId>,
    ) -> Result<NodeId, TransferError> {
        let underway = self.transfer.map(|transfer| transfer.to);
        let to = to.or(underway).or_else(|| self.best_successor(shared));
        let to = to.ok_or(TransferError::NoSuccessor)?;
        if to == shared.id() || !shared.membership().voters.contains(&to) {
            return Err(TransferError::NoVoter(to));
        }
        match underway {
            Some(other) if other != to => Err(TransferError::Busy(other)),
            Some(_) => Ok(to),
            None => {
                let (ticks, timeout_now_sent) = (0, false);
                self.transfer = Some(LeaderTransfer {
                    to,
                    ticks,
                    timeout_now_sent,
                });
                Ok(to)
            }
        }
    }

    /// Returns the most suitable voter that was lately active: first one that is so in this period, then one that has all
    /// committed entries, then the one with the highest priority, then the one with the longest matching log.
    fn best_successor(&self, shared: &SharedState) -> Option<NodeId> {
        let voters = &shared.membership().voters;
        let present =
            |(id, peer): &(&NodeId, &Progress)| voters.contains(id) && peer.was_lately_active();
        let candidates = self.peers.iter().filter(present);
        let best = candidates.max_by_key(|(id, peer)| {
            let (matched, priority) = (peer.matched(), peer.priority());
            (
                peer.is_active(),
                matched >= shared.commit,
                priority,
                matched,
                Reverse(**id),
            )
        });
        best.map(|(id, _)| *id)
    }

    /// Asks the successor to campaign once it has the whole log.
    pub fn send_timeout_now(&mut self, shared: &mut SharedState) {
        let Some(transfer) = &mut self.transfer else {
            return;
        };
        let peer = self.peers.get(&transfer.to);
        let ready = peer.is_some_and(|peer| peer.matched() == shared.log.last().index);
        if ready && !transfer.timeout_now_sent {
            transfer.timeout_now_sent = true;
            self.lease.release();
            shared.send(transfer.to, Body::TimeoutNow);
        }
    }

    /// Allows `TimeoutNow` to be sent again, since it may have been lost. Called with every periodic
    /// heartbeat.
    pub fn retry_timeout_now(&mut self) {
        if let Some(transfer) = &mut self.transfer {
            transfer.timeout_now_sent = false;
        }
    }

    /// Advances the transfer's timer by one tick and gives it up after an election timeout. A leader that is
    /// no voter any more steps down all the same.
    pub fn tick_transfer(&mut self, shared: &SharedState) -> Transition {
        let Some(transfer) = &mut self.transfer else {
            return Transition::Stay;
        };
        transfer.ticks += 1;
        if transfer.ticks < shared.election_timeout.ticks() {
            return Transition::Stay;
        }
        self.transfer = None;
        match shared.is_voter() || !shared.is_membership_committed() {
            true => Transition::Stay,
            false => shared.step_down(),
        }
    }
}
