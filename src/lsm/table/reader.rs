//! Reading a table: the file is opened at the first read.

use std::{
    borrow::Cow,
    result,
    sync::{Arc, OnceLock, atomic::Ordering},
};

use bytes::Bytes;

use super::{
    access::TableAccess,
    block::Block,
    bloom::Bloom,
    cache::Caching,
    format::{BadFooter, FOOTER_BYTES, Footer, Handle, Properties, VERSION, unseal},
    fragments,
    index::BlockIndex,
    large_values::LargeValues,
    value_blocks::ValueReader,
};
use crate::{
    codec::DecodeError,
    env::{File, read_past_bad_sectors},
    lsm::{
        error::{LsmError, Result},
        key_version::{Seq, ValuePart},
        memtable::FoundVersion,
        names,
        range_tombstones::RangeTombstones,
    },
};

/// The description of a table. The manifest stores it, so that tables are opened, chosen and
/// counted without reading their files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableInfo {
    /// The id, which names the file. Ids are never reused.
    pub(crate) id: u64,
    /// The size of the file, in bytes.
    pub(crate) bytes: u64,
    /// The properties of the table.
    pub(crate) properties: Properties,
    /// The places of its large values.
    pub(crate) values: LargeValues,
}

impl TableInfo {
    /// The size of the table with its values in other files, in bytes. It determines the shape of the levels.
    pub(crate) fn weight(&self) -> u64 {
        self.bytes + self.values.files.used_bytes()
    }

    /// The ids of all files that the table needs.
    pub(crate) fn file_ids(&self) -> impl Iterator<Item = u64> {
        let value_files = self.values.files.iter();
        value_files.map(|file| file.id).chain([self.id])
    }
}

/// A table. The first read opens its file.
pub(crate) struct Table {
    info: TableInfo,
    /// The path of the file.
    pub(super) path: String,
    /// The resources that it shares with other tables.
    pub(super) access: Arc<TableAccess>,
    /// The index, filter and range tombstones; empty before the first read.
    pub(super) tail: OnceLock<TableTail>,
}

/// The kind of a block in front of the tail.
#[derive(Clone, Copy, Debug)]
pub(super) enum BlockKind {
    /// Versions.
    Data,
    /// Large values, in the file with this id.
    Values(u64),
}

/// The parts of an open table that stay in memory.
pub(super) struct TableTail {
    /// The index of the data blocks.
    pub(super) index: BlockIndex,
    /// The filter, which excludes keys that the table does not have.
    pub(super) filter: Bloom,
    /// Its range tombstones.
    pub(super) tombstones: Arc<RangeTombstones>,
    /// The version of its format.
    pub(super) version: u32,
}

impl Table {
    /// The table that `info` describes. Nothing is read yet.
    pub(crate) fn new(access: Arc<TableAccess>, info: TableInfo) -> Table {
        let path = names::path(&access.dir, &names::table(info.id));
        Table {
            info,
            path,
            access,
            tail: OnceLock::new(),
        }
    }

    /// The description of the table.
    pub(crate) fn info(&self) -> &TableInfo {
        &self.info
    }

    /// Its range tombstones.
    pub(crate) async fn tombstones(&self) -> Result<Arc<RangeTombstones>> {
        Ok(Arc::clone(&self.tail().await?.tombstones))
    }

    /// Returns the newest version of `key` at or below `at`, regardless of range tombstones. The
    /// value shares the memory of its block.
    pub(crate) async fn get_part(
        &self,
        key: &[u8],
        at: Seq,
        part: ValuePart,
    ) -> Result<Option<FoundVersion>> {
        if at < self.info.properties.seq_min {
            return Ok(None);
        }
        let tail = self.tail().await?;
        let filters = &self.access.filters;
        if !filters.count_lookup(tail.filter.may_contain(key)) {
            return Ok(None);
        }
        let found = self.search(tail, key, at, part).await?;
        if found.is_none() {
            filters.false_positives.fetch_add(1, Ordering::Relaxed);
        }
        Ok(found)
    }

