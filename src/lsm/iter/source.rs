//! Sources of sorted versions: a memtable, or a run of tables.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;

use super::{copies::CopyBuffer, reverse::ReverseRunCursor};
use crate::lsm::{
    error::Result,
    key_version::{KeyVersion, Seq, ValuePart},
    memtable::SkipListCursor,
    table::{Caching, TableCursor, ValueReference},
    version::Version,
};

/// A cursor in one source, forwards or backwards.
pub(crate) enum MergeSource {
    /// A memtable.
    Memory(SkipListCursor),
    /// A run of tables.
    Run(Box<RunCursor>),
    /// A memtable, backwards.
    MemoryBack(SkipListCursor),
    /// A run of tables, backwards.
    RunBack(Box<ReverseRunCursor>),
}

/// A cursor in a run: neighbouring tables of a level, which are read one after another. In level 0,
/// where tables overlap, a run has one table.
pub(crate) struct RunCursor {
    /// Keeps the tables open and their files in place.
    version: Arc<Version>,
    level: usize,
    /// The use of the cache in the first table, and by seeks.
    caching: Caching,
    /// The table under the cursor and those behind it.
    tables: Range<usize>,
    /// The place in the first of them; `None` behind the last version.
    cursor: Option<TableCursor>,
}

impl MergeSource {
    /// The version under the cursor; `None` at the end. It may have a reference, or only the first piece, in place of its value.
    #[inline(always)]
    pub(crate) fn entry(&self) -> Option<KeyVersion<'_>> {
        match self {
            MergeSource::Memory(cursor) | MergeSource::MemoryBack(cursor) => cursor.entry(),
            MergeSource::Run(run) => run.cursor.as_ref()?.entry(),
            MergeSource::RunBack(run) => run.entry(),
        }
    }

    /// The key and the number of that version. A merge needs them several times for each step.
    #[inline]
    pub(crate) fn version(&self) -> Option<(&[u8], Seq)> {
        match self {
            MergeSource::Run(run) => run.cursor.as_ref()?.version(),
            _ => self.entry().map(|entry| (entry.key, entry.seq)),
        }
    }

    /// Returns the place of the value under a cursor that moves forwards; `None` unless it is in a value block.
    pub(crate) async fn reference(&self) -> Result<Option<ValueReference>> {
        if let MergeSource::Run(run) = self
            && let Some(cursor) = &run.cursor
        {
            return cursor
                .reference(&run.version.level(run.level)[run.tables.start])
                .await;
        }
        Ok(None)
    }

    /// Returns at least this part of the value under the cursor, to keep: shared with a block, or
    /// copied from a memtable.
    pub(super) async fn value(
        &mut self,
        part: ValuePart,
        copies: &mut CopyBuffer,
    ) -> Result<Option<Bytes>> {
        match self {
            MergeSource::Memory(cursor) | MergeSource::MemoryBack(cursor) => {
                let value = cursor.entry().and_then(|entry| entry.value);
                Ok(value.map(|first| copies.join(&part.of([first, cursor.shared_tail()]))))
            }
            MergeSource::Run(run) => run.value(part).await,
            MergeSource::RunBack(run) => run.value(part).await,
        }
    }

    /// Moves forwards to an older version of the current key, or to what follows it.
    pub(crate) async fn seek(&mut self, key: &[u8], seq: Seq) -> Result<()> {
        match self {
            MergeSource::Memory(cursor) => cursor.seek(key, seq),
            MergeSource::Run(run) => Box::pin(run.seek_within(key, seq)).await?,
            MergeSource::MemoryBack(_) | MergeSource::RunBack(_) => {
                unreachable!("only sources that move forwards seek")
            }
        }
        Ok(())
    }

    /// Moves to the next version in its direction if nothing has to be read for that. False if it
    /// did not move: [`Self::cross`] must follow.
    #[inline]
    pub(crate) fn step(&mut self) -> Result<bool> {
        match self {
            MergeSource::Memory(cursor) => cursor.advance(),
            MergeSource::MemoryBack(cursor) => cursor.retreat(),
            MergeSource::Run(run) => return run.step(),
            MergeSource::RunBack(_) => return Ok(false),
        }
        Ok(true)
    }

    /// Moves to the next version in another block or table, where [`Self::step`] could not.
    pub(crate) async fn cross(&mut self) -> Result<()> {
        match self {
            MergeSource::Memory(_) | MergeSource::MemoryBack(_) => Ok(()),
            MergeSource::Run(run) => run.cross().await,
            MergeSource::RunBack(run) => run.retreat().await,
        }
    }
}

impl RunCursor {
    /// Returns a cursor on the newest version of a key, or behind it. The first of these tables must
    /// not end before the key.
    pub(crate) async fn seek(
        version: Arc<Version>,
        level: usize,
        tables: Range<usize>,
        key: &[u8],
        caching: Caching,
    ) -> Result<RunCursor> {
        let cursor = match version.level(level)[tables.clone()].first() {
            Some(table) => Some(TableCursor::seek(table, key, Seq::MAX, caching).await?),
            None => None,
        };
        let mut run = RunCursor {
            version,
            level,
            caching,
            tables,
            cursor,
        };
        run.leave_if_done().await?;
        Ok(run)
    }

    async fn value(&mut self, part: ValuePart) -> Result<Option<Bytes>> {
        let Some(cursor) = &mut self.cursor else {
            return Ok(None);
        };
        let table = &self.version.level(self.level)[self.tables.start];
        cursor.value(table, part).await
    }

    /// Seeks among the versions of the current key, which are all in the current table.
    async fn seek_within(&mut self, key: &[u8], seq: Seq) -> Result<()> {
        if let Some(cursor) = &mut self.cursor {
            let table = &self.version.level(self.level)[self.tables.start];
            cursor.seek_forward(table, key, seq, self.caching).await?;
        }
        self.leave_if_done().await
    }

    /// Moves on within the block. False if it did not; behind the last version there is nothing to
    /// do.
    fn step(&mut self) -> Result<bool> {
        match &mut self.cursor {
            Some(cursor) => cursor.step(&self.version.level(self.level)[self.tables.start]),
            None => Ok(true),
        }
    }

    /// Moves from the end of a block to the next version.
    async fn cross(&mut self) -> Result<()> {
        if let Some(cursor) = &mut self.cursor {
            let table = &self.version.level(self.level)[self.tables.start];
            cursor.next_block(table).await?;
        }
        self.leave_if_done().await
    }

    /// Moves on to the next table with versions if the current one has no more.
    async fn leave_if_done(&mut self) -> Result<()> {
        let is_done = |cursor: &TableCursor| cursor.entry().is_none();
        while self.cursor.as_ref().is_some_and(is_done) {
            self.tables.start += 1;
            self.enter().await?;
        }
        Ok(())
    }

    /// Moves to the first version of the first table, or behind the last table if there is none.
    async fn enter(&mut self) -> Result<()> {
        self.cursor = match self.version.level(self.level)[self.tables.clone()].first() {
            // A reader that has come this far is on a long scan, and will hardly read all this again soon.
            Some(table) => Some(TableCursor::first(table, Caching::Pass).await?),
            None => None,
        };
        Ok(())
    }
}
