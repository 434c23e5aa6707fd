//! The finished data blocks of a table that wait for their place in the file.
//!
//! Between their value blocks they would be far apart, and a count would wait for the disk once for each. So they are written in
//! groups, behind the values that they refer to.

use super::block::{BlockBuilder, common_prefix};
use crate::{env::rare, lsm::key_version::Seq};

/// The size of the data blocks of a group before their compression, in bytes.
const GROUP_BYTES: usize = 1 << 20;

/// A finished data block.
pub(super) struct HeldBlock {
    pub(super) payload: Vec<u8>,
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
    /// The size of their payloads.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns true if they are a whole group.
    pub(super) fn is_full(&self) -> bool {
        self.bytes >= rare::bound("a group of data blocks", GROUP_BYTES, 1)
    }

    /// Finishes and adds a block whose last version has this key and number.
    pub(super) fn push(&mut self, block: &mut BlockBuilder, last: (&[u8], Seq)) {
        let mut payload = Vec::with_capacity(block.len());
        block.finish(&mut payload);
        self.bytes += payload.len();
        let separator = (last.0.to_vec(), last.1);
        self.blocks.push(HeldBlock { payload, separator });
    }

    /// Shortens the index entry of the last block, now that the key behind it is known.
    pub(super) fn separate_from(&mut self, next: &[u8]) {
        if let Some(HeldBlock { separator, .. }) = self.blocks.last_mut()
            && separator.0 != next
        {
            let shortest_above = &next[..=common_prefix(&separator.0, next)];
            // The number sorts before all versions of a key, so that the entry is not behind any version of the next key.
            *separator = (shortest_above.to_vec(), Seq::MAX);
        }
    }

    /// Removes all blocks.
    pub(super) fn take(&mut self) -> Vec<HeldBlock> {
        std::mem::take(self).blocks
    }
}
