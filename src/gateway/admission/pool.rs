//! A semaphore whose waiters are served fairly, and that can be overdrawn.

use std::sync::Arc;

use parking_lot::Mutex;

use super::fair_queue::{FairQueue, FairShare, QueueKind, WaiterPlace};
use crate::env::task::oneshot;

/// An amount that clients share. Whoever asks for more than all of it gets all. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct FairPool {
    size: usize,
    state: Arc<Mutex<PoolState>>,
}

#[derive(Debug)]
struct PoolState {
    used: usize,
    queue: FairQueue<(usize, oneshot::Sender<Grant>)>,
}

/// A part of a pool. It returns there when this is dropped.
#[derive(Debug)]
pub(crate) struct Grant {
    pool: FairPool,
    amount: usize,
}

/// A waiter, which leaves its queue when this is dropped.
struct QueuedWaiter<'a>(&'a FairPool, WaiterPlace);

impl FairPool {
    pub fn new(size: usize, kind: QueueKind) -> FairPool {
        let queue = FairQueue::new(kind);
        let state = Arc::new(Mutex::new(PoolState { used: 0, queue }));
        FairPool { size, state }
    }

    pub fn size(&self) -> usize {
        self.size
    }

    /// Returns the amount in use. It exceeds the size while the pool is overdrawn.
    pub fn used(&self) -> usize {
        self.state.lock().used
    }

    /// Returns the number of waiters.
    pub fn waiting(&self) -> usize {
        self.state.lock().queue.len()
    }

    /// Returns a grant of nothing, which can grow.
    pub fn empty_grant(&self) -> Grant {
        self.grant(0)
    }

    /// Waits for an amount. May be cancelled.
    pub async fn take(&self, share: &FairShare, amount: usize) -> Grant {
        let mut grant = self.empty_grant();
        if grant.try_grow(amount) {
            return grant;
        }
        let (amount, (sender, granted)) = (amount.min(self.size), oneshot::channel());
        let _waiting = {
            let queue = &mut self.state.lock().queue;
            let place = queue.place(share, amount);
            queue.insert(place, (amount, sender));
            QueuedWaiter(self, place)
        };
        // It may be the first waiter, with room for it.
        self.release(0);
        granted.await.expect("a waiter stays until it is served")
    }

    fn grant(&self, amount: usize) -> Grant {
        let pool = self.clone();
        Grant { pool, amount }
    }

    /// Takes an amount back, and serves the waiters that have room then.
    fn release(&self, amount: usize) {
        let mut served = Vec::new();
        let mut state = self.state.lock();
        let PoolState { used, queue } = &mut *state;
        *used -= amount;
        while let Some(waiter) = queue.pop_if(|(wanted, _)| *used + wanted <= self.size) {
            *used += waiter.0;
            served.push(waiter);
        }
        drop(state);
        for (amount, sender) in served {
            // The grant of a waiter that has just gone returns by itself.
            drop(sender.send(self.grant(amount)));
        }
    }
}

impl Grant {
    /// Returns true if it is a part of this pool.
    pub fn is_of(&self, pool: &FairPool) -> bool {
        Arc::ptr_eq(&self.pool.state, &pool.state)
    }

    /// Grows to an amount. False if there is no room, or others wait for it.
    pub fn try_grow(&mut self, amount: usize) -> bool {
        let missing = amount.min(self.pool.size).saturating_sub(self.amount);
        let mut state = self.pool.state.lock();
        if missing > 0 && (!state.queue.is_empty() || state.used + missing > self.pool.size) {
            return false;
        }
        state.used += missing;
        self.amount += missing;
        true
    }

    /// Grows to an amount even without room. Others then wait until the pool has room again.
    pub fn overdraw(&mut self, amount: usize) {
        let missing = amount.min(self.pool.size).saturating_sub(self.amount);
        self.pool.state.lock().used += missing;
        self.amount += missing;
    }

    /// Returns all beyond an amount to the pool.
    pub fn shrink(&mut self, amount: usize) {
        let surplus = self.amount.saturating_sub(amount);
        if surplus > 0 {
            self.amount = amount;
            self.pool.release(surplus);
        }
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.shrink(0);
    }
}

impl Drop for QueuedWaiter<'_> {
    fn drop(&mut self) {
        let removed = self.0.state.lock().queue.remove(self.1);
        if removed.is_some() {
            // It may have been in the way of smaller ones.
            self.0.release(0);
        }
    }
}
