//! The backups at a place, and the clusters that wrote them.
//!
//! Neither the name of a cluster nor its addresses identify it: one that starts on empty disks has the same. The random ids of
//! its data directories do. Members are replaced one at a time, so backups are of one cluster if a chain of common ids connects
//! them.

use std::{collections::BTreeSet, sync::Arc};

use parking_lot::Mutex;

use super::{BackupError, BackupManifest, BackupStore, RestorePoint};
use crate::types::LogPosition;

/// The number of newest manifests that are never taken from a cache, so that their loss is noticed.
const REREAD: usize = 2;

/// A backup with a valid manifest.
#[derive(Debug)]
pub struct CompleteBackup {
    /// The name of its folder.
    pub name: String,
    /// Its manifest.
    pub manifest: BackupManifest,
}

/// Backups in the order of their log positions, which no clock disturbs.
pub(crate) type Series = Vec<Arc<CompleteBackup>>;

/// The manifests that were read before. They never change, and an object store charges for each request.
#[derive(Clone, Debug, Default)]
pub struct ManifestCache(Arc<Mutex<Series>>);

/// All backups at a place.
pub struct BackupCatalog {
    complete: Series,
    /// The other folders with the name of a backup, the oldest first, and the reasons why they cannot be used.
    pub(super) unusable: Vec<(String, BackupError)>,
}

/// The backup that is meant if none is named.
pub enum DefaultBackup {
    /// There is no doubt.
    One(Arc<CompleteBackup>),
    /// The place has several clusters: the number of backups of each, and the one that would be meant.
    Several(Vec<(usize, Arc<CompleteBackup>)>),
}

impl CompleteBackup {
    /// The last log entry whose effect is in it.
    pub fn at(&self) -> LogPosition {
        self.manifest.contents.at
    }

    /// The ids of the data directories of its cluster.
    pub fn ids(&self) -> &BTreeSet<u64> {
        &self.manifest.contents.data_dir_ids
    }

    fn is_survivor(&self) -> bool {
        self.manifest.survivor().is_some()
    }
}

impl BackupCatalog {
    /// Reads the manifests at a place. Errors: the store has failed.
    pub async fn read(store: &BackupStore) -> Result<BackupCatalog, BackupError> {
        BackupCatalog::read_cached(store, &ManifestCache::default()).await
    }

    /// Does the same for those that are not in the cache.
    pub async fn read_cached(
        store: &BackupStore,
        cache: &ManifestCache,
    ) -> Result<BackupCatalog, BackupError> {
        let (names, known) = (store.names().await?, cache.0.lock().clone());
        let old = names.len().saturating_sub(REREAD);
        let (mut complete, mut unusable) = (Vec::new(), Vec::new());
        for (at, name) in names.into_iter().enumerate() {
            if let Some(known) = known.iter().find(|known| at < old && known.name == name) {
                complete.push(known.clone());
                continue;
            }
            match store.examine(&name).await? {
                Ok(manifest) => complete.push(Arc::new(CompleteBackup { name, manifest })),
                Err(error) => unusable.push((name, error)),
            }
        }
        // Stable: the names decide among equal positions.
        complete.sort_by_key(|backup| backup.at());
        *cache.0.lock() = complete.clone();
        Ok(BackupCatalog { complete, unusable })
    }

    /// Returns the backups that the cluster with these ids has confirmed, which excludes those of survivors.
    pub fn series(&self, ids: &BTreeSet<u64>) -> Series {
        let mut series = self.cluster(ids);
        series.retain(|backup| !backup.is_survivor());
        series
    }

    /// Returns all ids that the cluster with these ids has had.
    pub(super) fn lineage(&self, ids: &BTreeSet<u64>) -> BTreeSet<u64> {
        let mut all = ids.clone();
        loop {
            let before = all.len();
            for backup in self.complete.iter().rev() {
                if !backup.ids().is_disjoint(&all) {
                    all.extend(backup.ids());
                }
            }
            if all.len() == before {
                return all;
            }
        }
    }

