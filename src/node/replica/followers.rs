//! The leader's view of the other members, for monitoring: which of them answer, how far they are behind, and the
//! round trips of heartbeats.

use super::group::RaftGroup;
use crate::{
    node::status::StatusCell,
    raft::{Message, PeerState, ReplicaStatus},
    types::NodeId,
};

/// A member counts as unreachable after a silence of this number of election timeouts.
const SILENT_TIMEOUTS: u32 = 4;

/// Publishes the view, if this node leads.
pub(super) fn publish(group: &RaftGroup, board: &StatusCell) {
    if !group.is_leader() {
        return;
    }
    let ReplicaStatus { progress, last, .. } = group.raft.status();
    let membership = group.raft.membership();
    let silent_max = group.limits.election_ticks.saturating_mul(SILENT_TIMEOUTS);
    let mut followers = board.followers();
    followers.retain(|id, _| membership.contains(*id));
    for (id, peer) in progress {
        if membership.contains(id) {
            let follower = followers.entry(id).or_default();
            follower.silent_ticks = match peer.active {
                true => 0,
                false => follower.silent_ticks.saturating_add(1),
            };
            follower.is_reachable = follower.silent_ticks <= silent_max;
            // A standby acknowledges its entries long after it has applied them.
            let is_standby =
                membership.is_standby(id) && peer.active && peer.state == PeerState::Replicate;
            follower.confirmed = match is_standby {
                true => peer.next - 1,
                false => peer.matched,
            };
            follower.lag_entries = last.index.saturating_sub(follower.confirmed);
        }
    }
}

/// Measures the round trip that ends with `message`, if it answers a heartbeat.
pub(super) fn measure_round_trip(
    group: &RaftGroup,
    board: &StatusCell,
    from: NodeId,
    message: &Message,
) {
    if let Some(sent_us) = group.raft.answered_heartbeat_us(message) {
        let us = group.now_us().saturating_sub(sent_us);
        let mut followers = board.followers();
        followers.entry(from).or_default().round_trips.add(us);
    }
}
