//! The resources that the state machines of a node share.

use std::sync::Arc;

use crate::{
    ChangeCounts, Reader, config::Limits, kv::scan_turns::ScanTurns, lsm::SharedResources,
    sharding::ShardRole,
};

/// The memory for recent changes is this part of that for messages.
const MESSAGES_PER_EVENTS: usize = 16;

/// The multiple of that which also covers their merged copy, the changes for watches that catch up, and the kept lists.
const CACHES: usize = 4;

/// The memory, the background work and the turns of scans of any number of state machines. Their limits hold for all
/// together. Clones share them.
#[derive(Clone, Default)]
pub struct MachineResources {
    pub(crate) engine: SharedResources,
    pub(crate) turns: ScanTurns,
    pub(crate) changes: Arc<ChangeCounts>,
}

/// The part of the shared memory that one machine has for its recent changes and its caches.
pub(crate) struct MemoryShare {
    /// The resources that it shares with the other machines of its node.
    resources: MachineResources,
    /// The number of machines for which the caches have their size.
    machines: usize,
    /// The memory for recent changes of all those machines, in bytes.
    all_events_bytes: usize,
}

impl MachineResources {
    /// Returns the number of open state machines, or 1 if there is none.
    pub fn machines(&self) -> usize {
        self.engine.databases()
    }

    /// Returns the changes that all machines have applied.
    pub fn changes(&self) -> &ChangeCounts {
        &self.changes
    }

    /// Shrinks the cache of blocks, or restores its size.
    pub fn set_cache_small(&self, is_small: bool) {
        self.engine.set_cache_small(is_small);
    }

    /// Returns the most memory for the events and lists of all machines, in bytes.
    pub fn caches_bytes_max(limits: &Limits) -> usize {
        CACHES * (limits.message_bytes_max / MESSAGES_PER_EVENTS)
    }
}

impl MemoryShare {
    /// Takes a share of the memory for recent changes that all machines with these resources have.
    pub fn new(resources: MachineResources, limits: &Limits) -> Self {
        MemoryShare {
            machines: resources.machines(),
            resources,
            all_events_bytes: limits.message_bytes_max / MESSAGES_PER_EVENTS,
        }
    }

    /// Returns the resources of all machines.
    pub fn resources(&self) -> &MachineResources {
        &self.resources
    }

    /// Returns the memory for the recent changes of this machine, in bytes.
    pub fn events_bytes(&self) -> usize {
        self.all_events_bytes / self.machines
    }

    /// Adapts the share to the number of machines. Returns true if it has changed.
    pub fn adapt(&mut self, role: &ShardRole) -> bool {
        // With data shards, it has the events and the caches for all of them.
        let machines = match role.has_keys() {
            true => self.resources.machines(),
            false => 1,
        };
        std::mem::replace(&mut self.machines, machines) != machines
    }
}

impl Reader {
    /// Closes the state machine for its owner and all readers, and returns its resources. Its files may be removed as soon as
    /// its owner has ended.
    #[doc(hidden)]
    pub async fn close_machine(&self) {
        self.db.close().await;
    }
}
