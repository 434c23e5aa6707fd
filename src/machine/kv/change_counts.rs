//! The numbers of changes that the state machines of a node have applied, for its metrics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use super::cursor::TxnOverlay;

/// The counters, since the start of the node.
#[derive(Debug, Default)]
pub struct ChangeCounts {
    /// The keys that were written.
    pub puts: AtomicU64,
    /// The size of these keys and their values, in bytes.
    pub put_bytes: AtomicU64,
    /// The keys that were deleted.
    pub deletions: AtomicU64,
}

impl ChangeCounts {
    /// Counts the changes of a revision. `count` includes the deletions that are not among them.
    pub(super) fn add(&self, changes: &TxnOverlay, count: u64) {
        let (mut puts, mut bytes) = (0, 0);
        for kv in changes.values().flat_map(|change| &change.to) {
            puts += 1;
            bytes += kv.key.len() + kv.value.len();
        }
        self.puts.fetch_add(puts, Relaxed);
        self.put_bytes.fetch_add(bytes as u64, Relaxed);
        self.deletions.fetch_add(count - puts, Relaxed);
    }
}
