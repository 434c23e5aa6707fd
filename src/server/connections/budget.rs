//! The memory that requests and responses of all connections may take.
//!
//! A message is charged its whole size in each pool that applies to it, or the whole pool if that is smaller. So one that
//! exceeds a pool is alone in it, and never waits for memory that does not exist.
//!
//! | pool | size | for |
//! |---|---|---|
//! | a connection's | a quarter | its watches, and again its other calls |
//! | watches | half | responses of watches; one write can give each of them a large one |
//! | bulk | seven eighths | messages above the ordinary size, so that ordinary ones never queue behind them |
//! | total | all | every message |
//!
//! Pools are taken in this order, and each serves its waiters in order.

use std::sync::Arc;

use crate::env::task::{OwnedSemaphorePermit, Semaphore};

/// The size up to which a message does not count. The number of requests in progress bounds the total of these.
pub(crate) const UNCOUNTED_BYTES: usize = 64 << 10;

/// The size of the largest ordinary message in bytes. It includes all requests that etcd accepts by default.
const ORDINARY_BYTES_MAX: usize = 2 << 20;

/// The unit in which memory is counted, in bytes.
const UNIT: usize = 1 << 10;

/// The fraction of the budget, as a divisor, that one connection may take.
const CONNECTION_SHARE: usize = 4;

/// The fraction of the budget, as a divisor, that all watches may take.
const WATCHES_SHARE: usize = 2;

/// The fraction of the budget, as a divisor, that only ordinary messages may take.
const ORDINARY_SHARE: usize = 8;

/// The memory for large messages of all connections of a node. Clones share it.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    total: BudgetPool,
    bulk: BudgetPool,
    watches: BudgetPool,
}

/// The part of the budget that one connection may take.
#[derive(Clone, Debug)]
pub(super) struct ConnectionBudget {
    node: MemoryBudget,
    share: BudgetPool,
    watches_share: BudgetPool,
}

/// A limit on the memory of some messages. Clones share it.
#[derive(Clone, Debug)]
struct BudgetPool {
    free: Arc<Semaphore>,
    units: usize,
}

/// Memory in use, returned when dropped.
#[derive(Debug, Default)]
pub(super) struct UsedMemory {
    /// At most one permit of each pool.
    permits: Vec<OwnedSemaphorePermit>,
}

impl BudgetPool {
    fn new(units: usize) -> BudgetPool {
        let free = Arc::new(Semaphore::new(units));
        BudgetPool { free, units }
    }

    fn units_for(&self, bytes: usize) -> u32 {
        bytes.div_ceil(UNIT).min(self.units) as u32
    }
}

impl UsedMemory {
    /// Waits for `bytes` of a pool of which nothing is held yet.
    async fn acquire(mut self, pool: &BudgetPool, bytes: usize) -> UsedMemory {
        let permit = pool.free.clone().acquire_many_owned(pool.units_for(bytes));
        let permit = permit.await.expect("the semaphores are never closed");
        self.permits.push(permit);
        self
    }

    /// Raises the part of a pool to `bytes`. False if they are not available.
    fn try_raise(&mut self, pool: &BudgetPool, bytes: usize) -> bool {
        let mut permits = self.permits.iter_mut();
        let held = permits.find(|permit| Arc::ptr_eq(permit.semaphore(), &pool.free));
        let held_units = held.as_ref().map_or(0, |held| held.num_permits() as u32);
        let missing = pool.units_for(bytes).saturating_sub(held_units);
        let Ok(permit) = pool.free.clone().try_acquire_many_owned(missing) else {
            return false;
        };
        match held {
            Some(held) => held.merge(permit),
            None => self.permits.push(permit),
        }
        true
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
        let units = (bytes / UNIT).max(ORDINARY_SHARE);
        MemoryBudget {
            total: BudgetPool::new(units),
            bulk: BudgetPool::new(units - units / ORDINARY_SHARE),
            watches: BudgetPool::new(units / WATCHES_SHARE),
        }
    }

    /// Returns the part of a new connection.
    pub(super) fn connection(&self) -> ConnectionBudget {
        let units = self.share_bytes() / UNIT;
        ConnectionBudget {
            node: self.clone(),
            share: BudgetPool::new(units),
            watches_share: BudgetPool::new(units),
        }
    }

