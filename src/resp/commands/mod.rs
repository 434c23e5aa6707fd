//! The commands on keys. Each is a function of a workspace and of its words, of which the table has checked the number.
//!
//! A command never waits, and has no effect but on its workspace, so it can run again. Its error is a reply, with Redis' text.

pub(crate) mod bits;
pub(crate) mod counters;
pub(crate) mod expiry;
pub(crate) mod keys;
pub(crate) mod lcs;
pub(crate) mod strings;

use bytes::Bytes;

use crate::frame::{Fallible, RespFrame, error};

/// Parses an integer in the only form that Redis accepts: no plus sign, no leading zero, no space.
pub(crate) fn parse_integer(text: &[u8]) -> Option<i64> {
    let is_canonical = matches!(text, b"0" | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    let text = Some(text).filter(|text| is_canonical && text.len() <= 20)?;
    str::from_utf8(text).ok()?.parse().ok()
}

/// Parses an argument or a value that must be an integer.
pub(crate) fn integer(text: &[u8]) -> Fallible<i64> {
    parse_integer(text).ok_or_else(|| error("value is not an integer or out of range"))
}

/// Returns a word in lower case, for a comparison with the names of options. A long one is none of them.
pub(crate) fn keyword(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(32)]).to_ascii_lowercase()
}

/// Returns the error of a command that has too few or too many words.
pub(crate) fn wrong_arity(name: &str) -> RespFrame {
    error(format_args!(
        "wrong number of arguments for '{name}' command"
    ))
}

/// Returns the name of a command in lower case.
fn name_of(words: &[Bytes]) -> String {
    keyword(&words[0])
}
