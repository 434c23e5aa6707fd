//! The traffic with gRPC clients, for metrics.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

/// The size of all messages with gRPC clients. Clones share the counters.
#[derive(Clone, Debug, Default)]
pub struct GrpcTraffic(Arc<TrafficBytes>);

#[derive(Debug, Default)]
struct TrafficBytes {
    received: AtomicU64,
    sent: AtomicU64,
}

impl GrpcTraffic {
    /// Counts bytes from a client.
    pub(super) fn received(&self, bytes: usize) {
        self.0.received.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts bytes to a client.
    pub(super) fn sent(&self, bytes: usize) {
        self.0.sent.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// The number of bytes from clients.
    pub fn received_bytes(&self) -> u64 {
        self.0.received.load(Ordering::Relaxed)
    }

    /// The number of bytes to clients.
    pub fn sent_bytes(&self) -> u64 {
        self.0.sent.load(Ordering::Relaxed)
    }
}
