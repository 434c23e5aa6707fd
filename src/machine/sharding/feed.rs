//! The *feed* of a shard that a node lacks: the events of the node's watches, which it fetches from a replica whenever the shard has
//! been assigned a later revision. So an idle shard sends nothing, and one without watched changes only its revision.
//!
//! A query names its filter by an id (`watch/filter`). The ranges themselves are sent once, and again to a replica that lacks them.

use std::collections::BTreeMap;

use super::{SentQuery, ShardAnswer, ShardQuery};
use crate::{
    Reader,
    env::rare,
    since,
    types::{Revision, ShardId},
    watch::{events::RecentEvents, filter::EventFilter},
};

/// The feeds of a node.
#[derive(Default)]
pub(super) struct EventFeeds {
    pub by_shard: BTreeMap<ShardId, EventFeed>,
    /// The filter of their queries; `None` while the node has all shards.
    filter: Option<FeedFilter>,
}

#[derive(Clone)]
pub(super) struct FeedFilter {
    /// No other filter of any node has this id. 0 if the replicas cannot filter, and send all events.
    id: u64,
    ranges: EventFilter,
}

/// The last events of a shard on other nodes.
pub(super) struct EventFeed {
    pub events: RecentEvents,
    /// The revision up to which they have arrived.
    pub revision: Revision,
    /// The query for later ones.
    call: Option<SentQuery>,
    /// The id of the filter that a replica is taken to know; 0 for none.
    sent_filter: u64,
}

impl EventFeeds {
    /// Follows the watches of a node that `lacks_shards`. Returns the filter of further queries; `None` if none are needed.
    pub fn follow_watches(&mut self, system: &Reader, lacks_shards: bool) -> Option<FeedFilter> {
        let recent = &system.recent;
        if !lacks_shards {
            if self.filter.take().is_some() {
                recent.dispatcher.end_filter();
                recent.coverage.write().set_filter(EventFilter::default());
            }
            return None;
        }
        let can_filter = system.cluster_version() >= since::FILTERED_FEEDS;
        let before = self.filter.as_ref().map(|it| &it.ranges);
        let is_upgraded = can_filter && self.filter.as_ref().is_some_and(|it| it.id == 0);
        if let Some(mut ranges) = recent
            .dispatcher
            .changed_filter(before.filter(|_| !is_upgraded))
        {
            if !can_filter && !ranges.spans().is_empty() {
                ranges = EventFilter::all();
            }
            if before != Some(&ranges) || is_upgraded {
                let remote = system.shards.remote().filter(|_| can_filter);
                let id = remote.map_or(0, |remote| remote.unique_id());
                recent.coverage.write().set_filter(ranges.clone());
                self.filter = Some(FeedFilter { id, ranges });
            }
        }
        self.filter
            .clone()
            .filter(|it| !it.ranges.spans().is_empty())
    }
}

impl EventFeed {
    /// Creates a feed of the events after a revision.
    pub fn new(events: RecentEvents, revision: Revision) -> EventFeed {
        EventFeed {
            events,
            revision,
            call: None,
            sent_filter: 0,
        }
    }

    /// Takes the events that have arrived, and asks for further ones if the shard is to reach `last`.
    pub fn advance(
        &mut self,
        system: &Reader,
        shard: ShardId,
        last: Revision,
        filter: &FeedFilter,
    ) {
        if let Some(answer) = self.call.as_mut().and_then(SentQuery::try_answer) {
            self.call = None;
            match answer {
                Some(ShardAnswer::Events([after, through], events, previous)) => {
                    (previous.into_iter()).for_each(|(at, kv)| system.keep_version(at, kv));
                    if after > self.revision {
                        rare::probe("the events of a shard on another node had left its memory");
                        self.events.reset(after);
                    }
                    self.events.extend(events);
                    self.revision = through;
                }
                _ => self.sent_filter = 0,
            }
        }
        if self.call.is_none() && self.revision < last {
            self.call = Some(system.shards.ask(shard, self.query(system, last, filter)));
        }
    }

    fn query(&mut self, system: &Reader, last: Revision, filter: &FeedFilter) -> ShardQuery {
        if filter.id == 0 {
            return ShardQuery::Events(self.revision);
        }
        system.recent.coverage.write().record_query(last);
        let is_known = std::mem::replace(&mut self.sent_filter, filter.id) == filter.id;
        ShardQuery::WatchedEvents {
            span: [self.revision, last],
            filter_id: filter.id,
            filter: (!is_known).then(|| filter.ranges.clone()),
            wants_previous: system.wants_previous(),
        }
    }
}
