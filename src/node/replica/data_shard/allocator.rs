//! The requests for revisions of all shards that a node leads. Those that arrive while one entry of the system group is on its way
//! share the next one. So the entries of that group follow the number of nodes, and the shards of a node propose at the same moment.

use std::{pin::pin, sync::Arc};

use parking_lot::Mutex;

use super::system_request;
use crate::{
    env::{
        Clock, rare,
        task::{Notify, oneshot, select, yield_now},
    },
    machine::{RevisionRequest, ShardCommand, since},
    node::replica::handle::{Shard, SystemLink},
    rpc::LeaderResult,
    types::{Index, Revision},
};

/// The index of a committed allocation in the system group, and the last revision that it gives a shard.
type Allocated = (Index, Revision);

/// The allocations of a node. Each shard has at most one that is awaited.
#[derive(Default)]
pub(crate) struct Allocator {
    waiting: Mutex<Vec<(RevisionRequest, oneshot::Sender<Allocated>)>>,
    has_waiting: Notify,
}

impl Allocator {
    /// Commits an allocation; `None` if there is none to use. The caller bounds the wait.
    pub(super) async fn allocate(
        &self,
        system: &Shard,
        request: RevisionRequest,
        clock: &Clock,
    ) -> Option<Allocated> {
        // A shard that is refused would take the others with it.
        let is_admitted = system
            .reader
            .with_order(|order| order.may_allocate(request.shard));
        if is_admitted != Some(true) || system.reader.cluster_version() < since::SHARED_ALLOCATIONS
        {
            return commit(system, vec![request], clock).await;
        }
        let (waiter, allocated) = oneshot::channel();
        {
            let mut waiting = self.waiting.lock();
            waiting.retain(|(_, waiter)| !waiter.is_closed());
            waiting.push((request, waiter));
        }
        self.has_waiting.notify_one();
        allocated.await.ok()
    }

    /// Commits the waiting allocations, one entry at a time.
    pub(crate) async fn run(self: Arc<Self>, system: SystemLink, clock: Clock) {
        loop {
            self.has_waiting.notified().await;
            // The other shards take the requests of this turn first.
            yield_now().await;
            let waiting = std::mem::take(&mut *self.waiting.lock());
            let waiting = waiting
                .into_iter()
                .filter(|(_, waiter)| !waiter.is_closed());
            let (requests, mut waiters): (Vec<_>, Vec<_>) = waiting.unzip();
            match requests.len() {
                0 => continue,
                1 => {}
                _ => rare::probe("shards shared an allocation"),
            }
            let system = system.get();
            let counts = Vec::from_iter(requests.iter().map(|request| request.count));
            let committed = pin!(commit(&system, requests, &clock));
            let allocated = select! {
                biased;
                allocated = committed => allocated,
                () = all_closed(&mut waiters) => None,
            };
            let Some((index, mut last)) = allocated else {
                continue;
            };
            for (count, waiter) in counts.into_iter().zip(waiters).rev() {
                // The leader may have given up. Its revisions are abandoned then.
                let _ = waiter.send((index, last));
                last -= Revision::from(count);
            }
        }
    }
}

/// Commits an allocation, and returns its index and its last revision.
async fn commit(
    system: &Shard,
    requests: Vec<RevisionRequest>,
    clock: &Clock,
) -> Option<Allocated> {
    let (request, result) = system_request(&ShardCommand::Allocate(requests), clock.now_us());
    system.requests.send(request).await.ok()?;
    let Ok(LeaderResult::Applied { at, outcome }) = result.await else {
        return None;
    };
    Some((at.index, outcome.ok()?.revision))
}

async fn all_closed(waiters: &mut [oneshot::Sender<Allocated>]) {
    for waiter in waiters {
        waiter.closed().await;
    }
}
