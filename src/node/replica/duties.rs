//! The duties of a replica beside Raft, which depend on its group.

use super::{
    data_shard::DataDuties, group::RaftGroup, proposer::Proposer, reads::Reads,
    system::SystemDuties,
};
use crate::machine::LeaseChange;

/// The duties of one replica.
pub(super) enum Duties {
    /// Those of the system group.
    System(Box<SystemDuties>),
    /// Those of a data shard.
    Data(Box<DataDuties>),
}

impl Duties {
    /// Performs the duties that are due.
    pub fn tick(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) {
        match self {
            Duties::System(system) => system.tick(group, proposer),
            Duties::Data(data) => data.tick(group),
        }
    }

    /// Follows the applied state, in which these leases have changed.
    pub fn applied(&mut self, leases: Vec<LeaseChange>, now_us: u64) {
        if let Duties::System(system) = self {
            system.applied(leases, now_us);
        }
    }

    /// Waits for something outside of the replica's inputs that [`Self::before_ready`] acts on. May be cancelled.
    pub async fn awaited(&mut self) {
        match self {
            Duties::System(system) => system.coordinator.evaluated().await,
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
            Duties::Data(data) => {
                // Before the first message, which a new replica would find implausible.
                if group.raft.commit() == 0 {
                    data.follow_epoch(group);
                }
                data.sequencer.advance(group, proposer);
            }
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
