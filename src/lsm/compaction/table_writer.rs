//! Writing sorted versions and range tombstones into as many tables as they need.

use std::{cmp::Ordering, collections::VecDeque, mem, sync::Arc};

use super::{expiring::ExpiringKeyspace, grandparents::Grandparents};
use crate::lsm::{
    error::Result,
    key_version::KeyVersion,
    range_tombstones::{Fragment, RangeTombstones},
    table::{TableBuilder, TableInfo, ValueFile, ValueReference},
    version::{Files, LiveTable},
};

/// A sequence of tables that is being written. If it is dropped before [`Self::finish`], its files
/// become obsolete.
pub(crate) struct TableWriter {
    files: Arc<Files>,
    /// The level of the tables, which decides on their compression.
    level: usize,
    /// The size at which a table is closed, in bytes.
    table_bytes: usize,
    /// The tables of the next level; a table that overlaps too many of them is closed.
    grandparents: Grandparents,
    /// The keyspace at whose borders tables are closed.
    expiring: ExpiringKeyspace,
    /// The side of those borders on which the last added key lies.
    side: Ordering,
    /// Range tombstones that begin behind everything that was added.
    ahead: VecDeque<Fragment>,
    /// The table that is being written; `None` between two tables.
    builder: Option<TableBuilder>,
    /// The tables that are complete.
    finished: Vec<TableInfo>,
    /// The ids of all files that were created.
    created: Vec<u64>,
}

impl TableWriter {
    /// A writer of tables for `level` that are closed at about `table_bytes`.
    pub(crate) fn new(files: Arc<Files>, level: usize, table_bytes: usize) -> Self {
        TableWriter {
            expiring: ExpiringKeyspace::of(files.options()),
            files,
            level,
            table_bytes,
            grandparents: Grandparents::default(),
            side: Ordering::Less,
            ahead: VecDeque::new(),
            builder: None,
            finished: Vec::new(),
            created: Vec::new(),
        }
    }

    /// Closes tables also where they would overlap too much of the next level.
    pub(crate) fn limit_overlap(&mut self, grandparents: Grandparents) {
        self.grandparents = grandparents;
    }

    /// Adds range tombstones. They are written among the versions that follow, into the tables of
    /// the keys that they cover.
    pub(crate) fn add_range_tombstones(&mut self, tombstones: RangeTombstones) {
        assert!(self.created.is_empty(), "range tombstones come first");
        self.ahead = self.expiring.cut(tombstones).into();
    }

    /// Adds a version. It must follow all that were added.
    pub(crate) async fn add(&mut self, entry: KeyVersion<'_>) -> Result<()> {
        self.add_joined(entry, &[]).await
    }

    /// Does the same for a value that continues with `tail`.
    pub(crate) async fn add_joined(&mut self, entry: KeyVersion<'_>, tail: &[u8]) -> Result<()> {
        let builder = self.builder_for(entry.key).await?;
        builder.add(entry, tail);
        builder.drain().await
    }

    /// Does the same for a version whose value stays in a value file.
    pub(crate) async fn add_foreign(
        &mut self,
        entry: KeyVersion<'_>,
        value: &ValueReference,
        file: ValueFile,
    ) -> Result<()> {
        let builder = self.builder_for(entry.key).await?;
        builder.add_foreign(entry, value, file);
        builder.drain().await
    }

    /// The table for the next version, which has this key.
    async fn builder_for(&mut self, key: &[u8]) -> Result<&mut TableBuilder> {
        self.begin_fragments(Some(key)).await?;
        self.cut_before(key).await?;
        // A fragment that begins at this key, or was cut there just now.
        let next = self.take_next(|next| next.start == key);
        let builder = self.builder().await?;
        next.into_iter()
            .for_each(|next| builder.add_range_tombstone(next));
        Ok(builder)
    }

    /// Completes all tables and makes them durable, names included.
    pub(crate) async fn finish(mut self) -> Result<Vec<Arc<LiveTable>>> {
        self.begin_fragments(None).await?;
        self.cut(None).await?;
        if self.finished.is_empty() {
            return Ok(Vec::new());
        }
        self.files.sync_names().await?;
        let finished = mem::take(&mut self.finished).into_iter();
        let tables = finished.map(|info| self.files.table(info)).collect();
        // From here on the tables own their files.
        self.created.clear();
        Ok(tables)
    }

    /// The total size of some tables, in bytes.
    pub(crate) fn bytes(tables: &[Arc<LiveTable>]) -> u64 {
        tables.iter().map(|table| table.info().bytes).sum()
    }

    /// Writes the range tombstones that begin before a key, or all if there is none.
    async fn begin_fragments(&mut self, key: Option<&[u8]>) -> Result<()> {
        let is_due = |next: &Fragment| key.is_none_or(|key| &next.start[..] < key);
        while let Some(next) = self.take_next(is_due) {
            // Earlier fragments end before this one begins, so nothing is cut off them.
            self.cut_before(&next.start).await?;
            self.builder().await?.add_range_tombstone(next);
        }
        Ok(())
    }

    fn take_next(&mut self, is_due: impl Fn(&Fragment) -> bool) -> Option<Fragment> {
        self.ahead.front().filter(|next| is_due(next))?;
        self.ahead.pop_front()
    }

    /// The table that is being written, created if there is none.
    async fn builder(&mut self) -> Result<&mut TableBuilder> {
        match &mut self.builder {
            Some(builder) => Ok(builder),
            none => {
                let id = self.files.take_id();
                self.created.push(id);
                Ok(none.insert(self.files.create(id, self.level).await?))
            }
        }
    }

    /// Closes the table before a key if the table is full or the key lies behind a border. Versions
    /// of one key stay together: a lookup searches one table of a level.
    async fn cut_before(&mut self, key: &[u8]) -> Result<()> {
        let side = self.expiring.side(key);
        let is_border = mem::replace(&mut self.side, side) != side;
        let is_enough = self.grandparents.are_enough_before(key);
        let is_full = |builder: &TableBuilder| {
            let is_large = is_enough || builder.bytes() >= self.table_bytes;
            is_border || (is_large && !builder.ends_with(key))
        };
        match self.builder.as_ref().is_some_and(is_full) {
            true => self.cut(Some(key)).await,
            false => Ok(()),
        }
    }

    /// Closes the table. The part of its range tombstones from `next` on goes into the next table.
    async fn cut(&mut self, next: Option<&[u8]>) -> Result<()> {
        if let Some(mut builder) = self.builder.take() {
            let cut = next.and_then(|next| builder.split_range_tombstones(next));
            cut.into_iter().for_each(|cut| self.ahead.push_front(cut));
            self.finished.push(builder.finish().await?);
            self.grandparents.restart();
        }
        Ok(())
    }
}

impl Drop for TableWriter {
    fn drop(&mut self) {
        self.files.discard(mem::take(&mut self.created));
    }
}

#[cfg(test)]
mod tests;
