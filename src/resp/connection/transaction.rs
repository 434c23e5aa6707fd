//! MULTI, EXEC, DISCARD, WATCH and UNWATCH.
//!
//! A watched key must have the same revision when the transaction is applied. An absent key has none, so its changes since the WATCH are
//! looked up when EXEC begins.
//!
//! The permissions for the keys that a command names are checked when it is queued, as in Redis, and again when it runs.

use bytes::Bytes;

use super::{ConnectionCommand, RespConnection};
use crate::{
    RedisDatabase,
    database::may_be_stored,
    env::Pace,
    executor::UnitReplies,
    frame::{Fallible, OK, RespFrame, coded, error},
    gateway::{Consistency, RequestContext},
    machine::{AuthError, AuthStore, Caller, KeyRange},
    parser::{memory_of_words, size_of_words},
    script::split_keys,
    table::{CommandKind, CommandSpec},
    unit::{PreparedCall, WatchedKey, WorkUnit},
    workspace::too_large,
};

/// The number of keys that WATCH reads at a time.
const WATCHED_KEYS: usize = 256;

/// The transaction that a connection is preparing.
#[derive(Default)]
pub(super) struct TransactionState {
    /// The commands since MULTI; `None` without one.
    queued: Option<Vec<(&'static CommandSpec, Vec<Bytes>)>>,
    /// True if a command since then was refused.
    is_spoilt: bool,
    /// The database of the next queued command.
    database: RedisDatabase,
    watched: Vec<WatchedKey>,
    /// The sizes of the commands and of the keys.
    queued_size: WordsSize,
    watched_size: WordsSize,
}

/// The size of some words for the limit of a transaction, and their memory, in bytes.
#[derive(Clone, Copy, Default)]
struct WordsSize {
    bytes: usize,
    memory_bytes: usize,
}

impl WordsSize {
    /// Returns the size with further words.
    fn with(self, words: &[Bytes]) -> WordsSize {
        WordsSize {
            bytes: self.bytes + size_of_words(words),
            memory_bytes: self.memory_bytes + memory_of_words(words),
        }
    }
}

/// Returns the error of a command that a transaction cannot have.
pub(super) fn not_allowed() -> RespFrame {
    error("Command not allowed inside a transaction")
}

impl TransactionState {
    /// Returns true between MULTI and its end.
    pub fn is_open(&self) -> bool {
        self.queued.is_some()
    }

    /// Returns its memory in bytes.
    pub fn memory_bytes(&self) -> usize {
        self.queued_size.memory_bytes + self.watched_size.memory_bytes
    }

    /// Records that a command was refused with an error, and returns that.
    pub fn spoil(&mut self, error: RespFrame) -> RespFrame {
        if let Some(queued) = &mut self.queued {
            *queued = Vec::new();
            self.queued_size = WordsSize::default();
            self.is_spoilt = true;
        }
        error
    }

    pub fn discard(&mut self) -> Fallible {
        self.end("DISCARD").map(|_| OK)
    }

    fn end(&mut self, command: &str) -> Fallible<TransactionState> {
        match self.is_open() {
            true => Ok(std::mem::take(self)),
            false => Err(error(format_args!("{command} without MULTI"))),
        }
    }
}

impl RespConnection {
    /// Returns true if a command waits for EXEC.
    pub(super) fn is_queued(&self, spec: &CommandSpec) -> bool {
        use ConnectionCommand::{Discard, Exec, Quit, Reset};
        let ends = matches!(
            spec.kind,
            CommandKind::Connection(Exec | Discard | Quit | Reset)
        );
        self.transaction.is_open() && !ends
    }

    pub(super) fn multi(&mut self) -> Fallible {
        if self.caller == Caller::Anonymous && self.server.gateway.settings().auth.is_enabled() {
            return Err(AuthError::UserEmpty.into());
        }
        self.transaction.queued = Some(Vec::new());
        self.transaction.database = self.database.clone();
        Ok(OK)
    }

    pub(super) async fn enqueue(
        &mut self,
        spec: &'static CommandSpec,
        words: Vec<Bytes>,
        context: &RequestContext,
    ) -> Fallible {
        let size = self.transaction.queued_size.with(&words);
        let checked = async {
            if let CommandKind::Keyspace(_) | CommandKind::Connection(_) = spec.kind {
                return Err(not_allowed());
            }
            self.check_room([size, self.transaction.watched_size])?;
            self.check_permissions(spec, &words, context).await
        };
        let checked = checked.await;
        let state = &mut self.transaction;
        checked.map_err(|error| state.spoil(error))?;
        if let CommandKind::Select = spec.kind
            && let Ok(database) = self.server.settings.database.select(&words[1])
        {
            state.database = database;
        }
        if let (Some(queued), false) = (&mut state.queued, state.is_spoilt) {
            queued.push((spec, words));
            state.queued_size = size;
        }
        Ok(RespFrame::status("QUEUED"))
    }

    /// Errors: a transaction cannot have commands and watched keys of these sizes.
    fn check_room(&self, [queued, watched]: [WordsSize; 2]) -> Fallible<()> {
        let most = self.command_bytes_max();
        let memory_max = self.server.unit_bytes_max();
        if queued.bytes + watched.bytes > most {
            return Err(error(format_args!(
                "a transaction has at most {most} bytes (`limits.value_bytes_max`): divide it"
            )));
        }
        if queued.memory_bytes + watched.memory_bytes > memory_max {
            return Err(error(too_large(memory_max)));
        }
        Ok(())
    }

