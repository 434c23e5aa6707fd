//! The keys on which the units of a batch run: those that were loaded, below the writes of the units so far.
//!
//! Commands never wait. One that reads a key which was not loaded finds it absent, and the key is recorded. The whole result is then
//! discarded, and the batch runs again with that key.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use crate::{
    env::Clock,
    frame::{Fallible, error},
    machine::{
        Access, Caller, ClusterSettings, Compare, Expiry, KeyRange, KeyValue, Op, Relation, Target,
        Txn,
    },
    rng::Rng,
    types::Revision,
};

/// The most bytes that one unit writes, also if it overwrites them, and the memory of a write beside its key and value.
const WRITTEN_BYTES_MAX: usize = 64 << 20;
const WRITE_BYTES: usize = 128;

/// The content of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StringValue {
    pub bytes: Bytes,
    /// Its deadline or duration as a lease id, a lease of an etcd client, or 0.
    pub lease: i64,
}

/// The state that all runs of a batch begin with.
pub(crate) struct LoadedKeys {
    /// Each has true if its value is loaded.
    pub kvs: BTreeMap<Bytes, (Option<KeyValue>, bool)>,
    pub settings: Arc<ClusterSettings>,
    pub caller: Caller,
    /// True if stored keys can have deadlines.
    pub has_deadlines: bool,
    /// The node's estimate of the log time, and its wall clock, in milliseconds.
    pub log_time_ms: u64,
    pub wall_ms: u64,
    /// The time at which scripts are stopped, in microseconds of this clock.
    pub deadline_us: u64,
    pub clock: Clock,
    pub key_bytes_max: usize,
    pub value_bytes_max: usize,
}

/// Writes by key; `None` for a deletion.
type StringWrites = BTreeMap<Bytes, Option<StringValue>>;

/// One run of a batch.
pub(crate) struct Workspace {
    pub loaded: LoadedKeys,
    /// The source of the random numbers of scripts.
    pub rng: Rng,
    /// The number of instructions that scripts have executed.
    pub instructions: u64,
    /// The keys that were read and are not loaded, each with true if its value is needed.
    pub missing: BTreeMap<Bytes, bool>,
    /// The loaded keys that were read, with their revisions.
    read: BTreeMap<Bytes, Revision>,
    /// The writes of the earlier units.
    earlier: StringWrites,
    /// The writes of the present unit.
    own: StringWrites,
    /// The entries of those before each write, and the memory of all.
    journal: Vec<(Bytes, Option<Option<StringValue>>)>,
    journal_bytes: usize,
    /// The steps of the earlier units.
    steps: Vec<Op>,
}

impl StringValue {
    /// Returns a value that does not expire.
    pub fn lasting(bytes: Bytes) -> StringValue {
        StringValue { bytes, lease: 0 }
    }
}

impl Workspace {
    /// Begins a run.
    pub fn new(loaded: LoadedKeys, rng: Rng) -> Workspace {
        Workspace {
            loaded,
            rng,
            instructions: 0,
            missing: BTreeMap::new(),
            read: BTreeMap::new(),
            earlier: StringWrites::new(),
            own: StringWrites::new(),
            journal: Vec::new(),
            journal_bytes: 0,
            steps: Vec::new(),
        }
    }

    /// Reads a key. Errors: the caller may not.
    pub fn get(&mut self, key: &Bytes) -> Fallible<Option<StringValue>> {
        self.read(key, true)
    }

    /// Does the same for a command that does not use the bytes, which may be left out.
    pub fn peek(&mut self, key: &Bytes) -> Fallible<Option<StringValue>> {
        self.read(key, false)
    }

    fn read(&mut self, key: &Bytes, wants_value: bool) -> Fallible<Option<StringValue>> {
        self.check(Access::Read, key)?;
        if let Some(written) = self.own.get(key).or_else(|| self.earlier.get(key)) {
            return Ok(written.clone());
        }
        Ok(self.stored(key, wants_value).map(|kv| StringValue {
            bytes: kv.value.clone(),
            lease: kv.lease,
        }))
    }

    /// Reads the bytes of a key.
    pub fn value(&mut self, key: &Bytes) -> Fallible<Option<Bytes>> {
        Ok(self.get(key)?.map(|value| value.bytes))
    }

    /// Returns true if a key still has this revision, which is 0 for an absent one.
    pub fn is_at(&mut self, key: &Bytes, revision: Revision) -> Fallible<bool> {
        self.check(Access::Read, key)?;
        let is_written = self.earlier.contains_key(key);
        Ok(!is_written && self.stored(key, false).map_or(0, |kv| kv.mod_revision) == revision)
    }

