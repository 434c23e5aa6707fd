//! Meta pages: the beginning of everything in a bbolt file.

use bytes::Bytes;

use super::{BboltError, page::HEAD_BYTES};
use crate::{
    codec::{DecodeError, Decoder},
    env::{DiskResult, File},
};

const MAGIC: u32 = 0xed0c_daed;
const VERSION: u32 = 2;

/// The length of the part that the checksum covers, in bytes.
const SUMMED_BYTES: usize = 56;

/// The binary logarithms of the page sizes that bbolt uses.
const PAGE_BITS: std::ops::RangeInclusive<u32> = 10..=24;

/// The contents of a meta page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BboltMeta {
    /// The size of a page in bytes.
    pub page_bytes: u64,
    /// The root page of the buckets.
    pub root: u64,
    /// The number of pages; behind them, the file is unused.
    pub pages: u64,
    /// The id of the transaction that wrote this page.
    pub transaction: u64,
}

impl BboltMeta {
    /// Returns the newest valid meta page of a file.
    pub async fn find(file: &dyn File) -> Result<BboltMeta, BboltError> {
        let first = read(file, 0).await?;
        let sizes: Vec<u64> = match first {
            Some(meta) => vec![meta.page_bytes],
            // The size of a page is unknown then, and with it the place of the second one.
            None => PAGE_BITS.map(|bits| 1 << bits).collect(),
        };
        let mut found = first;
        for size in sizes {
            let second = read(file, size).await?;
            let second = second.filter(|meta| meta.page_bytes == size);
            found = found
                .into_iter()
                .chain(second)
                .max_by_key(|meta| meta.transaction);
        }
        found.ok_or(BboltError::NoMeta)
    }

    /// Appends the contents of a meta page, with the page of the free list, to `out`.
    pub fn encode(&self, free_list: u64, out: &mut Vec<u8>) {
        let start = out.len();
        for word in [MAGIC, VERSION, self.page_bytes as u32, 0] {
            out.extend(word.to_le_bytes());
        }
        for word in [self.root, 0, free_list, self.pages, self.transaction] {
            out.extend(word.to_le_bytes());
        }
        out.extend(fnv1a(&out[start..]).to_le_bytes());
    }
}

/// Returns true if a file begins like a database, intact or not.
pub async fn has_magic(file: &dyn File) -> DiskResult<bool> {
    let magic = MAGIC.to_le_bytes();
    Ok(file.read_at(HEAD_BYTES as u64, magic.len()).await? == magic[..])
}

/// Reads the meta page at an offset; `None` if it is invalid.
async fn read(file: &dyn File, offset: u64) -> Result<Option<BboltMeta>, BboltError> {
    let bytes = file.read_at(offset + HEAD_BYTES as u64, SUMMED_BYTES + 8);
    Ok(decode(bytes.await?).ok().flatten())
}

fn decode(bytes: Bytes) -> Result<Option<BboltMeta>, DecodeError> {
    let mut input = Decoder::new(bytes.clone());
    let is_known = input.u32("a magic")? == MAGIC && input.u32("a version")? == VERSION;
    let page_bytes = u64::from(input.u32("a page size")?);
    input.u32("flags")?;
    let root = input.u64("a root")?;
    input.u64("a sequence")?;
    input.u64("a free list")?;
    let (pages, transaction) = (input.u64("a number of pages")?, input.u64("a transaction")?);
    let is_intact = input.u64("a checksum")? == fnv1a(&bytes[..SUMMED_BYTES]);
    let has_size = PAGE_BITS
        .map(|bits| 1 << bits)
        .any(|size| size == page_bytes);
    let meta = BboltMeta {
        page_bytes,
        root,
        pages,
        transaction,
    };
    Ok((is_known && is_intact && has_size).then_some(meta))
}

/// Returns the FNV-1a hash of some bytes, in 64 bits.
fn fnv1a(bytes: &[u8]) -> u64 {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, step)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_has_its_published_values() {
        assert_eq!(fnv1a(b""), 0xcbf2_9ce4_8422_2325);
        assert_eq!(fnv1a(b"a"), 0xaf63_dc4c_8601_ec8c);
        assert_eq!(fnv1a(b"foobar"), 0x8594_4171_f739_67e8);
    }
}
