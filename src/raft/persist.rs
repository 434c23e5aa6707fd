//! The state of this replica's log on disk.
//!
//! The core changes its log in memory and hands out the changes as batches, one at a time. While a batch is
//! being written the log may change again: a new leader may overwrite entries that are on their way to the
//! disk. So three indexes are distinguished:
//!
//! ```text
//!     durable       written            last (of the log in memory)
//!   ─────┼──────────────┼─────────────────┤
//!     on disk    in the open batch    for the next batch
//! ```
//!
//! Overwriting an entry moves each index that lies at or after it back to the entry before. When the open
//! batch completes, `durable` advances only as far as the batch still equals the log in memory. Entries that
//! were overwritten meanwhile are not acknowledged, and the next batch begins where the log differs from the
//! disk. An index alone would not suffice, since the batch may have written another term's entry.

use super::log::RaftLog;
use super::{Base, HardState, Persist};
use crate::types::Index;

/// The durable state, and the batch that is being written.
#[derive(Debug)]
pub(super) struct PersistedLog {
    hard_state: HardState,
    durable: Index,
    written: Index,
    reset: Option<Base>,
    /// The next batch records that the log is damaged (`true`) or complete again (`false`).
    damaged: Option<bool>,
    open: Option<OpenBatch>,
    tickets: u64,
    /// The ticks since the last batch, or since there was nothing to write.
    idle_ticks: u32,
}

/// A batch that was handed out and is not durable yet.
#[derive(Debug)]
struct OpenBatch {
    ticket: u64,
    hard_state: HardState,
    /// The last index up to which the disk will equal the log in memory once this batch is durable.
    valid_to: Index,
    /// It records that the log is complete again.
    ends_damage: bool,
    /// The ticks since it was handed out.
    ticks: u32,
}

impl PersistedLog {
    /// Creates the state of a disk from which `log` was restored.
    pub fn new(hard_state: HardState, log: &RaftLog) -> Self {
        let (base, last) = (log.base(), log.last());
        // A log without entries may not reach its base on disk: a snapshot was durable in the state machine,
        // and the power failed before the log was reset.
        let may_gap = base == last && base.index > 0;
        PersistedLog {
            hard_state,
            durable: last.index,
            written: last.index,
            reset: log.base_at(base.index).filter(|_| may_gap),
            damaged: None,
            open: None,
            tickets: 0,
            idle_ticks: 0,
        }
    }

    /// Returns the term and vote that are durable.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Returns the last index up to which the log is durable.
    pub fn durable(&self) -> Index {
        self.durable
    }

    /// Schedules a record that the log is damaged, or that everything it had lost is durable again.
    pub fn set_damaged(&mut self, damaged: bool) {
        self.damaged = Some(damaged);
    }

    /// Returns whether the record that the log is complete again is scheduled, and not durable yet.
    pub fn is_ending_damage(&self) -> bool {
        self.damaged == Some(false) || self.open.as_ref().is_some_and(|batch| batch.ends_damage)
    }

    /// Records that the log in memory replaced its entries from `from` on.
    pub fn overwritten(&mut self, from: Index) {
        let end = from - 1;
        self.durable = self.durable.min(end);
        self.written = self.written.min(end);
        if let Some(batch) = &mut self.open {
            batch.valid_to = batch.valid_to.min(end);
        }
    }

    /// Records that the state machine durably holds everything up to `base`, where the log in memory now
    /// begins. `kept` states that the log still has its entries after `base`.
    pub fn installed(&mut self, base: Base, kept: bool) {
        let index = base.at.index;
        if kept && self.written >= index {
            // The log on disk reaches the base, or will with the open batch, so there is no gap.
            self.durable = self.durable.max(index);
            return;
        }
        self.reset = Some(base);
        self.durable = index;
        self.written = index;
        if let Some(batch) = &mut self.open {
            batch.valid_to = index;
        }
    }

    /// Returns the next batch, or `None` if there is nothing to write or a batch is open.
    pub fn next_batch(&mut self, wanted: HardState, log: &RaftLog) -> Option<Persist> {
        if self.open.is_some() {
            return None;
        }
        self.idle_ticks = 0;
        let last = log.last().index;
        assert!(self.written <= last, "written entries must be in the log");
        let hard_state = (wanted != self.hard_state).then_some(wanted);
        let has_entries = self.written < last;
        let has_damaged = self.damaged.is_some();
        if hard_state.is_none() && self.reset.is_none() && !has_entries && !has_damaged {
            return None;
        }
        let entries = log.slice(self.written + 1, last, usize::MAX);
        self.tickets += 1;
        self.written = last;
        self.open = Some(OpenBatch {
            ticket: self.tickets,
            hard_state: wanted,
            valid_to: last,
            ends_damage: self.damaged == Some(false),
            ticks: 0,
        });
        Some(Persist {
            ticket: self.tickets,
            hard_state,
            reset: self.reset.take(),
            entries,
            damaged: self.damaged.take(),
        })
    }

    /// Returns the ticks for which the entries up to `last` have waited; `None` unless they are all that is to be written.
    pub fn waiting_ticks(&self, wanted: HardState, last: Index) -> Option<u32> {
        let has_records =
            wanted != self.hard_state || self.reset.is_some() || self.damaged.is_some();
        (self.written < last && !has_records).then_some(self.idle_ticks)
    }

    /// Returns the ticks for which the disk has completed no batch, although the entries up to `last` wait for it.
    pub fn lag_ticks(&self, last: Index) -> u32 {
        match &self.open {
            Some(batch) => batch.ticks,
            None if self.written < last => self.idle_ticks,
            None => 0,
        }
    }

    /// Counts a tick.
    pub fn tick(&mut self) {
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        if let Some(batch) = &mut self.open {
            batch.ticks = batch.ticks.saturating_add(1);
        }
    }

    /// Records that the open batch is durable, and returns the ticks that it took. Panics if `ticket` belongs
    /// to another batch.
    pub fn complete(&mut self, ticket: u64) -> u32 {
        let batch = self.open.take().expect("a batch is open");
        assert_eq!(batch.ticket, ticket, "batches complete in order");
        self.hard_state = batch.hard_state;
        self.durable = self.durable.max(batch.valid_to);
        assert!(self.durable <= self.written);
        batch.ticks
    }
}
