//! The memory budget of a node's Redis front end. It is often so small that commands wait for each other.

use std::sync::Arc;

use async_trait::async_trait;
use sisyphus::{
    env::task::{OwnedSemaphorePermit, Semaphore},
    resp::{MemoryGrant, SharedBudget},
    rng::Rng,
};

/// The sizes of a budget, in bytes.
const SIZES: [u32; 3] = [2 << 10, 300 << 10, 64 << 20];

/// A budget. Clones share it.
#[derive(Clone)]
pub struct SimulatedPool {
    free: Arc<Semaphore>,
    bytes: u32,
}

struct SimulatedGrant {
    pool: SimulatedPool,
    permit: OwnedSemaphorePermit,
}

impl SimulatedPool {
    pub fn new(rng: &mut Rng) -> SimulatedPool {
        let bytes = *rng.pick(&SIZES);
        let free = Arc::new(Semaphore::new(bytes as usize));
        SimulatedPool { free, bytes }
    }

    /// Returns true if all memory has returned.
    pub fn is_unused(&self) -> bool {
        self.free.available_permits() == self.bytes as usize
    }

    fn grant(&self, permit: OwnedSemaphorePermit) -> Box<dyn MemoryGrant> {
        let pool = self.clone();
        Box::new(SimulatedGrant { pool, permit })
    }

    fn permits(&self, bytes: usize) -> u32 {
        bytes.min(self.bytes as usize) as u32
    }
}

#[async_trait]
impl SharedBudget for SimulatedPool {
    fn try_take(&self, bytes: usize) -> Option<Box<dyn MemoryGrant>> {
        let permit = (self.free.clone()).try_acquire_many_owned(self.permits(bytes));
        Some(self.grant(permit.ok()?))
    }

    async fn take(&self, bytes: usize) -> Box<dyn MemoryGrant> {
        let permit = (self.free.clone()).acquire_many_owned(self.permits(bytes));
        self.grant(permit.await.expect("it is never closed"))
    }
}

impl MemoryGrant for SimulatedGrant {
    fn try_grow(&mut self, bytes: usize) -> bool {
        let lacking = self.pool.permits(bytes) - self.permit.num_permits() as u32;
        let more = self.pool.free.clone().try_acquire_many_owned(lacking);
        more.map(|more| self.permit.merge(more)).is_ok()
    }

    fn shrink(&mut self, bytes: usize) {
        let surplus = self.permit.num_permits().saturating_sub(bytes);
        drop(self.permit.split(surplus));
    }
}
