//! The callers that wait for the entries of their requests. A waiter is registered under index *and* term,
//! because another leader's entry may be committed at the same index. It is registered before Raft is asked for
//! output, so no entry can be applied before its waiter is known.

use std::collections::BTreeMap;

use crate::{
    node::{replica::outbox::Outbox, waiter::Waiter},
    rpc::LeaderResult,
    types::{Index, LogPosition},
};

/// The waiters of proposals that have not been passed to the applier. Raft limits their number, because it
/// rejects proposals beyond its limit of uncommitted bytes.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    waiters: BTreeMap<LogPosition, Waiter>,
}

impl Pending {
    /// Registers a waiter. One of an earlier term at the same index stays: its entry is no longer in this log, but
    /// another node that has it may still be elected and commit it.
    pub(crate) fn insert(&mut self, at: LogPosition, waiter: Waiter) {
        let old = self.waiters.insert(at, waiter);
        assert!(old.is_none(), "two proposals at {at}");
    }

    /// Removes and returns the waiter of the committed entry at `at`. Waiters of earlier terms are answered that their
    /// requests were not done, because terms never descend in a log.
    pub(crate) fn take(&mut self, outbox: &Outbox, at: LogPosition) -> Option<Waiter> {
        while let Some(first) = self.waiters.first_entry()
            && first.key().term < at.term
        {
            let reason = "another leader's entry took its place";
            outbox.answer(first.remove(), LeaderResult::NotDone(reason.into()));
        }
        self.waiters.remove(&at)
    }

    /// Removes and returns the waiters of all entries up to `index`.
    pub(crate) fn up_to(&mut self, index: Index) -> Vec<Waiter> {
        let all = std::mem::take(&mut self.waiters).into_iter();
        let (earlier, later) = all.partition(|(at, _)| at.index <= index);
        self.waiters = later;
        earlier.into_values().collect()
    }

    /// Returns the number of waiters.
    pub(crate) fn len(&self) -> usize {
        self.waiters.len()
    }

    /// Removes the callers that have stopped waiting.
    pub(crate) fn sweep(&mut self) {
        self.waiters.retain(|_, waiter| !waiter.is_gone());
    }
}
