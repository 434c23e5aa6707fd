//! Redis' protocol: commands to single keys, in RESP2 or RESP3, in any database.
//!
//! Redis answers the commands of a connection in their order, so a queue matches the replies. On a connection that leaves this
//! order, for example to subscribe, and within `MULTI`, writes are marked instead of recorded.

use std::{collections::VecDeque, io, sync::Arc};

use bytes::{Buf, Bytes, BytesMut};
use parking_lot::Mutex;
use redis_protocol::{
    resp2::{decode::decode, types::OwnedFrame},
    resp3::{self, types::OwnedFrame as Resp3Frame},
};
use sisyphus_checker::history::{Call, OpId, Outcome};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf, copy, split};

use super::{
    super::redis::{call, outcome, words},
    Recording,
    expiries::split_lifetime,
    links::ProxyStream,
    redis_keys::{changed_keys, recorded_key},
};
use crate::env::task::{select, watch};
use crate::tls::explain;

/// Commands after which replies do not follow the order of the commands.
const REORDERING: [&str; 7] = [
    "SUBSCRIBE",
    "PSUBSCRIBE",
    "SSUBSCRIBE",
    "UNSUBSCRIBE",
    "PUNSUBSCRIBE",
    "SUNSUBSCRIBE",
    "MONITOR",
];

/// A command without a reply yet.
enum PendingReply {
    /// Its reply says nothing that the history needs.
    Other,
    Operation(OpId, Call),
    /// It selects this database, unless it is refused.
    Selection(u64),
}

/// The state that both directions of a connection share.
struct RedisConnection {
    recording: Arc<Recording>,
    client: u64,
    state: Mutex<ProxiedSession>,
    /// True from a selection until its reply. Later commands wait, since their keys depend on it.
    is_selecting: watch::Sender<bool>,
}

struct ProxiedSession {
    pending: VecDeque<PendingReply>,
    /// `None` once it cannot be known.
    database: Option<u64>,
    is_in_transaction: bool,
    /// False once replies cannot be matched with commands.
    is_in_order: bool,
    /// True once the server has sent a reply.
    has_replies: bool,
}

/// Connects a client to the server until one of them closes the connection.
pub(super) async fn serve(
    recording: Arc<Recording>,
    client: u64,
    stream: ProxyStream,
    server: ProxyStream,
) {
    let connection = RedisConnection {
        recording,
        client,
        state: Mutex::new(ProxiedSession {
            pending: VecDeque::new(),
            database: Some(0),
            is_in_transaction: false,
            is_in_order: true,
            has_replies: false,
        }),
        is_selecting: watch::Sender::new(false),
    };
    let (from_client, to_client) = split(stream);
    let (from_server, to_server) = split(server);
    select! {
        biased;
        _ = connection.pass_commands(from_client, to_server) => {}
        ended = connection.pass_replies(from_server, to_client) => {
            if !connection.state.lock().has_replies {
                let cause = ended.err().map(|it| format!(" ({})", explain(&it)));
                eprintln!(
                    "sicli: the server has closed a connection without a reply{}: check whether it needs rediss:// or --cert",
                    cause.unwrap_or_default()
                );
            }
        }
    }
    connection.give_up("the connection was closed");
}

impl RedisConnection {
    /// Passes commands on after they are recorded. Whatever follows one that cannot be read may change any key.
    async fn pass_commands(
        &self,
        mut from: ReadHalf<ProxyStream>,
        mut to: WriteHalf<ProxyStream>,
    ) -> io::Result<()> {
        let mut is_selecting = self.is_selecting.subscribe();
        let mut buffer = BytesMut::new();
        while from.read_buf(&mut buffer).await? > 0 {
            loop {
                let (words, used) = match next_command(&buffer) {
                    Ok(Some(command)) => command,
                    Ok(None) => break,
                    Err(()) => {
                        self.recording.skip_all("a command that cannot be read");
                        return pass_unseen(&buffer, from, to).await;
                    }
                };
                self.invoke(&words);
                to.write_all(&buffer[..used]).await?;
                to.flush().await?;
                buffer.advance(used);
                let _ = is_selecting.wait_for(|it| !it).await.map(drop);
            }
        }
        Ok(())
    }

