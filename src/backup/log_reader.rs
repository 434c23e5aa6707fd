//! Reading the archived log of a backup, and proving that it reaches a moment.
//!
//! A log contains all writes before a time if it reaches one of these: an entry of a later time, the position of a
//! [mark](super::LogMark) of a later time, or that of a later backup.

use std::collections::VecDeque;

use super::{
    BackupCatalog, BackupError, BackupManifest, BackupStore, LogMark,
    contain::blocking,
    log_archive::end,
    log_segment::{LogSegment, SegmentName},
    names::time_text,
};
use crate::types::{LogPosition, Revision};

/// The number of earlier backups whose logs may reach beyond a backup. The leader changes to a new one within seconds.
const LENDERS_MAX: usize = 4;

/// Reads the archived log of a backup in order.
pub struct ArchivedLog<'a> {
    store: &'a BackupStore,
    backup: &'a str,
    /// The segments that are still to be read, each with the backup in whose folder it lies.
    segments: VecDeque<(String, SegmentName)>,
    /// The last entry that was read.
    last: LogPosition,
    /// The last entry that is known to have been archived.
    archived: LogPosition,
    /// The marks, which count if the segments reach them.
    proofs: Vec<LogMark>,
}

/// A moment to which a cluster is restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestorePoint {
    /// Immediately after this revision was written.
    Revision(Revision),
    /// A time in milliseconds since 1970. Later writes are left out.
    Time(u64),
    /// The end of the archived log.
    Latest,
}

impl BackupStore {
    /// Returns the time until which the log of a backup is complete, in milliseconds since 1970; `None` if it has none.
    pub async fn log_time_ms(&self, backup: &str) -> Result<Option<u64>, BackupError> {
        let Ok(manifest) = self.examine(backup).await? else {
            return Ok(None);
        };
        match self.log(backup, manifest.contents.at).await {
            Err(BackupError::Damaged { .. }) => Ok(None),
            log => Ok(log?.proven_ms()),
        }
    }

    /// Returns the last revision, and the last time in milliseconds since 1970, that a backup and its log are known to restore. The
    /// log may have later writes than its mark.
    #[doc(hidden)]
    pub async fn last_restorable(
        &self,
        backup: &str,
        manifest: &BackupManifest,
    ) -> Result<(Revision, u64), BackupError> {
        let own = (manifest.contents.revision, manifest.time_ms());
        let log = match self.log(backup, manifest.contents.at).await {
            Err(BackupError::Damaged { .. }) => return Ok(own),
            log => log?,
        };
        let later = |(revision, time_ms): (Revision, u64), mark: &LogMark| {
            (revision.max(mark.revision), time_ms.max(mark.time_ms))
        };
        Ok(log.reached_marks().fold(own, later))
    }

    /// Reads the log of a backup at `at`.
    pub async fn log<'a>(
        &'a self,
        backup: &'a str,
        at: LogPosition,
    ) -> Result<ArchivedLog<'a>, BackupError> {
        let mark = self.mark(backup).await?;
        let (segments, proofs) = self.segments_and_proofs(backup, mark).await?;
        Ok(ArchivedLog {
            store: self,
            backup,
            proofs,
            segments: segments.iter().map(|it| (backup.to_owned(), *it)).collect(),
            last: at,
            archived: mark.map_or(at, |mark| mark.at),
        })
    }

    /// Reads the log of a backup, with all that the other backups of its cluster know about it.
    pub(super) async fn whole_log<'a>(
        &'a self,
        backup: &'a str,
        manifest: &BackupManifest,
        catalog: &BackupCatalog,
    ) -> Result<ArchivedLog<'a>, BackupError> {
        let at = manifest.contents.at;
        let mut log = self.log(backup, at).await?;
        if manifest.survivor().is_some() {
            // Its last entries may never have been committed, and its time is not that of its data.
            return Ok(log);
        }
        let series = catalog.series(&manifest.contents.data_dir_ids);
        let later = series.iter().map(|other| &other.manifest);
        let later = later.filter(|other| other.contents.at >= at);
        log.proofs.extend(later.chain([manifest]).map(|it| LogMark {
            at: it.contents.at,
            time_ms: it.time_ms(),
            revision: it.contents.revision,
            clocks: None,
        }));
        let earlier = series.partition_point(|it| (it.at(), &it.name[..]) < (at, backup));
        for lender in &series[earlier.saturating_sub(LENDERS_MAX)..earlier] {
            log.extend_by(&lender.name).await?;
        }
        Ok(log)
    }
}

