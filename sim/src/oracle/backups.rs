//! BAK, backups:
//! * A backup that is reported as good is whole, and has every write that was acknowledged before it began.
//! * A node that reports or marks the archive as complete until a time has archived every write that was acknowledged before.
//! * A node that stops gracefully archives all that it has applied, if its log reaches back to the archive that it finds, and
//!   the store works.
//!
//! [`restores`](super::restores) checks the contents.

use std::collections::BTreeMap;

use sisyphus::types::{Index, NodeId};
use sisyphus_sim_core::{
    oracle::{
        OracleResult, Violation,
        backups::BackupEvent,
        place::{MANIFEST, PlaceContents, segment_range},
    },
    plan::Plan,
};

use super::entry_times::EntryTimes;

/// The oracle with the progress of each node's backup.
#[derive(Debug, Default)]
pub(super) struct BackupPromises {
    /// True if the log is archived.
    archives: bool,
    /// The last acknowledged entry when each node began its latest backup.
    floors: BTreeMap<NodeId, Index>,
    /// The last entry that a backup or a segment has ever had.
    stored: Index,
    /// The time at which a manifest was last written or deleted, in microseconds.
    changed_us: u64,
    /// The segments that were written, the oldest first.
    extensions: Vec<LogExtension>,
}

/// The write of a segment.
#[derive(Debug)]
struct LogExtension {
    at_us: u64,
    author: NodeId,
    backup: String,
    /// The end of the backup's log before it.
    from: Index,
}

impl BackupPromises {
    /// The oracle of a run of `plan`.
    pub fn new(plan: &Plan) -> Self {
        BackupPromises {
            archives: plan.backups.is_some_and(|backups| backups.archive_log),
            ..BackupPromises::default()
        }
    }

    /// Checks a step of `author`.
    pub fn check(
        &mut self,
        (now_us, times): (u64, &EntryTimes),
        author: NodeId,
        place: &PlaceContents,
        event: BackupEvent<'_>,
    ) -> OracleResult {
        let wrong = |what: String| Err(Violation::new("BAK", format!("{author} {what}")));
        match event {
            BackupEvent::Began => drop(self.floors.insert(author, times.acknowledged())),
            BackupEvent::Writes((backup, name), file) => {
                if segment_range(name).is_some() {
                    self.extensions.push(LogExtension {
                        at_us: now_us,
                        author,
                        backup: backup.to_owned(),
                        from: place.reach(backup),
                    });
                }
                let at = file.manifest.as_ref().map(|it| it.contents.at.index);
                let last = at.or(segment_range(name).map(|(_, last)| last));
                self.stored = self.stored.max(last.unwrap_or(0));
                self.changed_us = at.map_or(self.changed_us, |_| now_us);
            }
            BackupEvent::Deletes((_, MANIFEST)) => self.changed_us = now_us,
            BackupEvent::Verified(name) => {
                // Another node may have pruned it meanwhile.
                let Some(manifest) = place.manifest(name) else {
                    return Ok(());
                };
                let (at, floor) = (manifest.contents.at, self.floors.get(&author));
                if !place.is_intact(name) {
                    return wrong(format!("reports {name} as good, which is damaged"));
                }
                if let Some(floor) = floor.filter(|floor| **floor > at.index) {
                    return wrong(format!(
                        "reports {name} as good, which ends at {at}, but entry {floor} was acknowledged before it began"
                    ));
                }
            }
            BackupEvent::ArchivedUntil(time_us) => {
                let needed = times.acknowledged_before(time_us);
                if needed > self.stored {
                    return wrong(format!(
                        "reports the archive as complete until {time_us} µs, but it ends at {}, and entry {needed} was acknowledged before",
                        self.stored
                    ));
                }
            }
            BackupEvent::Stopped {
                drained_us,
                applied,
                first,
                ids,
            } if self.archives && self.changed_us < drained_us => {
                let latest = place
                    .backups()
                    .max_by_key(|(name, it)| (it.contents.at, *name));
                let known = latest.filter(|(_, it)| !it.contents.data_dir_ids.is_disjoint(ids));
                if let Some((name, reach)) = known.map(|(name, _)| (name, place.reach(name)))
                    && reach < applied
                    && self.found_by(author, name, drained_us).unwrap_or(reach) + 1 >= first
                {
                    return wrong(format!(
                        "stops gracefully after entry {applied}, but the log of {name} ends at {reach}"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the end of a backup's log before another node extended it, if one has since `since_us`. `node` may have
    /// seen only that.
    fn found_by(&self, node: NodeId, backup: &str, since_us: u64) -> Option<Index> {
        let mut recent = self.extensions.iter().filter(|it| it.at_us >= since_us);
        let first = recent.find(|it| it.author != node && it.backup == backup)?;
        Some(first.from)
    }
}
