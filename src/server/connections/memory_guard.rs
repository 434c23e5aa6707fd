//! The memory of this process, as the backstop of the admission sees it.

use super::{ConnectionLimits, unread::UnreadResponses};
use crate::{
    env::{ProcessUsage, platform},
    gateway::{Gateway, admission::ProcessMemory},
};

struct ThisProcess(UnreadResponses);

impl ProcessMemory for ThisProcess {
    fn measure(&self) -> Option<u64> {
        platform::resident_bytes()
    }

    fn release(&self) {
        mimalloc::collect(true);
    }

    fn close_stalled(&self) {
        self.0.abort_stalled();
    }
}

impl ConnectionLimits {
    /// Keeps the process within its budget, or else within the memory of its machine, for ever.
    pub(crate) async fn guard_memory(self, gateway: Gateway, budget_bytes: Option<u64>) {
        let machine_bytes = || Some(ProcessUsage::measure()?.memory_limit_bytes);
        let budget_bytes = budget_bytes.or_else(machine_bytes).unwrap_or(u64::MAX >> 1);
        (gateway.guard_memory(budget_bytes, ThisProcess(self.unread))).await;
    }
}
