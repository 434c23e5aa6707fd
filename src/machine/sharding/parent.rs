//! A data shard that gives slots to new shards.
//!
//! | step | the parent |
//! |---|---|
//! | a directive brings a new slot map | hides the foreign keys, and refuses writes to them. Its snapshots still have them, with the *seed*: its state at that moment. So any replica can complete the copies for its node. |
//! | a directive repeats that map | drops the seed, since all new shards have committed an entry |
//! | that state is on disk | has the engine purge the foreign keys |

use std::{ops::Range, sync::Arc};

use bytes::Bytes;

use super::{DataShard, ShardRole, SlotMap, slot_of};
use crate::{
    Machine, MachineError, env::rare, kv::mvcc, lsm::KeyFilter, state::State, types::Revision,
};

impl DataShard {
    /// Returns the slots whose keys a snapshot has; `None` for all in the engine.
    pub(crate) fn stored_slots(&self) -> Option<Range<u32>> {
        let before = self.map.previous().filter(|_| !self.seed.is_empty());
        before.unwrap_or(&self.map).remaining(self.shard)
    }
}

/// Returns the filter of the stored keys that belong to some slots. The revision index names its keys in its values, so all of that
/// stays until the history is compacted.
pub(super) fn key_filter(slots: Range<u32>) -> KeyFilter {
    Arc::new(move |stored| {
        stored.first() == Some(&mvcc::REVISION_INDEX)
            || slots.contains(&slot_of(mvcc::concerned_key(stored, None)).into())
    })
}

impl Machine {
    /// Returns true while new shards may still be founded from this state.
    #[doc(hidden)]
    pub fn has_seed(&self) -> bool {
        self.state.role.seed().is_some()
    }

    /// Takes a slot map that holds from this revision on.
    pub(super) fn take_map(&mut self, map: SlotMap, revision: Revision) {
        let ShardRole::Data(own) = &mut self.state.role else {
            return;
        };
        let has_children = own.map.slots(own.shard) != map.slots(own.shard);
        (own.map, own.map_since) = (map, revision);
        own.seed = Bytes::new();
        if has_children {
            // The earlier events and summaries have keys that this shard no longer counts.
            self.publisher.recent().reset(revision);
            self.publisher.forget_cached_keys();
            let role = ShardRole::Data(DataShard {
                directive: revision,
                ..own.clone()
            });
            let seed = State {
                revision,
                role,
                ..self.state.clone()
            };
            if let ShardRole::Data(own) = &mut self.state.role {
                own.seed = seed.encode();
            }
        }
        // First: a reader that has missed hidden keys must find the new map afterwards.
        let map = self.state.role.slot_map().cloned();
        self.publisher.update(|view| view.map = map);
        self.hide_foreign_keys();
    }

    /// Has the engine show only the keys of this shard's slots.
    pub(crate) fn hide_foreign_keys(&self) {
        if let Some(slots) = self.state.role.own_slots() {
            self.db().show_only(key_filter(slots));
        }
    }

    /// Has the engine purge the keys that this shard has handed over, as soon as no entry that is applied again can need them.
    pub(crate) async fn purge_foreign_keys(&mut self) -> Result<(), MachineError> {
        let ShardRole::Data(own) = &self.state.role else {
            return Ok(());
        };
        let Some(slots) = own.stored_slots() else {
            return Ok(());
        };
        let due = self.storage.plan_purge(&slots, self.state.applied.index);
        match due {
            Some(index) if self.durable().index < index => self.checkpoint_through(index).await?,
            Some(_) => {
                rare::probe("a shard purged the keys that it had handed over");
                self.storage.purge(key_filter(slots));
            }
            None => {}
        }
        Ok(())
    }
}
