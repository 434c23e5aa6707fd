//! Compaction of the history: when it is due, and its effects.

use crate::{
    Machine, Outcome, Refusal,
    config::HistoryLimit,
    state::{State, metadata},
    types::Revision,
};

/// A history that is limited to a number of revisions exceeds it by this part at most before it is
/// compacted.
const REVISIONS_PER_STEP: u64 = 16;

impl Machine {
    /// Discards the history before `revision`. Readers are refused at once; the engine follows when the
    /// compaction is on disk (`collect_garbage`).
    pub(crate) fn compact(&mut self, revision: Revision) -> Outcome {
        let State {
            compacted,
            revision: latest,
            ..
        } = self.state;
        if revision <= compacted || revision > latest {
            return Err(Refusal::BadRevision {
                asked: revision,
                compacted,
                latest,
            });
        }
        self.state.compacted = revision;
        self.state.revision_times.compact(revision);
        self.view.send_modify(|view| view.compacted = revision);
        Ok(self.nothing_done())
    }

    /// Returns the revision to compact now, under this policy and at this log time; `None` if there is
    /// nothing to discard yet.
    pub fn compaction_due(&self, history: &HistoryLimit, log_time_ms: u64) -> Option<Revision> {
        let keep_from = match *history {
            HistoryLimit::Forever => None,
            // In steps, so that a busy store is not compacted all the time.
            HistoryLimit::Revisions(count) => {
                let keep_from = self.state.revision.checked_sub(count)?;
                let step = count / REVISIONS_PER_STEP;
                Some(keep_from).filter(|from| *from > self.state.compacted + step)
            }
            HistoryLimit::Duration { ms } => {
                let since_ms = log_time_ms.checked_sub(ms)?;
                self.state.revision_times.revision_at(since_ms)
            }
        };
        keep_from.filter(|revision| *revision > self.state.compacted)
    }

    /// Lets the engine remove the versions that only compacted revisions show. It must not do so before
    /// the compaction is on disk: after a crash the log is applied again from there, and transactions that
    /// read at a revision that is compacted later must find what they found the first time.
    pub fn collect_garbage(&mut self) {
        if self.collected == self.frozen_compacted || self.state.role.is_being_copied() {
            return;
        }
        let durable = metadata::compacted(&self.durable.borrow());
        let durable = durable.expect("every note is written by a machine");
        if durable > self.collected {
            self.collected = durable;
            self.db.compact_history(durable);
        }
    }
}
