//! The keys and bytes of each prefix.

use std::{cmp::Reverse, collections::BTreeMap};

use bytes::Bytes;

use super::prefix_of;
use crate::{
    Consistency, Gateway, GatewayResult, RangePages, RequestContext,
    env::rare,
    machine::{Caller, KeyRange, Query, RangeEnd},
    types::key_after,
};

/// The keys, and their bytes with the values, after which a part of the scan ends.
const PART_KEYS_MAX: usize = 50_000;
const PART_BYTES_MAX: usize = 32 << 20;

/// The number of prefixes in the result of a part.
const PREFIXES_MAX: usize = 200;

/// The data under a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrefixSize {
    /// The number of keys.
    pub keys: u64,
    /// The size of those keys and their latest values, without compression.
    pub bytes: u64,
}

/// A part of the scan. A prefix may occur in several parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefixSizes {
    /// The largest prefixes of this part, the largest first.
    pub prefixes: Vec<(Bytes, PrefixSize)>,
    /// The key at which the next part begins; `None` after the last one.
    pub next: Option<Bytes>,
}

#[doc(hidden)]
impl PrefixSizes {
    /// The name under which a simulation draws the number of prefixes in a part.
    pub const BOUND_NAME: &str = "the prefixes of a part";
    /// The least number that it may draw.
    pub const BOUND_LEAST: usize = 1;
}

#[doc(hidden)]
impl Gateway {
    /// Scans a part of this node's view of the keys, from `start` on, without a check of permissions. The part ends when half of the
    /// time has passed.
    pub async fn prefix_sizes(
        &self,
        start: Bytes,
        context: RequestContext,
    ) -> GatewayResult<PrefixSizes> {
        let context = context.for_caller(Caller::Cluster);
        let reserve = self.remaining(&context) / 2;
        let query = Query {
            skip_count: true,
            ..Query::of(KeyRange {
                start: start.max(KeyRange::all().start),
                end: RangeEnd::Unbounded,
            })
        };
        let mut pages = RangePages::new(query, Consistency::Stale(0));
        let mut sizes = BTreeMap::<Bytes, PrefixSize>::new();
        let mut total = PrefixSize::default();
        let next = loop {
            let kvs = self.query_page(&mut pages, &context).await?.page.kvs;
            for group in kvs.chunk_by(|a, b| prefix_of(&a.key) == prefix_of(&b.key)) {
                let bytes = group.iter().map(|kv| kv.key.len() + kv.value.len());
                let bytes = bytes.sum::<usize>() as u64;
                // A copy, since a slice would keep the whole page.
                let prefix = Bytes::copy_from_slice(prefix_of(&group[0].key));
                for size in [sizes.entry(prefix).or_default(), &mut total] {
                    size.keys += group.len() as u64;
                    size.bytes += bytes;
                }
            }
            let Some(last) = kvs.last().filter(|_| !pages.is_complete()) else {
                break None;
            };
            let is_full = total.keys >= rare::bound("the keys of a part", PART_KEYS_MAX, 1) as u64
                || total.bytes >= rare::bound("the size of a part", PART_BYTES_MAX, 64) as u64;
            if is_full || self.remaining(&context) < reserve {
                break Some(key_after(&last.key).into());
            }
        };
        let mut prefixes = Vec::from_iter(sizes);
        prefixes.sort_by_key(|(_, size)| Reverse(size.bytes));
        let most = rare::bound(
            PrefixSizes::BOUND_NAME,
            PREFIXES_MAX,
            PrefixSizes::BOUND_LEAST,
        );
        prefixes.truncate(most);
        Ok(PrefixSizes { prefixes, next })
    }
}
