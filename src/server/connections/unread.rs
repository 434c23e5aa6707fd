//! Large responses that clients have not read yet.
//!
//! A client that stops reading keeps its response in memory. That is allowed as long as there is memory for others.
//! When there is none left, the connections whose responses have stalled are closed.

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;

use super::slots::Activity;
use crate::{
    env::{
        Clock,
        task::{select, sleep},
    },
    gateway::admission::ClientAdmission,
};

/// The time without progress after which a response counts as stalled, in microseconds. It is shorter than the usual
/// timeout, so that a request that waits for the memory can still be executed.
const STALLED_US: u64 = 3_000_000;

/// The large responses in progress. Clones share them.
#[derive(Clone, Debug)]
pub(super) struct UnreadResponses {
    table: Arc<Mutex<UnreadTable>>,
    admission: ClientAdmission,
    clock: Clock,
}

#[derive(Debug, Default)]
struct UnreadTable {
    next: u64,
    /// No response has stalled before this time, in microseconds.
    stall_us: u64,
    responses: BTreeMap<u64, ReadingProgress>,
}

#[derive(Debug)]
struct ReadingProgress {
    last_us: Arc<AtomicU64>,
    connection: Arc<Activity>,
}

/// A large response in progress, until it is dropped.
#[derive(Debug)]
pub(super) struct UnreadResponse {
    number: u64,
    last_us: Arc<AtomicU64>,
    all: UnreadResponses,
}

impl UnreadResponses {
    pub fn new(admission: ClientAdmission, clock: Clock) -> UnreadResponses {
        UnreadResponses {
            table: Arc::default(),
            admission,
            clock,
        }
    }

    /// Records a response on `connection`.
    pub fn begin(&self, connection: &Arc<Activity>) -> UnreadResponse {
        let last_us = Arc::new(AtomicU64::new(self.clock.now_us()));
        let mut table = self.table.lock();
        let number = table.next;
        table.next += 1;
        let progress = ReadingProgress {
            last_us: last_us.clone(),
            connection: connection.clone(),
        };
        table.responses.insert(number, progress);
        UnreadResponse {
            number,
            last_us,
            all: self.clone(),
        }
    }

    /// Closes the connections whose responses have stalled. Returns the time until the next one can.
    pub fn abort_stalled(&self) -> Duration {
        let now_us = self.clock.now_us();
        let mut table = self.table.lock();
        if table.stall_us <= now_us {
            let mut next_us = now_us + STALLED_US;
            table.responses.retain(|_, progress| {
                let stall_us = progress
                    .last_us
                    .load(Ordering::Relaxed)
                    .saturating_add(STALLED_US);
                if stall_us <= now_us {
                    tracing::warn!("closed a connection whose client does not read its response");
                    progress.connection.abort();
                    self.admission.count_closed();
                    return false;
                }
                next_us = next_us.min(stall_us);
                true
            });
            table.stall_us = next_us;
        }
        Duration::from_micros(table.stall_us - now_us)
    }

    /// Waits for memory, and meanwhile closes the connections whose responses stall.
    pub async fn make_room_for<T>(self, memory: impl Future<Output = T>) -> T {
        let (mut memory, mut pause) = (pin!(memory), Duration::ZERO);
        loop {
            select! {
                biased;
                memory = &mut memory => return memory,
                () = sleep(pause) => pause = self.abort_stalled(),
            }
        }
    }
}

impl UnreadResponse {
    /// Records that the client has read some of the response.
    pub fn progressed(&self) {
        let now_us = self.all.clock.now_us();
        self.last_us.store(now_us, Ordering::Relaxed);
    }

    /// Keeps the response from counting as stalled until its next progress.
    pub fn suspend(&self) {
        self.last_us.store(u64::MAX, Ordering::Relaxed);
    }
}

impl Drop for UnreadResponse {
    fn drop(&mut self) {
        self.all.table.lock().responses.remove(&self.number);
    }
}
