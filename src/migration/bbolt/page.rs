//! Branch and leaf pages.

use bytes::Bytes;

use super::BboltError;

/// The length of the head of a page, in bytes.
pub(super) const HEAD_BYTES: usize = 16;

/// The length of an element, of a branch or a leaf, in bytes.
pub(super) const ELEMENT_BYTES: usize = 16;

pub(super) const BRANCH: u16 = 1;
pub(super) const LEAF: u16 = 2;

/// The flag of a value that is a bucket.
pub(super) const IS_BUCKET: u32 = 1;

/// A branch or a leaf, with all pages in which it continues.
#[derive(Debug)]
pub(super) struct BboltPage {
    bytes: Bytes,
    /// The place in the file, for messages.
    offset: u64,
    /// True if the elements are pages; otherwise they are keys with values.
    pub is_branch: bool,
    /// The number of elements.
    pub count: usize,
}

/// A key with its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BucketEntry {
    /// The key.
    pub key: Bytes,
    /// The value; shares the memory of its page.
    pub value: Bytes,
    /// True if the value is a bucket.
    pub is_bucket: bool,
}

/// Returns the id in the head of a page, and the number of pages in which it continues.
pub(super) fn head(page: &[u8]) -> Option<(u64, u32)> {
    let head = page.first_chunk::<HEAD_BYTES>()?;
    let id = head.first_chunk().map(|id| u64::from_le_bytes(*id))?;
    Some((id, number(head, 12)))
}

impl BboltPage {
    /// Decodes the page that stands at an offset of the file.
    pub fn decode(bytes: Bytes, offset: u64) -> Result<BboltPage, BboltError> {
        let damaged = |what| Err(BboltError::Damaged { offset, what });
        if bytes.len() < HEAD_BYTES {
            return damaged("a page without its head");
        }
        let kinds = number(&bytes, 8);
        let (kind, count) = (kinds as u16, (kinds >> 16) as usize);
        if kind != BRANCH && kind != LEAF {
            return damaged("a page that is neither a branch nor a leaf");
        }
        if HEAD_BYTES + count * ELEMENT_BYTES > bytes.len() {
            return damaged("more elements than a page has room for");
        }
        Ok(BboltPage {
            bytes,
            offset,
            is_branch: kind == BRANCH,
            count,
        })
    }

    /// The place of the page in the file.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the page to which element `at` of a branch refers.
    pub fn child(&self, at: usize) -> u64 {
        let element = HEAD_BYTES + at * ELEMENT_BYTES;
        let [low, high] = [8, 12].map(|part| u64::from(number(&self.bytes, element + part)));
        high << 32 | low
    }

    /// Returns element `at` of a leaf.
    pub fn entry(&self, at: usize) -> Result<BucketEntry, BboltError> {
        let element = HEAD_BYTES + at * ELEMENT_BYTES;
        let [flags, key_offset, key_length, value_length] =
            [0, 4, 8, 12].map(|part| number(&self.bytes, element + part));
        let key_start = element + key_offset as usize;
        let value_start = key_start + key_length as usize;
        let end = value_start + value_length as usize;
        if end > self.bytes.len() || flags & !IS_BUCKET != 0 {
            return Err(BboltError::Damaged {
                offset: self.offset,
                what: "an element beyond the end of its page",
            });
        }
        Ok(BucketEntry {
            key: self.bytes.slice(key_start..value_start),
            value: self.bytes.slice(value_start..end),
            is_bucket: flags == IS_BUCKET,
        })
    }
}

/// Returns the number at an offset, which must be within the page.
fn number(page: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(page[at..at + 4].try_into().expect("four bytes"))
}
