//! The memory that requests and responses of all connections may take.

use std::sync::Arc;

use crate::env::task::{OwnedSemaphorePermit, Semaphore};

/// The size up to which a message does not count. The number of requests in progress bounds the total of these.
pub(super) const UNCOUNTED_BYTES: usize = 64 << 10;

/// The unit in which memory is counted, in bytes.
const UNIT: usize = 1 << 10;

/// The fraction of the budget, as a divisor, that one connection may take: for its watches, and again for other calls.
const CONNECTION_SHARE: usize = 4;

/// The fraction of the budget, as a divisor, that all watches may take. One write can give each of them a large response.
const WATCHES_SHARE: usize = 2;

/// The memory for large messages of all connections of a node. Clones share it.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    total: Arc<Semaphore>,
    watches: Arc<Semaphore>,
    units: usize,
}

/// The part of the budget that one connection may take.
#[derive(Clone, Debug)]
pub(super) struct ConnectionBudget {
    total: MemoryBudget,
    share: Arc<Semaphore>,
    watches_share: Arc<Semaphore>,
    units: usize,
}

/// Memory in use, returned when dropped.
#[derive(Debug, Default)]
pub(super) struct UsedMemory {
    permits: Vec<OwnedSemaphorePermit>,
}

impl UsedMemory {
    /// Adds so many units of each semaphore, in this order.
    async fn acquire<const N: usize>(
        mut self,
        semaphores: [Arc<Semaphore>; N],
        units: u32,
    ) -> Self {
        for semaphore in semaphores {
            let permit = semaphore.acquire_many_owned(units).await;
            self.permits
                .push(permit.expect("the semaphores are never closed"));
        }
        self
    }

    /// Keeps a permit for as long as this memory.
    pub fn add(&mut self, permit: OwnedSemaphorePermit) {
        self.permits.push(permit);
    }

    /// Returns all memory beyond `bytes` to the budget.
    pub fn shrink(&mut self, bytes: usize) {
        for permit in &mut self.permits {
            let surplus = permit.num_permits().saturating_sub(bytes.div_ceil(UNIT));
            drop(permit.split(surplus));
        }
    }
}

impl MemoryBudget {
    /// Creates a budget of `bytes`.
    pub fn new(bytes: usize) -> MemoryBudget {
        let units = (bytes / UNIT).max(CONNECTION_SHARE);
        MemoryBudget {
            total: Arc::new(Semaphore::new(units)),
            watches: Arc::new(Semaphore::new(units / WATCHES_SHARE)),
            units,
        }
    }

    /// Returns the part of a new connection.
    pub(super) fn connection(&self) -> ConnectionBudget {
        let units = self.units / CONNECTION_SHARE;
        ConnectionBudget {
            total: self.clone(),
            share: Arc::new(Semaphore::new(units)),
            watches_share: Arc::new(Semaphore::new(units)),
            units,
        }
    }

    /// Returns the number of bytes in use.
    pub fn used(&self) -> usize {
        (self.units - self.total.available_permits()) * UNIT
    }
}

impl ConnectionBudget {
    /// Takes `bytes`, or all that a connection may take if that is less. Waits for the share of the connection, and returns
    /// the wait for the memory of the node. Requests are served in order.
    pub async fn take(self, bytes: usize) -> impl Future<Output = UsedMemory> {
        let units = self.units_for(bytes);
        let share = UsedMemory::default().acquire([self.share], units).await;
        share.acquire([self.total.total], units)
    }

    /// Takes the memory for the response of a watch, with the same bound.
    pub async fn take_for_watch(self, bytes: usize) -> UsedMemory {
        let units = self.units_for(bytes);
        let MemoryBudget { total, watches, .. } = self.total;
        let semaphores = [self.watches_share, watches, total];
        UsedMemory::default().acquire(semaphores, units).await
    }

    /// Takes `bytes` if they are available.
    pub fn try_take(&self, bytes: usize) -> Option<UsedMemory> {
        let units = self.units_for(bytes);
        let share = self.share.clone().try_acquire_many_owned(units).ok()?;
        let total = self.total.total.clone();
        let total = total.try_acquire_many_owned(units).ok()?;
        Some(UsedMemory {
            permits: vec![share, total],
        })
    }

    fn units_for(&self, bytes: usize) -> u32 {
        bytes.div_ceil(UNIT).min(self.units) as u32
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::task::block_on;

    #[test]
    fn a_connection_cannot_take_everything() {
        let budget = MemoryBudget::new(400 * UNIT);
        let (one, other) = (budget.connection(), budget.connection());
        let used = one.try_take(90 * UNIT).unwrap();
        assert!(one.try_take(20 * UNIT).is_none());
        let mut more = block_on(async { other.clone().take(1_000 * UNIT).await.await });
        assert_eq!(budget.used(), 190 * UNIT, "a quarter at most");
        more.shrink(10 * UNIT);
        assert_eq!(budget.used(), 100 * UNIT);
        drop((used, more));
        assert_eq!(budget.used(), 0);
        assert!(one.try_take(20 * UNIT).is_some());
    }
}
