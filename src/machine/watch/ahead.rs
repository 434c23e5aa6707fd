//! The watches of single keys, while a shard holds up the merged events.
//!
//! Such a watch needs only its own shard. So when the merged events have stalled, each other shard goes *ahead*: it wakes the
//! watches of single keys by itself, and they read its events. They return to the merged ones when those have caught up.
//!
//! No shard goes ahead while all advance. A stream reports progress only when none of its watches is beyond the others.

use std::sync::Arc;

use super::events::RecentEvents;
use crate::{
    KeyRange, RangeEnd, SlotMap,
    env::rare,
    slot_of,
    types::{Revision, ShardId},
};

/// The revisions up to which the shards of a map have gone ahead, by id from 1; `None` if none has. Clones are cheap.
#[derive(Clone, Default)]
pub(crate) struct RevisionsAhead(Option<(SlotMap, Arc<[Revision]>)>);

impl RevisionsAhead {
    /// Returns the revision up to which a watch of these keys can have events; 0 if it has only the merged ones.
    pub fn of(&self, keys: &KeyRange) -> Revision {
        match (&self.0, &keys.end) {
            (Some(_), RangeEnd::Single) => self.of_slot(slot_of(&keys.start)),
            _ => 0,
        }
    }

    /// Returns the highest of them.
    pub fn highest(&self) -> Revision {
        let all = self.0.iter().flat_map(|(_, all)| all.iter().copied());
        all.max().unwrap_or(0)
    }

    fn of_slot(&self, slot: u16) -> Revision {
        (self.0.as_ref()).map_or(0, |(map, all)| all[map.owner(slot).0 as usize - 1])
    }

    /// Returns the revision of a shard, which is that of its parent if the map is a later one.
    fn of_shard(&self, (shard, map): (ShardId, &SlotMap)) -> Revision {
        self.of_slot(map.slots(shard).start as u16)
    }

    /// Records the revision of a shard.
    pub(super) fn set(&mut self, (shard, map): (ShardId, &SlotMap), revision: Revision) {
        let mut all = Vec::from_iter(map.all().iter().map(|it| self.of_shard((it, map))));
        all[shard.0 as usize - 1] = revision;
        self.0 = Some((map.clone(), all.into()));
    }
}

impl RecentEvents {
    /// Has a shard go ahead of these merged events, which end at `merged`. Its own are complete up to `through`.
    pub fn go_ahead(
        &self,
        shard: (ShardId, &SlotMap),
        own: &RecentEvents,
        [merged, through]: [Revision; 2],
    ) {
        let before = self.dispatcher.ahead().of_shard(shard).max(merged);
        if through > before {
            rare::probe("a watch of one key passed a stalled shard");
            let changes = own.complete_between(before, through);
            (self.dispatcher).dispatch_ahead(shard, changes, [before, through]);
        }
    }
}
