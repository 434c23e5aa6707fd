//! The body of an HTTP response that is written in pieces, as fast as its client reads.
//!
//! Only a few pieces exist at a time, and each is too small to count against the budget. The writer holds the memory of
//! their source.

use std::io;

use axum::body::Body;
use base64::{Engine, prelude::BASE64_STANDARD};
use bytes::Bytes;
use sisyphus_env::Pace;
use tokio_stream::wrappers::ReceiverStream;

use crate::env::task::{Sender, channel};

/// The size from which a piece is sent, in bytes.
pub(super) const PIECE_BYTES: usize = 32 << 10;

/// The most bytes of a key or value that are written in one step. Escapes make them at most six times as long. It is a
/// multiple of three, so that base64 has no padding in the middle.
pub(super) const STEP_BYTES: usize = 3 << 10;

/// The writing end of a body.
pub(super) struct PieceWriter {
    /// The data that was not sent yet.
    pub piece: Vec<u8>,
    pieces: Sender<io::Result<Bytes>>,
    pace: Pace,
}

/// The end of a response whose client has gone, or that was aborted.
pub(super) struct BodyClosed;

impl PieceWriter {
    /// Creates a body that begins with `piece`.
    pub fn new(piece: Vec<u8>) -> (PieceWriter, Body) {
        let (pieces, body) = channel(1);
        let writer = PieceWriter {
            piece,
            pieces,
            pace: Pace::default(),
        };
        (writer, Body::from_stream(ReceiverStream::new(body)))
    }

    /// Sends the piece, once the client has read the one before.
    pub async fn flush(&mut self) -> Result<(), BodyClosed> {
        let piece = Bytes::from(std::mem::take(&mut self.piece));
        if !piece.is_empty() {
            self.pieces.send(Ok(piece)).await.map_err(|_| BodyClosed)?;
        }
        self.pace.step().await;
        Ok(())
    }

    /// Aborts the response, so that it does not look complete.
    pub async fn abort(&self, reason: &str) -> BodyClosed {
        let _ = self.pieces.send(Err(io::Error::other(reason))).await;
        BodyClosed
    }

    /// Waits until the client has gone.
    pub async fn closed(&self) {
        self.pieces.closed().await;
    }
}

/// Appends bytes in base64.
pub(super) fn append_base64(piece: &mut Vec<u8>, bytes: &[u8]) {
    let start = piece.len();
    piece.resize(start + bytes.len().div_ceil(3) * 4, 0);
    let written = BASE64_STANDARD.encode_slice(bytes, &mut piece[start..]);
    written.expect("there is room for it");
}
