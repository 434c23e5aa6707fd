//! The commit of a batch. It is divided if it cannot be committed as it is, so that one unit does not make the others fail.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    UnitReplies,
    evaluation::{BatchEvaluation, EvaluationPlace, changed_keys, evaluate, read_compared},
    queue::UnitJob,
};
use crate::{
    RespServer,
    env::rare,
    gateway::{Consistency, GatewayError, GatewayResult, RequestContext},
    machine::{Compare, Refusal, Request, Txn, slot_of},
    memory::Reservation,
    node::Contender,
    types::{RequestId, WriteIdentity},
    unit::WorkUnit,
};

/// The number of failed conditions in a row after which the jobs without a busy key go first.
const LOSSES_MAX: usize = 3;

/// A task that commits batches.
pub(super) struct BatchWorker<'a> {
    server: &'a RespServer,
    /// Its last request.
    session: RequestId,
    /// The memory of the connection whose unit it runs alone; `None` if it serves a queue.
    alone: Option<Reservation>,
}

/// The result of an attempt.
enum BatchAttempt {
    /// The first units are done, with these replies. Without any, the first one has to run alone.
    Done(UnitReplies),
    /// One of these conditions has failed.
    Conflict(Vec<Compare>),
    /// So many units have this error. It is not their fault.
    Failed(usize, GatewayError),
    /// Nothing was done, because of one of the units.
    Refused(GatewayError),
}

impl Drop for BatchWorker<'_> {
    fn drop(&mut self) {
        self.server.queues.lock().sessions.push(self.session);
    }
}

impl<'a> BatchWorker<'a> {
    /// Creates a worker. It continues a session that no other one uses.
    pub fn new(server: &'a RespServer, alone: Option<Reservation>) -> Self {
        let session = server.queues.lock().sessions.pop();
        let session = session.unwrap_or_else(|| RequestId {
            client: server.draw().max(1),
            sequence: 0,
        });
        BatchWorker {
            server,
            session,
            alone,
        }
    }

    /// Answers each of these jobs, which have one caller.
    pub async fn run(&mut self, jobs: Vec<UnitJob>) {
        // The last one is next.
        let mut groups = vec![jobs];
        let mut contender = self.server.gateway.contender();
        while let Some(mut jobs) = groups.pop() {
            let is_late = |job: &mut UnitJob| self.server.gateway.remaining(&job.context).is_zero();
            for job in jobs.extract_if(.., is_late) {
                let reason = match self.server.gateway.has_leader() {
                    true => "the node or its keys are too busy, or the cluster is too slow",
                    false => "there is no leader",
                };
                job.fail(GatewayError::Unavailable(reason.into()));
            }
            let contexts = jobs.iter().map(|job| &job.context);
            let Some(context) = contexts.max_by_key(|it| it.deadline_us).cloned() else {
                continue;
            };
            let units = Vec::from_iter(jobs.iter().flat_map(|job| job.units.iter().cloned()));
            (contender.await_turn(|| slots_of(jobs.iter().flat_map(UnitJob::keys)))).await;
            let rest = match self.attempt(&units, &context).await {
                BatchAttempt::Done(replies) => {
                    contender = self.server.gateway.contender();
                    answer(jobs, replies)
                }
                BatchAttempt::Failed(count, error) => {
                    answer(jobs, UnitReplies::repeated(error, count))
                }
                BatchAttempt::Refused(error) if units.len() == 1 => {
                    answer(jobs, UnitReplies::repeated(error, 1))
                }
                BatchAttempt::Refused(_) => {
                    groups.push(jobs.split_off(jobs.len().div_ceil(2)));
                    if let [job] = &mut jobs[..] {
                        job.units.truncate(job.units.len().div_ceil(2));
                    }
                    jobs
                }
                BatchAttempt::Conflict(conditions) => {
                    self.after_conflict(&mut contender, &conditions, jobs, &mut groups, &context)
                        .await
                }
            };
            groups.push(rest);
        }
    }

