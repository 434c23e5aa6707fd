//! Snapshots: all versions at one moment.

use std::ops::Bound;

use bytes::Bytes;

use super::{Range, merge::MergeIter, range_tombstones::RangeTombstoneIter, view::ReadView};
use crate::lsm::{
    error::{LsmError, Result},
    key_version::{Seq, ValuePart},
    table::Caching,
};

/// A snapshot of the whole database. What it shows stays in memory and on disk as long as it lives.
#[derive(Clone)]
pub struct DbSnapshot {
    view: ReadView,
}

/// A version of a key: the key, its number, and its value, or `None` for a tombstone.
pub type OwnedEntry = (Bytes, Seq, Option<Bytes>);

/// An iterator over all versions of all keys, tombstones included: keys ascending, and from new to
/// old within a key. A range tombstone appears as a tombstone in front of every value that it hides
/// and no newer tombstone hides already. This is equivalent for readers at every number.
pub struct Entries {
    view: ReadView,
    reading: Option<Box<(MergeIter, RangeTombstoneIter)>>,
    failure: Option<LsmError>,
    /// The last version that was returned, since older sources may have it too. At first the
    /// version behind which to begin.
    last: Option<(Bytes, Seq)>,
}

impl DbSnapshot {
    /// A snapshot of a view.
    pub(crate) fn new(view: ReadView) -> Self {
        DbSnapshot { view }
    }

    /// Returns an iterator over all versions.
    pub fn entries(&self) -> Entries {
        self.entries_from(None)
    }

    /// Returns an iterator over the versions behind this key and number, whether such a version
    /// exists or not.
    pub fn entries_behind(&self, key: Bytes, seq: Seq) -> Entries {
        self.entries_from(Some((key, seq)))
    }

    /// Iterates over the keys within bounds as they are at `at`, ascending.
    pub fn range(&self, bounds: (Bound<&[u8]>, Bound<&[u8]>), at: Seq) -> Range {
        Range::new(self.view.clone(), bounds, at)
    }

    fn entries_from(&self, last: Option<(Bytes, Seq)>) -> Entries {
        Entries {
            view: self.view.clone(),
            reading: None,
            failure: None,
            last,
        }
    }
}

impl Entries {
    /// Returns the next version, or `None` at the end. After an error it fails again.
    pub async fn next(&mut self) -> Result<Option<OwnedEntry>> {
        if let Some(error) = &self.failure {
            return Err(error.clone());
        }
        let next = self.find_next().await;
        self.failure = next.as_ref().err().cloned();
        next
    }

    async fn find_next(&mut self) -> Result<Option<OwnedEntry>> {
        let (merge, tombstones) = match &mut self.reading {
            Some(reading) => &mut **reading,
            none => {
                let tombstones = self.view.range_tombstones();
                let start = self.last.as_ref().map(|(key, _)| &key[..]);
                let start = start.map_or(Bound::Unbounded, Bound::Included);
                let rest = self.view.merge(start, Bound::Unbounded, Caching::Pass);
                none.insert(Box::new((rest.await?, tombstones)))
            }
        };
        while let Some(entry) = merge.entry() {
            let newer = self.last.as_ref().filter(|(key, _)| key == entry.key);
            let newer = newer.map(|(_, seq)| *seq);
            if newer.is_some_and(|newer| newer <= entry.seq) {
                merge.advance().await?;
                continue;
            }
            let key = Bytes::copy_from_slice(entry.key);
            let hiding = match entry.value {
                Some(_) => tombstones.oldest_above(&key, entry.seq).await?,
                None => None,
            };
            let hiding = hiding.filter(|seq| newer.is_none_or(|newer| *seq < newer));
            let (seq, value) = match hiding {
                Some(seq) => (seq, None),
                None => (entry.seq, merge.value(ValuePart::Whole).await?),
            };
            self.last = Some((key.clone(), seq));
            return Ok(Some((key, seq, value)));
        }
        Ok(None)
    }
}
