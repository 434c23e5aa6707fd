//! Prefetching: the blocks of many lookups are announced to the disk before the first one is read.
//!
//! Reads that the page cache cannot answer would otherwise wait for the device one after another.
//! A prefetch uses only what is in memory, and changes neither the cache nor the open files.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
};

use super::{cache::Caching, reader::Table};
use crate::{env::rare, lsm::key_version::SEQ_MAX};

/// The most keys that are prefetched after a read has waited for the device.
const KEYS_MAX: u32 = 4096;

/// The number of keys that may be prefetched. It runs out while reads find everything in the block cache
/// or the page cache, where a prefetch would only repeat their search.
#[derive(Default)]
pub(crate) struct PrefetchBudget(AtomicU32);

impl PrefetchBudget {
    /// Awaits a read. If that has to wait, further keys may be prefetched.
    pub(super) async fn observe<T>(&self, mut read: Pin<Box<impl Future<Output = T>>>) -> T {
        poll_fn(|cx| {
            let polled = read.as_mut().poll(cx);
            if polled.is_pending() {
                self.0.store(
                    rare::bound("the prefetched keys", KEYS_MAX as usize, 1) as u32,
                    Relaxed,
                );
            }
            polled
        })
        .await
    }

    /// True if no key may be prefetched.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.load(Relaxed) == 0
    }

    /// Counts a key. False if it may not be prefetched.
    pub(crate) fn take(&self) -> bool {
        let less = |keys: u32| keys.checked_sub(1);
        self.0.try_update(Relaxed, Relaxed, less).is_ok()
    }
}

impl Table {
    /// Announces the read of the newest version of `key`. False if the table does not have it, or
    /// was never read.
    pub(crate) fn prefetch(&self, key: &[u8]) -> bool {
        let tail = self.tail.get().filter(|tail| tail.filter.may_contain(key));
        let block =
            tail.and_then(|tail| tail.index.handle(tail.index.find(key, SEQ_MAX, None).ok()?));
        let (access, id) = (&self.access, self.info().id);
        if let Some(block) = block
            && access.cached(id, block.offset, Caching::Pass).is_none()
            && let Some(file) = access.peek_file(id)
        {
            file.prefetch(block.offset, block.length);
        }
        block.is_some()
    }
}
