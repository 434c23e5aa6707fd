//! Copies of many small keys or values in few allocations.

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
        if bytes.len() > CHUNK_BYTES_MAX / 4 {
            return Bytes::copy_from_slice(bytes);
        }
        if self.0.capacity() < bytes.len() {
            self.0 = BytesMut::with_capacity(CHUNK_BYTES_MAX.min(CHUNK_COPIES * bytes.len()));
        }
        self.0.extend_from_slice(bytes);
        self.0.split().freeze()
    }
}
