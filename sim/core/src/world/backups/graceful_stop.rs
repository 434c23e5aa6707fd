//! The graceful stop of a process, as after SIGTERM.

use std::{collections::BTreeSet, time::Duration};

use parking_lot::Mutex;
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

    /// Stops the calling process of `node` in the product's order. `close_clients` ends its service.
    pub(in crate::world) async fn stop_gracefully(
        &self,
        (node, data_dir_id): (NodeId, u64),
        running: AssembledNode,
        close_clients: impl FnOnce(),
    ) {
        let (host, gateway) = (running.host.clone(), running.gateway.clone());
        let failures = || self.backups.lock().failures.get(&node).copied();
        let drained = Mutex::new(None);
        let drain = async {
            close_clients();
            tokio::time::sleep(DRAIN).await;
            let applied = host.standing(SHARD).map_or(0, |raft| raft.applied);
            let ids: BTreeSet<u64> = gateway.members().data_dir_ids().collect();
            *drained.lock() = Some((self.now_us(), applied, ids, failures()));
        };
        let closed_us = Mutex::new(None);
        let close_peers = async {
            *closed_us.lock() = Some(self.now_us());
            let port = self.with_node(node, |state| state.peer_service.take());
            self.nemesis
                .drop_later(Box::new((port, self.net.stop(node))));
            let Some((drained_us, applied, ids, failed)) = drained.lock().take() else {
                return;
            };
            // A node that the members do not list cannot tell whose backups it sees.
            let was_hindered = !ids.contains(&data_dir_id)
                || failures() != failed
                || host.failure().reason().is_some()
                || self.now_us() > drained_us + ARCHIVE_US;
            if let Some(raft) = host.standing(SHARD).filter(|_| !was_hindered) {
                let stopped = BackupEvent::Stopped {
                    drained_us,
                    applied,
                    first: raft.first.max(self.first_with_changes(&host)),
                    ids: &ids,
                };
                self.backup_event(node, stopped);
            }
        };
        Box::pin(running.stop(|_| drain, |_| close_peers)).await;
        let closed_us = closed_us.lock().take();
        if closed_us.is_some_and(|us| self.now_us() < us + CLOSE_US)
            && host.failure().reason().is_none()
        {
            self.take_shortened_image(node);
        }
        self.saw("a node stopped gracefully");
        self.with_node(node, |state| state.has_obeyed_signal = true);
        self.stop(node);
    }
}
