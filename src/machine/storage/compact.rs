//! Compaction of the history: when it is due, and its effect on the state.

use crate::{Refusal, config::HistoryLimit, state::State, types::Revision};

/// A history that is limited to a number of revisions exceeds it by this part at most before it is
/// compacted.
const REVISIONS_PER_STEP: u64 = 16;

impl State {
    /// Discards the history before `revision`. The engine follows when the compaction is on disk (`collect_garbage`).
    pub fn compact(&mut self, revision: Revision) -> Result<(), Refusal> {
        let State {
            compacted,
            revision: latest,
            ..
        } = *self;
        if revision <= compacted || revision > latest {
            return Err(Refusal::BadRevision {
                asked: revision,
                compacted,
                latest,
            });
        }
        self.compacted = revision;
        self.revision_times.compact(revision);
        Ok(())
    }

    /// Returns the revision to compact now, under this policy and at this log time; `None` if there is
    /// nothing to discard yet.
    pub fn compaction_due(&self, history: &HistoryLimit, log_time_ms: u64) -> Option<Revision> {
        let keep_from = match *history {
            HistoryLimit::Forever => None,
            // In steps, so that a busy store is not compacted all the time.
            HistoryLimit::Revisions(count) => {
                let keep_from = self.revision.checked_sub(count)?;
                let step = count / REVISIONS_PER_STEP;
                Some(keep_from).filter(|from| *from > self.compacted + step)
            }
            HistoryLimit::Duration { ms } => {
                let since_ms = log_time_ms.checked_sub(ms)?;
                match self.log_time_ms <= since_ms {
                    // The last revisions of an idle store may have no sample.
                    true => Some(self.revision),
                    false => self.revision_times.revision_at(since_ms),
                }
            }
        };
        // With shards a compaction takes a revision, which alone must not cause the next one.
        let own = Revision::from(!self.role.has_keys());
        keep_from.filter(|revision| *revision > self.compacted + own)
    }
}