    async fn search(
        &self,
        tail: &TableTail,
        key: &[u8],
        at: Seq,
        part: ValuePart,
    ) -> Result<Option<FoundVersion>> {
        let slot = self.find(tail, key, at, None)?;
        let Some(handle) = tail.index.handle(slot) else {
            return Ok(None);
        };
        let block = self.block(handle, BlockKind::Data, Caching::Fill).await?;
        let found = block.find(key, at);
        match found.map_err(|error| self.block_error(handle, error))? {
            Some((seq, Some(stored))) => {
                let mut values = ValueReader::new(Caching::Fill);
                let value = values.read(self, handle, stored, part).await?;
                Ok(Some((seq, Some(value))))
            }
            Some((seq, None)) => Ok(Some((seq, None))),
            None => Ok(None),
        }
    }

    /// Returns the first block that may have versions at or behind `(key, seq)`. It must not be before `current`.
    pub(super) fn find(
        &self,
        tail: &TableTail,
        key: &[u8],
        seq: Seq,
        current: Option<usize>,
    ) -> Result<usize> {
        let slot = tail.index.find(key, seq, current);
        // The exact place of the corruption would help nobody.
        slot.map_err(|error| LsmError::corrupt(&self.path, self.info.bytes, error.what))
    }

    /// Returns index, filter and range tombstones. The first call opens the table and checks that
    /// it is the right one.
    pub(super) async fn tail(&self) -> Result<&TableTail> {
        match self.tail.get() {
            Some(tail) => Ok(tail),
            None => {
                // Two concurrent callers both read it; one copy is kept.
                let tail = Box::pin(self.read_tail()).await?;
                Ok(self.tail.get_or_init(|| tail))
            }
        }
    }

    /// Opens the table and checks that it is the right one.
    pub(super) async fn read_tail(&self) -> Result<TableTail> {
        let file = self.access.file(self.info.id, &self.path).await?;
        let footer = read_footer(file.as_ref(), &self.path, &self.info).await?;
        let [filter, properties, index, tombstones] =
            self.read_payloads(file.as_ref(), &footer).await?;
        let corrupt = |offset| move |error| LsmError::decode(&self.path, offset, error);
        let (filter_offset, filter) = filter;
        let filter = Bloom::decode(filter).map_err(corrupt(filter_offset))?;
        let (offset, properties) = properties;
        if Properties::decode(properties).map_err(corrupt(offset))? != self.info.properties {
            let what = "the properties that the manifest lists";
            return Err(LsmError::corrupt(&self.path, offset, what));
        }
        let (offset, index) = index;
        let index = match self.info.properties.entries {
            0 => BlockIndex::empty(),
            _ => BlockIndex::decode(index, filter_offset).map_err(corrupt(offset))?,
        };
        let (offset, tombstones) = tombstones;
        let tombstones = fragments::decode(tombstones).map_err(corrupt(offset))?;
        if tombstones.fragments().len() as u64 != self.info.properties.range_tombstones {
            let what = "as many range tombstones as the properties list";
            return Err(LsmError::corrupt(&self.path, offset, what));
        }
        Ok(TableTail {
            index,
            filter,
            tombstones: Arc::new(tombstones),
            version: footer.version,
        })
    }

    /// Reads the payloads of the filter, the properties, the index and the range tombstones, which
    /// are adjacent, each with the offset of its block. Missing ones are empty.
    async fn read_payloads(&self, file: &dyn File, footer: &Footer) -> Result<[(u64, Bytes); 4]> {
        let lengths = [
            footer.filter_length,
            footer.properties_length,
            footer.index_length,
            footer.tombstones_length,
        ];
        let total = footer.tail_bytes() as usize - FOOTER_BYTES;
        let mut offset = footer.filter_offset;
        let mut bytes = read_past_bad_sectors(file, offset, total).await?;
        if bytes.len() != total {
            return Err(LsmError::decode(&self.path, offset, short_read()));
        }
        let mut payloads = [const { (0, Bytes::new()) }; 4];
        for (payload, length) in payloads.iter_mut().zip(lengths) {
            if length == 0 {
                payload.0 = offset;
                continue;
            }
            let block = bytes.split_to(length as usize);
            let expanded = self.payload(&block, self.info.id, offset);
            let expanded = expanded.map_err(|error| LsmError::decode(&self.path, offset, error))?;
            *payload = (offset, expanded);
            offset += u64::from(length);
        }
        Ok(payloads)
    }