    fn cluster(&self, ids: &BTreeSet<u64>) -> Series {
        let ids = self.lineage(ids);
        let all = self.complete.iter().cloned();
        all.filter(|backup| !backup.ids().is_disjoint(&ids))
            .collect()
    }

    /// Returns the backups of each cluster, the cluster with the oldest backup first. A backup has no ids if no member had
    /// introduced itself yet, or all that had were removed. It counts only if there are no others, or if it has the latest data.
    fn clusters(&self) -> Vec<Series> {
        let (mut clusters, mut seen) = (Vec::new(), BTreeSet::new());
        for backup in &self.complete {
            if !backup.ids().is_subset(&seen) {
                seen.extend(self.lineage(backup.ids()));
                clusters.push(self.cluster(backup.ids()));
            }
        }
        if clusters.is_empty() {
            clusters.extend(self.complete.iter().map(|backup| vec![backup.clone()]));
        } else if let Some(latest) = self.complete.last().filter(|it| it.ids().is_empty()) {
            clusters.push(vec![latest.clone()]);
        }
        clusters.sort_by_key(|series| series.iter().map(|backup| backup.name.clone()).min());
        clusters
    }

    /// Returns the backup from which to restore `until`. Errors: there is none, or a later one cannot be read.
    pub async fn choose(
        self,
        store: &BackupStore,
        until: Option<RestorePoint>,
    ) -> Result<DefaultBackup, BackupError> {
        let mut choices = Vec::new();
        for cluster in self.clusters() {
            let best = self.best(store, &cluster, until).await?;
            choices.push((cluster, best));
        }
        if choices.len() > 1 {
            let choices = choices
                .into_iter()
                .map(|(cluster, best)| (cluster.len(), best.unwrap_or_else(|| cluster[0].clone())));
            return Ok(DefaultBackup::Several(choices.collect()));
        }
        let place = match choices.is_empty() {
            true => store.place().to_owned(),
            false => format!("before the point of --until, {}", store.place()),
        };
        let best = choices.pop().and_then(|(_, best)| best);
        // An earlier backup would silently lack writes. For a certain moment, its log proves that it does not.
        let wants_latest = matches!(until, None | Some(RestorePoint::Latest));
        let hidden = self.unusable.into_iter().rev().find(|(name, error)| {
            let is_later = |best: &Arc<CompleteBackup>| wants_latest && *name > best.name;
            !matches!(error, BackupError::Incomplete(_)) && best.as_ref().is_none_or(is_later)
        });
        match (hidden, best) {
            (Some((_, error)), _) => Err(error),
            (None, Some(best)) => Ok(DefaultBackup::One(best)),
            (None, None) => Err(BackupError::Nothing(place)),
        }
    }

    /// Returns the backup of a cluster that leads furthest towards `until`.
    async fn best(
        &self,
        store: &BackupStore,
        cluster: &Series,
        until: Option<RestorePoint>,
    ) -> Result<Option<Arc<CompleteBackup>>, BackupError> {
        let Some(until) = until else {
            return Ok(cluster.last().cloned());
        };
        let mut earlier = cluster
            .iter()
            .rev()
            .filter(|it| until.includes(&it.manifest));
        let latest = earlier.clone().next();
        let usual = earlier.find(|backup| !backup.is_survivor());
        // A survivor has no archive, and may have lagged behind that of an earlier backup.
        if let (Some(survivor), Some(usual)) = (latest.filter(|it| it.is_survivor()), usual) {
            let log = store.whole_log(&usual.name, &usual.manifest, self).await?;
            let is_better = match until {
                RestorePoint::Latest => survivor.at() > log.end(),
                RestorePoint::Revision(wanted) => wanted == survivor.manifest.contents.revision,
                RestorePoint::Time(_) => false,
            };
            return Ok(Some(if is_better { survivor } else { usual }.clone()));
        }
        Ok(latest.cloned())
    }
}
