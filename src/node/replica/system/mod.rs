//! The duties that exist once in a cluster: changes of members (`admin`, `departures`), the times of leases (`leases`,
//! `lease_requests`), transactions over several slots (`coordinator`), the places of shards (`placer`) and of its own `voters`, the `standby_batches`, and the cluster version,
//! compactions and the first revision after a restore (`upkeep`).
//!
//! They belong to the system group, which is shard 0. Its leader performs them, by proposing commands.

mod admin;
mod coordinator;
mod departures;
mod lease_requests;
mod leases;
mod placer;
mod renewal_horizon;
mod standby_batches;
mod upkeep;
mod voters;

use bytes::Bytes;

use self::{
    admin::Admin, coordinator::Coordinator, lease_requests::LeaseRequests, leases::LeaseTimers,
    placer::Placer, standby_batches::StandbyBatches, upkeep::Upkeep,
};
use super::{
    group::RaftGroup,
    proposer::{Proposer, RequestStep},
    reads::Reads,
    space::ClusterSpace,
};
use crate::{
    cluster::{AdminCommand, Roster},
    env::task::{select, watch},
    machine::{Caller, ClientTxn, LeaseChange, Machine, Reader, ShardOrder, SlotMap},
    node::replica::resources::NodeResources,
    raft::Notice,
};

/// The state of these duties in one replica.
pub(super) struct SystemDuties {
    admin: Admin,
    timers: LeaseTimers,
    pub lease_requests: LeaseRequests,
    pub upkeep: Upkeep,
    pub coordinator: Coordinator,
    pub standby_batches: StandbyBatches,
    placer: Placer,
    reader: Reader,
    /// The applied members.
    roster: watch::Receiver<Roster>,
    /// The applied slots; `None` without data shards.
    map: Option<SlotMap>,
}

impl SystemDuties {
    /// Creates the duties of a replica that starts with this state machine, whose applied membership `roster` follows.
    pub fn new(
        machine: &mut Machine,
        roster: watch::Receiver<Roster>,
        space: &ClusterSpace,
        node: &NodeResources,
    ) -> Self {
        SystemDuties {
            admin: Admin::new(machine.reader(), roster.clone(), &node.options),
            timers: LeaseTimers::new(machine.take_lease_changes()),
            lease_requests: LeaseRequests::default(),
            upkeep: Upkeep::new(machine.reader(), roster.clone(), node),
            coordinator: Coordinator::new(machine.reader()),
            standby_batches: StandbyBatches::default(),
            placer: Placer::new(machine.reader(), space.low_members()),
            reader: machine.reader(),
            roster,
            map: machine.reader().slot_map(),
        }
    }

    /// Has Raft compare the report of a peer with the removals that this replica has applied.
    pub fn notice(&self, group: &mut RaftGroup, notice: &Notice) {
        let was_removed = |id| self.roster.borrow().members.was_removed(id);
        group.raft.compare_removals(notice, was_removed);
    }

    /// Performs the duties that are due, if this replica leads. Without a leader it looks for one that its node rejects.
    pub fn tick(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) {
        group.raft.inquire_of_voters();
        if group.is_leader() && !group.applier.cannot_apply() {
            self.timers.tick(group, proposer);
            self.upkeep.tick(group, proposer);
            self.coordinator.tick(group);
        }
        self.admin.departures.tick(group, proposer);
        // Also during the first split, so that it knows the members that are down when the shards begin.
        if self.reader.phase().may_have_shards() {
            self.placer
                .tick(group, proposer, self.admin.successor(group.now_us()));
        }
        if self.is_sharded() {
            self.reader.tick_watches(group.limits.election_ticks);
        }
    }

    /// Executes the administrative command of a caller, if this replica leads.
    pub fn administer(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        command: AdminCommand,
        caller: &Caller,
    ) -> RequestStep {
        (self.admin).execute(group, proposer, command, caller, self.placer.obstacle)
    }

    /// Waits until there is work for [`Self::before_ready`]. May be cancelled.
    pub async fn awaited(&mut self) {
        select! {
            biased;
            () = self.coordinator.evaluated() => {}
            () = self.standby_batches.due() => {}
        }
    }

    /// Returns true if the applied state has data shards.
    pub fn is_sharded(&self) -> bool {
        self.map.is_some()
    }

    /// Proposes a command on the leader, unless it is a transaction for the data shards.
    pub fn order(
        &self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        space: &ClusterSpace,
        command: Bytes,
    ) -> RequestStep {
        let for_shards = self
            .map
            .as_ref()
            .and_then(|map| Some((map, ClientTxn::decode(&command)?)));
        let Some((map, txn)) = for_shards else {
            return proposer.propose(group, command);
        };
        // Its retries have to meet the session in its shard.
        if txn.has_one_slot() {
            return RequestStep::Busy("the cluster has just been split");
        }
        match self.coordinator.refusal(group, space, map, &txn) {
            Some(refusal) => RequestStep::Settled(refusal),
            None => RequestStep::Unreserved(Box::new(txn)),
        }
    }

    /// Follows the applied state, in which these leases have changed.
    pub fn applied(&mut self, changes: Vec<LeaseChange>, now_us: u64) {
        self.map = self.reader.slot_map();
        self.timers.update(changes, now_us);
    }

    /// Advances the transactions over several slots, and has the leader confirmed for the requests about leases that have
    /// arrived. To be called before the reads are grouped.
    pub fn before_ready(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        reads: &mut Reads,
    ) {
        if let Some(map) = &self.map {
            self.coordinator.advance(group, proposer, map);
            let has_directives = || self.reader.with_order(ShardOrder::queued) > Some(0);
            self.standby_batches.hold(group, has_directives);
        }
        self.lease_requests.confirm_leader(reads);
    }

    /// Answers the requests about leases for which the leader was confirmed.
    pub fn answer_lease_requests(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) {
        (self.lease_requests).answer(group, proposer, &mut self.timers, &self.reader);
    }
}
