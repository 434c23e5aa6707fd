//! The elements of all hand-written formats: little-endian integers, LEB128 varints, length-prefixed byte
//! strings, and the checksum. The formats themselves are defined where they are used (`wal/record`, `lsm/`,
//! `machine/`).
//!
//! Decoding never panics and never allocates more than the length of the input, because bytes from disks and
//! networks may be damaged.

use bytes::{Buf, Bytes};
use thiserror::Error;

/// The error of input that violates its format.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{what} at byte {offset}")]
pub struct DecodeError {
    /// The expected element, or the violated rule.
    pub what: &'static str,
    /// The offset in bytes from the start of the decoded input.
    pub offset: usize,
}

/// Returns the checksum of `bytes`, CRC-32 as in Ethernet and zlib. Every file and every frame between nodes
/// uses it.
pub fn checksum(bytes: &[u8]) -> u32 {
    checksum_append(0, bytes)
}

/// Extends a checksum: returns that of the earlier bytes followed by `bytes`. The checksum of no bytes is 0.
pub fn checksum_append(checksum: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(checksum);
    hasher.update(bytes);
    hasher.finalize()
}

/// The longest varint: 64 bits with 7 in each byte.
pub const VARINT_BYTES_MAX: usize = 10;

/// Appends `value` in LEB128: 7 bits per byte, least significant first, with the high bit set on all but the
/// last.
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Appends the length of `bytes` as a varint, then the bytes.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// Splits a varint from the start of `input`. `None` if it is incomplete, or longer than necessary: every
/// number has one encoding.
pub fn split_varint(input: &[u8]) -> Option<(u64, &[u8])> {
    let mut value = 0_u64;
    for (step, byte) in input.iter().take(VARINT_BYTES_MAX).enumerate() {
        let bits = u64::from(byte & 0x7f);
        // The tenth byte has room for the topmost bit alone.
        if step == VARINT_BYTES_MAX - 1 && bits > 1 {
            return None;
        }
        value |= bits << (7 * step);
        if byte & 0x80 == 0 {
            let overlong = *byte == 0 && step > 0;
            return (!overlong).then(|| (value, &input[step + 1..]));
        }
    }
    None
}

/// A decoder that tracks its offset for error messages. Byte strings are slices of the input's buffer, not
/// copies.
#[derive(Clone, Debug)]
pub struct Decoder {
    input: Bytes,
    length: usize,
}

impl Decoder {
    /// Creates a decoder at the start of `input`.
    pub fn new(input: Bytes) -> Self {
        let length = input.len();
        Decoder { input, length }
    }

    /// Returns the number of bytes read.
    pub fn offset(&self) -> usize {
        self.length - self.input.len()
    }

    /// Returns the number of bytes left.
    pub fn remaining(&self) -> usize {
        self.input.len()
    }

    /// Creates an error at the current offset.
    pub fn error(&self, what: &'static str) -> DecodeError {
        DecodeError {
            what,
            offset: self.offset(),
        }
    }

    /// Succeeds if no bytes are left.
    pub fn finish(self) -> Result<(), DecodeError> {
        if self.input.is_empty() {
            Ok(())
        } else {
            Err(self.error("bytes after the end"))
        }
    }

    /// Reads one byte.
    pub fn u8(&mut self, what: &'static str) -> Result<u8, DecodeError> {
        self.input.try_get_u8().map_err(|_| self.error(what))
    }

    /// Reads four bytes, least significant first.
    pub fn u32(&mut self, what: &'static str) -> Result<u32, DecodeError> {
        self.input.try_get_u32_le().map_err(|_| self.error(what))
    }

    /// Reads eight bytes, least significant first.
    pub fn u64(&mut self, what: &'static str) -> Result<u64, DecodeError> {
        self.input.try_get_u64_le().map_err(|_| self.error(what))
    }

    /// Reads a varint. Errors: it is longer than necessary. Every number has one encoding.
    pub fn varint(&mut self, what: &'static str) -> Result<u64, DecodeError> {
        let (value, rest) = split_varint(&self.input).ok_or(self.error(what))?;
        let used = self.input.len() - rest.len();
        self.input.advance(used);
        Ok(value)
    }

    /// Reads the next `length` bytes, which share the input's buffer.
    pub fn take(&mut self, length: usize, what: &'static str) -> Result<Bytes, DecodeError> {
        if length > self.input.len() {
            return Err(self.error(what));
        }
        Ok(self.input.split_to(length))
    }

    /// Reads a length-prefixed byte string, which shares the input's buffer.
    pub fn bytes(&mut self, what: &'static str) -> Result<Bytes, DecodeError> {
        let length = self.varint(what)?;
        let length = usize::try_from(length).map_err(|_| self.error(what))?;
        self.take(length, what)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn encoded_values_are_decoded(numbers: Vec<u64>, text: Vec<u8>) {
            let mut out = Vec::new();
            numbers.iter().for_each(|n| put_varint(&mut out, *n));
            put_bytes(&mut out, &text);
            let mut decoder = Decoder::new(out.into());
            for n in numbers {
                prop_assert_eq!(decoder.varint("n"), Ok(n));
            }
            prop_assert_eq!(decoder.bytes("text"), Ok(Bytes::from(text)));
            prop_assert_eq!(decoder.finish(), Ok(()));
        }

        #[test]
        fn any_input_decodes_or_fails_cleanly(input: Vec<u8>) {
            let mut decoder = Decoder::new(input.into());
            while decoder.bytes("piece").is_ok() {}
            prop_assert!(decoder.offset() <= decoder.length);
        }
    }

    #[test]
    fn the_checksum_is_frozen_and_can_be_extended() {
        // The check value of CRC-32/ISO-HDLC.
        assert_eq!(checksum(b"123456789"), 0xcbf4_3926);
        assert_eq!(
            checksum_append(checksum(b"1234"), b"56789"),
            checksum(b"123456789")
        );
        assert_eq!(checksum(b""), 0);
    }

    #[test]
    fn an_overlong_varint_is_refused() {
        for input in [
            &[0x80, 0x00][..],
            &[0xff; 11],
            &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02],
        ] {
            assert!(
                Decoder::new(Bytes::copy_from_slice(input))
                    .varint("n")
                    .is_err(),
                "{input:?}"
            );
        }
    }
}
