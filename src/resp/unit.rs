//! Units: the commands that are atomic together.

use bytes::Bytes;

use crate::{
    frame::{Fallible, RespFrame},
    script::ScriptCall,
    table::{CommandSpec, KeyCommand, KeyUse},
    types::Revision,
    workspace::Workspace,
};

/// A command that is ready to run on a workspace.
pub(crate) enum PreparedCall {
    /// A command on keys, with its words.
    Keys(&'static CommandSpec, KeyCommand, Vec<Bytes>),
    Script(ScriptCall),
    /// A command whose reply is known.
    Done(RespFrame),
}

/// Commands that take one revision together.
pub(crate) enum WorkUnit {
    Single(PreparedCall),
    /// The block of a MULTI, and the watched keys with their revisions.
    Block(Vec<PreparedCall>, Vec<(Bytes, Revision)>),
}

/// Runs a command on keys. One that fails has no effect.
pub(crate) fn run_command(keys: &mut Workspace, command: KeyCommand, words: &[Bytes]) -> RespFrame {
    let mark = keys.mark();
    command(keys, words).unwrap_or_else(|error| {
        keys.roll_back(mark);
        error
    })
}

impl PreparedCall {
    fn run(&self, keys: &mut Workspace) -> RespFrame {
        match self {
            PreparedCall::Keys(_, command, words) => run_command(keys, *command, words),
            PreparedCall::Script(script) => script.run(keys),
            PreparedCall::Done(reply) => reply.clone(),
        }
    }
}

impl WorkUnit {
    fn calls(&self) -> &[PreparedCall] {
        match self {
            WorkUnit::Single(call) => std::slice::from_ref(call),
            WorkUnit::Block(calls, _) => calls,
        }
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

    /// Visits the keys that it names, each with the part that it reads. A script may use further ones.
    pub fn visit_keys(&self, mut each: impl FnMut(&Bytes, KeyUse)) {
        for call in self.calls() {
            match call {
                PreparedCall::Keys(spec, _, words) => {
                    let key_use = spec.key_use(words);
                    spec.keys(words).for_each(|key| each(key, key_use));
                }
                PreparedCall::Script(script) => {
                    script.keys.iter().for_each(|key| each(key, KeyUse::Value))
                }
                PreparedCall::Done(_) => {}
            }
        }
        if let WorkUnit::Block(_, watched) = self {
            watched
                .iter()
                .for_each(|(key, _)| each(key, KeyUse::Presence));
        }
    }

    /// Runs the unit, and returns its reply.
    pub fn run(&self, keys: &mut Workspace) -> RespFrame {
        match self {
            WorkUnit::Single(call) => call.run(keys),
            WorkUnit::Block(calls, watched) => match is_unchanged(keys, watched) {
                Ok(true) => RespFrame::Array(calls.iter().map(|call| call.run(keys)).collect()),
                Ok(false) => RespFrame::NullArray,
                Err(error) => error,
            },
        }
    }
}

fn is_unchanged(keys: &mut Workspace, watched: &[(Bytes, Revision)]) -> Fallible<bool> {
    let mut watched = watched.iter();
    watched.try_fold(true, |all, (key, revision)| {
        Ok(keys.is_at(key, *revision)? && all)
    })
}
