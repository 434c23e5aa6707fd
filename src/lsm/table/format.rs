//! The format of a table. All integers are little-endian; *varint* is LEB128.
//!
//! ```text
//! table    = data block … data block │ filter block │ properties block │ index block
//!            │ tombstones block │ footer
//!            missing are the index if there are no versions, and the tombstones block if there
//!            are no range tombstones; from version 3 on, value blocks may precede any data block
//!
//! block    = stored │ compression u8 │ checksum u32
//!            stored:      the payload as it is (compression 0), or its length varint and its
//!                         compressed bytes: LZ4 (1) or Zstandard (2)
//!            checksum:    CRC-32 of table id u64, offset of the block u64, stored, compression;
//!                         so that a block of another file or offset is never valid here
//!
//! payload of a data block, and of the index block:
//!            entry … entry │ restart … restart │ common u32 │ number of restarts u32
//!            restart:     offset u32 of an entry whose key is stored in full (the first
//!                         is 0) │ its head u32: the four bytes of its key behind those that all
//!                         keys share, the first the most significant, padded with zeros; a
//!                         search bisects the heads
//!            common:      the length of the prefix that the first and the last key share
//! entry    = shared varint │ rest varint │ seq varint │ tag varint │ key's rest │ value
//!            shared:      the length of the prefix that its key shares with the key before
//!            tag:         0 for a tombstone, else 1 + the length of the value; 2^32 more if a
//!                         reference stands in place of the value
//! reference = block varint │ start varint │ length varint │ head
//!            block:       the place of a value block among the data blocks and value blocks
//!            head:        the first 36 bytes of the value; in version 5 the block may have others there
//!            or, from version 4 on, into a value file (`large_values.rs`):
//!            file id varint │ offset of the block varint │ 0 │ length of the block varint
//!            │ start varint │ length varint │ head
//!
//! payload of a value block:  value … value
//!
//! index:     one entry per data block, in order. Its key and seq are at or behind all of that
//!            block and before all of the next; its value is the lengths of the value blocks
//!            in front of the block, then its own, each a varint with the trailer included. The
//!            first block begins at 0, and each where the one before it ends
//!
//! payload of the filter block:      probes u8 │ lines of 64 bytes (see `bloom.rs`); neither if there
//!            is no filter but a zero
//! payload of the properties block:  entries varint │ keys varint │ tombstones varint
//!            │ range tombstones varint │ smallest seq varint │ largest seq varint
//!            │ smallest key (length varint, bytes) │ end (length varint, bytes)
//!            end:         the first key behind all versions and range tombstones
//!
//! payload of the tombstones block:  fragment …
//! fragment = start (length varint, bytes) │ end (length varint, bytes) │ count varint
//!            │ number varint │ difference varint …
//!            it covers keys from start on and before end; the largest number comes first, then the
//!            difference of each to the one before
//!
//! footer   = offset of the filter block u64 │ lengths of filter, properties, index and tombstones
//!            block, each u32, 0 if missing │ table id u64 │ checksum u32 │ version u32 │ magic 8 bytes
//!            checksum:    CRC-32 of the rest of the footer
//!            version:     5 if the table may have repeated values, 4 if it refers to a value file,
//!                         3 if it has value blocks, else 2
//! ```

use bytes::Bytes;

use crate::codec::{self, DecodeError, Decoder, put_bytes, put_varint};

use super::compression::Compression;
use crate::lsm::{key_version::Seq, range_tombstones::Fragment};

/// The last bytes of every table.
pub(super) const MAGIC: [u8; 8] = *b"sisTABLE";

/// The newest version of this format.
pub(super) const VERSION: u32 = REPEATED_VALUES_VERSION;

/// The version of a table that may have repeated values.
pub(super) const REPEATED_VALUES_VERSION: u32 = 5;

/// The version of a table that refers to value files, which release 0.3 reads.
pub(super) const VALUE_FILES_VERSION: u32 = 4;

/// The version of a table whose value blocks are all its own.
pub(super) const VALUE_BLOCKS_VERSION: u32 = 3;

/// The version of a table without value blocks, which release 0.2 reads.
pub(super) const PLAIN_VERSION: u32 = 2;

/// The length of the footer.
pub(super) const FOOTER_BYTES: usize = 48;

