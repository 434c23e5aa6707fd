//! The reports of a server about its backups, on their way to the trace and the oracles.

use std::sync::{Arc, Weak};

use serde_json::json;
use sisyphus::{
    backup::{BackupError, BackupManifest},
    lifecycle::{BackupObserver, BackupTarget},
    types::NodeId,
};

use super::Backups;
use crate::{
    oracle::{Violation, backups::BackupEvent},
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

impl Backups {
    /// Returns the place of the scheduled backups of `node`.
    pub(in crate::world) fn target(&self, node: NodeId) -> BackupTarget {
        let world = self.world.0.clone();
        BackupTarget {
            store: self.object_store(node),
            observer: Arc::new(BackupReports { world, node }),
        }
    }

    /// Shows the oracles that `author` declares the archive complete until a time, in milliseconds since 1970.
    pub(super) fn archived_until(&self, author: NodeId, time_ms: u64) {
        let time_us = time_ms.saturating_sub(self.epoch_ms()) * 1_000;
        self.show_oracles(author, BackupEvent::ArchivedUntil(time_us));
    }

    /// Shows a step of `author` to the oracles.
    pub(super) fn show_oracles(&self, author: NodeId, event: BackupEvent<'_>) {
        let world = self.world.get();
        let now = world.now_us();
        let backups = self.state.lock();
        let mut monitor = world.monitor.lock();
        monitor.check(now, |oracles| {
            oracles.backup(now, author, &backups.place, event)
        });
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
        self.world().backups.archived_until(self.node, time_ms);
    }

    fn failed(&self, error: &BackupError) {
        let (world, text) = (self.world(), error.to_string());
        self.note("backup-failed", || text.clone());
        let what = format!("the backup of {} fails: {text}", self.node);

        if text.starts_with(CONTAINED_PANIC) {
            world.report(Violation::new("PAN", what));
        } else if let BackupError::Differs { .. } | BackupError::Snapshot(_) = error
            && world.is_sound(self.node)
        {
            world.report(Violation::new("BAK", what));
        } else if let BackupError::Damaged { .. } = error {
            world.saw("the verification of a backup failed");
        }
        let mut backups = world.backups.state.lock();
        *backups.failures.entry(self.node).or_default() += 1;
        backups.last_failure = text;
    }

    fn began(&self) {
        self.note("backup-began", || "begins a backup".to_owned());
        self.world()
            .backups
            .show_oracles(self.node, BackupEvent::Began);
    }

    fn verified(&self, name: &str, manifest: &BackupManifest) {
        let at = manifest.contents.at;
        self.note("backup-verified", || format!("verifies {name}, at {at}"));
        self.world()
            .backups
            .show_oracles(self.node, BackupEvent::Verified(name));
    }

    fn pruned(&self, name: &str) {
        let world = self.world();
        world
            .backups
            .show_oracles(self.node, BackupEvent::Pruned(name));
        world.backups.state.lock().completed_us = world.now_us();
    }
}
