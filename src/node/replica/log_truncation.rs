//! Log truncation: the entries that are removed from the log, and those that are kept for followers.
//!
//! ```text
//!       base       held      kept              durable   applied    last
//!  ──────┼──────────┼─────────┼───────────────────┼─────────┼────────┤
//! removed│ removed  │ for a   │ for followers that lag a little,    │
//!        │ next     │ snapshot│ by entries and by bytes             │
//! ```
//!
//! Entries that are not durable in the state machine are always kept: they are applied again after a crash. Entries
//! that keep old segments of the shared log are flushed early, and not kept for followers that lag (`log_store/writer`).

use super::{
    applier::ApplierJob, budget::Budget, group::RaftGroup, log_queue::LogQueue,
    snapshots::Transfers,
};
use crate::{config::Limits, env::rare, raft::Raft, types::Index};

/// The part of the log that is kept during the transfer of a snapshot, as a multiple of what is always kept. A
/// follower that needs more will need a second snapshot.
const HELD_PER_KEPT: u64 = 4;

/// Maximum number of entries that are removed at a time, because the replica loop is blocked meanwhile. After
/// the flush of a large memtable there may be a million.
const CUT_ENTRIES_MAX: u64 = 16_384;

/// The limits of a truncation. Each is the last index that may be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Retention {
    /// The state machine is durable up to here.
    pub(crate) durable: Index,
    /// Followers that lag a little do not need the entries up to here.
    pub(crate) kept: Index,
    /// The entries up to here are not kept for any snapshot.
    pub(crate) bound: Index,
}

impl Retention {
    /// Determines the limits for a log whose state machine is durable up to `durable`.
    pub(crate) fn of(raft: &Raft, limits: &Limits, durable: Index) -> Self {
        let applied = raft.brief().applied;
        let by_entries = applied.saturating_sub(limits.log_entries_kept);
        let by_bytes = |bytes| raft.reach_back(applied, bytes);
        Retention {
            // The state of a standby can be ahead of its stored log.
            durable: durable.min(raft.brief().durable),
            kept: by_entries.max(by_bytes(limits.log_bytes_kept)),
            bound: by_bytes(HELD_PER_KEPT.saturating_mul(limits.log_bytes_kept)),
        }
    }

    /// Returns the last index to remove. Followers that receive a snapshot need the entries after `held`.
    pub(crate) fn cut(&self, held: Option<Index>) -> Index {
        if held.is_some() {
            rare::probe("log truncation waited for a snapshot");
        }
        let held = held.map_or(self.kept, |held| held.max(self.bound));
        self.kept.min(held).min(self.durable)
    }
}

/// The part of what is always kept, as a divisor, by which the log grows before it is truncated.
const GROWTH_DIVISOR: u64 = 2;

/// Returns the usual size of the logs of a node just before they are truncated, in bytes.
pub(crate) fn full_bytes(limits: &Limits) -> u64 {
    limits.log_bytes_kept + limits.log_bytes_kept / GROWTH_DIVISOR
}

/// Returns true if truncating the log up to `index` is worthwhile. Every truncation costs a record in the log.
pub(crate) fn is_due(raft: &Raft, limits: &Limits, index: Index) -> bool {
    let first = raft.brief().first;
    let entries = (index + 1).saturating_sub(first);
    let bytes = raft.bytes_between(first - 1, index);
    entries > 0
        && (entries > limits.log_entries_kept / GROWTH_DIVISOR
            || bytes > limits.log_bytes_kept / GROWTH_DIVISOR)
}

/// Returns the last index to remove now, if a log that begins at `first` is to be truncated up to `index`.
pub(crate) fn step(first: Index, index: Index) -> Index {
    index.min(
        first - 1 + (rare::bound("entries of a truncation", CUT_ENTRIES_MAX as usize, 8) as u64),
    )
}

/// Returns the last applied entry that keeps an old segment, if there is one.
fn pinned(group: &RaftGroup, log: &LogQueue) -> Option<Index> {
    let pinned = Some(log.pinned()).filter(|pinned| *pinned > 0)?;
    Some(pinned.min(group.applied())).filter(|index| *index >= group.raft.brief().first)
}

/// Has the applier flush the entries that keep old segments. If it is busy, the next tick tries again. Entries that cannot be
/// applied are copied forward instead.
pub(super) fn release_pinned(group: &RaftGroup, log: &mut LogQueue, budget: &Budget) {
    if let Some(pinned) = pinned(group, log) {
        group.applier.offer(ApplierJob::Flush(pinned));
    } else if log.pinned() > group.applied() && log.accepts_truncation(budget.replicas()) {
        log.copy_forward(group);
    }
}

/// Removes the stored entries that keep old segments, although Raft has none of them: it drops those that an installed snapshot
/// contains without a record. All changes of Raft's log must be durable, so that the stored log contains its base.
pub(super) fn release_installed(group: &RaftGroup, log: &LogQueue, budget: &Budget) {
    let pinned = log.pinned();
    if pinned == 0 || !log.accepts_truncation(budget.replicas()) {
        return;
    }
    let base = group.raft.base_at(group.raft.brief().first - 1);
    if let Some(base) = base.filter(|base| pinned <= base.at.index)
        && log.truncate(group.outbox.shard, base)
    {
        log.unpin();
    }
}

/// Truncates the log up to `durable`, the last entry whose effect is on disk, except for the entries that followers need.
pub(super) fn truncate(
    group: &mut RaftGroup,
    log: &LogQueue,
    transfers: &mut Transfers,
    budget: &Budget,
    durable: Index,
) {
    let mut retention = Retention::of(&group.raft, &group.limits, durable);
    let pinned = pinned(group, log);
    retention.kept = retention.kept.max(pinned.unwrap_or(0));
    let index = retention.cut(transfers.held(group, retention.kept));
    let due = is_due(&group.raft, &group.limits, index)
        || pinned.is_some_and(|pinned| pinned <= index)
        || (index >= group.raft.brief().first && rare::buggify("cut the log early"));
    // Skipped while the log writer is behind: the next truncation includes this one.
    if !due || !log.accepts_truncation(budget.replicas()) {
        return;
    }
    let index = step(group.raft.brief().first, index);
    if let Some(base) = group.raft.base_at(index)
        && log.truncate(group.outbox.shard, base)
    {
        group.raft.compact(index);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_is_cut_where_nobody_needs_it() {
        let retention = Retention {
            durable: 100,
            kept: 90,
            bound: 50,
        };
        assert_eq!(retention.cut(None), 90);
        assert_eq!(retention.cut(Some(95)), 90, "all have come further");
        assert_eq!(retention.cut(Some(70)), 70, "for a snapshot under way");
        assert_eq!(retention.cut(Some(20)), 50, "but not without a bound");
        assert_eq!(step(11, 90), 90);
        assert_eq!(step(11, 1_000_000), 10 + CUT_ENTRIES_MAX, "in steps");
        let behind = Retention {
            durable: 30,
            ..retention
        };
        assert_eq!(behind.cut(None), 30);
        assert_eq!(behind.cut(Some(70)), 30);
    }
}
