//! The places of a table's large values: its own file, and value files.
//!
//! A *value file* is a table that a compaction has replaced, and whose large values its successors refer to. So a
//! compaction moves keys, and leaves such values where they are (Lu and others, "WiscKey", 2016). There is no second kind
//! of file, and a flush writes one file as ever. `compaction/value_files.rs` decides when values are copied after all.
//!
//! ```text
//! large values = own bytes varint │ count varint │ value file …        ascending by id
//! value file   = id varint │ length of the file varint │ used bytes varint
//! ```

use std::collections::BTreeMap;

use crate::{
    codec::{DecodeError, Decoder, put_varint},
    env::rare,
    lsm::options::Options,
};

/// The name of the bounds that a simulation must lower together to get value files from its small values.
pub(crate) const LARGE_VALUES_BOUND: &str = "large values";

/// The large values of a table. Sizes are those of their blocks on the disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LargeValues {
    /// The size of those in the table's own file.
    pub(crate) own_bytes: u64,
    /// The files that have the others.
    pub(crate) files: ValueFiles,
}

/// Value files by their ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ValueFiles {
    files: BTreeMap<u64, ValueFile>,
    used_bytes: u64,
}

/// A value file, as some tables use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ValueFile {
    /// The id of the table that it was.
    pub(crate) id: u64,
    /// The length of the file.
    pub(crate) bytes: u64,
    /// The size of the blocks that these tables refer to.
    pub(crate) used_bytes: u64,
}

/// Returns the size from which on a separate value is large, and has a block of its own.
pub(crate) fn large_bytes(options: &Options) -> usize {
    rare::bound(LARGE_VALUES_BOUND, options.block_bytes, 2)
}

impl ValueFile {
    /// The size of all that these tables do not refer to.
    pub(crate) fn unused_bytes(&self) -> u64 {
        self.bytes.saturating_sub(self.used_bytes)
    }
}

impl ValueFiles {
    /// No files.
    #[cfg(test)]
    pub(crate) const NONE: &ValueFiles = &ValueFiles {
        files: BTreeMap::new(),
        used_bytes: 0,
    };

    /// Adds a use of a file.
    pub(crate) fn add(&mut self, file: ValueFile) {
        self.used_bytes = self.used_bytes.saturating_add(file.used_bytes);
        let add = |known: &mut ValueFile| {
            known.used_bytes = known.used_bytes.saturating_add(file.used_bytes);
        };
        self.files.entry(file.id).and_modify(add).or_insert(file);
    }

    /// The file with this id; `None` if it is not used.
    pub(crate) fn get(&self, id: u64) -> Option<ValueFile> {
        self.files.get(&id).copied()
    }

    /// The files, ascending by id.
    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = ValueFile> {
        self.files.values().copied()
    }

    /// The used bytes of all files.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.used_bytes
    }
}

impl FromIterator<ValueFile> for ValueFiles {
    fn from_iter<I: IntoIterator<Item = ValueFile>>(uses: I) -> Self {
        let mut files = ValueFiles::default();
        uses.into_iter().for_each(|file| files.add(file));
        files
    }
}

impl LargeValues {
    /// True if there are none.
    pub(crate) fn is_empty(&self) -> bool {
        *self == LargeValues::default()
    }

    /// Appends the encoding.
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.own_bytes);
        put_varint(out, self.files.iter().len() as u64);
        for file in self.files.iter() {
            for number in [file.id, file.bytes, file.used_bytes] {
                put_varint(out, number);
            }
        }
    }

    /// Parses the encoding inside other data.
    pub(crate) fn take(decoder: &mut Decoder) -> Result<LargeValues, DecodeError> {
        let own_bytes = decoder.varint("the size of the large values")?;
        let mut files = ValueFiles::default();
        for _ in 0..decoder.varint("the number of value files")? {
            files.add(ValueFile {
                id: decoder.varint("the id of a value file")?,
                bytes: decoder.varint("the length of a value file")?,
                used_bytes: decoder.varint("the used bytes of a value file")?,
            });
        }
        Ok(LargeValues { own_bytes, files })
    }
}
