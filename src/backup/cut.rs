//! Cutting a stream of bytes into parts where its content says, not at fixed positions.
//!
//! A rolling hash covers the last 64 bytes. A part ends where its leading bits are zero. After an insertion the next ends
//! are where they were before, so that the parts behind them stay the same ("content-defined chunking", FastCDC).

use bytes::{Bytes, BytesMut};

use crate::{env::rare, rng::Rng};

/// The sizes of parts in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartSizes {
    pub min: usize,
    pub max: usize,
    /// Beyond the minimum, a part has 2 to the power of this many bytes on average.
    pub bits: u32,
}

impl PartSizes {
    /// Large enough for an object store, whose requests take tens of milliseconds, and small in memory.
    pub const USUAL: PartSizes = PartSizes {
        min: 1 << 20,
        max: 16 << 20,
        bits: 22,
    };

    /// Returns the sizes for new backups.
    pub fn current() -> PartSizes {
        let usual = PartSizes::USUAL;
        let halvings = (usual.min / rare::bound("backup part", usual.min, 256)).ilog2();
        PartSizes {
            min: usual.min >> halvings,
            max: usual.max >> halvings,
            bits: usual.bits - halvings,
        }
    }
}

/// Cuts a stream.
pub(super) struct Cutter {
    sizes: PartSizes,
    /// A random number for each byte.
    table: Box<[u64]>,
    hash: u64,
    part: BytesMut,
}

impl Cutter {
    pub fn new(sizes: PartSizes) -> Cutter {
        // Backups are compared with earlier ones, so these numbers must never change.
        let mut numbers = Rng::new(0).fork("backup parts");
        Cutter {
            sizes,
            table: (0..256).map(|_| numbers.next_u64()).collect(),
            hash: 0,
            part: BytesMut::new(),
        }
    }

    /// Takes bytes from the beginning of `rest`. Returns a part if one ends there, or `None` after all bytes were taken.
    pub fn next(&mut self, rest: &mut Bytes) -> Option<Bytes> {
        let begins = self.part.len();
        for (at, byte) in rest.iter().enumerate() {
            self.hash = (self.hash << 1).wrapping_add(self.table[usize::from(*byte)]);
            let length = begins + at + 1;
            let is_end = self.hash.leading_zeros() >= self.sizes.bits && length >= self.sizes.min;
            if is_end || length == self.sizes.max {
                self.part.extend_from_slice(&rest.split_to(at + 1));
                return Some(self.part.split().freeze());
            }
        }
        self.part.extend_from_slice(rest);
        rest.clear();
        None
    }

    /// Returns the last part, which may be empty.
    pub fn finish(&mut self) -> Bytes {
        self.part.split().freeze()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

    use super::*;

    const SIZES: PartSizes = PartSizes {
        min: 64,
        max: 1_024,
        bits: 7,
    };

    /// Cuts pieces of this size.
    fn parts(stream: &[u8], piece_bytes: usize) -> Vec<Bytes> {
        let (mut cutter, mut parts) = (Cutter::new(SIZES), Vec::new());
        for piece in stream.chunks(piece_bytes) {
            let mut piece = Bytes::copy_from_slice(piece);
            while let Some(part) = cutter.next(&mut piece) {
                parts.push(part);
            }
        }
        parts.push(cutter.finish());
        parts
    }

    proptest! {
        #[test]
        fn parts_do_not_depend_on_the_pieces(seed in any::<u64>(), length in 0..20_000_usize, piece_bytes in 1..5_000_usize) {
            let mut rng = Rng::new(seed);
            let stream: Vec<u8> = (0..length).map(|_| rng.next_u64() as u8).collect();
            let found = parts(&stream, piece_bytes);
            prop_assert_eq!(found.concat(), stream.clone());
            prop_assert!(found.iter().all(|part| part.len() <= SIZES.max));
            prop_assert_eq!(found, parts(&stream, usize::MAX));
        }
    }

    #[test]
    fn an_insertion_changes_few_parts() {
        let mut rng = Rng::new(1);
        let before: Vec<u8> = (0..100_000).map(|_| rng.next_u64() as u8).collect();
        let mut after = before.clone();
        after.splice(50_000..50_000, *b"something new");
        let known: BTreeSet<Bytes> = parts(&before, 777).into_iter().collect();
        let found = parts(&after, 777);
        let new = found.iter().filter(|part| !known.contains(*part)).count();
        assert!(found.len() > 200 && new <= 4, "{new} of {}", found.len());
    }
}
