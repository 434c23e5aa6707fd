//! A table of the storage engine.
//!
//! ```text
//! table     data block … | filter block | properties block | [index block] | [range tombstones block] | footer
//! block     stored | compression u8 | checksum u32 of table id u64, offset u64, stored and compression
//! stored    the payload (compression 0), or its length varint and its bytes as LZ4 (1)
//!           or Zstandard (2) packed them
//! payload   of data and index: entry … | restart u64 … | u32 | number of restarts u32
//! entry     shared varint | rest varint | seq varint | 0, or 1 + length of the value, varint | rest of the key | value
//! footer    offset of the filter u64 | lengths of the four last blocks u32, 0 if missing | table id u64
//!           | checksum u32 of all before it and the version | version u32 | magic "sisTABLE"
//! ```
//!
//! The index has an entry for each data block, whose value is the block's length as a varint. Format 2 has the same layout,
//! so a copy only gets new checksums and keeps the compression, the filter and the range tombstones.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;

use super::{
    error::{Result, damaged, undecodable, unreadable, unwritable},
    manifest::ListedTable,
    source::{VERSION, crc32c, rest},
};
use crate::{
    codec::{self, DecodeError, Decoder},
    env::{Disk, File},
    lsm::OwnedEntry,
};

const MAGIC: &[u8; 8] = b"sisTABLE";
const FOOTER_BYTES: usize = 48;
/// The length of the footer before its checksum.
const FIELDS_BYTES: usize = 32;
/// The longest payload that release 0.1 compressed.
const EXPANDED_BYTES_MAX: u64 = 16 << 20;
/// A copy is written in pieces of about this size, in bytes.
const WRITE_BYTES: usize = 1 << 20;

/// An open table whose footer and index are verified.
pub(super) struct OldTable {
    /// The path below the source.
    pub path: String,
    /// The places of the data blocks.
    pub data: Vec<Range<u64>>,
    /// The places of filter, properties, index and range tombstones; empty for a missing block.
    tail: [Range<u64>; 4],
    /// The footer before its checksum.
    fields: Bytes,
    id: u64,
    file: Arc<dyn File>,
}

impl OldTable {
    /// Opens a table in `dir`.
    pub async fn open(disk: &dyn Disk, dir: &str, listed: &ListedTable) -> Result<OldTable> {
        let path = format!("{dir}/{:012}.table", listed.id);
        let file = disk.open(&path).await.map_err(unreadable)?;
        let length = file.length().await.map_err(unreadable)?;
        if length != listed.bytes {
            let what = "its length differs from that in the manifest";
            return Err(damaged(&path, length.min(listed.bytes), what));
        }
        let at = length.saturating_sub(FOOTER_BYTES as u64);
        let footer = file.read_at(at, FOOTER_BYTES).await.map_err(unreadable)?;
        let tail = tail(&footer, listed.id, at).map_err(undecodable(&path, at))?;
        let mut table = OldTable {
            path,
            data: Vec::new(),
            tail,
            fields: footer.slice(..FIELDS_BYTES),
            id: listed.id,
            file,
        };
        table.data = table.read_index().await?;
        Ok(table)
    }

    /// Returns true if the table deletes ranges of keys.
    pub fn has_range_tombstones(&self) -> bool {
        !self.tail[3].is_empty()
    }

    /// Reads the versions in a block.
    pub async fn versions(&self, place: &Range<u64>) -> Result<Vec<OwnedEntry>> {
        let versions = expand(self.block(place).await?).and_then(entries);
        versions.map_err(undecodable(&self.path, place.start))
    }

    /// Writes the table in format 2 under the same path of `target`, and syncs the file.
    pub async fn copy_to(&self, target: &dyn Disk) -> Result<()> {
        let copy = target.create(&self.path).await.map_err(unwritable)?;
        let mut out = Vec::new();
        let places = self.data.iter().chain(&self.tail);
        for place in places.filter(|place| !place.is_empty()) {
            let block = self.block(place).await?;
            let checksum = codec::checksum_append(codec::checksum(&self.salt(place)), &block);
            out.extend_from_slice(&block);
            out.extend_from_slice(&checksum.to_le_bytes());
            if out.len() >= WRITE_BYTES {
                copy.append(&out).await.map_err(unwritable)?;
                out.clear();
            }
        }
        let version = 2_u32.to_le_bytes();
        let checksum = codec::checksum_append(codec::checksum(&self.fields), &version);
        out.extend([&self.fields[..], &checksum.to_le_bytes(), &version, MAGIC].concat());
        copy.append(&out).await.map_err(unwritable)?;
        copy.sync().await.map_err(unwritable)
    }

