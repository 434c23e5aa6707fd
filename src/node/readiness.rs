//! The readiness of a node's data shards. An operator stops the next node when this one is ready, so it must hold its replicas.
//!
//! A replica that is moving here for balance does not count, since the shard has all its others. Nor does a shard that stays without
//! a leader: this node cannot help it, and still serves the others.

use std::time::Duration;

use crate::{
    node::{Node, describe_dispute},
    raft::Aim,
    types::{Revision, ShardId},
};

#[doc(hidden)]
impl Node {
    /// Returns the data shards in which this node votes, each with the revision that its leader has reported as applied.
    pub fn owed_replicas(&self) -> Vec<(ShardId, Revision)> {
        let owed = self.inner.system.reader.with_order(|order| {
            let all = order.placement().shards();
            let own = all.filter(|(_, placed)| placed.is_served_by(self.id()));
            own.map(|(shard, _)| (shard, order.applied(shard)))
                .collect()
        });
        owed.unwrap_or_default()
    }

    /// Returns the reason why this node is not ready, given [what it owes](Self::owed_replicas); `None` if it is. A shard counts as
    /// lost after `patience` without a leader.
    pub fn lacks_replicas(
        &self,
        owed: &[(ShardId, Revision)],
        patience: Duration,
    ) -> Option<String> {
        if self.is_awaited_by_shards() {
            return Some("this node is still receiving its replicas of the shards".to_owned());
        }
        let findings = &self.inner.findings;
        owed.iter().find_map(|&(shard, reported)| {
            let is_current = self.replica(shard).is_some_and(|replica| {
                let raft = replica.board.read();
                !raft.recovering && !raft.lacks_state && replica.reader.revision() >= reported
            });
            let state = match is_current {
                _ if findings.disputed.has(shard) => return Some(describe_dispute(shard)),
                _ if self.leaderless_for(shard) >= Some(patience) => return None,
                false => "is catching up",
                true if findings.verifying.has(shard) => "is being verified",
                true => return None,
            };
            Some(format!(
                "the replica of shard {} on this node {state}",
                shard.0
            ))
        })
    }

    /// Returns true if this node is a new member that shards wait for, such as those of the member that it replaces.
    fn is_awaited_by_shards(&self) -> bool {
        let awaited = self.inner.system.reader.with_order(|order| {
            let placement = order.placement();
            let aim = placement.membership().learners.get(&self.id());
            aim.is_some_and(|aim| *aim != Aim::Stay && !placement.is_ready_for(self.id(), *aim))
        });
        awaited == Some(true)
    }
}
