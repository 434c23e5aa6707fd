//! A hold on the history of an engine, for a copy that proceeds in rounds.

use std::sync::{Arc, Weak};

/// The engine's side: it removes no further versions while a [`HistoryHold`] exists.
#[derive(Default)]
pub(crate) struct HistoryHolds(Arc<()>);

/// The means to take a hold. It holds nothing by itself.
#[derive(Default)]
pub(crate) struct HistoryHandle(Weak<()>);

/// Keeps the history until it is dropped.
#[derive(Default)]
pub(crate) struct HistoryHold {
    _shared: Option<Arc<()>>,
}

impl HistoryHolds {
    /// Returns true while there is a hold.
    pub fn exist(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Returns the means to take one.
    pub fn handle(&self) -> HistoryHandle {
        HistoryHandle(Arc::downgrade(&self.0))
    }
}

impl HistoryHandle {
    /// Takes a hold. It has no effect if the engine is gone.
    pub fn hold(&self) -> HistoryHold {
        HistoryHold {
            _shared: self.0.upgrade(),
        }
    }
}
