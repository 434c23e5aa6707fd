//! The readiness of a node's replicas. An operator stops the next node when this one is ready, so it must hold its replicas.
//!
//! A replica that is moving here for balance does not count, since the shard has all its others. Nor does one whose shard stays without
//! a leader: this node cannot help it, and still serves the others. A replica of the member that this node replaces always counts, and
//! so does its vote in the system group. A replica that ends a fatal zone counts until the node has first been ready.

use std::time::Duration;

use crate::{
    machine::ShardSet,
    node::{Node, describe_dispute},
    raft::Aim,
    types::{Revision, ShardId},
};

#[doc(hidden)]
impl Node {
    /// Returns the revision that the leader of each data shard has reported as applied, by id from 1.
    pub fn reported_revisions(&self) -> Vec<Revision> {
        let reported = self.system().reader.with_order(|order| {
            let shards = ShardSet::all(order.shards()).iter();
            shards.map(|shard| order.applied(shard)).collect()
        });
        reported.unwrap_or_default()
    }

    /// Returns the reason why this node is not ready; `None` if it is. Its replicas owe the `reported` revisions. A shard counts as
    /// lost after `patience` without a leader.
    pub fn lacks_replicas(&self, reported: &[Revision], patience: Duration) -> Option<String> {
        self.lacks_data_shards(reported, patience).or_else(|| {
            let reason = "this node has not taken over the vote of the member that it replaces";
            self.awaits_vote().then(|| reason.to_owned())
        })
    }

    /// Returns the reason why another zone must not be stopped yet: a shard waits for a replica in this node's zone, and the node has
    /// room for it. `None` if there is none.
    pub fn lacks_zone_replica(&self) -> Option<String> {
        let members = self.member_health();
        let ShardId(shard) = self.system().reader.with_order(|order| {
            let placement = order.placement();
            let may_come = |shard: &ShardId| {
                let voters = &placement.shard(*shard).report.membership.voters;
                // Until the first reports, nothing is known to stand in the way.
                let is_blocked = || {
                    !voters.is_subset(&members.active)
                        || !placement.fits(*shard, self.id(), &members)
                };
                !self.knows_loads() || !is_blocked()
            };
            let needing = placement.needing_zone_of(self.id(), order.split_revision());
            needing.into_iter().find(may_come)
        })??;
        Some(format!(
            "shard {shard} needs a replica in the zone of this node, to survive the loss of another zone: see `sicli shard list`"
        ))
    }

    /// Returns true while the system group still counts on the member that this node replaces.
    fn awaits_vote(&self) -> bool {
        let system = self.system();
        let membership = &system.roster.borrow().membership;
        let is_entering = membership.is_joint() && !membership.outgoing.contains(&self.id());
        match membership.learners.get(&self.id()) {
            Some(aim) => aim.replaces().is_some(),
            None => is_entering,
        }
    }

    fn lacks_data_shards(&self, reported: &[Revision], patience: Duration) -> Option<String> {
        let (awaiting, own) = self.system().reader.with_order(|order| {
            let placement = order.placement();
            let node = self.id();
            let aim = placement.membership().learners.get(&node);
            let aim = aim.filter(|aim| **aim != Aim::Stay);
            let own = placement.shards().filter(|(_, it)| it.is_served_by(node));
            let awaiting = aim.and_then(|aim| placement.awaiting(node, *aim));
            (awaiting, ShardSet::from_iter(own.map(|(shard, _)| shard)))
        })?;
        if let Some(ShardId(shard)) = awaiting {
            return Some(format!(
                "this node lacks its replica of shard {shard}, which needs a majority to move: see `sicli shard list`"
            ));
        }
        let findings = &self.inner.node.findings;
        own.iter().find_map(|shard| {
            let reported = reported.get(shard.0 as usize - 1).copied().unwrap_or(0);
            let is_current = self.replica(shard).is_some_and(|replica| {
                let raft = replica.board.read();
                let is_whole = !raft.recovering && !raft.lacks_state;
                is_whole && !findings.doubts(shard) && replica.reader.revision() >= reported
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
}
