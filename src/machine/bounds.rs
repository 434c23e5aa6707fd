//! The bounds that affect the outcome of a request.

use super::{TEST_VERSION, since, state::session_limit::sessions_max};
use crate::env::rare;

/// The size of the largest reply to a transaction, in bytes.
pub const REPLY_BYTES_MAX: usize = 16 << 20;

/// The size of the largest command in a log entry, in bytes. It has room for the largest request together with the largest reply,
/// and leaves 8 MiB for other messages in the queues between peers. Only the leader checks it, so replicas need not agree on it.
pub const COMMAND_BYTES_MAX: usize = 56 << 20;

/// The most bytes by which the writes in a decision may exceed their request. Before cluster version 5 each shard gets its own copy
/// of a deleted range, so a small request could otherwise cost as much as the largest value.
const COPIED_BYTES_MAX: usize = 8_000_000;

/// The most bytes of stored values that the puts of one transaction may keep, from cluster version 5 on. It holds them all in memory.
const KEPT_BYTES_MAX: usize = 34_000_000;
const _: () = assert!(KEPT_BYTES_MAX >= crate::config::VALUE_BYTES_MAX);

/// The size from which on a value is stored apart from its key, and only once while it stays the same, in bytes. No outcome depends on it.
pub const SEPARATE_VALUE_BYTES: usize = 512;

/// Returns a bound on the memory of deleted keys, in bytes. A simulation shrinks all of them together, so that the deletions that
/// it slices have several slices.
pub(super) fn deletion_bytes(usual: usize) -> usize {
    rare::bound("the memory of deletions", usual, 64)
}

/// Returns the most bytes by which the writes in a decision may exceed their request.
pub fn copied_bytes_max() -> usize {
    rare::bound("the copies in a decision", COPIED_BYTES_MAX, 8)
}

/// Returns the most bytes of stored values that the puts of one transaction may keep.
pub fn kept_bytes_max() -> usize {
    rare::bound("the kept values of a transaction", KEPT_BYTES_MAX, 512)
}

/// Returns the size of the largest command that decides a transaction over several slots, in bytes.
pub fn decision_bytes_max() -> usize {
    rare::bound("the size of a decision", COMMAND_BYTES_MAX, 256)
}

/// Sizes that every replica must agree on, because refusals and evictions depend on them. The cluster
/// version selects them; they are never configuration. Tests use tiny ones, to make rare paths common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Bounds {
    /// Sessions that are kept; beyond, the one that was used longest ago is forgotten.
    pub sessions_max: usize,
    /// The largest outcome in bytes that a session keeps for a repetition.
    pub session_outcome_bytes_max: usize,
    /// All results of one command together, in bytes.
    pub reply_bytes_max: usize,
    /// Stored values that the puts of one transaction keep, in bytes.
    pub kept_bytes_max: usize,
    /// Keys that one transaction may change.
    pub changes_max: usize,
    /// Keys that one transaction may read, in its ranges and deletions together: all writes wait for it.
    pub reads_max: u64,
    /// Keys and values of one page, in bytes; a single larger value is a page of its own.
    pub page_bytes_max: usize,
    /// Keys of one page.
    pub page_keys_max: u64,
    /// True if a range in a transaction is not cut at the end of a page.
    pub has_whole_ranges: bool,
    /// True if the keys that a transaction deletes count neither as changes nor as reads.
    pub has_unlimited_deletions: bool,
    /// The memory for the keys that a transaction deletes, in bytes; further ones are read twice. No outcome depends on it.
    pub deletion_bytes_max: usize,
}

impl Bounds {
    /// Returns the bounds of the first cluster version.
    pub fn new() -> Self {
        Bounds {
            sessions_max: sessions_max(),
            // With the line above: all outcomes together take 32 MiB at most, next to a memtable
            // of 64 MiB with which they are written.
            session_outcome_bytes_max: 256,
            reply_bytes_max: rare::bound("the size of a reply", REPLY_BYTES_MAX, 256),
            kept_bytes_max: usize::MAX,
            changes_max: rare::bound("the changes of a transaction", 1 << 20, 2),
            reads_max: rare::bound("the reads of a transaction", 1 << 20, 4) as u64,
            page_bytes_max: 2 << 20,
            page_keys_max: 10_000,
            has_whole_ranges: false,
            has_unlimited_deletions: false,
            deletion_bytes_max: deletion_bytes(4 << 20),
        }
    }

    /// Returns these bounds as they are from `version` on. A later release that changes one adds its
    /// version here.
    pub fn at(self, version: u32) -> Self {
        match version {
            TEST_VERSION.. => Bounds {
                session_outcome_bytes_max: self.session_outcome_bytes_max / 2,
                ..self.at(since::UNLIMITED_DELETIONS)
            },
            since::UNLIMITED_DELETIONS.. => Bounds {
                has_unlimited_deletions: true,
                ..self.at(since::REPEATED_VALUES)
            },
            since::REPEATED_VALUES.. => Bounds {
                kept_bytes_max: kept_bytes_max(),
                ..self.at(since::WHOLE_RANGES)
            },
            since::WHOLE_RANGES.. => Bounds {
                has_whole_ranges: true,
                ..self
            },
            _ => self,
        }
    }

    /// Returns the bounds of a range in a transaction.
    pub fn of_txn_range(self) -> Self {
        match self.has_whole_ranges {
            true => Bounds {
                page_bytes_max: self.reply_bytes_max,
                page_keys_max: u64::MAX,
                ..self
            },
            false => self,
        }
    }

    /// Bounds that a test of a few dozen commands runs into.
    #[cfg(test)]
    pub const fn test_min() -> Self {
        Bounds {
            sessions_max: 3,
            session_outcome_bytes_max: 48,
            reply_bytes_max: 250,
            kept_bytes_max: usize::MAX,
            changes_max: 4,
            reads_max: 12,
            page_bytes_max: 160,
            page_keys_max: 3,
            has_whole_ranges: false,
            has_unlimited_deletions: false,
            deletion_bytes_max: 300,
        }
    }
}
