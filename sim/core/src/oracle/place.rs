//! The contents of the simulated object store, with the author of each file.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use sisyphus::{
    backup::{BackupFile, BackupManifest},
    types::Index,
};

/// The name of the file that completes a backup.
pub const MANIFEST: &str = "manifest.json";

/// The name of the file that says how far the log of a backup is complete.
pub const LOG_MARK: &str = "archived-until";

/// The start of the names of files by which writers claim a folder.
pub const CLAIM: &str = "claim-";

/// The folder of a backup that the present cluster began and abandoned long ago.
pub const ABANDONED: &str = "2002-02-02T000000.000Z";

/// The files at the place of backups.
#[derive(Clone, Debug, Default)]
pub struct PlaceContents {
    /// The files by folder and name. No folder is empty.
    pub folders: BTreeMap<String, BTreeMap<String, StoredFile>>,
    /// The number of the present cluster. Each disaster begins another one.
    pub cluster: usize,
}

/// A file at the place of backups.
#[derive(Clone, Debug)]
pub struct StoredFile {
    /// Its contents.
    pub bytes: Bytes,
    /// The number of the cluster that may delete it; `None` if none may.
    pub cluster: Option<usize>,
    /// Its meaning, if it is a manifest.
    pub manifest: Option<Arc<BackupManifest>>,
}

impl StoredFile {
    /// Creates the file with this name.
    pub fn new(name: &str, bytes: Bytes, cluster: Option<usize>) -> StoredFile {
        let manifest = (name == MANIFEST).then(|| serde_json::from_slice(&bytes).ok());
        StoredFile {
            manifest: manifest.flatten().map(Arc::new),
            bytes,
            cluster,
        }
    }

    /// Returns its fields, if it is the mark of a log.
    pub fn mark(&self) -> Option<serde_json::Value> {
        serde_json::from_slice(self.bytes.split(|byte| *byte == b'\n').next()?).ok()
    }
}

/// Returns true for the name of a part of a snapshot.
pub fn is_part(name: &str) -> bool {
    let number = name.strip_prefix("part-");
    number.is_some_and(|number| number.parse::<u64>().is_ok())
}

/// Returns the index before a segment of the log and its last one, or `None` for the name of another file.
pub fn segment_range(name: &str) -> Option<(Index, Index)> {
    let mut numbers = name.strip_prefix("log-")?.split('-').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

impl PlaceContents {
    /// Returns a file.
    pub fn get(&self, (folder, name): BackupFile<'_>) -> Option<&StoredFile> {
        self.folders.get(folder)?.get(name)
    }

    /// Creates or replaces a file.
    pub fn insert(&mut self, (folder, name): BackupFile<'_>, file: StoredFile) {
        let files = self.folders.entry(folder.to_owned()).or_default();
        files.insert(name.to_owned(), file);
    }

    /// Deletes a file, if it exists.
    pub fn remove(&mut self, (folder, name): BackupFile<'_>) {
        if let Some(files) = self.folders.get_mut(folder) {
            files.remove(name);
            if files.is_empty() {
                self.folders.remove(folder);
            }
        }
    }

    /// Returns the files of a folder, in the order of their names.
    pub fn files(&self, folder: &str) -> impl Iterator<Item = (&String, &StoredFile)> {
        self.folders.get(folder).into_iter().flatten()
    }

    /// Returns true if the present cluster wrote a file.
    pub fn is_own(&self, file: &StoredFile) -> bool {
        file.cluster == Some(self.cluster)
    }

    /// Returns the manifest of a backup of the present cluster.
    pub fn manifest(&self, backup: &str) -> Option<&BackupManifest> {
        let file = self.get((backup, MANIFEST));
        file.filter(|file| self.is_own(file))?.manifest.as_deref()
    }

    /// Returns the complete backups of the present cluster.
    pub fn backups(&self) -> impl Iterator<Item = (&str, &BackupManifest)> {
        let names = self.folders.keys();
        names.filter_map(|name| Some((name.as_str(), self.manifest(name)?)))
    }

    /// Returns true if a backup is complete, and no part is missing or truncated.
    pub fn is_intact(&self, backup: &str) -> bool {
        let parts = self.files(backup).filter(|(name, _)| is_part(name));
        let bytes: u64 = parts.map(|(_, file)| file.bytes.len() as u64).sum();
        (self.manifest(backup)).is_some_and(|manifest| manifest.stored_bytes == bytes)
    }

    /// Returns the last entry to which the segments in the folder of a backup lead without a hole; 0 if it is incomplete.
    pub fn reach(&self, backup: &str) -> Index {
        let Some(manifest) = self.manifest(backup) else {
            return 0;
        };
        let segments = self
            .files(backup)
            .filter_map(|(name, _)| segment_range(name));
        segments.fold(manifest.contents.at.index, |end, (after, last)| {
            if after <= end { end.max(last) } else { end }
        })
    }

    /// Returns the last entry that the mark of a backup's log names; 0 if it has none.
    pub fn marked(&self, backup: &str) -> Index {
        let index = || self.get((backup, LOG_MARK))?.mark()?["at"]["index"].as_u64();
        index().unwrap_or(0)
    }
}
