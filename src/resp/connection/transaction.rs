//! MULTI, EXEC, DISCARD, WATCH and UNWATCH.
//!
//! A watched key must have the same revision when the transaction is applied. An absent key has none, so its changes since the WATCH are
//! looked up when EXEC begins.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{ConnectionCommand, RespConnection, size_of_words};
use crate::{
    frame::{Fallible, OK, RespFrame, coded, error},
    gateway::Consistency,
    machine::{AuthError, Caller, KeyRange},
    table::{CommandKind, CommandSpec},
    types::Revision,
    unit::WorkUnit,
};

/// The transaction that a connection is preparing.
#[derive(Default)]
pub(super) struct TransactionState {
    /// The commands since MULTI; `None` without one.
    queued: Option<Vec<(&'static CommandSpec, Vec<Bytes>)>>,
    /// True if a command since then was refused.
    is_spoilt: bool,
    /// The watched keys, each with its revision, or 0, and that of the store at the time.
    watched: BTreeMap<Bytes, [Revision; 2]>,
    /// The memory of the commands and of the keys, in bytes.
    queued_bytes: usize,
    watched_bytes: usize,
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
    pub fn bytes(&self) -> usize {
        self.queued_bytes + self.watched_bytes
    }

    /// Records that a command was refused with an error, and returns that.
    pub fn spoil(&mut self, error: RespFrame) -> RespFrame {
        if let Some(queued) = &mut self.queued {
            (*queued, self.queued_bytes, self.is_spoilt) = (Vec::new(), 0, true);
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
        Ok(OK)
    }

    pub(super) fn enqueue(&mut self, spec: &'static CommandSpec, words: Vec<Bytes>) -> Fallible {
        let bytes = size_of_words(&words);
        let checked = match spec.kind {
            CommandKind::Keyspace(_) | CommandKind::Connection(_) => Err(not_allowed()),
            _ => self.check_room(bytes),
        };
        let state = &mut self.transaction;
        checked.map_err(|error| state.spoil(error))?;
        if let (Some(queued), false) = (&mut state.queued, state.is_spoilt) {
            queued.push((spec, words));
            state.queued_bytes += bytes;
        }
        Ok(RespFrame::status("QUEUED"))
    }

    fn check_room(&self, bytes: usize) -> Fallible<()> {
        let most = self.command_bytes_max();
        match self.transaction.bytes() + bytes <= most {
            true => Ok(()),
            false => Err(error(format_args!(
                "a transaction has at most {most} bytes (`limits.value_bytes_max`): divide it"
            ))),
        }
    }

    pub(super) async fn exec(&mut self) -> Fallible {
        let state = self.transaction.end("EXEC")?;
        if state.is_spoilt {
            return Err(coded(
                "EXECABORT Transaction discarded because of previous errors.",
            ));
        }
        let context = self.context();
        self.check_login(&context).await?;
        for (key, [_, since]) in state.watched.iter().filter(|(_, [own, _])| *own == 0) {
            if (self.server.gateway.has_changed(key, *since, &context)).await? {
                return Ok(RespFrame::NullArray);
            }
        }
        let queued = state.queued.into_iter().flatten();
        let calls = queued
            .map(|(spec, words)| self.prepare(spec, words))
            .collect();
        let watched = state.watched.into_iter().map(|(key, [own, _])| (key, own));
        Ok(self
            .run_unit(WorkUnit::Block(calls, watched.collect()))
            .await)
    }

    pub(super) async fn watch(&mut self, keys: &[Bytes]) -> Fallible {
        self.check_room(size_of_words(keys))?;
        let (gateway, context) = (&self.server.gateway, self.context());
        // No other key can ever change.
        let can_exist = |key: &&Bytes| (1..=gateway.limits().key_bytes_max).contains(&key.len());
        let keys = Vec::from_iter(keys.iter().filter(can_exist).cloned());
        let wanted = Vec::from_iter(keys.iter().map(|key| (key.clone(), false)));
        let found = (gateway.read_keys(&wanted, Consistency::Linearizable, &context)).await?;
        for key in &keys {
            (found.settings.auth).check_read(&self.caller, &KeyRange::single(key.clone()))?;
        }
        self.transaction.watched_bytes += size_of_words(&keys);
        for (key, kv) in keys.into_iter().zip(found.kvs) {
            let revisions = [kv.map_or(0, |kv| kv.mod_revision), found.revision];
            self.transaction.watched.entry(key).or_insert(revisions);
        }
        Ok(OK)
    }

    pub(crate) fn unwatch(&mut self, _: &[Bytes]) -> Fallible {
        (self.transaction.watched, self.transaction.watched_bytes) = (BTreeMap::new(), 0);
        Ok(OK)
    }
}
