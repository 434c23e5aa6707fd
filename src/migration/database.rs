//! The database of an etcd, read record by record.

use std::sync::Arc;

use ring::digest::{Context, Digest, SHA256};

use super::{
    ImportError, ImportSummary,
    bbolt::{BboltFile, BucketEntries},
    records::{self, RecordKey, StoredChange},
    users,
};
use crate::{
    config::{KEY_BYTES_MAX, VALUE_BYTES_MAX},
    env::{Disk, File, task::yield_now},
    machine::{ChangeEvent, ExportedLeases, GrantedLease, ImportedUsers, MirrorSource},
    node::{DataDirImport, NodeConfig},
    types::Revision,
};

/// The number of records after which the progress is reported, and other tasks run.
const RECORDS_PER_REPORT: u64 = 1_024;

/// The length of the beginning by which an error names a key, in bytes.
const SHOWN_KEY_BYTES: usize = 200;

/// An open database.
pub(super) struct EtcdDatabase {
    store: BboltFile,
    /// Its length in bytes.
    bytes: u64,
    /// The oldest revision that can be read.
    compacted: Revision,
    /// The etcd itself, if it still runs and the new cluster is to follow it.
    pub source: Option<MirrorSource>,
}

/// The contents of a database whose records are valid.
pub struct DatabaseSurvey {
    /// The last revision.
    pub revision: Revision,
    /// The oldest revision that can be read.
    pub compacted: Revision,
    /// The number of puts and deletions.
    pub versions: u64,
    /// The number of leases.
    pub leases: u64,
    /// The number of users.
    pub users: u64,
    /// The SHA-256 of everything that an import takes. Unlike that of the file, it does not depend on the order of pages.
    pub digest: Digest,
}

/// The records of the bucket `key`.
struct DatabaseChanges<'a> {
    records: BucketEntries<'a>,
    /// The revision and the operation of the last record.
    last: (Revision, u32),
    /// The number of changes so far.
    count: u64,
}

impl EtcdDatabase {
    /// Opens the database that takes the first `bytes` of a file.
    pub async fn open(file: Arc<dyn File>, bytes: u64) -> Result<EtcdDatabase, ImportError> {
        let store = BboltFile::open(file, bytes).await?;
        let compacted = compacted(&store).await?;
        Ok(EtcdDatabase {
            store,
            bytes,
            compacted,
            source: None,
        })
    }

    /// Reads the users and roles.
    pub async fn users(&self) -> Result<ImportedUsers, ImportError> {
        users::users(&self.store).await
    }

    /// Checks all records. Writes nothing.
    pub async fn survey(&self) -> Result<DatabaseSurvey, ImportError> {
        let mut hash = Context::new(&SHA256);
        let mut changes = self.changes().await?;
        while changes.next(Some(&mut hash)).await?.is_some() {}
        hash.update(&self.compacted.to_le_bytes());
        for name in ["lease", "auth", "authUsers", "authRoles"] {
            let mut records = self.store.entries(name).await?;
            while let Some(record) = records.next().await? {
                hash_record(&mut hash, &record.key, &record.value);
            }
        }
        Ok(DatabaseSurvey {
            revision: changes.last.0.max(self.compacted),
            compacted: self.compacted,
            versions: changes.count,
            leases: self.leases().await?.len() as u64,
            users: self.users().await?.users.len() as u64,
            digest: hash.finish(),
        })
    }

    /// Writes the empty data directory of a founder. `digest` identifies the data, and must be the same for all founders.
    /// `on_progress` receives the number of bytes that were read.
    pub async fn import(
        &self,
        config: NodeConfig,
        disk: Arc<dyn Disk>,
        digest: &[u8],
        on_progress: &(dyn Fn(u64) + Sync),
    ) -> Result<ImportSummary, ImportError> {
        let (import, summary) = self.load(config, disk, on_progress).await?;
        let (keys, revision) = import.finish(digest).await?;
        Ok(ImportSummary {
            keys,
            revision,
            ..summary
        })
    }

