//! Adding to the archived log of a backup, by which every later moment can be restored.
//!
//! Its segments lie beside the parts of the backup. Two nodes may archive the same entries, so segments can overlap.
//! Segments without a mark are taken for those of release 0.2, so a mark is written before the first one and deleted after
//! the last.

use std::mem;

use super::{
    BackupError, BackupStore, LogMark,
    contain::blocking,
    log_segment::{LogSegment, SegmentName},
    names::LOG_MARK,
};
use crate::types::LogPosition;

impl BackupStore {
    /// Adds entries to the log of a backup. Returns the position of the last one.
    pub async fn archive(
        &self,
        backup: &str,
        segment: LogSegment,
    ) -> Result<LogPosition, BackupError> {
        let name = segment.name();
        let encoded = blocking(move || segment.encode()).await?;
        self.put(backup, &name.to_string(), encoded.into()).await?;
        Ok(name.end())
    }

    /// Returns the position after which the log of a backup at `at` continues. The entries that the log of the backup `before`
    /// has beyond it are copied first.
    pub async fn continue_log(
        &self,
        backup: &str,
        at: LogPosition,
        before: Option<&str>,
    ) -> Result<LogPosition, BackupError> {
        Ok(self.resume_log(backup, at, before).await?.at)
    }

    /// Does the same, and returns the mark that the log deserves.
    #[doc(hidden)]
    pub async fn resume_log(
        &self,
        backup: &str,
        at: LogPosition,
        before: Option<&str>,
    ) -> Result<LogMark, BackupError> {
        // A new mark rests on stored ones only. Segments may lack theirs because the backup is being deleted.
        let mut proofs = Vec::from_iter(self.valid_mark(backup).await?);
        let mut is_marked = !proofs.is_empty();
        let mut mark = LogMark {
            at: end(&self.segments(backup).await?, at),
            ..LogMark::default()
        };
        if let Some(before) = before {
            let further = self.valid_mark(before).await?;
            for segment in self.segments(before).await? {
                let name = &segment.to_string()[..];
                if !segment.continues(mark.at) {
                    continue;
                }
                if !mem::replace(&mut is_marked, true) {
                    self.advance_mark(backup, mark).await?;
                }
                if !self.copy((before, name), (backup, name)).await {
                    // The original may be pruned next, so a segment is only left out if it is gone.
                    match self.get(before, name).await {
                        Err(error) if error.is_absent() => continue,
                        stored => self.put(backup, name, stored?).await?,
                    }
                }
                mark.at = segment.end();
            }
            proofs.extend(further);
        }
        proofs.into_iter().for_each(|proof| mark.absorb(proof));
        Ok(mark)
    }

    /// Copies the entries that the log of the backup `before` has beyond that of a backup at `at`, with their mark.
    pub(super) async fn take_over_log(
        &self,
        backup: &str,
        at: LogPosition,
        before: &str,
    ) -> Result<(), BackupError> {
        let mark = self.resume_log(backup, at, Some(before)).await?;
        match mark.at == at {
            true => Ok(()),
            false => self.advance_mark(backup, mark).await,
        }
    }

    /// Deletes the log of a backup if the backup is gone. Whoever has added to a log calls this afterwards: a node that deleted
    /// the backup meanwhile may have missed the new files.
    #[doc(hidden)]
    pub async fn remove_orphaned_log(&self, backup: &str) -> Result<(), BackupError> {
        match self.manifest(backup).await {
            Err(BackupError::Incomplete(_)) => {}
            manifest => return manifest.map(drop),
        }
        for segment in self.segments(backup).await? {
            self.delete(backup, &segment.to_string()).await?;
        }
        self.delete(backup, LOG_MARK).await?;
        self.remove_empty_folder(backup).await
    }

    /// Returns the segments of a backup's log, and the marks that it has reached. The `stored` mark must have been read
    /// before, because it is written after the segments that it covers.
    pub(super) async fn segments_and_proofs(
        &self,
        backup: &str,
        stored: Option<LogMark>,
    ) -> Result<(Vec<SegmentName>, Vec<LogMark>), BackupError> {
        let files = self.files(backup).await?;
        let segments = segments_among(&files);
        // Release 0.2 writes no mark. Its log counts as complete until each of its segments.
        let implied = |segment: &SegmentName| LogMark {
            at: segment.end(),
            time_ms: segment.time_ms,
            ..LogMark::default()
        };
        let proofs = match stored.is_some() || files.iter().any(|file| file == LOG_MARK) {
            true => Vec::from_iter(stored),
            false => segments.iter().map(implied).collect(),
        };
        Ok((segments, proofs))
    }

    /// Returns the segments of a backup's log, in order.
    pub(super) async fn segments(&self, backup: &str) -> Result<Vec<SegmentName>, BackupError> {
        Ok(segments_among(&self.files(backup).await?))
    }
}

fn segments_among(files: &[String]) -> Vec<SegmentName> {
    let names = files.iter().filter_map(|name| SegmentName::parse(name));
    let mut segments: Vec<SegmentName> = names.collect();
    segments.sort_unstable();
    segments
}

/// Returns the position up to which segments continue a log without a hole.
pub(super) fn end<'a>(
    segments: impl IntoIterator<Item = &'a SegmentName>,
    at: LogPosition,
) -> LogPosition {
    let segments = segments.into_iter();
    segments.fold(at, |end, segment| match segment.continues(end) {
        true => segment.end(),
        false => end,
    })
}
