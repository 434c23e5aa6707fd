//! Commands from bytes: flat arrays of strings, and inline commands.
//!
//! ```text
//! array    '*' count CRLF | ('$' length CRLF | bytes | CRLF) …
//! inline   words with the quotes and escapes of redis-cli | LF
//! ```
//!
//! Each size is checked when it is announced, and no byte is looked at twice.

#[cfg(test)]
mod tests;

use bytes::{Buf, Bytes, BytesMut};

use crate::commands::parse_integer;

/// The longest inline command, and the longest line with a number, in bytes.
const INLINE_BYTES_MAX: usize = 64 << 10;
const NUMBER_BYTES_MAX: usize = 32;

/// The size of a word beside its bytes, for the limits of commands.
pub(crate) const WORD_BYTES: usize = 32;

/// The memory of a word beside its size: the spare room of its vector, and its allocation.
const WORD_OVERHEAD: usize = 64;

/// The memory of a command beside its words, until it is executed.
const COMMAND_OVERHEAD: usize = 192;

/// The size from which on a word stays in the buffer of the input, in bytes. A smaller one would keep much more in memory.
const SHARED_BYTES: usize = 16 << 10;

/// The reason why the input is not the protocol. Nothing behind it can be understood.
pub(crate) type ProtocolError = String;

/// The command that is arriving on a connection.
#[derive(Default)]
pub(crate) struct RespParser {
    words: Vec<Bytes>,
    /// The number of words that it still lacks.
    missing: usize,
    /// The length of the next one, once that has arrived.
    length: Option<usize>,
    /// The size of all announced words, in bytes.
    bytes: usize,
    /// The number of bytes of the input that are known to contain no end of a line.
    searched: usize,
}

/// Returns the size of the words of a command, in bytes.
pub(crate) fn size_of_words(words: &[Bytes]) -> usize {
    words.iter().map(|word| WORD_BYTES + word.len()).sum()
}

/// Returns the memory of a command, in bytes.
pub(crate) fn memory_of_words(words: &[Bytes]) -> usize {
    COMMAND_OVERHEAD + size_of_words(words) + words.len() * WORD_OVERHEAD
}

fn too_long(kind: &str, bytes_max: usize) -> ProtocolError {
    format!(
        "invalid {kind} length: a command has at most {bytes_max} bytes here, and each word counts {WORD_BYTES} more (`limits.value_bytes_max`, or less before AUTH)"
    )
}

impl RespParser {
    /// Returns the memory that the announced part of the command needs, in bytes; 0 between commands.
    pub fn announced_bytes(&self) -> usize {
        self.bytes + (self.words.len() + self.missing) * WORD_OVERHEAD
    }

    /// Returns the number of bytes that the input must have for the next word.
    pub fn awaited_bytes(&self) -> usize {
        self.length.map_or(0, |length| length + 2)
    }

