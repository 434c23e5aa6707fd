//! An open file and its buckets.

use std::sync::Arc;

use super::{
    BboltError, BucketEntries,
    meta::BboltMeta,
    page::{BboltPage, head},
};
use crate::{codec::Decoder, env::File};

/// The length of the value of a bucket without an inline page, in bytes.
const BUCKET_BYTES: usize = 16;

/// The number of meta pages, which come first.
const METAS: u64 = 2;

/// A bbolt file.
pub(crate) struct BboltFile {
    file: Arc<dyn File>,
    meta: BboltMeta,
}

impl BboltFile {
    /// Opens a database that takes the first `bytes` of a file.
    pub async fn open(file: Arc<dyn File>, bytes: u64) -> Result<BboltFile, BboltError> {
        let meta = BboltMeta::find(file.as_ref()).await?;
        if meta.pages > bytes / meta.page_bytes {
            let what = "the end of the file is missing";
            return Err(BboltError::Damaged {
                offset: bytes,
                what,
            });
        }
        Ok(BboltFile { file, meta })
    }

    /// The size of a page in bytes.
    pub fn page_bytes(&self) -> u64 {
        self.meta.page_bytes
    }

    /// The number of pages.
    pub(super) fn pages(&self) -> u64 {
        self.meta.pages
    }

    /// Returns the contents of a bucket. One that does not exist is empty.
    pub async fn entries(&self, name: &str) -> Result<BucketEntries<'_>, BboltError> {
        let bucket = self.bucket(name).await?;
        Ok(bucket.unwrap_or_else(|| BucketEntries::new(self, None)))
    }

    /// Returns the contents of a bucket; `None` if there is no bucket of this name.
    pub(super) async fn bucket(&self, name: &str) -> Result<Option<BucketEntries<'_>>, BboltError> {
        let root = self.page(self.meta.root).await?;
        let mut buckets = BucketEntries::new(self, Some(root));
        while let Some(bucket) = buckets.next().await? {
            if bucket.key != name || !bucket.is_bucket {
                continue;
            }
            let damaged = |what| BboltError::Damaged {
                offset: self.meta.root * self.meta.page_bytes,
                what,
            };
            let page = Decoder::new(bucket.value.clone()).u64("the root of a bucket");
            let page = match page.map_err(|error| damaged(error.what))? {
                0 if bucket.value.len() > BUCKET_BYTES => {
                    let inline = bucket.value.slice(BUCKET_BYTES..);
                    BboltPage::decode(inline, self.meta.root * self.meta.page_bytes)?
                }
                0 => return Err(damaged("a bucket without a page")),
                id => self.page(id).await?,
            };
            return Ok(Some(BucketEntries::new(self, Some(page))));
        }
        Ok(None)
    }

    /// Reads a branch or a leaf.
    pub(super) async fn page(&self, id: u64) -> Result<BboltPage, BboltError> {
        let BboltMeta {
            page_bytes, pages, ..
        } = self.meta;
        let offset = id.saturating_mul(page_bytes);
        let damaged = |what| Err(BboltError::Damaged { offset, what });
        if !(METAS..pages).contains(&id) {
            return damaged("a page that the file does not have");
        }
        let first = self.file.read_at(offset, page_bytes as usize).await?;
        let Some((found, overflow)) = head(&first).filter(|_| first.len() as u64 == page_bytes)
        else {
            return damaged("a page that the file does not have completely");
        };
        if found != id {
            return damaged("a page with the number of another one");
        }
        let count = 1 + u64::from(overflow);
        if count > pages - id {
            return damaged("a page that is longer than the file");
        }
        let bytes = match overflow {
            0 => first,
            _ => {
                let length = (count * page_bytes) as usize;
                self.file.read_at(offset, length).await?
            }
        };
        BboltPage::decode(bytes, offset)
    }
}
