//! The last writes of a process that stops gracefully, which it must archive.

use std::{collections::BTreeSet, time::Duration};

use sisyphus::{
    gateway::SHARD,
    lifecycle::AssembledNode,
    node::Node,
    types::{Index, NodeId},
};

use super::Backups;
use crate::{oracle::backups::BackupEvent, rare};

/// The time that the last requests of clients have.
const DRAIN: Duration = Duration::from_millis(10);

/// The time that a node spends on its archive at most, in microseconds, less a margin.
const ARCHIVE_US: u64 = 3_900_000;

/// A stopping node at the time when its last client had its response.
pub(in crate::world) struct DrainedNode {
    drained_us: u64,
    applied: Index,
    /// The data directories of the members that it knew.
    ids: BTreeSet<u64>,
    /// The number of its failed backups.
    failures: Option<u64>,
}

impl Backups {
    /// Returns the first entry that a node with shards can archive, or 0 without shards. An entry needs the changes at its
    /// revisions, which the node knows for the last entries that its process has applied, unless they are compacted.
    fn first_with_changes(&self, host: &Node) -> Index {
        let world = self.world.get();
        let (Some(_), Ok(reader)) = (host.data_shards(), host.stale(SHARD)) else {
            return 0;
        };
        let applied = world.progress(host.id()).applied;
        let known = rare::bound("entries with known revisions", usize::MAX, 64) as Index;
        let began = world.group(SHARD, |group| group.holders.get(&host.id()).copied());
        let mut indexes = began.unwrap_or(0).max(applied.saturating_sub(known - 1))..applied;
        let compacted = reader.compacted();
        let is_readable = |index: &Index| {
            world.ask_oracles(|oracles| oracles.revision_after(*index)) + 1 >= compacted
        };
        indexes.find(is_readable).unwrap_or(applied) + 1
    }

    /// Gives the last requests of a node's clients their time, after its port has closed.
    pub(in crate::world) async fn drain_clients(&self, server: &AssembledNode) -> DrainedNode {
        let world = self.world.get();
        tokio::time::sleep(DRAIN).await;
        DrainedNode {
            drained_us: world.now_us(),
            applied: server.host.standing(SHARD).map_or(0, |raft| raft.applied),
            ids: server.gateway.members().data_dir_ids().collect(),
            failures: self.failures_of(server.host.id()),
        }
    }

    /// Shows the oracles that a node has had its time to archive what it had applied when it was drained.
    pub(in crate::world) fn check_last_archive(
        &self,
        server: &AssembledNode,
        drained: DrainedNode,
    ) {
        let world = self.world.get();
        let (host, node) = (&server.host, server.host.id());
        // A node that the members do not list cannot tell whose backups it sees.
        let was_hindered = !drained
            .ids
            .contains(&server.directory.watch().borrow().data_dir_id)
            || self.failures_of(node) != drained.failures
            || host.failure().reason().is_some()
            || world.now_us() > drained.drained_us + ARCHIVE_US;
        if let Some(raft) = host.standing(SHARD).filter(|_| !was_hindered) {
            let stopped = BackupEvent::Stopped {
                drained_us: drained.drained_us,
                applied: drained.applied,
                first: raft.first.max(self.first_with_changes(host)),
                ids: &drained.ids,
            };
            self.show_oracles(node, stopped);
        }
    }

    fn failures_of(&self, node: NodeId) -> Option<u64> {
        self.state.lock().failures.get(&node).copied()
    }
}
