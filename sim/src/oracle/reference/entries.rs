//! The execution of an entry of the system group.
//!
//! After a split, an entry that hands out revisions stands for the writes that the data shards have made at them. So the states
//! after the entries of the system group are those that a read can show, with shards as without.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;
use sisyphus::{
    gateway::SHARD,
    machine::{Caller, Command, KeyValue, Op, Refusal, Reply, Request, SlotMap, Txn, VERSION},
    types::{LogPosition, Revision, ShardId},
};
use sisyphus_sim_core::trace::request_name;

use super::{AppliedTxn, ReferenceStep, ReferenceStore, StateAfter, StoreMoment};

/// The number of revisions that a restored cluster skips if its clock is behind the restored revision.
const REVISIONS_AHEAD: Revision = 1_000_000_000;

/// An entry of the system group, with all that has happened at its revisions.
#[derive(Clone, Debug)]
pub struct OrderedEntry {
    /// Its position.
    pub at: LogPosition,
    /// Its own command.
    pub command: ExecutedCommand,
    /// The commands at the revisions that it has handed out, ascending.
    pub writes: Vec<(Revision, ExecutedCommand)>,
    /// The slots of the data shards and the revision after it; `None` before the split.
    pub sharded: Option<(SlotMap, Revision)>,
}

/// A command, with the choices that the server has made for it.
#[derive(Clone, Debug)]
pub struct ExecutedCommand {
    /// The encoded command; empty if there is none, or it was declined.
    pub data: Bytes,
    /// The group whose sessions it has met.
    pub group: ShardId,
    /// The log time from which its lifetimes count, in milliseconds.
    pub log_time_ms: u64,
    /// The cluster version whose limits apply to it.
    pub version: u32,
    /// The refusal of the server. The model follows it only where it has no rule of its own.
    pub refusal: Option<Refusal>,
}

impl ReferenceStore {
    /// Applies an entry of a cluster without shards. Errors: those of [`Self::apply_entry`].
    pub fn apply(&mut self, at: LogPosition, log_time_ms: u64, data: &Bytes) -> Result<(), String> {
        let entry = OrderedEntry {
            at,
            command: ExecutedCommand {
                data: data.clone(),
                group: SHARD,
                log_time_ms,
                version: self.last_version(),
                refusal: None,
            },
            writes: Vec::new(),
            sharded: None,
        };
        self.apply_entry(entry, |_, _| ())
    }

    /// Returns the cluster version after the last entry; the newest one before the first.
    fn last_version(&self) -> u32 {
        let last = self.steps.iter().rev().find_map(|step| match step {
            ReferenceStep::Entry(entry) => Some(&entry.command),
            _ => None,
        });
        last.map_or(VERSION, |last| {
            match Command::decode(last.data.clone()).map(|command| command.request) {
                Ok(Request::ClusterVersion(raised)) => raised.max(last.version),
                _ => last.version,
            }
        })
    }

    /// Applies an entry unless the store has it, and shows the store after each of its commands. Errors: a skipped entry, a
    /// request that is executed twice, or a value that is written twice.
    pub fn apply_entry(
        &mut self,
        entry: OrderedEntry,
        mut executed: impl FnMut(&ReferenceStore, &Bytes),
    ) -> Result<(), String> {
        let at = entry.at;
        let next = self.applied() + 1;
        if at.index < next {
            return Ok(());
        }
        if at.index > next {
            return Err(format!(
                "{at} is applied, but {next} was not applied by any node"
            ));
        }
        self.steps.push(ReferenceStep::Entry(entry.clone()));
        self.states.push(self.now().state.clone());
        let own = (self.latest() + 1, entry.command);
        for (revision, command) in [own].into_iter().chain(entry.writes) {
            self.state_mut().revision = revision - 1;
            self.execute(&command)?;
            executed(self, &command.data);
        }
        if let Some((map, revision)) = entry.sharded {
            if self.now().shards() != Some(&map) {
                self.sessions.split(&map);
                Arc::make_mut(&mut self.state_mut().settings).shards = Some(map);
            }
            if revision < self.latest() {
                return Err(format!("{at} changes keys beyond its revision, {revision}"));
            }
            self.state_mut().revision = revision;
        }
        Ok(())
    }

