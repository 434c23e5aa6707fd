//! A replica's part of the memory that its node has for Raft's logs. All replicas have equal parts in bytes.

use super::group::RaftGroup;
use crate::{config::Limits, machine::MachineResources};

/// The limits of a node, and the number of replicas among which they are divided.
pub(super) struct Budget {
    node: Limits,
    /// Counts the replicas of the node.
    resources: MachineResources,
    /// The number for which the group has its limits.
    replicas: usize,
}

impl Budget {
    /// Creates the budget of a replica whose group has the limits of the whole `node`.
    pub fn new(node: Limits, resources: MachineResources) -> Self {
        Budget {
            node,
            resources,
            replicas: 1,
        }
    }

    /// Returns the number of replicas on the node, as of the last tick.
    pub fn replicas(&self) -> usize {
        self.replicas
    }

    /// Changes the limits of the group if replicas have come or gone. A single entry may exceed each of them.
    pub fn tick(&mut self, group: &mut RaftGroup) {
        let replicas = self.resources.machines();
        if std::mem::replace(&mut self.replicas, replicas) == replicas {
            return;
        }
        let node = &self.node;
        group.limits.log_entries_kept = group.share_of_entries(node.log_entries_kept, replicas);
        group.limits.log_bytes_kept = node.log_bytes_kept.div_ceil(replicas as u64);
        group.raft.limit_memory(
            node.uncommitted_bytes_max.div_ceil(replicas),
            node.inflight_bytes_max.div_ceil(replicas),
        );
    }
}
