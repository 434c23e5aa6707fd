//! The resources that the state machines of a node share.

use crate::{Machine, MachineError, Reader, kv::scan_turns::ScanTurns, lsm::SharedResources};

/// The memory, the background work and the turns of scans of any number of state machines. Their limits hold for all
/// together. Clones share them.
#[derive(Clone, Default)]
pub struct MachineResources {
    pub(crate) engine: SharedResources,
    pub(crate) turns: ScanTurns,
}

impl MachineResources {
    /// Returns the number of open state machines, or 1 if there is none.
    pub fn machines(&self) -> usize {
        self.engine.databases()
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

impl Machine {
    /// Returns true once a reader has [closed](Reader::close_machine) the machine.
    #[doc(hidden)]
    pub fn is_closed(&self) -> bool {
        self.db.is_closed()
    }

    /// Returns the size at which this machine's memtable is full, in bytes.
    #[doc(hidden)]
    pub fn memtable_bytes(&self) -> usize {
        self.db.memtable_bytes()
    }

    /// Adapts the memory of this machine to the number of machines. An idle one would keep what it has.
    pub(super) async fn keep_to_share(&mut self) -> Result<(), MachineError> {
        // With data shards, it has the events and the caches for all of them.
        let machines = match self.state.role.order() {
            Some(_) => 1,
            None => self.resources.machines(),
        };
        if std::mem::replace(&mut self.machines, machines) != machines {
            let events_bytes = self.all_events_bytes / machines;
            self.recent.resize(events_bytes);
            self.caches.resize(events_bytes);
        }
        if self.db.is_memtable_full() {
            self.checkpoint_if_room().await?;
        }
        Ok(())
    }
}
