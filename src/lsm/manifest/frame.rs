//! The header and the frames of the file, as described in `mod.rs`.

use bytes::Bytes;

use crate::codec::{self, DecodeError, Decoder};

/// The first bytes of every manifest.
pub(super) const MAGIC: [u8; 8] = *b"sisMANIF";

/// The newest version of this format.
pub(super) const VERSION: u32 = 3;

/// The version of a manifest whose tables have no large values, which release 0.2 reads.
pub(super) const PLAIN_VERSION: u32 = 2;

/// The version of release 0.1, which had another checksum.
const VERSION_CRC32C: u32 = 1;

/// The length of the header.
pub(super) const HEADER_BYTES: usize = 24;

/// The size of a frame without its payload, in bytes.
const FRAME_BYTES: usize = 32;

/// The reason why a file does not begin with a valid header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BadHeader {
    /// The manifest has another format version.
    Version(u32),
    /// The header is corrupt.
    Corrupt(DecodeError),
}

/// A frame that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ManifestFrame {
    /// The length up to which the file was durable before the frame was written.
    pub(super) synced: u64,
    /// An edit; empty in a mark.
    pub(super) payload: Bytes,
    /// The offset of the next frame.
    pub(super) end: usize,
}

/// Appends the header of the file of this epoch.
pub(super) fn put_header(out: &mut Vec<u8>, version: u32, epoch: u64) {
    let start = out.len();
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&version.to_le_bytes());
    out.extend_from_slice(&epoch.to_le_bytes());
    put_checksum(out, start);
}

/// Parses the header of a file. Returns its epoch.
pub(super) fn header(file: &Bytes) -> Result<u64, BadHeader> {
    let mut decoder = Decoder::new(file.clone());
    if decoder.take(MAGIC.len(), "the magic of a manifest")? != MAGIC[..] {
        return Err(decoder.error("the magic of a manifest").into());
    }
    let version = decoder.u32("the version of the manifest")?;
    let epoch = decoder.u64("the epoch of the manifest")?;
    decoder.u32("the checksum of the header")?;
    let has_checksum_of = |version| {
        let mut intact = Vec::new();
        put_header(&mut intact, version, epoch);
        intact[HEADER_BYTES - 4..] == file[HEADER_BYTES - 4..HEADER_BYTES]
    };
    // A damaged version is damage, which a node repairs by itself.
    let mut known = PLAIN_VERSION..=VERSION;
    match has_checksum_of(version) {
        true if known.contains(&version) => Ok(epoch),
        true => Err(BadHeader::Version(version)),
        false if version == VERSION_CRC32C && !known.any(has_checksum_of) => {
            Err(BadHeader::Version(version))
        }
        false => Err(decoder.error("the checksum of the header").into()),
    }
}

/// Appends a frame that will lie at offset `at` of a file that is durable up to `synced`.
pub(super) fn put_frame(out: &mut Vec<u8>, epoch: u64, at: u64, synced: u64, payload: &[u8]) {
    let start = out.len();
    for number in [epoch, at, synced] {
        out.extend_from_slice(&number.to_le_bytes());
    }
    let length = u32::try_from(payload.len()).expect("an edit under 4 GiB");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(payload);
    put_checksum(out, start);
}

/// Parses the frame at offset `at` of the file of this epoch.
pub(super) fn frame(file: &Bytes, epoch: u64, at: usize) -> Result<ManifestFrame, DecodeError> {
    let rest = file.slice(at.min(file.len())..);
    let mut decoder = Decoder::new(rest.clone());
    if decoder.u64("the epoch of a frame")? != epoch {
        return Err(decoder.error("the epoch of this file"));
    }
    if decoder.u64("the offset of a frame")? != at as u64 {
        return Err(decoder.error("the offset of this frame"));
    }
    let synced = decoder.u64("the durable length")?;
    let length = decoder.u32("the length of a frame")? as usize;
    let payload = decoder.take(length, "the payload of a frame")?;
    let covered = decoder.offset();
    let checksum = decoder.u32("the checksum of a frame")?;
    if checksum != codec::checksum(&rest[..covered]) {
        return Err(decoder.error("the checksum of a frame"));
    }
    Ok(ManifestFrame {
        synced,
        payload,
        end: at + FRAME_BYTES + length,
    })
}

fn put_checksum(out: &mut Vec<u8>, start: usize) {
    let checksum = codec::checksum(&out[start..]);
    out.extend_from_slice(&checksum.to_le_bytes());
}

impl From<DecodeError> for BadHeader {
    fn from(error: DecodeError) -> Self {
        BadHeader::Corrupt(error)
    }
}
