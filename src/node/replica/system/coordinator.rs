//! Transactions over several slots, on the leader of the system group.
//!
//! One batch at a time is reserved, evaluated on this node's replicas of the data shards, and decided. The shards that it may
//! write wait meanwhile. A transaction that is not decided has had no effect, so its caller is told to send it again. It waits for the
//! next batch if it touches changes of this one that are too large for the overlay.

use std::{
    collections::{BTreeMap, VecDeque},
    future::pending,
    pin::pin,
    time::Duration,
};

use bytes::Bytes;

use crate::{
    cluster::Reason,
    env::{
        rare,
        task::{
            Tasks,
            oneshot::{self, error::TryRecvError},
            timeout, yield_now,
        },
    },
    machine::{
        ClientTxn, MachineError, Reader, ReservedBatch, ShardCommand, ShardOrder, ShardSet, SlotMap,
    },
    node::{
        replica::{
            group::RaftGroup,
            proposer::{Proposer, RequestStep},
            space::ClusterSpace,
        },
        shard::SYSTEM,
        waiter::Waiter,
    },
    rpc::LeaderResult,
    types::{Index, Revision, ShardId, Term},
};

/// The most transactions that wait for a batch.
const WAITING_MAX: usize = 4_096;

/// The most transactions of a batch, and the number of their keys and ranges from which on it takes no further ones.
const BATCH_TXNS_MAX: usize = 128;
const BATCH_RANGES_MAX: usize = 2_048;

/// The size of the commands and of the decisions from which on a batch takes no further ones, in bytes.
const BATCH_BYTES: usize = 1 << 20;
const DECISION_BYTES: usize = 16 << 20;

/// The number of election timeouts for which a batch waits for its shards.
const SHARD_TIMEOUTS: u32 = 4;

/// The transactions of a leader between their arrival and their decision.
pub(in crate::replica) struct Coordinator {
    reader: Reader,
    /// The term in which this replica leads; `None` if it does not.
    term: Option<Term>,
    waiting: VecDeque<(ClientTxn, Waiter)>,
    /// Their memory in bytes.
    waiting_bytes: usize,
    batch: Option<BatchInProgress>,
    /// The last entry that was proposed here; `None` once no reservation is known to lack a decision.
    unchecked: Option<Index>,
    /// The shards that a batch has waited for in vain. Transactions that need them are refused before they make other shards wait.
    stuck: BTreeMap<ShardId, StuckShard>,
}

struct StuckShard {
    /// The revision that it lacked.
    need: Revision,
    /// Closes when this node can read the shard there.
    reached: oneshot::Receiver<()>,
    _task: Tasks,
}

/// A batch that is being reserved and evaluated.
struct BatchInProgress {
    waiters: Vec<Waiter>,
    evaluation: oneshot::Receiver<BatchDecisions>,
    decisions: Option<BatchDecisions>,
    _task: Tasks,
}

/// The result of an evaluation.
#[derive(Default)]
struct BatchDecisions {
    /// The results for the first transactions.
    verdicts: Vec<TxnDecision>,
    /// The reason why the others have none.
    reason: Reason,
    /// A shard that has not reached the batch in time, with the revision that it lacks.
    stuck: Option<(ShardId, Revision)>,
    /// The failure of a shard's engine.
    error: Option<MachineError>,
}

/// The result for one transaction.
enum TxnDecision {
    /// Its encoded decision.
    Decided(Bytes),
    /// It needs a later batch.
    Deferred(Box<ClientTxn>),
}

impl Coordinator {
    /// Creates the coordinator of a replica that starts.
    pub fn new(reader: Reader) -> Self {
        Coordinator {
            reader,
            term: None,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            batch: None,
            unchecked: None,
            stuck: BTreeMap::new(),
        }
    }

