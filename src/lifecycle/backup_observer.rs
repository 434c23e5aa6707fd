//! The reports of scheduled backups and of the log's archive: metrics in production, oracles in the simulation.

use crate::backup::{BackupError, BackupManifest};

/// A receiver of the reports of one node. It must not block.
pub trait BackupObserver: Send + Sync {
    /// Records the time of the cluster's latest complete backup, in milliseconds since 1970.
    fn found_latest(&self, time_ms: u64);

    /// Records that the archive has all changes before a time, in milliseconds since 1970.
    fn archived_until(&self, time_ms: u64);

    /// Records that a backup, or the look at the earlier ones, has failed.
    fn failed(&self, error: &BackupError);

    /// Records that an attempt to archive the log has failed.
    fn archive_failed(&self, error: &BackupError) {
        self.failed(error);
    }

    /// Records that the latest backup is younger than the interval, so that earlier failures are over.
    fn up_to_date(&self) {}

    /// Records that this node begins a backup.
    fn began(&self) {}

    /// Records that the backup was saved and verified. Older ones are deleted next.
    fn verified(&self, _name: &str, _manifest: &BackupManifest) {}

    /// Records that the older ones were deleted.
    fn pruned(&self, _name: &str) {}
}
