//! The evaluation of units: it loads their keys, and runs them until they need no further ones.
//!
//! A run has no effect, so one that lacks a key or memory is given up, and begins again with it.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use super::UnitReplies;
use crate::{
    RespServer,
    database::may_be_stored,
    env::rare,
    frame::{RespFrame, coded},
    gateway::{Consistency, GatewayError, GatewayResult, RequestContext},
    machine::{
        ClusterSettings, Compare, KeysAtRevision, Refusal, Target, Txn, sequence_writes_max,
    },
    memory::Reservation,
    meter::{RunLimit, Shortage, UnitAbort, WorkMeter, killed},
    rng::Rng,
    script::{FIRST_SCRIPT_BYTES, more_script_bytes},
    table::KeyUse,
    threads::ThreadLane,
    unit::WorkUnit,
    workspace::{KEY_ENTRY_BYTES, LoadedKeys, Workspace, too_large},
};

/// The size of the writes of several units together, in bytes.
const BATCH_BYTES: usize = 256 << 10;

/// The most runs of a batch that lack keys. Each loads those of the one before, so their cost grows with its square.
const RUNS_MAX: usize = 100;

/// The most memory that a unit waits for beyond what it has lacked, in bytes. With less it runs again more often.
const SPARE_BYTES_MAX: usize = 16 << 20;

/// The most by which the estimate of the log time may have been corrected since a run that is confirmed, in milliseconds.
const LOG_TIME_ERROR_MS_MAX: u64 = 10;

/// The result of the first units of a batch. It holds only if its conditions do.
#[derive(Default)]
pub(super) struct BatchEvaluation {
    /// There are none if the first unit has to run alone.
    pub replies: UnitReplies,
    /// Their steps, and the conditions.
    pub effects: Txn,
    /// The state beside the keys on which they have run.
    basis: Option<RunBasis>,
}

/// The state beside its keys that the result of a run depends on.
struct RunBasis {
    settings: Arc<ClusterSettings>,
    has_deadlines: bool,
    /// The estimate of the log time minus the wall clock, in milliseconds. TTLs depend on it.
    log_offset_ms: i64,
}

impl BatchEvaluation {
    /// Returns true if it has replies, and no writes whose commit would confirm them.
    pub fn only_reads(&self) -> bool {
        !self.replies.frames.is_empty() && self.effects.success.is_empty()
    }

    /// Returns true if a linearizable read finds all that the run has read unchanged.
    pub async fn is_current(
        &self,
        server: &RespServer,
        context: &RequestContext,
    ) -> GatewayResult<bool> {
        let conditions = &self.effects.compares;
        let found = read_compared(server, conditions, Consistency::Linearizable, context).await?;
        let log_offset_ms = offset_ms(server.gateway.log_time_ms(), server.gateway.wall_ms());
        let has_same_basis = self.basis.as_ref().is_some_and(|basis| {
            let log_time_error_ms_max = rare::bound(
                "the error of the log time",
                LOG_TIME_ERROR_MS_MAX as usize,
                1,
            ) as u64;
            basis.settings == found.settings
                && basis.has_deadlines == found.has_deadlines
                && basis.log_offset_ms.abs_diff(log_offset_ms) <= log_time_error_ms_max
        });
        Ok(has_same_basis && changed_keys(conditions, &found).is_empty())
    }
}

fn offset_ms(log_time_ms: u64, wall_ms: u64) -> i64 {
    log_time_ms.wrapping_sub(wall_ms).cast_signed()
}

/// Reads the keys of conditions, without their values.
pub(super) async fn read_compared(
    server: &RespServer,
    conditions: &[Compare],
    consistency: Consistency,
    context: &RequestContext,
) -> GatewayResult<KeysAtRevision> {
    let keys = Vec::from_iter(conditions.iter().map(|it| (it.key.clone(), false)));
    server.gateway.read_keys(&keys, consistency, context).await
}

