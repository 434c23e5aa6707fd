//! The limits that all connections of a port share.

use std::sync::Arc;

use super::{
    ConnectionSlots, GrpcTraffic, NodeMemory, oversized::OversizedResponses,
    unread::UnreadResponses,
};
use crate::{
    env::{Clock, LogLimit},
    gateway::admission::ClientAdmission,
};

/// The limits that all connections of a node share.
#[derive(Clone, Debug)]
pub struct ConnectionLimits {
    pub(super) slots: ConnectionSlots,
    pub(crate) admission: ClientAdmission,
    pub(super) oversized: OversizedResponses,
    pub(super) unread: UnreadResponses,
    pub(super) traffic: GrpcTraffic,
    /// Limits the messages about refused handshakes.
    pub(super) refusals: Arc<LogLimit>,
}

impl ConnectionLimits {
    /// Creates the limits for `connections`. The memory budget of the node, if it has one, limits single responses.
    pub(crate) fn new(
        connections: usize,
        admission: ClientAdmission,
        node: Option<NodeMemory>,
        clock: &Clock,
    ) -> ConnectionLimits {
        ConnectionLimits {
            slots: ConnectionSlots::new(connections, clock.clone()),
            oversized: OversizedResponses::new(admission.budget(), node),
            unread: UnreadResponses::new(admission.clone(), clock.clone()),
            admission,
            traffic: GrpcTraffic::default(),
            refusals: Arc::new(LogLimit::new(clock.clone())),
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
        self.admission.budget().used()
    }
}
