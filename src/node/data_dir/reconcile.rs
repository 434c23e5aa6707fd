//! The agreement of a log and its state machine after a crash.

use crate::{
    env::rare,
    machine::Machine,
    node::{LogStore, StartError},
    raft::{Base, HardState, Persist, Restored},
    types::{LogPosition, ShardId},
};

/// Errors: the state machine ends before the base of its log, because its files have lost their last changes.
pub(crate) fn check_gap(
    shard: ShardId,
    base: LogPosition,
    machine: &Machine,
) -> Result<(), StartError> {
    match machine.applied() {
        applied if applied.index < base.index => Err(StartError::Gap {
            shard,
            base,
            applied,
        }),
        _ => Ok(()),
    }
}

/// Makes the log consistent with the state machine, durably.
///
/// The state machine is ahead of the log if the node crashed between the installation of a snapshot and the
/// truncation of the log. The log is kept if it contains the last applied entry. Otherwise it is discarded: it
/// is the log of a deposed leader or ends before the snapshot, and none of its entries that the state machine
/// lacks was committed.
pub(crate) fn reconcile(
    shard: ShardId,
    restored: Restored,
    machine: &Machine,
    store: &mut LogStore,
) -> Result<Restored, StartError> {
    let applied = machine.applied();
    let Restored {
        base: Base { at: base, .. },
        ref entries,
        hard_state,
        damaged,
        ..
    } = restored;
    check_gap(shard, base, machine)?;
    let through = match applied.index - base.index {
        0 => Some(base),
        ahead => entries.get(ahead as usize - 1).map(|entry| entry.at),
    };
    if through == Some(applied) {
        return Ok(Restored {
            applied: applied.index,
            ..restored
        });
    }
    // The snapshot may have become durable before its term did. The node has sent no message in that term, so it
    // has not voted.
    let hard_state = match hard_state.term < applied.term {
        true => HardState {
            term: applied.term,
            vote: None,
        },
        false => hard_state,
    };
    let base = Base {
        at: applied,
        membership: machine.membership().clone(),
    };
    rare::probe("a node restarted with a state machine ahead of its log");
    let persist = Persist {
        hard_state: Some(hard_state),
        reset: Some(base.clone()),
        ..Persist::default()
    };
    store.append(shard, &persist);
    Ok(Restored {
        hard_state,
        base,
        entries: Vec::new(),
        applied: applied.index,
        damaged,
    })
}
