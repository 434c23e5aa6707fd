//! A watch channel: one side changes a value, others wait for changes and read the latest one.
//!
//! Tokio's watch channel has more functions, but wakes its waiters in an order drawn from a generator that a
//! process-wide counter seeds. Two waiters on one channel then suffice to make the second run of a seed in a
//! process differ from the first. This one wakes them in the order in which they began to wait.

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use parking_lot::{MappedRwLockReadGuard, RwLock, RwLockReadGuard};
use thiserror::Error;
use tokio::sync::Notify;

/// The value and the state that both sides share.
#[derive(Debug)]
struct Channel<T> {
    value: RwLock<T>,
    /// The number of changes. It is changed and read under the value's lock.
    version: AtomicU64,
    senders: AtomicUsize,
    changed: Notify,
}

/// The sending side, which changes the value. Clones are equal. When the last one is dropped, waiting ends.
#[derive(Debug)]
pub struct Sender<T> {
    shared: Arc<Channel<T>>,
}

/// The receiving side. Each receiver remembers the last change that it has seen.
#[derive(Debug)]
pub struct Receiver<T> {
    shared: Arc<Channel<T>>,
    seen: u64,
}

/// A read lock on the value. It must not be held across an await, nor while the same task changes the value.
#[derive(Debug)]
pub struct Ref<'a, T> {
    /// Mapped, because the plain guard is `Sync` only if the value is also `Send`.
    guard: MappedRwLockReadGuard<'a, T>,
}

/// The error after all senders are dropped: the value will not change again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the sending side of the watch channel is closed")]
pub struct Closed;

/// Creates a channel with its first sender and receiver.
pub fn channel<T>(value: T) -> (Sender<T>, Receiver<T>) {
    let sender = Sender::new(value);
    let receiver = sender.subscribe();
    (sender, receiver)
}

impl<T> Sender<T> {
    /// Creates a channel without receivers.
    pub fn new(value: T) -> Self {
        let shared = Channel {
            value: RwLock::new(value),
            version: AtomicU64::new(0),
            senders: AtomicUsize::new(1),
            changed: Notify::new(),
        };
        Sender {
            shared: Arc::new(shared),
        }
    }

    /// Creates a receiver that has seen all changes so far.
    pub fn subscribe(&self) -> Receiver<T> {
        Receiver {
            shared: self.shared.clone(),
            seen: self.shared.version.load(Ordering::Acquire),
        }
    }

    /// Changes the value in place and wakes all waiters.
    pub fn send_modify(&self, modify: impl FnOnce(&mut T)) {
        let mut value = self.shared.value.write();
        modify(&mut value);
        self.shared.version.fetch_add(1, Ordering::Release);
        drop(value);
        self.shared.changed.notify_waiters();
    }

    /// Replaces the value, returns the previous one, and wakes all waiters.
    pub fn send_replace(&self, mut value: T) -> T {
        self.send_modify(|old| std::mem::swap(old, &mut value));
        value
    }

    /// Returns the value.
    pub fn borrow(&self) -> Ref<'_, T> {
        self.shared.look()
    }
}

impl<T> Receiver<T> {
    /// Returns the value.
    pub fn borrow(&self) -> Ref<'_, T> {
        self.shared.look()
    }

    /// Returns the value and marks it as seen.
    pub fn borrow_and_update(&mut self) -> Ref<'_, T> {
        let value = self.shared.look();
        self.seen = self.shared.version.load(Ordering::Acquire);
        value
    }

    /// Returns whether all senders are dropped, so that the value will not change again.
    pub fn is_closed(&self) -> bool {
        self.shared.senders.load(Ordering::Acquire) == 0
    }

    /// Waits for a change after the last one seen, and marks it as seen.
    pub async fn changed(&mut self) -> Result<(), Closed> {
        self.seen = self.shared.after(self.seen).await?;
        Ok(())
    }

    /// Waits until `wanted` holds for the value. Returns at once if it does already.
    pub async fn wait_for(&mut self, wanted: impl Fn(&T) -> bool) -> Result<Ref<'_, T>, Closed> {
        let (shared, seen) = (&self.shared, &mut self.seen);
        loop {
            // In a scope of its own, so that the lock is not held across the await.
            *seen = {
                let value = shared.look();
                if wanted(&value) {
                    return Ok(value);
                }
                shared.version.load(Ordering::Acquire)
            };
            *seen = shared.after(*seen).await?;
        }
    }
}

impl<T> Channel<T> {
    fn look(&self) -> Ref<'_, T> {
        Ref {
            guard: RwLockReadGuard::map(self.value.read(), |value| value),
        }
    }

    /// Waits for a change after `seen` and returns the number of the latest.
    async fn after(&self, seen: u64) -> Result<u64, Closed> {
        loop {
            // Created before the comparison, so that a change in between is not missed.
            let changed = self.changed.notified();
            // In this order, so that a change by the last sender before its drop is still seen.
            let is_open = self.senders.load(Ordering::Acquire) > 0;
            let version = self.version.load(Ordering::Acquire);
            if version != seen {
                return Ok(version);
            }
            if !is_open {
                return Err(Closed);
            }
            changed.await;
        }
    }
}

impl<T> Deref for Ref<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        self.shared.senders.fetch_add(1, Ordering::Relaxed);
        Sender {
            shared: self.shared.clone(),
        }
    }
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if self.shared.senders.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.shared.changed.notify_waiters();
        }
    }
}

impl<T> Clone for Receiver<T> {
    fn clone(&self) -> Self {
        Receiver {
            shared: self.shared.clone(),
            seen: self.seen,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;
    use crate::task::spawn;

    #[tokio::test]
    async fn each_receiver_sees_a_change_once_and_the_latest_value() {
        let (sender, mut receiver) = channel(0);
        let mut other = receiver.clone();
        sender.send_modify(|value| *value = 1);
        assert_eq!(sender.send_replace(2), 1);
        assert_eq!(receiver.changed().await, Ok(()));
        assert_eq!(*receiver.borrow(), 2);
        assert_eq!(other.changed().await, Ok(()));
        drop(sender);
        assert_eq!(receiver.changed().await, Err(Closed));
        assert_eq!(other.wait_for(|value| *value == 2).await.map(|v| *v), Ok(2));
        assert!(other.wait_for(|value| *value == 3).await.is_err());
    }

    #[tokio::test]
    async fn a_subscriber_waits_for_later_changes() {
        let sender = Sender::new(0);
        sender.send_replace(1);
        let mut receiver = sender.subscribe();
        let waiting = spawn(async move {
            let changed = receiver.changed().await;
            (changed, *receiver.borrow())
        });
        tokio::task::yield_now().await;
        assert!(!waiting.is_finished());
        sender.send_replace(2);
        assert_eq!(waiting.await.unwrap(), (Ok(()), 2));
    }

    #[tokio::test]
    async fn waiters_are_woken_in_order() {
        for _ in 0..20 {
            let sender = Sender::new(0);
            let order = Arc::new(Mutex::new(Vec::new()));
            let waiters = (0..10).map(|number| {
                let (mut receiver, order) = (sender.subscribe(), order.clone());
                spawn(async move {
                    receiver.changed().await.unwrap();
                    order.lock().push(number);
                })
            });
            let waiters: Vec<_> = waiters.collect();
            tokio::task::yield_now().await;
            sender.send_replace(1);
            for waiter in waiters {
                waiter.await.unwrap();
            }
            assert!(order.lock().is_sorted());
        }
    }
}
