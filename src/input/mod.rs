//! Values and text files as users write them. Flags, variables and files of all programs use these parsers, so that a form that
//! works in one place works in all.
//!
//! | kind | forms |
//! |---|---|
//! | [`duration`] | those of Go and etcd, and days: `500ms`, `1.5s`, `1m30s`, `7d` |
//! | [`size`] | `4096`, `64MiB`, `512Mi`, `4GB`, `4G` |
//! | [`boolean`] | `true`, `1`, `yes`, `on`, and their opposites |
//! | [`with_port`], [`with_host`] | an address without its port, or without its host |
//! | [`text`] | UTF-8, or UTF-16 with its byte order mark; any line ends |
//!
//! [`count_of`] writes the counts in the messages of all programs.
//!
//! Invariant: an input is understood as it was meant, or refused with the forms that are right.
//!
//! Left out: timestamps, which only `sicli backup restore` reads. They need the local time zone, and this crate is
//! deterministic.

mod address;
mod bounded;
mod encoding;
mod plural;
mod quantity;

pub use self::{
    address::{CLIENT_PORT, with_host, with_port},
    bounded::read_at_most,
    encoding::{has_byte_order_mark, is_utf16, text, to_utf8},
    plural::count_of,
    quantity::{boolean, duration, seconds, size},
};

/// An input that is not understood. The message says what is.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidInput(String);

impl InvalidInput {
    fn new(message: impl Into<String>) -> InvalidInput {
        InvalidInput(message.into())
    }
}
