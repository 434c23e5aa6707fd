//! Copies of many small keys or values in few allocations.

use crate::env::rare;
use bytes::{Bytes, BytesMut};

/// The size of a chunk, in copies of the length of its first one.
const CHUNK_COPIES: usize = 16;

/// The largest chunk, in bytes. A copy keeps its chunk in memory, as a value from a table keeps its block.
const CHUNK_BYTES_MAX: usize = 4 << 10;

/// The free part of the present chunk.
#[derive(Default)]
pub(super) struct CopyBuffer(BytesMut);

impl CopyBuffer {
    /// Returns a copy that may share its memory with its neighbours.
    pub(super) fn copy(&mut self, bytes: &[u8]) -> Bytes {
        self.join(&[bytes])
    }

    /// Does the same for consecutive pieces.
    #[inline]
    pub(super) fn join(&mut self, pieces: &[&[u8]]) -> Bytes {
        let length: usize = pieces.iter().map(|piece| piece.len()).sum();
        if length > rare::bound("the chunks of copies", CHUNK_BYTES_MAX, 16) / 4 {
            return pieces.concat().into();
        }
        if self.0.capacity() < length {
            self.0 = BytesMut::with_capacity(CHUNK_BYTES_MAX.min(CHUNK_COPIES * length));
        }
        for piece in pieces {
            self.0.extend_from_slice(piece);
        }
        self.0.split().freeze()
    }
}
