//! The keys on which the units of a batch run: those that were loaded, below the writes of the units so far.
//!
//! Commands never wait. One that reads a key which was not loaded finds it absent, and the key is recorded. The whole result is then
//! discarded, and the batch runs again with that key.
//!
//! Every access passes here, so this is where permissions, sizes and memory are checked. A failed check aborts the unit (`meter`).

use std::{collections::BTreeMap, fmt::Display, rc::Rc, sync::Arc};

use bytes::Bytes;

use crate::{
    RedisDatabase,
    database::may_be_stored,
    frame::{Fallible, RespFrame, error, unshared_bytes},
    machine::{
        Access, Caller, ClusterSettings, Compare, Expiry, KeyRange, KeyValue, Op, Relation,
        SEPARATE_VALUE_BYTES, Target, Txn,
    },
    memory::Reservation,
    meter::{Shortage, UnitAbort, WorkMeter},
    rng::Rng,
    script::ScriptInterpreter,
    types::Revision,
};

/// The memory of a key that is loaded or written, beside its bytes: its entries in maps, its condition and its operation.
pub(crate) const KEY_ENTRY_BYTES: usize = 256;

/// The work of an access beside that for its key, as a number of bytes.
const ACCESS_BYTES: usize = 512;

/// The content of a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StringValue {
    pub bytes: Bytes,
    /// Its deadline or duration as a lease id, a lease of an etcd client, or 0.
    pub lease: i64,
}

/// The state that a run begins with.
pub(crate) struct LoadedKeys {
    /// The stored keys. Each has true if its value is loaded.
    pub kvs: BTreeMap<Bytes, (Option<KeyValue>, bool)>,
    pub settings: Arc<ClusterSettings>,
    pub caller: Caller,
    /// Database 0.
    pub default_database: RedisDatabase,
    /// True if stored keys can have deadlines.
    pub has_deadlines: bool,
    /// True if a write may leave out a value that stays.
    pub can_keep_values: bool,
    /// The node's estimate of the log time, and its wall clock, in milliseconds.
    pub log_time_ms: u64,
    pub wall_ms: u64,
    pub key_bytes_max: usize,
    pub value_bytes_max: usize,
    /// The most memory of each interpreter, in bytes.
    pub script_bytes: usize,
    /// The memory of the run, and the number of its bytes that are in use.
    pub memory: Reservation,
    pub used_bytes: usize,
    /// The most that may be.
    pub used_bytes_max: usize,
}

/// Writes by stored key; `None` for a deletion.
type StringWrites = BTreeMap<Bytes, Option<StringValue>>;

/// One run of a batch.
pub(crate) struct Workspace {
    pub loaded: LoadedKeys,
    pub meter: Rc<WorkMeter>,
    /// The database of the present command.
    pub database: RedisDatabase,
    /// The source of the random numbers of scripts.
    pub rng: Rng,
    /// The interpreter that an earlier script has left.
    pub interpreter: Option<ScriptInterpreter>,
    /// The stored keys that were read and are not loaded, each with true if its value is needed.
    pub missing: BTreeMap<Bytes, bool>,
    /// The loaded keys that were read, with their revisions.
    read: BTreeMap<Bytes, Revision>,
    /// The writes of the earlier units.
    earlier: StringWrites,
    /// The writes of the present unit.
    own: StringWrites,
    /// The steps of the earlier units.
    steps: Vec<Op>,
}

impl StringValue {
    /// Returns a value that does not expire.
    pub fn lasting(bytes: Bytes) -> StringValue {
        StringValue { bytes, lease: 0 }
    }
}

/// Returns the error of a unit that needs more memory than any may have.
pub(crate) fn too_large(bytes_max: usize) -> String {
    format!(
        "it needs more than {bytes_max} bytes of memory, and had no effect: divide it, or raise `limits.message_bytes_max`"
    )
}

impl Workspace {
    /// Begins a run.
    pub fn new(loaded: LoadedKeys, meter: WorkMeter, rng: Rng) -> Workspace {
        Workspace {
            loaded,
            meter: Rc::new(meter),
            database: RedisDatabase::default(),
            rng,
            interpreter: None,
            missing: BTreeMap::new(),
            read: BTreeMap::new(),
            earlier: StringWrites::new(),
            own: StringWrites::new(),
            steps: Vec::new(),
        }
    }

    /// Reads a key. Errors: the caller may not.
    pub fn get(&mut self, name: &Bytes) -> Fallible<Option<StringValue>> {
        self.read(name, true)
    }

