//! An edit: one atomic change of the tables and the metadata.
//!
//! ```text
//! edit     = next id varint │ metadata │ removed count varint │ table id varint …
//!            │ added count varint │ table …
//! metadata = 0 u8: unchanged; or 1 u8 │ length varint │ bytes
//! table    = level u8 │ table id varint │ length of the file varint
//!            │ its properties, as in its properties block (`table/format.rs`)
//!            │ in version 3, if 128 is added to the level: its large values (`table/large_values.rs`)
//! ```

use bytes::Bytes;

use crate::{
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    lsm::{
        table::{LargeValues, Properties, TableInfo},
        version::LEVELS,
    },
};

/// The bit in the level of a table that has large values.
const HAS_LARGE_VALUES: u8 = 0x80;

/// An atomic change of the tables and the metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Edit {
    /// The id of the next table; all tables so far have lower ids.
    pub(crate) next_id: u64,
    /// The new metadata; `None` leaves it as it is.
    pub(crate) metadata: Option<Bytes>,
    /// The ids of the tables to remove.
    pub(crate) removed: Vec<u64>,
    /// The tables to add, with their levels.
    pub(crate) added: Vec<(usize, TableInfo)>,
}

impl Edit {
    /// Encodes the edit.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put_varint(&mut out, self.next_id);
        match &self.metadata {
            None => out.push(0),
            Some(metadata) => {
                out.push(1);
                put_bytes(&mut out, metadata);
            }
        }
        put_varint(&mut out, self.removed.len() as u64);
        self.removed.iter().for_each(|id| put_varint(&mut out, *id));
        put_varint(&mut out, self.added.len() as u64);
        for (level, info) in &self.added {
            put_table(&mut out, *level, info);
        }
        out
    }

    /// Parses an edit.
    pub(super) fn decode(payload: Bytes) -> Result<Edit, DecodeError> {
        let mut decoder = Decoder::new(payload);
        let next_id = decoder.varint("the next table id")?;
        let metadata = match decoder.u8("metadata or none")? {
            0 => None,
            1 => Some(decoder.bytes("metadata")?),
            _ => return Err(decoder.error("metadata or none")),
        };
        let mut edit = Edit {
            next_id,
            metadata,
            ..Edit::default()
        };
        for _ in 0..decoder.varint("the number of removed tables")? {
            edit.removed.push(decoder.varint("a removed table")?);
        }
        for _ in 0..decoder.varint("the number of added tables")? {
            edit.added.push(table(&mut decoder)?);
        }
        decoder.finish()?;
        Ok(edit)
    }
}

fn put_table(out: &mut Vec<u8>, level: usize, info: &TableInfo) {
    let has_large = !info.values.is_empty();
    out.push(level as u8 | if has_large { HAS_LARGE_VALUES } else { 0 });
    put_varint(out, info.id);
    put_varint(out, info.bytes);
    info.properties.encode(out);
    if has_large {
        info.values.encode(out);
    }
}

fn table(decoder: &mut Decoder) -> Result<(usize, TableInfo), DecodeError> {
    let byte = decoder.u8("the level of a table")?;
    let level = usize::from(byte & !HAS_LARGE_VALUES);
    if level >= LEVELS {
        return Err(decoder.error("a level that exists"));
    }
    let info = TableInfo {
        id: decoder.varint("the id of a table")?,
        bytes: decoder.varint("the length of a table")?,
        properties: Properties::take(decoder)?,
        values: match byte & HAS_LARGE_VALUES {
            0 => LargeValues::default(),
            _ => LargeValues::take(decoder)?,
        },
    };
    Ok((level, info))
}
