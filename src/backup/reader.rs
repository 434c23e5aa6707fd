//! Reading a backup back, part by part.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    ArchivedLog, BackupCatalog, BackupError, BackupManifest, BackupStore, RestorePoint,
    SentSnapshot,
    contain::blocking,
    cut::PartSizes,
    manifest::sha256,
    names::{MANIFEST, part_name},
};
use crate::{
    env::{File, rare, task::yield_now},
    machine::{MachineError, SnapshotAudit, SnapshotSummary},
};

/// Returns the number of bytes of a snapshot that are read or checked at a time.
pub fn piece_bytes() -> usize {
    rare::bound("backup piece", 256 << 10, 512)
}

/// A backup that is being read: a complete one in a store, or a file of `etcdctl snapshot save`.
pub struct BackupReader<'a> {
    source: BackupSource<'a>,
    /// The file that was read last, for messages.
    file: String,
    /// The rest of the part that was read last.
    rest: Bytes,
    /// The size of everything that was read, in bytes as stored.
    read_bytes: u64,
}

enum BackupSource<'a> {
    Store {
        store: &'a BackupStore,
        name: &'a str,
        manifest: &'a BackupManifest,
        next: usize,
    },
    File {
        file: Arc<dyn File>,
        snapshot: Box<SentSnapshot>,
    },
}

impl<'a> BackupReader<'a> {
    /// Reads a backup of this name and manifest.
    pub fn stored(store: &'a BackupStore, name: &'a str, manifest: &'a BackupManifest) -> Self {
        let source = BackupSource::Store {
            store,
            name,
            manifest,
            next: 0,
        };
        BackupReader::new(source, String::new())
    }

    /// Reads a file that `etcdctl snapshot save` has written from this server. `name` is for messages.
    pub fn file(file: Arc<dyn File>, name: String) -> BackupReader<'static> {
        let snapshot = Box::default();
        BackupReader::new(BackupSource::File { file, snapshot }, name)
    }

    fn new<'b>(source: BackupSource<'b>, file: String) -> BackupReader<'b> {
        BackupReader {
            source,
            file,
            rest: Bytes::new(),
            read_bytes: 0,
        }
    }

    /// Returns the archived log after the backup. Errors: there is none, the backup is later than `until`, or the log does not
    /// reach it.
    #[doc(hidden)]
    pub async fn log_until(&self, until: RestorePoint) -> Result<ArchivedLog<'a>, BackupError> {
        let (store, name, manifest) = match &self.source {
            BackupSource::Store {
                store,
                name,
                manifest,
                ..
            } => (*store, *name, *manifest),
            BackupSource::File { .. } => return Err(BackupError::NoLog(self.file.clone())),
        };
        if !until.includes(manifest) {
            return Err(BackupError::Later(format!("{}/{name}", store.place())));
        }
        let catalog = BackupCatalog::read(store).await?;
        let log = store.whole_log(name, manifest, &catalog).await?;
        log.check_reaches(until).await?;
        Ok(log)
    }

    /// Returns the number of bytes that were read, as stored.
    pub fn read_bytes(&self) -> u64 {
        self.read_bytes
    }

    /// Returns the next piece of the snapshot's stream, or `None` after the last one. Errors: a file is damaged or missing.
    pub async fn next_piece(&mut self) -> Result<Option<Bytes>, BackupError> {
        // The caller works on a piece for a millisecond, in which nothing else runs on this thread.
        yield_now().await;
        if !self.rest.is_empty() {
            return Ok(Some(self.split()));
        }
        match &mut self.source {
            BackupSource::Store {
                store,
                name,
                manifest,
                next,
            } => {
                let Some(part) = manifest.parts.get(*next) else {
                    return Ok(None);
                };
                let file = part_name(*next);
                *next += 1;
                let stored = store.get(name, &file).await?;
                self.read_bytes += stored.len() as u64;
                let expected = part.clone();
                let read = blocking(move || {
                    let bytes = usize::try_from(expected.bytes).unwrap_or(usize::MAX);
                    let part = zstd::bulk::decompress(&stored, bytes.min(PartSizes::USUAL.max));
                    part.ok().filter(|part| sha256(part) == expected.sha256)
                });
                let read = read.await?;
                let wrong = || store.damaged(name, &file, "checksum mismatch");
                self.rest = read.ok_or_else(wrong)?.into();
                self.file = file;
                Ok(Some(self.split()))
            }
            BackupSource::File { file, snapshot } => loop {
                let piece = snapshot.next_piece();
                let damaged = |what: String| BackupError::Damaged {
                    file: self.file.clone(),
                    what,
                };
                if let Some(piece) = piece.map_err(|error| damaged(error.to_string()))? {
                    return Ok(Some(piece));
                }
                let bytes = file.read_at(self.read_bytes, piece_bytes()).await?;
                if bytes.is_empty() {
                    let wrong = || damaged("checksum mismatch".to_owned());
                    return snapshot.is_intact().then_some(None).ok_or_else(wrong);
                }
                self.read_bytes += bytes.len() as u64;
                snapshot.push(&bytes);
            },
        }
    }

    /// Reads everything back and checks it. Returns the contents. `on_progress` receives the number of bytes that were read.
    pub async fn verify(
        mut self,
        on_progress: impl Fn(u64),
    ) -> Result<SnapshotSummary, BackupError> {
        let mut audit = SnapshotAudit::default();
        while let Some(piece) = self.next_piece().await? {
            let checked = audit.add_piece(&piece).await;
            checked.map_err(|error| self.invalid(&error))?;
            on_progress(self.read_bytes);
        }
        let found = audit.finish().map_err(|error| self.invalid(&error))?;
        match self.source {
            BackupSource::Store {
                store,
                name,
                manifest,
                ..
            } if manifest.contents != found => {
                Err(store.damaged(name, MANIFEST, "its contents are not those of the parts"))
            }
            _ => Ok(found),
        }
    }

    /// Returns the error about a piece that passed the checksums of its file and violates a rule.
    fn invalid(&self, error: &MachineError) -> BackupError {
        match &self.source {
            BackupSource::Store { store, name, .. } => store.damaged(name, &self.file, error),
            BackupSource::File { .. } => BackupError::Damaged {
                file: self.file.clone(),
                what: error.to_string(),
            },
        }
    }

    fn split(&mut self) -> Bytes {
        self.rest.split_to(self.rest.len().min(piece_bytes()))
    }
}
