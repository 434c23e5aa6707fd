//! The status of the nodes that run, and of their replicas.

use std::collections::BTreeMap;

use sisyphus::{
    node::{ShardStatus, Status},
    types::{NodeId, ShardId},
};

use super::World;

impl World {
    /// Returns the status of each member that runs.
    pub(crate) fn statuses(&self) -> Vec<Status> {
        self.servers().map(|server| server.status()).collect()
    }

    /// Returns the Raft status of all replicas, a new line for each group.
    pub(crate) fn status_line(&self) -> String {
        let statuses = self.statuses();
        let mut groups = BTreeMap::<ShardId, Vec<String>>::new();
        for (node, replica) in replicas(&statuses) {
            let raft = &replica.raft;
            groups.entry(replica.shard).or_default().push(format!(
                "{node} is {} in term {} (last {}, commit {}, applied {})",
                raft.role, raft.term, raft.last, raft.commit, raft.applied
            ));
        }
        let line = |(shard, replicas): (ShardId, Vec<String>)| {
            format!("\n{shard}: {}", replicas.join("; "))
        };
        groups.into_iter().map(line).collect()
    }
}

/// Returns the replicas of all nodes.
pub(crate) fn replicas(statuses: &[Status]) -> impl Iterator<Item = (NodeId, &ShardStatus)> {
    (statuses.iter()).flat_map(|status| status.shards.iter().map(|replica| (status.node, replica)))
}
