//! The number of keys and the first key of long ranges, kept up to date by the recent events.
//!
//! Clients ask for the count or the first page of the same range again and again, while it changes. Each would scan the
//! whole range, and the head of a queue would pass all keys that were deleted before it. With a summary, the cost is that
//! of the changes since the last request.

use std::collections::VecDeque;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::{KeyRange, env::rare, types::Revision, watch::events::RecentEvents};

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

impl RangeSummaries {
    /// Returns the summary of a range at a revision. `None` if there is no earlier one, or the changes since are not in memory.
    pub fn get(
        &self,
        keys: &KeyRange,
        at: Revision,
        recent: &RecentEvents,
    ) -> Option<RangeSummary> {
        let is_wanted =
            |(range, summary): &&(KeyRange, RangeSummary)| range == keys && summary.at <= at;
        let mut summary = self.0.lock().iter().rfind(is_wanted)?.1.clone();
        for event in recent.read(keys, summary.at + 1, at, usize::MAX)?.events {
            match event.kv {
                None => summary.count = summary.count.checked_sub(1)?,
                Some(kv) if kv.version == 1 => {
                    summary.count += 1;
                    summary.first = summary.first.into_iter().chain([kv.key]).min();
                }
                Some(_) => {}
            }
        }
        rare::probe("the count of a range followed from an earlier one");
        Some(RangeSummary { at, ..summary })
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
