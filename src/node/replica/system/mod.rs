//! The duties that exist once in a cluster: changes of members (`admin`), the times of leases (`leases`, `lease_requests`), and
//! the cluster version, compactions and the first revision after a restore (`upkeep`).
//!
//! They belong to the system group, which is shard 0. Its leader performs them, by proposing commands.

mod admin;
mod lease_requests;
mod leases;
mod upkeep;

use self::{admin::Admin, lease_requests::LeaseRequests, leases::LeaseTimers, upkeep::Upkeep};
use super::{
    group::RaftGroup,
    proposer::{Proposer, RequestStep},
    reads::Reads,
    waiter::Waiter,
};
use crate::{
    cluster::{AdminCommand, Roster},
    config::HistoryLimit,
    env::task::watch,
    machine::{Caller, LeaseChange, Machine},
    rpc::LeaseRequest,
};

pub(super) use upkeep::compact_history;

/// The state of these duties in one replica.
pub(super) struct SystemDuties {
    admin: Admin,
    timers: LeaseTimers,
    lease_requests: LeaseRequests,
    upkeep: Upkeep,
}

impl SystemDuties {
    /// Creates the duties of a replica that starts with this state machine, whose applied membership `roster` follows.
    pub fn new(
        machine: &mut Machine,
        roster: watch::Receiver<Roster>,
        history: HistoryLimit,
    ) -> Self {
        SystemDuties {
            admin: Admin::new(machine.reader(), roster.clone()),
            timers: LeaseTimers::new(machine.take_lease_changes()),
            lease_requests: LeaseRequests::default(),
            upkeep: Upkeep::new(machine.reader(), roster, history),
        }
    }

    /// Performs the duties that are due, if this replica leads.
    pub fn tick(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) {
        if group.is_leader() && !group.applier.cannot_apply() {
            self.timers.tick(group, proposer);
            self.upkeep.tick(group, proposer);
        }
    }

    /// Executes an administrative command of a caller, if this replica leads.
    pub fn admin(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        command: AdminCommand,
        caller: &Caller,
    ) -> RequestStep {
        self.admin.execute(group, proposer, command, caller)
    }

    /// Returns true while the state is a restored one whose revision no leader has chosen.
    pub fn is_sealed(&mut self) -> bool {
        self.upkeep.is_sealed()
    }

    /// Follows the leases of the applied state.
    pub fn leases_changed(&mut self, changes: Vec<LeaseChange>, now_us: u64) {
        self.timers.update(changes, now_us);
    }

    /// Takes a request about leases. It is answered once the leader is confirmed.
    pub fn take_lease_request(&mut self, group: &RaftGroup, request: LeaseRequest, waiter: Waiter) {
        self.lease_requests.take(group, request, waiter);
    }

    /// Has the leader confirmed for the requests about leases that have arrived. To be called before the reads are grouped.
    pub fn confirm_leader(&mut self, reads: &mut Reads) {
        self.lease_requests.confirm_leader(reads);
    }

    /// Answers the requests about leases for which the leader was confirmed.
    pub fn answer_lease_requests(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) {
        (self.lease_requests).answer(group, proposer, &mut self.timers);
    }
}
