//! The queues of the jobs that write.
//!
//! Each shard has a queue, and there is one for jobs with keys of several shards. Jobs with scripts have such queues for each user, so
//! that no plain command and no other user waits for them. A job with a key that another worker of its queue has read waits for the next
//! batch, since one of the two would have to run again.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use bytes::Bytes;

use super::UnitReplies;
use crate::{
    env::{rare, task::oneshot},
    gateway::{GatewayError, RequestContext},
    types::{RequestId, ShardId},
    unit::WorkUnit,
};

/// The most batches in progress for one queue. With more, each has fewer units, and a write costs more CPU time.
const WORKERS_MAX: usize = 2;

/// The most units of a batch, and the most jobs that are looked at for one.
pub(crate) const UNITS_MAX: usize = 512;
const EXAMINED_MAX: usize = 1_024;

/// The greatest weight of the units of a job. Their keys take a few milliseconds of a task.
const WEIGHT_MAX: usize = 4_096;

/// The name of a queue.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct QueueId {
    /// The shard of its keys; `None` for several.
    shard: Option<ShardId>,
    /// The user whose scripts it has; `None` if it has none.
    script_user: Option<String>,
}

/// The jobs of a node. A connection has at most one.
#[derive(Default)]
pub(crate) struct JobQueues {
    /// The queues that have workers.
    queues: BTreeMap<QueueId, JobQueue>,
    /// The last request of each session that no worker uses.
    pub(super) sessions: Vec<RequestId>,
}

#[derive(Default)]
struct JobQueue {
    waiting: VecDeque<UnitJob>,
    /// The keys that the jobs of workers read. Writes that read nothing do not conflict with each other.
    held: BTreeSet<Bytes>,
    workers: usize,
}

/// Consecutive units of one connection.
pub(super) struct UnitJob {
    pub units: Vec<Arc<WorkUnit>>,
    /// The keys that they name, each with true if it is likely to be read.
    pub keys: Vec<(Bytes, bool)>,
    /// The sum of their weights.
    pub weight: usize,
    pub context: RequestContext,
    /// Receives the replies to the first units. The others have had no effect. There are none if the first unit has to run alone.
    pub replies: oneshot::Sender<UnitReplies>,
}

/// Returns the greatest weight of the units of a job.
pub(super) fn weight_max() -> usize {
    rare::bound("the weight of a job", WEIGHT_MAX, 1)
}

impl QueueId {
    /// Returns the queue of a job whose keys are in a shard.
    pub fn of(shard: Option<ShardId>, job: &UnitJob) -> QueueId {
        let has_scripts = job.units.iter().any(|unit| unit.has_scripts());
        QueueId {
            shard,
            script_user: has_scripts.then(|| job.context.caller.name().to_owned()),
        }
    }
}

impl UnitJob {
    pub fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter().map(|(key, _)| key)
    }

    fn read_keys(&self) -> impl Iterator<Item = Bytes> {
        let read = self.keys.iter().filter(|(_, is_read)| *is_read);
        read.map(|(key, _)| key.clone())
    }

    /// Answers all units with the same error.
    pub fn fail(self, error: GatewayError) {
        let replies = UnitReplies::repeated(error, self.units.len());
        // The connection may have closed.
        let _ = self.replies.send(replies);
    }
}

impl JobQueues {
    /// Adds a job. Returns true if a further worker has to be started for its queue.
    pub(super) fn push(&mut self, id: QueueId, job: UnitJob) -> bool {
        let queue = self.queues.entry(id).or_default();
        // The worker that has a key takes the job when it is done.
        let is_free = !job.keys().any(|key| queue.held.contains(key));
        queue.waiting.push_back(job);
        let needs_worker = is_free && queue.workers < rare::bound("workers", WORKERS_MAX, 1);
        queue.workers += usize::from(needs_worker);
        needs_worker
    }

    /// Returns the next batch of a worker, and replaces the keys that it holds. Without a batch the worker has ended.
    pub(super) fn next_batch(&mut self, id: &QueueId, held: &mut Vec<Bytes>) -> Vec<UnitJob> {
        let queue = self.queues.get_mut(id).expect("the queue has a worker");
        held.drain(..).for_each(|key| _ = queue.held.remove(&key));
        let jobs = queue.take_batch();
        held.extend(jobs.iter().flat_map(UnitJob::read_keys));
        queue.held.extend(held.iter().cloned());
        queue.workers -= usize::from(jobs.is_empty());
        if queue.workers == 0 {
            self.queues.remove(id);
        }
        jobs
    }
}

impl JobQueue {
    /// Takes the first jobs of one caller that need no key of a worker, or of a job that they would overtake.
    fn take_batch(&mut self) -> Vec<UnitJob> {
        let mut batch = Vec::<UnitJob>::new();
        let mut passed = Vec::new();
        let mut units = 0;
        let mut awaited = BTreeSet::new();
        let mut examined_weight = 0;
        while units < rare::bound("units of a batch", UNITS_MAX, 1)
            && passed.len() < rare::bound("examined units", EXAMINED_MAX, 1)
            && examined_weight < WEIGHT_MAX
            && let Some(job) = self.waiting.pop_front()
        {
            examined_weight += job.weight;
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
        batch
    }
}
