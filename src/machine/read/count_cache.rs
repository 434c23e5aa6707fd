//! The numbers of keys in ranges at past revisions.
//!
//! A response contains the number of all keys in the range, as in etcd, however small its page. Without this cache,
//! every page of a long listing would count the rest of the range again. The keys at a revision never change, so
//! the count of the next page follows from that of the last one.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;

use crate::{
    KeyRange, Page, RangeEnd,
    env::rare,
    types::{Revision, key_after},
};

/// The number of ranges that are kept: the listings that can be in progress at a time.
const RANGES: usize = 64;

/// Shorter ranges are counted again, so that they do not evict the long ones.
const KEYS_MIN: u64 = 1_000;

/// The last ranges that were counted. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct CountCache {
    ranges: Arc<Mutex<VecDeque<CountedRange>>>,
}

struct CountedRange {
    keys: KeyRange,
    at: Revision,
    count: u64,
}

impl CountCache {
    /// Returns the number of keys in a range at a revision, or `None` if it is unknown.
    pub fn get(&self, keys: &KeyRange, at: Revision) -> Option<u64> {
        let ranges = self.ranges.lock();
        let mut ranges = ranges.iter();
        let found = ranges.find(|range| range.at == at && range.keys == *keys);
        found.map(|range| range.count)
    }

    /// Returns each range with its revision and its number of keys.
    pub fn items(&self) -> Vec<(KeyRange, Revision, u64)> {
        let item = |range: &CountedRange| (range.keys.clone(), range.at, range.count);
        self.ranges.lock().iter().map(item).collect()
    }

    /// Stores the number of keys in a range, of which `page` is the first page.
    pub fn put(&self, keys: &KeyRange, at: Revision, page: &Page) {
        self.put_range(keys.clone(), at, page.count);
        self.put_rest(keys, at, page, page.count);
    }

    /// Does the same for a page without the number of keys in its range, if that is known.
    pub fn pass(&self, keys: &KeyRange, at: Revision, page: &Page) {
        if let Some(count) = self.get(keys, at) {
            self.put_rest(keys, at, page, count);
        }
    }

    /// Stores the number of keys behind a page of a range with `count` keys.
    fn put_rest(&self, keys: &KeyRange, at: Revision, page: &Page, count: u64) {
        if let Some(last) = page.kvs.last() {
            let rest = KeyRange {
                start: key_after(&last.key).into(),
                end: keys.end.clone(),
            };
            self.put_range(rest, at, count - page.kvs.len() as u64);
        }
    }

    fn put_range(&self, keys: KeyRange, at: Revision, count: u64) {
        let is_long = count >= KEYS_MIN || rare::buggify("keep the count of a short range");
        if !is_long || keys.end == RangeEnd::Single {
            return;
        }
        let mut ranges = self.ranges.lock();
        ranges.retain(|range| range.at != at || range.keys != keys);
        if ranges.len() == rare::bound("cached counts", RANGES, 1) {
            ranges.pop_front();
        }
        ranges.push_back(CountedRange { keys, at, count });
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::machine::KeyValue;

    fn keys(start: &str) -> KeyRange {
        KeyRange {
            start: Bytes::copy_from_slice(start.as_bytes()),
            end: RangeEnd::Unbounded,
        }
    }

    fn page(last: &str, count: u64) -> Page {
        let kv = KeyValue {
            key: Bytes::copy_from_slice(last.as_bytes()),
            create_revision: 2,
            mod_revision: 2,
            version: 1,
            lease: 0,
            value: Bytes::new(),
        };
        Page {
            kvs: vec![kv],
            more: true,
            count,
        }
    }

    #[test]
    fn the_count_of_the_next_page_follows_from_the_last_one() {
        let cache = CountCache::default();
        cache.put(&keys("a"), 7, &page("b", 5_000));
        assert_eq!(cache.get(&keys("a"), 7), Some(5_000));
        assert_eq!(cache.get(&keys("b\0"), 7), Some(4_999));
        cache.pass(&keys("b\0"), 7, &page("c", 1));
        assert_eq!(cache.get(&keys("c\0"), 7), Some(4_998));
        assert_eq!(cache.get(&keys("a"), 8), None, "another revision");
        assert_eq!(cache.get(&keys("b"), 7), None, "another range");
    }

    #[test]
    fn the_last_ranges_are_kept() {
        let cache = CountCache::default();
        for revision in 0..=RANGES as u64 {
            cache.put_range(keys("a"), revision, KEYS_MIN);
        }
        assert_eq!(cache.get(&keys("a"), 0), None);
        assert_eq!(cache.get(&keys("a"), 1), Some(KEYS_MIN));
        cache.put_range(keys("short"), 1, KEYS_MIN - 1);
        assert_eq!(cache.get(&keys("short"), 1), None);
    }
}
