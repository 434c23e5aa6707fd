//! Adding to the archived log of a backup, by which every later moment can be restored.
//!
//! Its segments lie beside the parts of the backup. Two nodes may archive the same entries, so segments can overlap.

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
    pub(crate) async fn resume_log(
        &self,
        backup: &str,
        at: LogPosition,
        before: Option<&str>,
    ) -> Result<LogMark, BackupError> {
        let (segments, mut proofs) = self.segments_and_proofs(backup).await?;
        let mut mark = LogMark {
            at: end(&segments, at),
            ..LogMark::default()
        };
        if let Some(before) = before {
            let (segments, further) = self.segments_and_proofs(before).await?;
            for segment in segments {
                let name = &segment.to_string()[..];
                if !segment.continues(mark.at) {
                    continue;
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
    pub(crate) async fn remove_orphaned_log(&self, backup: &str) -> Result<(), BackupError> {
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

    /// Returns the segments of a backup's log, and the marks that it has reached.
    pub(super) async fn segments_and_proofs(
        &self,
        backup: &str,
    ) -> Result<(Vec<SegmentName>, Vec<LogMark>), BackupError> {
        // The mark first: it is written after its segments.
        let mark = self.valid_mark(backup).await?;
        let segments = self.segments(backup).await?;
        let proofs = proofs(mark, &segments);
        Ok((segments, proofs))
    }

    /// Returns the segments of a backup's log, in order.
    pub(super) async fn segments(&self, backup: &str) -> Result<Vec<SegmentName>, BackupError> {
        let files = self.files(backup).await?;
        let names = files.iter().filter_map(|name| SegmentName::parse(name));
        let mut segments: Vec<SegmentName> = names.collect();
        segments.sort_unstable();
        Ok(segments)
    }
}

/// Returns the marks that a log has reached. One without a stored mark counts as complete until each of its segments.
pub(super) fn proofs(stored: Option<LogMark>, segments: &[SegmentName]) -> Vec<LogMark> {
    let implied = |segment: &SegmentName| LogMark {
        at: segment.end(),
        time_ms: segment.time_ms,
        clocks: None,
    };
    match stored {
        Some(mark) => vec![mark],
        None => segments.iter().map(implied).collect(),
    }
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
