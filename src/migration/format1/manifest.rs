//! The manifest of the storage engine: the live tables, and the metadata of their owner.
//!
//! ```text
//! manifest   magic "sisMANIF" | version u32 | epoch u64 | checksum u32 | frame …
//! frame      epoch u64 | own offset u64 | durable length u64 | length u32 | edit, or nothing | checksum u32
//! edit       next id varint | 0 u8, or 1 u8 and metadata bytes | count varint | removed id varint …
//!            | count varint | added table …
//! table      level u8 | id varint | file length varint | six varints | smallest key bytes | end bytes
//! ```
//!
//! A bad frame is a torn tail, unless a frame behind it records that it had been durable. Format 2 has the same layout.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    error::{Result, damaged, undecodable},
    source::{crc32c, flag, header, list, read_whole},
};
use crate::{
    codec::{self, DecodeError, Decoder, put_bytes, put_varint},
    env::Disk,
};

/// The name of the file.
pub(super) const FILE: &str = "manifest";

const MAGIC: &[u8; 8] = b"sisMANIF";
const HEADER_BYTES: usize = 24;

/// The result of all edits.
#[derive(Default)]
pub(super) struct OldCatalog {
    /// The live tables by id.
    pub tables: BTreeMap<u64, ListedTable>,
    /// The owner's metadata; empty if nothing was flushed.
    pub metadata: Bytes,
    /// The id of the next table.
    next_id: u64,
}

/// A table as the manifest lists it.
pub(super) struct ListedTable {
    /// The id, which names the file.
    pub id: u64,
    /// The length of the file.
    pub bytes: u64,
    /// The whole encoded description, with level and properties.
    encoded: Bytes,
}

/// A valid frame.
struct OldFrame {
    /// The length up to which the file was durable before the frame was written.
    durable: u64,
    /// An edit, or nothing.
    payload: Bytes,
    /// The offset of the next frame.
    end: usize,
}

impl OldCatalog {
    /// Reads the manifest in `dir`.
    pub async fn read(disk: &dyn Disk, dir: &str) -> Result<OldCatalog> {
        let path = format!("{dir}/{FILE}");
        let file = read_whole(disk, &path).await?;
        let mut content = header(&path, &file.slice(..HEADER_BYTES.min(file.len())), MAGIC)?;
        let epoch = content.u64("an epoch").map_err(undecodable(&path, 0))?;
        let (mut catalog, mut at) = (OldCatalog::default(), HEADER_BYTES);
        while let Some(frame) = frame(&file, epoch, at) {
            let applied = catalog.apply(frame.payload);
            applied.map_err(undecodable(&path, at as u64))?;
            at = frame.end;
        }
        // The length of a bad frame is unreliable, so the next one may be anywhere.
        let mut later = (at..file.len()).filter_map(|place| frame(&file, epoch, place));
        // The first frame was durable before the file had its name.
        match at == HEADER_BYTES || later.any(|frame| frame.durable > at as u64) {
            true => Err(damaged(&path, at as u64, "the checksum of an edit")),
            false => Ok(catalog),
        }
    }

    /// The length of all tables in bytes.
    pub fn table_bytes(&self) -> u64 {
        let lengths = self.tables.values().map(|table| table.bytes);
        lengths.fold(0, u64::saturating_add)
    }

    /// Encodes a manifest of format 2 with the same tables and this metadata.
    pub fn to_format_2(&self, metadata: &[u8]) -> Vec<u8> {
        let mut edit = Vec::new();
        put_varint(&mut edit, self.next_id);
        edit.push(1);
        put_bytes(&mut edit, metadata);
        put_varint(&mut edit, 0);
        put_varint(&mut edit, self.tables.len() as u64);
        for table in self.tables.values() {
            edit.extend_from_slice(&table.encoded);
        }
        let epoch = 1_u64.to_le_bytes();
        let header = [&MAGIC[..], &2_u32.to_le_bytes(), &epoch].concat();
        let (at, length) = (HEADER_BYTES as u64, edit.len() as u32);
        let head = [epoch, at.to_le_bytes(), [0; 8]].concat();
        let frame = [&head[..], &length.to_le_bytes(), &edit].concat();
        let sealed = |part: &[u8]| [part, &codec::checksum(part).to_le_bytes()].concat();
        [sealed(&header), sealed(&frame)].concat()
    }

    fn apply(&mut self, edit: Bytes) -> std::result::Result<(), DecodeError> {
        if edit.is_empty() {
            return Ok(());
        }
        let mut input = Decoder::new(edit.clone());
        self.next_id = input.varint("the next table id")?;
        if flag(&mut input)? {
            self.metadata = input.bytes("metadata")?;
        }
        for id in list(&mut input, |input| input.varint("a removed table"))? {
            let removed = self.tables.remove(&id);
            removed.ok_or(input.error("a removed table that was not there"))?;
        }
        let added = list(&mut input, |input| table(input, &edit))?;
        let added = added.into_iter().map(|table| (table.id, table));
        self.tables.extend(added);
        input.finish()
    }
}

/// Decodes the next table of `edit`.
fn table(input: &mut Decoder, edit: &Bytes) -> std::result::Result<ListedTable, DecodeError> {
    let begin = input.offset();
    input.u8("the level of a table")?;
    let id = input.varint("the id of a table")?;
    let bytes = input.varint("the length of a table")?;
    for _ in 0..6 {
        input.varint("a property of a table")?;
    }
    input.bytes("the smallest key of a table")?;
    input.bytes("the end of a table")?;
    let encoded = edit.slice(begin..input.offset());
    Ok(ListedTable { id, bytes, encoded })
}

/// Returns the frame at offset `at`, or `None` if there is no valid one.
fn frame(file: &Bytes, epoch: u64, at: usize) -> Option<OldFrame> {
    let mut input = Decoder::new(file.slice(at..));
    if input.u64("an epoch").ok()? != epoch || input.u64("an offset").ok()? != at as u64 {
        return None;
    }
    let durable = input.u64("a durable length").ok()?;
    let length = input.u32("a length").ok()?;
    let payload = input.take(length as usize, "an edit").ok()?;
    let expected = crc32c(&[&file[at..at + input.offset()]]);
    (input.u32("a checksum").ok()? == expected).then(|| OldFrame {
        durable,
        payload,
        end: at + input.offset(),
    })
}
