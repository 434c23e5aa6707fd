//! The duties of a replica beside Raft, which depend on its group. No other component tells the two kinds apart.

use bytes::Bytes;

use super::{
    data_shard::DataDuties,
    group::RaftGroup,
    proposer::{Proposer, RequestStep},
    reads::Reads,
    space::ClusterSpace,
    system::SystemDuties,
};
use crate::{
    cluster::{AdminCommand, Roster},
    env::task::watch,
    machine::{Caller, LeaseChange, Machine},
    node::{replica::resources::NodeResources, shard::SYSTEM, waiter::Waiter},
    raft::{Body, Message, Notice},
    rpc::LeaseRequest,
    types::{NodeId, Revision, ShardId},
};

/// The duties of one replica.
pub(super) enum Duties {
    /// Those of the system group.
    System(Box<SystemDuties>),
    /// Those of a data shard.
    Data(Box<DataDuties>),
}

impl Duties {
    /// Creates the duties of a replica that starts with this state machine, whose applied membership `roster` follows.
    pub fn new(
        shard: ShardId,
        machine: &mut Machine,
        roster: watch::Receiver<Roster>,
        space: &ClusterSpace,
        node: &NodeResources,
    ) -> Duties {
        match shard {
            SYSTEM => Duties::System(SystemDuties::new(machine, roster, space, node).into()),
            _ => Duties::Data(DataDuties::new(node, machine.reader(), roster).into()),
        }
    }

    /// Returns true while the state is a restored one whose revision no leader has chosen.
    pub fn is_sealed(&mut self) -> bool {
        match self {
            Duties::System(system) => system.upkeep.is_sealed(),
            Duties::Data(_) => false,
        }
    }

    /// Proposes a command on the leader, unless it needs a revision first.
    pub fn write(
        &self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        space: &ClusterSpace,
        command: Bytes,
    ) -> RequestStep {
        match self {
            Duties::System(system) => system.order(group, proposer, space, command),
            Duties::Data(data) => data.order(group, proposer, command),
        }
    }

    /// Returns the first step of a request about leases.
    pub fn lease(&self, group: &RaftGroup, request: LeaseRequest) -> RequestStep {
        match self {
            Duties::System(_) if group.is_leader() => RequestStep::Unconfirmed(request),
            Duties::System(_) => RequestStep::NotLeader(group.raft.leader()),
            Duties::Data(_) => RequestStep::Busy("shard 0 has the leases"),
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
        match self {
            Duties::System(system) => system.administer(group, proposer, command, caller),
            Duties::Data(_) => RequestStep::Busy("shard 0 has the members"),
        }
    }

    /// Keeps a request that has to wait for these duties. Refuses any other one.
    pub fn queue(&mut self, group: &RaftGroup, step: RequestStep, waiter: Waiter, arrived_us: u64) {
        match (step, self) {
            (RequestStep::Unordered(command), Duties::Data(data)) => {
                data.sequencer.take(group, command, waiter, arrived_us);
            }
            (RequestStep::Unreserved(txn), Duties::System(system)) => {
                system.coordinator.take(group, *txn, waiter);
            }
            (RequestStep::Unconfirmed(request), Duties::System(system)) => {
                system.lease_requests.take(group, request, waiter);
            }
            _ => group.refuse(waiter, "the leader changed"),
        }
    }

    /// Performs the duties that are due.
    pub fn tick(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) {
        match self {
            Duties::System(system) => system.tick(group, proposer),
            Duties::Data(data) => data.tick(group),
        }
    }

    /// Takes note of a message that Raft is about to get.
    pub fn before_step(&mut self, group: &RaftGroup, message: &Message) {
        if let (Duties::System(system), Body::ReadIndex { .. }) = (self, &message.body) {
            system.standby_batches.reads(group, message.from);
        }
    }

    /// Takes note of a request that a member has forwarded.
    pub fn forwarded(&mut self, group: &RaftGroup, from: NodeId) {
        if let Duties::System(system) = self {
            system.standby_batches.forwarded(group, from);
        }
    }

    /// Passes the notice of a peer to Raft.
    pub fn notice(&self, group: &mut RaftGroup, notice: Notice) {
        if let Duties::System(system) = self {
            system.notice(group, &notice);
        }
        group.notice(notice);
    }

    /// Follows the applied state, in which these leases have changed.
    pub fn applied(&mut self, leases: Vec<LeaseChange>, now_us: u64) {
        if let Duties::System(system) = self {
            system.applied(leases, now_us);
        }
    }

    /// Proposes to compact the history before `revision`, which only the system group does.
    pub fn compact_history(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        revision: Revision,
    ) {
        if let Duties::System(system) = self {
            system.upkeep.compact_history(group, proposer, revision);
        }
    }

    /// Waits for something outside of the replica's inputs that [`Self::before_ready`] acts on. May be cancelled.
    pub async fn awaited(&mut self) {
        match self {
            Duties::System(system) => system.awaited().await,
            Duties::Data(data) => data.sequencer.awaited().await,
        }
    }

    /// Proposes what is due, before the reads are grouped and Raft is asked for its output.
    pub fn before_ready(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        reads: &mut Reads,
    ) {
        match self {
            Duties::System(system) => system.before_ready(group, proposer, reads),
            Duties::Data(data) => data.before_ready(group, proposer),
        }
    }

    /// Answers what Raft's output has made possible.
    pub fn after_ready(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) {
        if let Duties::System(system) = self {
            system.answer_lease_requests(group, proposer);
        }
    }

    /// Returns true if readers and leaders on other nodes wait for each commit, which therefore is announced at once.
    pub fn is_sharded(&self) -> bool {
        match self {
            Duties::System(system) => system.is_sharded(),
            Duties::Data(_) => true,
        }
    }
}
