//! The section `[snapshot]`.

use serde::Deserialize;

use crate::service::{
    grpc::{Frontend, MaintenanceService},
    ports::Ports,
};

/// The file that `Maintenance.Snapshot` sends.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct SnapshotOptions {}

impl Ports<'_> {
    /// Returns the Maintenance service, which sends snapshots in the configured format.
    pub(in crate::service) fn maintenance(&self, frontend: Frontend) -> MaintenanceService {
        let SnapshotOptions {} = self.options.snapshot;
        MaintenanceService::new(frontend)
    }
}
