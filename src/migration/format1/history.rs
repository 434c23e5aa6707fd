//! The keys of a node with all their versions.
//!
//! ```text
//! key      'k' u8 | the user's key
//! seq      the revision that wrote the version; a deletion is a tombstone
//! value    format u8 = 1 | create revision varint | version varint | the user's value
//! ```
//!
//! The tables are sorted by key. Watches need an index by revision, which 0.1 did not have. So the versions are sorted by
//! revision in a temporary database, whose memory is bounded, and are imported in that order. The order of the changes
//! within a revision was not stored: it becomes that of their keys.

use std::{ops::Bound, sync::Arc, time::Duration};

use bytes::Bytes;

use super::{
    directory::ReportProgress,
    error::{Result, damaged, undecodable, unwritable},
    manifest::OldCatalog,
    source::rest,
    table::OldTable,
    target::remove_files,
    wal,
};
use crate::{
    codec::{DecodeError, Decoder},
    config::Limits,
    env::{Clock, Disk, task::select},
    lsm::{Batch, Db, Options, OwnedEntry},
    machine::{CarriedState, ChangeEvent, KeyValue, StateImport},
    types::Revision,
};

/// The directory of the state machine.
pub(super) const DIR: &str = "shard-0";

/// The directory of the temporary database. The log is written later, and a node accepts no further directory.
const SORTING_DIR: &str = wal::DIR;

/// The size of a block of the temporary database, which is only read in sequence. Large ones keep its indexes small.
const SORTING_BLOCK_BYTES: usize = 64 << 10;

/// The number of every version in the temporary database, whose keys contain the revision.
const SORTING_SEQ: u64 = 1;

/// The interval at which a database is asked for errors of its background work.
const ERROR_POLL: Duration = Duration::from_millis(100);

/// The revision of an empty store, which no change has.
const FIRST_REVISION: Revision = 1;

/// The conversion of a state machine.
pub(super) struct OldHistory<'a> {
    /// The old data directory.
    pub source: &'a dyn Disk,
    /// The tables in it.
    pub catalog: &'a OldCatalog,
    /// The state that was flushed with them.
    pub state: &'a CarriedState,
    /// Receives the progress.
    pub report: ReportProgress<'a>,
}

impl OldHistory<'_> {
    /// Writes the state machine into `target`, durably. Returns the number of keys.
    pub async fn convert(&self, target: &Arc<dyn Disk>, limits: &Limits) -> Result<u64> {
        let options = Options {
            memtable_bytes: limits.memtable_bytes,
            table_bytes: limits.table_bytes,
            block_bytes: SORTING_BLOCK_BYTES,
            bloom_bits_per_key: 0,
            cache_bytes: 0,
            ..Options::default()
        };
        let sorted = Db::open(target.clone(), SORTING_DIR, options).await;
        let sorted = sorted.map_err(unwritable)?;
        unless_failing(&sorted, self.sort(&sorted)).await?;
        let import = StateImport::begin(target.clone(), DIR, limits, self.state.compacted).await;
        let import = import.map_err(unwritable)?;
        let keys = unless_failing(&import.engine(), self.import(&sorted, import)).await?;
        drop(sorted);
        remove_files(target.as_ref(), SORTING_DIR).await?;
        Ok(keys)
    }

    /// Writes the versions of all tables into `sorted`, under their revision and key.
    async fn sort(&self, sorted: &Db) -> Result<()> {
        let (mut batch, mut read_bytes) = (Batch::new(), 0);
        for listed in self.catalog.tables.values() {
            let table = OldTable::open(self.source, DIR, listed).await?;
            if table.has_range_tombstones() {
                return Err(damaged(&table.path, 0, "a node deletes no ranges"));
            }
            for place in &table.data {
                batch.clear();
                for version in table.versions(place).await? {
                    let added = self.add(&mut batch, version);
                    added.map_err(undecodable(&table.path, place.start))?;
                }
                sorted.write(&batch);
                if sorted.wants_freeze() {
                    sorted.freeze(Bytes::new()).await.map_err(unwritable)?;
                }
            }
            read_bytes += listed.bytes;
            (self.report)(0.5 * read_bytes as f64 / self.catalog.table_bytes() as f64);
        }
        // No background work may create a file after the directory was emptied.
        sorted.settle().await.map_err(unwritable)
    }

    /// Verifies a version and adds it to a batch. A deletion becomes an empty value, which no record is.
    fn add(&self, batch: &mut Batch, version: OwnedEntry) -> std::result::Result<(), DecodeError> {
        let (stored, revision, value) = version;
        let is_possible = (FIRST_REVISION + 1..=self.state.revision).contains(&revision);
        let (what, offset) = ("a version that the state cannot have", 0);
        let key = stored.strip_prefix(b"k").filter(|_| is_possible);
        let key = key.ok_or(DecodeError { what, offset })?;
        let place = [&revision.to_be_bytes()[..], key].concat();
        batch.put(&place, SORTING_SEQ, &value.unwrap_or_default());
        Ok(())
    }

    /// Imports the sorted versions. Errors: a readable revision has no change, so that a table must be missing.
    async fn import(&self, sorted: &Db, mut import: StateImport) -> Result<u64> {
        let incomplete = || damaged(DIR, 0, "the changes of a revision are missing");
        let mut versions = sorted.range((Bound::Unbounded, Bound::Unbounded), SORTING_SEQ);
        let (mut last, mut operation) = (FIRST_REVISION, 0);
        while let Some((place, found)) = versions.next().await.map_err(unwritable)? {
            let event = event(place, found.value).map_err(undecodable(DIR, 0))?;
            if event.revision - 1 > last.max(self.state.compacted) {
                return Err(incomplete());
            }
            operation = if event.revision == last {
                operation + 1
            } else {
                0
            };
            last = event.revision;
            let added = import.add_change(event, operation).await;
            added.map_err(unwritable)?;
            if operation == 0 && last.is_multiple_of(1_024) {
                (self.report)(0.5 + 0.5 * last as f64 / self.state.revision as f64);
            }
        }
        if last.max(self.state.compacted) < self.state.revision {
            return Err(incomplete());
        }
        let finished = import.finish_carried_over(self.state).await;
        finished.map_err(unwritable)
    }
}

/// Decodes a key and a value of the temporary database.
fn event(place: Bytes, record: Bytes) -> std::result::Result<ChangeEvent, DecodeError> {
    let mut input = Decoder::new(place);
    let revision = input.u64("a revision")?.swap_bytes();
    let key = rest(&mut input)?;
    let mut input = Decoder::new(record.clone());
    let kv = match record.is_empty() {
        true => None,
        false if input.u8("the format of a record")? == 1 => Some(KeyValue {
            key: key.clone(),
            create_revision: input.varint("a create revision")?,
            mod_revision: revision,
            version: input.varint("a version")?,
            lease: 0,
            value: rest(&mut input)?,
        }),
        false => return Err(input.error("a record of an unknown format")),
    };
    Ok(ChangeEvent { revision, key, kv })
}

/// Does `work` until the background work of `db` fails. On a full disk the engine would wait for ever.
async fn unless_failing<T>(db: &Db, work: impl Future<Output = Result<T>>) -> Result<T> {
    let failure = async {
        loop {
            Clock::system().sleep(ERROR_POLL).await;
            if let Some(error) = db.error() {
                return unwritable(error);
            }
            if db.lacks_room().await {
                return unwritable("the disk has no space to compact the new tables");
            }
        }
    };
    select! {
        biased;
        done = Box::pin(work) => done,
        error = failure => Err(error),
    }
}