    /// Errors: the caller may not use the keys that a command of the transaction names.
    async fn check_permissions(
        &self,
        spec: &CommandSpec,
        words: &[Bytes],
        context: &RequestContext,
    ) -> Fallible<()> {
        let gateway = &self.server.gateway;
        let known = gateway.settings();
        if known.auth.is_unrestricted(&self.caller)
            || self.check_keys(&known.auth, spec, words).await.is_ok()
        {
            return Ok(());
        }
        // The permission may be newer than the state of this node.
        let latest = gateway.latest_settings(context).await?;
        Ok(self.check_keys(&latest.auth, spec, words).await?)
    }

    async fn check_keys(
        &self,
        auth: &AuthStore,
        spec: &CommandSpec,
        words: &[Bytes],
    ) -> Result<(), AuthError> {
        let script_keys = match spec.kind {
            CommandKind::Script(..) => split_keys(words).map_or(&[][..], |(keys, _)| keys),
            _ => &[],
        };
        let mut pace = Pace::default();
        for (place, name) in spec.keys(words).chain(script_keys).enumerate() {
            let key = KeyRange::single(self.transaction.database.stored(name).into_owned());
            let choices = spec.access_to(place).iter();
            let checks = choices.map(|access| auth.check_access(&self.caller, *access, &key));
            checks.reduce(Result::or).transpose()?;
            pace.step().await;
        }
        Ok(())
    }

    pub(super) async fn exec(&mut self, context: &RequestContext) -> Fallible<UnitReplies> {
        let held_bytes = self.held_bytes();
        let state = self.transaction.end("EXEC")?;
        if state.is_spoilt {
            return Err(coded(
                "EXECABORT Transaction discarded because of previous errors.",
            ));
        }
        self.check_login(context).await?;
        let gateway = &self.server.gateway;
        for absent in state.watched.iter().filter(|it| it.revision == 0) {
            if (gateway.has_changed(&absent.key, absent.since, context)).await? {
                return Ok(RespFrame::NullArray.into());
            }
        }
        let before = (self.database.clone(), self.labels.clone());
        let queued = state.queued.unwrap_or_default();
        let replies = match self.prepare_all(queued, held_bytes, context).await {
            Ok(calls) => {
                let block = WorkUnit::block(calls, state.watched);
                self.run_unit(block, context).await
            }
            Err(error) => error.into(),
        };
        // The commands that change the connection were executed ahead of the others.
        if !matches!(replies.frames[..], [RespFrame::Array(_)]) {
            (self.database, self.labels) = before;
        }
        Ok(replies)
    }

    /// Prepares queued commands, and reserves the replies of those that need no keys beside so many bytes.
    async fn prepare_all(
        &mut self,
        queued: Vec<(&'static CommandSpec, Vec<Bytes>)>,
        mut bytes: usize,
        context: &RequestContext,
    ) -> Fallible<Vec<PreparedCall>> {
        let mut pace = Pace::default();
        let mut calls = Vec::with_capacity(queued.len());
        let bytes_max = self.server.unit_bytes_max();
        for (spec, words) in queued {
            let call = self.prepare(spec, words);
            if let PreparedCall::Done(reply) = &call {
                bytes += reply.own_bytes();
                if bytes > bytes_max {
                    return Err(error(too_large(bytes_max)));
                }
                self.reserve(bytes, context).await?;
            }
            calls.push(call);
            pace.step().await;
        }
        Ok(calls)
    }

    pub(super) async fn watch(&mut self, names: &[Bytes], context: &RequestContext) -> Fallible {
        let mut size = self.transaction.watched_size.with(names);
        size.memory_bytes += names.len() * self.database.prefix_bytes();
        self.check_room([self.transaction.queued_size, size])?;
        self.reserve(size.memory_bytes, context).await?;
        let mut watched = Vec::with_capacity(names.len());
        let mut pace = Pace::default();
        for names in names.chunks(WATCHED_KEYS) {
            watched.extend(self.read_watched(names, context).await?);
            pace.step().await;
        }
        self.transaction.watched.append(&mut watched);
        self.transaction.watched_size = size;
        Ok(OK)
    }

    async fn read_watched(
        &self,
        names: &[Bytes],
        context: &RequestContext,
    ) -> Fallible<Vec<WatchedKey>> {
        let gateway = &self.server.gateway;
        let keys = names.iter().map(|it| self.database.stored(it).into_owned());
        // No other key can ever change.
        let keys = keys.filter(|key| may_be_stored(key));
        let wanted = Vec::from_iter(keys.map(|key| (key, false)));
        let found = (gateway.read_keys(&wanted, Consistency::Linearizable, context)).await?;
        let watched = wanted.into_iter().zip(found.kvs).map(|((key, _), kv)| {
            (found.settings.auth).check_read(&self.caller, &KeyRange::single(key.clone()))?;
            Ok(WatchedKey {
                key,
                revision: kv.map_or(0, |kv| kv.mod_revision),
                since: found.revision,
            })
        });
        watched.collect()
    }

    pub(crate) fn unwatch(&mut self, _: &[Bytes]) -> Fallible {
        self.transaction.watched = Vec::new();
        self.transaction.watched_size = WordsSize::default();
        Ok(OK)
    }
}
