//! The page of a reader's query, with the help of what earlier ones have found.

use super::{
    hot_ranges::{HotRange, LongList, may_be_long},
    range_summaries::{PartialSummary, RangeSummaries, RangeSummary},
};
use crate::{
    MachineError, Page, Query, RangeEnd, Reader,
    env::rare,
    kv::{
        cursor::{Cursor, TxnOverlay},
        keyspace::Keyspace,
        mvcc,
        page::{collect, count, needs_count},
        scan_turns::Slices,
    },
    since,
    types::Revision,
};

/// A page, with the facts about its range that are worth keeping.
#[derive(Default)]
pub(crate) struct ListedPage {
    page: Page,
    summary: Option<RangeSummary>,
    hot: Option<HotRange>,
}

impl Reader {
    /// Fills the caches from a page whose view is still valid, and returns it.
    pub(crate) fn remember(&self, query: &Query, at: Revision, listed: ListedPage) -> Page {
        let ListedPage { page, summary, hot } = listed;
        if needs_count(query, &page) {
            self.caches.counts.put(&query.keys, at, &page);
        } else if page.more {
            self.caches.counts.pass(&query.keys, at, &page);
        }
        if let Some(summary) = summary {
            self.caches.summaries.put(&query.keys, summary);
        }
        if let Some(hot) = hot {
            self.caches.hot.put(hot);
        }
        page
    }

    /// Reads a page. It is right only if the view is still valid afterwards.
    pub(crate) async fn page(
        &self,
        db: Keyspace<'_>,
        query: &Query,
        at: Revision,
    ) -> Result<ListedPage, MachineError> {
        let is_range = query.keys.end != RangeEnd::Single;
        // The events of shards on other nodes may still be on their way.
        let resolved = if is_range { self.resolved() } else { 0 };
        let (has_events, summaries) = (at <= resolved, &self.caches.summaries);
        let known = has_events.then(|| summaries.get(&query.keys, [at, resolved], &self.recent));
        let mut known = known.flatten();
        let is_present = query.revision == 0;
        let remote = match db {
            Keyspace::Shards(shards) if is_range && shards.has_remote() => Some(shards),
            _ => None,
        };
        let replicas = remote.filter(|_| self.cluster_version() >= since::REMOTE_SUMMARIES);
        // A list of the whole range gains nothing from a summary.
        let is_partial = is_present && (query.count_only || query.limit > 0);
        if let Some(replicas) =
            replicas.filter(|_| known.is_none() && is_partial && summaries.has(&query.keys))
        {
            let found = Box::pin(replicas.summarise(&query.keys, at, true));
            let PartialSummary { count, first, .. } = found.await?;
            known = Some(RangeSummary { at, count, first });
        }
        let mut keys = query.keys.clone();
        match known.as_ref().map(|known| &known.first) {
            Some(Some(first)) => keys.start = first.clone(),
            Some(None) => {
                return Ok(ListedPage {
                    summary: known,
                    ..ListedPage::default()
                });
            }
            None => {}
        }
        let (nothing, mut slices) = (TxnOverlay::new(), Slices::restarting(&self.turns));
        let part = mvcc::part(!query.keys_only && !query.count_only);
        let hot_ranges = (has_events && may_be_long(query) && self.recent.reaches(&keys, at))
            .then_some(&self.caches.hot);
        let list = LongList {
            keys: &keys,
            limit: query.limit,
            at,
            part,
            // On another node, each lookup would be a round trip.
            past: (!is_present && remote.is_none()).then_some(db),
        };
        let cached = match hot_ranges {
            Some(hot) => hot.get(list, &self.recent, &mut slices).await?,
            None => None,
        };
        let (mut cursor, first, mut page) = loop {
            let mut cursor = match &cached {
                Some(hot) => Cursor::through(db, hot, &keys, at, part),
                None => Cursor::new(db, &nothing, &keys, at, part),
            };
            let first = match is_range {
                true => cursor.peek().await?,
                false => None,
            };
            let page = collect(&mut cursor, query, &self.bounds, &mut slices).await?;
            if !slices.is_overdrawn() {
                break (cursor, first, page);
            }
            drop((cursor, page));
            slices.next().await;
        };
        let hot = hot_ranges.and_then(|it| it.of_page(&keys, at, part, &page, cursor.hidden()));
        let mut total = known.as_ref().map(|known| known.count);
        let mut is_long = known.is_some();
        if needs_count(query, &page) {
            page.count = match (
                total.or_else(|| self.caches.counts.get(&query.keys, at)),
                replicas,
            ) {
                (Some(known), _) => known,
                (None, Some(replicas)) => {
                    rare::probe("the replicas of shards counted a range for another node");
                    let found = Box::pin(replicas.summarise(&query.keys, at, is_present)).await?;
                    is_long = found.is_long;
                    found.count
                }
                (None, None) => {
                    count(&mut cursor, &page, self.bounds.reads_max, &mut slices).await?
                }
            };
        }
        if needs_count(query, &page) || !page.more {
            total = Some(page.count);
        }
        is_long |= RangeSummaries::is_long(cursor.reads() + cursor.hidden());
        let count = total.filter(|_| is_range && is_long && is_present);
        let summary = count.map(|count| RangeSummary { at, count, first });
        Ok(ListedPage { page, summary, hot })
    }
}
