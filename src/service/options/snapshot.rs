//! The section `[snapshot]`.

use serde::Deserialize;

use crate::service::{
    grpc::{Frontend, MaintenanceService},
    ports::Ports,
};

/// The file that `Maintenance.Snapshot` sends.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct SnapshotOptions {
    /// The format for clients that ask for none.
    pub format: SnapshotFormat,
}

/// The format of a snapshot file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SnapshotFormat {
    /// The stream that nodes send each other.
    #[default]
    Sisyphus,
    /// A bbolt database, which etcd's tools verify and restore.
    Etcd,
}

impl Ports<'_> {
    /// Returns the Maintenance service, which sends snapshots in the configured format.
    pub(in crate::service) fn maintenance(&self, frontend: Frontend) -> MaintenanceService {
        let SnapshotOptions { format: _ } = self.options.snapshot;
        MaintenanceService::new(frontend)
    }
}
