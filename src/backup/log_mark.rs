//! The mark of an archived log: the proof that it is complete up to a time.
//!
//! ```text
//! file   JSON | line end | SHA-256 of the JSON in hexadecimal digits
//! ```
//!
//! Segments alone cannot tell a cluster without writes from an archive that has ended, or has lost its last file.

use serde::{Deserialize, Serialize};

use super::{BackupError, BackupStore, LogSegment, manifest::sha256, names::LOG_MARK};
use crate::{
    node::AppliedEntries,
    types::{LogPosition, Revision, Term},
};

/// The extent of an archived log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogMark {
    /// The last archived entry.
    pub at: LogPosition,
    /// No write that was acknowledged before this time is after `at`. In milliseconds since 1970; 0 if no such time is known.
    pub time_ms: u64,
    /// A revision that the store had reached at `at`; 0 if none is known, as in the marks of release 0.3.
    #[serde(default)]
    pub revision: Revision,
    /// The clocks of the last leader that has archived.
    pub clocks: Option<LeaderClocks>,
}

/// The wall time and the log time of a leader at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderClocks {
    /// The leader's term.
    pub term: Term,
    /// The wall time in milliseconds since 1970.
    pub time_ms: u64,
    /// The log time in milliseconds.
    pub log_time_ms: u64,
}

impl LogMark {
    /// Returns the segment that continues the log, for entries that a node has read at `now_ms` in `term`. It may leave out the
    /// last ones.
    ///
    /// Log time stands still while a cluster is down. By today's clocks, the writes before an outage would seem to have happened
    /// at its end. So the entries of an earlier leader get a segment with that leader's clocks.
    pub fn segment(&self, mut applied: AppliedEntries, term: Term, now_ms: u64) -> LogSegment {
        let first = applied.entries.first().map(|entry| entry.at.term);
        let is_earlier = |clocks: &LeaderClocks| clocks.term < term && first == Some(clocks.term);
        let mut time_ms = now_ms;
        if let Some(clocks) = self.clocks.filter(is_earlier) {
            applied.entries.retain(|entry| entry.at.term == clocks.term);
            let last = applied.after.index + applied.entries.len() as u64;
            applied.states.retain(|state| state.index <= last);
            let times = applied.entries.iter().map(|it| it.payload.log_time_ms());
            applied.log_time_ms = times.fold(clocks.log_time_ms, u64::max);
            let since_ms = applied.log_time_ms - clocks.log_time_ms;
            time_ms = clocks.time_ms.saturating_add(since_ms).min(now_ms);
        }
        LogSegment { applied, time_ms }
    }

    /// Takes over what another mark proves about the same log.
    pub(super) fn absorb(&mut self, other: LogMark) {
        if other.at <= self.at {
            self.time_ms = self.time_ms.max(other.time_ms);
            self.revision = self.revision.max(other.revision);
        }
        let term = |mark: &LogMark| mark.clocks.map(|clocks| clocks.term);
        if term(&other) > term(self) {
            self.clocks = other.clocks;
        }
    }

    fn encode(&self) -> String {
        let json = serde_json::to_string(self).expect("it consists of numbers");
        format!("{json}\n{}", sha256(json.as_bytes()))
    }

    fn decode(stored: &[u8]) -> Option<LogMark> {
        let (json, checksum) = str::from_utf8(stored).ok()?.split_once('\n')?;
        let mark = serde_json::from_str(json).ok();
        mark.filter(|_| sha256(json.as_bytes()) == checksum)
    }
}

impl BackupStore {
    /// Returns the mark of a backup's log; `None` if it has no log, or one of release 0.2. Errors: it is damaged.
    pub(super) async fn mark(&self, backup: &str) -> Result<Option<LogMark>, BackupError> {
        let stored = match self.get(backup, LOG_MARK).await {
            Err(error) if error.is_absent() => return Ok(None),
            stored => stored?,
        };
        let what = "checksum mismatch (delete it to use the log up to its last segment)";
        let mark = LogMark::decode(&stored).ok_or_else(|| self.damaged(backup, LOG_MARK, what));
        mark.map(Some)
    }

    /// Does the same, with `None` for a damaged one.
    pub(super) async fn valid_mark(&self, backup: &str) -> Result<Option<LogMark>, BackupError> {
        match self.mark(backup).await {
            Err(BackupError::Damaged { .. }) => Ok(None),
            mark => mark,
        }
    }

    /// Writes the mark of a backup's log, unless the stored one is further.
    #[doc(hidden)]
    pub async fn advance_mark(&self, backup: &str, mut mark: LogMark) -> Result<(), BackupError> {
        if let Some(stored) = self.valid_mark(backup).await? {
            mark.absorb(stored);
            if stored.at > mark.at || stored == mark {
                return Ok(());
            }
        }
        self.put(backup, LOG_MARK, mark.encode().into()).await
    }
}
