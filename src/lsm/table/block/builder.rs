//! Writing a block.

use std::ops::Range;

use super::{END_BYTES, REFERENCE_TAG, RESTART_BYTES, common_prefix, head};
use crate::{codec::put_varint, lsm::key_version::KeyVersion};

/// The payload of a block that is being written.
#[derive(Debug)]
pub(crate) struct BlockBuilder {
    bytes: Vec<u8>,
    restarts: Vec<Restart>,
    /// The number of entries from one restart to the next.
    restart_interval: usize,
    /// The number of entries since the last restart.
    run: usize,
    last_key: Vec<u8>,
}

/// An entry whose key is stored in full.
#[derive(Debug)]
struct Restart {
    offset: u32,
    /// The range of its key.
    key: Range<usize>,
}

impl BlockBuilder {
    /// An empty block in which every `restart_interval`-th key is stored in full.
    pub(crate) fn new(restart_interval: usize) -> Self {
        BlockBuilder {
            bytes: Vec::new(),
            restarts: Vec::new(),
            restart_interval,
            run: 0,
            last_key: Vec::new(),
        }
    }

    /// Adds a version. It must follow all that were added.
    pub(crate) fn add(&mut self, entry: KeyVersion<'_>) {
        self.add_tagged(entry, 1);
    }

    /// Adds a version that has a reference in place of its value.
    pub(crate) fn add_reference(&mut self, entry: KeyVersion<'_>) {
        self.add_tagged(entry, REFERENCE_TAG + 1);
    }

    fn add_tagged(&mut self, entry: KeyVersion<'_>, tag: u64) {
        let mut shared = common_prefix(&self.last_key, entry.key);
        let is_restart = self.restarts.is_empty() || self.run == self.restart_interval;
        if is_restart {
            self.run = 0;
            shared = 0;
        }
        self.run += 1;
        let offset = self.bytes.len();
        let rest = &entry.key[shared..];
        let value = entry.value.unwrap_or_default();
        put_varint(&mut self.bytes, shared as u64);
        put_varint(&mut self.bytes, rest.len() as u64);
        put_varint(&mut self.bytes, entry.seq);
        put_varint(
            &mut self.bytes,
            entry.value.map_or(0, |value| tag + value.len() as u64),
        );
        if is_restart {
            self.restarts.push(Restart {
                offset: u32::try_from(offset).expect("a block under 4 GiB"),
                key: self.bytes.len()..self.bytes.len() + rest.len(),
            });
        }
        self.bytes.extend_from_slice(rest);
        self.bytes.extend_from_slice(value);
        self.last_key.truncate(shared);
        self.last_key.extend_from_slice(rest);
    }

    /// The size of the payload so far, in bytes.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() + RESTART_BYTES * self.restarts.len() + END_BYTES
    }

    /// True if nothing was added.
    pub(crate) fn is_empty(&self) -> bool {
        self.restarts.is_empty()
    }

    /// Appends the payload to `out` and starts a new block.
    pub(crate) fn finish(&mut self, out: &mut Vec<u8>) {
        // All keys share the prefix that the first and the last one share.
        let first = self
            .restarts
            .first()
            .map(|first| &self.bytes[first.key.clone()]);
        let common = first.map_or(0, |first| common_prefix(first, &self.last_key));
        out.extend_from_slice(&self.bytes);
        for restart in &self.restarts {
            let head = head(&self.bytes[restart.key.clone()], common);
            out.extend_from_slice(&restart.offset.to_le_bytes());
            out.extend_from_slice(&head.to_le_bytes());
        }
        for number in [common, self.restarts.len()] {
            out.extend_from_slice(&(number as u32).to_le_bytes());
        }
        self.bytes.clear();
        self.restarts.clear();
        self.last_key.clear();
        self.run = 0;
    }
}