    /// Does the same, but does not complete the directory. The summary lacks the keys and the last revision.
    pub async fn load(
        &self,
        config: NodeConfig,
        disk: Arc<dyn Disk>,
        on_progress: &(dyn Fn(u64) + Sync),
    ) -> Result<(DataDirImport, ImportSummary), ImportError> {
        if let Some(space) = disk.space().await
            && space.free_bytes < self.bytes
        {
            return Err(ImportError::NoSpace {
                free_bytes: space.free_bytes,
                needed_bytes: self.bytes,
            });
        }
        let mut import = DataDirImport::begin(config, disk, self.compacted).await?;
        let mut leases = self.leases().await?;
        let mut deadlines = ExportedLeases::default();
        match &self.source {
            // A mirror has the same leases as its source.
            Some(source) => import.make_mirror(source.clone()),
            None => deadlines = ExportedLeases::take_from(&mut leases),
        }
        if !deadlines.is_empty() {
            import.enable_deadlines();
        }
        let mut changes = self.changes().await?;
        while let Some(mut change) = changes.next(None).await? {
            if let Some(kv) = &mut change.event.kv {
                kv.lease = deadlines.imported(kv.lease, change.remaining_ms);
            }
            import.add_change(change.event, change.operation).await?;
            if changes.count.is_multiple_of(RECORDS_PER_REPORT) {
                on_progress(changes.records.bytes());
            }
        }
        import.reach(changes.last.0);
        for (id, lease) in &leases {
            import.add_lease(*id, *lease)?;
        }
        let found = self.users().await?;
        let summary = ImportSummary {
            compacted: self.compacted,
            leases: leases.len() as u64,
            users: found.users.len() as u64,
            ..ImportSummary::default()
        };
        import.set_users(found)?;
        Ok((import, summary))
    }

    async fn changes(&self) -> Result<DatabaseChanges<'_>, ImportError> {
        let records = self.store.entries("key").await?;
        Ok(DatabaseChanges {
            records,
            last: (0, 0),
            count: 0,
        })
    }

    async fn leases(&self) -> Result<Vec<(i64, GrantedLease)>, ImportError> {
        let mut records = self.store.entries("lease").await?;
        let mut leases = Vec::new();
        while let Some(record) = records.next().await? {
            let wrong = |what| ImportError::record("lease", &record.key, what);
            leases.push(records::lease(&record.key, record.value).map_err(wrong)?);
        }
        Ok(leases)
    }
}

impl DatabaseChanges<'_> {
    /// Returns the next change, or `None` after the last one. Adds the records that it reads to `hash`.
    async fn next(
        &mut self,
        mut hash: Option<&mut Context>,
    ) -> Result<Option<StoredChange>, ImportError> {
        while let Some(record) = self.records.next().await? {
            if let Some(hash) = &mut hash {
                hash_record(hash, &record.key, &record.value);
            }
            let wrong = |what: String| ImportError::record("key", &record.key, what);
            let key = RecordKey::decode(&record.key).map_err(|what| wrong(what.to_owned()))?;
            let place = (key.revision, key.operation);
            // The same place can have a value and a deletion, of which one is damaged.
            if std::mem::replace(&mut self.last, place) >= place {
                return Err(wrong("another change has the same revision".to_owned()));
            }
            if record.value.is_empty() {
                continue;
            }
            let change = records::change(&record.key, record.value).map_err(wrong)?;
            check_size(&change.event).map_err(wrong)?;
            self.count += 1;
            if self.count.is_multiple_of(RECORDS_PER_REPORT) {
                yield_now().await;
            }
            return Ok(Some(change));
        }
        Ok(None)
    }
}

fn hash_record(hash: &mut Context, key: &[u8], value: &[u8]) {
    for part in [key, value] {
        hash.update(&(part.len() as u64).to_le_bytes());
        hash.update(part);
    }
}

/// Returns the compacted revision. A compaction that etcd has begun is complete here: its revisions are not readable any
/// more.
async fn compacted(store: &BboltFile) -> Result<Revision, ImportError> {
    let mut compacted = 1;
    let mut records = store.entries("meta").await?;
    while let Some(record) = records.next().await? {
        if record.key == "finishedCompactRev" || record.key == "scheduledCompactRev" {
            let wrong = |what| ImportError::record("meta", &record.key, what);
            let (revision, _) = records::place(&record.value).map_err(wrong)?;
            compacted = compacted.max(revision);
        }
    }
    Ok(compacted)
}

/// Errors: the key or its value is larger than any store can have. The configured limits apply to new writes only.
fn check_size(event: &ChangeEvent) -> Result<(), String> {
    let value_bytes = event.kv.as_ref().map_or(0, |kv| kv.value.len());
    for (part, bytes, most) in [
        ("key", event.key.len(), KEY_BYTES_MAX),
        ("value", value_bytes, VALUE_BYTES_MAX),
    ] {
        if bytes > most {
            let key = event.key[..event.key.len().min(SHOWN_KEY_BYTES)].escape_ascii();
            return Err(format!(
                "{key} has a {part} of {bytes} bytes, and at most {most} can be stored: delete it in etcd, compact, and save \
                 another snapshot"
            ));
        }
    }
    Ok(())
}
