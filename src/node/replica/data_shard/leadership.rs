//! The ways of a shard to the leader that its place names: the first election, and later handovers.

use crate::{
    env::rare,
    machine::Reader,
    node::replica::{backoff::Backoff, group::RaftGroup},
    raft::PRIORITY_MAX,
    types::NodeId,
};

/// The number of election timeouts before the first attempt to hand a shard to its preferred leader, which may give it back.
const BALANCE_TIMEOUTS: usize = 40;

/// The number of election timeouts after its start for which a replica hastens the first election.
const HASTE_TIMEOUTS: u32 = 4;

/// The start of a new shard's first election. Clients wait for it, so one voter campaigns before any timeout has passed.
#[derive(Default)]
pub(super) struct FirstElection {
    /// The number of ticks since this replica started.
    ticks: u32,
}

impl FirstElection {
    /// Campaigns at each tick, if it is this replica's turn. The other voters may start a little later.
    pub fn tick(&mut self, group: &mut RaftGroup, system: &Reader) {
        self.ticks = self.ticks.saturating_add(1);
        let is_early = self.ticks < HASTE_TIMEOUTS * group.limits.election_ticks;
        if !is_early || group.limits.priority < PRIORITY_MAX || !group.raft.awaits_first_election()
        {
            return;
        }
        let shard = group.outbox.shard;
        let preferred = system.with_order_of(shard, |it| it.placement().shard(shard).place.leader);
        let voters = &group.raft.membership().voters;
        let first = preferred.filter(|id| voters.contains(id));
        if first.or(voters.first().copied()) == Some(group.outbox.node) {
            group.raft.campaign(group.now_us());
        } else {
            // Otherwise all who have waited for the last voter would campaign at once, and divide the votes.
            group.raft.hold_timer();
        }
    }
}

/// The attempts of a leader to hand its shard to the preferred one.
#[derive(Default)]
pub(super) struct Balancing {
    /// The number of ticks for which it has led since its last attempt.
    ticks: u32,
    /// The receiver of its attempts.
    receiver: Option<NodeId>,
    /// The growth of the time between them.
    pause: Backoff,
}

impl Balancing {
    /// Counts a tick.
    pub fn count(&mut self, group: &RaftGroup) {
        self.ticks = if group.is_leader() {
            self.ticks.saturating_add(1)
        } else {
            0
        };
    }

    /// Hands the shard to `preferred`, if an attempt is due, and that node can lead and is not slow.
    pub fn hand_over(&mut self, group: &mut RaftGroup, preferred: NodeId) {
        if self.receiver.replace(preferred) != Some(preferred) {
            self.pause = Backoff::default();
        }
        let timeouts = rare::bound("the time between moves of a leader", BALANCE_TIMEOUTS, 4);
        let least_ticks = timeouts as u32 * group.limits.election_ticks;
        if self.ticks < self.pause.ticks(least_ticks) {
            return;
        }
        self.ticks = 0;
        if group.can_lead(&group.raft.status(), preferred) && !group.is_slow(preferred) {
            self.pause.grow();
            let _ = group.raft.transfer_leadership(Some(preferred));
        }
    }
}
