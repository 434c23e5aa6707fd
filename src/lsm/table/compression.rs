//! Compression of blocks.
//!
//! A payload is stored compressed only if that saves an eighth of it; below that, the time to
//! expand it is not worth it. Its length is stored before the compressed bytes, and is checked
//! against a limit before memory is allocated.

use bytes::Bytes;
use parking_lot::Mutex;
use zstd::bulk;

use crate::codec::{DecodeError, VARINT_BYTES_MAX, put_varint, split_varint};
use crate::env::rare;

/// A compression algorithm for the blocks of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    None,
    /// LZ4: fast in both directions. Text and repetitive records shrink to a half or less.
    Lz4,
    /// Zstandard: considerably smaller than LZ4, and several times slower to write and to read.
    Zstd,
}

/// The largest payload that is compressed, in bytes. Longer ones are single values of megabytes. No
/// block may claim to expand to more.
pub(crate) const EXPANDED_BYTES_MAX: usize = 16 << 20;

/// The compression level of Zstandard. Higher levels cost more time than they save space on blocks
/// of a few kilobytes.
const ZSTD_LEVEL: i32 = 3;

/// The number of idle contexts that are kept for reading; each takes about a hundred kilobytes.
const IDLE_MAX: usize = 4;

/// After so many incompressible blocks in a row, only one of so many is tried. Encrypted values would
/// otherwise cost the time of a compression for nothing.
const SAMPLE_BLOCKS: u64 = 8;

/// A compressor for the blocks of one table.
pub(crate) struct Compressor {
    kind: Compression,
    /// The context, created at the first block and for Zstandard only.
    zstd: Option<bulk::Compressor<'static>>,
    buffer: Vec<u8>,
    /// The number of blocks since the last compressed one.
    uncompressed: u64,
}

/// A decompressor, shared by all readers of a database.
#[derive(Default)]
pub(crate) struct Expander {
    // Held to take or to give back a context, and for nothing else.
    idle: Mutex<Vec<bulk::Decompressor<'static>>>,
}

impl Compression {
    /// The byte that identifies the algorithm in a block.
    pub(crate) fn byte(self) -> u8 {
        match self {
            Compression::None => 0,
            Compression::Lz4 => 1,
            Compression::Zstd => 2,
        }
    }

    /// The algorithm of a byte; `None` if it is unknown.
    pub(crate) fn of(byte: u8) -> Option<Compression> {
        [Compression::None, Compression::Lz4, Compression::Zstd]
            .into_iter()
            .find(|kind| kind.byte() == byte)
    }
}

impl Compressor {
    /// A compressor that uses this algorithm.
    pub(crate) fn new(kind: Compression) -> Self {
        Compressor {
            kind,
            zstd: None,
            buffer: Vec::new(),
            uncompressed: 0,
        }
    }

    /// Compresses a payload if that saves enough. Returns the algorithm that was used, and the bytes to store.
    pub(crate) fn compress<'a>(&'a mut self, payload: &'a [u8]) -> (Compression, &'a [u8]) {
        self.uncompressed += 1;
        let is_tried =
            self.uncompressed < SAMPLE_BLOCKS || self.uncompressed.is_multiple_of(SAMPLE_BLOCKS);
        let expanded_bytes_max =
            rare::bound("the size of a compressed block", EXPANDED_BYTES_MAX, 64);
        let stored = match self.kind {
            _ if !is_tried || payload.len() > expanded_bytes_max => None,
            Compression::None => None,
            Compression::Lz4 => self.lz4(payload),
            Compression::Zstd => self.zstd(payload),
        };
        match stored {
            Some(length) if length <= payload.len() - payload.len() / 8 => {
                self.uncompressed = 0;
                (self.kind, &self.buffer[..length])
            }
            // An uncompressed payload can always be stored.
            _ => (Compression::None, payload),
        }
    }

    /// Writes the length and the compressed bytes into the buffer. Returns the size of both.
    fn lz4(&mut self, payload: &[u8]) -> Option<usize> {
        let start = self.begin(
            payload,
            lz4_flex::block::get_maximum_output_size(payload.len()),
        );
        let length = lz4_flex::block::compress_into(payload, &mut self.buffer[start..]).ok()?;
        Some(start + length)
    }

    /// The same as [`Self::lz4`], with Zstandard.
    fn zstd(&mut self, payload: &[u8]) -> Option<usize> {
        let start = self.begin(payload, zstd::zstd_safe::compress_bound(payload.len()));
        let context = match &mut self.zstd {
            Some(context) => context,
            none => none.insert(bulk::Compressor::new(ZSTD_LEVEL).ok()?),
        };
        let length = context
            .compress_to_buffer(payload, &mut self.buffer[start..])
            .ok()?;
        Some(start + length)
    }

    /// Writes the length of the payload into the buffer, with `room` bytes behind it.
    fn begin(&mut self, payload: &[u8], room: usize) -> usize {
        self.buffer.clear();
        put_varint(&mut self.buffer, payload.len() as u64);
        let start = self.buffer.len();
        debug_assert!(start <= VARINT_BYTES_MAX);
        self.buffer.resize(start + room, 0);
        start
    }
}

impl Expander {
    /// Expands the stored bytes of a block to its payload.
    pub(crate) fn expand(&self, kind: Compression, stored: Bytes) -> Result<Bytes, DecodeError> {
        if kind == Compression::None {
            return Ok(stored);
        }
        let error = |what| DecodeError { what, offset: 0 };
        let (length, compressed) =
            split_varint(&stored).ok_or(error("the length of a compressed block"))?;
        let length = usize::try_from(length).ok();
        let length = length
            .filter(|length| *length <= EXPANDED_BYTES_MAX)
            .ok_or(error("a compressed block of an allowed length"))?;
        let payload = match kind {
            Compression::Zstd => self.zstd(compressed, length),
            _ => lz4(compressed, length),
        };
        payload
            .filter(|payload| payload.len() == length)
            .map(Bytes::from)
            .ok_or(error("a compressed block that can be expanded"))
    }

