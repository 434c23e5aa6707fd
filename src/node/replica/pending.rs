//! The callers that wait for the entries of their requests. A waiter is registered under index *and* term,
//! because another leader's entry may be committed at the same index. It is registered before Raft is asked for
//! output, so no entry can be applied before its waiter is known.

use std::collections::BTreeMap;

use crate::{
    node::replica::{outbox::Outbox, waiter::Waiter},
    rpc::LeaderResult,
    types::{Index, LogPosition, Term},
};

/// The waiters of proposals that have not been passed to the applier. Raft limits their number, because it
/// rejects proposals beyond its limit of uncommitted bytes.
#[derive(Debug, Default)]
pub(crate) struct Pending {
    waiters: BTreeMap<Index, (Term, Waiter)>,
}

impl Pending {
    /// Registers a waiter. An older waiter at the same index is answered with an unknown outcome: its entry is
    /// no longer in this log, but another node that has it may still be elected and commit it.
    pub(crate) fn insert(&mut self, outbox: &Outbox, at: LogPosition, waiter: Waiter) {
        if let Some((term, old)) = self.waiters.insert(at.index, (at.term, waiter)) {
            assert!(term < at.term, "two proposals at {at}");
            outbox.answer(
                old,
                LeaderResult::Unknown("leadership was lost before it was committed".into()),
            );
        }
    }

    /// Removes and returns the waiter of the committed entry at `at`. A waiter of another term at this index is
    /// answered that its request was not done, because another entry is committed in its place.
    pub(crate) fn take(&mut self, outbox: &Outbox, at: LogPosition) -> Option<Waiter> {
        let (term, waiter) = self.waiters.remove(&at.index)?;
        if term == at.term {
            return Some(waiter);
        }
        outbox.answer(
            waiter,
            LeaderResult::NotDone("another leader's entry took its place".into()),
        );
        None
    }

    /// Removes and returns the waiters of all entries up to `index`.
    pub(crate) fn up_to(&mut self, index: Index) -> Vec<Waiter> {
        let later = self.waiters.split_off(&(index + 1));
        std::mem::replace(&mut self.waiters, later)
            .into_values()
            .map(|(_, waiter)| waiter)
            .collect()
    }

    /// Returns the number of waiters.
    pub(crate) fn len(&self) -> usize {
        self.waiters.len()
    }

    /// Removes the callers that have stopped waiting.
    pub(crate) fn sweep(&mut self) {
        self.waiters.retain(|_, (_, waiter)| !waiter.is_gone());
    }
}
