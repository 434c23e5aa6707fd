//! Deleting old backups. A backup is deleted only if its manifest, or else its owner file, proves that this cluster wrote it.

use std::{collections::BTreeSet, time::Duration};

use serde::{Deserialize, Serialize};

use super::{
    BackupCatalog, BackupError, BackupManifest, BackupReader, BackupStore,
    names::{LOG_MARK, MANIFEST, OWNER, is_own_file, name_at},
};

/// An interrupted backup is deleted after this time. Until then it may be in progress.
const INCOMPLETE_AGE: Duration = Duration::from_secs(24 * 3_600);

/// The content of the owner file.
#[derive(Default, Serialize, Deserialize)]
struct BackupOwner {
    /// The ids of the data directories of the cluster, as in a manifest.
    data_dir_ids: BTreeSet<u64>,
}

impl BackupStore {
    /// Reads a backup that was just saved, and deletes it if that fails. Otherwise it would pass for the latest one, and
    /// displace a good one. `progress` is told the bytes read so far.
    #[doc(hidden)]
    pub async fn verify_or_remove(
        &self,
        name: &str,
        manifest: &BackupManifest,
        progress: impl Fn(u64),
    ) -> Result<(), BackupError> {
        let verified = BackupReader::stored(self, name, manifest)
            .verify(progress)
            .await;
        if verified.is_err() {
            self.remove(name).await?;
        }
        verified.map(drop)
    }

    /// Deletes all but the `keep` latest backups up to `verified`, which the caller has just verified, and interrupted
    /// ones that began a day before. Only those of the same cluster are counted and deleted, and none of a survivor. Returns
    /// the number of deleted backups.
    pub async fn prune(&self, verified: &str, keep: usize) -> Result<usize, BackupError> {
        let manifest = self.manifest(verified).await?;
        if manifest.survivor().is_some() {
            return Ok(0);
        }
        let (at, ids) = (manifest.contents.at, &manifest.contents.data_dir_ids);
        let catalog = BackupCatalog::read(self).await?;
        let mut earlier = catalog.series(ids);
        earlier.retain(|backup| {
            // After a new cluster that release 0.2 has forced, an earlier term can have entries that this one has lost.
            (backup.at(), &backup.name[..]) < (at, verified)
                && backup.at().index <= at.index
                // Otherwise it is a copy that somebody has made.
                && backup.name == name_at(backup.manifest.time_ms())
        });
        let old = &earlier[..earlier.len().saturating_sub(keep.max(1) - 1)];
        // The oldest first: the later ones connect its ids with those of today.
        for backup in old {
            // Its log may reach beyond all backups that remain.
            self.take_over_log(verified, at, &backup.name).await?;
            if self.owner(&backup.name).await?.is_empty() {
                // It lets an interrupted deletion continue. A full disk must not prevent the deletion.
                let _ = self.put_owner(&backup.name, backup.ids().clone()).await;
            }
            self.remove(&backup.name).await?;
        }
        let abandoned = self.remove_abandoned(&catalog, ids, manifest.time_ms());
        Ok(old.len() + abandoned.await?)
    }

    /// Deletes the backups that the cluster began long before `now_ms` and has not completed. Returns their number.
    async fn remove_abandoned(
        &self,
        catalog: &BackupCatalog,
        ids: &BTreeSet<u64>,
        now_ms: u64,
    ) -> Result<usize, BackupError> {
        let (ids, now) = (catalog.lineage(ids), name_at(now_ms));
        let long_ago = name_at(now_ms.saturating_sub(INCOMPLETE_AGE.as_millis() as u64));
        let mut deleted = 0;
        for (name, error) in &catalog.unusable {
            if !matches!(error, BackupError::Incomplete(_)) || *name > now {
                continue;
            }
            if *name < long_ago && !self.owner(name).await?.is_disjoint(&ids) {
                self.remove(name).await?;
                deleted += 1;
            }
            // Release 0.2 leaves the folders of deleted backups.
            self.remove_empty_folder(name).await?;
        }
        Ok(deleted)
    }

    /// Deletes a backup. The manifest is the first to go, so that an interruption leaves nothing that looks complete. Files that
    /// others have put into its folder stay.
    pub async fn remove(&self, name: &str) -> Result<(), BackupError> {
        self.delete(name, MANIFEST).await?;
        let mut files = self.files(name).await?;
        files.sort_by_key(|file| file == LOG_MARK);
        for file in files {
            if file != OWNER && is_own_file(&file) {
                self.delete(name, &file).await?;
            }
        }
        self.delete(name, OWNER).await?;
        self.remove_empty_folder(name).await
    }

    /// Records the cluster that writes a backup.
    pub(super) async fn put_owner(
        &self,
        backup: &str,
        data_dir_ids: BTreeSet<u64>,
    ) -> Result<(), BackupError> {
        let text = serde_json::to_string(&BackupOwner { data_dir_ids });
        let text = text.expect("it consists of numbers");
        self.put(backup, OWNER, text.into()).await
    }

    /// Returns the ids of the cluster that began a backup; none if that is unknown.
    async fn owner(&self, backup: &str) -> Result<BTreeSet<u64>, BackupError> {
        let text = match self.get(backup, OWNER).await {
            Err(error) if self.concerns_one_file(&error) => return Ok(BTreeSet::new()),
            text => text?,
        };
        let owner: BackupOwner = serde_json::from_slice(&text).unwrap_or_default();
        Ok(owner.data_dir_ids)
    }
}
