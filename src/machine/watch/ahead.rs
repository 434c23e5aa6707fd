//! The watches of single keys, while a shard holds up the merged events.
//!
//! Such a watch needs only its own shard. So when the merged events have stalled, each other shard goes *ahead*: it wakes the
//! watches of single keys by itself, and they read its events. They return to the merged ones when those have caught up.
//!
//! No shard goes ahead while all advance. A stream reports progress only when none of its watches is beyond the others.

use std::sync::Arc;

use super::events::RecentEvents;
use crate::{
    KeyRange, RangeEnd,
    env::rare,
    owner_of, slot_of,
    types::{Revision, ShardId},
};

/// The revisions up to which the shards have gone ahead, by id from 1; `None` if none has. Clones are cheap.
#[derive(Clone, Default)]
pub(crate) struct RevisionsAhead(Option<Arc<[Revision]>>);

impl RevisionsAhead {
    /// Returns the revision up to which a watch of these keys can have events; 0 if it has only the merged ones.
    pub fn of(&self, keys: &KeyRange) -> Revision {
        match (&self.0, &keys.end) {
            (Some(all), RangeEnd::Single) => {
                self.of_shard(owner_of(slot_of(&keys.start), all.len() as u32))
            }
            _ => 0,
        }
    }

    /// Returns the highest of them.
    pub fn highest(&self) -> Revision {
        self.0
            .iter()
            .flat_map(|all| all.iter().copied())
            .max()
            .unwrap_or(0)
    }

    fn of_shard(&self, shard: ShardId) -> Revision {
        self.0.as_ref().map_or(0, |all| all[shard.0 as usize - 1])
    }

    /// Records the revision of one of so many shards.
    pub(super) fn set(&mut self, (shard, shards): (ShardId, u32), revision: Revision) {
        let all = self
            .0
            .get_or_insert_with(|| vec![0; shards as usize].into());
        Arc::make_mut(all)[shard.0 as usize - 1] = revision;
    }
}

impl RecentEvents {
    /// Has one of so many shards go ahead of these merged events, which end at `merged`. Its own are complete up to `through`.
    pub fn go_ahead(
        &self,
        (shard, shards): (ShardId, u32),
        own: &RecentEvents,
        [merged, through]: [Revision; 2],
    ) {
        let before = self.dispatcher.ahead().of_shard(shard).max(merged);
        if through > before {
            rare::probe("a watch of one key passed a stalled shard");
            let changes = own.complete_between(before, through);
            (self.dispatcher).dispatch_ahead((shard, shards), changes, [before, through]);
        }
    }
}
