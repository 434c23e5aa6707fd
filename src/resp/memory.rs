//! Reservations of the node's memory budget, which precede the use of memory.
//!
//! A connection keeps the memory of a large command while it waits for more, so connections might wait for each other until their
//! deadlines. Therefore one of those that already hold memory may *overdraw* the budget. It completes, and frees memory for the next.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;

use crate::{
    env::{
        rare,
        task::{OwnedSemaphorePermit, Semaphore, select},
    },
    gateway::{GatewayResult, admission::wait_within},
};

/// The memory that needs no reservation, in bytes. So small commands never wait for large ones.
const UNCOUNTED_BYTES: usize = 64 << 10;

/// The budget that the Redis front end shares with the others.
#[async_trait]
pub trait SharedBudget: Send + Sync {
    /// Takes so many bytes if they are available. More than the whole budget count as that.
    fn try_take(&self, bytes: usize) -> Option<Box<dyn MemoryGrant>>;

    /// Waits for them.
    async fn take(&self, bytes: usize) -> Box<dyn MemoryGrant>;
}

/// Memory of a pool, which returns there when this is dropped.
pub trait MemoryGrant: Send + Sync {
    /// Grows to so many bytes if they are available. A pool treats the whole as one message, which matters if it keeps room for small ones.
    fn try_grow(&mut self, bytes: usize) -> bool;

    /// Returns all beyond so many bytes.
    fn shrink(&mut self, bytes: usize);
}

/// The memory of a node's Redis connections.
pub(crate) struct RespMemory {
    pool: Box<dyn SharedBudget>,
    /// The right to overdraw the pool.
    overdraft: Arc<Semaphore>,
}

/// Memory that one user of the pool may fill.
pub(crate) struct Reservation {
    memory: Arc<RespMemory>,
    /// The grants with their sizes, and the sum of those, in bytes.
    grants: Vec<(usize, Box<dyn MemoryGrant>)>,
    granted: usize,
    /// The right to overdraw, with which any amount is covered.
    overdraft: Option<Arc<OwnedSemaphorePermit>>,
    /// True if its connection holds memory in another reservation.
    is_additional: bool,
}

fn uncounted_bytes() -> usize {
    rare::bound("the uncounted memory of a command", UNCOUNTED_BYTES, 64)
}

impl RespMemory {
    pub fn new(pool: Box<dyn SharedBudget>) -> Arc<RespMemory> {
        let overdraft = Arc::new(Semaphore::new(1));
        Arc::new(RespMemory { pool, overdraft })
    }

    /// Returns an empty reservation.
    pub fn reservation(self: &Arc<Self>) -> Reservation {
        Reservation {
            memory: self.clone(),
            grants: Vec::new(),
            granted: 0,
            overdraft: None,
            is_additional: false,
        }
    }
}

impl Reservation {
    /// Returns an empty reservation for work that ends before this one can.
    pub fn additional(&self) -> Reservation {
        Reservation {
            overdraft: self.overdraft.clone(),
            is_additional: self.is_additional || !self.is_empty(),
            ..self.memory.reservation()
        }
    }

    /// Returns true if it keeps nothing from others.
    pub fn is_empty(&self) -> bool {
        self.grants.is_empty() && self.overdraft.is_none()
    }

    /// Grows to cover so many bytes in all. Returns false if that would need a wait.
    pub fn try_cover(&mut self, bytes: usize) -> bool {
        let Some(lacking) = self.lacking(bytes) else {
            return true;
        };
        let Some((size, grant)) = self.grants.last_mut() else {
            let grant = self.memory.pool.try_take(lacking);
            return grant.map(|grant| self.add(lacking, grant)).is_some();
        };
        if !grant.try_grow(*size + lacking) {
            // It may have grown in part.
            grant.shrink(*size);
            return false;
        }
        *size += lacking;
        self.granted += lacking;
        true
    }

    /// Grows to cover so many bytes in all. Errors: they are not available within this time.
    pub async fn cover(&mut self, bytes: usize, patience: Duration) -> GatewayResult {
        if self.try_cover(bytes) {
            return Ok(());
        }
        let lacking = bytes - self.granted;
        let memory = self.memory.clone();
        let may_overdraw = self.is_additional || !self.is_empty();
        let wait = async {
            select! {
                biased;
                grant = memory.pool.take(lacking) => self.add(lacking, grant),
                Ok(permit) = memory.overdraft.clone().acquire_owned(), if may_overdraw => {
                    self.overdraft = Some(Arc::new(permit));
                }
            }
        };
        let reason =
            "the node has no memory for it now: retry, or raise `limits.message_bytes_max`";
        wait_within(patience, reason, wait).await
    }

    /// Returns the memory that so many bytes do not need.
    pub fn shrink(&mut self, bytes: usize) {
        let kept = if bytes > uncounted_bytes() { bytes } else { 0 };
        if kept <= self.granted {
            self.overdraft = None;
        }
        while self.granted > kept
            && let Some((size, mut grant)) = self.grants.pop()
        {
            self.granted -= size;
            if let Some(rest @ 1..) = kept.checked_sub(self.granted) {
                grant.shrink(rest);
                self.add(rest, grant);
            }
        }
    }

    /// Returns the number of bytes by which it has to grow; `None` if it need not.
    fn lacking(&self, bytes: usize) -> Option<usize> {
        let is_covered = bytes <= self.granted + uncounted_bytes() || self.overdraft.is_some();
        (!is_covered).then(|| bytes - self.granted)
    }

    fn add(&mut self, bytes: usize, grant: Box<dyn MemoryGrant>) {
        self.grants.push((bytes, grant));
        self.granted += bytes;
    }
}
