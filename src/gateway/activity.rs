//! The watches and renewals that a node serves, for its metrics.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use super::Gateway;
use crate::machine::ChangeCounts;

/// The counters, since the start of the node.
#[derive(Debug, Default)]
pub struct ClientActivity {
    /// The open streams of watches.
    pub watch_streams: Population,
    /// Their watches.
    pub watches: Population,
    /// The events that were sent to them.
    pub events: AtomicU64,
    /// The renewals of leases that were confirmed.
    pub renewals: AtomicU64,
}

/// The number of things of one kind that exist.
#[derive(Debug, Default)]
pub struct Population(Arc<()>);

/// One of these things. It counts until it is dropped.
#[derive(Debug)]
pub struct Presence {
    _population: Arc<()>,
}

impl Population {
    /// Counts one more.
    pub fn enter(&self) -> Presence {
        Presence {
            _population: self.0.clone(),
        }
    }

    /// Returns their number.
    pub fn count(&self) -> u64 {
        Arc::strong_count(&self.0) as u64 - 1
    }
}

impl ClientActivity {
    /// Counts events that are being sent.
    pub fn add_events(&self, count: usize) {
        self.events.fetch_add(count as u64, Relaxed);
    }
}

#[doc(hidden)]
impl Gateway {
    /// The watches and renewals of this node.
    pub fn activity(&self) -> &ClientActivity {
        &self.activity
    }

    /// The changes that this node has applied.
    pub fn change_counts(&self) -> &ChangeCounts {
        self.host.change_counts()
    }
}
