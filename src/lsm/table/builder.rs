//! Writing a table.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    block::BlockBuilder,
    bloom::BloomBuilder,
    compression::{Compression, Compressor},
    data_blocks::HeldBlocks,
    format::{
        Footer, Handle, PLAIN_VERSION, Properties, REPEATED_VALUES_VERSION, VALUE_BLOCKS_VERSION,
        VALUE_FILES_VERSION,
    },
    fragments,
    large_values::{LargeValues, ValueFile, large_bytes},
    output::TableOutput,
    reader::TableInfo,
    value_block_builder::ValueBlockBuilder,
    value_blocks::{ForeignUses, ValueReference, put_reference},
};
use crate::{
    codec::put_varint,
    env::{File, rare},
    lsm::{
        error::Result,
        key_version::{KeyVersion, Seq, order},
        options::Options,
        range_tombstones::{Fragment, RangeTombstones},
    },
};

/// The number of keys from one restart of a data block to the next. A search reads half as many
/// entries one by one, which costs more than the bisection before it; more restarts take more
/// space.
const RESTART_INTERVAL: usize = 4;

/// The same for the index. Every read searches it, so all of its keys are stored in full.
const INDEX_RESTART_INTERVAL: usize = 1;

/// The length of keys up to which data blocks have the configured size, in bytes. The index stays in memory, and has up to a whole
/// key for each block. So blocks grow with longer keys, and the index remains a small part of them.
const USUAL_KEY_BYTES: usize = 128;

/// The most that blocks grow for that, as a multiple of their size.
const BLOCK_GROWTH_MAX: usize = 64;

/// A table that is being written.
pub(crate) struct TableBuilder {
    output: TableOutput,
    block_bytes: usize,
    bits_per_key: usize,
    block: BlockBuilder,
    held: HeldBlocks,
    index: BlockBuilder,
    bloom: BloomBuilder,
    compressor: Compressor,
    properties: Properties,
    tombstones: RangeTombstones,
    /// The memory of the range tombstones, which is about their size in the file.
    tombstones_bytes: usize,
    /// The size from which on values go into value blocks, in bytes.
    separate_bytes: usize,
    /// The size from which on such a value has a block of its own, in bytes.
    large_bytes: usize,
    large_values: LargeValues,
    foreign_uses: ForeignUses,
    /// True if a repeated value is not stored again.
    shares_repeated: bool,
    values: ValueBlockBuilder,
    /// The place of the newest value block among all blocks.
    values_place: u32,
    /// The number of finished data blocks and value blocks.
    blocks: u32,
    /// The version of the format that the contents need.
    version: u32,
    /// The lengths of the blocks that the index does not list yet, encoded.
    lengths: Vec<u8>,
    /// True after a data block, until the next entry determines how short its index entry can be.
    is_unindexed: bool,
    last_key: Vec<u8>,
    last_seq: Seq,
    scratch: Vec<u8>,
}

impl TableBuilder {
    /// Begins table `id` in an empty file. `level` determines the compression of its data blocks.
    pub(crate) fn new(id: u64, file: Arc<dyn File>, level: usize, options: &Options) -> Self {
        TableBuilder {
            output: TableOutput::new(id, file),
            block_bytes: options.block_bytes,
            bits_per_key: options.bloom_bits_per_key,
            block: BlockBuilder::new(RESTART_INTERVAL),
            held: HeldBlocks::default(),
            index: BlockBuilder::new(INDEX_RESTART_INTERVAL),
            bloom: BloomBuilder::default(),
            compressor: Compressor::new(options.compression_of(level)),
            properties: Properties::default(),
            tombstones: RangeTombstones::default(),
            tombstones_bytes: 0,
            separate_bytes: usize::MAX,
            large_bytes: large_bytes(options),
            large_values: LargeValues::default(),
            foreign_uses: ForeignUses::default(),
            shares_repeated: false,
            values: ValueBlockBuilder::new(options.compression_of(level)),
            values_place: 0,
            blocks: 0,
            version: PLAIN_VERSION,
            lengths: Vec::new(),
            is_unindexed: false,
            last_key: Vec::new(),
            last_seq: 0,
            scratch: Vec::new(),
        }
    }

    /// Stores values of at least this size in value blocks.
    pub(crate) fn separate_values(mut self, bytes_min: usize) -> Self {
        self.separate_bytes = bytes_min.max(1);
        self
    }

    /// Sets whether the versions of a key share such a value if only its head differs.
    pub(crate) fn share_repeated_values(mut self, shares: bool) -> Self {
        self.shares_repeated = shares;
        self
    }

