//! Iteration over the range tombstones that cover the keys of a reader.

use std::{ops::Range, sync::Arc};

use crate::lsm::{
    error::Result,
    key_version::Seq,
    range_tombstones::{KeySpan, RangeTombstones},
    version::{LEVELS, Version},
};

/// The range tombstones of all sources of a reader, as one.
///
/// A reader moves from key to neighbouring key, forwards or backwards, and most neighbours are
/// covered alike. So a result is kept for the whole span around a key. A table is consulted only
/// for keys within its bounds, and one without range tombstones never.
pub(crate) struct RangeTombstoneIter {
    memory: Vec<Arc<RangeTombstones>>,
    /// Keeps the tables open and their files in place.
    version: Arc<Version>,
    runs: Vec<TombstonedRun>,
    /// The span of the last key.
    span: Option<KeySpan>,
}

/// A run of tables that have range tombstones and do not overlap each other.
struct TombstonedRun {
    level: usize,
    /// Their places among the tables of the level that have range tombstones.
    tables: Range<usize>,
    /// The table that was consulted last, by its place, and its range tombstones.
    last: Option<(usize, Arc<RangeTombstones>)>,
}

impl RangeTombstoneIter {
    /// The range tombstones of memtables and of the tables of a version.
    pub(crate) fn new(memory: Vec<Arc<RangeTombstones>>, version: Arc<Version>) -> Self {
        let runs = runs(&version);
        RangeTombstoneIter {
            memory,
            version,
            runs,
            span: None,
        }
    }

    /// Returns the largest number of at most `at` that covers `key`.
    pub(crate) async fn newest(&mut self, key: &[u8], at: Seq) -> Result<Option<Seq>> {
        if self.is_empty() {
            return Ok(None);
        }
        Ok(self.span(key).await?.newest(at))
    }

    /// Returns the smallest number above `seq` that covers `key`.
    pub(crate) async fn oldest_above(&mut self, key: &[u8], seq: Seq) -> Result<Option<Seq>> {
        if self.is_empty() {
            return Ok(None);
        }
        Ok(self.span(key).await?.oldest_above(seq))
    }

    /// True if no source has range tombstones.
    pub(super) fn is_empty(&self) -> bool {
        self.memory.is_empty() && self.runs.is_empty()
    }

    /// Returns a span around `key` that is covered alike.
    async fn span(&mut self, key: &[u8]) -> Result<&KeySpan> {
        let known = self.span.take();
        let span = match known.filter(|span| span.contains(key)) {
            Some(span) => span,
            None => Box::pin(self.find(key)).await?,
        };
        Ok(self.span.insert(span))
    }

    async fn find(&mut self, key: &[u8]) -> Result<KeySpan> {
        let mut span = KeySpan::uncovered();
        for set in &self.memory {
            span.intersect(set.span(key));
        }
        for run in &mut self.runs {
            run.narrow(&self.version, key, &mut span).await?;
        }
        Ok(span)
    }
}

impl TombstonedRun {
    /// Reduces a span around `key` to the part that these tables cover alike.
    async fn narrow(&mut self, version: &Version, key: &[u8], span: &mut KeySpan) -> Result<()> {
        let tables = &version.tombstoned(self.level)[self.tables.clone()];
        let place = tables.partition_point(|table| table.info().properties.ends_before(key));
        let next = tables.get(place).map(|table| table.info());
        let Some(info) = next.filter(|info| &info.properties.smallest[..] <= key) else {
            let previous = place.checked_sub(1).map(|place| tables[place].info());
            span.intersect(KeySpan {
                start: previous.map_or_else(Default::default, |info| info.properties.end.clone()),
                end: next.map(|info| info.properties.smallest.clone()),
                seqs: Vec::new(),
            });
            return Ok(());
        };
        span.intersect(KeySpan {
            start: info.properties.smallest.clone(),
            end: Some(info.properties.end.clone()),
            seqs: Vec::new(),
        });
        let set = match self.last.take().filter(|(last, _)| *last == place) {
            Some((_, set)) => set,
            None => tables[place].tombstones().await?,
        };
        span.intersect(set.span(key));
        self.last = Some((place, set));
        Ok(())
    }
}

/// Returns the runs: each table of level 0, and each lower level as a whole.
fn runs(version: &Version) -> Vec<TombstonedRun> {
    let run = |level, tables| TombstonedRun {
        level,
        tables,
        last: None,
    };
    let count = |level| version.tombstoned(level).len();
    let level0 = (0..count(0)).map(|table| run(0, table..table + 1));
    let below = (1..LEVELS).map(|level| run(level, 0..count(level)));
    let below = below.filter(|run| !run.tables.is_empty());
    level0.chain(below).collect()
}
