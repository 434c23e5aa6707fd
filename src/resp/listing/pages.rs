//! The keys of some ranges at one revision, page by page.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use crate::{
    gateway::{Consistency, Gateway, GatewayResult, RequestContext},
    machine::{KeyRange, KeyValue, Query, RangeEnd},
    types::{Revision, key_after},
};

/// The keys that a listing has not read yet.
pub(super) struct KeyPages {
    /// Their ranges, ascending.
    ranges: VecDeque<KeyRange>,
    /// The revision; 0 until the first page has chosen the present one.
    pub revision: Revision,
}

impl KeyPages {
    /// Begins to read ascending ranges at a revision, or at the present one for 0.
    pub fn new(ranges: Vec<KeyRange>, revision: Revision) -> KeyPages {
        let ranges = ranges.into();
        KeyPages { ranges, revision }
    }

    /// Returns the key at which the next page begins; `None` after the last page.
    pub fn position(&self) -> Option<&Bytes> {
        self.ranges.front().map(|range| &range.start)
    }

    /// Passes the keys before this one. Returns their ranges.
    pub fn skip_to(&mut self, key: &Bytes) -> Vec<KeyRange> {
        let mut passed = Vec::new();
        while let Some(range) = self.ranges.front_mut().filter(|it| it.start < *key) {
            if range.contains(key) {
                passed.push(KeyRange {
                    start: std::mem::replace(&mut range.start, key.clone()),
                    end: RangeEnd::Before(key.clone()),
                });
            } else {
                passed.extend(self.ranges.pop_front());
            }
        }
        passed
    }

    /// Reads at most so many keys, without their values.
    pub async fn next(
        &mut self,
        gateway: &Gateway,
        keys_max: u64,
        context: &RequestContext,
    ) -> GatewayResult<Vec<KeyValue>> {
        let mut kvs = Vec::new();
        while let limit @ 1.. = keys_max - kvs.len() as u64
            && let Some(range) = self.ranges.front_mut()
        {
            let query = Query {
                revision: self.revision,
                limit,
                keys_only: true,
                skip_count: true,
                ..Query::of(range.clone())
            };
            let consistency = match self.revision {
                0 => Consistency::Linearizable,
                revision => Consistency::Stale(revision),
            };
            let reply = gateway.query(query, consistency, context).await?;
            if self.revision == 0 {
                self.revision = reply.revision;
            }
            kvs.extend(reply.page.kvs);
            if let Some(last) = kvs.last().filter(|_| reply.page.more) {
                range.start = key_after(&last.key).into();
                break;
            }
            self.ranges.pop_front();
        }
        Ok(kvs)
    }
}

/// Returns the number of keys in some ranges at a revision.
pub(super) async fn count(
    gateway: &Gateway,
    ranges: Vec<KeyRange>,
    revision: Revision,
    context: &RequestContext,
) -> GatewayResult<u64> {
    let mut count = 0;
    for range in ranges {
        let query = Query {
            revision,
            count_only: true,
            ..Query::of(range)
        };
        let reply = gateway.query(query, Consistency::Stale(revision), context);
        count += reply.await?.page.count;
    }
    Ok(count)
}

/// Returns the keys of a page that a listing shows. Those that are overdue, or all of an old page, are read again, which deletes the
/// expired ones.
pub(super) async fn existing(
    gateway: &Gateway,
    page: Vec<KeyValue>,
    is_old: bool,
    context: &RequestContext,
) -> GatewayResult<Vec<Bytes>> {
    gateway.await_time_of(page.iter(), context).await?;
    let now_ms = gateway.log_time_ms();
    let doubtful = page.iter().filter(|kv| is_old || kv.is_overdue(now_ms));
    let doubtful = Vec::from_iter(doubtful.map(|kv| (kv.key.clone(), false)));
    let mut gone = BTreeSet::new();
    if !doubtful.is_empty() {
        let found = gateway.read_keys(&doubtful, Consistency::Stale(0), context);
        let kvs = found.await?.kvs;
        let absent = doubtful.iter().zip(kvs).filter(|(_, kv)| kv.is_none());
        gone.extend(absent.map(|((key, _), _)| key));
    }
    let keys = page.into_iter().map(|kv| kv.key);
    Ok(keys.filter(|key| !gone.contains(key)).collect())
}