    /// Passes replies on after they are recorded.
    async fn pass_replies(
        &self,
        mut from: ReadHalf<ProxyStream>,
        mut to: WriteHalf<ProxyStream>,
    ) -> io::Result<()> {
        let mut buffer = BytesMut::new();
        while from.read_buf(&mut buffer).await? > 0 {
            loop {
                let (reply, used) = match next_reply(&buffer) {
                    Ok(Some(reply)) => reply,
                    Ok(None) => break,
                    Err(()) => {
                        self.give_up("a reply cannot be read");
                        return pass_unseen(&buffer, from, to).await;
                    }
                };
                if let Some(reply) = reply {
                    self.complete(&reply);
                }
                to.write_all(&buffer[..used]).await?;
                buffer.advance(used);
            }
            to.flush().await?;
        }
        Ok(())
    }

    /// Records a command, or marks the keys that it may change.
    fn invoke(&self, words: &[Bytes]) {
        let Some((name, arguments)) = words.split_first() else {
            // The server does not answer an empty line.
            return;
        };
        let name = String::from_utf8_lossy(name).to_ascii_uppercase();
        let mut state = self.state.lock();
        let is_first =
            |word: &[u8]| (arguments.first()).is_some_and(|it| it.eq_ignore_ascii_case(word));
        if REORDERING.contains(&&name[..]) || name == "CLIENT" && is_first(b"REPLY") {
            state.is_in_order = false;
        }
        if matches!(&name[..], "MULTI" | "EXEC" | "DISCARD" | "RESET") {
            state.is_in_transaction = name == "MULTI";
        }
        let is_answered = state.is_in_order && !state.is_in_transaction;
        let pending = match (selection(&name, arguments), state.database) {
            (Some(database), _) if is_answered => {
                self.is_selecting.send_replace(true);
                PendingReply::Selection(database)
            }
            (Some(_), _) => {
                state.database = None;
                PendingReply::Other
            }
            (None, database) => match self.record(&name, arguments, database, is_answered) {
                Some((op, call)) => PendingReply::Operation(op, call),
                None => PendingReply::Other,
            },
        };
        if state.is_in_order {
            state.pending.push_back(pending);
        }
    }

    /// Records the invocation of a register's command whose reply will be seen, and marks the keys of any other.
    fn record(
        &self,
        name: &str,
        arguments: &[Bytes],
        database: Option<u64>,
        is_answered: bool,
    ) -> Option<(OpId, Call)> {
        if let (Some(database), Some((key, others)), true) =
            (database, arguments.split_first(), is_answered)
            && let arguments = [&[recorded_key(database, key)], others].concat()
            && let Some((call, lifetime_ms)) = call_with_lifetime(name, &arguments)
        {
            let op = self.recording.invoke(self.client, &call);
            let now_us = self.recording.clock.now_us();
            if !(self.recording.expiries.lock()).begin(op, &call, lifetime_ms, now_us) {
                (self.recording).skip_key(call.key(), "too many keys have a lifetime");
            }
            return Some((op, call));
        }
        match (changed_keys(name, arguments), database) {
            (Some(keys), _) if keys.is_empty() => {}
            (Some(keys), Some(database)) => {
                let keys = keys
                    .iter()
                    .map(|key| (recorded_key(database, key), Bytes::new()));
                self.recording.skip(keys, name);
            }
            _ => self.recording.skip_all(name),
        }
        None
    }

    /// Records the completion of the oldest command without a reply.
    fn complete(&self, reply: &OwnedFrame) {
        let mut state = self.state.lock();
        state.has_replies = true;
        match state.pending.pop_front() {
            Some(PendingReply::Operation(op, call)) => {
                self.answer(op, &call, outcome(&call, reply))
            }
            Some(PendingReply::Selection(database)) => {
                if !matches!(reply, OwnedFrame::Error(_)) {
                    state.database = Some(database);
                }
                self.is_selecting.send_replace(false);
            }
            Some(PendingReply::Other) | None => {}
        }
    }

