//! The section `[snapshot]`.

use serde::{Deserialize, Serialize};

/// The file that `Maintenance.Snapshot` sends.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SnapshotOptions {
    /// The format for clients that ask for none.
    pub format: SnapshotFormat,
}

/// The format of a snapshot file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SnapshotFormat {
    /// That of etcd if the cluster was imported from one, and otherwise our own.
    #[default]
    Auto,
    /// The stream that nodes send each other.
    Sisyphus,
    /// A bbolt database, which etcd's tools verify and restore.
    Etcd,
}

impl SnapshotOptions {
    /// Returns true if the node serves the backup jobs of an etcd.
    pub fn is_for_etcd(&self) -> bool {
        self.format == SnapshotFormat::Etcd
    }
}