    fn stored(&mut self, key: &Bytes, wants_value: bool) -> Option<&KeyValue> {
        let loaded = self.loaded.kvs.get(key);
        let Some((kv, _)) =
            loaded.filter(|(kv, has_value)| *has_value || !wants_value || kv.is_none())
        else {
            if (1..=self.loaded.key_bytes_max).contains(&key.len()) {
                *self.missing.entry(key.clone()).or_default() |= wants_value;
            }
            return None;
        };
        let revision = kv.as_ref().map_or(0, |kv| kv.mod_revision);
        self.read.insert(key.clone(), revision);
        kv.as_ref()
    }

    /// Writes a key. Errors: the caller may not, or a size is beyond its limit.
    pub fn put(&mut self, key: &Bytes, value: StringValue) -> Fallible<()> {
        let most = self.loaded.key_bytes_max;
        if !(1..=most).contains(&key.len()) {
            return Err(error(format_args!(
                "a key has 1 to {most} bytes (`limits.key_bytes_max`)"
            )));
        }
        self.check_length(value.bytes.len() as u64)?;
        self.write(key, Some(value))
    }

    /// Deletes a key. Returns true if it existed.
    pub fn delete(&mut self, key: &Bytes) -> Fallible<bool> {
        self.check(Access::Write, key)?;
        let exists = self.peek(key)?.is_some();
        if exists {
            self.write(key, None)?;
        }
        Ok(exists)
    }

    /// Returns a length of a value. Errors: it is too long.
    pub fn check_length(&self, bytes: u64) -> Fallible<usize> {
        let most = self.loaded.value_bytes_max;
        let length = usize::try_from(bytes).ok().filter(|bytes| *bytes <= most);
        length.ok_or_else(|| {
            error(format_args!(
                "string exceeds maximum allowed size of {most} bytes (`limits.value_bytes_max`)"
            ))
        })
    }

    fn write(&mut self, key: &Bytes, value: Option<StringValue>) -> Fallible<()> {
        self.check(Access::Write, key)?;
        self.journal_bytes +=
            WRITE_BYTES + key.len() + value.as_ref().map_or(0, |it| it.bytes.len());
        if self.journal_bytes > WRITTEN_BYTES_MAX.max(2 * self.loaded.value_bytes_max) {
            return Err(error(
                "the transaction or script writes too much: divide it",
            ));
        }
        let before = self.own.insert(key.clone(), value);
        self.journal.push((key.clone(), before));
        Ok(())
    }

    fn check(&self, access: Access, key: &Bytes) -> Fallible<()> {
        let (auth, caller) = (&self.loaded.settings.auth, &self.loaded.caller);
        if auth.is_enabled() {
            auth.check_access(caller, access, &KeyRange::single(key.clone()))?;
        }
        Ok(())
    }

    /// Returns the milliseconds until a value expires; `None` if it has no deadline.
    pub fn remaining_ms(&self, value: &StringValue) -> Option<u64> {
        let is_set = |it: &Expiry| self.loaded.has_deadlines || matches!(it, Expiry::After(_));
        let expiry = Expiry::of(value.lease).filter(is_set)?;
        Some(expiry.remaining_ms(self.loaded.log_time_ms))
    }

    /// Returns the number of writes of the present unit.
    pub fn mark(&self) -> usize {
        self.journal.len()
    }

    /// Takes back the writes after so many.
    pub fn roll_back(&mut self, mark: usize) {
        for (key, before) in self.journal.drain(mark..).rev() {
            match before {
                Some(value) => self.own.insert(key, value),
                None => self.own.remove(&key),
            };
        }
    }

    /// Returns the number of keys that the present unit changes, and their size in bytes.
    pub fn unit_size(&self) -> (usize, usize) {
        let bytes = |(key, value): (&Bytes, &Option<StringValue>)| {
            key.len() + value.as_ref().map_or(0, |it| it.bytes.len())
        };
        (self.own.len(), self.own.iter().map(bytes).sum())
    }

    /// Makes the writes of the present unit a step.
    pub fn end_unit(&mut self) {
        self.journal.clear();
        self.journal_bytes = 0;
        let mut success = Vec::with_capacity(self.own.len());
        while let Some((key, value)) = self.own.pop_first() {
            self.earlier.insert(key.clone(), value.clone());
            success.push(match value {
                None => Op::delete(KeyRange::single(key)),
                Some(StringValue { bytes, lease: 0 }) => Op::put(key, bytes),
                Some(StringValue { bytes, lease }) => Op::PutLeased {
                    key,
                    value: Some(bytes),
                    lease: Some(lease),
                    want_previous: false,
                },
            });
        }
        match success.len() {
            0 | 1 => self.steps.append(&mut success),
            _ => self.steps.push(Op::Txn(Txn {
                success,
                ..Txn::default()
            })),
        }
    }

    /// Returns the steps of all units, on the condition that the keys which they have read are unchanged.
    pub fn into_effects(self) -> Txn {
        let unchanged =
            |(key, revision)| Compare::of(key, Relation::Equal, Target::ModRevision(revision));
        Txn {
            compares: self.read.into_iter().map(unchanged).collect(),
            success: self.steps,
            failure: Vec::new(),
        }
    }
}
