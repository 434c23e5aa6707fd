//! The executor: it forms batches of the units that write.
//!
//! Each shard has a queue of *jobs*, and there is one for those with keys of several shards. A job is a run of units of one connection.
//! A few workers take jobs from each queue, and commit them (`batch`). A job with a key that another worker has read waits for the next batch,
//! since one of the two would have to run again. So all increments of a counter that arrive during a commit share the next one.

mod batch;
mod evaluation;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use bytes::Bytes;

use self::{batch::BatchWorker, evaluation::evaluate};
use crate::{
    RespServer,
    env::{
        rare,
        task::{oneshot, spawn},
    },
    frame::RespFrame,
    gateway::{Consistency, RequestContext},
    machine::Refusal,
    node::RequestError,
    table::KeyUse,
    types::{RequestId, ShardId},
    unit::WorkUnit,
};

/// The most batches in progress for one queue. With more, each has fewer units, and a write costs more CPU time.
const WORKERS_MAX: usize = 2;

/// The most units of a batch, and the most jobs that are looked at for one.
pub(crate) const UNITS_MAX: usize = 512;
const EXAMINED_MAX: usize = 1_024;

/// The shard of a queue; `None` for several.
type QueueId = Option<ShardId>;

/// The jobs of a node. A connection has at most one.
#[derive(Default)]
pub(crate) struct JobQueues {
    queues: BTreeMap<QueueId, JobQueue>,
    /// The last request of each session that no worker uses.
    sessions: Vec<RequestId>,
}

#[derive(Default)]
struct JobQueue {
    waiting: VecDeque<UnitJob>,
    /// The keys that the jobs of workers read. Writes that read nothing do not conflict with each other.
    held: BTreeSet<Bytes>,
    workers: usize,
}

/// Consecutive units of one connection.
struct UnitJob {
    units: Vec<Arc<WorkUnit>>,
    /// The keys that they name, each with true if it is likely to be read.
    keys: Vec<(Bytes, bool)>,
    context: RequestContext,
    /// Receives the replies to the first units, at least one. The others have had no effect.
    replies: oneshot::Sender<Vec<RespFrame>>,
}

impl UnitJob {
    fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter().map(|(key, _)| key)
    }

    fn read_keys(&self) -> impl Iterator<Item = Bytes> {
        let read = self.keys.iter().filter(|(_, is_read)| *is_read);
        read.map(|(key, _)| key.clone())
    }

    /// Answers so many units with the same error.
    fn fail(self, units: usize, error: RequestError) {
        // The connection may have closed.
        let _ = self.replies.send(vec![error.into(); units]);
    }
}

impl JobQueue {
    /// Takes the first jobs of one caller that need no key of a worker, or of a job that they would overtake.
    fn take_batch(&mut self) -> Vec<UnitJob> {
        let (mut batch, mut passed) = (Vec::<UnitJob>::new(), Vec::new());
        let (mut units, mut awaited) = (0, BTreeSet::new());
        while units < rare::bound("units of a batch", UNITS_MAX, 1)
            && passed.len() < EXAMINED_MAX
            && let Some(job) = self.waiting.pop_front()
        {
            let is_taken = |key| self.held.contains(key) || awaited.contains(key);
            let is_other = |first: &UnitJob| first.context.caller != job.context.caller;
            if job.keys().any(is_taken) || batch.first().is_some_and(is_other) {
                awaited.extend(job.keys().cloned());
                passed.push(job);
            } else {
                units += job.units.len();
                batch.push(job);
            }
        }
        (passed.into_iter().rev()).for_each(|job| self.waiting.push_front(job));
        self.held.extend(batch.iter().flat_map(UnitJob::read_keys));
        batch
    }
}

impl RespServer {
    /// Executes the first of these units, at least one, and returns their replies.
    pub(crate) async fn execute(
        self: &Arc<Self>,
        units: &[Arc<WorkUnit>],
        context: RequestContext,
    ) -> Vec<RespFrame> {
        let reads = units.iter().take_while(|unit| !unit.writes()).count();
        match reads {
            0 => self.write(units, context).await,
            _ => self.read(&units[..reads], &context).await,
        }
    }

    async fn read(&self, mut units: &[Arc<WorkUnit>], context: &RequestContext) -> Vec<RespFrame> {
        loop {
            match evaluate(self, units, Consistency::Linearizable, context).await {
                Ok(evaluation) => return evaluation.replies,
                Err(
                    RequestError::Refused(Refusal::ReplyTooLarge { .. }) | RequestError::Invalid(_),
                ) if units.len() > 1 => {
                    units = &units[..units.len() / 2];
                }
                Err(error) => return vec![error.into(); units.len()],
            }
        }
    }

    async fn write(
        self: &Arc<Self>,
        units: &[Arc<WorkUnit>],
        context: RequestContext,
    ) -> Vec<RespFrame> {
        let ((replies, receiver), (id, count, keys)) = (oneshot::channel(), self.route(units));
        let job = UnitJob {
            units: units[..count].to_vec(),
            keys,
            context,
            replies,
        };
        let needs_worker = {
            let mut queues = self.queues.lock();
            let queue = queues.queues.entry(id).or_default();
            // The worker that has a key takes the job when it is done.
            let is_free = !job.keys().any(|key| queue.held.contains(key));
            queue.waiting.push_back(job);
            let needs_worker = is_free && queue.workers < WORKERS_MAX;
            queue.workers += usize::from(needs_worker);
            needs_worker
        };
        if needs_worker {
            spawn(self.clone().work(id));
        }
        let stopped = || RequestError::Unknown("this node is stopping".to_owned());
        (receiver.await).unwrap_or_else(|_| vec![stopped().into(); count])
    }

    /// Returns the queue of the first unit, the number of units that can go there with it, and their keys.
    fn route(&self, units: &[Arc<WorkUnit>]) -> (QueueId, usize, Vec<(Bytes, bool)>) {
        let (mut shard, mut keys) = (None, Vec::new());
        for (count, unit) in units.iter().enumerate() {
            let (before, mut is_together) = (keys.len(), true);
            unit.visit_keys(|key, key_use| {
                let own = self.gateway.shard_of_key(key);
                is_together &= *shard.get_or_insert(own) == own;
                keys.push((key.clone(), key_use != KeyUse::Blind));
            });
            match count {
                _ if is_together => {}
                0 => return (None, 1, keys),
                _ => {
                    keys.truncate(before);
                    return (shard, count, keys);
                }
            }
        }
        (shard, units.len(), keys)
    }

    /// Commits batches of a queue until it has none for this worker. Every wait ends with the deadline of a job.
    async fn work(self: Arc<Self>, id: QueueId) {
        let session = self.queues.lock().sessions.pop();
        let session = session.unwrap_or_else(|| RequestId {
            client: self.draw().max(1),
            sequence: 0,
        });
        let (mut worker, mut held) = (BatchWorker::new(&self, session), Vec::new());
        loop {
            let jobs = {
                let mut queues = self.queues.lock();
                let queue = queues.queues.entry(id).or_default();
                held.drain(..).for_each(|key| _ = queue.held.remove(&key));
                let jobs = queue.take_batch();
                if jobs.is_empty() {
                    queue.workers -= 1;
                    return queues.sessions.push(worker.session);
                }
                jobs
            };
            held.extend(jobs.iter().flat_map(UnitJob::read_keys));
            worker.run(jobs).await;
        }
    }
}
