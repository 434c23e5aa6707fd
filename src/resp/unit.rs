//! Units: the commands that are atomic together.

use bytes::Bytes;

use crate::{
    RedisDatabase,
    frame::{Fallible, RespFrame},
    script::ScriptCall,
    table::{CommandSpec, KeyCommand, KeyUse},
    types::Revision,
    workspace::Workspace,
};

/// The bytes of a key that weigh as much as a further key.
const WEIGHT_BYTES: usize = 64;

/// A command that is ready to run on a workspace.
pub(crate) enum PreparedCall {
    /// A command on the keys of a database, with its words.
    Keys(&'static CommandSpec, KeyCommand, RedisDatabase, Vec<Bytes>),
    Script(ScriptCall),
    /// A command whose reply is known.
    Done(RespFrame),
}

/// A key that must not have changed when a transaction is applied.
pub(crate) struct WatchedKey {
    /// The stored key.
    pub key: Bytes,
    /// Its revision, or 0 if it was absent.
    pub revision: Revision,
    /// The revision of the store at the time.
    pub since: Revision,
}

/// Commands that take one revision together.
pub(crate) struct WorkUnit {
    body: UnitBody,
    /// The number of its keys, of which long ones count several times, and at least 1. The work and the memory of routing and loading
    /// it are proportional to that.
    pub weight: usize,
}

enum UnitBody {
    Single(PreparedCall),
    /// The block of a MULTI.
    Block(Vec<PreparedCall>, Vec<WatchedKey>),
}

impl PreparedCall {
    /// Runs the command. Errors: the unit is aborted.
    fn run(&self, keys: &mut Workspace) -> Fallible {
        let reply = match self {
            PreparedCall::Keys(_, command, database, words) => {
                keys.database = database.clone();
                command(keys, words).unwrap_or_else(|error| error)
            }
            PreparedCall::Script(script) => script.run(keys).unwrap_or_else(|error| error),
            PreparedCall::Done(reply) => reply.clone(),
        };
        let bytes = reply.own_bytes();
        keys.meter.charge_bytes(bytes)?;
        keys.reserve(bytes)?;
        Ok(reply)
    }
}

impl WorkUnit {
    /// Returns the unit of one command.
    pub fn single(call: PreparedCall) -> WorkUnit {
        WorkUnit::of(UnitBody::Single(call))
    }

    /// Returns the unit of a MULTI.
    pub fn block(calls: Vec<PreparedCall>, watched: Vec<WatchedKey>) -> WorkUnit {
        WorkUnit::of(UnitBody::Block(calls, watched))
    }

    fn of(body: UnitBody) -> WorkUnit {
        let mut unit = WorkUnit { body, weight: 0 };
        let mut weight = 0;
        unit.visit_names(|database, name, _| {
            weight += 1 + (database.prefix_bytes() + name.len()) / WEIGHT_BYTES;
        });
        unit.weight = weight.max(unit.calls().len()).max(1);
        unit
    }

    fn calls(&self) -> &[PreparedCall] {
        match &self.body {
            UnitBody::Single(call) => std::slice::from_ref(call),
            UnitBody::Block(calls, _) => calls,
        }
    }

    /// Returns true if it is the block of a MULTI.
    pub fn is_block(&self) -> bool {
        matches!(self.body, UnitBody::Block(..))
    }

    /// Returns true if it may change a key.
    pub fn writes(&self) -> bool {
        self.calls().iter().any(|call| match call {
            PreparedCall::Keys(spec, ..) => spec.writes(),
            PreparedCall::Script(script) => !script.is_read_only,
            PreparedCall::Done(_) => false,
        })
    }

    /// Returns true if it runs a script.
    pub fn has_scripts(&self) -> bool {
        (self.calls().iter()).any(|call| matches!(call, PreparedCall::Script(_)))
    }

    /// Visits the stored keys that it names, each with the part that it reads. A script may use further ones.
    pub fn visit_keys(&self, mut each: impl FnMut(&Bytes, KeyUse)) {
        self.visit_names(|database, name, key_use| each(&database.stored(name), key_use));
    }

    fn visit_names(&self, mut each: impl FnMut(&RedisDatabase, &Bytes, KeyUse)) {
        for call in self.calls() {
            match call {
                PreparedCall::Keys(spec, _, database, words) => {
                    let key_use = spec.key_use(words);
                    for name in spec.keys(words) {
                        each(database, name, key_use);
                    }
                }
                PreparedCall::Script(script) => {
                    for name in script.keys() {
                        each(&script.database, name, KeyUse::Value);
                    }
                }
                PreparedCall::Done(_) => {}
            }
        }
        if let UnitBody::Block(_, watched) = &self.body {
            let whole_keyspace = RedisDatabase::default();
            for watched in watched {
                each(&whole_keyspace, &watched.key, KeyUse::Presence);
            }
        }
    }

    /// Runs the unit, and returns its reply. Errors: it is aborted, and the meter has the reason.
    pub fn run(&self, keys: &mut Workspace) -> Fallible {
        match &self.body {
            UnitBody::Single(call) => call.run(keys),
            UnitBody::Block(_, watched) if !is_unchanged(keys, watched)? => {
                Ok(RespFrame::NullArray)
            }
            UnitBody::Block(calls, _) => {
                let replies = calls.iter().map(|call| call.run(keys));
                replies.collect::<Fallible<_>>().map(RespFrame::Array)
            }
        }
    }
}

fn is_unchanged(keys: &mut Workspace, watched: &[WatchedKey]) -> Fallible<bool> {
    watched.iter().try_fold(true, |all, watched| {
        Ok(keys.is_at(&watched.key, watched.revision)? && all)
    })
}
