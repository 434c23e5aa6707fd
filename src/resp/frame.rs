//! Replies.

use std::fmt::Display;

use bytes::Bytes;

use crate::{
    gateway::GatewayError,
    machine::{AuthError, Refusal},
    node::RequestError,
};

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

/// Returns the memory that a string alone keeps, in bytes. A shared one counts where it came from: as a word or as a loaded value.
pub(crate) fn unshared_bytes(bytes: &Bytes) -> usize {
    if bytes.is_unique() { bytes.len() } else { 0 }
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

    /// Returns the memory of its items and of the strings that it alone keeps, in bytes.
    pub fn own_bytes(&self) -> usize {
        match self {
            RespFrame::Status(text) | RespFrame::Error(text) | RespFrame::Bulk(text) => {
                unshared_bytes(text)
            }
            RespFrame::Array(items) | RespFrame::Map(items) => {
                let bytes = |item: &RespFrame| size_of::<RespFrame>() + item.own_bytes();
                items.iter().map(bytes).sum()
            }
            RespFrame::Integer(_) | RespFrame::Null | RespFrame::NullArray => 0,
        }
    }

    /// Returns true for the error of a command that has had no effect, and may succeed later.
    pub fn is_try_again(&self) -> bool {
        matches!(self, RespFrame::Error(text) if text.starts_with(b"TRYAGAIN"))
    }

    /// Returns the label of the result in metrics.
    pub fn outcome(&self) -> &'static str {
        match self {
            RespFrame::Error(it) if self.is_try_again() || it.starts_with(b"UNKNOWN") => "failed",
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
    fn from(error: RequestError) -> Self {
        GatewayError::from(error).into()
    }
}

impl From<GatewayError> for RespFrame {
    fn from(failure: GatewayError) -> Self {
        let unknown = |reason: &dyn std::fmt::Display| {
            coded(format_args!(
                "UNKNOWN the command may or may not take effect, so read before you repeat it: {reason}"
            ))
        };
        match failure {
            GatewayError::Refused(Refusal::Auth(refusal)) => refusal.into(),
            GatewayError::NoSpace | GatewayError::Refused(Refusal::NoSpace) => coded(
                "OOM command not allowed while the disks are nearly full or their alarm is raised: delete keys, or add space",
            ),
            GatewayError::Unknown(reason) => unknown(&reason),
            GatewayError::Failed(text) => unknown(&text),
            GatewayError::Unavailable(reason) => {
                coded(format_args!("TRYAGAIN the command had no effect: {reason}"))
            }
            // No command names a revision, so this one was chosen for it and then compacted.
            GatewayError::Refused(refusal @ Refusal::BadRevision { .. }) => coded(format_args!(
                "TRYAGAIN the command had no effect: {refusal}"
            )),
            other => error(other),
        }
    }
}
