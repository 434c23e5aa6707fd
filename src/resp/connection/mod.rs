//! A connection: it takes commands from its input, and appends their replies to an output, in their order.
//!
//! Consecutive commands on keys become one job of the executor, so a pipeline shares its commits. Any other command waits for those before it.

pub(crate) mod describe;
mod login;
mod transaction;

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use bytes::{Bytes, BytesMut};

use self::{login::ClientLabels, transaction::TransactionState};
use crate::{
    RespOutput, RespServer,
    executor::UNITS_MAX,
    frame::{Fallible, OK, RespFrame, error},
    gateway::RequestContext,
    machine::Caller,
    parser::{RespParser, WORD_BYTES},
    script::ScriptCall,
    table::{CommandKind, CommandSpec},
    unit::{PreparedCall, WorkUnit},
};

/// The size of a command beside its largest value, and the size of one before a login that is required, in bytes.
const COMMAND_OVERHEAD: usize = 1 << 20;
const ANONYMOUS_BYTES_MAX: usize = 16 << 10;

/// The size of the replies from which on they are sent before further commands run, in bytes.
const OUTPUT_BYTES: usize = 64 << 10;

/// The free space of the input for a read, in bytes.
const READ_BYTES: usize = 16 << 10;

/// A command that changes the state of a connection.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionCommand {
    Auth,
    Hello,
    Reset,
    Quit,
    Multi,
    Exec,
    Discard,
    Watch,
    Script,
}

/// The next step of a connection, once its output is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionNeed {
    /// More bytes have to arrive.
    Input,
    /// It has further commands.
    Turn,
    /// It is to be closed.
    Close,
}

/// The state of a client's connection.
pub struct RespConnection {
    server: Arc<RespServer>,
    input: BytesMut,
    parser: RespParser,
    /// The units that have not been executed, with their operations for metrics.
    units: VecDeque<Arc<WorkUnit>>,
    operations: VecDeque<&'static str>,
    /// The command behind them, or the error that ends the connection.
    next: Option<Fallible<Vec<Bytes>>>,
    id: u64,
    is_resp3: bool,
    is_closing: bool,
    caller: Caller,
    /// The caller without a login: the user in the client's certificate, if it has one.
    certified: Caller,
    labels: ClientLabels,
    transaction: TransactionState,
}

impl Drop for RespConnection {
    fn drop(&mut self) {
        self.server.open.fetch_sub(1, Relaxed);
    }
}

/// Returns the memory of the words of a command, in bytes.
fn size_of_words(words: &[Bytes]) -> usize {
    words.iter().map(|word| WORD_BYTES + word.len()).sum()
}

impl RespConnection {
    /// Creates the state of a connection that has been accepted.
    pub fn new(server: Arc<RespServer>, certified: Caller) -> RespConnection {
        server.open.fetch_add(1, Relaxed);
        RespConnection {
            id: server.accepted.fetch_add(1, Relaxed) + 1,
            server,
            input: BytesMut::new(),
            parser: RespParser::default(),
            units: VecDeque::new(),
            operations: VecDeque::new(),
            next: None,
            is_resp3: false,
            is_closing: false,
            caller: certified.clone(),
            certified,
            labels: ClientLabels::default(),
            transaction: TransactionState::default(),
        }
    }

    /// Returns the buffer to which the client's bytes are appended, with room for the next read.
    pub fn input(&mut self) -> &mut BytesMut {
        match self.parser.awaited_bytes().saturating_sub(self.input.len()) {
            // The rest of a large buffer would keep all of it.
            0 if self.input.is_empty() && self.input.try_reclaim(4 * READ_BYTES) => {
                self.input = BytesMut::with_capacity(READ_BYTES);
            }
            lacking if lacking > READ_BYTES => self.input.reserve(lacking),
            _ if self.input.capacity() - self.input.len() < READ_BYTES / 4 => {
                self.input.reserve(READ_BYTES);
            }
            _ => {}
        }
        &mut self.input
    }

    /// Returns the memory of the command that is arriving, of queued commands and of watched keys, in bytes.
    pub fn held_bytes(&self) -> usize {
        self.parser.announced_bytes() + self.transaction.bytes()
    }

    /// Executes the commands that have arrived, or the first of them.
    pub async fn respond(&mut self, output: &mut RespOutput) -> ConnectionNeed {
        while output.bytes() < OUTPUT_BYTES && !self.is_closing {
            self.parse();
            let began_us = self.server.clock.now_us();
            if !self.units.is_empty() {
                let context = self.context();
                for reply in (self.server.execute(self.units.make_contiguous(), context)).await {
                    self.units.pop_front();
                    let operation = self.operations.pop_front().unwrap_or_default();
                    self.reply(reply, operation, began_us, output);
                }
            } else if let Some(next) = self.next.take() {
                let (operation, result) = Box::pin(self.run_other(next)).await;
                self.reply(
                    result.unwrap_or_else(|error| error),
                    operation,
                    began_us,
                    output,
                );
            } else {
                return ConnectionNeed::Input;
            }
        }
        match self.is_closing {
            true => ConnectionNeed::Close,
            false => ConnectionNeed::Turn,
        }
    }

