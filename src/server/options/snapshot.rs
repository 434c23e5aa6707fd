//! The section `[snapshot]`.

use serde::{Deserialize, Serialize};

use crate::{
    api::grpc::{Frontend, MaintenanceService},
    migration::ScratchSpace,
    ports::Ports,
};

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
    /// The stream that nodes send each other.
    #[default]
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

impl Ports<'_> {
    /// Returns the Maintenance service, which sends snapshots in the configured format.
    pub(crate) fn maintenance(&self, frontend: Frontend) -> MaintenanceService {
        let service = MaintenanceService::new(frontend);
        let (disk, reserve_bytes) = self.host.scratch_space();
        match self.settings.snapshot.format {
            SnapshotFormat::Sisyphus => service,
            SnapshotFormat::Etcd => {
                service.with_etcd_snapshots(ScratchSpace::new(disk, reserve_bytes))
            }
        }
    }
}