/// Returns the keys whose conditions fail on the result of that read, ascending.
pub(super) fn changed_keys<'a>(
    conditions: &'a [Compare],
    found: &KeysAtRevision,
) -> Vec<&'a Bytes> {
    let changed = conditions.iter().zip(&found.kvs).filter(|(condition, kv)| {
        condition.target != Target::ModRevision(kv.as_ref().map_or(0, |kv| kv.mod_revision))
    });
    changed.map(|(condition, _)| &condition.key).collect()
}

/// The end of a run.
enum RunEnd {
    Done(BatchEvaluation),
    /// It has read these keys, which were not loaded.
    Missing(BTreeMap<Bytes, bool>),
    /// Its first unit has lacked this.
    Short(Shortage),
}

/// An evaluation in progress.
struct UnitEvaluator<'a> {
    server: &'a RespServer,
    units: &'a [Arc<WorkUnit>],
    consistency: Consistency,
    context: &'a RequestContext,
    limit: RunLimit,
    /// The keys to load, each with true if its value is needed, and their memory in bytes.
    keys: BTreeMap<Bytes, bool>,
    key_bytes: usize,
    /// The seed of scripts. It is the same in each run, or a script might ask for other keys for ever.
    seed: u64,
    /// The most memory of an interpreter, in bytes.
    script_bytes: usize,
    /// The threads of its runs; `None` if they are short enough for the task.
    lane: Option<ThreadLane>,
}