    async fn attempt(&mut self, units: &[Arc<WorkUnit>], context: &RequestContext) -> BatchAttempt {
        let failed = |count, error| match error {
            GatewayError::Unavailable(_) | GatewayError::Unknown(_) | GatewayError::Failed(_) => {
                BatchAttempt::Failed(count, error)
            }
            _ => BatchAttempt::Refused(error),
        };
        let BatchEvaluation {
            replies, effects, ..
        } = match self.evaluate(units, context).await {
            Ok(it) if it.effects.success.is_empty() => return BatchAttempt::Done(it.replies),
            Ok(evaluation) => evaluation,
            Err(error) => return failed(units.len(), error),
        };
        let conditions = effects.compares.clone();
        match self.commit(effects, context).await {
            Ok(true) => BatchAttempt::Done(replies),
            Ok(false) => BatchAttempt::Conflict(conditions),
            // The keys of a lease that has ended have changed, too.
            Err(GatewayError::Refused(Refusal::LeaseNotFound(_))) => {
                BatchAttempt::Conflict(conditions)
            }
            Err(error) => failed(replies.frames.len(), error),
        }
    }

    /// Evaluates units. The conditions of a commit prove that their keys are current; a result without writes needs a read that does.
    async fn evaluate(
        &self,
        units: &[Arc<WorkUnit>],
        context: &RequestContext,
    ) -> GatewayResult<BatchEvaluation> {
        let alone = self.alone.as_ref();
        let place = alone.map_or(EvaluationPlace::Batch, EvaluationPlace::Alone);
        let evaluate = |consistency| evaluate(self.server, units, consistency, context, place);
        // A unit that runs alone is too slow to find out first whether it writes.
        if alone.is_none() {
            let local = evaluate(Consistency::Stale(0)).await?;
            if !local.only_reads() {
                return Ok(local);
            }
            // Commands cost less to repeat than the further round trip after a failed confirmation.
            let has_scripts = units.iter().any(|unit| unit.has_scripts());
            if has_scripts && Box::pin(local.is_current(self.server, context)).await? {
                return Ok(local);
            }
        }
        Box::pin(evaluate(Consistency::Linearizable)).await
    }

    /// Commits effects once. Returns false if their conditions have failed.
    async fn commit(&mut self, effects: Txn, context: &RequestContext) -> GatewayResult<bool> {
        let gateway = &self.server.gateway;
        let request = match gateway.is_sequence(&effects) {
            true => Request::Sequence(effects),
            false if effects.success.len() == 1 => Request::Txn(effects),
            false => {
                return Err(GatewayError::Invalid(
                    "the units have several shards".into(),
                ));
            }
        };
        self.session.sequence += 1;
        let identity = WriteIdentity {
            id: self.session,
            // A session that was evicted while it was idle begins again.
            session_start: gateway.commit_index(),
        };
        let context = context.clone().identified_by(Some(identity));
        gateway.commit_effects(request, &context).await
    }

    /// Claims the keys of failed conditions, and returns the jobs to try next. If that does not help, an etcd client keeps writing one of
    /// them: its jobs become a later group.
    async fn after_conflict(
        &self,
        contender: &mut Contender,
        conditions: &[Compare],
        mut jobs: Vec<UnitJob>,
        groups: &mut Vec<Vec<UnitJob>>,
        context: &RequestContext,
    ) -> Vec<UnitJob> {
        let slots = slots_of(conditions.iter().map(|it| &it.key));
        let losses_max = rare::bound("lost conditions", LOSSES_MAX, 1) as u64;
        if contender.lose(&slots) < losses_max || jobs.len() == 1 {
            return jobs;
        }
        let found = read_compared(self.server, conditions, Consistency::Stale(0), context).await;
        let busy = found.map_or_else(|_| Vec::new(), |found| changed_keys(conditions, &found));
        let is_busy = |job: &mut UnitJob| job.keys().any(|it| busy.binary_search(&it).is_ok());
        groups.push(jobs.extract_if(.., is_busy).collect());
        jobs
    }
}

/// Returns the slots of keys, ascending.
fn slots_of<'a>(keys: impl IntoIterator<Item = &'a Bytes>) -> Vec<u16> {
    let mut slots = Vec::from_iter(keys.into_iter().map(|key| slot_of(key)));
    slots.sort_unstable();
    slots.dedup();
    slots
}

/// Gives the jobs the replies to their first units, and the first job its turn even without any. Returns the others.
fn answer(jobs: Vec<UnitJob>, replies: UnitReplies) -> Vec<UnitJob> {
    let mut jobs = jobs.into_iter();
    let mut frames = replies.frames.into_iter();
    for job in jobs.by_ref() {
        let own = UnitReplies {
            frames: frames.by_ref().take(job.units.len()).collect(),
            memory: replies.memory.clone(),
        };
        // The connection may have closed.
        let _ = job.replies.send(own);
        if frames.len() == 0 {
            break;
        }
    }
    jobs.collect()
}
