//! The graceful stop of a process, as after SIGTERM.

use std::{collections::BTreeSet, time::Duration};

use sisyphus::{
    gateway::SHARD,
    lifecycle::AssembledNode,
    node::Node,
    types::{Index, NodeId},
};
use tokio::sync::oneshot;

use crate::{oracle::backups::BackupEvent, rare, world::World};

/// The time that the last requests of clients have.
const DRAIN: Duration = Duration::from_millis(10);

/// The time that a node spends on its archive at most, in microseconds, less a margin.
const ARCHIVE_US: u64 = 3_900_000;

/// The time that a node waits for its log to close at most, in microseconds, less a margin.
const CLOSE_US: u64 = 500_000;

/// A stopping node at the time when its last client had its response.
pub(in crate::world) struct DrainedNode {
    drained_us: u64,
    applied: Index,
    /// The data directories of the members that it knew.
    ids: BTreeSet<u64>,
    /// The number of its failed backups.
    failures: Option<u64>,
}

impl World {
    /// Returns the signal that asks the serving process of `node` to stop.
    pub(in crate::world) fn stop_signal(&self, node: NodeId) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.backups.lock().stop_signals.insert(node, sender);
        receiver
    }

    /// Asks `node` to stop. A process that does not serve yet ends at once.
    pub(crate) fn signal_stop(&self, node: NodeId) {
        let signal = self.backups.lock().stop_signals.remove(&node);
        if signal.is_none_or(|signal| signal.send(()).is_err()) {
            self.stop(node);
        }
    }

    /// Returns the first entry that a node with shards can archive, or 0 without shards. An entry needs the changes at its
    /// revisions, which the node knows for the last entries that its process has applied, unless they are compacted.
    fn first_with_changes(&self, host: &Node) -> Index {
        let (Some(_), Ok(reader)) = (host.data_shards(), host.stale(SHARD)) else {
            return 0;
        };
        let applied = self.progress(host.id()).applied;
        let known = rare::bound("entries with known revisions", usize::MAX, 64) as Index;
        let began = self.group(SHARD, |group| group.holders.get(&host.id()).copied());
        let mut indexes = began.unwrap_or(0).max(applied.saturating_sub(known - 1))..applied;
        let compacted = reader.compacted();
        let is_readable = |index: &Index| {
            self.ask_oracles(|oracles| oracles.revision_after(*index)) + 1 >= compacted
        };
        indexes.find(is_readable).unwrap_or(applied) + 1
    }

    /// Gives the last requests of a node's clients their time, after its port has closed.
    pub(in crate::world) async fn drain_clients(&self, server: &AssembledNode) -> DrainedNode {
        tokio::time::sleep(DRAIN).await;
        DrainedNode {
            drained_us: self.now_us(),
            applied: server.host.standing(SHARD).map_or(0, |raft| raft.applied),
            ids: server.gateway.members().data_dir_ids().collect(),
            failures: self.backup_failures(server.host.id()),
        }
    }

    /// Shows the oracles that a node has had its time to archive what it had applied when it was drained.
    pub(in crate::world) fn check_last_archive(
        &self,
        server: &AssembledNode,
        drained: DrainedNode,
    ) {
        let (host, node) = (&server.host, server.host.id());
        // A node that the members do not list cannot tell whose backups it sees.
        let was_hindered = !drained
            .ids
            .contains(&server.directory.watch().borrow().data_dir_id)
            || self.backup_failures(node) != drained.failures
            || host.failure().reason().is_some()
            || self.now_us() > drained.drained_us + ARCHIVE_US;
        if let Some(raft) = host.standing(SHARD).filter(|_| !was_hindered) {
            let stopped = BackupEvent::Stopped {
                drained_us: drained.drained_us,
                applied: drained.applied,
                first: raft.first.max(self.first_with_changes(host)),
                ids: &drained.ids,
            };
            self.backup_event(node, stopped);
        }
    }

    /// Ends the calling process of `node`, which has stopped gracefully. Its port for peers was closed at `closed_us`.
    pub(in crate::world) fn exit_gracefully(&self, node: NodeId, closed_us: Option<u64>) {
        let server = self.with_node(node, |state| state.server.clone());
        if closed_us.is_some_and(|us| self.now_us() < us + CLOSE_US)
            && server.is_some_and(|it| it.failure().reason().is_none())
        {
            self.take_shortened_image(node);
        }
        self.saw("a node stopped gracefully");
        self.with_node(node, |state| state.has_obeyed_signal = true);
        self.stop(node);
    }

    fn backup_failures(&self, node: NodeId) -> Option<u64> {
        self.backups.lock().failures.get(&node).copied()
    }
}
