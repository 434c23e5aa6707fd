//! A snapshot as nodes send it to clients: chunks, padding, and a SHA-256 (`api/grpc/backup`). `etcdctl snapshot save`
//! writes the same bytes into a file.

use bytes::{Bytes, BytesMut};
use ring::digest::{Context, SHA256, SHA256_OUTPUT_LEN};

use crate::machine::{ChunkReader, MachineError};

/// The metadata by which a request asks for this format, whatever a node sends otherwise.
pub const OWN_FORMAT: (&str, &str) = ("sisyphus-snapshot-format", "sisyphus");

/// Reads a snapshot that arrives in any portions.
pub struct SentSnapshot {
    chunks: ChunkReader,
    hash: Context,
    /// The last bytes that have arrived: the SHA-256, if there are no more.
    last: BytesMut,
}

impl Default for SentSnapshot {
    fn default() -> Self {
        SentSnapshot {
            chunks: ChunkReader::default(),
            hash: Context::new(&SHA256),
            last: BytesMut::new(),
        }
    }
}

impl SentSnapshot {
    /// Adds the next bytes.
    pub fn push(&mut self, bytes: &[u8]) {
        self.last.extend_from_slice(bytes);
        let before = self.last.len().saturating_sub(SHA256_OUTPUT_LEN);
        let before = self.last.split_to(before);
        self.hash.update(&before);
        self.chunks.push(&before);
    }

    /// Returns the next piece of the snapshot's stream, or `None` if more bytes have to arrive first.
    pub fn next_piece(&mut self) -> Result<Option<Bytes>, MachineError> {
        self.chunks.next_piece()
    }

    /// Returns true if the last bytes are the checksum of all others.
    pub fn is_intact(&self) -> bool {
        self.hash.clone().finish().as_ref() == &self.last[..]
    }
}
