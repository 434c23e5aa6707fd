//! Restarts with new limits, and bursts of clients.

use std::{pin::Pin, sync::Arc, time::Duration};

use madsim::task::JoinHandle;
use sisyphus::{config::Limits, types::NodeId};

use super::Nemesis;
use crate::{plan::CLIENTS_MAX, world::World};

/// The downtime of a server that gets new limits, in milliseconds.
const DOWN_MS: u64 = 5;

/// The pause before the next server, in milliseconds.
const SETTLE_MS: u64 = 100;

/// Creates the client with this number, which runs so many operations without a pause. The world does not know
/// the type of clients.
pub(crate) type BurstClient =
    fn(Arc<World>, u64, u64) -> Pin<Box<dyn Future<Output = ()> + Send + 'static>>;

/// Clients that a fault of the kind `burst` started.
#[derive(Default)]
pub(super) struct Bursts {
    /// The number of clients so far, finished ones included: each has a machine of its own.
    count: u64,
    /// The clients whose tasks have not been joined.
    tasks: Vec<JoinHandle<()>>,
}

impl Nemesis {
    /// Waits for the clients of all bursts.
    pub(crate) async fn join_bursts(&self) {
        let clients = std::mem::take(&mut self.bursts.lock().tasks);
        for client in clients {
            let _ = client.await;
        }
    }

    /// Continues the numbers of the clients that the nemesis of a lost cluster has started.
    pub(in crate::world) fn continue_bursts(&self, earlier: &Nemesis) {
        self.bursts.lock().count = earlier.bursts.lock().count;
    }

    /// Restarts these nodes with other limits, one after the other.
    pub(super) async fn reconfigure(self: Arc<Self>, nodes: Vec<NodeId>, limits: Limits) {
        let world = &self.world.get();
        for node in nodes {
            if self.is_healed() || !world.is_present(node) {
                return;
            }
            world.set_limits(node, limits.clone());
            world.hold_down(node);
            tokio::time::sleep(Duration::from_millis(DOWN_MS)).await;
            world.release(node);
            tokio::time::sleep(Duration::from_millis(SETTLE_MS)).await;
        }
    }

    /// Starts further clients. Each ends after so many operations.
    pub(super) fn burst(self: &Arc<Self>, clients: u64, operations: u64) {
        let world = &self.world.get();
        let mut bursts = self.bursts.lock();
        for _ in 0..clients {
            bursts.count += 1;
            let number = world.plan.workload.clients + bursts.count;
            if number > CLIENTS_MAX {
                return;
            }
            // A script may have taken over the operations of this client.
            if world.plan.clients().contains(&number) {
                continue;
            }
            let client = (self.burst_client)(world.clone(), number, operations);
            let machine = world.client_machine(number);
            bursts.tasks.push(machine.spawn(client));
        }
    }
}
