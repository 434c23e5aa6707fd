//! The manifest of a backup: what it contains.
//!
//! A JSON object. Its field `checksum` is the SHA-256 of the same text with an empty `checksum`.

use std::time::SystemTime;

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use crate::{cluster::Members, machine::SnapshotSummary, types::NodeId};

/// The format of the backup of a cluster.
const FORMAT: u32 = 1;

/// The format of the backup of a survivor, which adds the field `survivor`. Release 0.2 refuses it.
const SURVIVOR_FORMAT: u32 = 2;

/// The description of a complete backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupManifest {
    /// The format of the backup.
    pub(super) format: u32,
    /// The id of the cluster, in hexadecimal digits as `etcdctl member list` prints it.
    pub cluster: String,
    /// The time at which the backup began, in UTC.
    pub time: String,
    /// The contents.
    pub contents: SnapshotSummary,
    /// True if the cluster has computed the same checksum of all keys. It cannot without a shard, or if the revision was compacted meanwhile.
    pub confirmed: bool,
    /// The node from whose data directory the backup was read, without a cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    survivor: Option<u64>,
    /// The size of the snapshot in bytes.
    pub bytes: u64,
    /// The size of the parts in bytes, compressed.
    pub stored_bytes: u64,
    /// The size of the parts that were the same as in an earlier backup.
    pub unchanged_bytes: u64,
    /// The parts of the stream, in order.
    pub(super) parts: Vec<BackupPart>,
    /// The checksum of the manifest.
    checksum: String,
}

/// A part of the snapshot's stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BackupPart {
    /// The size in bytes.
    pub bytes: u64,
    /// The size of the file in bytes.
    pub stored_bytes: u64,
    /// The SHA-256 of the part before its compression.
    pub sha256: String,
}

impl BackupManifest {
    /// Creates a manifest of these parts.
    pub(super) fn new(
        cluster: u64,
        time: String,
        contents: SnapshotSummary,
        confirmed: bool,
        survivor: Option<NodeId>,
        parts: Vec<BackupPart>,
    ) -> BackupManifest {
        BackupManifest {
            format: survivor.map_or(FORMAT, |_| SURVIVOR_FORMAT),
            cluster: format!("{cluster:x}"),
            time,
            contents,
            confirmed,
            survivor: survivor.map(|node| node.0),
            bytes: parts.iter().map(|part| part.bytes).sum(),
            stored_bytes: parts.iter().map(|part| part.stored_bytes).sum(),
            unchanged_bytes: 0,
            parts,
            checksum: String::new(),
        }
    }

    /// Returns true if the backup is of the cluster with these members, and not of one from which it was restored.
    pub fn is_of(&self, members: &Members) -> bool {
        let known = &self.contents.data_dir_ids;
        members.data_dir_ids().any(|id| known.contains(&id))
    }

    /// Returns the node from whose data directory the backup was read, if no cluster has sent it. Such a backup may lack the
    /// last acknowledged writes, and contain some that were never acknowledged.
    pub fn survivor(&self) -> Option<NodeId> {
        self.survivor.map(NodeId)
    }

    /// The time at which the backup began, in milliseconds since 1970.
    pub fn time_ms(&self) -> u64 {
        let time = humantime::parse_rfc3339(&self.time).unwrap_or(SystemTime::UNIX_EPOCH);
        let since = time.duration_since(SystemTime::UNIX_EPOCH);
        since.unwrap_or_default().as_millis() as u64
    }

    /// Encodes the manifest with its checksum.
    pub(super) fn encode(&self) -> String {
        let checksum = self.expected_checksum();
        let complete = BackupManifest {
            checksum,
            ..self.clone()
        };
        complete.json()
    }

    /// Decodes a manifest. Errors: the violated rule.
    pub(super) fn decode(text: &[u8]) -> Result<BackupManifest, String> {
        #[derive(Deserialize)]
        struct Format {
            format: u32,
        }
        let invalid = |error: serde_json::Error| error.to_string();
        let Format { format } = serde_json::from_slice(text).map_err(invalid)?;
        if format != FORMAT && format != SURVIVOR_FORMAT {
            return Err(format!(
                "it has the format {format}, and this release reads {FORMAT} and {SURVIVOR_FORMAT}"
            ));
        }
        let manifest: BackupManifest = serde_json::from_slice(text).map_err(invalid)?;
        match manifest.checksum == manifest.expected_checksum() {
            true => Ok(manifest),
            false => Err("checksum mismatch".to_owned()),
        }
    }

    fn expected_checksum(&self) -> String {
        let unsigned = BackupManifest {
            checksum: String::new(),
            ..self.clone()
        };
        sha256(unsigned.json().as_bytes())
    }

    fn json(&self) -> String {
        serde_json::to_string_pretty(self).expect("it consists of texts and numbers")
    }
}

/// Returns the SHA-256 of some bytes in hexadecimal digits.
pub(super) fn sha256(bytes: &[u8]) -> String {
    let digest = digest(&SHA256, bytes);
    let digits = digest.as_ref().iter().map(|byte| format!("{byte:02x}"));
    digits.collect()
}
