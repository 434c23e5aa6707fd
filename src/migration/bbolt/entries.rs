//! The walk through the tree of a bucket.

use bytes::Bytes;

use super::{
    BboltError, BboltFile,
    page::{BboltPage, BucketEntry},
};

/// The deepest tree. One with pages of two elements has more than all pages of the largest disk.
const DEPTH_MAX: usize = 64;

/// The keys of a bucket with their values, ascending.
pub(crate) struct BucketEntries<'a> {
    file: &'a BboltFile,
    /// The pages from the root to the present leaf, each with its next element.
    path: Vec<(BboltPage, usize)>,
    /// The number of pages that were read. A tree has each page once.
    pages: u64,
    /// The last key.
    last: Option<Bytes>,
}

impl<'a> BucketEntries<'a> {
    /// Creates a walk through the tree below a page. It is empty without one.
    pub(super) fn new(file: &'a BboltFile, root: Option<BboltPage>) -> BucketEntries<'a> {
        BucketEntries {
            file,
            path: Vec::from_iter(root.map(|page| (page, 0))),
            pages: 1,
            last: None,
        }
    }

    /// Returns the number of bytes that were read.
    pub fn bytes(&self) -> u64 {
        self.pages * self.file.page_bytes()
    }

    /// Returns the next key and its value.
    pub async fn next(&mut self) -> Result<Option<BucketEntry>, BboltError> {
        while let Some((page, next)) = self.path.last_mut() {
            let at = *next;
            *next += 1;
            if at >= page.count {
                self.path.pop();
            } else if page.is_branch {
                let child = page.child(at);
                self.descend(child).await?;
            } else {
                let entry = page.entry(at)?;
                let is_next = |last: &Bytes| *last < entry.key;
                if !self.last.as_ref().is_none_or(is_next) {
                    return Err(self.damaged("keys out of order"));
                }
                self.last = Some(entry.key.clone());
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    async fn descend(&mut self, id: u64) -> Result<(), BboltError> {
        self.pages += 1;
        if self.pages > self.file.pages() || self.path.len() == DEPTH_MAX {
            return Err(self.damaged("pages that refer to each other in a circle"));
        }
        let page = self.file.page(id).await?;
        self.path.push((page, 0));
        Ok(())
    }

    fn damaged(&self, what: &'static str) -> BboltError {
        let offset = self.path.last().map_or(0, |(page, _)| page.offset());
        BboltError::Damaged { offset, what }
    }
}
