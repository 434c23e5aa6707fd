//! The number of keys and the first key of long ranges, kept up to date by the recent events.
//!
//! Clients ask for the count or the first page of the same range again and again, while it changes. Each would scan the
//! whole range, and the head of a queue would pass all keys that were deleted before it. With a summary, the cost is that
//! of the changes since the last request.
//!
//! A node that lacks some shards lacks their events. It adds up the summaries that the replicas of all shards keep of their own keys.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{
    KeyRange, MachineError, Page, Reader,
    env::rare,
    kv::{
        cursor::{Cursor, TxnOverlay},
        page::count,
        scan_turns::Slices,
    },
    lsm::ValuePart,
    types::Revision,
    watch::events::RecentEvents,
};

/// The number of ranges that are kept.
const RANGES: usize = 128;

/// Ranges with fewer versions are scanned again, so that they do not evict the long ones.
const VERSIONS_MIN: usize = 1_000;

/// The summaries of the last long ranges.
#[derive(Default)]
pub(crate) struct RangeSummaries(Mutex<VecDeque<(KeyRange, RangeSummary)>>);

/// The facts about a range at a revision.
#[derive(Clone, Debug)]
pub(crate) struct RangeSummary {
    pub at: Revision,
    /// The number of keys.
    pub count: u64,
    /// No key of the range lies before this one; `None` if there is no key.
    pub first: Option<Bytes>,
}

/// The facts about the keys of a range in some shards.
#[derive(Default)]
pub(crate) struct PartialSummary {
    pub count: u64,
    pub first: Option<Bytes>,
    /// True if a replica keeps them up to date.
    pub is_long: bool,
}

impl PartialSummary {
    /// Adds the keys of other shards.
    pub fn add(&mut self, other: PartialSummary) {
        self.count += other.count;
        self.first = self.first.take().into_iter().chain(other.first).min();
        self.is_long |= other.is_long;
    }
}

impl Reader {
    /// Summarises the keys of a range in this machine's own engine, at a revision that it has reached. The summary of a long range
    /// `is_kept` if that is asked for. The result is right only if the revision is still readable afterwards.
    pub(crate) async fn summarise(
        &self,
        keys: &KeyRange,
        at: Revision,
        is_kept: bool,
    ) -> Result<PartialSummary, MachineError> {
        let view = self.steady().await;
        let summaries = &self.caches.summaries;
        let known = summaries.get(keys, [at, view.revision], &self.recent);
        let mut rest = keys.clone();
        if let Some(first) = known.as_ref().and_then(|it| it.first.clone()) {
            rest.start = first;
        }
        let nothing = TxnOverlay::new();
        let mut cursor = Cursor::new((&self.db).into(), &nothing, &rest, at, ValuePart::Head);
        let first = match known.as_ref().is_some_and(|it| it.count == 0) {
            true => None,
            false => cursor.peek().await?,
        };
        let count = match &known {
            Some(known) => known.count,
            None => {
                count(
                    &mut cursor,
                    &Page::default(),
                    u64::MAX,
                    &mut Slices::default(),
                )
                .await?
            }
        };
        let is_long = known.is_some() || RangeSummaries::is_long(cursor.reads() + cursor.hidden());
        let has_same_slots = self.view.borrow().shards() == view.shards();
        if is_kept && is_long && has_same_slots && self.is_valid(&view, at) {
            let first = first.clone();
            summaries.put(keys, RangeSummary { at, count, first });
        }
        Ok(PartialSummary {
            count,
            first,
            is_long,
        })
    }
}

impl RangeSummaries {
    /// Returns the summary of a range at a revision. `None` if there is no other one, or the changes in between are not in memory.
    /// Those up to `resolved` can be.
    pub fn get(
        &self,
        keys: &KeyRange,
        [at, resolved]: [Revision; 2],
        recent: &RecentEvents,
    ) -> Option<RangeSummary> {
        let is_wanted = |(range, summary): &&(KeyRange, RangeSummary)| {
            range == keys && at.max(summary.at) <= resolved
        };
        let mut summary = self.0.lock().iter().rfind(is_wanted)?.1.clone();
        let from = at.min(summary.at) + 1;
        let through = at.max(summary.at);
        let mut change = 0;
        recent.visit(keys, from, through, |event| {
            if event.kv.is_some() && !event.is_creation() {
                return;
            }
            // Backwards in time, a deletion brings a key.
            if event.is_creation() == (summary.at < at) {
                change += 1;
                summary.first = summary.first.iter().chain([&event.key]).min().cloned();
            } else {
                change -= 1;
            }
        })?;
        rare::probe("the count of a range followed from an earlier one");
        let count = summary.count.checked_add_signed(change)?;
        Some(RangeSummary {
            at,
            count,
            ..summary
        })
    }

    /// Forgets all summaries.
    pub fn clear(&self) {
        self.0.lock().clear();
    }

    /// Returns true if there is a summary of a range, at any revision.
    pub fn has(&self, keys: &KeyRange) -> bool {
        self.0.lock().iter().any(|(range, _)| range == keys)
    }

    /// Returns each range with its summary.
    pub fn items(&self) -> Vec<(KeyRange, RangeSummary)> {
        self.0.lock().iter().cloned().collect()
    }

    /// Returns true if a scan that has visited so many versions is worth a summary.
    pub fn is_long(versions: u64) -> bool {
        versions >= rare::bound("the versions of a summarised range", VERSIONS_MIN, 1) as u64
    }

    /// Stores the summary of a range, in place of another one.
    pub fn put(&self, keys: &KeyRange, summary: RangeSummary) {
        let mut ranges = self.0.lock();
        ranges.retain(|(range, _)| range != keys);
        if ranges.len() == rare::bound("summarised ranges", RANGES, 1) {
            ranges.pop_front();
        }
        ranges.push_back((keys.clone(), summary));
    }
}
