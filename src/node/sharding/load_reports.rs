//! The reports of this node's load to the other members (`node/loads`).

use std::time::Duration;

use super::Sharding;
use crate::{
    env::{Lane, Transport},
    node::replica::handle::Shard,
    rpc::{NodeLoad, encode_load},
};

/// The number of leading bits that a size keeps. So the placement is not planned anew after every write.
const SIZE_BITS: u32 = 5;

/// Rounds a size down to its leading bits.
fn rounded(bytes: u64) -> u64 {
    let dropped = (u64::BITS - bytes.leading_zeros()).saturating_sub(SIZE_BITS);
    bytes >> dropped << dropped
}

impl Sharding {
    /// Counts a tick, and sends the reports if they are due.
    pub(super) fn report_load(&self, transport: &dyn Transport) {
        let node = &self.node;
        let own = self.id();
        let now_us = node.clock.now_us();
        let tick = Duration::from_millis(node.config.limits.tick_ms);
        let is_due = node.findings.loads.lock().record_tick(now_us, tick);
        if !is_due {
            return;
        }
        let load = self.load();
        let others = self.system().other_members(own);
        let reports = (node.findings.loads.lock()).report(own, load, &others, now_us);
        for (to, report) in others.into_iter().zip(reports) {
            let frame = encode_load((node.config.cluster, own, to), &report);
            transport.send(to, Lane::Urgent, frame);
        }
    }

    /// Returns the room and the replicas of this node. A disk that does not tell its space has room for all.
    fn load(&self) -> NodeLoad {
        let is_complete = |replica: &Shard| {
            let raft = replica.board.read();
            let votes = replica.roster.borrow().membership.is_voter(self.id());
            votes && !raft.lacks_state && !raft.recovering
        };
        let data = self.data.read();
        let complete = data.iter().filter(|(_, replica)| is_complete(replica));
        let sizes =
            complete.map(|(shard, replica)| (*shard, rounded(replica.reader.stats().bytes())));
        let space = *self.node.space.borrow();
        let free_bytes = space.free_bytes.unwrap_or(u64::MAX);
        NodeLoad {
            room_bytes: rounded(free_bytes.saturating_sub(space.reserve_bytes)),
            replicas: sizes.collect(),
            ..NodeLoad::default()
        }
    }
}
