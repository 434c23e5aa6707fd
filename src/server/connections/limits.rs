//! The limits that all connections of a port share.

use std::sync::Arc;

use super::{
    ConnectionSlots, GrpcTraffic, MemoryBudget, NodeMemory, oversized::OversizedResponses,
    unread::UnreadResponses,
};
use crate::env::{Clock, LogLimit};

/// The limits that all connections of a node share.
#[derive(Clone, Debug)]
pub struct ConnectionLimits {
    pub(super) slots: ConnectionSlots,
    pub(super) budget: MemoryBudget,
    pub(super) oversized: OversizedResponses,
    pub(super) unread: UnreadResponses,
    pub(super) traffic: GrpcTraffic,
    /// Limits the messages about refused handshakes.
    pub(super) refusals: Arc<LogLimit>,
}

impl ConnectionLimits {
    /// Creates the limits for `connections` with `bytes` of large messages.
    pub fn new(connections: usize, bytes: usize, clock: &Clock) -> ConnectionLimits {
        let budget = MemoryBudget::new(bytes);
        ConnectionLimits {
            slots: ConnectionSlots::new(connections, clock.clone()),
            oversized: OversizedResponses::new(&budget, None),
            budget,
            unread: UnreadResponses::new(clock.clone()),
            traffic: GrpcTraffic::default(),
            refusals: Arc::new(LogLimit::new(clock.clone())),
        }
    }

    /// Limits single responses by the memory budget of the node, if it has one.
    pub(crate) fn for_memory(self, node: Option<NodeMemory>) -> ConnectionLimits {
        ConnectionLimits {
            oversized: OversizedResponses::new(&self.budget, node),
            ..self
        }
    }

    /// The traffic with gRPC clients.
    pub fn traffic(&self) -> &GrpcTraffic {
        &self.traffic
    }

    /// The number of open connections.
    pub fn open(&self) -> usize {
        self.slots.open()
    }

    /// The number of bytes that large messages take.
    pub fn used_bytes(&self) -> usize {
        self.budget.used()
    }
}
