//! Snapshots: the state of a machine, sent to a replica or kept as a backup.
//!
//! A [`Snapshot`](crate::Snapshot) is this state in chunks (`chunk`, `stream`): the metadata and every version. Nothing is copied
//! or frozen for it. Versions are never overwritten, so the state at an entry is the metadata of that entry
//! and all versions up to its revision, and stays readable while later entries are applied. An [`Install`](crate::Install)
//! verifies everything on arrival, builds tables beside the machine's own, and replaces them in one atomic
//! step. If the transfer breaks off, any replica that applied the snapshot's entry can send the rest.
//!
//! A replica that is only behind receives the changes that it lacks, into its own data. `SnapshotReceiver` knows how far they
//! have arrived (`install`).
//!
//! `audit` verifies a backup, and `restore` begins a cluster with one. `import` and `history` exchange the history with a store of
//! another kind. `digest` hashes the same state, for the comparison of replicas, and `contradiction` compares
//! it with the one that a snapshot replaces.
//!
//! # Invariants
//!
//! * A resumed snapshot misses no version and has none twice.

pub(crate) mod audit;
pub(crate) mod chunk;
mod contradiction;
pub(crate) mod digest;
pub(crate) mod history;
pub(crate) mod import;
pub(crate) mod install;
pub(crate) mod restore;
pub(crate) mod resume_point;
pub(crate) mod send;
pub(crate) mod stream;
