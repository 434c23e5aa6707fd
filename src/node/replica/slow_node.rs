//! The transfer of leadership away from a node that is slow (`node/loads`). A range or a watch waits for every shard, so one slow
//! leader would delay the clients of all nodes.

use super::{backoff::Backoff, group::RaftGroup};
use crate::env::rare;

/// The pause after the first transfer, in election timeouts.
const PAUSE_TIMEOUTS: u32 = 10;

/// The attempts of a replica to give its leadership up.
#[derive(Default)]
pub(super) struct SlowNodeTransfers {
    /// The number of ticks until the next attempt.
    pause_left: u32,
    /// The growth of the next pause.
    pause: Backoff,
}

impl SlowNodeTransfers {
    /// Counts a tick. If this replica leads on a slow node, hands over to the nearest voter that is not slow.
    pub fn tick(&mut self, group: &mut RaftGroup) {
        let least_ticks = PAUSE_TIMEOUTS * group.limits.election_ticks;
        self.pause.tick(self.pause_left == 0, least_ticks);
        self.pause_left = self.pause_left.saturating_sub(1);
        if self.pause_left > 0 || !group.is_leader() || !group.is_slow(group.outbox.node) {
            return;
        }
        let status = group.raft.status();
        let fit = status.progress.iter();
        let fit = fit.filter(|(id, _)| group.can_lead(&status, **id) && !group.is_slow(**id));
        if let Some((to, _)) = fit.max_by_key(|(_, peer)| peer.matched)
            && group.raft.transfer_leadership(Some(*to)).is_ok()
        {
            rare::probe("a slow node gave up a shard");
            let shard = group.outbox.shard;
            tracing::warn!(
                "{shard}: this node is much slower than the others; transferring leadership to {to}"
            );
            self.pause_left = self.pause.ticks(least_ticks);
            self.pause.grow();
        }
    }
}
