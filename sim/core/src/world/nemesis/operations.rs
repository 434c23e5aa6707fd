//! Restarts with new limits, and bursts of clients.

use std::{sync::Arc, time::Duration};

use sisyphus::{config::Limits, types::NodeId};

use crate::{plan::CLIENTS_MAX, world::World};

/// The downtime of a server that gets new limits, in milliseconds.
const DOWN_MS: u64 = 5;

/// The pause before the next server, in milliseconds.
const SETTLE_MS: u64 = 100;

impl World {
    /// Restarts these nodes with other limits, one after the other.
    pub(super) async fn reconfigure(self: Arc<Self>, nodes: Vec<NodeId>, limits: Limits) {
        for node in nodes {
            if self.is_healed() || !self.is_present(node) {
                return;
            }
            self.set_limits(node, limits.clone());
            self.hold_down(node);
            tokio::time::sleep(Duration::from_millis(DOWN_MS)).await;
            self.release(node);
            tokio::time::sleep(Duration::from_millis(SETTLE_MS)).await;
        }
    }

    /// Starts further clients. Each ends after so many operations.
    pub(super) fn burst(self: &Arc<Self>, clients: u64, operations: u64) {
        let mut bursts = self.bursts.lock();
        for _ in 0..clients {
            bursts.count += 1;
            let number = self.plan.workload.clients + bursts.count;
            if number > CLIENTS_MAX {
                return;
            }
            // A script may have taken over the operations of this client.
            if self.plan.clients().contains(&number) {
                continue;
            }
            let client = (self.burst_client)(self.clone(), number, operations);
            let machine = self.client_machine(number);
            bursts.tasks.push(machine.spawn(client));
        }
    }
}
