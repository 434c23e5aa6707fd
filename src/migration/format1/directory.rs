//! The migration of a directory: its kind, and the checks before anything is written.

use std::{path::Path, sync::Arc};

use super::{
    error::{MigrateError, Result},
    identity,
    node::{self, OldNode},
    store::{self, OldStore},
    target,
};
use crate::{config::Limits, env::Disk, types::Revision};

/// A receiver of the share of the work that is done, from 0 to 1.
pub(crate) type ReportProgress<'a> = &'a (dyn Fn(f64) + Sync);

/// The contents of a migrated directory.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Migrated {
    /// The data directory of a node.
    Node {
        /// The name of the node.
        name: String,
        /// The number of keys in its tables, at `revision`.
        keys: u64,
        /// The last revision in its tables.
        revision: Revision,
        /// The number of later entries in its log. The node applies those that the cluster commits.
        unapplied_entries: u64,
    },
    /// The directory of an embedded store.
    Store {
        /// The number of tables.
        tables: u64,
        /// The number of log records with writes that are in no table yet.
        log_records: u64,
    },
}

impl Migrated {
    /// Returns the text for the operator, with the next steps.
    #[doc(hidden)]
    pub fn describe(&self, from: &Path, to: &Path) -> String {
        let from = from.display();
        let to = to.display();
        match self {
            Migrated::Node {
                name,
                keys,
                revision,
                unapplied_entries,
            } => format!(
                "migrated {name}: {keys} keys with their history up to revision {revision}, and {unapplied_entries} later log entries\n\
                 Migrate every other member. Then start each with its old flags and --data-dir {to}.\n\
                 Once this node has started there, never start it on {from} or migrate that again.\n\
                 To keep all revisions as 0.1 did, give every member --history forever, also those that join later: the leader's setting decides."
            ),
            Migrated::Store {
                tables,
                log_records,
            } => format!(
                "migrated an embedded store: {tables} tables and {log_records} log records\n\
                 Open {to} instead of {from}."
            ),
        }
    }
}

/// A source of which everything but the tables was read.
pub enum OldDirectory {
    /// The data directory of a node.
    Node(Box<OldNode>),
    /// The directory of an embedded store.
    Store(OldStore),
}

impl OldDirectory {
    /// Recognises and reads a source.
    pub async fn read(source: &dyn Disk) -> Result<OldDirectory> {
        let names = source.list("").await.map_err(MigrateError::Read)?;
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        if has(identity::FILE) {
            Ok(OldDirectory::Node(Box::new(OldNode::read(source).await?)))
        } else if has(store::NAMES[0]) {
            Ok(OldDirectory::Store(OldStore::read(source).await?))
        } else {
            Err(MigrateError::Unrecognised)
        }
    }

    /// Writes the new directory.
    pub async fn convert(
        self,
        source: &dyn Disk,
        target: Arc<dyn Disk>,
        limits: &Limits,
        report: ReportProgress<'_>,
    ) -> Result<Migrated> {
        match self {
            OldDirectory::Node(node) => node.convert(source, target, limits, report).await,
            OldDirectory::Store(store) => store.convert(source, target, report).await,
        }
    }

    /// Checks that a target with these names is empty, or is an unfinished migration of this kind of source.
    pub fn check_target(&self, names: &[String]) -> Result<()> {
        let ours = match self {
            OldDirectory::Node(_) => node::NAMES,
            OldDirectory::Store(_) => store::NAMES,
        };
        target::check(names, ours)
    }
}
