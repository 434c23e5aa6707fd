//! The admission of reads, whose size is known only afterwards.
//!
//! If a result is large and there is no memory for it, the result is dropped, the read waits for that much memory, and executes again.
//! While others wait, a read that was large before waits first.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    pin::{Pin, pin},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use super::{
    AdmittedRequest, ClientAccount, UNCOUNTED_BYTES, WorkClass, account::MemoryKind,
    fair_queue::QueueKind, pool::FairPool, wait_within,
};
use crate::{
    Gateway, GatewayResult, RequestContext,
    env::{
        rare,
        task::{sleep, timeout},
    },
    machine::{KeyValue, OpResult, Page, Query},
};

/// The number of large reads whose sizes are remembered.
const SIZES_KEPT: usize = 256;

/// The number of reads that [begin](ClientAccount::throttle) at a time.
const THROTTLED_MAX: usize = 8;

/// The time after which such a read no longer keeps others from beginning, and the pause for each large one while memory is short.
const THROTTLE_TIME: Duration = Duration::from_millis(20);

/// The sizes of recent large reads. Each has the place that the hash of its query selects, and the upper half of that hash.
pub(super) struct LargeReads([AtomicU64; SIZES_KEPT]);

impl Default for LargeReads {
    fn default() -> Self {
        LargeReads([const { AtomicU64::new(0) }; SIZES_KEPT])
    }
}

impl LargeReads {
    fn get(&self, query: &Query) -> Option<usize> {
        let (place, tag) = self.place(query);
        let known = place.load(Relaxed);
        (known >> 32 == tag).then_some(known as u32 as usize)
    }

    fn set(&self, query: &Query, bytes: usize) {
        let (place, tag) = self.place(query);
        place.store(tag << 32 | bytes.min(u32::MAX as usize) as u64, Relaxed);
    }

    fn place(&self, query: &Query) -> (&AtomicU64, u64) {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((
            &query.keys.start,
            query.limit,
            query.count_only,
            query.keys_only,
        ));
        (&self.0[hash as usize % SIZES_KEPT], hash >> 32)
    }
}

pub(super) fn throttle() -> FairPool {
    let size = rare::bound("throttled reads", THROTTLED_MAX, 1);
    FairPool::new(size, QueueKind::Throttle)
}

/// Returns the pause for a result of this size: a proportional part of [`THROTTLE_TIME`] for a small one.
fn pause_for(bytes: usize) -> Duration {
    THROTTLE_TIME * bytes.min(UNCOUNTED_BYTES) as u32 / UNCOUNTED_BYTES as u32
}

/// Returns the memory of a page in bytes.
pub(crate) fn page_bytes(page: &Page) -> usize {
    kvs_bytes(&page.kvs)
}

fn kvs_bytes(kvs: &[KeyValue]) -> usize {
    let bytes = |kv: &KeyValue| size_of::<KeyValue>() + kv.key.len() + kv.value.len();
    kvs.iter().map(bytes).sum()
}

/// Returns the memory of the results of a transaction, in bytes.
pub(crate) fn results_bytes(results: &[OpResult]) -> usize {
    let bytes = |result: &OpResult| match result {
        OpResult::Range(page) => page_bytes(page),
        OpResult::Txn { results, .. } => results_bytes(results),
        OpResult::Put(previous) => kvs_bytes(previous.as_slice()),
        OpResult::Delete { previous, .. } => kvs_bytes(previous),
    };
    results.iter().map(bytes).sum()
}

/// Returns true if a result of this size needs a reservation.
pub(crate) fn is_large(bytes: usize) -> bool {
    bytes > rare::bound("the size of a small read", UNCOUNTED_BYTES, 64)
}

impl ClientAccount {
    /// Executes a read whose result is charged only afterwards, and is expected to have so many bytes. Few of them begin at a time.
    /// While memory is short, each waits for its own size, and for the [results](Self::count_throttled) before it.
    pub async fn throttle<T>(&self, bytes: usize, read: impl Future<Output = T>) -> T {
        let node = &self.admission.0;
        let permit = node.throttle.take(&self.share, 1).await;
        if self.lacks_memory() {
            rare::probe("a large read was slowed for lack of memory");
            let _alone = node.pause.acquire().await;
            let owed = Duration::from_micros(node.owed_pause_us.swap(0, Relaxed));
            sleep(pause_for(bytes) + owed).await;
        }
        let read = pin!(read);
        let mut read = pin!(self.work.read(read));
        if let Ok(result) = timeout(THROTTLE_TIME, &mut read).await {
            return result;
        }
        // It may wait for a shard that others do not need.
        drop(permit);
        read.await
    }