    /// Adds a version whose value continues with `tail`. It must follow all that were added.
    /// [`Self::drain`] must be called afterwards.
    pub(crate) fn add(&mut self, entry: KeyVersion<'_>, tail: &[u8]) {
        let value = [entry.value.unwrap_or_default(), tail];
        let length = value[0].len() + tail.len();
        if length >= self.separate_bytes {
            self.begin_entry(entry, 0);
            let start = self.add_separately(value, length);
            put_reference(&mut self.scratch, self.values_place, start, value);
            self.add_reference(entry);
        } else {
            self.begin_entry(entry, length);
            self.block.add(entry.with_tail(tail, &mut self.scratch));
            self.scratch.clear();
        }
        self.end_entry(entry);
    }

    /// Does the same for a version whose value stays in a value file.
    pub(crate) fn add_foreign(
        &mut self,
        entry: KeyVersion<'_>,
        value: &ValueReference,
        file: ValueFile,
    ) {
        self.begin_entry(entry, 0);
        value.put_foreign(&mut self.scratch);
        self.add_reference(entry);
        let used_bytes = self.foreign_uses.count(value);
        self.large_values
            .files
            .add(ValueFile { used_bytes, ..file });
        self.version = self.version.max(value.version).max(VALUE_FILES_VERSION);
        self.end_entry(entry);
    }

    /// Prepares the data block for a version with so many bytes beside its key.
    fn begin_entry(&mut self, entry: KeyVersion<'_>, value_bytes: usize) {
        let is_first = self.properties.entries == 0;
        let last = (self.last_key.as_slice(), self.last_seq);
        assert!(
            is_first || order(last, (entry.key, entry.seq)).is_lt(),
            "versions are added to a table in their order"
        );
        let bytes = entry.key.len() + value_bytes;
        if bytes >= self.data_block_bytes(entry.key) && !self.block.is_empty() {
            self.cut_block();
        }
        if std::mem::take(&mut self.is_unindexed) {
            self.held.separate_from(entry.key);
            // Without value blocks, each follows the one before it anyway.
            if self.held.is_full() || self.lengths.is_empty() {
                self.place_blocks();
            }
        }
        self.count(entry, is_first);
    }

    fn end_entry(&mut self, entry: KeyVersion<'_>) {
        self.last_key.clear();
        self.last_key.extend_from_slice(entry.key);
        self.last_seq = entry.seq;
        if self.block.len() >= self.data_block_bytes(entry.key) {
            self.cut_block();
        }
    }

    /// Returns the size from which on a data block ends with this key, in bytes.
    fn data_block_bytes(&self, key: &[u8]) -> usize {
        self.block_bytes
            * (key.len() / USUAL_KEY_BYTES)
                .clamp(1, rare::bound("the growth of blocks", BLOCK_GROWTH_MAX, 1))
    }

    /// Adds a value of this length to the newest value block, unless it is there already. Returns its start.
    fn add_separately(&mut self, value: [&[u8]; 2], length: usize) -> usize {
        if self.shares_repeated
            && let Some(start) = self.values.find_repeated(value)
        {
            rare::probe("a table has a repeated value");
            self.version = REPEATED_VALUES_VERSION;
            return start;
        }
        let is_large = length >= self.large_bytes;
        if is_large {
            self.cut_values();
        }
        self.values_place = self.blocks;
        let start = self.values.add(value);
        if is_large {
            let before = self.output.bytes();
            self.cut_values();
            self.large_values.own_bytes += self.output.bytes() - before;
        } else if self.values.open_bytes() >= self.block_bytes {
            self.cut_values();
        }
        start
    }

    /// Adds a version with the reference in `scratch` to the data block.
    fn add_reference(&mut self, entry: KeyVersion<'_>) {
        self.block.add_reference(KeyVersion {
            value: Some(&self.scratch),
            ..entry
        });
        self.scratch.clear();
    }

    /// Adds a fragment of range tombstones. It must follow all that were added.
    pub(crate) fn add_range_tombstone(&mut self, fragment: Fragment) {
        self.tombstones_bytes += fragment.bytes();
        let is_behind = self.tombstones.push(fragment);
        assert!(is_behind, "fragments are added to a table in their order");
    }

    /// Cuts off the part of the range tombstones from `key` on, which belongs into the next table.
    pub(crate) fn split_range_tombstones(&mut self, key: &[u8]) -> Option<Fragment> {
        self.tombstones.split_last(key)
    }

    /// True if the last version is one of this key.
    pub(crate) fn ends_with(&self, key: &[u8]) -> bool {
        self.properties.entries > 0 && self.last_key == key
    }