/// The task that evaluates units. Those of one connection add to its reservation.
#[derive(Clone, Copy)]
pub(super) enum EvaluationPlace<'a> {
    /// That of a batch, for which other clients wait. The units get little work, and wait for no memory.
    Batch,
    /// That of their connection. They get little work.
    Connection(&'a Reservation),
    /// A task of its own for a single unit, which has until its deadline.
    Alone(&'a Reservation),
}

/// Evaluates units on the keys of one revision.
pub(super) async fn evaluate(
    server: &RespServer,
    units: &[Arc<WorkUnit>],
    consistency: Consistency,
    context: &RequestContext,
    place: EvaluationPlace<'_>,
) -> GatewayResult<BatchEvaluation> {
    use EvaluationPlace::{Alone, Batch, Connection};
    let is_alone = matches!(place, Alone(_));
    let mut evaluator = UnitEvaluator::new(server, units, consistency, context, is_alone);
    let reservation = || match place {
        Batch => server.memory.reservation(),
        Connection(held) | Alone(held) => held.additional(),
    };
    let mut memory = reservation();
    let mut runs = 0;
    while runs < rare::bound("the runs of a batch", RUNS_MAX, 16) {
        let outcome = evaluator.run(memory).await?;
        memory = reservation();
        match outcome {
            RunEnd::Done(evaluation) => return Ok(evaluator.unless_killed(evaluation)),
            RunEnd::Missing(keys) => {
                runs += 1;
                for (key, wants_value) in keys {
                    evaluator.key_bytes += KEY_ENTRY_BYTES + key.len();
                    *evaluator.keys.entry(key).or_default() |= wants_value;
                }
            }
            RunEnd::Short(shortage) => match (place, &shortage) {
                (Alone(_), _) | (Connection(_), Shortage::Memory(_)) => {
                    Box::pin(evaluator.supply(shortage, &mut memory)).await?;
                }
                _ => return Ok(BatchEvaluation::default()),
            },
        }
    }
    Err(GatewayError::Invalid(format!(
        "the script had no effect, because it looks up {RUNS_MAX} undeclared keys one after the other: pass them in KEYS"
    ).into()))
}

impl<'a> UnitEvaluator<'a> {
    fn new(
        server: &'a RespServer,
        units: &'a [Arc<WorkUnit>],
        consistency: Consistency,
        context: &'a RequestContext,
        is_alone: bool,
    ) -> Self {
        let has_scripts = units.iter().any(|unit| unit.has_scripts());
        let lane = match (has_scripts, is_alone) {
            (false, false) => None,
            (true, false) => Some(ThreadLane::QuickScripts),
            (true, true) => Some(ThreadLane::SlowScripts),
            (false, true) => Some(ThreadLane::SlowCommands),
        };
        let limit = if is_alone {
            let switch = has_scripts.then(|| server.threads.enlist(context.caller.name()));
            RunLimit::Until(context.deadline_us, switch)
        } else {
            RunLimit::Quick
        };
        UnitEvaluator {
            server,
            units,
            consistency,
            context,
            limit,
            keys: BTreeMap::new(),
            key_bytes: units.iter().map(|it| it.weight * KEY_ENTRY_BYTES).sum(),
            seed: if has_scripts { server.draw() } else { 0 },
            script_bytes: FIRST_SCRIPT_BYTES,
            lane,
        }
    }

    /// Loads the keys, and runs the units once.
    async fn run(&mut self, memory: Reservation) -> GatewayResult<RunEnd> {
        let loaded = match self.load(memory).await? {
            Ok(loaded) => loaded,
            Err(bytes) if self.units.len() == 1 => {
                return Ok(RunEnd::Short(Shortage::Memory(bytes)));
            }
            // Fewer units need less.
            Err(bytes) => {
                let bytes_max = bytes as u64;
                return Err(Refusal::ReplyTooLarge { bytes_max }.into());
            }
        };
        let limit = self.limit.clone();
        let clock = self.server.clock.clone();
        let seed = self.seed;
        let begin = move || Workspace::new(loaded, WorkMeter::new(limit, clock), Rng::new(seed));
        let Some(lane) = self.lane else {
            return Ok(run_units(begin(), self.units));
        };
        let units = self.units.to_vec();
        let work = move || run_units(begin(), &units);
        Box::pin(self.server.run_on_thread(lane, self.context, work)).await
    }

    /// Loads the keys. The inner error is the number of bytes that the memory did not cover.
    async fn load(&mut self, mut memory: Reservation) -> GatewayResult<Result<LoadedKeys, usize>> {
        let server = self.server;
        let context = self.context;
        let key_bytes = self.key_bytes;
        let gateway = &server.gateway;
        let used_bytes_max = server.unit_bytes_max();
        let mut used_bytes = key_bytes;
        let mut is_covered = true;
        let mut admit = |value_bytes: usize| {
            used_bytes = key_bytes + value_bytes;
            is_covered = used_bytes <= used_bytes_max && memory.try_cover(used_bytes);
            is_covered
        };
        if !admit(0) {
            return Ok(Err(used_bytes));
        }
        let keys = self.wanted_keys();
        let (kvs, settings, has_deadlines) = match self.consistency {
            Consistency::Stale(_) if keys.is_empty() => {
                (Vec::new(), gateway.recent_settings(context).await?, false)
            }
            consistency => {
                let read = gateway.read_keys_within(&keys, consistency, context, &mut admit);
                match read.await {
                    Ok(found) => (found.kvs, found.settings, found.has_deadlines),
                    Err(_) if !is_covered => return Ok(Err(used_bytes)),
                    Err(GatewayError::Refused(Refusal::ReplyTooLarge { bytes_max })) => {
                        return Err(GatewayError::Invalid(format!(
                            "more than {bytes_max} bytes of values would be read at once: use fewer keys"
                        ).into()));
                    }
                    Err(error) => return Err(error),
                }
            }
        };
        Ok(Ok(LoadedKeys {
            kvs: (keys.into_iter().zip(kvs))
                .map(|((key, has_value), kv)| (key, (kv, has_value)))
                .collect(),
            settings,
            caller: context.caller.clone(),
            default_database: server.settings.database.clone(),
            has_deadlines,
            can_keep_values: gateway.can_keep_values(),
            log_time_ms: gateway.log_time_ms(),
            wall_ms: gateway.wall_ms(),
            key_bytes_max: gateway.limits().key_bytes_max,
            value_bytes_max: gateway.limits().value_bytes_max,
            script_bytes: self.script_bytes,
            memory,
            used_bytes,
            used_bytes_max,
        }))
    }

    /// Returns the keys that the units name and those that earlier runs have lacked, ascending.
    fn wanted_keys(&self) -> Vec<(Bytes, bool)> {
        let mut keys = self.keys.clone();
        for unit in self.units {
            unit.visit_keys(|key, key_use| {
                if key_use != KeyUse::Blind && may_be_stored(key) {
                    *keys.entry(key.clone()).or_default() |= key_use == KeyUse::Value;
                }
            });
        }
        Vec::from_iter(keys)
    }

    /// Provides what a unit has lacked. Errors: no unit gets so much, or it is not available in time.
    async fn supply(&mut self, shortage: Shortage, memory: &mut Reservation) -> GatewayResult {
        let bytes_max = self.server.unit_bytes_max();
        match shortage {
            Shortage::Work => unreachable!("a unit that runs alone has no limit of work"),
            Shortage::ScriptMemory => {
                self.script_bytes = more_script_bytes(self.script_bytes, bytes_max)?;
                Ok(())
            }
            Shortage::Memory(bytes) if bytes > bytes_max => {
                Err(GatewayError::Invalid(too_large(bytes_max).into()))
            }
            Shortage::Memory(bytes) => {
                let bytes = bytes_max.min(
                    bytes
                        + rare::bound("the spare memory of a unit", SPARE_BYTES_MAX, 64 << 10)
                            .min(bytes),
                );
                let patience = self.server.gateway.remaining(self.context);
                memory.cover(bytes, patience).await
            }
        }
    }

    /// Returns an evaluation, from which on its script cannot be killed, or the reply to one that was.
    fn unless_killed(&self, evaluation: BatchEvaluation) -> BatchEvaluation {
        match &self.limit {
            RunLimit::Until(_, Some(switch)) if !switch.throw() => BatchEvaluation {
                replies: refusal_of(&self.units[0], killed()).into(),
                ..BatchEvaluation::default()
            },
            _ => evaluation,
        }
    }
}

/// Returns the reply to a unit that the server has refused with this error.
fn refusal_of(unit: &WorkUnit, refusal: RespFrame) -> RespFrame {
    match &refusal {
        RespFrame::Error(text) if unit.is_block() && !refusal.is_try_again() => {
            let reason = String::from_utf8_lossy(text);
            coded(format_args!(
                "EXECABORT Transaction discarded because of: {reason}"
            ))
        }
        _ => refusal,
    }
}

/// Runs as many units as fit into one entry, and into the limits of the run.
fn run_units(mut workspace: Workspace, units: &[Arc<WorkUnit>]) -> RunEnd {
    let mut frames = Vec::with_capacity(units.len());
    let mut writes = 0;
    let mut bytes = 0;
    let mut shortage = None;
    for unit in units {
        let reply = unit.run(&mut workspace).unwrap_or_else(|error| error);
        let reply = match workspace.meter.end_unit() {
            None => reply,
            Some(UnitAbort::Refused(refusal)) => {
                workspace.discard_unit();
                refusal_of(unit, refusal)
            }
            Some(UnitAbort::Lacks(lacking)) => {
                shortage = frames.is_empty().then_some(lacking);
                break;
            }
        };
        let (own_writes, own_bytes) = workspace.unit_size();
        (writes, bytes) = (writes + own_writes, bytes + own_bytes);
        if !frames.is_empty() && (writes > sequence_writes_max() || bytes > BATCH_BYTES) {
            break;
        }
        workspace.end_unit();
        frames.push(reply);
        if workspace.meter.is_used_up() {
            break;
        }
    }
    if !workspace.missing.is_empty() {
        return RunEnd::Missing(workspace.missing);
    }
    if let Some(shortage) = shortage {
        return RunEnd::Short(shortage);
    }
    let basis = Some(RunBasis {
        settings: workspace.loaded.settings.clone(),
        has_deadlines: workspace.loaded.has_deadlines,
        log_offset_ms: offset_ms(workspace.loaded.log_time_ms, workspace.loaded.wall_ms),
    });
    let (effects, memory) = workspace.into_effects();
    let memory = (!memory.is_empty()).then(|| Arc::new(memory));
    RunEnd::Done(BatchEvaluation {
        replies: UnitReplies { frames, memory },
        effects,
        basis,
    })
}
