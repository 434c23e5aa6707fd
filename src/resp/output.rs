//! The encoding of replies in both versions of the protocol.
//!
//! A reply is encoded as fast as its client reads: one value may occur in it any number of times.

use std::{
    collections::VecDeque,
    fmt::{Display, Write},
    sync::Arc,
    vec,
};

use bytes::{BufMut, Bytes, BytesMut};

use crate::{frame::RespFrame, memory::Reservation};

/// The size from which on a string is sent from its own buffer, in bytes.
const SHARED_BYTES: usize = 4 << 10;

/// The size of the encoded replies from which on they are sent before further ones are encoded or computed, in bytes.
const FULL_BYTES: usize = 64 << 10;

/// Replies that are still to be sent.
#[derive(Default)]
pub struct RespOutput {
    chunks: VecDeque<Bytes>,
    /// The size of these in bytes.
    chunk_bytes: usize,
    /// The bytes behind them.
    tail: BytesMut,
    /// The rest of the arrays that are being encoded, the innermost last, and true if that is in RESP3.
    open: Vec<vec::IntoIter<RespFrame>>,
    is_resp3: bool,
    /// The replies behind them, each with true for RESP3.
    waiting: VecDeque<(RespFrame, bool)>,
    /// The memory of large replies.
    memory: Option<Arc<Reservation>>,
}

impl RespOutput {
    /// Returns true if there is nothing to send.
    pub fn is_empty(&self) -> bool {
        self.chunk_bytes + self.tail.len() == 0
    }

    /// Returns true if it keeps memory of the budget until it is sent.
    pub fn holds_memory(&self) -> bool {
        self.memory.is_some()
    }

    /// Takes the next bytes to be sent, after the last ones have been; `None` at the end.
    pub fn take_chunk(&mut self) -> Option<Bytes> {
        self.encode();
        match self.chunks.pop_front() {
            Some(chunk) => {
                self.chunk_bytes -= chunk.len();
                Some(chunk)
            }
            None if self.tail.is_empty() => {
                self.memory = None;
                None
            }
            // An idle connection keeps no large buffer.
            None if self.tail.len() > SHARED_BYTES => Some(std::mem::take(&mut self.tail).freeze()),
            None => Some(self.tail.split().freeze()),
        }
    }

    /// Returns true if it has to be sent before further commands run.
    pub(crate) fn is_full(&self) -> bool {
        self.chunk_bytes + self.tail.len() >= FULL_BYTES
    }

    /// Appends a reply in RESP3 or RESP2.
    pub(crate) fn push(&mut self, frame: RespFrame, is_resp3: bool) {
        self.waiting.push_back((frame, is_resp3));
        self.encode();
    }

    /// Keeps the memory of the last replies until they are sent, unless they are small.
    pub(crate) fn hold(&mut self, memory: Option<Arc<Reservation>>) {
        self.memory = memory.filter(|_| self.is_full());
    }

    /// Encodes replies until it is full, or there are no more.
    fn encode(&mut self) {
        while !self.is_full()
            && let Some(frame) = self.next_frame()
        {
            self.encode_head(frame);
        }
    }

    fn next_frame(&mut self) -> Option<RespFrame> {
        while let Some(items) = self.open.last_mut() {
            match items.next() {
                Some(item) => return Some(item),
                None => drop(self.open.pop()),
            }
        }
        let frame;
        (frame, self.is_resp3) = self.waiting.pop_front()?;
        Some(frame)
    }

    /// Encodes a frame without its items.
    fn encode_head(&mut self, frame: RespFrame) {
        match frame {
            RespFrame::Status(text) => self.line(b'+', &text),
            RespFrame::Error(text) => self.line(b'-', &text),
            RespFrame::Integer(number) => self.number(':', number),
            RespFrame::Bulk(bytes) => self.bulk(bytes),
            RespFrame::Null | RespFrame::NullArray if self.is_resp3 => self.line(b'_', b""),
            RespFrame::Null => self.line(b'$', b"-1"),
            RespFrame::NullArray => self.line(b'*', b"-1"),
            RespFrame::Map(items) if self.is_resp3 => {
                self.number('%', items.len() / 2);
                self.open.push(items.into_iter());
            }
            RespFrame::Array(items) | RespFrame::Map(items) => {
                self.number('*', items.len());
                self.open.push(items.into_iter());
            }
        }
    }

    /// Appends a line. The text may come from a client, and must neither end it nor fill the memory.
    fn line(&mut self, kind: u8, text: &[u8]) {
        self.tail.put_u8(kind);
        let is_break = |byte: &u8| matches!(byte, b'\r' | b'\n');
        let text = text.iter().take(FULL_BYTES);
        (self.tail).extend(text.map(|it| if is_break(it) { b' ' } else { *it }));
        self.tail.put_slice(b"\r\n");
    }

    fn number(&mut self, kind: char, number: impl Display) {
        write!(self.tail, "{kind}{number}\r\n").expect("the buffer grows");
    }

    fn bulk(&mut self, bytes: Bytes) {
        self.number('$', bytes.len());
        if bytes.len() < SHARED_BYTES {
            self.tail.put_slice(&bytes);
        } else {
            self.chunk_bytes += self.tail.len() + bytes.len();
            self.chunks.extend([self.tail.split().freeze(), bytes]);
        }
        self.tail.put_slice(b"\r\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_reply_is_encoded_in_small_pieces_and_keeps_its_version() {
        let value = "v".repeat(1_000);
        let mut items = vec![RespFrame::text(value.clone()); 1_000];
        items.push(RespFrame::Array(vec![RespFrame::Null]));
        let mut output = RespOutput::default();
        output.push(RespFrame::Array(items), false);
        output.push(RespFrame::Null, true);
        let chunks = Vec::from_iter(std::iter::from_fn(|| output.take_chunk()));
        assert!(chunks.iter().all(|chunk| chunk.len() < 2 * FULL_BYTES));
        let values = format!("$1000\r\n{value}\r\n").repeat(1_000);
        let expected = format!("*1001\r\n{values}*1\r\n$-1\r\n_\r\n");
        assert!(chunks.concat() == expected.as_bytes());
    }
}