/// The bytes behind a block's payload.
pub(super) const TRAILER_BYTES: usize = 5;

/// The location of a block, trailer included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Handle {
    /// The offset of its first byte.
    pub(super) offset: u64,
    /// Its length in bytes.
    pub(super) length: u64,
}

/// The footer of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Footer {
    /// The offset at which the data blocks end and the filter block begins.
    pub(super) filter_offset: u64,
    /// The length of the filter block.
    pub(super) filter_length: u32,
    /// The length of the properties block behind it.
    pub(super) properties_length: u32,
    /// The length of the index block behind that.
    pub(super) index_length: u32,
    /// The length of the tombstones block behind that; 0 if there is none.
    pub(super) tombstones_length: u32,
    /// The id of the table.
    pub(super) id: u64,
    /// The version of its format.
    pub(super) version: u32,
}

/// The properties of a table, which it stores itself and the manifest repeats.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Properties {
    /// The number of versions.
    pub(crate) entries: u64,
    /// The number of different keys.
    pub(crate) keys: u64,
    /// The number of tombstones among the versions.
    pub(crate) tombstones: u64,
    /// The number of fragments of range tombstones, which are not among the versions.
    pub(crate) range_tombstones: u64,
    /// The smallest number of any version or range tombstone.
    pub(crate) seq_min: Seq,
    /// The largest number of any version or range tombstone.
    pub(crate) seq_max: Seq,
    /// The first key of any version or range tombstone.
    pub(crate) smallest: Bytes,
    /// The first key behind all versions and range tombstones.
    pub(crate) end: Bytes,
}

/// The reason why the end of a file is not a valid footer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BadFooter {
    /// The table has another format version.
    Version(u32),
    /// The footer is corrupt.
    Corrupt(DecodeError),
}

/// Appends a block of table `id` at `offset`, with these stored bytes.
pub(super) fn put_block(
    out: &mut Vec<u8>,
    stored: &[u8],
    compression: Compression,
    id: u64,
    offset: u64,
) {
    let start = out.len();
    out.extend_from_slice(stored);
    out.push(compression.byte());
    let checksum = checksum(&out[start..], id, offset);
    out.extend_from_slice(&checksum.to_le_bytes());
}

/// Checks a block that was read from `offset` of table `id`. Returns its compression and the stored
/// bytes.
pub(super) fn unseal(
    block: &Bytes,
    id: u64,
    offset: u64,
) -> Result<(Compression, Bytes), DecodeError> {
    let error = |what| DecodeError { what, offset: 0 };
    let (sealed, stored) = block
        .split_last_chunk::<4>()
        .ok_or(error("a block is longer than its checksum"))?;
    if checksum(sealed, id, offset) != u32::from_le_bytes(*stored) {
        return Err(error("the checksum of a block"));
    }
    let (byte, stored) = sealed
        .split_last()
        .ok_or(error("a block is longer than its checksum"))?;
    let compression = Compression::of(*byte).ok_or(error("a known kind of compression"))?;
    Ok((compression, block.slice(..stored.len())))
}

fn checksum(sealed: &[u8], id: u64, offset: u64) -> u32 {
    let place = codec::checksum(&id.to_le_bytes());
    let place = codec::checksum_append(place, &offset.to_le_bytes());
    codec::checksum_append(place, sealed)
}

