//! The order in which the leader of a data shard proposes: its requests and its directives, by their revisions.
//!
//! The requests that have arrived get their revisions from the system group together. One allocation is in progress at a time,
//! beside the replication of the one before.
//!
//! # Invariants
//! * A revision is allocated after its request has arrived, and used only once the allocation is committed.
//! * A request is proposed in the term in which it arrived, or refused.
//! * Nothing is proposed from an undecided reservation on.
//! * A replica of an earlier epoch proposes nothing once its node knows of the later one.

use std::{
    collections::VecDeque,
    future::pending,
    pin::Pin,
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;

use super::{Allocator, is_of_epoch, order_check::OrderCheck};
use crate::{
    env::{
        rare,
        task::{Elapsed, select, timeout, watch},
    },
    machine::{
        OrderedBody, Reader, RevisionRequest, ShardCommand, ShardOrder, revisions_of_command,
        session_index,
    },
    node::{
        replica::{
            group::RaftGroup,
            handle::Shard,
            proposer::{Proposer, RequestStep, TOO_LARGE},
        },
        waiter::Waiter,
    },
    types::{Index, Revision, ShardId, Term},
};

/// The most requests that wait for a revision or for their turn.
const REQUESTS_MAX: usize = 16_384;

/// The time in which a node that is no slower than the system group's leader applies an allocation, as a multiple of that leader's.
const LAG_FACTOR: u64 = 8;

/// The requests of a data shard between their arrival and their proposal.
pub(in crate::replica) struct Sequencer {
    system: Arc<Shard>,
    allocator: Arc<Allocator>,
    directives: watch::Receiver<()>,
    /// Reads the applied state of the shard.
    reader: Reader,
    /// The term in which this replica leads; `None` if it does not.
    term: Option<Term>,
    /// The highest revision in its log; `None` until all entries of earlier leaders are applied.
    proposed: Option<Revision>,
    /// The requests without a revision.
    arrived: Vec<QueuedWrite>,
    allocation: Option<Allocation>,
    /// The requests with their first revision and a [`session_index`], ascending.
    allocated: VecDeque<(Revision, Index, QueuedWrite)>,
    /// The number and the size in bytes of all requests here.
    load: (usize, usize),
    /// True if an allocation has got no result in time, until that is taken.
    has_timed_out: bool,
    order_check: OrderCheck,
}

struct QueuedWrite {
    command: Bytes,
    /// The number of revisions that it needs.
    revisions: u16,
    waiter: Waiter,
    arrived_us: u64,
}

/// The index of a committed allocation in the system group and its last revision; `None` if there is none to use.
type AllocationResult = Result<Option<(Index, Revision)>, Elapsed>;

/// A request for revisions.
struct Allocation {
    /// The time of its request, in microseconds.
    began_us: u64,
    /// The time at which the leader of the system group has answered, in microseconds.
    answered_us: Arc<OnceLock<u64>>,
    writes: Vec<QueuedWrite>,
    /// A revision below all that it will get.
    above: Revision,
    request: Pin<Box<dyn Future<Output = AllocationResult> + Send>>,
    result: Option<AllocationResult>,
}

impl Sequencer {
    /// Creates the sequencer of a replica that starts.
    pub fn new(system: Arc<Shard>, allocator: Arc<Allocator>, reader: Reader) -> Self {
        Sequencer {
            directives: system.reader.directives(),
            system,
            allocator,
            reader,
            term: None,
            proposed: None,
            arrived: Vec::new(),
            allocation: None,
            allocated: VecDeque::new(),
            load: (0, 0),
            has_timed_out: false,
            order_check: OrderCheck::default(),
        }
    }

    /// Returns true if the shard is a part of the cluster's keyspace, whose entries need revisions.
    pub fn is_ordered(&self) -> bool {
        self.reader.phase().is_ordered()
    }

    /// Returns the highest revision in the log; `None` unless this replica leads and knows it.
    pub fn proposed(&self) -> Option<Revision> {
        self.proposed
    }

    /// Returns the time at which the allocation in progress was requested, in microseconds.
    pub fn waits_since_us(&self) -> Option<u64> {
        self.allocation.as_ref().map(|it| it.began_us)
    }

    /// Returns the time from which on the allocation in progress waits only because this node is slower than others, in microseconds.
    pub fn lags_since_us(&self) -> Option<u64> {
        let allocation = self.allocation.as_ref()?;
        let answered_us = *allocation.answered_us.get()?;
        Some(answered_us + LAG_FACTOR * answered_us.saturating_sub(allocation.began_us))
    }

    /// Returns true, once, after an allocation has got no result in time.
    pub fn take_timeout(&mut self) -> bool {
        std::mem::take(&mut self.has_timed_out)
    }

    /// Takes the command of a client, on the leader.
    pub fn take(&mut self, group: &RaftGroup, command: Bytes, waiter: Waiter, arrived_us: u64) {
        self.follow_term(group);
        let (count, bytes) = (self.load.0 + 1, self.load.1 + command.len());
        let bytes_max = group.limits.uncommitted_bytes_max;
        if count > rare::bound("requests of a shard", REQUESTS_MAX, 2)
            || count > 1 && bytes > bytes_max
        {
            return group.refuse(waiter, "too many requests");
        }
        self.load = (count, bytes);
        self.arrived.push(QueuedWrite {
            revisions: revisions_of_command(&command),
            command,
            waiter,
            arrived_us,
        });
    }

    /// Waits for the result of the allocation, or for a directive. May be cancelled.
    pub async fn awaited(&mut self) {
        let allocated = async {
            match self.allocation.as_mut().filter(|it| it.result.is_none()) {
                Some(allocation) => allocation.result = Some(allocation.request.as_mut().await),
                None => pending().await,
            }
        };
        select! {
            biased;
            () = allocated => {}
            Ok(()) = self.directives.changed(), if self.proposed.is_some() => {}
        }
    }

    /// Proposes all whose turn has come, and asks for the revisions of the requests that have arrived. Those are
    /// refused if that takes more than `patience_ticks`.
    pub fn advance(&mut self, group: &mut RaftGroup, proposer: &mut Proposer, patience_ticks: u32) {
        self.follow_term(group);
        if self.term.is_some() && self.proposed.is_none() && group.has_applied_own_term() {
            self.proposed = self.is_ordered().then(|| self.reader.revision());
        }
        if let Some(proposed) = self.proposed {
            (self.order_check).check(group, &self.system.reader, &self.reader, proposed);
        }
        if let Some(allocation) = self.allocation.take_if(|it| it.result.is_some()) {
            self.assign(group, allocation);
        }
        while self.propose_next(group, proposer).is_some() {}
        if self.proposed.is_some() && self.allocation.is_none() && !self.arrived.is_empty() {
            self.allocate(group, patience_ticks);
        }
    }

    /// Refuses all requests when the leadership has ended.
    fn follow_term(&mut self, group: &RaftGroup) {
        let term = group.is_leader().then(|| group.raft.term());
        if std::mem::replace(&mut self.term, term) == term {
            return;
        }
        self.refuse_all(group, "the leader changed");
        self.proposed = None;
    }

    /// Continues with another replica of the system group. It may not know the directives before the allocated revisions yet.
    pub fn follow_system(&mut self, group: &RaftGroup, system: Arc<Shard>) {
        self.refuse_all(group, "shard 0 is being repaired on the node of the leader");
        (self.directives, self.system) = (system.reader.directives(), system);
    }

    fn refuse_all(&mut self, group: &RaftGroup, reason: &'static str) {
        let allocating = self.allocation.take().into_iter().flat_map(|it| it.writes);
        let allocated = self.allocated.drain(..).map(|(.., write)| write);
        for write in allocated.chain(allocating).chain(self.arrived.drain(..)) {
            group.refuse(write.waiter, reason);
        }
        (self.load, self.has_timed_out) = ((0, 0), false);
        self.order_check = OrderCheck::default();
    }

    fn allocate(&mut self, group: &RaftGroup, patience_ticks: u32) {
        let sums = self.arrived.iter().scan(0_u16, |sum, write| {
            *sum = sum.checked_add(write.revisions)?;
            Some(*sum)
        });
        let (taken, count) = (1..).zip(sums).last().expect("a request has arrived");
        let writes = self.arrived.drain(..taken).collect();
        let request = RevisionRequest {
            shard: group.outbox.shard,
            count,
            applied: self.reader.revision(),
        };
        let system = self.system.clone();
        let allocator = self.allocator.clone();
        let above = system.reader.with_order(ShardOrder::revision).unwrap_or(0);
        let answered_us = Arc::new(OnceLock::new());
        let (clock, answer) = (group.clock.clone(), answered_us.clone());
        let committed = async move {
            let (index, last) = allocator.allocate(&system, request, &clock).await?;
            answer.get_or_init(|| clock.now_us());
            // From there on this node knows the directives before the allocation.
            (system.reader.reached(last).await).then_some((index, last))
        };
        let patience = Duration::from_millis(group.limits.tick_ms) * patience_ticks;
        self.allocation = Some(Allocation {
            began_us: group.now_us(),
            answered_us,
            writes,
            above,
            request: Box::pin(timeout(patience, committed)),
            result: None,
        });
    }

    /// Gives the requests of a complete allocation their revisions.
    fn assign(&mut self, group: &RaftGroup, allocation: Allocation) {
        let Some(Ok(Some((index, last)))) = allocation.result else {
            rare::probe("a shard got no revisions");
            self.has_timed_out = matches!(allocation.result, Some(Err(Elapsed)));
            for write in allocation.writes {
                self.load = (self.load.0 - 1, self.load.1 - write.command.len());
                group.refuse(write.waiter, "shard 0 has assigned no revision");
            }
            return;
        };
        let needs = |write: &QueuedWrite| Revision::from(write.revisions);
        let mut next = last + 1 - allocation.writes.iter().map(needs).sum::<Revision>();
        for (place, write) in (0..=u16::MAX).zip(allocation.writes) {
            let first = next;
            next += needs(&write);
            (self.allocated).push_back((first, session_index(index, place), write));
        }
    }

    /// Proposes the entry with the next revision; `None` if there is none, or Raft does not take it now.
    fn propose_next(&mut self, group: &mut RaftGroup, proposer: &mut Proposer) -> Option<()> {
        let (shard, proposed) = (group.outbox.shard, self.proposed?);
        let (revision, after, body) = self.system.reader.with_order_of(shard, |order| {
            let (revision, body) =
                is_of_epoch(group, order).then(|| self.next_entry(order, shard, proposed))??;
            Some((revision, order.directive_before(shard, revision), body))
        })??;
        let is_request = matches!(body, OrderedBody::Request { .. });
        let entry = ShardCommand::Ordered {
            revision,
            after,
            body,
        };
        // Deadlines keep their meaning in a backup, which has the keys of all shards and one log time.
        let log_time_ms = Some(self.system.reader.log_time_ms());
        let at = match proposer.propose_at(group, entry.encode(), log_time_ms) {
            RequestStep::Proposed(at) => at,
            // Its revisions are abandoned. A directive always fits, since it is a part of an entry of the system group.
            RequestStep::TooLarge if is_request => {
                group.refuse(self.take_allocated()?.waiter, TOO_LARGE);
                return Some(());
            }
            _ => return None,
        };
        (self.order_check).proposed(group, at.index, [proposed, revision]);
        self.proposed = Some(revision);
        if is_request {
            let write = self.take_allocated()?;
            self.proposed = Some(revision + Revision::from(write.revisions) - 1);
            proposer.write_times.arrived(write.arrived_us);
            proposer.pending.insert(at, write.waiter);
        }
        Some(())
    }

    /// Removes the request with the lowest revision.
    fn take_allocated(&mut self) -> Option<QueuedWrite> {
        let (.., write) = self.allocated.pop_front()?;
        self.load = (self.load.0 - 1, self.load.1 - write.command.len());
        Some(write)
    }

    /// Returns the entry that follows a revision.
    fn next_entry(
        &self,
        order: &ShardOrder,
        shard: ShardId,
        proposed: Revision,
    ) -> Option<(Revision, OrderedBody)> {
        // Anything later might pass the revisions that are on their way.
        let limit = self
            .allocation
            .as_ref()
            .map_or(Revision::MAX, |it| it.above);
        let directive = order.directive_after(shard, proposed);
        let directive = directive.filter(|(revision, _)| *revision <= limit);
        if let Some((revision, used, write)) = self.allocated.front()
            && directive.as_ref().is_none_or(|(next, _)| revision < next)
        {
            let (used, command) = (*used, write.command.clone());
            return Some((*revision, OrderedBody::Request { used, command }));
        }
        let abandoned = match directive {
            Some((revision, Some(body))) => return Some((revision, OrderedBody::Directive(body))),
            Some((undecided, None)) => undecided - 1,
            None => order.last(shard),
        };
        (proposed < abandoned && abandoned <= limit).then_some((abandoned, OrderedBody::Close))
    }
}
