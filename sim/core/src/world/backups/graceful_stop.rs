//! The graceful stop of a process, as after SIGTERM.

use std::{collections::BTreeSet, time::Duration};

use parking_lot::Mutex;
use sisyphus::{gateway::SHARD, lifecycle::AssembledNode, types::NodeId};
use tokio::sync::oneshot;

use crate::{oracle::backups::BackupEvent, world::World};

/// The time that the last requests of clients have.
const DRAIN: Duration = Duration::from_millis(10);

/// The time that a node spends on its archive at most, in microseconds, less a margin.
const ARCHIVE_US: u64 = 3_900_000;

impl World {
    /// Returns the signal that asks the serving process of `node` to stop.
    pub(in crate::world) fn stop_signal(&self, node: NodeId) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.backups.lock().stop_signals.insert(node, sender);
        receiver
    }

    /// Asks `node` to stop, and keeps it down until [`World::release`]. A process that does not serve yet ends at once.
    pub(in crate::world) fn terminate(&self, node: NodeId) {
        let signal = self.backups.lock().stop_signals.remove(&node);
        match signal.is_some_and(|signal| signal.send(()).is_ok()) {
            true => self.hold(node),
            false => self.hold_down(node),
        }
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
        let check = async {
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
                    first: raft.first,
                    ids: &ids,
                };
                self.backup_event(node, stopped);
            }
        };
        Box::pin(running.stop(|_| drain, |_| check)).await;
        self.saw("a node stopped gracefully");
        self.stop(node);
    }
}
