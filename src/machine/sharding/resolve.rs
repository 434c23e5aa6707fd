//! The events of all shards in one order, for the watches of a node.
//!
//! The events of a shard come from the node's replica, or from its `feed`. Only a node with watches has feeds. The others count those
//! events as no longer in memory, and a later watch reads them from the engines.

use super::{
    GatheredShards, ShardPhase, SlotMap,
    feed::{EventFeed, EventFeeds},
};
use crate::{
    EventPage, KeyRange, Reader,
    types::{Revision, ShardId},
    watch::{ahead::RevisionsAhead, events::RecentEvents},
};

impl Reader {
    /// Merges the events up to where all shards are complete. A read may know that its shards are complete up to its revision.
    pub(super) fn resolve_with(&self, read: Option<(&GatheredShards, Revision)>) {
        let local = &self.shards;
        let mut feeds = local.feeds.lock();
        let Some((mut through, map, shards)) = self.with_order(|order| {
            let all = order.map().all().iter();
            let shards = all.map(|shard| (shard, order.last(shard), local.serves(order, shard)));
            (
                order.revision(),
                order.map().clone(),
                shards.collect::<Vec<_>>(),
            )
        }) else {
            return;
        };
        let before = *local.resolved.borrow();
        let lacks_shards = shards.iter().any(|(.., is_local)| !is_local);
        let filter = feeds.follow_watches(self, lacks_shards);
        let replicas = local.replicas.borrow();
        let (mut sources, mut is_complete) = (Vec::with_capacity(shards.len()), true);
        for (shard, last, is_local) in shards.iter().copied() {
            if is_local || filter.is_none() {
                feeds.by_shard.remove(&shard);
            }
            let reached = if is_local {
                let replica = replicas.get(&shard);
                sources.extend(replica.map(|reader| &reader.recent));
                replica.map_or(0, |reader| reader.revision())
            } else if let Some(filter) = &filter {
                let new = || EventFeed::new(self.recent.share(shards.len(), before), before);
                let feed = feeds.by_shard.entry(shard).or_insert_with(new);
                feed.advance(self, shard, last, filter);
                feed.revision
            } else {
                is_complete &= last <= before;
                continue;
            };
            if reached < last {
                let read =
                    read.filter(|(it, _)| it.need(shard).is_some_and(|need| reached >= need));
                through = through.min(reached.max(read.map_or(0, |(_, at)| at)));
            }
        }
        if through > before {
            sources.extend(feeds.by_shard.values().map(|feed| &feed.events));
            match is_complete {
                true => self.recent.merge(sources.into_iter(), before, through),
                false => self.recent.reset(through),
            }
            feeds
                .by_shard
                .values()
                .for_each(|feed| feed.events.release(through));
            local.resolved.send_replace(through);
        }
        drop(replicas);
        let merged = through.max(before);
        if local.stall.lock().is_lasting_at(merged) && self.recent.dispatcher.has_single_keys() {
            for (shard, ..) in shards.iter().copied() {
                if let Some((own, complete)) = self.own_events(&feeds, &map, shard) {
                    let span = [merged, complete];
                    (self.recent).go_ahead((shard, &map), &own, span);
                }
            }
        }
    }

    /// Returns the events of one shard in memory, and the revision up to which they are complete.
    fn own_events(
        &self,
        feeds: &EventFeeds,
        map: &SlotMap,
        shard: ShardId,
    ) -> Option<(RecentEvents, Revision)> {
        let (revision, last) = self.with_order(|order| {
            (order.shards() == map.shards()).then(|| (order.revision(), order.last(shard)))
        })??;
        let (events, reached) = match feeds.by_shard.get(&shard) {
            Some(feed) => (feed.events.clone(), feed.revision),
            None => {
                let replica = self.shards.replicas.borrow().get(&shard).cloned()?;
                (replica.recent.clone(), replica.revision())
            }
        };
        Some((events, if reached >= last { revision } else { reached }))
    }

    /// Returns the events of a single key from its own shard; `None` if they are not in memory.
    pub(crate) fn events_ahead(
        &self,
        keys: &KeyRange,
        [from, through]: [Revision; 2],
        bytes_max: usize,
    ) -> Option<EventPage> {
        let map = self.slot_map()?;
        let shard = map.shard_of(&keys.start);
        let (events, complete) = self.own_events(&self.shards.feeds.lock(), &map, shard)?;
        let has_all =
            through <= complete && self.recent.coverage.read().is_complete(keys, from - 1);
        has_all.then(|| events.read(keys, from, through, bytes_max))?
    }

    /// Returns the revisions up to which the watches of single keys can have events beyond the resolved one.
    pub(crate) fn ahead(&self) -> RevisionsAhead {
        match self.data_shards() {
            Some(_) => self.recent.dispatcher.ahead(),
            None => RevisionsAhead::default(),
        }
    }
}

/// The time for which the merged events have stayed behind.
#[derive(Default)]
pub(super) struct MergeStall {
    /// The resolved revision at the last tick.
    revision: Revision,
    /// The number of ticks that it may still stay there.
    ticks_left: u32,
}

impl MergeStall {
    /// Returns true if the merged events have waited at this revision for too long.
    fn is_lasting_at(&self, resolved: Revision) -> bool {
        self.revision == resolved && self.ticks_left == 0
    }
}

#[doc(hidden)]
impl Reader {
    /// Shows the watches what all shards have applied. To be called after entries of any group.
    pub fn resolve(&self) {
        if self.data_shards().is_some() {
            self.resolve_with(None);
        }
    }

    /// Lets the watches of single keys go ahead once the merged events have stalled for so many ticks. To be called at each tick.
    pub fn tick_watches(&self, patience: u32) {
        self.tick_previous();
        let resolved = self.resolved();
        let mut stall = self.shards.stall.lock();
        let is_stalled = stall.revision == resolved && resolved < self.revision();
        stall.ticks_left = match is_stalled {
            true => stall.ticks_left.saturating_sub(1),
            false => patience,
        };
        stall.revision = resolved;
        drop(stall);
        match is_stalled {
            true => self.resolve(),
            false => self.recent.dispatcher.end_ahead(resolved),
        }
    }

    /// Returns the latest revision up to which watches can have all events.
    pub fn resolved(&self) -> Revision {
        let view = self.view.borrow();
        match view.phase {
            ShardPhase::Sharded(_) => *self.shards.resolved.borrow(),
            _ => view.revision,
        }
    }

    /// Waits until a revision is [resolved](Self::resolved). Without shards each one is that the machine has reached.
    pub async fn resolves(&self, revision: Revision) {
        if self.resolved() >= revision {
            return;
        }
        let mut resolved = self.shards.resolved.subscribe();
        let _ = resolved.wait_for(|resolved| *resolved >= revision).await;
    }
}
