//! The limits on what a cluster stores and serves. Each has a gauge, and is a finding of the health report before it is reached.
//!
//! Leases are in memory, once for each replica on a node. The state machine has a limit on which all replicas agree. Below it, the
//! node that receives a grant refuses what its own budget has no room for, before anything is in the log.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use super::{Gateway, SHARD};
use crate::{
    machine::{AuthStore, Refusal},
    node::RequestError,
};

/// The fraction of the memory budget, as a divisor, that leases may take.
const LEASES_PART: u64 = 4;

/// The memory of a lease beside that in the replicas, in bytes: its timer, and its copies in flushes and snapshots.
const LEASE_BYTES: u64 = 176;

/// The memory of a lease in one replica, in bytes.
const REPLICA_LEASE_BYTES: u64 = 80;

/// A limit with its use.
#[derive(Clone, Copy, Debug)]
pub struct Ceiling {
    /// Its label in metrics.
    pub name: &'static str,
    /// What it counts, for messages.
    pub unit: &'static str,
    /// The present amount.
    pub used: u64,
    /// The amount beyond which requests are refused.
    pub limit: u64,
    /// What to do near it.
    pub remedy: &'static str,
}

/// The memory for leases in bytes; unlimited until the node has a budget. Clones share it.
#[derive(Clone)]
pub(super) struct LeaseLimit(Arc<AtomicU64>);

impl Default for LeaseLimit {
    fn default() -> Self {
        LeaseLimit(Arc::new(AtomicU64::new(u64::MAX)))
    }
}

impl LeaseLimit {
    /// Takes the part of a node's budget.
    pub fn set_budget(&self, budget_bytes: u64) {
        self.0.store(budget_bytes / LEASES_PART, Relaxed);
    }
}

impl Gateway {
    /// Returns all ceilings, as this node knows them.
    #[doc(hidden)]
    pub fn ceilings(&self) -> Vec<Ceiling> {
        let (leases, agreed) =
            (self.host.stale(SHARD)).map_or((0, usize::MAX), |it| it.lease_count());
        vec![
            Ceiling {
                name: "leases",
                unit: "leases",
                used: leases as u64,
                limit: self.affordable_leases().min(agreed as u64),
                remedy: "find the client that grants a lease for each key, and let its keys share one; a larger --memory permits more",
            },
            Ceiling {
                name: "user_bytes",
                unit: "bytes of users and roles",
                used: self.settings().auth.bytes() as u64,
                limit: AuthStore::bytes_max() as u64,
                remedy: "delete users, roles or permissions that are not needed",
            },
            Ceiling {
                name: "connections",
                unit: "connections of clients",
                used: self.admission.load().connections,
                limit: self.limits.connections_max as u64,
                remedy: "find the client that opens many in the console, or raise `connections_max`",
            },
        ]
    }

    /// Errors: this node has no memory for another lease.
    pub(super) fn check_room_for_lease(&self) -> Result<(), RequestError> {
        let (leases, _) = self.host.stale(SHARD)?.lease_count();
        match self.affordable_leases() {
            leases_max if leases as u64 >= leases_max => {
                Err(Refusal::TooManyLeases { leases_max }.into())
            }
            _ => Ok(()),
        }
    }

    fn affordable_leases(&self) -> u64 {
        let replicas = self.host.machine_count() as u64;
        self.lease_limit.0.load(Relaxed) / (LEASE_BYTES + replicas * REPLICA_LEASE_BYTES)
    }
}
