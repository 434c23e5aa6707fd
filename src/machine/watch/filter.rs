//! The ranges whose events a node fetches from the shards that it lacks.
//!
//! A node asks only for the events of its watches. So its merged events are complete only for those ranges, and only from the
//! revision on at which it began to ask for them: their *coverage*. A new watch reads the revisions before that from the store.
//!
//! A filter may accept more than is watched. That bounds its size, whatever the number of watches and the length of their keys.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    KeyRange, RangeEnd,
    codec::{DecodeError, Decoder, put_bytes, put_varint},
    command::list,
    env::rare,
    types::{Revision, key_after},
};

/// The most ranges of a filter.
const SPANS_MAX: usize = 512;

/// The longest bound of such a range, in bytes.
const BOUND_BYTES_MAX: usize = 128;

/// The keys from `start` up to, but without, `end`. An empty end stands for none.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FilterSpan {
    start: Bytes,
    end: Bytes,
}

/// Ranges of keys, ascending and without overlaps. Clones are cheap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventFilter(Arc<[FilterSpan]>);

/// The ranges for which events are complete.
#[derive(Default)]
pub(crate) struct FilterCoverage {
    filter: EventFilter,
    /// The revision after which each of its ranges has all events.
    since: Vec<Revision>,
    /// The highest revision whose events were asked for with any filter. Later ones are complete so far.
    filtered: Revision,
}

/// Returns the most ranges of a filter.
pub(super) fn spans_max() -> usize {
    rare::bound("the ranges of a feed", SPANS_MAX, 1)
}

impl FilterSpan {
    /// Returns a span with short bounds that has all keys of a range. An empty range stands for its start.
    pub fn around(keys: &KeyRange) -> FilterSpan {
        let bytes_max = rare::bound("the bounds of a feed's range", BOUND_BYTES_MAX, 1);
        let mut end = match &keys.end {
            RangeEnd::Before(end) if *end > keys.start => {
                end[..end.len().min(bytes_max + 1)].to_vec()
            }
            RangeEnd::Unbounded => Vec::new(),
            _ => key_after(&keys.start[..keys.start.len().min(bytes_max)]),
        };
        if end.len() > bytes_max {
            // The first key behind all with this prefix.
            end.truncate(bytes_max);
            while end.pop_if(|last| *last == u8::MAX).is_some() {}
            end.last_mut().into_iter().for_each(|last| *last += 1);
        }
        FilterSpan {
            start: Bytes::copy_from_slice(&keys.start[..keys.start.len().min(bytes_max)]),
            end: end.into(),
        }
    }

    fn ends_behind(&self, key: &[u8]) -> bool {
        self.end.is_empty() || *key < self.end[..]
    }

    fn reaches(&self, end: &Bytes) -> bool {
        self.end.is_empty() || !end.is_empty() && *end <= self.end
    }
}

impl EventFilter {
    /// Returns the filter that accepts every key.
    pub(crate) fn all() -> EventFilter {
        EventFilter::of(vec![FilterSpan::around(&KeyRange::all())])
    }

    /// Returns a filter that accepts at least these keys.
    pub(crate) fn of(mut spans: Vec<FilterSpan>) -> EventFilter {
        spans.sort_unstable();
        spans.dedup_by(|next, kept| {
            let overlaps = kept.ends_behind(&next.start);
            if overlaps && !kept.reaches(&next.end) {
                kept.end = next.end.clone();
            }
            overlaps
        });
        let joined = spans.chunks(spans.len().div_ceil(spans_max()).max(1));
        let joined = joined.map(|neighbours| FilterSpan {
            start: neighbours[0].start.clone(),
            end: neighbours[neighbours.len() - 1].end.clone(),
        });
        EventFilter(joined.collect())
    }

    /// Returns its ranges.
    pub(crate) fn spans(&self) -> &[FilterSpan] {
        &self.0
    }

    /// Returns true if it accepts a key.
    pub(crate) fn accepts(&self, key: &[u8]) -> bool {
        self.place_of(key)
            .is_some_and(|at| self.0[at].ends_behind(key))
    }

    /// Returns the place of the range that has all these keys.
    fn place_around(&self, span: &FilterSpan) -> Option<usize> {
        (self.place_of(&span.start)).filter(|at| self.0[*at].reaches(&span.end))
    }

    /// Returns the place of the last range that does not begin behind a key.
    fn place_of(&self, key: &[u8]) -> Option<usize> {
        (self.0.partition_point(|span| span.start[..] <= *key)).checked_sub(1)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.0.len() as u64);
        for span in self.spans() {
            put_bytes(out, &span.start);
            put_bytes(out, &span.end);
        }
    }

    pub(crate) fn decode(input: &mut Decoder) -> Result<EventFilter, DecodeError> {
        let spans = list(input, |input| {
            let start = input.bytes("a key")?;
            let end = input.bytes("a key")?;
            Ok(FilterSpan { start, end })
        })?;
        match spans.len() <= SPANS_MAX && spans.is_sorted_by(|a, b| !a.ends_behind(&b.start)) {
            true => Ok(EventFilter(spans.into())),
            false => Err(input.error("too many ranges, or ranges out of order")),
        }
    }
}

