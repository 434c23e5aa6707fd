//! Reading files of the source, and the parts that their formats share.

use bytes::Bytes;

use super::error::{MigrateError, Result, damaged, unreadable};
use crate::{
    codec::{self, DecodeError, Decoder},
    env::Disk,
};

/// The version in every file of release 0.1.
pub(super) const VERSION: u32 = 1;

/// Reads a whole file.
pub(super) async fn read_whole(disk: &dyn Disk, path: &str) -> Result<Bytes> {
    let file = disk.open(path).await.map_err(unreadable)?;
    let length = file.length().await.map_err(unreadable)?;
    file.read_at(0, length as usize).await.map_err(unreadable)
}

/// Returns the checksum of format 1, CRC-32C, of the concatenation of `parts`.
pub(super) fn crc32c(parts: &[&[u8]]) -> u32 {
    let append = |checksum, part: &&[u8]| crc32c::crc32c_append(checksum, part);
    parts.iter().fold(0, append)
}

/// Verifies a header of the form `magic | version u32 | content | checksum u32`, and returns a decoder of its content.
///
/// Errors: [`MigrateError::LaterFormat`] only if the checksum of later formats fits, so that a damaged version is
/// reported as damage.
pub(super) fn header(path: &str, bytes: &Bytes, magic: &[u8; 8]) -> Result<Decoder> {
    let split = bytes.split_last_chunk().and_then(|(body, checksum)| {
        let (version, content) = body.strip_prefix(magic)?.split_first_chunk()?;
        let numbers = [version, checksum].map(|number| u32::from_le_bytes(*number));
        Some((body, numbers, content))
    });
    match split {
        Some((body, [VERSION, checksum], content)) if checksum == crc32c(&[body]) => {
            Ok(Decoder::new(bytes.slice_ref(content)))
        }
        Some((body, [version, checksum], _)) if checksum == codec::checksum(body) => {
            Err(MigrateError::LaterFormat(version))
        }
        _ => Err(damaged(path, 0, "the magic number or the checksum")),
    }
}

/// Decodes a count and that many items. Nothing is allocated for items that are not there.
pub(super) fn list<T>(
    input: &mut Decoder,
    item: impl Fn(&mut Decoder) -> std::result::Result<T, DecodeError>,
) -> std::result::Result<Vec<T>, DecodeError> {
    (0..input.varint("a count")?).map(|_| item(input)).collect()
}

/// Decodes a byte that is 0 or 1.
pub(super) fn flag(input: &mut Decoder) -> std::result::Result<bool, DecodeError> {
    match input.u8("a flag")? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(input.error("a flag that is neither 0 nor 1")),
    }
}

/// Takes all remaining bytes.
pub(super) fn rest(input: &mut Decoder) -> std::result::Result<Bytes, DecodeError> {
    input.take(input.remaining(), "the rest")
}
