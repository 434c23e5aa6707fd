//! Backups in a directory or an object store.
//!
//! ```text
//! PLACE/2026-12-23T074844.120Z/owner.json      the ids of the cluster; written first, deleted last
//!                              part-00000      a part of the snapshot's stream, compressed
//!                              part-00001
//!                              manifest.json   what the backup contains, and the checksum of each part; written last
//!                              log-…           segments of the log after the backup
//!                              archived-until  the position and the time up to which that log is complete
//! ```
//!
//! A backup is a snapshot as nodes send it to each other ([`machine::Snapshot`](crate::machine::Snapshot)): all keys with
//! all readable revisions, leases, users and settings, as of one log entry. So a backup and a replica that was sent a
//! snapshot cannot differ, and there is no second format to keep.
//!
//! # Saving
//!
//! A [`BackupWriter`] receives the stream from a node's gRPC service, or from the node itself (`lifecycle/scheduled_backups`). It
//! checks every version on the way ([`SnapshotAudit`](crate::machine::SnapshotAudit)). At the end it compares the checksum
//! of all keys with the one that the cluster computes for the same revision by reading its store.
//!
//! Without a majority nothing can be confirmed. The data directory of a [`survivor`] can then be saved, with a label in its
//! manifest and in its name. The name hides it from release 0.2, which would delete a manifest that it cannot read.
//!
//! # Several clusters at a place
//!
//! A cluster that starts on empty disks has the settings of its predecessor, and so its place. The [`catalog`] groups backups by
//! the ids of data directories. Pruning, the schedule and the archive see only their own group. A restore never guesses between
//! groups. Within a group the log position orders backups, because clocks can be wrong.
//!
//! # Unchanged data
//!
//! The stream is ordered by key, and cut where its content says ([`cut`]). So a change affects the part that contains it,
//! and the others are the same as in the backup before, whichever node sends them. The store copies them by itself: they
//! are not transferred again, and in a directory they take no space. Every backup is nevertheless complete: deleting
//! another one cannot damage it, and needs no coordination with a node that saves at the same time.
//!
//! Files of the storage engine would be an alternative. But replicas compact independently, so that only one node could
//! continue a series, and restoring would need the engine of the same release.
//!
//! # Restoring
//!
//! [`restore()`] writes the data directory of a founder. All founders of the new cluster do so with the same backup, and
//! derive the same state without talking to each other. [`StateRestore`](crate::machine::StateRestore) explains why
//! revisions and log positions continue far ahead of those in the backup.
//!
//! # The log after a backup
//!
//! The leader adds what the cluster applies to the latest backup, every few seconds (`lifecycle/log_archiver`). A restore
//! applies these entries to the snapshot, as a replica does, up to the wanted moment. Since replicas are deterministic, this
//! leads to the state that the cluster had; hashes in the segments prove it. When a later backup appears, the entries after it
//! are copied to it. Until then a restore reads them from the earlier backup. A node that stops archives what it has applied.
//!
//! A restore up to a time needs a proof that no write before it is missing ([`log_reader`]). The archiver provides it by a
//! [mark](log_mark), which it rewrites also without writes.
//!
//! # Media
//!
//! Everything above uses a place through the few requests of a [`medium`]: a directory, a bucket, or the failing object store
//! of the simulation.
//!
//! # Faults
//!
//! No fault of a backup stops a server. Settings are checked at their first use ([`bucket`]), an overloaded store is waited for
//! ([`https`]), and panics become errors ([`contain`]).
//!
//! # Invariants
//!
//! * A backup without a manifest is incomplete, and never read.
//! * A folder has one writer ([`claim`]).
//! * No byte of a backup is trusted. Damage is an error that names the file.
//! * A backup is deleted manifest first, and only after a later one of the same cluster was verified.
//! * Only files with our [`names`] are deleted, and only if a manifest or an owner file names this cluster.
//! * A restore reaches the wanted moment, or fails.
//! * Only the owner can read a backup in a [`directory`].
//! * The parts of a backup are in memory one at a time.
//!
//! # Left out
//!
//! * Panics in the tasks that the HTTP client starts for its connections. They see no settings, and abort as any other.
//! * Encryption: object stores encrypt, and so do file systems.
//!
//! # Simulation
//!
//! The simulator compiles this folder again, without the object stores. Their libraries are not optimised in tests, and a crate that
//! links them reuses their generic code, which makes seeds a fifth slower.

#[cfg(not(feature = "simulated"))]
mod bucket;
mod catalog;
mod claim;
mod contain;
mod cut;
#[cfg(not(feature = "simulated"))]
mod directory;
mod error;
#[cfg(not(feature = "simulated"))]
mod explain;
#[cfg(not(feature = "simulated"))]
mod https;
mod log_archive;
mod log_mark;
mod log_reader;
mod log_segment;
mod manifest;
mod medium;
mod names;
#[cfg(not(feature = "simulated"))]
mod place;
mod prune;
mod reader;
mod restore;
mod sent_snapshot;
mod store;
#[cfg(feature = "simulated")]
mod store_error_simulated;
mod survivor;
#[cfg(all(test, not(feature = "simulated")))]
mod tests;
#[cfg(all(test, not(feature = "simulated")))]
mod tests_of_log;
#[cfg(all(test, not(feature = "simulated")))]
mod tests_of_places;
mod writer;

pub use catalog::ManifestCache;
pub use contain::contained;
pub use error::BackupError;
pub use log_mark::{LeaderClocks, LogMark};
pub use log_reader::{ArchivedLog, RestorePoint};
pub use log_segment::LogSegment;
pub use manifest::BackupManifest;
pub use reader::{BackupReader, piece_bytes};
pub use restore::{RestoreOptions, RestoreResult, restore};
pub use sent_snapshot::SentSnapshot;
pub use store::{BackupStore, StoredBackup};
pub use writer::{BackupWriter, UnconfirmedBackup};

#[cfg(not(feature = "simulated"))]
use object_store::Error as StoreError;

#[cfg(not(feature = "simulated"))]
use self::explain::explain;
#[cfg(feature = "simulated")]
pub use self::store_error_simulated::StoreError;
#[cfg(feature = "simulated")]
use self::store_error_simulated::explain;
pub use self::{
    catalog::{BackupCatalog, CompleteBackup, DefaultBackup},
    contain::is_panic_contained,
    medium::{BackupFile, BackupMedium, MediumError},
    names::time_text,
    restore::{RestoreTarget, accept, restore_with},
    sent_snapshot::OWN_FORMAT,
    store::store_on,
    survivor::save_survivors,
};
