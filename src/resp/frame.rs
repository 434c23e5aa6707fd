//! Replies, and their encoding in both versions of the protocol.

use std::{
    collections::VecDeque,
    fmt::{Display, Write},
};

use bytes::{BufMut, Bytes, BytesMut};

use crate::{
    machine::{AuthError, Refusal},
    node::RequestError,
};

/// The size from which on a string is sent from its own buffer, in bytes.
const SHARED_BYTES: usize = 4 << 10;

/// A reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RespFrame {
    /// A line of text.
    Status(Bytes),
    /// A line of text that begins with the code of an error.
    Error(Bytes),
    Integer(i64),
    Bulk(Bytes),
    /// The absence of a string.
    Null,
    /// The absence of an array.
    NullArray,
    Array(Vec<RespFrame>),
    /// Keys and values in turn. RESP2 has an array instead.
    Map(Vec<RespFrame>),
}

/// The result of a command, or of a step of one. The error is the reply.
pub(crate) type Fallible<T = RespFrame> = Result<T, RespFrame>;

/// Encoded replies that are still to be sent.
#[derive(Default)]
pub struct RespOutput {
    chunks: VecDeque<Bytes>,
    /// The size of these in bytes.
    chunk_bytes: usize,
    /// The bytes behind them.
    tail: BytesMut,
}

/// The usual reply to a write.
pub(crate) const OK: RespFrame = RespFrame::status("OK");

/// Returns an error whose text begins with its code.
pub(crate) fn coded(text: impl Display) -> RespFrame {
    RespFrame::Error(text.to_string().into())
}

/// Returns an error with the general code.
pub(crate) fn error(text: impl Display) -> RespFrame {
    coded(format_args!("ERR {text}"))
}

/// Returns the error of options that a command does not have.
pub(crate) fn syntax_error() -> RespFrame {
    error("syntax error")
}

/// Returns the beginning of a client's word, for a message.
pub(crate) fn shown(word: &[u8]) -> impl Display {
    String::from_utf8_lossy(&word[..word.len().min(128)])
}

impl RespFrame {
    /// Returns a constant status.
    pub const fn status(text: &'static str) -> RespFrame {
        RespFrame::Status(Bytes::from_static(text.as_bytes()))
    }

    /// Returns a string.
    pub fn text(text: impl Into<Bytes>) -> RespFrame {
        RespFrame::Bulk(text.into())
    }

    /// Returns a number of things.
    pub fn count(count: usize) -> RespFrame {
        RespFrame::Integer(count as i64)
    }

    /// Returns a map with constant keys.
    pub fn map(pairs: impl IntoIterator<Item = (&'static str, RespFrame)>) -> RespFrame {
        let pairs = pairs.into_iter();
        let items = pairs.flat_map(|(key, value)| [RespFrame::text(key), value]);
        RespFrame::Map(items.collect())
    }

    /// Returns the label of the result in metrics.
    pub fn outcome(&self) -> &'static str {
        match self {
            RespFrame::Error(it) if it.starts_with(b"TRYAGAIN") || it.starts_with(b"UNKNOWN") => {
                "failed"
            }
            RespFrame::Error(_) => "refused",
            _ => "ok",
        }
    }
}

impl From<bool> for RespFrame {
    fn from(flag: bool) -> Self {
        RespFrame::Integer(flag.into())
    }
}

impl From<Option<Bytes>> for RespFrame {
    fn from(value: Option<Bytes>) -> Self {
        value.map_or(RespFrame::Null, RespFrame::Bulk)
    }
}

impl From<AuthError> for RespFrame {
    fn from(refusal: AuthError) -> Self {
        match refusal {
            AuthError::UserEmpty => coded("NOAUTH Authentication required."),
            AuthError::InvalidToken => {
                coded("NOAUTH The user was deleted or has another password: authenticate again.")
            }
            AuthError::PermissionDenied => coded("NOPERM No permissions to access a key"),
            other => error(other),
        }
    }
}

impl From<RequestError> for RespFrame {
    fn from(failure: RequestError) -> Self {
        match failure {
            RequestError::Refused(Refusal::Auth(refusal)) => refusal.into(),
            RequestError::NoSpace | RequestError::Refused(Refusal::NoSpace) => coded(
                "OOM command not allowed while the disks are nearly full or their alarm is raised: delete keys, or add space",
            ),
            RequestError::Unknown(reason) | RequestError::Failed(reason) => coded(format_args!(
                "UNKNOWN the command may or may not take effect, so read before you repeat it: {reason}"
            )),
            RequestError::Unavailable(reason) => {
                coded(format_args!("TRYAGAIN the command had no effect: {reason}"))
            }
            other => error(other),
        }
    }
}

impl RespOutput {
    /// Returns the number of bytes to be sent.
    pub fn bytes(&self) -> usize {
        self.chunk_bytes + self.tail.len()
    }

    /// Takes the next bytes to be sent; `None` after the last.
    pub fn take_chunk(&mut self) -> Option<Bytes> {
        match self.chunks.pop_front() {
            Some(chunk) => {
                self.chunk_bytes -= chunk.len();
                Some(chunk)
            }
            None if self.tail.is_empty() => None,
            // An idle connection keeps no large buffer.
            None if self.tail.len() > SHARED_BYTES => Some(std::mem::take(&mut self.tail).freeze()),
            None => Some(self.tail.split().freeze()),
        }
    }

    /// Appends a reply in RESP3 or RESP2.
    pub(crate) fn push(&mut self, frame: RespFrame, is_resp3: bool) {
        match frame {
            RespFrame::Status(text) => self.line(b'+', &text),
            RespFrame::Error(text) => self.line(b'-', &text),
            RespFrame::Integer(number) => self.number(':', number),
            RespFrame::Bulk(bytes) => self.bulk(bytes),
            RespFrame::Null | RespFrame::NullArray if is_resp3 => self.line(b'_', b""),
            RespFrame::Null => self.line(b'$', b"-1"),
            RespFrame::NullArray => self.line(b'*', b"-1"),
            RespFrame::Map(items) if is_resp3 => {
                self.number('%', items.len() / 2);
                items.into_iter().for_each(|item| self.push(item, is_resp3));
            }
            RespFrame::Array(items) | RespFrame::Map(items) => {
                self.number('*', items.len());
                items.into_iter().for_each(|item| self.push(item, is_resp3));
            }
        }
    }

    /// Appends a line. The text may come from a client, and must not end it.
    fn line(&mut self, kind: u8, text: &[u8]) {
        self.tail.put_u8(kind);
        let is_break = |byte: &u8| matches!(byte, b'\r' | b'\n');
        (self.tail).extend(text.iter().map(|it| if is_break(it) { b' ' } else { *it }));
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
