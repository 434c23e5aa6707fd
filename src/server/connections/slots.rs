//! The number of open connections, and which of them must make room for a new one.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
};

use parking_lot::Mutex;

use crate::env::{
    Clock,
    task::{Notify, OwnedSemaphorePermit, Semaphore},
};

/// The slots for connections. A new connection takes the slot of the one that has been idle for longest, if all are
/// taken. Clones share the slots.
#[derive(Clone, Debug)]
pub struct ConnectionSlots {
    table: Arc<Mutex<SlotTable>>,
    /// One permit for each socket. A connection that has to close leaves the table at once, but keeps its permit.
    sockets: Arc<Semaphore>,
    clock: Clock,
}

#[derive(Debug, Default)]
struct SlotTable {
    next: u64,
    open: BTreeMap<u64, Arc<Activity>>,
}

/// The requests in progress on a connection.
#[derive(Debug)]
pub(super) struct Activity {
    in_progress: AtomicU32,
    /// When the last request ended, or the connection began.
    idle_since_us: AtomicU64,
    clock: Clock,
    /// Notified when the connection has to close.
    close: Notify,
}

/// The slot of an open connection, free again when dropped.
#[derive(Debug)]
pub(super) struct ConnectionSlot {
    number: u64,
    pub activity: Arc<Activity>,
    table: Arc<Mutex<SlotTable>>,
    _socket: OwnedSemaphorePermit,
}

impl ConnectionSlots {
    /// Creates `max` slots.
    pub fn new(max: usize, clock: Clock) -> ConnectionSlots {
        ConnectionSlots {
            table: Arc::default(),
            sockets: Arc::new(Semaphore::new(max)),
            clock,
        }
    }

    /// Takes a slot for a new connection, if necessary after another one has closed. `None` if all are taken by
    /// connections with requests in progress.
    pub(super) async fn take(&self) -> Option<ConnectionSlot> {
        let socket = match self.sockets.clone().try_acquire_owned() {
            Ok(socket) => socket,
            Err(_) => {
                self.evict()?;
                self.sockets.clone().acquire_owned().await.ok()?
            }
        };
        let mut table = self.table.lock();
        let activity = Arc::new(Activity {
            in_progress: AtomicU32::new(0),
            idle_since_us: AtomicU64::new(self.clock.now_us()),
            clock: self.clock.clone(),
            close: Notify::new(),
        });
        let number = table.next;
        table.next += 1;
        table.open.insert(number, activity.clone());
        Some(ConnectionSlot {
            number,
            activity,
            table: self.table.clone(),
            _socket: socket,
        })
    }

    /// Tells the connection that is idle for longest to close. `None` if none is idle.
    fn evict(&self) -> Option<()> {
        let mut table = self.table.lock();
        let idle = table.open.iter().filter(|(_, activity)| activity.is_idle());
        let number = *idle.min_by_key(|(_, activity)| activity.idle_since())?.0;
        table.open.remove(&number)?.abort();
        Some(())
    }

    /// The number of open connections.
    pub fn open(&self) -> usize {
        self.table.lock().open.len()
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.table.lock().open.remove(&self.number);
    }
}

impl Activity {
    /// Records the beginning of a request.
    pub fn begin(&self) {
        self.in_progress.fetch_add(1, Ordering::Relaxed);
    }

    /// Records the end of a request.
    pub fn end(&self) {
        let now_us = self.clock.now_us();
        self.idle_since_us.store(now_us, Ordering::Relaxed);
        self.in_progress.fetch_sub(1, Ordering::Relaxed);
    }

    /// Ends the connection, whatever its requests are.
    pub fn abort(&self) {
        self.close.notify_one();
    }

    /// Waits until the connection has to close.
    pub async fn closed(&self) {
        self.close.notified().await;
    }

    fn is_idle(&self) -> bool {
        self.in_progress.load(Ordering::Relaxed) == 0
    }

    fn idle_since(&self) -> u64 {
        self.idle_since_us.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use std::{pin::pin, time::Duration};

    use super::*;
    use crate::env::task::timeout;

    /// Takes a slot, which must be that of `evicted`, and not before that is dropped.
    async fn replace(slots: &ConnectionSlots, evicted: ConnectionSlot) -> ConnectionSlot {
        let mut taken = pin!(slots.take());
        let early = timeout(Duration::from_millis(1), taken.as_mut()).await;
        assert!(early.is_err(), "the socket of the other is still open");
        evicted.activity.closed().await;
        drop(evicted);
        taken.await.unwrap()
    }

    #[tokio::test]
    async fn the_connection_that_is_idle_for_longest_makes_room() {
        let clock = Clock::system();
        let slots = ConnectionSlots::new(2, clock.clone());
        let busy = slots.take().await.unwrap();
        busy.activity.begin();
        let idle = slots.take().await.unwrap();
        let third = replace(&slots, idle).await;
        assert_eq!(slots.open(), 2);
        third.activity.begin();
        let refused = slots.take().await;
        assert!(refused.is_none(), "both have requests in progress");
        third.activity.end();
        clock.sleep(Duration::from_millis(1)).await;
        busy.activity.end();
        let fourth = replace(&slots, third).await;
        let closes = timeout(Duration::from_millis(1), busy.activity.closed());
        assert!(closes.await.is_err(), "it was used more recently");
        drop((busy, fourth));
        assert_eq!(slots.open(), 0);
    }
}