    /// Returns the places of the data blocks, which fill the file up to the filter.
    async fn read_index(&self) -> Result<Vec<Range<u64>>> {
        let [filter, _, index, _] = &self.tail;
        let entries = match index.is_empty() {
            true => Vec::new(),
            false => self.versions(index).await?,
        };
        let (mut places, mut end) = (Vec::with_capacity(entries.len()), 0_u64);
        for (_, _, value) in entries {
            let length = Decoder::new(value.unwrap_or_default()).varint("the length of a block");
            let length = length.map_err(undecodable(&self.path, index.start))?;
            places.push(advance(&mut end, length));
        }
        let what = "the index does not cover the data";
        match end == filter.start {
            true => Ok(places),
            false => Err(damaged(&self.path, index.start, what)),
        }
    }

    /// Reads and verifies a block. Returns it without its checksum.
    async fn block(&self, place: &Range<u64>) -> Result<Bytes> {
        let read = self
            .file
            .read_at(place.start, (place.end - place.start) as usize);
        let block = read.await.map_err(unreadable)?;
        match block.split_last_chunk() {
            Some((body, sum)) if u32::from_le_bytes(*sum) == crc32c(&[&self.salt(place), body]) => {
                Ok(block.slice_ref(body))
            }
            _ => Err(damaged(&self.path, place.start, "the checksum of a block")),
        }
    }

    /// Returns the bytes that tie the checksum of a block to its table and its place.
    fn salt(&self, place: &Range<u64>) -> Vec<u8> {
        [self.id, place.start].map(u64::to_le_bytes).concat()
    }
}

/// Verifies the footer of table `id` at offset `at`. Returns the places of the blocks between the data and the footer.
fn tail(footer: &Bytes, id: u64, at: u64) -> std::result::Result<[Range<u64>; 4], DecodeError> {
    let mut input = Decoder::new(footer.clone());
    let mut end = input.u64("a footer")?;
    let mut next = || Ok(advance(&mut end, input.u32("a footer")?.into()));
    let places = [next()?, next()?, next()?, next()?];
    let is_in_place = input.u64("a footer")? == id && end == at;
    let checksum = input.u32("a footer")?;
    let version = VERSION.to_le_bytes();
    let is_valid = checksum == crc32c(&[&footer[..FIELDS_BYTES], &version])
        && rest(&mut input)? == [&version[..], MAGIC].concat();
    match is_valid && is_in_place {
        true => Ok(places),
        false => Err(input.error("the footer")),
    }
}

/// Returns the place of `length` bytes at `end`, and moves `end` behind it.
fn advance(end: &mut u64, length: u64) -> Range<u64> {
    let start = std::mem::replace(end, end.saturating_add(length));
    start..*end
}

/// Returns the payload of a block of a node, which is uncompressed or packed by LZ4, or of an index, which is uncompressed.
fn expand(block: Bytes) -> std::result::Result<Bytes, DecodeError> {
    let mut input = Decoder::new(block.slice(..block.len().saturating_sub(1)));
    match block.last() {
        Some(0) => rest(&mut input),
        Some(1) => {
            let length = input.varint("the length of a payload")?;
            let mut payload = vec![0; length.min(EXPANDED_BYTES_MAX) as usize];
            match lz4_flex::block::decompress_into(&rest(&mut input)?, &mut payload) {
                Ok(written) if written as u64 == length => Ok(payload.into()),
                _ => Err(input.error("a compressed block")),
            }
        }
        _ => Err(input.error("a compression that is not used here")),
    }
}

/// Decodes the entries of a payload.
pub(super) fn entries(payload: Bytes) -> std::result::Result<Vec<OwnedEntry>, DecodeError> {
    let length = payload.split_last_chunk().and_then(|(front, restarts)| {
        let restarts = u64::from(u32::from_le_bytes(*restarts));
        (front.len() as u64).checked_sub(8 * restarts + 4)
    });
    let (what, offset) = ("the restarts of a block", 0);
    let length = length.ok_or(DecodeError { what, offset })?;
    let mut input = Decoder::new(payload.slice(..length as usize));
    let (mut entries, mut key) = (Vec::new(), Bytes::new());
    while input.remaining() > 0 {
        let shared = input.varint("the shared length of a key")? as usize;
        let own = input.varint("the length of a key")? as usize;
        let (seq, tag) = (input.varint("a number")?, input.varint("a tag")?);
        let prefix = key.get(..shared).ok_or(input.error("a shared prefix"))?;
        key = [prefix, &input.take(own, "a key")?].concat().into();
        let value = tag.checked_sub(1);
        let value = value.map(|length| input.take(length as usize, "a value"));
        entries.push((key.clone(), seq, value.transpose()?));
    }
    Ok(entries)
}
