//! The finished data blocks of a table that wait for their place in the file.
//!
//! Between their value blocks they would be far apart, and a count would wait for the disk once for each. So they are written in
//! groups, behind the values that they refer to.

use super::compression::Compression;
use crate::lsm::key_version::Seq;

/// A finished data block.
pub(super) struct HeldBlock {
    pub(super) compression: Compression,
    pub(super) stored: Vec<u8>,
    /// The key and the number of its index entry.
    pub(super) separator: (Vec<u8>, Seq),
}

/// The data blocks of the next group, in order.
#[derive(Default)]
pub(super) struct HeldBlocks {
    blocks: Vec<HeldBlock>,
    bytes: usize,
}

impl HeldBlocks {
    /// The size of their stored bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Adds a block whose last version has this key and number.
    pub(super) fn push(&mut self, (compression, stored): (Compression, &[u8]), last: (&[u8], Seq)) {
        self.bytes += stored.len();
        self.blocks.push(HeldBlock {
            compression,
            stored: stored.to_vec(),
            separator: (last.0.to_vec(), last.1),
        });
    }

    /// Shortens the index entry of the last block, now that the key behind it is known.
    pub(super) fn separate_from(&mut self, next: &[u8]) {
        if let Some(HeldBlock { separator, .. }) = self.blocks.last_mut()
            && separator.0 != next
        {
            // The number sorts before all versions of a key, so that the entry is not behind any version of the next key.
            *separator = (shortest_above(&separator.0, next).to_vec(), Seq::MAX);
        }
    }

    /// Removes all blocks.
    pub(super) fn take(&mut self) -> Vec<HeldBlock> {
        std::mem::take(self).blocks
    }
}

/// Returns the shortest prefix of `next` that is greater than `last`, given that `next` is.
fn shortest_above<'a>(last: &[u8], next: &'a [u8]) -> &'a [u8] {
    let shared = last.iter().zip(next).take_while(|(a, b)| a == b).count();
    &next[..next.len().min(shared + 1)]
}
