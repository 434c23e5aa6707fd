//! Admission of large writes, so that small ones beside them stay fast.
//!
//! All writes of the cluster share one log, and wait while a large one is written and sent. So a node has only a few
//! megabytes of large writes in progress at a time. The next ones wait here, in the fair order of all admission, where they
//! delay nobody. While the node also receives small writes, it admits only one megabyte, behind which those are soon done.

use super::{
    admission::{AdmittedRequest, FairPool, Grant, QueueKind},
    recurrence::Recurrence,
};
use crate::env::{rare, task::yield_now};

/// Commands of up to this size in bytes are always admitted.
const SMALL_BYTES: usize = 64 << 10;

/// The size of the large commands in progress beside small ones, in bytes. A single larger one is admitted alone.
const ADMITTED_BYTES: usize = 1 << 20;

/// Without small commands, this multiple is admitted.
const ALONE_FACTOR: usize = 4;

/// The large writes of a node. Clones share the limit.
#[derive(Clone)]
pub(super) struct LargeWrites {
    room: FairPool,
    small_writes: Recurrence,
}

fn room_bytes() -> usize {
    ALONE_FACTOR * rare::bound("the size of large writes", ADMITTED_BYTES, 1 << 10)
}

impl Default for LargeWrites {
    fn default() -> Self {
        LargeWrites {
            room: FairPool::new(room_bytes(), QueueKind::Writes),
            small_writes: Recurrence::default(),
        }
    }
}

impl LargeWrites {
    /// Waits until a command of this size may be proposed. A large one is in progress until its share is dropped.
    pub async fn admit(&self, bytes: usize, now_us: u64) -> Option<Grant> {
        if bytes <= rare::bound("the size of small writes", SMALL_BYTES, 256) {
            self.small_writes.record(now_us);
            return None;
        }
        // The command was just copied, and the log copies it again. Other tasks run between the two.
        yield_now().await;
        let weight = match self.small_writes.is_expected(now_us) {
            true => ALONE_FACTOR,
            false => 1,
        };
        let share = AdmittedRequest::current().map(|it| it.account().share.clone());
        Some(
            self.room
                .take(&share.unwrap_or_default(), bytes * weight)
                .await,
        )
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{env::task::timeout, recurrence::EXPECTED_US};

    async fn is_admitted(writes: &LargeWrites, bytes: usize, now_us: u64) -> bool {
        let admitted = writes.admit(bytes, now_us);
        timeout(Duration::from_millis(50), admitted).await.is_ok()
    }

    #[tokio::test]
    async fn large_writes_wait_for_each_other_and_small_ones_for_nobody() {
        let writes = LargeWrites::default();
        assert!(is_admitted(&writes, SMALL_BYTES, 0).await);
        let first = writes.admit(600 << 10, 0).await;
        assert!(!is_admitted(&writes, 500 << 10, 0).await);
        assert!(is_admitted(&writes, SMALL_BYTES, 0).await);
        drop(first);
        let _larger_than_all = writes.admit(32 << 20, 0).await;
        assert!(!is_admitted(&writes, SMALL_BYTES + 1, 0).await);
    }

    #[tokio::test]
    async fn more_large_writes_are_admitted_without_small_ones() {
        let writes = LargeWrites::default();
        assert!(is_admitted(&writes, 1, 0).await);
        let _first = writes.admit(3 << 20, EXPECTED_US).await;
        assert!(is_admitted(&writes, 1 << 20, EXPECTED_US).await);
        assert!(!is_admitted(&writes, 2 << 20, EXPECTED_US).await);
    }
}