    /// Returns the refusal of a transaction that a shard would refuse alone: its replica here may be wrong, or it lacks the space for a put.
    pub fn refusal(
        &self,
        group: &RaftGroup,
        space: &ClusterSpace,
        map: &SlotMap,
        txn: &ClientTxn,
    ) -> Option<LeaderResult> {
        let touched = || txn.footprint.touched(map);
        if let Some(reason) = group.findings.read_refusal(&self.reader, touched) {
            return Some(LeaderResult::NotDone(reason));
        }
        let written = txn.may_put().then(|| txn.footprint.written(map))?;
        let is_short = self.reader.with_order(|order| {
            let mut placed = written.iter().map(|shard| order.placement().shard(shard));
            placed.any(|it| space.is_short_for(&it.report.membership, group.now_us()))
        })?;
        is_short.then_some(LeaderResult::NoSpace)
    }

    /// Takes a transaction, on the leader.
    pub fn take(&mut self, group: &RaftGroup, txn: ClientTxn, waiter: Waiter) {
        self.follow_term(group);
        let is_full = self.waiting.len() >= rare::bound("waiting transactions", WAITING_MAX, 2)
            || self.waiting_bytes >= group.limits.uncommitted_bytes_max;
        if is_full {
            return group.refuse(waiter, "too many requests");
        }
        self.waiting_bytes += txn.memory_bytes();
        self.waiting.push_back((txn, waiter));
    }

    /// Waits until the batch is evaluated; for ever if there is none. May be cancelled.
    pub async fn evaluated(&mut self) {
        match self.batch.as_mut().filter(|it| it.decisions.is_none()) {
            Some(batch) => {
                batch.decisions = Some((&mut batch.evaluation).await.unwrap_or_default())
            }
            None => pending().await,
        }
    }

    /// Decides the batch once it is evaluated, and reserves the next one.
    pub fn advance(&mut self, group: &mut RaftGroup, proposer: &mut Proposer, map: &SlotMap) {
        self.follow_term(group);
        if let Some(batch) = self.batch.take_if(|it| it.decisions.is_some()) {
            self.decide(group, proposer, map, batch);
        }
        if self.term.is_none() || self.batch.is_some() || !group.has_applied_own_term() {
            return;
        }
        let (txns, waiters) = self.next_batch(group, map);
        let is_applied = self.unchecked.is_some_and(|index| index <= group.applied());
        if !txns.is_empty()
            || is_applied && self.reader.with_order(ShardOrder::has_undecided) == Some(true)
        {
            self.reserve(group, proposer, map, txns, waiters);
        } else if is_applied {
            self.unchecked = None;
        }
    }

    /// Leaves the leadership to another node if only this one's replica of a shard is stuck.
    pub fn tick(&mut self, group: &mut RaftGroup) {
        let reader = &self.reader;
        (self.stuck).retain(|_, it| it.reached.try_recv() == Err(TryRecvError::Empty));
        let has_advanced = |(shard, it): (&ShardId, &StuckShard)| {
            let applied = reader.with_order(|order| order.applied(*shard));
            applied >= Some(it.need) && !reader.is_remote(*shard)
        };
        if self.stuck.iter().any(has_advanced) {
            self.stuck.clear();
            let _ = group.raft.transfer_leadership(None);
        }
    }

    /// Refuses all transactions when the leadership has ended. A new leader aborts what earlier ones have left undecided.
    fn follow_term(&mut self, group: &RaftGroup) {
        let term = group.is_leader().then(|| group.raft.term());
        if std::mem::replace(&mut self.term, term) == term {
            return;
        }
        let batch = self.batch.take().into_iter().flat_map(|it| it.waiters);
        for waiter in batch.chain(self.waiting.drain(..).map(|(_, waiter)| waiter)) {
            group.refuse(waiter, "the leader changed");
        }
        (self.waiting_bytes, self.unchecked) = (0, Some(0));
        self.stuck.clear();
    }