    /// Does the same for a command that does not use the bytes, which may be left out.
    pub fn peek(&mut self, name: &Bytes) -> Fallible<Option<StringValue>> {
        self.read(name, false)
    }

    fn read(&mut self, name: &Bytes, wants_value: bool) -> Fallible<Option<StringValue>> {
        let key = &*self.database.stored(name);
        self.check(Access::Read, key)?;
        if let Some(written) = self.own.get(key).or_else(|| self.earlier.get(key)) {
            return Ok(written.clone());
        }
        Ok(self.stored(key, wants_value)?.map(|(value, _)| value))
    }

    /// Reads the bytes of a key.
    pub fn value(&mut self, name: &Bytes) -> Fallible<Option<Bytes>> {
        Ok(self.get(name)?.map(|value| value.bytes))
    }

    /// Runs a step of a command in another database.
    pub fn within<T>(&mut self, database: &RedisDatabase, step: impl FnOnce(&mut Self) -> T) -> T {
        let own = std::mem::replace(&mut self.database, database.clone());
        let result = step(self);
        self.database = own;
        result
    }

    /// Returns true if a stored key still has this revision, which is 0 for an absent one.
    pub fn is_at(&mut self, key: &Bytes, revision: Revision) -> Fallible<bool> {
        self.check(Access::Read, key)?;
        let is_written = self.earlier.contains_key(key);
        Ok(!is_written && self.stored(key, false)?.map_or(0, |(_, own)| own) == revision)
    }

    /// Returns a loaded key with its revision.
    fn stored(
        &mut self,
        key: &Bytes,
        wants_value: bool,
    ) -> Fallible<Option<(StringValue, Revision)>> {
        if let Some((kv, has_value)) = self.loaded.kvs.get(key)
            && (*has_value || !wants_value || kv.is_none())
        {
            let revision = kv.as_ref().map_or(0, |kv| kv.mod_revision);
            self.read.insert(key.clone(), revision);
            let value = kv.as_ref().map(|kv| StringValue {
                bytes: kv.value.clone(),
                lease: kv.lease,
            });
            return Ok(value.map(|value| (value, revision)));
        }
        if may_be_stored(key) {
            if !self.missing.contains_key(key) {
                self.reserve(KEY_ENTRY_BYTES + key.len())?;
            }
            *self.missing.entry(key.clone()).or_default() |= wants_value;
        }
        Ok(None)
    }

    /// Writes a key. Errors: the caller may not, or a size is beyond its limit.
    pub fn put(&mut self, name: &Bytes, value: StringValue) -> Fallible<()> {
        let key = self.database.stored(name);
        if !(1..=self.loaded.key_bytes_max).contains(&key.len()) {
            let prefix_bytes = self.database.prefix_bytes();
            let most = self.loaded.key_bytes_max.saturating_sub(prefix_bytes);
            return Err(self.refuse(format_args!(
                "a key has 1 to {most} bytes (`limits.key_bytes_max`)"
            )));
        }
        self.check_length(value.bytes.len() as u64)?;
        self.check(Access::Write, &key)?;
        self.write(key.into_owned(), Some(value))
    }

    /// Deletes a key. Returns true if it existed.
    pub fn delete(&mut self, name: &Bytes) -> Fallible<bool> {
        let key = self.database.stored(name);
        self.check(Access::Write, &key)?;
        let exists = self.peek(name)?.is_some();
        if exists {
            self.write(key.into_owned(), None)?;
        }
        Ok(exists)
    }

    /// Returns a length of a value. Errors: it is too long.
    fn check_length(&self, bytes: u64) -> Fallible<usize> {
        let most = self.loaded.value_bytes_max;
        let length = usize::try_from(bytes).ok().filter(|bytes| *bytes <= most);
        length.ok_or_else(|| {
            self.refuse(format_args!(
                "string exceeds maximum allowed size of {most} bytes (`limits.value_bytes_max`)"
            ))
        })
    }

    /// Returns a copy of a value for a command that changes it, filled up with zeros to a length. Errors: that is too long.
    pub fn copy_for_change(&self, value: &Bytes, length: u64) -> Fallible<Vec<u8>> {
        let length = self.check_length(length)?.max(value.len());
        self.meter.charge_bytes(length)?;
        let mut copy = Vec::with_capacity(length);
        copy.extend_from_slice(value);
        copy.resize(length, 0);
        Ok(copy)
    }