impl FilterCoverage {
    /// Returns the filter of further queries.
    pub fn filter(&self) -> &EventFilter {
        &self.filter
    }

    /// Has further queries use another filter.
    pub fn set_filter(&mut self, filter: EventFilter) {
        let since = |span| self.since(span).unwrap_or(self.filtered);
        self.since = filter.spans().iter().map(since).collect();
        self.filter = filter;
    }

    /// Records that the events up to a revision are asked for with the filter.
    pub fn record_query(&mut self, through: Revision) {
        self.filtered = self.filtered.max(through);
    }

    /// Returns true if no event of a range was left out after a revision.
    pub fn is_complete(&self, keys: &KeyRange, after: Revision) -> bool {
        after >= self.filtered || self.stays_complete(keys, after)
    }

    /// Returns true if none will be either, while the filter accepts the range.
    pub fn stays_complete(&self, keys: &KeyRange, after: Revision) -> bool {
        (self.since(&FilterSpan::around(keys))).is_some_and(|since| since <= after)
    }

    fn since(&self, span: &FilterSpan) -> Option<Revision> {
        Some(self.since[self.filter.place_around(span)?])
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    fn prefix(start: &'static str, end: &'static str) -> KeyRange {
        KeyRange {
            start: start.into(),
            end: RangeEnd::Before(end.into()),
        }
    }

    fn filter_of(ranges: &[KeyRange]) -> EventFilter {
        EventFilter::of(ranges.iter().map(FilterSpan::around).collect())
    }

    #[test]
    fn a_range_is_complete_from_the_first_query_that_has_it() {
        let pods = prefix("pods/", "pods0");
        let nodes = prefix("nodes/", "nodes0");
        let mut coverage = FilterCoverage::default();
        coverage.set_filter(filter_of(std::slice::from_ref(&pods)));
        coverage.record_query(10);
        assert!(!coverage.filter().accepts(b"nodes/1"));
        coverage.set_filter(filter_of(&[pods.clone(), nodes.clone()]));
        coverage.record_query(20);
        assert!(coverage.is_complete(&KeyRange::single("pods/1".into()), 0));
        assert!(coverage.is_complete(&nodes, 10) && !coverage.is_complete(&nodes, 9));
        coverage.set_filter(filter_of(&[nodes]));
        assert!(coverage.is_complete(&pods, 20) && !coverage.is_complete(&pods, 19));
    }

    fn any_key() -> impl Strategy<Value = Bytes> {
        let stem = prop_oneof![Just(0), Just(BOUND_BYTES_MAX - 2)];
        let tail = vec(prop_oneof![Just(0_u8), Just(1), Just(u8::MAX)], 0..5);
        (stem, any::<bool>(), tail).prop_map(|(length, is_last, tail)| {
            let stem = vec![if is_last { u8::MAX } else { 1 }; length];
            [stem, tail].concat().into()
        })
    }

    fn any_range() -> impl Strategy<Value = KeyRange> {
        let end = prop_oneof![
            4 => Just(RangeEnd::Single),
            1 => Just(RangeEnd::Unbounded),
            4 => any_key().prop_map(RangeEnd::Before),
        ];
        (any_key(), end).prop_map(|(start, end)| KeyRange { start, end })
    }

    proptest! {
        #[test]
        fn a_filter_accepts_all_keys_of_its_ranges(ranges in vec(any_range(), 0..6), keys in vec(any_key(), 20)) {
            let filter = filter_of(&ranges);
            for range in &ranges {
                prop_assert!(filter.place_around(&FilterSpan::around(range)).is_some());
                let mut within = keys.iter().filter(|key| range.contains(key));
                prop_assert!(within.all(|key| filter.accepts(key)));
            }
            let mut encoded = Vec::new();
            filter.encode(&mut encoded);
            prop_assert_eq!(EventFilter::decode(&mut Decoder::new(encoded.into())), Ok(filter));
        }
    }

    #[test]
    fn many_watches_share_ranges() {
        let single = |number: u32| KeyRange::single(number.to_be_bytes().to_vec().into());
        let filter = filter_of(&Vec::from_iter((0..100_000).map(single)));
        assert!(filter.spans().len() <= SPANS_MAX);
        assert!((0..100_000_u32).all(|number| filter.accepts(&number.to_be_bytes())));
    }
}