    fn reply(
        &self,
        reply: RespFrame,
        operation: &'static str,
        began_us: u64,
        output: &mut RespOutput,
    ) {
        let us = self.server.clock.now_us() - began_us;
        self.server.host.count(operation, reply.outcome(), us);
        output.push(reply, self.is_resp3);
    }

    fn context(&self) -> RequestContext {
        self.server.context(&self.caller)
    }

    /// Returns the size of the largest command and of the largest transaction, in bytes.
    fn command_bytes_max(&self) -> usize {
        self.server.gateway.limits().value_bytes_max + COMMAND_OVERHEAD
    }

    /// Takes units from the input, up to the next other command.
    fn parse(&mut self) {
        let is_stranger =
            self.caller == Caller::Anonymous && self.server.gateway.settings().auth.is_enabled();
        let bytes_max = match is_stranger {
            true => ANONYMOUS_BYTES_MAX,
            false => self.command_bytes_max(),
        };
        while self.next.is_none() && self.units.len() < UNITS_MAX {
            let words = match self.parser.next(&mut self.input, bytes_max) {
                Ok(Some(words)) => words,
                Ok(None) => return,
                Err(reason) => {
                    self.next = Some(Err(error(format_args!("Protocol error: {reason}"))));
                    return;
                }
            };
            let is_plain = !is_stranger && !self.transaction.is_open();
            match CommandSpec::of(&words) {
                Ok(spec) if is_plain && spec.runs_on_keys() => {
                    let unit = WorkUnit::Single(self.prepare(spec, words));
                    self.units.push_back(unit.into());
                    self.operations.push_back(spec.operation());
                }
                _ => self.next = Some(Ok(words)),
            }
        }
    }

    /// Returns a command as a part of a unit. One that needs no keys is executed now.
    fn prepare(&mut self, spec: &'static CommandSpec, words: Vec<Bytes>) -> PreparedCall {
        let result = match spec.kind {
            CommandKind::Read(run) | CommandKind::Write(run) | CommandKind::Overwrite(run) => {
                return PreparedCall::Keys(spec, run, words);
            }
            CommandKind::Script(is_digest, is_read_only) => {
                match ScriptCall::new(&self.server, &words, is_digest, is_read_only) {
                    Ok(script) => return PreparedCall::Script(script),
                    Err(error) => Err(error),
                }
            }
            CommandKind::Constant(run) => run(&words),
            CommandKind::Local(run) => run(self, &words),
            CommandKind::Keyspace(_) | CommandKind::Connection(_) => {
                Err(transaction::not_allowed())
            }
        };
        PreparedCall::Done(result.unwrap_or_else(|error| error))
    }

    /// Executes a command that is no unit. Also returns its operation.
    async fn run_other(&mut self, next: Fallible<Vec<Bytes>>) -> (&'static str, Fallible) {
        let words = match next {
            // A web page has made a browser send it. The lines of its body must not be taken for commands.
            Ok(words)
                if [&b"post"[..], b"host:"]
                    .iter()
                    .any(|it| words[0].eq_ignore_ascii_case(it)) =>
            {
                Err(error("this port serves the Redis protocol, and not HTTP"))
            }
            next => next,
        };
        self.is_closing = words.is_err();
        let command = words.and_then(|words| Ok((CommandSpec::of(&words)?, words)));
        match command {
            Ok((spec, words)) if !self.is_queued(spec) => {
                (spec.operation(), self.run(spec, words).await)
            }
            Ok((spec, words)) => ("other", self.enqueue(spec, words)),
            Err(error) => ("other", Err(self.transaction.spoil(error))),
        }
    }

    async fn run(&mut self, spec: &'static CommandSpec, words: Vec<Bytes>) -> Fallible {
        let context = self.context();
        match spec.kind {
            CommandKind::Connection(ConnectionCommand::Auth) => {
                return self.auth(&words[1..]).await;
            }
            CommandKind::Connection(ConnectionCommand::Hello) => return self.hello(&words).await,
            CommandKind::Connection(ConnectionCommand::Reset) => return Ok(self.reset()),
            CommandKind::Connection(ConnectionCommand::Quit) => {
                self.is_closing = true;
                return Ok(OK);
            }
            // These must end a transaction whatever becomes of it. Its commands check the caller.
            CommandKind::Connection(ConnectionCommand::Exec) => return self.exec().await,
            CommandKind::Connection(ConnectionCommand::Discard) => {
                return self.transaction.discard();
            }
            CommandKind::Connection(ConnectionCommand::Multi) => return self.multi(),
            _ => self.check_login(&context).await?,
        }
        match spec.kind {
            CommandKind::Connection(ConnectionCommand::Watch) => self.watch(&words[1..]).await,
            CommandKind::Connection(_) => self.server.script(&words, &context).await,
            CommandKind::Keyspace(command) => {
                self.server.on_keyspace(command, &words, &context).await
            }
            _ => match self.prepare(spec, words) {
                PreparedCall::Done(reply) => Ok(reply),
                call => Ok(self.run_unit(WorkUnit::Single(call)).await),
            },
        }
    }

    async fn run_unit(&self, unit: WorkUnit) -> RespFrame {
        let mut replies = self.server.execute(&[unit.into()], self.context()).await;
        replies.pop().expect("the first unit has a reply")
    }
}