    /// Counts a result whose size was not known to [`throttle`](Self::throttle).
    pub fn count_throttled(&self, bytes: usize) {
        if self.lacks_memory() {
            let owed_us = &self.admission.0.owed_pause_us;
            owed_us.fetch_add(pause_for(bytes).as_micros() as u64, Relaxed);
        }
    }

    /// Returns the memory that all clients may still take beside large messages, in bytes.
    pub fn room(&self) -> usize {
        let allowance = &self.admission.0.allowance;
        allowance.limit().saturating_sub(allowance.held())
    }

    /// Returns true if large reads are to be slowed. One alone is not, because the rest of the node may be the cause.
    pub fn lacks_memory(&self) -> bool {
        let node = &self.admission.0;
        node.allowance.is_short() || node.allowance.is_pressed() && node.budget.used() > 0
    }
}

impl AdmittedRequest {
    /// Reserves the memory of a result if that needs no wait.
    fn try_reserve(&self, bytes: usize) -> bool {
        let (account, mut reserved) = (self.account(), self.reserved.lock());
        match &mut *reserved {
            Some(memory) => account.budget().overdraw(memory, bytes),
            None if account.lacks_memory() => {}
            None => *reserved = account.budget().try_take(bytes),
        }
        reserved.is_some()
    }

    /// Waits for the memory of a result. Errors: it is not available within this time.
    async fn reserve(&self, bytes: usize, patience: Duration) -> GatewayResult {
        rare::probe("a read waited for its memory");
        let account = self.account();
        let wait = async {
            let memory = account.budget().clone().take(bytes).await.await;
            if account.lacks_memory() {
                account.throttle(usize::MAX, async {}).await;
            }
            *self.reserved.lock() = Some(memory);
        };
        wait_within(patience, NO_MEMORY, wait).await
    }

    /// Returns the memory that a read waits for before its first attempt; `None` if it need not.
    fn expected_bytes(&self, query: &Query) -> Option<usize> {
        let node = &self.account().admission.0;
        let is_contended = node.budget.used() > 0 && self.reserves.load(Relaxed);
        let known = is_contended.then(|| node.large_reads.get(query))??;
        let is_due = is_large(known) && self.reserved.lock().is_none();
        (is_due && !self.try_reserve(known)).then_some(known)
    }
}

impl Gateway {
    /// Reserves the memory of a response whose size is known in advance. Errors: there is none while a quarter of its time remains,
    /// which it needs for the leader.
    pub(crate) async fn reserve_response(
        &self,
        bytes: usize,
        context: &RequestContext,
    ) -> GatewayResult {
        let request = AdmittedRequest::current();
        match request.filter(|it| is_large(bytes) && it.reserves.load(Relaxed)) {
            Some(request) if !request.try_reserve(bytes) => {
                let patience = self.remaining(context) / 4 * 3;
                request.reserve(bytes, patience).await
            }
            _ => Ok(()),
        }
    }

    /// Executes a read, and reserves the memory of its result, which takes `bytes_of`. It may be executed twice, less often if it has
    /// a `query`. Errors: there is no memory for it by its deadline.
    pub(crate) async fn read_admitted<T, F: Future<Output = GatewayResult<T>>>(
        &self,
        query: Option<&Query>,
        context: &RequestContext,
        read: impl Fn() -> F,
        bytes_of: fn(&T) -> usize,
    ) -> GatewayResult<T> {
        let request = AdmittedRequest::current();
        let mut needed = request.as_ref().and_then(|it| it.expected_bytes(query?));
        loop {
            if let Some((request, bytes)) = request.as_ref().zip(needed) {
                Box::pin(request.reserve(bytes, self.remaining(context))).await?;
            }
            let found = read_for_client(pin!(read())).await?;
            let Some(request) = &request else {
                return Ok(found);
            };
            let bytes = bytes_of(&found);
            request.account().count_result(bytes);
            if let Some(query) = query.filter(|_| is_large(bytes) || needed.is_some()) {
                self.admission.0.large_reads.set(query, bytes);
            }
            if !is_large(bytes) || !request.reserves.load(Relaxed) || request.try_reserve(bytes) {
                return Ok(found);
            }
            needed = Some(bytes);
        }
    }
}

/// Executes a read for the present request, if there is one. Errors: also if memory is short, and its client does not read its earlier
/// responses.
pub(crate) async fn read_for_client<T>(
    read: Pin<&mut impl Future<Output = GatewayResult<T>>>,
) -> GatewayResult<T> {
    let Some(request) = AdmittedRequest::current() else {
        return read.await;
    };
    let account = request.account();
    account.check_share(MemoryKind::Output, 0, || WorkClass::Usual)?;
    account.work.read(read).await
}

/// The reason why a read is refused whose response has no memory.
pub const NO_MEMORY: &str =
    "no memory for the response: retry, or raise `limits.message_bytes_max`";
