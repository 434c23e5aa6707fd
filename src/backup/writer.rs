//! Saving a backup.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    BackupError, BackupManifest, BackupStore,
    contain::blocking,
    cut::{Cutter, PartSizes},
    manifest::{BackupPart, sha256},
    names::{MANIFEST, SURVIVOR, name_at, part_name, time_text},
};
use crate::{
    env::{Clock, task::yield_now},
    machine::{SnapshotAudit, SnapshotSummary},
    types::{NodeId, Revision},
};

/// The level of compression. Higher ones take several times as long for a few percent.
const ZSTD_LEVEL: i32 = 1;

/// A backup that is being written.
pub struct BackupWriter<'a> {
    store: &'a BackupStore,
    name: String,
    /// The time of the backup in milliseconds since 1970.
    time_ms: u64,
    /// The node whose data directory is read, if no cluster sends the snapshot.
    survivor: Option<NodeId>,
    folder: FolderState,
    /// The parts of the latest backup, by their checksums: its name, and the number and size of the part.
    known: BTreeMap<String, (String, usize, u64)>,
    audit: SnapshotAudit,
    cutter: Cutter,
    parts: Vec<BackupPart>,
    unchanged_bytes: u64,
}

/// The right of a writer to its folder.
enum FolderState {
    /// The folder may be that of another writer.
    Unclaimed,
    /// It has the claim with this name, and no owner file yet.
    Claimed(String),
    /// It has the owner file. The backup of a survivor gets none, so that it is never deleted.
    Owned,
}

/// A backup whose parts are written. It is not complete before [`Self::commit`].
pub struct UnconfirmedBackup<'a> {
    store: &'a BackupStore,
    name: String,
    time: String,
    survivor: Option<NodeId>,
    contents: SnapshotSummary,
    parts: Vec<BackupPart>,
    unchanged_bytes: u64,
}

impl<'a> BackupWriter<'a> {
    /// Begins a backup. If it is not `full`, parts that the latest backup contains are not transferred again.
    pub async fn begin(
        store: &'a BackupStore,
        clock: &Clock,
        full: bool,
    ) -> Result<BackupWriter<'a>, BackupError> {
        BackupWriter::begin_sized(store, clock, full, PartSizes::current()).await
    }

    pub(super) async fn begin_sized(
        store: &'a BackupStore,
        clock: &Clock,
        full: bool,
        sizes: PartSizes,
    ) -> Result<BackupWriter<'a>, BackupError> {
        // Before any request, which may take minutes: the time must be that of the snapshot.
        let time_ms = clock.wall_ms();
        let latest = match full {
            true => None,
            false => store.latest().await?,
        };
        let known = latest.into_iter().flat_map(|(name, manifest)| {
            let parts = manifest.parts.into_iter().enumerate();
            parts.map(move |(at, part)| (part.sha256, (name.clone(), at, part.stored_bytes)))
        });
        Ok(BackupWriter {
            store,
            name: name_at(time_ms),
            time_ms,
            survivor: None,
            folder: FolderState::Unclaimed,
            known: known.collect(),
            audit: SnapshotAudit::default(),
            cutter: Cutter::new(sizes),
            parts: Vec::new(),
            unchanged_bytes: 0,
        })
    }

    /// Labels the backup as that of a survivor.
    pub(super) fn of_survivor(mut self, node: NodeId) -> Self {
        self.name.push_str(SURVIVOR);
        (self.survivor, self.folder) = (Some(node), FolderState::Owned);
        self
    }

    /// Deletes what was written.
    #[doc(hidden)]
    pub async fn abandon(self) -> Result<(), BackupError> {
        match self.folder {
            FolderState::Unclaimed => Ok(()),
            _ => self.store.remove(&self.name).await,
        }
    }

    /// Checks and writes the next piece of a snapshot's stream.
    pub async fn add_piece(&mut self, mut piece: Bytes) -> Result<(), BackupError> {
        self.audit.add_piece(&piece).await?;
        self.take_folder().await?;
        while let Some(part) = self.cutter.next(&mut piece) {
            self.write(part).await?;
        }
        // Checking a piece takes a millisecond, in which nothing else runs on this thread.
        yield_now().await;
        Ok(())
    }

    /// Claims a folder, and writes its owner file as soon as the ids of the cluster have arrived.
    async fn take_folder(&mut self) -> Result<(), BackupError> {
        if let FolderState::Unclaimed = self.folder {
            let (time_ms, claim) = self.store.claim(self.time_ms).await?;
            (self.time_ms, self.name) = (time_ms, name_at(time_ms));
            self.folder = FolderState::Claimed(claim);
        }
        if let FolderState::Claimed(claim) = &self.folder
            && let Some(ids) = self.audit.data_dir_ids()
        {
            self.store.put_owner(&self.name, ids).await?;
            self.store.release(&self.name, claim).await;
            self.folder = FolderState::Owned;
        }
        Ok(())
    }

    /// Writes the rest. Errors: the snapshot is incomplete.
    pub async fn finish(mut self) -> Result<UnconfirmedBackup<'a>, BackupError> {
        let last = self.cutter.finish();
        if !last.is_empty() {
            self.write(last).await?;
        }
        Ok(UnconfirmedBackup {
            store: self.store,
            name: self.name,
            time: time_text(self.time_ms),
            survivor: self.survivor,
            contents: self.audit.finish()?,
            parts: self.parts,
            unchanged_bytes: self.unchanged_bytes,
        })
    }

    async fn write(&mut self, part: Bytes) -> Result<(), BackupError> {
        let number = self.parts.len();
        let (bytes, name) = (part.len() as u64, part_name(number));
        let hashed = part.clone();
        let digest = blocking(move || sha256(&hashed)).await?;
        if let Some((backup, at, stored_bytes)) = self.known.get(&digest) {
            let from = (&backup[..], &part_name(*at)[..]);
            if self.store.copy(from, (&self.name, &name)).await {
                self.unchanged_bytes += stored_bytes;
                self.parts.push(BackupPart {
                    bytes,
                    stored_bytes: *stored_bytes,
                    sha256: digest,
                });
                return Ok(());
            }
        }
        let compressed = blocking(move || zstd::bulk::compress(&part, ZSTD_LEVEL)).await?;
        let compressed = compressed.expect("the buffer is as large as a part can become");
        self.parts.push(BackupPart {
            bytes,
            stored_bytes: compressed.len() as u64,
            sha256: digest,
        });
        self.store.put(&self.name, &name, compressed.into()).await
    }
}

impl UnconfirmedBackup<'_> {
    /// The revision of the backup.
    pub fn revision(&self) -> Revision {
        self.contents.revision
    }

    /// Completes the backup. `key_hash` is the checksum of all keys that the cluster has computed for the revision; `None` if it
    /// could not. Returns the name and the manifest.
    pub async fn commit(
        self,
        cluster: u64,
        key_hash: Option<u32>,
    ) -> Result<(String, BackupManifest), BackupError> {
        let found = self.contents.key_hash;
        if let Some(expected) = key_hash.filter(|expected| *expected != found) {
            return Err(BackupError::Differs {
                revision: self.revision(),
                found,
                expected,
            });
        }
        let confirmed = key_hash.is_some();
        let mut manifest = BackupManifest::new(
            cluster,
            self.time,
            self.contents,
            confirmed,
            self.survivor,
            self.parts,
        );
        manifest.unchanged_bytes = self.unchanged_bytes;
        let text = manifest.encode().into();
        self.store.put(&self.name, MANIFEST, text).await?;
        Ok((self.name, manifest))
    }
}
