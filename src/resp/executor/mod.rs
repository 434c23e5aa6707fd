//! The executor: it evaluates units, and commits those that write.
//!
//! A *job* is a run of units of one connection. Jobs wait in a `queue`, from which a few workers take batches and commit them (`batch`).
//! So all increments of a counter that arrive during a commit share the next one.
//!
//! Other clients wait for a batch, so a unit in one gets a few milliseconds of work and waits for no memory. One that needs more runs
//! *alone*: in a task of lower priority, with a thread for its commands, and without holding any key. A unit that only reads is in no
//! batch, and waits for its memory in the task of its connection.

mod batch;
mod evaluation;
mod queue;

use std::{sync::Arc, time::Duration};

use self::{
    batch::BatchWorker,
    evaluation::{EvaluationPlace, evaluate},
    queue::{QueueId, UnitJob, weight_max},
};
use crate::{
    RespServer,
    env::task::{Tasks, oneshot, spawn, timeout},
    frame::RespFrame,
    gateway::{Consistency, GatewayError, GatewayResult, RequestContext},
    machine::Refusal,
    memory::Reservation,
    meter::too_slow,
    table::KeyUse,
    types::ShardId,
    unit::WorkUnit,
};

pub(crate) use self::queue::{JobQueues, UNITS_MAX};

/// The time after its deadline for which the replies to a job are awaited. Those that come then may tell that it had no effect.
const GRACE: Duration = Duration::from_millis(100);

/// The replies to consecutive units.
#[derive(Default)]
pub(crate) struct UnitReplies {
    pub frames: Vec<RespFrame>,
    /// The memory that they keep, if that counts. The replies of a batch share it.
    pub memory: Option<Arc<Reservation>>,
}

impl From<RespFrame> for UnitReplies {
    fn from(reply: RespFrame) -> Self {
        UnitReplies {
            frames: vec![reply],
            memory: None,
        }
    }
}

impl UnitReplies {
    /// Returns the same small reply to so many units.
    fn repeated(reply: impl Into<RespFrame>, units: usize) -> UnitReplies {
        UnitReplies {
            frames: vec![reply.into(); units],
            memory: None,
        }
    }
}

impl RespServer {
    /// Executes the first of these units, at least one, and returns their replies. `held` is the memory of their connection.
    pub(crate) async fn execute(
        self: &Arc<Self>,
        units: &[Arc<WorkUnit>],
        context: &RequestContext,
        held: &Reservation,
    ) -> UnitReplies {
        let mut room = weight_max();
        let light = units.iter().take_while(|unit| {
            let rest = room.checked_sub(unit.weight);
            room = rest.unwrap_or(0);
            rest.is_some()
        });
        let light = &units[..light.count()];
        let replies = match light.iter().take_while(|unit| !unit.writes()).count() {
            _ if light.is_empty() => UnitReplies::default(),
            0 => self.write(light, context).await,
            reads => self.read(&light[..reads], context, held).await,
        };
        if !replies.frames.is_empty() {
            return replies;
        }
        let replies = Box::pin(self.run_alone(&units[0], context, held.additional())).await;
        match &replies.frames[..] {
            // The others have waited as long. In the pipeline of a client that does not read, each would queue for memory again.
            [late] if late.is_try_again() => UnitReplies::repeated(late.clone(), units.len()),
            _ => replies,
        }
    }

    async fn read(
        &self,
        all: &[Arc<WorkUnit>],
        context: &RequestContext,
        held: &Reservation,
    ) -> UnitReplies {
        let (mut units, place) = (all, EvaluationPlace::Connection(held));
        loop {
            match evaluate(self, units, Consistency::Linearizable, context, place).await {
                Ok(evaluation) => return evaluation.replies,
                Err(
                    GatewayError::Refused(Refusal::ReplyTooLarge { .. }) | GatewayError::Invalid(_),
                ) if units.len() > 1 => {
                    units = &units[..units.len() / 2];
                }
                // The others have waited as long.
                Err(error @ GatewayError::Unavailable(_)) => {
                    return UnitReplies::repeated(error, all.len());
                }
                Err(error) => return UnitReplies::repeated(error, units.len()),
            }
        }
    }

    async fn write(
        self: &Arc<Self>,
        units: &[Arc<WorkUnit>],
        context: &RequestContext,
    ) -> UnitReplies {
        let (replies, receiver) = oneshot::channel();
        let (shard, job) = self.route(units, context.clone(), replies);
        let count = job.units.len();
        let id = QueueId::of(shard, &job);
        if self.queues.lock().push(id.clone(), job) {
            spawn(self.clone().work(id));
        }
        let replies = self.await_job(receiver, context).await;
        replies.unwrap_or_else(|unknown| UnitReplies::repeated(unknown, count))
    }

    async fn run_alone(
        self: &Arc<Self>,
        unit: &Arc<WorkUnit>,
        context: &RequestContext,
        held: Reservation,
    ) -> UnitReplies {
        let (replies, receiver) = oneshot::channel();
        let server = self.clone();
        let units = [unit.clone()];
        let own_context = context.clone();
        let mut task = Tasks::default();
        task.spawn_background(async move {
            let (_, job) = server.route(&units, own_context, replies);
            BatchWorker::new(&server, Some(held)).run(vec![job]).await;
        });
        match self.await_job(receiver, context).await {
            Ok(replies) => replies,
            Err(unknown) if unit.writes() => UnitReplies::repeated(unknown, 1),
            Err(_) => UnitReplies::repeated(too_slow(), 1),
        }
    }

    /// Waits for the replies to a job until its own deadline: its batch may have a later one. Errors: its outcome is unknown.
    async fn await_job(
        &self,
        replies: oneshot::Receiver<UnitReplies>,
        context: &RequestContext,
    ) -> GatewayResult<UnitReplies> {
        let reason = match timeout(self.gateway.remaining(context) + GRACE, replies).await {
            Ok(Ok(replies)) => return Ok(replies),
            Ok(Err(_)) => "this node is stopping",
            Err(_) => "no response within the deadline",
        };
        Err(GatewayError::Unknown(reason.into()))
    }

    /// Returns the shard of the first unit, or `None` for several, and the job of the units that can go there with it.
    fn route(
        &self,
        units: &[Arc<WorkUnit>],
        context: RequestContext,
        replies: oneshot::Sender<UnitReplies>,
    ) -> (Option<ShardId>, UnitJob) {
        let mut job = UnitJob {
            units: Vec::with_capacity(units.len()),
            keys: Vec::new(),
            weight: 0,
            context,
            replies,
        };
        let mut shard = None;
        for unit in units {
            let before = job.keys.len();
            let mut is_together = true;
            unit.visit_keys(|key, key_use| {
                let own = self.gateway.shard_of_key(key);
                is_together &= *shard.get_or_insert(own) == own;
                job.keys.push((key.clone(), key_use != KeyUse::Blind));
            });
            if !is_together && !job.units.is_empty() {
                job.keys.truncate(before);
                break;
            }
            job.units.push(unit.clone());
            job.weight += unit.weight;
            if !is_together {
                return (None, job);
            }
        }
        (shard, job)
    }

    /// Commits batches of a queue until it has none for this worker. Every wait ends with the deadline of a job.
    async fn work(self: Arc<Self>, id: QueueId) {
        let mut worker = BatchWorker::new(&self, None);
        let mut held = Vec::new();
        loop {
            let jobs = self.queues.lock().next_batch(&id, &mut held);
            if jobs.is_empty() {
                return;
            }
            worker.run(jobs).await;
        }
    }
}