    /// Takes the next command of at most `bytes_max` from the input. It has at least one word. `None` until it is complete.
    pub fn next(
        &mut self,
        input: &mut BytesMut,
        bytes_max: usize,
    ) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        while self.missing == 0 {
            match input.first() {
                None => return Ok(None),
                Some(b'*') => {
                    let Some(count) = self.number(input, "invalid multibulk length")? else {
                        return Ok(None);
                    };
                    self.missing = usize::try_from(count).unwrap_or(0);
                    self.announce(
                        self.missing.saturating_mul(WORD_BYTES),
                        bytes_max,
                        "multibulk",
                    )?;
                    self.words.reserve_exact(self.missing.min(64));
                }
                Some(_) => match self.line(input, INLINE_BYTES_MAX, "too big inline request")? {
                    None => return Ok(None),
                    Some(line) => match split_words(&line) {
                        None => return Err("unbalanced quotes in request".to_owned()),
                        Some(words) if words.is_empty() => {}
                        Some(words) if size_of_words(&words) > bytes_max => {
                            return Err(too_long("inline", bytes_max));
                        }
                        Some(words) => return Ok(Some(words)),
                    },
                },
            }
        }
        while self.missing > 0 {
            let Some(word) = self.word(input, bytes_max)? else {
                return Ok(None);
            };
            self.words.push(word);
            self.missing -= 1;
        }
        self.bytes = 0;
        Ok(Some(std::mem::take(&mut self.words)))
    }

    fn word(
        &mut self,
        input: &mut BytesMut,
        bytes_max: usize,
    ) -> Result<Option<Bytes>, ProtocolError> {
        if self.length.is_none() {
            if let Some(other) = input.first().filter(|first| **first != b'$') {
                return Err(format!("expected '$', got '{}'", other.escape_ascii()));
            }
            let Some(length) = self.number(input, "invalid bulk length")? else {
                return Ok(None);
            };
            let length = usize::try_from(length).map_err(|_| "invalid bulk length")?;
            self.announce(length, bytes_max, "bulk")?;
            self.length = Some(length);
        }
        let Some(length) = self.length.take_if(|length| input.len() >= *length + 2) else {
            return Ok(None);
        };
        if input[length..length + 2] != *b"\r\n" {
            return Err("a string is longer than its announced length".to_owned());
        }
        let word = input.split_to(length);
        input.advance(2);
        Ok(Some(match length < SHARED_BYTES {
            true => Bytes::copy_from_slice(&word),
            false => word.freeze(),
        }))
    }

    fn announce(
        &mut self,
        bytes: usize,
        bytes_max: usize,
        kind: &str,
    ) -> Result<(), ProtocolError> {
        self.bytes = self.bytes.saturating_add(bytes);
        match self.bytes <= bytes_max {
            true => Ok(()),
            false => Err(too_long(kind, bytes_max)),
        }
    }

    /// Takes a line with a number behind its first byte.
    fn number(&mut self, input: &mut BytesMut, wrong: &str) -> Result<Option<i64>, ProtocolError> {
        let line = self.line(input, NUMBER_BYTES_MAX, wrong)?;
        let number = |line: BytesMut| parse_integer(line[1..].strip_suffix(b"\r")?);
        (line.map(|line| number(line).ok_or_else(|| wrong.to_owned()))).transpose()
    }

    /// Takes a line of at most `bytes_max` without its LF.
    fn line(
        &mut self,
        input: &mut BytesMut,
        bytes_max: usize,
        wrong: &str,
    ) -> Result<Option<BytesMut>, ProtocolError> {
        let searched = &input[..input.len().min(bytes_max + 1)];
        match searched[self.searched..].iter().position(|it| *it == b'\n') {
            Some(place) => {
                let line = input.split_to(std::mem::take(&mut self.searched) + place);
                input.advance(1);
                Ok(Some(line))
            }
            None if searched.len() > bytes_max => Err(wrong.to_owned()),
            None => {
                self.searched = searched.len();
                Ok(None)
            }
        }
    }
}

/// Splits an inline command. `None` if a quote is not closed, or no space follows it.
fn split_words(mut line: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    loop {
        line = line.trim_ascii_start();
        if line.is_empty() {
            return Some(words);
        }
        let (mut word, mut quote) = (Vec::new(), None);
        loop {
            let (byte, length) = match (quote, line) {
                (Some(_), []) => return None,
                (None, []) => break,
                (None, [byte, ..]) if byte.is_ascii_whitespace() => break,
                (None, [byte @ (b'"' | b'\''), rest @ ..]) => {
                    (quote, line) = (Some(*byte), rest);
                    continue;
                }
                (Some(end), [byte, rest @ ..]) if *byte == end => {
                    line =
                        Some(rest).filter(|it| it.first().is_none_or(u8::is_ascii_whitespace))?;
                    break;
                }
                (Some(b'"'), [b'\\', escaped @ ..]) if !escaped.is_empty() => unescape(escaped),
                (Some(b'\''), [b'\\', b'\'', ..]) => (b'\'', 2),
                (_, [byte, ..]) => (*byte, 1),
            };
            word.push(byte);
            line = &line[length..];
        }
        words.push(word.into());
    }
}

/// Returns the byte that the text behind a backslash stands for, and the length of the escape.
fn unescape(text: &[u8]) -> (u8, usize) {
    let digit = |place: usize| char::from(*text.get(place)?).to_digit(16);
    match (text[0], digit(1).zip(digit(2))) {
        (b'x', Some((high, low))) => ((16 * high + low) as u8, 4),
        (b'n', _) => (b'\n', 2),
        (b'r', _) => (b'\r', 2),
        (b't', _) => (b'\t', 2),
        (b'b', _) => (8, 2),
        (b'a', _) => (7, 2),
        (other, _) => (other, 2),
    }
}