    /// The size of the table so far, with its values in other files and without the blocks behind its data.
    pub(crate) fn bytes(&self) -> usize {
        let open = self.block.len() + self.held.bytes() + self.values.open_bytes();
        let stored = self.output.bytes() + self.large_values.files.used_bytes();
        stored as usize + open + self.tombstones_bytes
    }

    /// Writes finished blocks to the file if there are enough of them.
    pub(crate) async fn drain(&mut self) -> Result<()> {
        self.output.drain().await
    }

    /// Completes the table and makes it durable. Its name in the directory is not durable yet.
    pub(crate) async fn finish(mut self) -> Result<TableInfo> {
        if !self.block.is_empty() {
            self.cut_block();
        }
        if self.is_unindexed {
            self.place_blocks();
            // Nothing fits between a key and the same key with a zero byte behind it.
            self.properties.end = [&self.last_key[..], &[0]].concat().into();
        }
        self.properties
            .add_range_tombstones(self.tombstones.fragments());
        let properties = &self.properties;
        assert!(
            properties.entries > 0 || properties.range_tombstones > 0,
            "a table is not empty"
        );
        let footer = self.add_tail();
        self.output.finish(&footer).await?;
        Ok(TableInfo {
            id: self.output.id,
            bytes: self.output.bytes(),
            properties: self.properties,
            values: self.large_values,
        })
    }

    /// Adds filter, properties and index, and returns the footer. They are read once and stay in memory, so
    /// compressing them would save little.
    fn add_tail(&mut self) -> Footer {
        let mut payload = Vec::new();
        self.bloom.finish(self.bits_per_key, &mut payload);
        let filter = self.add_plain_block(&mut payload);
        self.properties.encode(&mut payload);
        let properties = self.add_plain_block(&mut payload);
        let index = (self.properties.entries > 0).then(|| {
            self.index.finish(&mut payload);
            self.add_plain_block(&mut payload)
        });
        let tombstones = (!self.tombstones.is_empty()).then(|| {
            fragments::encode(&self.tombstones, &mut payload);
            self.add_plain_block(&mut payload)
        });
        let length = |block: Handle| u32::try_from(block.length).expect("under 4 GiB");
        Footer {
            filter_offset: filter.offset,
            filter_length: length(filter),
            properties_length: length(properties),
            index_length: index.map_or(0, length),
            tombstones_length: tombstones.map_or(0, length),
            id: self.output.id,
            version: self.version,
        }
    }

    fn count(&mut self, entry: KeyVersion<'_>, is_first: bool) {
        let properties = &mut self.properties;
        if is_first {
            properties.smallest = Bytes::copy_from_slice(entry.key);
            properties.seq_min = entry.seq;
        }
        if is_first || self.last_key != entry.key {
            properties.keys += 1;
            self.bloom.add(entry.key);
            self.values.next_key();
        }
        properties.entries += 1;
        properties.tombstones += u64::from(entry.value.is_none());
        properties.seq_min = properties.seq_min.min(entry.seq);
        properties.seq_max = properties.seq_max.max(entry.seq);
    }

    /// Closes the current data block, and the value block that it may refer to.
    fn cut_block(&mut self) {
        self.cut_values();
        let last = (self.last_key.as_slice(), self.last_seq);
        self.held.push(&mut self.block, last);
        self.is_unindexed = true;
    }

    /// Closes the current value block, if there is one.
    fn cut_values(&mut self) {
        let Some((compression, stored)) = self.values.close() else {
            return;
        };
        let block = self.output.add(compression, stored);
        self.list(block);
        self.version = self.version.max(VALUE_BLOCKS_VERSION);
        rare::probe("a table has a value block");
    }

    /// Has the next entry of the index list a block.
    fn list(&mut self, block: Handle) {
        put_varint(&mut self.lengths, block.length);
        self.blocks += 1;
    }

    /// Adds a block without compression, and empties `payload`.
    fn add_plain_block(&mut self, payload: &mut Vec<u8>) -> Handle {
        let block = self.output.add(Compression::None, payload);
        payload.clear();
        block
    }

    /// Adds the held data blocks to the file and to the index.
    fn place_blocks(&mut self) {
        for held in self.held.take() {
            let (compression, stored) = self.compressor.compress(&held.payload);
            let block = self.output.add(compression, stored);
            self.list(block);
            self.index.add(KeyVersion {
                key: &held.separator.0,
                seq: held.separator.1,
                value: Some(&self.lengths),
            });
            self.lengths.clear();
        }
    }
}
