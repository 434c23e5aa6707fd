//! Moving from etcd, whose data becomes that of a new cluster, and from release 0.1.
//!
//! [`migrate`] converts a directory of release 0.1; `format1` documents it. The rest of this page is about etcd.
//!
//! [`import()`] reads a snapshot file of an etcd, a bbolt database ([`bbolt`]), and writes a data directory on which a node
//! starts. Every founder of the cluster does so, from the same file. Revisions continue where those of etcd ended, and all
//! revisions that etcd retained stay readable. So clients that remember a revision, such as the components of Kubernetes,
//! continue their watches as if nothing had happened.
//!
//! # No log, no running cluster
//!
//! Clients of a running cluster cannot choose revisions, so copying through its API would begin with revision 1 again.
//! A command that does choose them would have to pass through the log: all of the data, twice, on each node. Instead, the
//! import takes the place of the first entry of the log. Each founder derives the same state from the same file without
//! talking to the others, like `etcdutl snapshot restore`.
//!
//! The file's checksum is part of the hash by which replicas compare their states. So members that imported different
//! files are detected.
//!
//! # Contents
//!
//! | bucket | imported |
//! |---|---|
//! | `key` | all versions of all keys, in the order of their revisions (`records`) |
//! | `meta` | the compacted revision |
//! | `lease` | leases with the time that they had left; it begins when the new cluster has a leader. Those that an export has made of deadlines become deadlines again |
//! | `authUsers`, `authRoles`, `auth` | users with their passwords, roles, and whether clients must authenticate (`users`) |
//! | `members`, `cluster`, `alarm` | no: they belong to the old cluster |
//!
//! The database can also be that of a directory which etcd's restore has written (`restored`).
//!
//! The other way, from this server to etcd, is a database with the same buckets (`export`), or an ordinary client:
//! `sicli export`.
//!
//! # Invariants
//!
//! * No byte of the file is trusted. Damage is an error that names the page or the record.
//! * A node does not start on an unfinished import.

mod bbolt;
mod database;
mod error;
mod export;
mod format1;
mod import;
mod records;
mod restored;
mod snapshot_file;
#[cfg(test)]
mod tests;
mod users;

// The names by which the files of this crate import other layers.
use sisyphus_base::{codec, rng, types};
use sisyphus_cluster as cluster;
use sisyphus_config as config;
use sisyphus_env as env;
use sisyphus_lsm as lsm;
use sisyphus_machine as machine;
use sisyphus_node as node;
use sisyphus_proto::generated as proto;
use sisyphus_raft as raft;
#[cfg(test)]
use sisyphus_store as store;
use sisyphus_wal as wal;

pub use bbolt::BboltError;
pub use error::ImportError;
pub use format1::{MigrateError, Migrated, OldDirectory, migrate, migrate_with_progress};
pub use import::{ImportSource, ImportSummary, import};

pub use self::{
    bbolt::has_magic as is_etcd_database,
    export::{
        ExportError, ExportedPages, ScratchFile, ScratchSpace, SortedExport, SortingExport,
        export_to_file,
    },
    import::{import_backup, import_mirror, read_users, verify},
    restored::{RestoredDirectory, RestoredError},
};
