//! The order in which clients are served: weighted fair queueing.
//!
//! A queue has a virtual time. A waiter's *start* is that time, or the finish of its connection's last waiter if that is later. Its
//! *finish* is later by its cost, which counts once for each connection of the same user. Connections without a user count as those of one.
//! The lowest finish is served first.
//!
//! The time advances as if all waiters were served together. If it jumped to the finish of the one that is served, a cheap newcomer
//! would queue behind all costly waiters that came together with that one.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;

/// The name under which the connections without a user share a part.
pub(super) const NO_USER: &str = "";

/// The queues in which a connection can wait. Each has a time of its own.
#[derive(Clone, Copy, Debug)]
pub(crate) enum QueueKind {
    UrgentTurns,
    SmallTurns,
    ReadingTurns,
    LargeTurns,
    NewTurns,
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

/// The place of a waiter. Places are ordered as they are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WaiterPlace {
    finish: u64,
    /// Its number among all waiters.
    number: u64,
    start: u64,
}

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
        let user = self.user.lock();
        user.as_deref()
            .filter(|name| *name != NO_USER)
            .map(str::to_owned)
    }

    /// Records its user. `shared` returns the one copy of a name.
    pub(super) fn set_user(&self, name: &str, shared: impl FnOnce() -> Arc<str>) {
        let mut user = self.user.lock();
        if user.as_deref() != Some(name) {
            *user = Some(shared());
        }
    }

    /// Returns the number of its user's connections; 1 for the node's own work.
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
        self.place_with_credit(share, cost, 0)
    }

    /// Does the same. A connection that has waited here before, and has since used less than its part, may make up for `credit`.
    pub fn place_with_credit(
        &mut self,
        share: &FairShare,
        cost: usize,
        credit: usize,
    ) -> WaiterPlace {
        if self.waiters.is_empty() {
            // Earlier contention is forgotten.
            self.now = self.latest;
        }
        let (last, siblings) = (&share.finishes[self.kind as usize], share.siblings());
        let start = match last.load(Relaxed) {
            0 => self.now,
            last => last.max(self.now.saturating_sub(credit as u64 * siblings)),
        };
        let finish = start.saturating_add(cost as u64 * siblings);
        last.store(finish, Relaxed);
        self.latest = self.latest.max(finish);
        self.count += 1;
        WaiterPlace {
            finish,
            number: self.count,
            start,
        }
    }

    /// Moves a place to the front, unless its connection is ahead of its part by more than `debt`. Its next waiters make up for that.
    pub fn prefer(&self, place: &mut WaiterPlace, share: &FairShare, debt: usize) {
        if place.start.saturating_sub(self.now) / share.siblings() <= debt as u64 {
            (place.start, place.finish) = (0, 0);
        }
    }

    pub fn insert(&mut self, place: WaiterPlace, waiter: T) {
        self.waiters.insert(place, waiter);
    }

    pub fn contains(&self, place: WaiterPlace) -> bool {
        self.waiters.contains_key(&place)
    }

    /// Returns the waiter that is served last.
    pub fn last(&self) -> Option<(WaiterPlace, &T)> {
        let (place, waiter) = self.waiters.last_key_value()?;
        Some((*place, waiter))
    }

    pub fn remove(&mut self, place: WaiterPlace) -> Option<T> {
        self.waiters.remove(&place)
    }

    /// Takes the first waiter, if it can be served.
    pub fn pop_if(&mut self, can_be_served: impl FnOnce(&T) -> bool) -> Option<T> {
        let count = self.waiters.len() as u64;
        let first = self.waiters.first_entry();
        let (place, waiter) = first.filter(|it| can_be_served(it.get()))?.remove_entry();
        let step = (place.finish - place.start).div_ceil(count);
        self.now = self.now.max(
            self.now
                .saturating_add(step)
                .clamp(place.start, place.finish),
        );
        Some(waiter)
    }
}
