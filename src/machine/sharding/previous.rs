//! The previous values of the events of shards on other nodes.
//!
//! While a watch of the node asks for them, they come with the events of its `feed`, and wait in its cache of versions. Those that
//! are missing there are fetched from all shards at once.

use std::sync::atomic::Ordering::Relaxed;

use super::{SlotMap, remote::PreviousValue};
use crate::{
    ChangeEvent, MachineError, Reader, env::rare, lsm::ValuePart, since, types::ShardId,
    watch::revision_events::RevisionEvents,
};

/// The most events whose previous versions are fetched ahead, and the size of those in bytes.
const AHEAD_EVENTS: usize = 256;
const AHEAD_BYTES: usize = 1 << 20;

/// The number of ticks for which feeds carry previous values after a watch has asked for some.
const WANTED_TICKS_MAX: usize = 6_000;

impl Reader {
    /// Fetches the [previous versions](Self::before) of the first events from other nodes together. Returns the number of events
    /// for which this need not be called again.
    #[doc(hidden)]
    pub async fn fetch_previous(&self, events: &[ChangeEvent]) -> usize {
        let (Some(map), Some(last)) = (self.slot_map(), events.last()) else {
            return events.len();
        };
        let ticks = rare::bound("the ticks of previous values", WANTED_TICKS_MAX, 2);
        self.shards.previous_ticks.store(ticks, Relaxed);
        let view = self.steady().await;
        let events = &events[..events.len().min(AHEAD_EVENTS)];
        let is_missing = |it: &&ChangeEvent| {
            !it.is_creation()
                && it.revision > view.compacted
                && self.is_remote(map.shard_of(&it.key))
                && !self.has_version(&it.key, it.revision - 1)
        };
        let missing = Vec::from_iter(events.iter().filter(is_missing));
        if missing.is_empty() {
            return events.len();
        }
        let set = |map: &SlotMap| missing.iter().map(|it| map.shard_of(&it.key)).collect();
        let view = self.gather_shards(view, set, last.revision - 1).await;
        if let Some(gathered) = &view.gathered {
            let reads = missing.iter();
            gathered.expect(reads.map(|it| (&it.key, it.revision - 1, ValuePart::Whole)));
            gathered.fetch_expected().await;
        }
        let mut bytes = 0;
        for event in missing {
            // The read of the event itself reports an error.
            let kv = self.version(&view, &event.key, event.revision - 1).await;
            bytes += kv.ok().flatten().map_or(0, |kv| kv.value.len());
            if bytes >= AHEAD_BYTES {
                return events.partition_point(|it| it.revision <= event.revision);
            }
        }
        events.len()
    }

    /// Returns true if the feeds are to carry previous values.
    pub(super) fn wants_previous(&self) -> bool {
        self.shards.previous_ticks.load(Relaxed) > 0
            && self.cluster_version() >= since::PREVIOUS_VALUES
    }

    /// Counts a tick since a watch has asked for previous values.
    pub(super) fn tick_previous(&self) {
        let ticks = &self.shards.previous_ticks;
        ticks.store(ticks.load(Relaxed).saturating_sub(1), Relaxed);
    }

    /// Reads the previous values of the first events of this replica of a shard, of about `bytes_max` bytes.
    pub(super) async fn previous_values(
        &self,
        shard: ShardId,
        revisions: &[RevisionEvents],
        bytes_max: usize,
    ) -> Result<Vec<PreviousValue>, MachineError> {
        let mut values = Vec::new();
        let mut bytes = 0;
        for (_, event) in revisions.iter().flat_map(|it| it.events.iter()) {
            if bytes >= bytes_max {
                break;
            }
            if let Some(kv) = self.before(event).await? {
                bytes += kv.key.len() + kv.value.len();
                values.push((event.revision - 1, kv));
            }
        }
        // After a split, the engine drops the versions of the children's keys in any order.
        let map = self.view.borrow().map.clone();
        values.retain(|(_, kv)| {
            map.as_ref()
                .is_some_and(|map| map.shard_of(&kv.key) == shard)
        });
        Ok(values)
    }
}
