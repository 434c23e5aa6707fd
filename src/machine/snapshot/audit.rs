//! Checking a snapshot without installing it: backups are verified in this way.
//!
//! All rules for a snapshot from another replica apply. In addition, the checksum of the users' keys is computed, which
//! every replica gives for the same revision ([`Reader::hash`](crate::Reader::hash)).

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    AuthStore, Install, MachineError,
    types::{LogPosition, Revision},
};

/// A snapshot that is being checked.
pub struct SnapshotAudit(Install);

/// The contents of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotSummary {
    /// The last revision.
    pub revision: Revision,
    /// The oldest revision that can be read.
    pub compacted: Revision,
    /// The number of keys at the last revision.
    pub keys: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of users.
    pub users: u64,
    /// The checksum of all keys at the last revision, with their values and revisions.
    pub key_hash: u32,
    /// The last log entry whose effect is in it.
    pub at: LogPosition,
    /// The hash of all log entries up to there and of their outcomes.
    pub state_hash: u64,
    /// The random ids of the members' data directories. They distinguish a cluster from one that was restored from it.
    pub data_dir_ids: BTreeSet<u64>,
}

impl Default for SnapshotAudit {
    fn default() -> Self {
        SnapshotAudit(Install::audit())
    }
}

impl SnapshotAudit {
    /// Checks the next piece of the stream. After an error nothing that follows makes sense.
    pub async fn add_piece(&mut self, piece: &[u8]) -> Result<(), MachineError> {
        self.0.add_piece(piece).await
    }

    /// Returns [`SnapshotSummary::data_dir_ids`] ahead of the keys; `None` until the beginning of the stream has arrived.
    #[doc(hidden)]
    pub fn data_dir_ids(&self) -> Option<BTreeSet<u64>> {
        Some(self.0.announced()?.members.data_dir_ids().collect())
    }

    /// Returns true if the snapshot is that of a cluster with several shards; `None` until the beginning of the stream has arrived.
    #[doc(hidden)]
    pub fn has_shards(&self) -> Option<bool> {
        Some(!self.0.announced()?.role.has_keys())
    }

    /// Returns the users and roles; `None` until the beginning of the stream has arrived.
    #[doc(hidden)]
    pub fn users(&self) -> Option<AuthStore> {
        Some(self.0.announced()?.settings.auth.clone())
    }

    /// Returns the contents. Errors: the snapshot is incomplete.
    pub fn finish(self) -> Result<SnapshotSummary, MachineError> {
        let (state, hash) = self.0.finish_audit()?;
        Ok(SnapshotSummary {
            revision: state.revision,
            compacted: state.compacted,
            keys: hash.keys,
            leases: state.leases.all().count() as u64,
            users: state.settings.auth.users().count() as u64,
            key_hash: hash.checksum,
            at: state.applied,
            state_hash: state.hash,
            data_dir_ids: state.members.data_dir_ids().collect(),
        })
    }
}
