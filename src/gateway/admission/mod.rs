//! Admission: whatever clients send, a node stays within its memory, keeps its place in the cluster, and serves calm clients.
//!
//! Each connection of any protocol has an `account`, and each of its requests is [admitted](AdmittedRequest) against that. Clients
//! share three things:
//!
//! | resource | rule | module |
//! |---|---|---|
//! | the thread | after a millisecond of clients' tasks all other tasks run, among them Raft | `turns`, `client_task` |
//! | memory for large messages | a request waits for it before it is received, a read before it keeps its result (`reads`), and a write that returns much before it is proposed | `budget` |
//! | memory for all else: connections, streams, watches, small messages | while it is short, a connection above its share is refused | `allowance` |
//!
//! All waits have one order (`fair_queue`): users get equal parts, and so do the connections of a user. Small requests wait apart from
//! large ones, and none starves. So single keys pass lists, and a client that asks little passes those that ask much. Small messages
//! never wait for memory. Probes, renewals and administration have a larger share.
//!
//! The amounts are estimates. The `backstop` measures what the process really uses, and lowers the allowance by that. Near the budget it
//! shrinks the cache, slows large reads, and closes the connections that hold most. `load` tells operators who causes it.
//!
//! # Invariants
//! * A request that waits holds only its own bytes.
//! * A refusal has no effect.
//! * Clients that together hold little are never refused, however much memory the rest of the node takes.
//!
//! # Choices
//! * The number of executing requests has no limit. Nearly all of them wait for Raft, whose batches are better the more there are.
//! * Each poll waits for a turn, not each request. One commit or one change wakes thousands of tasks that were admitted long before.
//! * A task knows the request that it works for, instead of passing it on: [`RequestContext`](crate::RequestContext) is frozen. Work
//!   without a request is the node's own, and is not limited.

mod account;
mod allowance;
mod backstop;
mod budget;
mod client_task;
mod fair_queue;
mod load;
mod pool;
mod reads;
mod request;
#[cfg(test)]
mod tests;
mod turns;

use std::{
    fmt,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use self::{
    account::Accounts, allowance::Allowance, load::LoadWindows, reads::LargeReads, turns::Turns,
};
use crate::{
    GatewayError, GatewayResult,
    cluster::Reason,
    env::{
        Clock,
        task::{Semaphore, timeout},
    },
};

pub use self::{
    account::{Charge, ClientAccount, HeldBack},
    allowance::WorkClass,
    backstop::ProcessMemory,
    budget::{ConnectionBudget, MemoryBudget, UNCOUNTED_BYTES, UsedMemory},
    client_task::{ClientTask, spawn_for_client},
    load::{ClientLoad, LoadFacts, LoadReport},
    reads::NO_MEMORY,
    request::AdmittedRequest,
};
pub(crate) use self::{
    fair_queue::QueueKind,
    pool::{FairPool, Grant},
    reads::{is_large, page_bytes, read_for_client, results_bytes},
};

/// The shortest wait that shows an overload. A request that gives up earlier had little time left.
const OVERLOAD_WAIT: Duration = Duration::from_secs(1);

/// The part of a short request timeout, as a divisor, that shows one too.
const OVERLOAD_PART: u32 = 5;

/// The admission of the clients of a node. Clones share it.
#[derive(Clone)]
pub struct ClientAdmission(Arc<AdmissionState>);

struct AdmissionState {
    clock: Clock,
    /// The shortest wait that shows an overload.
    overload_wait: Duration,
    turns: Turns,
    budget: MemoryBudget,
    allowance: Allowance,
    /// The right to begin a read that may be large.
    throttle: FairPool,
    /// The right to pause before such a read, while memory is short.
    pause: Semaphore,
    /// The pause that finished reads have left to the next one.
    owed_pause_us: AtomicU64,
    large_reads: LargeReads,
    accounts: Accounts,
    load: LoadWindows,
}

impl ClientAdmission {
    /// Creates an admission with so much memory for large messages, for requests with this usual timeout. All else has no limit until
    /// the node [guards its memory](crate::Gateway::guard_memory).
    pub fn new(message_bytes: usize, request_timeout: Duration, clock: Clock) -> ClientAdmission {
        ClientAdmission(Arc::new(AdmissionState {
            overload_wait: OVERLOAD_WAIT.min(request_timeout / OVERLOAD_PART),
            turns: Turns::default(),
            budget: MemoryBudget::new(message_bytes),
            allowance: Allowance::default(),
            throttle: reads::throttle(),
            pause: Semaphore::new(1),
            owed_pause_us: AtomicU64::new(0),
            large_reads: LargeReads::default(),
            accounts: Accounts::default(),
            load: LoadWindows::new(clock.now_us()),
            clock,
        }))
    }

    /// Returns the memory for large messages.
    pub fn budget(&self) -> &MemoryBudget {
        &self.0.budget
    }
}

impl fmt::Debug for ClientAdmission {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.load().fmt(formatter)
    }
}

/// Has the present request wait for a resource, which is scarce for this reason. Errors: `patience` has run out. After a long wait
/// the request counts as refused because of the load; after a short one it has only timed out.
pub async fn wait_within<T>(
    patience: Duration,
    reason: &'static str,
    resource: impl Future<Output = T>,
) -> GatewayResult<T> {
    let waited = timeout(patience, resource).await;
    waited.map_err(|_| {
        let request = AdmittedRequest::current();
        let account = request.as_ref().map(|it| it.account());
        if patience < account.map_or(OVERLOAD_WAIT, |it| it.admission.0.overload_wait) {
            return GatewayError::Unavailable(reason.into());
        }
        account.map_or_else(|| overloaded(reason), |it| it.refuse(reason))
    })
}

/// Returns the error of a request that is refused for this reason because of the load.
pub fn overloaded(reason: &str) -> GatewayError {
    GatewayError::Unavailable(Reason::Overload(reason.to_owned()))
}
