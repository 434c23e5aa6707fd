//! The side of the machine that readers and watches observe.

use std::sync::{Arc, atomic::Ordering};

use super::reader::{ReadCaches, View};
use crate::{
    Bounds, Reader, env::task::watch, kv::scan_turns::ScanTurns, lease::deadlines::DeadlineBoard,
    lsm::Db, sharding::LocalShards, state::State, types::Revision, watch::events::RecentEvents,
};

/// Shows the applied state to the readers of a machine. They share its recent events and its caches.
pub(crate) struct ViewPublisher {
    /// The state that readers see; it changes only when all of it is in the engine.
    view: watch::Sender<View>,
    /// The last changes, for watches.
    recent: RecentEvents,
    /// The caches that all readers share.
    caches: Arc<ReadCaches>,
}

impl ViewPublisher {
    /// Shows a state. The recent events have this much memory, and so has each of the large caches.
    pub fn new(state: &State, events_bytes: usize) -> Self {
        let (view, _) = watch::channel(View::of(state));
        let publisher = ViewPublisher {
            view,
            recent: RecentEvents::new(events_bytes),
            caches: Arc::new(ReadCaches::new(events_bytes)),
        };
        publisher.show_leases(state);
        publisher
    }

    /// Returns a reader of an engine that follows this view.
    pub fn reader(
        &self,
        db: Db,
        bounds: Bounds,
        turns: ScanTurns,
        shards: Arc<LocalShards>,
    ) -> Reader {
        Reader::new(
            db,
            self.view.subscribe(),
            bounds,
            self.recent.clone(),
            self.caches.clone(),
            turns,
            shards,
        )
    }

    /// Returns the last changes.
    pub fn recent(&self) -> &RecentEvents {
        &self.recent
    }

    /// Returns the time of the machine and its first deadline.
    pub fn deadlines(&self) -> &DeadlineBoard {
        &self.caches.deadlines
    }

    /// Returns the revision that readers see.
    pub fn revision(&self) -> Revision {
        self.view.borrow().revision
    }

    /// Changes the view, and wakes the readers that wait for it.
    pub fn update(&self, change: impl FnOnce(&mut View)) {
        self.view.send_modify(change);
    }

    /// Shows the settings of a state, and has all watches check their permissions.
    pub fn show_settings(&self, state: &State) {
        let settings = state.settings.clone();
        self.view.send_modify(|view| view.settings = settings);
        self.recent.wake_watches();
    }

    /// Shows the number of leases in a state.
    pub fn show_leases(&self, state: &State) {
        (self.caches.leases).store(state.leases.count(), Ordering::Relaxed);
    }

    /// Shows the state of a snapshot in the place of the present one.
    pub fn replace(&self, state: &State) {
        self.view.send_modify(|view| {
            *view = View {
                installs: view.installs,
                ..View::of(state)
            };
        });
        self.recent.wake_watches();
        self.caches.deadlines.reset(state.log_time_ms);
        self.show_leases(state);
        self.forget_cached_keys();
    }

    /// Returns true if readers see this state.
    pub fn shows(&self, state: &State) -> bool {
        let view = self.view.borrow();
        let installs = view.installs;
        *view
            == View {
                installs,
                ..View::of(state)
            }
    }

    /// Forgets the summaries of ranges and the versions of keys, because the machine has other slots or another state now.
    pub fn forget_cached_keys(&self) {
        self.caches.summaries.clear();
        self.caches.history.forget_versions();
    }

    /// Gives the recent events and the large caches another size.
    pub fn resize(&self, events_bytes: usize) {
        self.recent.resize(events_bytes);
        self.caches.resize(events_bytes);
    }
}
