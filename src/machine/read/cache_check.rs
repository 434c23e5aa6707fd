//! The check of the read caches: each item must equal what a reader without caches finds in the engines.

use std::sync::Arc;

use super::{hot_ranges::HotRange, range_summaries::RangeSummary, reader::ReadCaches};
use crate::{KeyRange, KeyValue, Page, Query, Reader, lsm::ValuePart, types::Revision};

impl Reader {
    /// Reads again what the caches hold. Returns the name of a cache with a wrong item. Items that cannot be read any
    /// more are left out.
    #[doc(hidden)]
    pub async fn outdated_cache(&self) -> Option<&'static str> {
        for (keys, at, count) in self.caches.counts.items() {
            let page = self.uncached_page(keys, at).await;
            if page.is_some_and(|page| page.count != count) {
                return Some("counts");
            }
        }
        for (keys, summary) in self.caches.summaries.items() {
            let page = self.uncached_page(keys, summary.at).await;
            if page.is_some_and(|page| !is_summary_of(&summary, &page)) {
                return Some("summaries");
            }
        }
        for range in self.caches.hot.items() {
            let page = self.uncached_page(range.keys.clone(), range.at).await;
            if page.is_some_and(|page| !begins_with(&range, &page)) {
                return Some("hot ranges");
            }
        }
        if self.has_unknown_deadline().await {
            return Some("deadlines");
        }
        (self.has_outdated_history().await).then_some("history")
    }

    /// Returns the first page of a range at a revision, from the engines.
    async fn uncached_page(&self, keys: KeyRange, revision: Revision) -> Option<Page> {
        let mut reader = self.clone();
        reader.caches = Arc::new(ReadCaches::new(0));
        let query = Query {
            revision,
            ..Query::of(keys)
        };
        Some(reader.query(&query).await.ok()?.1)
    }
}

/// Returns true if a summary fits the first page of its range.
fn is_summary_of(summary: &RangeSummary, page: &Page) -> bool {
    let is_first = |kv: &KeyValue| summary.first.as_ref().is_some_and(|first| *first <= kv.key);
    summary.count == page.count && page.kvs.first().is_none_or(is_first)
}

/// Returns true if a hot range has as many keys as its range, and begins with those of the first page.
fn begins_with(range: &HotRange, page: &Page) -> bool {
    let is_same = |(cached, stored): (&KeyValue, &KeyValue)| match range.part {
        ValuePart::Whole => cached == stored,
        ValuePart::Head => (&cached.key, cached.mod_revision) == (&stored.key, stored.mod_revision),
    };
    let cached = range.kvs.values().filter_map(|change| change.to.as_ref());
    range.kvs.len() as u64 == page.count && cached.zip(&page.kvs).all(is_same)
}
