//! A reader and a writer of bbolt files, the format in which etcd stores its data.
//!
//! A file consists of pages. The first two are *meta* pages, which name the root of a B+ tree; of those that are valid, the
//! one with the higher transaction id counts. Branches lead to leaves, which contain keys and values in order. The values
//! in the tree of the root are *buckets*, each with a tree of its own.
//!
//! ```text
//! page      id u64 | kind u16 | count u16 | overflow u32 | element* | keys and values
//!           kind: 1 branch, 2 leaf, 4 meta, 16 free list; it continues in the next `overflow` pages
//! meta      magic u32 | version u32 = 2 | page size u32 | flags u32 | root u64 | sequence u64 | free list u64
//!           | number of pages u64 | transaction u64 | FNV-1a of everything from the magic on u64
//! branch    offset u32 | key length u32 | page u64                             offsets count from their element
//! leaf      flags u32 (1: a bucket) | offset u32 | key length u32 | value length u32
//! bucket    root u64 | sequence u64 | if the root is 0: a leaf page
//! ```
//!
//! Numbers are little-endian. Pages have no checksums, so all lengths, page numbers and the order of keys are checked. A walk
//! through a tree ends even if its pages refer to each other in a circle.
//!
//! Pages are read when they are needed, and only those on the way to the present key are in memory.

mod entries;
mod file;
mod meta;
mod page;
#[cfg(test)]
pub(super) mod tests;
mod writer;

pub(super) use entries::BucketEntries;
pub(super) use file::BboltFile;
pub use meta::has_magic;
pub(super) use writer::{BboltShape, BboltWriter};

use crate::env::DiskError;

/// An error of a bbolt file.
#[derive(Clone, Debug, thiserror::Error)]
pub enum BboltError {
    /// The file has no valid meta page.
    #[error("it is not a database of etcd, or its beginning is damaged")]
    NoMeta,
    /// The file violates its format.
    #[error("it is damaged at byte {offset}: {what}")]
    Damaged {
        /// The beginning of the page, or of the inline bucket.
        offset: u64,
        /// The violated rule.
        what: &'static str,
    },
    /// The file cannot be read.
    #[error(transparent)]
    Disk(#[from] DiskError),
}