    /// Returns a block, from the cache or from the disk. Every read of a data block or value block
    /// goes through here.
    pub(super) async fn block(
        &self,
        handle: Handle,
        kind: BlockKind,
        caching: Caching,
    ) -> Result<Block> {
        let id = self.file_of(kind);
        if let Some(block) = self.access.cached(id, handle.offset, caching) {
            return Ok(block);
        }
        // Boxed, as every wait for a disk: it would enlarge the futures of all callers, though most
        // blocks are in the cache.
        let read = Box::pin(self.read_block(handle, kind));
        if caching == Caching::Pass {
            return read.await;
        }
        let block = self.access.prefetches.observe(read).await?;
        self.access.cache(id, handle.offset, kind, &block);
        Ok(block)
    }

    /// Reads a block from the disk.
    pub(super) async fn read_block(&self, handle: Handle, kind: BlockKind) -> Result<Block> {
        let id = self.file_of(kind);
        let file = self.access.file(id, &self.path_of(id)).await?;
        let bytes =
            read_past_bad_sectors(file.as_ref(), handle.offset, handle.length as usize).await?;
        let payload = match bytes.len() as u64 == handle.length {
            true => self.payload(&bytes, id, handle.offset),
            false => Err(short_read()),
        };
        let block = match kind {
            BlockKind::Data => payload.and_then(Block::new),
            BlockKind::Values(_) => payload.map(Block::without_entries),
        };
        block.map_err(|error| self.error_in(id, handle, error))
    }

    fn file_of(&self, kind: BlockKind) -> u64 {
        match kind {
            BlockKind::Data => self.info.id,
            BlockKind::Values(id) => id,
        }
    }

    /// The path of the table's own file, or of a value file.
    fn path_of(&self, id: u64) -> Cow<'_, str> {
        match id == self.info.id {
            true => Cow::from(&self.path),
            false => Cow::from(names::path(&self.access.dir, &names::table(id))),
        }
    }

    /// Checks and expands a block that was read.
    fn payload(&self, block: &Bytes, id: u64, offset: u64) -> result::Result<Bytes, DecodeError> {
        let (compression, stored) = unseal(block, id, offset)?;
        self.access.expander.expand(compression, stored)
    }

    /// Adds the location of a data block to an error.
    pub(super) fn block_error(&self, handle: Handle, error: DecodeError) -> LsmError {
        self.error_in(self.info.id, handle, error)
    }

    /// Does the same for a block of the file with this id.
    pub(super) fn error_in(&self, id: u64, handle: Handle, error: DecodeError) -> LsmError {
        LsmError::decode(&self.path_of(id), handle.offset, error)
    }
}

/// Reads and checks the footer.
async fn read_footer(file: &dyn File, path: &str, info: &TableInfo) -> Result<Footer> {
    let length = file.length().await?;
    if length != info.bytes || length < FOOTER_BYTES as u64 {
        return Err(LsmError::corrupt(
            path,
            length,
            "the length that the manifest lists",
        ));
    }
    let offset = length - FOOTER_BYTES as u64;
    let bytes = read_past_bad_sectors(file, offset, FOOTER_BYTES).await?;
    let footer = Footer::decode(bytes).map_err(|bad| match bad {
        BadFooter::Corrupt(error) => LsmError::decode(path, offset, error),
        BadFooter::Version(found) => LsmError::Version {
            file: path.to_owned(),
            found,
            supported: VERSION,
        },
    })?;
    if footer.id != info.id {
        return Err(LsmError::corrupt(path, offset, "the id of this table"));
    }
    if footer.filter_offset.checked_add(footer.tail_bytes()) != Some(length) {
        return Err(LsmError::corrupt(path, offset, "lengths that fit the file"));
    }
    Ok(footer)
}

fn short_read() -> DecodeError {
    DecodeError {
        what: "a file of its former length",
        offset: 0,
    }
}
