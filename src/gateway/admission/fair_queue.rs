//! The order in which clients are served: self-clocked fair queueing (Golestani, 1994).
//!
//! A queue has a virtual time. A waiter's *finish* is that time, or the finish of its connection's last waiter if that is later, plus
//! its cost. The lowest finish is served first, and becomes the time. The cost counts once for each connection of the same user.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

/// The queues in which a connection can wait. Each has a time of its own.
#[derive(Clone, Copy, Debug)]
pub(crate) enum QueueKind {
    SmallSteps,
    LargeSteps,
    Throttle,
    Writes,
    Messages,
    BulkMessages,
    Watches,
    OwnMessages,
    OwnWatches,
}

/// The place of a connection in all queues.
#[derive(Debug, Default)]
pub(crate) struct FairShare {
    /// The finish of its last waiter in each kind of queue.
    finishes: [AtomicU64; QueueKind::OwnWatches as usize + 1],
    /// The user whom it has last served. Only that user's connections and the table of users hold the name.
    user: Mutex<Option<Arc<str>>>,
}

/// The place of a waiter: its finish, and its number among all waiters.
pub(super) type WaiterPlace = (u64, u64);

/// The waiters for a resource.
#[derive(Debug)]
pub(super) struct FairQueue<T> {
    kind: QueueKind,
    now: u64,
    /// The highest finish so far.
    latest: u64,
    count: u64,
    waiters: BTreeMap<WaiterPlace, T>,
}

impl FairShare {
    /// Returns the name of its user.
    pub(super) fn user(&self) -> Option<String> {
        self.user.lock().as_deref().map(str::to_owned)
    }

    /// Records its user. `shared` returns the one copy of a name.
    pub(super) fn set_user(&self, name: &str, shared: impl FnOnce() -> Arc<str>) {
        let mut user = self.user.lock();
        if user.as_deref() != Some(name) {
            *user = Some(shared());
        }
    }

    /// Returns the number of its user's connections; 1 without a user.
    fn siblings(&self) -> u64 {
        let user = self.user.lock();
        user.as_ref()
            .map_or(1, |it| Arc::strong_count(it) as u64 - 1)
    }
}

impl<T> FairQueue<T> {
    pub fn new(kind: QueueKind) -> Self {
        FairQueue {
            kind,
            now: 0,
            latest: 0,
            count: 0,
            waiters: BTreeMap::new(),
        }
    }

    pub fn len(&self) -> usize {
        self.waiters.len()
    }

    pub fn is_empty(&self) -> bool {
        self.waiters.is_empty()
    }

    /// Returns the place of a new waiter of a connection.
    pub fn place(&mut self, share: &FairShare, cost: usize) -> WaiterPlace {
        if self.waiters.is_empty() {
            // Earlier contention is forgotten.
            self.now = self.latest;
        }
        let last = &share.finishes[self.kind as usize];
        let finish = self.now.max(last.load(Relaxed)) + cost as u64 * share.siblings();
        last.store(finish, Relaxed);
        self.latest = self.latest.max(finish);
        self.count += 1;
        (finish, self.count)
    }

    pub fn insert(&mut self, place: WaiterPlace, waiter: T) {
        self.waiters.insert(place, waiter);
    }

    pub fn remove(&mut self, place: WaiterPlace) -> Option<T> {
        self.waiters.remove(&place)
    }

    /// Takes the first waiter, if it can be served.
    pub fn pop_if(&mut self, can_be_served: impl FnOnce(&T) -> bool) -> Option<T> {
        let first = self.waiters.first_entry();
        let ((finish, _), waiter) = first.filter(|it| can_be_served(it.get()))?.remove_entry();
        self.now = self.now.max(finish);
        Some(waiter)
    }
}