    /// Takes the first waiting transactions.
    fn next_batch(&mut self, group: &RaftGroup, map: &SlotMap) -> (Vec<ClientTxn>, Vec<Waiter>) {
        let mut txns = Vec::new();
        let mut waiters = Vec::new();
        let mut ranges = 0;
        let mut bytes = 0;
        while txns.len() < rare::bound("transactions of a batch", BATCH_TXNS_MAX, 1)
            && ranges < rare::bound("ranges of a batch", BATCH_RANGES_MAX, 1)
            && bytes < BATCH_BYTES
            && let Some((txn, waiter)) = self.waiting.pop_front()
        {
            self.waiting_bytes -= txn.memory_bytes();
            match self.unavailable_shard(&txn, map) {
                Some(shard) => group.refuse(waiter, Reason::ShardUnavailable(shard)),
                None if waiter.is_gone() => {}
                None => {
                    ranges += txn.footprint.ranges();
                    bytes += txn.bytes;
                    txns.push(txn);
                    waiters.push(waiter);
                }
            }
        }
        (txns, waiters)
    }

    /// Returns a shard for which a transaction would wait, or whose full backlog would get its whole batch refused.
    fn unavailable_shard(&self, txn: &ClientTxn, map: &SlotMap) -> Option<ShardId> {
        let touched = (!self.stuck.is_empty()).then(|| txn.footprint.touched(map));
        let stuck = touched.and_then(|set| set.iter().find(|it| self.stuck.contains_key(it)));
        let written = txn.footprint.written(map);
        stuck.or_else(|| self.reader.with_order(|order| order.congested(written))?)
    }

    /// Proposes the reservations of a batch, and begins its evaluation. An empty one only aborts earlier reservations.
    fn reserve(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        map: &SlotMap,
        txns: Vec<ClientTxn>,
        waiters: Vec<Waiter>,
    ) {
        let footprints = txns.iter().map(|txn| &txn.footprint);
        let command = ShardCommand::Reserve {
            written: footprints.clone().map(|it| it.written(map)).collect(),
            leases: footprints.flat_map(|it| it.leases()).copied().collect(),
        };
        let RequestStep::Proposed(at) = proposer.propose(group, command.encode()) else {
            let refuse = |waiter| group.refuse(waiter, "the leader is busy");
            return waiters.into_iter().for_each(refuse);
        };
        self.unchecked = Some(at.index);
        if txns.is_empty() {
            return;
        }
        if let Some(observer) = &group.outbox.observer {
            observer.reserved(at, txns.iter().map(ClientTxn::encode).collect());
        }
        let ((waiter, reserved), (done, evaluation)) = (oneshot::channel(), oneshot::channel());
        proposer.pending.insert(at, Waiter::Local(waiter));
        let patience = group.limits.election_timeout() * SHARD_TIMEOUTS;
        let (reader, findings) = (self.reader.clone(), group.findings.clone());
        let mut _task = Tasks::default();
        let map = map.clone();
        _task.spawn(async move {
            let mut decisions = BatchDecisions::default();
            decisions.reason = match reserved.await {
                Ok(LeaderResult::Applied {
                    outcome: Ok(reply), ..
                }) => {
                    let base = reply.revision - txns.len() as Revision;
                    (decisions.evaluate(&reader, (base, &map), txns, patience)).await
                }
                Ok(LeaderResult::NotDone(reason)) => reason,
                _ => "the leader changed".into(),
            };
            if let Some(error) = decisions.error.take().filter(MachineError::is_damaged_file) {
                findings.report_damage(SYSTEM, &error);
            }
            let _ = done.send(decisions);
        });
        self.batch = Some(BatchInProgress {
            waiters,
            evaluation,
            decisions: None,
            _task,
        });
    }

