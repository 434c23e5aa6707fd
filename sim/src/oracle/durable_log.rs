//! The durable log of one replica, as its events report it.

use std::collections::BTreeMap;

use sisyphus::{
    raft::{Body, Entry, HardState, Message},
    types::{Index, LogPosition, Term},
};

/// The durable state of a replica.
#[derive(Clone, Debug, Default)]
pub(super) struct DurableLog {
    /// Term and vote.
    pub hard_state: HardState,
    /// The entry before the first one in the log.
    pub base: LogPosition,
    terms: BTreeMap<Index, Term>,
    /// The last entry in the latest snapshot that the state machine holds durably. The log may still have to be
    /// reset to it, at the latest at a restart.
    installed: Index,
    /// The entries of earlier terms that it has received and lacks, each with the term of their leader. They may be durable.
    /// Usually there are none.
    offered: BTreeMap<(Index, Term), Term>,
}

impl DurableLog {
    /// The log at the start of a node.
    pub fn restored(hard_state: HardState, base: LogPosition, entries: &[Entry]) -> Self {
        let mut log = DurableLog {
            hard_state,
            base,
            ..DurableLog::default()
        };
        log.put(entries);
        log
    }

    /// Applies a durable batch.
    pub fn persisted(
        &mut self,
        hard_state: Option<HardState>,
        reset: Option<LogPosition>,
        entries: &[Entry],
    ) {
        self.hard_state = hard_state.unwrap_or(self.hard_state);
        if let Some(base) = reset {
            self.base = base;
            self.terms.clear();
        }
        let Some(first) = entries.first().map(|entry| entry.at.index) else {
            return;
        };
        // Usually the log only grows, and a split costs O(length).
        if self
            .terms
            .last_key_value()
            .is_some_and(|(last, _)| *last >= first)
        {
            self.terms.split_off(&first);
        }
        self.put(entries);
        let terms = &self.terms;
        self.offered
            .retain(|(index, term), _| terms.get(index) != Some(term));
    }

    /// Records the entries of a received append. After the last common entry they replace those of this log,
    /// which may have newer terms if no other node has them (§5.3; §5.4.2, figure 8).
    pub fn append_received(&mut self, message: &Message) {
        let Body::Append { entries, .. } = &message.body else {
            return;
        };
        self.offer(entries, message.term);
    }

    /// Records entries from the log of the leader of a term. Those that they replace need not be durable yet.
    fn offer(&mut self, entries: &[Entry], leader_term: Term) {
        for LogPosition { index, term } in entries.iter().map(|entry| entry.at) {
            if term < leader_term && self.term(index) != Some(term) {
                let known = self.offered.entry((index, term)).or_default();
                *known = leader_term.max(*known);
            }
        }
    }

    /// Records entries of a more recent log that the replica has fetched. They replace those of any term.
    pub fn fetched(&mut self, entries: &[Entry]) {
        self.offer(entries, Term::MAX);
    }

    fn put(&mut self, entries: &[Entry]) {
        (self.terms).extend(entries.iter().map(|entry| (entry.at.index, entry.at.term)));
    }

    /// Records that a snapshot up to `index` is durable.
    pub fn installed(&mut self, index: Index) {
        self.installed = self.installed.max(index);
    }

    /// Returns the last durable index, in the log or in the state machine.
    pub fn last(&self) -> Index {
        let last = self.terms.last_key_value();
        let last = last.map_or(self.base.index, |(index, _)| *index);
        last.max(self.installed)
    }

    /// Returns whether `index` precedes the log, or the state machine contains it durably.
    pub fn is_compacted(&self, index: Index) -> bool {
        index < self.base.index || index <= self.installed
    }

    /// Returns the term of the entry at `index`, or `None` if it is neither in the log nor the base.
    pub fn term(&self, index: Index) -> Option<Term> {
        match index == self.base.index {
            true => Some(self.base.term),
            false => self.terms.get(&index).copied(),
        }
    }

    /// Returns whether the entry `at` is durable, in the log or in a snapshot.
    pub fn holds(&self, at: LogPosition) -> bool {
        let covered = self.base.index.max(self.installed);
        self.term(at.index) == Some(at.term) || covered >= at.index
    }

    /// Returns the first entry of this log that `later` has lost, or `None`. An entry that a newer leader
    /// replaced or a snapshot covers is not lost.
    pub fn lost_in(&self, later: &DurableLog) -> Option<LogPosition> {
        if self.term(later.base.index) != Some(later.base.term)
            && later.base.index > self.base.index
        {
            // The log was reset to a snapshot beyond its end.
            return None;
        }
        for (index, term) in self.terms.range(later.base.index + 1..) {
            match later.term(*index) {
                Some(found) if found == *term => {}
                // From here on the log follows another leader.
                Some(found) if found > *term || self.offered.get(&(*index, found)) > Some(term) => {
                    return None;
                }
                _ => {
                    return Some(LogPosition {
                        index: *index,
                        term: *term,
                    });
                }
            }
        }
        None
    }
}
