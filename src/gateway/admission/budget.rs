//! The memory for large requests and responses.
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
//! Pools are taken in this order.

use crate::env::rare;
use std::sync::Arc;

use super::{
    fair_queue::{FairShare, QueueKind},
    pool::{FairPool, Grant},
};

/// The size up to which a message does not count here, but against the allowance.
pub const UNCOUNTED_BYTES: usize = 64 << 10;

/// The size of the largest ordinary message in bytes. It includes all requests that etcd accepts by default.
const ORDINARY_BYTES_MAX: usize = 2 << 20;

/// The fraction of the budget, as a divisor, that one connection may take.
const CONNECTION_SHARE: usize = 4;

/// The fraction of the budget, as a divisor, that all watches may take.
const WATCHES_SHARE: usize = 2;

/// The fraction of the budget, as a divisor, that only ordinary messages may take.
const ORDINARY_SHARE: usize = 8;

/// The memory for large messages of all connections of a node. Clones share it.
#[derive(Clone, Debug)]
pub struct MemoryBudget {
    total: FairPool,
    bulk: FairPool,
    watches: FairPool,
}

/// The part of the budget that one connection may take. Clones share it.
#[derive(Clone, Debug)]
pub struct ConnectionBudget {
    node: MemoryBudget,
    place: Arc<FairShare>,
    share: FairPool,
    watches_share: FairPool,
}

/// Memory in use, returned when dropped.
#[derive(Debug, Default)]
pub struct UsedMemory {
    /// At most one grant of each pool.
    grants: Vec<Grant>,
}

impl UsedMemory {
    /// Waits for `bytes` of a pool of which nothing is held yet.
    async fn acquire(mut self, pool: &FairPool, place: &FairShare, bytes: usize) -> UsedMemory {
        self.grants.push(pool.take(place, bytes).await);
        self
    }

    /// Returns its part of a pool.
    fn part(&mut self, pool: &FairPool) -> &mut Grant {
        let number = self.grants.iter().position(|grant| grant.is_of(pool));
        let number = number.unwrap_or_else(|| {
            self.grants.push(pool.empty_grant());
            self.grants.len() - 1
        });
        &mut self.grants[number]
    }

    /// Returns all memory beyond `bytes` to the budget.
    pub fn shrink(&mut self, bytes: usize) {
        self.grants.iter_mut().for_each(|grant| grant.shrink(bytes));
    }
}

impl MemoryBudget {
    /// Creates a budget of `bytes`.
    pub(super) fn new(bytes: usize) -> MemoryBudget {
        let bytes = bytes.max(ORDINARY_SHARE);
        MemoryBudget {
            total: FairPool::new(bytes, QueueKind::Messages),
            bulk: FairPool::new(bytes - bytes / ORDINARY_SHARE, QueueKind::BulkMessages),
            watches: FairPool::new(bytes / WATCHES_SHARE, QueueKind::Watches),
        }
    }

    /// Returns the part of a new connection with this place in the queues.
    pub(super) fn connection(&self, place: Arc<FairShare>) -> ConnectionBudget {
        ConnectionBudget {
            node: self.clone(),
            place,
            share: FairPool::new(self.share_bytes(), QueueKind::OwnMessages),
            watches_share: FairPool::new(self.share_bytes(), QueueKind::OwnWatches),
        }
    }

    /// Returns the size of a connection's part in bytes.
    pub fn share_bytes(&self) -> usize {
        self.total.size() / CONNECTION_SHARE
    }

    /// Returns the number of bytes in use.
    pub fn used(&self) -> usize {
        self.total.used()
    }

    /// Returns the number of messages that wait, apart from those that lack only the part of their connection.
    pub(super) fn waiting(&self) -> usize {
        self.total.waiting() + self.bulk.waiting() + self.watches.waiting()
    }

    /// Returns true if responses that have outgrown their reservations take more than the part of a connection.
    pub(crate) fn is_overdrawn(&self) -> bool {
        self.used() > self.total.size() + self.share_bytes()
    }

    /// Returns the pools of all connections that apply to a message, and its charge in bytes.
    fn pools_for(&self, bytes: usize) -> (impl Iterator<Item = &FairPool>, usize) {
        let reserved_bytes = self.total.size() - self.bulk.size();
        let is_bulk = bytes
            > rare::bound("the size of an ordinary message", ORDINARY_BYTES_MAX, 256)
                .min(reserved_bytes);
        let pools = is_bulk.then_some(&self.bulk).into_iter();
        (pools.chain([&self.total]), bytes.min(self.bulk.size()))
    }
}

impl ConnectionBudget {
    /// Takes `bytes`, or all that one message can get if that is less. Waits for the share of the connection, and returns
    /// the wait for the memory of the node. The caller sets the deadline.
    pub async fn take(self, bytes: usize) -> impl Future<Output = UsedMemory> {
        let share = UsedMemory::default().acquire(&self.share, &self.place, bytes);
        let share = share.await;
        self.take_of_node(share, bytes)
    }

    /// Takes the memory for the response of a watch, or all that watches can get if that is less.
    pub async fn take_for_watch(self, bytes: usize) -> UsedMemory {
        let bytes = bytes.min(self.node.watches.size());
        let mut used = UsedMemory::default();
        for pool in [&self.watches_share, &self.node.watches] {
            used = used.acquire(pool, &self.place, bytes).await;
        }
        self.take_of_node(used, bytes).await
    }

    /// Waits for `bytes`, in addition to the narrower pools in `used`.
    async fn take_of_node(self, mut used: UsedMemory, bytes: usize) -> UsedMemory {
        let (pools, charge) = self.node.pools_for(bytes);
        for pool in pools {
            used = used.acquire(pool, &self.place, charge).await;
        }
        used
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
        used.part(&self.share).try_grow(bytes) && pools.all(|pool| used.part(pool).try_grow(charge))
    }

    /// Raises it even if they are not available, for a response that exists already.
    pub(super) fn overdraw(&self, used: &mut UsedMemory, bytes: usize) {
        let (pools, charge) = self.node.pools_for(bytes);
        used.part(&self.share).overdraw(bytes);
        pools.for_each(|pool| used.part(pool).overdraw(charge));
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
        let new_connection = || budget.connection(Arc::default());
        let connection = new_connection();
        let mut used = connection.try_take(20 * MIB).unwrap();
        assert_eq!(budget.used(), 20 * MIB);
        assert!(connection.try_take(MIB).is_none(), "beyond its share");
        assert!(connection.try_grow(&mut used, 30 * MIB));
        assert_eq!(budget.used(), 30 * MIB);
        assert!(new_connection().try_take(30 * MIB).is_none());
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
            let connection = budget.connection(Arc::default());
            Box::pin(async move { connection.take(bytes).await.await })
        };
        let first = take(100 * MIB).now_or_never().unwrap();
        let mut second = take(100 * MIB);
        assert!(second.as_mut().now_or_never().is_none());
        assert!(take(ORDINARY_BYTES_MAX).now_or_never().is_some());
        let other = budget.connection(Arc::default());
        assert!(other.try_take(ORDINARY_BYTES_MAX).is_some());
        drop(first);
        assert!(second.now_or_never().is_some());
    }
}