    /// Records the outcome of a call. Redis reports an error instead of an effect.
    fn answer(&self, op: OpId, call: &Call, outcome: Option<Outcome>) {
        let has_written = match outcome {
            Some(Outcome::Put { .. } | Outcome::Delete { .. }) => true,
            Some(Outcome::CompareAndSet { succeeded, .. }) => succeeded,
            Some(Outcome::Get { .. }) | None => false,
        };
        // Locked until the mark is written: no other answer may get before it.
        let mut expiries = self.recording.expiries.lock();
        if expiries.end(op, call.key(), has_written, self.recording.clock.now_us()) {
            (self.recording).skip_key(call.key(), "the key may have expired");
        }
        match outcome {
            Some(outcome) => self.recording.complete(self.client, op, outcome),
            None => (self.recording).refuse(self.client, op, "the server reported an error"),
        }
    }

    /// Stops matching replies. The outcomes of the commands without one are unknown.
    fn give_up(&self, reason: &str) {
        let state = &mut *self.state.lock();
        state.is_in_order = false;
        for pending in state.pending.drain(..) {
            match pending {
                PendingReply::Operation(op, call) => {
                    self.recording.lose(self.client, op, &call, reason);
                }
                PendingReply::Selection(_) => state.database = None,
                PendingReply::Other => {}
            }
        }
        self.is_selecting.send_replace(false);
    }
}

/// Interprets a command as a call, with the lifetime of its value in milliseconds; `None` if it is not one of a register.
fn call_with_lifetime(name: &str, arguments: &[Bytes]) -> Option<(Call, Option<u64>)> {
    match split_lifetime(name, arguments) {
        Some((arguments, lifetime_ms)) => Some((call(b"SET", &arguments)?, Some(lifetime_ms))),
        None => Some((call(name.as_bytes(), arguments)?, None)),
    }
}

/// Returns the database that a command selects, if it does.
fn selection(name: &str, arguments: &[Bytes]) -> Option<u64> {
    match (name, arguments) {
        ("SELECT", [number]) => str::from_utf8(number).ok()?.parse().ok(),
        ("RESET", []) => Some(0),
        _ => None,
    }
}

/// Returns the words of the first command and its length; `None` if it is incomplete. Errors: it is neither an array nor a line of
/// plain words.
fn next_command(buffer: &[u8]) -> Result<Option<(Vec<Bytes>, usize)>, ()> {
    if buffer.starts_with(b"*") {
        let decoded = decode(buffer).map_err(drop)?;
        return Ok(decoded.map(|(frame, used)| (words(&frame), used)));
    }
    let Some(end) = buffer.iter().position(|byte| *byte == b'\n') else {
        return Ok(None);
    };
    let line = &buffer[..end];
    if line.contains(&b'"') || line.contains(&b'\'') {
        return Err(());
    }
    let words = line.split(u8::is_ascii_whitespace);
    let words = words.filter(|word| !word.is_empty());
    Ok(Some((words.map(Bytes::copy_from_slice).collect(), end + 1)))
}

/// Returns the first reply as far as RESP2 can express it, and its length; `None` if it is incomplete. A message that the server
/// pushes is no reply. Errors: it is invalid.
fn next_reply(buffer: &[u8]) -> Result<Option<(Option<OwnedFrame>, usize)>, ()> {
    if let Ok(decoded) = decode(buffer) {
        return Ok(decoded.map(|(frame, used)| (Some(frame), used)));
    }
    let decoded = resp3::decode::complete::decode(buffer).map_err(drop)?;
    Ok(decoded.map(|(frame, used)| {
        let reply = match frame {
            Resp3Frame::Push { .. } => None,
            Resp3Frame::BlobError { .. } | Resp3Frame::SimpleError { .. } => {
                Some(OwnedFrame::Error(String::new()))
            }
            // These come here only with attributes.
            Resp3Frame::BlobString { data, .. } => Some(OwnedFrame::BulkString(data)),
            Resp3Frame::SimpleString { data, .. } => Some(OwnedFrame::SimpleString(data)),
            Resp3Frame::Number { data, .. } => Some(OwnedFrame::Integer(data)),
            _ => Some(OwnedFrame::Null),
        };
        (reply, used)
    }))
}

/// Passes on the bytes that were read, and all that follow.
async fn pass_unseen(
    read: &[u8],
    mut from: ReadHalf<ProxyStream>,
    mut to: WriteHalf<ProxyStream>,
) -> io::Result<()> {
    to.write_all(read).await?;
    to.flush().await?;
    copy(&mut from, &mut to).await.map(drop)
}
