//! The evaluation of units: it loads their keys, and runs them until they need no further ones.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use crate::{
    RespServer,
    frame::RespFrame,
    gateway::{Consistency, RequestContext},
    machine::{SEQUENCE_WRITES_MAX, Txn},
    node::RequestError,
    rng::Rng,
    table::KeyUse,
    unit::WorkUnit,
    workspace::{LoadedKeys, Workspace},
};

/// The size of the writes of several units together, in bytes.
const BATCH_BYTES: usize = 256 << 10;

/// The number of instructions of scripts after which no further unit is run.
const BATCH_INSTRUCTIONS: u64 = 1 << 20;

/// The most runs of a batch. Each loads the undeclared keys that the one before has lacked, so their cost grows with its square.
const RUNS_MAX: usize = 100;

/// The result of the first units of a batch, at least one. It holds only if its conditions do.
pub(super) struct BatchEvaluation {
    pub replies: Vec<RespFrame>,
    /// Their steps, and the conditions.
    pub effects: Txn,
}

/// Evaluates units on the keys of one revision.
pub(super) async fn evaluate(
    server: &RespServer,
    units: &[Arc<WorkUnit>],
    consistency: Consistency,
    context: &RequestContext,
) -> Result<BatchEvaluation, RequestError> {
    let (mut keys, gateway) = (BTreeMap::<Bytes, bool>::new(), &server.gateway);
    let lengths = 1..=gateway.limits().key_bytes_max;
    for unit in units {
        unit.visit_keys(|key, key_use| {
            if key_use != KeyUse::Blind && lengths.contains(&key.len()) {
                *keys.entry(key.clone()).or_default() |= key_use == KeyUse::Value;
            }
        });
    }
    let has_scripts = units.iter().any(|unit| unit.has_scripts());
    // The same in each run, or a script might ask for other keys for ever.
    let seed = if has_scripts { server.draw() } else { 0 };
    for _ in 0..RUNS_MAX {
        let loaded = load(server, &keys, consistency, context).await?;
        let workspace = Workspace::new(loaded, Rng::new(seed));
        let (replies, workspace) = match has_scripts {
            true => {
                let units = units.to_vec();
                (server.run_lua(context, move || run(workspace, &units))).await?
            }
            false => run(workspace, units),
        };
        if workspace.missing.is_empty() {
            let effects = workspace.into_effects();
            return Ok(BatchEvaluation { replies, effects });
        }
        for (key, wants_value) in workspace.missing {
            *keys.entry(key).or_default() |= wants_value;
        }
    }
    Err(RequestError::Invalid(format!(
        "the script had no effect, because it looks up {RUNS_MAX} undeclared keys one after the other: pass them in KEYS"
    )))
}

async fn load(
    server: &RespServer,
    keys: &BTreeMap<Bytes, bool>,
    consistency: Consistency,
    context: &RequestContext,
) -> Result<LoadedKeys, RequestError> {
    let (gateway, keys) = (
        &server.gateway,
        Vec::from_iter(keys.iter().map(|(key, it)| (key.clone(), *it))),
    );
    let (kvs, settings, has_deadlines) = match consistency {
        Consistency::Stale(_) if keys.is_empty() => {
            gateway.await_local_state(context).await?;
            (Vec::new(), gateway.settings(), false)
        }
        _ => {
            let found = gateway.read_keys(&keys, consistency, context).await?;
            (found.kvs, found.settings, found.has_deadlines)
        }
    };
    Ok(LoadedKeys {
        kvs: (keys.into_iter().zip(kvs))
            .map(|((key, has_value), kv)| (key, (kv, has_value)))
            .collect(),
        settings,
        caller: context.caller.clone(),
        has_deadlines,
        log_time_ms: gateway.log_time_ms(),
        wall_ms: gateway.wall_ms(),
        deadline_us: context.deadline_us,
        clock: server.clock.clone(),
        key_bytes_max: gateway.limits().key_bytes_max,
        value_bytes_max: gateway.limits().value_bytes_max,
    })
}

/// Runs as many units as fit into one entry.
fn run(mut workspace: Workspace, units: &[Arc<WorkUnit>]) -> (Vec<RespFrame>, Workspace) {
    let (mut replies, mut writes, mut bytes) = (Vec::with_capacity(units.len()), 0, 0);
    for unit in units {
        let reply = unit.run(&mut workspace);
        let (own_writes, own_bytes) = workspace.unit_size();
        (writes, bytes) = (writes + own_writes, bytes + own_bytes);
        if !replies.is_empty() && (writes > SEQUENCE_WRITES_MAX || bytes > BATCH_BYTES) {
            break;
        }
        workspace.end_unit();
        replies.push(reply);
        if workspace.instructions > BATCH_INSTRUCTIONS {
            break;
        }
    }
    (replies, workspace)
}