    fn decide(
        &mut self,
        group: &mut RaftGroup,
        proposer: &mut Proposer,
        map: &SlotMap,
        batch: BatchInProgress,
    ) {
        let decisions = batch.decisions.unwrap_or_default();
        if let Some((shard, need)) = decisions.stuck {
            let ((done, reached), mut _task) = (oneshot::channel(), Tasks::default());
            let reader = self.reader.clone();
            let shards = map.shards();
            _task.spawn(async move {
                reader.await_shard(shard, shards, need).await;
                drop(done);
            });
            self.stuck.insert(
                shard,
                StuckShard {
                    need,
                    reached,
                    _task,
                },
            );
        }
        let mut verdicts = decisions.verdicts.into_iter();
        let mut deferred = 0;
        for waiter in batch.waiters {
            match verdicts.next() {
                Some(TxnDecision::Decided(command)) => match proposer.propose(group, command) {
                    RequestStep::Proposed(at) => {
                        proposer.pending.insert(at, waiter);
                        self.unchecked = Some(at.index);
                    }
                    _ => {
                        // The later decisions may rest on this one.
                        verdicts = Vec::new().into_iter();
                        group.refuse(waiter, "the leader is busy");
                    }
                },
                Some(TxnDecision::Deferred(txn)) => {
                    self.waiting_bytes += txn.memory_bytes();
                    self.waiting.insert(deferred, (*txn, waiter));
                    deferred += 1;
                }
                None => group.refuse(waiter, decisions.reason.clone()),
            }
        }
    }
}

impl BatchDecisions {
    /// Evaluates the transactions that are reserved after a revision, for the shards of a map. Returns the reason why some may have no decision.
    async fn evaluate(
        &mut self,
        reader: &Reader,
        (base, map): (Revision, &SlotMap),
        txns: Vec<ClientTxn>,
        patience: Duration,
    ) -> Reason {
        let aborted = "the transaction was aborted".into();
        // After a split in between, the reservations may lack shards that are written.
        let Some(mut batch) = reader.take_reserved(base).filter(|it| it.map() == map) else {
            return aborted;
        };
        let touched = txns
            .iter()
            .flat_map(|txn| txn.footprint.touched(map).iter());
        let touched: ShardSet = touched.collect();
        let gathered = timeout(patience, batch.gather(reader, touched)).await;
        if gathered.is_err() {
            let is_behind = |it: &ShardId| {
                !reader.is_remote(*it) && reader.shard_revision(*it) < batch.need(*it)
            };
            let stuck = touched.iter().find(is_behind);
            return stuck.map_or(aborted, |shard| self.give_up(&batch, shard));
        }
        let remote = touched.iter().filter(|it| reader.is_remote(*it)).collect();
        if let Err(shard) = unless_stuck(reader, remote, patience, batch.fetch(reader, &txns)).await
        {
            return self.give_up(&batch, shard);
        }
        let mut bytes = 0;
        for (place, txn) in txns.into_iter().enumerate() {
            if batch.is_outdated_for(&txn, place) {
                rare::probe("a transaction was deferred to the next batch");
                self.verdicts.push(TxnDecision::Deferred(Box::new(txn)));
                continue;
            }
            let decided = batch.decide(reader, place, &txn);
            let decided = match unless_stuck(reader, remote, patience, decided).await {
                Ok(decided) => decided,
                Err(shard) => return self.give_up(&batch, shard),
            };
            match decided {
                Ok(Some(command)) if bytes < DECISION_BYTES => {
                    bytes += command.len();
                    self.verdicts.push(TxnDecision::Decided(command));
                }
                Ok(_) => break,
                Err(error) => {
                    self.error = Some(error);
                    return "the leader cannot read a shard".into();
                }
            }
            if place % 16 == 15 {
                yield_now().await;
            }
        }
        aborted
    }

    /// Records a shard that has not reached the batch in time, and returns that as a reason.
    fn give_up(&mut self, batch: &ReservedBatch, shard: ShardId) -> Reason {
        self.stuck = Some((shard, batch.need(shard)));
        Reason::ShardUnavailable(shard)
    }
}

/// Completes a read of these shards. Errors: one that it waits for, after a multiple of `patience`.
async fn unless_stuck<T>(
    reader: &Reader,
    shards: ShardSet,
    patience: Duration,
    read: impl Future<Output = T>,
) -> Result<T, ShardId> {
    let mut read = pin!(read);
    loop {
        if let Ok(result) = timeout(patience, &mut read).await {
            return Ok(result);
        }
        reader.lagging_shard(shards).map_or(Ok(()), Err)?;
    }
}