impl ArchivedLog<'_> {
    /// Returns the next entries, or `None` after the last ones. Errors: a segment is damaged or missing.
    pub async fn next(&mut self) -> Result<Option<LogSegment>, BackupError> {
        while let Some((backup, name)) = self.segments.pop_front() {
            if name.last <= self.last.index {
                continue;
            }
            let file = name.to_string();
            let damaged = |what: &str| self.store.damaged(&backup, &file, what);
            if name.after > self.last.index {
                return Err(damaged("the log before it is missing"));
            }
            let mut segment = self.read(&backup, name).await?;
            let skipped = segment.skip_to(self.last);
            skipped.map_err(|error| damaged(error.what))?;
            if segment.last() != name.end() {
                return Err(damaged("its last entry differs from that in its name"));
            }
            self.last = segment.last();
            return Ok(Some(segment));
        }
        self.check_whole().map(|()| None)
    }

    /// Returns the time until which marks prove the log complete, in milliseconds since 1970.
    #[doc(hidden)]
    pub fn proven_ms(&self) -> Option<u64> {
        let times = self.reached_marks().map(|it| it.time_ms);
        times.max().filter(|time_ms| *time_ms > 0)
    }

    fn reached_marks(&self) -> impl Iterator<Item = &LogMark> {
        let end = self.end();
        let is_reached = move |mark: &&LogMark| mark.at <= end && mark.at.index <= end.index;
        self.proofs.iter().filter(is_reached)
    }

    /// Returns the position up to which the log has no hole.
    pub(super) fn end(&self) -> LogPosition {
        end(self.segments.iter().map(|(_, name)| name), self.last)
    }

    /// Checks that the log reaches a moment, as far as that is known without applying it.
    pub(super) async fn check_reaches(&self, until: RestorePoint) -> Result<(), BackupError> {
        let until_ms = match until {
            RestorePoint::Revision(_) => return Ok(()),
            RestorePoint::Latest => return self.check_whole(),
            RestorePoint::Time(until_ms) => until_ms,
        };
        let mut last_ms = self.proven_ms();
        if last_ms < Some(until_ms) {
            // A further entry of the same millisecond may be missing.
            let before_ms = self.last_entry_ms().await?.map(|ms| ms.saturating_sub(1));
            last_ms = last_ms.max(before_ms);
        }
        if last_ms >= Some(until_ms) {
            return Ok(());
        }
        self.check_whole()?;
        Err(BackupError::NotCovered {
            backup: format!("{}/{}", self.store.place(), self.backup),
            until: time_text(until_ms),
            last: last_ms.map(time_text),
        })
    }

    /// Returns the error about the last segment that was read.
    pub(super) fn invalid(&self, what: impl ToString) -> BackupError {
        let file = format!("the log up to entry {}", self.last.index);
        self.store.damaged(self.backup, &file, what)
    }

    /// Errors: a segment is missing, in the middle or at the end.
    fn check_whole(&self) -> Result<(), BackupError> {
        let end = self.end().index;
        if let Some((backup, name)) = self.segments.iter().find(|(_, name)| name.after > end) {
            let what = "the log before it is missing";
            return Err(self.store.damaged(backup, &name.to_string(), what));
        }
        if self.archived.index > end {
            let (first, last) = (end + 1, self.archived.index);
            let what = format!(
                "the end of its log, entries {first} to {last}, is missing (--until can name an earlier time or revision)"
            );
            return Err(self.store.damaged(self.backup, "", what));
        }
        Ok(())
    }

    /// Appends the segments of an earlier backup that continue this log.
    async fn extend_by(&mut self, lender: &str) -> Result<(), BackupError> {
        let mark = self.store.valid_mark(lender).await?;
        let (segments, proofs) = self.store.segments_and_proofs(lender, mark).await?;
        let mut end = self.end();
        for segment in segments {
            if segment.continues(end) {
                end = segment.end();
                self.segments.push_back((lender.to_owned(), segment));
            }
        }
        self.segments.make_contiguous().sort_by_key(|(_, it)| *it);
        // An earlier term is another history: that before a forced new cluster.
        let reached = proofs.iter().map(|mark| mark.at);
        let reached = reached.filter(|at| at.term >= end.term);
        self.archived = reached.fold(self.archived, LogPosition::max);
        self.proofs.extend(proofs);
        Ok(())
    }

    /// Returns the time of the last entry before the first hole, in milliseconds since 1970.
    async fn last_entry_ms(&self) -> Result<Option<u64>, BackupError> {
        let end = self.end().index;
        for (backup, name) in self.segments.iter().rev() {
            if name.last > end {
                continue;
            }
            let segment = self.read(backup, *name).await?;
            let entries = segment.applied.entries.iter();
            if let Some(time_ms) = entries.filter_map(|entry| segment.time_of(entry)).max() {
                return Ok(Some(time_ms));
            }
        }
        Ok(None)
    }

    async fn read(&self, backup: &str, name: SegmentName) -> Result<LogSegment, BackupError> {
        let file = name.to_string();
        let stored = self.store.get(backup, &file).await?;
        let decoded = blocking(move || LogSegment::decode(&stored)).await?;
        decoded.map_err(|error| self.store.damaged(backup, &file, error))
    }
}