    /// Returns the size of a connection's part in bytes.
    pub(super) fn share_bytes(&self) -> usize {
        self.total.units / CONNECTION_SHARE * UNIT
    }

    /// Returns the number of bytes in use.
    pub fn used(&self) -> usize {
        (self.total.units - self.total.free.available_permits()) * UNIT
    }

    /// Returns the pools of all connections that apply to a message, and its charge in bytes.
    fn pools_for(&self, bytes: usize) -> (impl Iterator<Item = &BudgetPool>, usize) {
        let reserved_bytes = (self.total.units - self.bulk.units) * UNIT;
        let is_bulk = bytes > ORDINARY_BYTES_MAX.min(reserved_bytes);
        let pools = is_bulk.then_some(&self.bulk).into_iter();
        let charge = bytes.min(self.bulk.units * UNIT);
        (pools.chain([&self.total]), charge)
    }

    /// Waits for `bytes`, in addition to the narrower pools in `used`.
    async fn take(self, mut used: UsedMemory, bytes: usize) -> UsedMemory {
        let (pools, charge) = self.pools_for(bytes);
        for pool in pools {
            used = used.acquire(pool, charge).await;
        }
        used
    }
}

impl ConnectionBudget {
    /// Takes `bytes`, or all that one message can get if that is less. Waits for the share of the connection, and returns
    /// the wait for the memory of the node. The caller sets the deadline.
    pub async fn take(self, bytes: usize) -> impl Future<Output = UsedMemory> {
        let share = UsedMemory::default().acquire(&self.share, bytes).await;
        self.node.take(share, bytes)
    }

    /// Takes the memory for the response of a watch, or all that watches can get if that is less.
    pub async fn take_for_watch(self, bytes: usize) -> UsedMemory {
        let bytes = bytes.min(self.node.watches.units * UNIT);
        let used = UsedMemory::default().acquire(&self.watches_share, bytes);
        let used = used.await.acquire(&self.node.watches, bytes).await;
        self.node.take(used, bytes).await
    }

    /// Takes `bytes` if they are available.
    pub fn try_take(&self, bytes: usize) -> Option<UsedMemory> {
        let mut used = UsedMemory::default();
        self.try_grow(&mut used, bytes).then_some(used)
    }

    /// Raises memory of this connection to `bytes`. False if they are not available; it may have grown in part then. There
    /// is no such wait, because holders that wait for more would block each other.
    pub fn try_grow(&self, used: &mut UsedMemory, bytes: usize) -> bool {
        let (mut pools, charge) = self.node.pools_for(bytes);
        used.try_raise(&self.share, bytes) && pools.all(|pool| used.try_raise(pool, charge))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MIB: usize = 1 << 20;

    #[test]
    fn a_message_is_charged_its_whole_size() {
        let budget = MemoryBudget::new(64 * MIB);
        let connection = budget.connection();
        let mut used = connection.try_take(20 * MIB).unwrap();
        assert_eq!(budget.used(), 20 * MIB);
        assert!(connection.try_take(MIB).is_none(), "beyond its share");
        assert!(connection.try_grow(&mut used, 30 * MIB));
        assert_eq!(budget.used(), 30 * MIB);
        assert!(budget.connection().try_take(30 * MIB).is_none());
        used.shrink(MIB);
        assert_eq!(budget.used(), MIB);
        assert!(connection.try_take(15 * MIB).is_some());
        drop(used);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn ordinary_messages_pass_those_that_exceed_the_budget() {
        let budget = MemoryBudget::new(64 * MIB);
        let take = |bytes| {
            let connection = budget.connection();
            Box::pin(async move { connection.take(bytes).await.await })
        };
        let first = take(100 * MIB).now_or_never().unwrap();
        let mut second = take(100 * MIB);
        assert!(second.as_mut().now_or_never().is_none());
        assert!(take(ORDINARY_BYTES_MAX).now_or_never().is_some());
        assert!(budget.connection().try_take(ORDINARY_BYTES_MAX).is_some());
        drop(first);
        assert!(second.now_or_never().is_some());
    }
}
