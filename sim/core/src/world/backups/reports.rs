//! The reports of a server about its backups, on their way to the trace and the oracles.

use std::sync::{Arc, Weak};

use serde_json::json;
use sisyphus::{
    backup::{BackupError, BackupManifest},
    lifecycle::{BackupObserver, BackupTarget},
    types::NodeId,
};

use crate::{
    oracle::{Violation, backups::BackupEvent},
    plan::Finale,
    trace::EventSource,
    world::World,
};

/// The beginning of the error that a panic in the work on backups becomes.
const CONTAINED_PANIC: &str = "an internal error";

/// The observer of one node's backups.
struct BackupReports {
    world: Weak<World>,
    node: NodeId,
}

impl World {
    /// Returns the place of the scheduled backups of `node`.
    pub(in crate::world) fn backup_target(self: &Arc<Self>, node: NodeId) -> BackupTarget {
        let world = Arc::downgrade(self);
        BackupTarget {
            store: self.object_store(node),
            observer: Arc::new(BackupReports { world, node }),
        }
    }

    /// Shows the oracles that `author` declares the archive complete until a time, in milliseconds since 1970.
    pub(super) fn archived_until(&self, author: NodeId, time_ms: u64) {
        let time_us = time_ms.saturating_sub(self.epoch_ms()) * 1_000;
        self.backup_event(author, BackupEvent::ArchivedUntil(time_us));
    }

    /// Shows a step of `author` to the oracles.
    pub(super) fn backup_event(&self, author: NodeId, event: BackupEvent<'_>) {
        // They order backups by their entries, which that finale makes repeat. Nodes rightly keep the backups of the lost ones.
        if self.plan.finale == Some(Finale::Disagreement) && self.is_beyond() {
            return;
        }
        let now = self.now_us();
        let backups = self.backups.lock();
        let mut monitor = self.monitor.lock();
        if let Err(violation) = monitor.oracles.backup(now, author, &backups.place, event) {
            monitor.report(now, violation);
        }
    }
}

impl BackupReports {
    fn world(&self) -> Arc<World> {
        self.world.upgrade().expect("tasks end before their world")
    }

    fn note(&self, kind: &str, text: impl FnOnce() -> String) {
        let (source, detail) = (EventSource::Node(self.node), || json!({ "text": text() }));
        self.world().note(source, kind, &[], detail);
    }
}

impl BackupObserver for BackupReports {
    fn found_latest(&self, _: u64) {}

    fn archived_until(&self, time_ms: u64) {
        self.world().archived_until(self.node, time_ms);
    }

    fn failed(&self, error: &BackupError) {
        let (world, text) = (self.world(), error.to_string());
        self.note("backup-failed", || text.clone());
        let what = format!("the backup of {} fails: {text}", self.node);
        // When shard 0 has lost entries that a shard has applied, a revision has two meanings. The backup must then be refused.
        let do_shards_disagree = matches!(error, BackupError::Differs { .. })
            && matches!(world.plan.finale, Some(Finale::Disagreement))
            && world.is_beyond();
        if text.starts_with(CONTAINED_PANIC) {
            world.report(Violation::new("PAN", what));
        } else if let BackupError::Differs { .. } | BackupError::Snapshot(_) = error
            && world.is_sound(self.node)
            && !do_shards_disagree
        {
            world.report(Violation::new("BAK", what));
        } else if let BackupError::Damaged { .. } = error {
            world.saw("the verification of a backup failed");
        }
        let mut backups = world.backups.lock();
        *backups.failures.entry(self.node).or_default() += 1;
        backups.last_failure = text;
    }

    fn began(&self) {
        self.note("backup-began", || "begins a backup".to_owned());
        self.world().backup_event(self.node, BackupEvent::Began);
    }

    fn verified(&self, name: &str, manifest: &BackupManifest) {
        let at = manifest.contents.at;
        self.note("backup-verified", || format!("verifies {name}, at {at}"));
        (self.world()).backup_event(self.node, BackupEvent::Verified(name));
    }

    fn pruned(&self, name: &str) {
        let world = self.world();
        world.backup_event(self.node, BackupEvent::Pruned(name));
        world.backups.lock().completed_us = world.now_us();
    }
}