    /// Returns a state within the last entry, in which a command is executed.
    pub(super) fn before<'a>(
        &'a self,
        command: &'a ExecutedCommand,
        state: &'a StateAfter,
    ) -> StoreMoment<'a> {
        StoreMoment {
            store: self,
            index: self.applied() - 1,
            revision: state.revision,
            state,
            next: Some(command),
        }
    }

    /// Executes a command at the next revision.
    fn execute(&mut self, executed: &ExecutedCommand) -> Result<(), String> {
        let state = self.now().state.clone();
        self.last = None;
        let Ok(command) = Command::decode(executed.data.clone()) else {
            return Ok(());
        };
        if !self.is_first(&command, executed)? {
            return Ok(());
        }
        self.last = Some((executed.clone(), state.clone()));
        match command.request {
            Request::Unseal(revision) if std::mem::take(&mut self.is_sealed) => {
                let ahead = state.revision + REVISIONS_AHEAD;
                (self.state_mut()).skip_to(if revision > state.revision {
                    revision
                } else {
                    ahead
                });
                return Ok(());
            }
            Request::Sequence(txn) => return self.sequence(&command.caller, &txn, executed),
            _ => {}
        }
        let (outcome, effect) =
            (self.before(executed, &state)).execute(&command.caller, &command.request);
        self.requests
            .extend(command.id.map(|request| (request, outcome.clone().ok())));
        *self.state_mut() = effect.state;
        let (Ok(reply), false) = (outcome, effect.changes.is_empty()) else {
            return Ok(());
        };
        let txn = match command.request {
            Request::Txn(txn) => txn,
            _ => Txn::default(),
        };
        self.write(AppliedTxn {
            txn,
            request: command.id,
            reply,
            changes: effect.changes,
        })
    }

    /// Returns true unless the identity of a command keeps it from being executed. Errors: it is executed a second time.
    fn is_first(&mut self, command: &Command, executed: &ExecutedCommand) -> Result<bool, String> {
        let (Some(request), index) = (command.id, self.applied()) else {
            return Ok(true);
        };
        if !self.sessions.admit(command, executed, index) {
            self.requests.entry(request).or_insert(None);
            return Ok(false);
        }
        // The rules of sessions rely on their starts, which clients and servers have to pass on correctly.
        match self.requests.get(&request) {
            Some(Some(_)) if !self.sessions.is_split() => {
                let name = request_name(request);
                Err(format!("request {name} is applied again by entry {index}"))
            }
            _ => Ok(true),
        }
    }

    /// Executes a sequence: if its conditions hold, each of its steps that changes a key takes the next revision.
    fn sequence(
        &mut self,
        caller: &Caller,
        txn: &Txn,
        executed: &ExecutedCommand,
    ) -> Result<(), String> {
        let state = self.now().state.clone();
        let moment = self.before(executed, &state);
        let conditions = Txn {
            compares: txn.compares.clone(),
            ..Txn::default()
        };
        // One that was formed before a split may reach a shard that lacks some of its keys.
        let is_own =
            |key: &Bytes| (moment.shards()).is_none_or(|map| map.shard_of(key) == executed.group);
        let holds = moment.admit(caller, txn).is_ok()
            && txn.keys_of_sequence().all(is_own)
            && (moment.evaluate(&conditions, u64::MAX)).is_ok_and(|(_, reply)| reply.succeeded)
            && (txn.success.iter().flat_map(writes_of))
                .all(|op| moment.can_have_keys(lease_of(op)))
            && moment.check_kept(moment.kept_by(txn)).is_ok();
        for step in txn.success.iter().filter(|_| holds) {
            let moment = self.before(executed, &state);
            let revision = self.latest() + 1;
            let changes = writes_of(step)
                .iter()
                .filter_map(|op| moment.change_of(op, revision));
            let changes = Vec::from_iter(changes);
            if !changes.is_empty() {
                self.state_mut().revision = revision;
                self.write(AppliedTxn {
                    txn: Txn::default(),
                    request: None,
                    reply: Reply {
                        revision,
                        succeeded: true,
                        results: Vec::new(),
                    },
                    changes,
                })?;
            }
        }
        Ok(())
    }
}

impl StoreMoment<'_> {
    /// Returns the size of the stored values that a sequence keeps. The value of an earlier step does not count.
    fn kept_by(self, sequence: &Txn) -> usize {
        let mut written = BTreeSet::new();
        let kept = |op: &Op| {
            let key = key_of(op)?;
            let is_kept = matches!(op, Op::PutLeased { value: None, .. });
            let is_first = written.insert(key.clone());
            let stored = self.store.get(key, self.revision());
            stored
                .filter(|_| is_first && is_kept)
                .map(|kv| kv.value.len())
        };
        let writes = sequence.success.iter().flat_map(writes_of);
        writes.filter_map(kept).sum()
    }

    /// Returns the change that a write of a sequence makes at a revision; `None` if it deletes a key that does not exist.
    fn change_of(self, op: &Op, revision: Revision) -> Option<(Bytes, Option<KeyValue>)> {
        let key = key_of(op)?;
        let before = self.store.get(key, revision - 1);
        let value = match op {
            Op::Put { value, .. } => Some(value),
            Op::PutLeased { value, .. } => value.as_ref().or(before.map(|kv| &kv.value)),
            _ => None,
        };
        let kv = value.map(|value| KeyValue {
            key: key.clone(),
            create_revision: before.map_or(revision, |kv| kv.create_revision),
            mod_revision: revision,
            version: before.map_or(1, |kv| kv.version + 1),
            lease: self.timed(lease_of(op)),
            value: value.clone(),
        });
        (before.is_some() || kv.is_some()).then(|| (key.clone(), kv))
    }
}

/// Returns the writes of a step.
fn writes_of(step: &Op) -> &[Op] {
    match step {
        Op::Txn(txn) => &txn.success,
        write => std::slice::from_ref(write),
    }
}

/// Returns the key that a write of a sequence changes.
fn key_of(op: &Op) -> Option<&Bytes> {
    match op {
        Op::Put { key, .. } | Op::PutLeased { key, .. } => Some(key),
        Op::Delete { keys, .. } => Some(&keys.start),
        _ => None,
    }
}

fn lease_of(op: &Op) -> i64 {
    match op {
        Op::PutLeased { lease, .. } => lease.unwrap_or(0),
        _ => 0,
    }
}
