//! Reading a run of tables backwards.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;

use crate::lsm::{
    error::Result,
    key_version::{KeyVersion, Seq, ValuePart},
    table::{Caching, ReverseTableCursor},
    version::Version,
};

/// A cursor in a run: neighbouring tables of a level, which are read from the last to the first. In
/// level 0, where tables overlap, a run has one table.
pub(crate) struct ReverseRunCursor {
    /// Keeps the tables open and their files in place.
    version: Arc<Version>,
    level: usize,
    /// The use of the cache.
    caching: Caching,
    /// The table under the cursor and those before it.
    tables: Range<usize>,
    /// The place in the last of them; `None` before the first version.
    cursor: Option<ReverseTableCursor>,
}

impl ReverseRunCursor {
    /// Returns a cursor on the last version of keys below `key` in these tables, or on the last of
    /// all if it is `None`.
    pub(crate) async fn seek(
        version: Arc<Version>,
        level: usize,
        tables: Range<usize>,
        key: Option<&[u8]>,
        caching: Caching,
    ) -> Result<ReverseRunCursor> {
        let mut run = ReverseRunCursor {
            version,
            level,
            caching,
            tables,
            cursor: None,
        };
        match key {
            None => run.enter().await?,
            Some(key) => {
                if let Some(table) = run.version.level(level)[run.tables.clone()].last() {
                    let cursor = ReverseTableCursor::before(table, key, Seq::MAX, caching);
                    run.cursor = Some(cursor.await?);
                }
            }
        }
        run.leave_if_done().await?;
        Ok(run)
    }

    /// The version under the cursor; `None` before the first one.
    pub(crate) fn entry(&self) -> Option<KeyVersion<'_>> {
        self.cursor.as_ref()?.entry()
    }

    /// Returns at least this part of the value under the cursor; `None` for a tombstone.
    pub(crate) async fn value(&mut self, part: ValuePart) -> Result<Option<Bytes>> {
        let Some(cursor) = &mut self.cursor else {
            return Ok(None);
        };
        let table = &self.version.level(self.level)[self.tables.end - 1];
        cursor.value(table, part).await
    }

    /// Moves to the previous version, or before the first one.
    pub(crate) async fn retreat(&mut self) -> Result<()> {
        let Some(cursor) = &mut self.cursor else {
            return Ok(());
        };
        let table = &self.version.level(self.level)[self.tables.end - 1];
        if cursor.step(table)? {
            return Ok(());
        }
        cursor.previous_block(table).await?;
        self.leave_if_done().await
    }

    /// Moves on to the previous table with versions if the current one has no more.
    async fn leave_if_done(&mut self) -> Result<()> {
        let is_done = |cursor: &ReverseTableCursor| cursor.entry().is_none();
        while self.cursor.as_ref().is_some_and(is_done) {
            self.tables.end -= 1;
            // A reader that has come this far is on a long scan, and will hardly read all this
            // again soon.
            self.caching = Caching::Pass;
            self.enter().await?;
        }
        Ok(())
    }

    /// Moves to the last version of the last table, or before the first table if there is none.
    async fn enter(&mut self) -> Result<()> {
        self.cursor = match self.version.level(self.level)[self.tables.clone()].last() {
            Some(table) => Some(ReverseTableCursor::last(table, self.caching).await?),
            None => None,
        };
        Ok(())
    }
}