    fn zstd(&self, compressed: &[u8], length: usize) -> Option<Vec<u8>> {
        let idle = self.idle.lock().pop();
        let mut context = match idle {
            Some(context) => context,
            None => bulk::Decompressor::new().ok()?,
        };
        let mut payload = Vec::with_capacity(length);
        let done = context.decompress_to_buffer(compressed, &mut payload);
        let mut idle = self.idle.lock();
        let idle_max = rare::bound("idle contexts", IDLE_MAX, 1);
        if idle.len() < idle_max {
            idle.push(context);
        }
        done.ok().map(|_| payload)
    }
}

fn lz4(compressed: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut payload = vec![0; length];
    let written = lz4_flex::block::decompress_into(compressed, &mut payload).ok()?;
    (written == length).then_some(payload)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::rng::Rng;

    const KINDS: [Compression; 3] = [Compression::None, Compression::Lz4, Compression::Zstd];

    fn compressed(kind: Compression, payload: &[u8]) -> (Compression, Vec<u8>) {
        let mut compressor = Compressor::new(kind);
        let (used, stored) = compressor.compress(payload);
        (used, stored.to_vec())
    }

    proptest! {
        #[test]
        fn a_payload_comes_back_as_it_was(
            payload in prop_oneof![
                prop::collection::vec(any::<u8>(), 0..300),
                prop::collection::vec(0_u8..3, 0..3000),
            ],
        ) {
            for kind in KINDS {
                let (used, stored) = compressed(kind, &payload);
                prop_assert!(used == kind || used == Compression::None);
                prop_assert!(stored.len() <= payload.len());
                let back = Expander::default().expand(used, stored.into());
                prop_assert_eq!(back, Ok(Bytes::from(payload.clone())));
            }
        }

        #[test]
        fn any_bytes_are_expanded_or_refused(
            length in prop_oneof![0..300_u64, any::<u64>()],
            compressed: Vec<u8>,
        ) {
            let expander = Expander::default();
            let mut stored = Vec::new();
            put_varint(&mut stored, length);
            stored.extend_from_slice(&compressed);
            for stored in [stored, compressed] {
                for kind in KINDS {
                    let _ = expander.expand(kind, stored.clone().into());
                }
            }
        }
    }

    #[test]
    fn a_payload_that_does_not_shrink_by_an_eighth_is_stored_uncompressed() {
        for kind in [Compression::Lz4, Compression::Zstd] {
            let mut rng = Rng::new(1);
            let mut payload: Vec<u8> = (0..4000).map(|_| rng.below(256) as u8).collect();
            let before = payload.clone();
            payload.extend_from_slice(&[7; 300]);
            assert_eq!(compressed(kind, &payload), (Compression::None, payload));
            assert_eq!(compressed(kind, &before.repeat(2)).0, kind);
        }
    }

    #[test]
    fn compression_pauses_for_incompressible_blocks_and_resumes() {
        let mut compressor = Compressor::new(Compression::Lz4);
        let mut shrinks = |payload: Vec<u8>| compressor.compress(&payload).0 == Compression::Lz4;
        assert!(!(0..SAMPLE_BLOCKS).any(|_| shrinks((0..=255).collect())));
        assert!(!(1..SAMPLE_BLOCKS).any(|_| shrinks(vec![7; 256])));
        assert!((0..3 * SAMPLE_BLOCKS).all(|_| shrinks(vec![7; 256])));
    }

    #[test]
    fn a_claim_of_more_than_the_bound_is_refused_before_memory_is_taken() {
        for kind in [Compression::Lz4, Compression::Zstd] {
            for claim in [EXPANDED_BYTES_MAX as u64 + 1, 4 << 30, u64::MAX] {
                let mut stored = Vec::new();
                put_varint(&mut stored, claim);
                stored.extend_from_slice(b"few");
                let refused = Expander::default().expand(kind, stored.into());
                let what = "a compressed block of an allowed length";
                assert_eq!(refused, Err(DecodeError { what, offset: 0 }));
            }
        }
    }

    #[test]
    fn a_length_that_is_not_the_payload_s_is_refused() {
        for kind in [Compression::Lz4, Compression::Zstd] {
            let (used, mut stored) = compressed(kind, &[7; 100]);
            assert_eq!(used, kind);
            for claim in 90..110_u8 {
                stored[0] = claim;
                let back = Expander::default().expand(kind, stored.clone().into());
                assert_eq!(back.is_ok(), claim == 100, "{kind:?} {claim}");
            }
        }
    }

    /// Bytes that other versions of the two libraries wrote must remain readable.
    #[test]
    fn frozen_bytes_are_expanded() {
        let text = b"the quick brown fox the quick brown fox the quick brown fox".repeat(2);
        for (kind, hex) in [(Compression::Lz4, LZ4), (Compression::Zstd, ZSTD)] {
            let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex");
            let stored: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
            let back = Expander::default().expand(kind, stored.into());
            assert_eq!(back.as_deref(), Ok(&text[..]));
        }
    }

    const LZ4: &str = concat!(
        "76ff0574686520717569636b2062726f776e20666f78201400140f2700140a4f0060776e",
        "20666f78",
    );
    const ZSTD: &str = concat!(
        "7628b52ffd2076fd0000a074686520717569636b2062726f776e20666f7820030080064a",
        "95802b2713",
    );
}