    fn write(&mut self, key: Bytes, value: Option<StringValue>) -> Fallible<()> {
        let entry_bytes = KEY_ENTRY_BYTES + key.len();
        let value_bytes =
            |value: &Option<StringValue>| value.as_ref().map_or(0, |it| unshared_bytes(&it.bytes));
        self.reserve(entry_bytes + value_bytes(&value))?;
        if let Some(replaced) = self.own.insert(key, value) {
            self.release(entry_bytes + value_bytes(&replaced));
        }
        Ok(())
    }

    fn check(&self, access: Access, key: &Bytes) -> Fallible<()> {
        self.meter.charge_bytes(ACCESS_BYTES + key.len())?;
        let (auth, caller) = (&self.loaded.settings.auth, &self.loaded.caller);
        if auth.is_enabled() {
            let checked = auth.check_access(caller, access, &KeyRange::single(key.clone()));
            checked.map_err(|refusal| self.meter.refuse(refusal.into()))?;
        }
        Ok(())
    }

    /// Aborts the present unit, because of a limit of the server. Returns the error for its command.
    pub fn refuse(&self, reason: impl Display) -> RespFrame {
        self.meter.refuse(error(reason))
    }

    /// Counts memory that the present unit keeps. Errors: it is not available.
    pub fn reserve(&mut self, bytes: usize) -> Fallible<()> {
        let needed = self.loaded.used_bytes + bytes;
        if needed > self.loaded.used_bytes_max || !self.loaded.memory.try_cover(needed) {
            return Err(self.meter.abort(UnitAbort::Lacks(Shortage::Memory(needed))));
        }
        self.loaded.used_bytes = needed;
        Ok(())
    }

    /// Counts memory that it no longer keeps.
    pub fn release(&mut self, bytes: usize) {
        self.loaded.used_bytes = self.loaded.used_bytes.saturating_sub(bytes);
    }

    /// Returns the milliseconds until a value expires; `None` if it has no deadline.
    pub fn remaining_ms(&self, value: &StringValue) -> Option<u64> {
        let is_set = |it: &Expiry| self.loaded.has_deadlines || matches!(it, Expiry::After(_));
        let expiry = Expiry::of(value.lease).filter(is_set)?;
        Some(expiry.remaining_ms(self.loaded.log_time_ms))
    }

    /// Returns the number of keys that the present unit changes, and their size in bytes.
    pub fn unit_size(&self) -> (usize, usize) {
        let bytes = |(key, value): (&Bytes, &Option<StringValue>)| {
            key.len() + value.as_ref().map_or(0, |it| it.bytes.len())
        };
        (self.own.len(), self.own.iter().map(bytes).sum())
    }

    /// Takes back the writes of the present unit.
    pub fn discard_unit(&mut self) {
        self.own.clear();
    }

    /// Makes the writes of the present unit a step.
    pub fn end_unit(&mut self) {
        let mut success = Vec::with_capacity(self.own.len());
        while let Some((key, value)) = self.own.pop_first() {
            let is_kept = value
                .as_ref()
                .is_some_and(|it| self.is_kept(&key, &it.bytes));
            self.earlier.insert(key.clone(), value.clone());
            success.push(match value {
                None => Op::delete(KeyRange::single(key)),
                Some(StringValue { bytes, lease: 0 }) if !is_kept => Op::put(key, bytes),
                Some(StringValue { bytes, lease }) => Op::PutLeased {
                    key,
                    value: (!is_kept).then_some(bytes),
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

    /// Returns true if a write can leave out these bytes: an earlier step or a condition ensures that the key has them.
    fn is_kept(&self, key: &Bytes, bytes: &Bytes) -> bool {
        if !self.loaded.can_keep_values || bytes.len() < SEPARATE_VALUE_BYTES {
            return false;
        }
        match (self.earlier.get(key), self.loaded.kvs.get(key)) {
            (Some(written), _) => written.as_ref().is_some_and(|it| it.bytes == bytes),
            (None, Some((Some(kv), _))) => self.read.contains_key(key) && kv.value == bytes,
            (None, _) => false,
        }
    }

    /// Returns the steps of all units, on the condition that the keys which they have read are unchanged. Also returns the memory of
    /// those and of the replies.
    pub fn into_effects(self) -> (Txn, Reservation) {
        let unchanged =
            |(key, revision)| Compare::of(key, Relation::Equal, Target::ModRevision(revision));
        let effects = Txn {
            compares: self.read.into_iter().map(unchanged).collect(),
            success: self.steps,
            failure: Vec::new(),
        };
        let mut memory = self.loaded.memory;
        memory.shrink(self.loaded.used_bytes);
        (effects, memory)
    }
}