impl Properties {
    /// Appends the payload of the properties block.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for number in [
            self.entries,
            self.keys,
            self.tombstones,
            self.range_tombstones,
            self.seq_min,
            self.seq_max,
        ] {
            put_varint(out, number);
        }
        put_bytes(out, &self.smallest);
        put_bytes(out, &self.end);
    }

    /// Adds range tombstones, after all versions were counted.
    pub(super) fn add_range_tombstones(&mut self, fragments: &[Fragment]) {
        if let ([first, ..], [.., last]) = (fragments, fragments) {
            if self.entries == 0 || first.start < self.smallest {
                self.smallest = first.start.clone();
            }
            if self.end < last.end {
                self.end = last.end.clone();
            }
        }
        let is_first = self.entries == 0;
        let seqs = fragments.iter().flat_map(|fragment| &fragment.seqs);
        if let (Some(min), Some(max)) = (seqs.clone().min(), seqs.max()) {
            self.seq_min = match is_first {
                true => *min,
                false => self.seq_min.min(*min),
            };
            self.seq_max = self.seq_max.max(*max);
        }
        self.range_tombstones = fragments.len() as u64;
    }

    /// True if a key lies behind everything in the table.
    pub(crate) fn ends_before(&self, key: &[u8]) -> bool {
        &self.end[..] <= key
    }

    /// Parses the payload of a properties block.
    pub(super) fn decode(payload: Bytes) -> Result<Properties, DecodeError> {
        let mut decoder = Decoder::new(payload);
        let properties = Properties::take(&mut decoder)?;
        decoder.finish()?;
        Ok(properties)
    }

    /// Parses properties inside other data.
    pub(crate) fn take(decoder: &mut Decoder) -> Result<Properties, DecodeError> {
        Ok(Properties {
            entries: decoder.varint("the number of entries")?,
            keys: decoder.varint("the number of keys")?,
            tombstones: decoder.varint("the number of tombstones")?,
            range_tombstones: decoder.varint("the number of range tombstones")?,
            seq_min: decoder.varint("the smallest seq")?,
            seq_max: decoder.varint("the largest seq")?,
            smallest: decoder.bytes("the smallest key")?,
            end: decoder.bytes("the end of the keys")?,
        })
    }
}

impl Footer {
    /// Encodes the footer.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(FOOTER_BYTES);
        out.extend_from_slice(&self.filter_offset.to_le_bytes());
        for length in [
            self.filter_length,
            self.properties_length,
            self.index_length,
            self.tombstones_length,
        ] {
            out.extend_from_slice(&length.to_le_bytes());
        }
        out.extend_from_slice(&self.id.to_le_bytes());
        let checksum = Footer::checksum(&out, self.version);
        out.extend_from_slice(&checksum.to_le_bytes());
        out.extend_from_slice(&self.version.to_le_bytes());
        out.extend_from_slice(&MAGIC);
        out
    }

    /// Parses the last bytes of a file.
    pub(super) fn decode(bytes: Bytes) -> Result<Footer, BadFooter> {
        let fields_length = FOOTER_BYTES - 16;
        let fields = bytes.slice(..fields_length.min(bytes.len()));
        let mut decoder = Decoder::new(bytes);
        let footer = Footer::decode_fields(&mut decoder)?;
        let checksum = decoder.u32("the checksum of the footer")?;
        let version = decoder.u32("the version of the table")?;
        if decoder.take(MAGIC.len(), "the magic of a table")? != MAGIC[..] {
            return Err(decoder.error("the magic of a table").into());
        }
        // The checksum comes first: a damaged version is damage, which a node repairs by itself.
        if checksum != Footer::checksum(&fields, version) {
            return Err(decoder.error("the checksum of the footer").into());
        }
        if !(PLAIN_VERSION..=VERSION).contains(&version) {
            return Err(BadFooter::Version(version));
        }
        decoder.finish()?;
        Ok(Footer { version, ..footer })
    }

    fn decode_fields(decoder: &mut Decoder) -> Result<Footer, DecodeError> {
        Ok(Footer {
            filter_offset: decoder.u64("the offset of the filter")?,
            filter_length: decoder.u32("the length of the filter")?,
            properties_length: decoder.u32("the length of the properties")?,
            index_length: decoder.u32("the length of the index")?,
            tombstones_length: decoder.u32("the length of the range tombstones")?,
            id: decoder.u64("the id of the table")?,
            version: 0,
        })
    }

    fn checksum(fields: &[u8], version: u32) -> u32 {
        codec::checksum_append(codec::checksum(fields), &version.to_le_bytes())
    }

    /// The size of the blocks behind the data together with the footer, in bytes.
    pub(super) fn tail_bytes(&self) -> u64 {
        let lengths = [
            self.filter_length,
            self.properties_length,
            self.index_length,
            self.tombstones_length,
        ];
        lengths.map(u64::from).iter().sum::<u64>() + FOOTER_BYTES as u64
    }
}

impl From<DecodeError> for BadFooter {
    fn from(error: DecodeError) -> Self {
        BadFooter::Corrupt(error)
    }
}
