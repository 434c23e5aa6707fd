//! A connection: it takes commands from its input, and appends their replies to an output, in their order.
//!
//! Consecutive commands on keys become one job of the executor, so a pipeline shares its commits. Any other command waits for those before it.
//!
//! A large command takes its memory when its size is announced, and keeps it until its reply is sent; so do those of a transaction.

pub(crate) mod describe;
pub(crate) mod info;
mod login;
mod transaction;

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use bytes::{Bytes, BytesMut};

use self::{login::ClientLabels, transaction::TransactionState};
use crate::{
    RedisDatabase, RespOutput, RespServer,
    env::Pace,
    executor::{UNITS_MAX, UnitReplies},
    frame::{Fallible, OK, RespFrame, error},
    gateway::{RequestContext, admission::AdmittedRequest},
    listing::Listing,
    machine::Caller,
    memory::Reservation,
    parser::{RespParser, memory_of_words},
    script::ScriptCall,
    table::{CommandKind, CommandSpec},
    unit::{PreparedCall, WorkUnit},
};

/// The size of a command beside its largest value, and the size of one before a login that is required, in bytes.
const COMMAND_OVERHEAD: usize = 1 << 20;
const ANONYMOUS_BYTES_MAX: usize = 16 << 10;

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
    /// The units that have not been executed, each with its command and its memory in bytes, and the sum of that.
    units: VecDeque<Arc<WorkUnit>>,
    commands: VecDeque<(&'static CommandSpec, usize)>,
    unit_bytes: usize,
    /// The command behind them, or the error that ends the connection.
    next: Option<Fallible<Vec<Bytes>>>,
    /// The memory of its commands, and of the replies that are not those of units.
    memory: Reservation,
    id: u64,
    database: RedisDatabase,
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
        self.server.statistics.open.fetch_sub(1, Relaxed);
    }
}

impl RespConnection {
    /// Creates the state of a connection that has been accepted.
    pub fn new(server: Arc<RespServer>, certified: Caller) -> RespConnection {
        server.statistics.open.fetch_add(1, Relaxed);
        RespConnection {
            id: server.statistics.accepted.fetch_add(1, Relaxed) + 1,
            memory: server.memory.reservation(),
            database: server.settings.database.clone(),
            server,
            input: BytesMut::new(),
            parser: RespParser::default(),
            units: VecDeque::new(),
            commands: VecDeque::new(),
            unit_bytes: 0,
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

    /// Returns true if it keeps memory of the budget until its client goes on.
    pub fn holds_memory(&self) -> bool {
        !self.memory.is_empty()
    }

    /// Returns the memory of the commands that are arriving, waiting or queued, and of watched keys, in bytes.
    fn held_bytes(&self) -> usize {
        self.parser.announced_bytes() + self.unit_bytes + self.transaction.memory_bytes()
    }

    /// Executes the commands that have arrived, or the first of them. A reply does not wait for a second slow command: its client would
    /// time out.
    pub async fn respond(&mut self, output: &mut RespOutput) -> ConnectionNeed {
        let mut pace = Pace::default();
        while !output.is_full() && !self.is_closing {
            self.parse();
            if self.units.is_empty() && self.next.is_none() {
                return self.reserve_input(output).await;
            }
            if pace.is_due() && !output.is_empty() {
                break;
            }
            let began_us = self.server.clock.now_us();
            let context = self.server.context(&self.caller);
            if !self.units.is_empty() {
                let units = self.units.make_contiguous();
                let replies = self.server.execute(units, &context, &self.memory).await;
                for reply in replies.frames {
                    self.units.pop_front();
                    let (spec, bytes) = self.commands.pop_front().expect("a unit has a command");
                    self.unit_bytes -= bytes;
                    self.reply(reply, Some(spec), began_us, output);
                }
                output.hold(replies.memory);
            } else if let Some(next) = self.next.take() {
                let (spec, replies) = Box::pin(self.run_other(next, &context)).await;
                for reply in replies.frames {
                    self.reply(reply, spec, began_us, output);
                }
                output.hold(replies.memory);
            }
        }
        match self.is_closing {
            true => ConnectionNeed::Close,
            false => ConnectionNeed::Turn,
        }
    }

    /// Reserves the memory of the announced input, and returns the rest. A command that gets none cannot be skipped, so it ends the
    /// connection.
    async fn reserve_input(&mut self, output: &mut RespOutput) -> ConnectionNeed {
        let bytes = self.held_bytes();
        self.memory.shrink(bytes);
        if self.memory.try_cover(bytes) {
            return ConnectionNeed::Input;
        }
        if !output.is_empty() {
            return ConnectionNeed::Turn;
        }
        match Box::pin(self.memory.cover(bytes, self.server.timeout())).await {
            Ok(()) => ConnectionNeed::Input,
            Err(failure) => {
                output.push(failure.into(), self.is_resp3);
                ConnectionNeed::Close
            }
        }
    }

    /// Counts and sends the reply to a command; `None` stands for one that was not executed.
    fn reply(
        &self,
        reply: RespFrame,
        spec: Option<&'static CommandSpec>,
        began_us: u64,
        output: &mut RespOutput,
    ) {
        if let Some(request) = AdmittedRequest::current() {
            request.account().count_request();
            request.account().count_step(0);
        }
        let us = self.server.clock.now_us() - began_us;
        let operation = spec.map_or("other", CommandSpec::operation);
        self.server.host.count(operation, reply.outcome(), us);
        if let Some(spec) = spec {
            self.server.statistics.count(spec, &reply, us);
        }
        output.push(reply, self.is_resp3);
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
        while self.next.is_none()
            && self.units.len() < UNITS_MAX
            && (self.units.is_empty() || self.memory.try_cover(self.held_bytes()))
        {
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
                    let bytes = memory_of_words(&words);
                    let unit = WorkUnit::single(self.prepare(spec, words));
                    self.units.push_back(unit.into());
                    self.commands.push_back((spec, bytes));
                    self.unit_bytes += bytes;
                }
                _ => self.next = Some(Ok(words)),
            }
        }
    }

    /// Returns a command as a part of a unit. One that needs no keys is executed now.
    fn prepare(&mut self, spec: &'static CommandSpec, words: Vec<Bytes>) -> PreparedCall {
        let result = match spec.kind {
            CommandKind::Read(run) | CommandKind::Write(run) | CommandKind::Overwrite(run) => {
                return PreparedCall::Keys(spec, run, self.database.clone(), words);
            }
            CommandKind::Script(is_digest, is_read_only) => {
                let database = self.database.clone();
                match ScriptCall::new(&self.server, database, words, is_digest, is_read_only) {
                    Ok(script) => return PreparedCall::Script(script),
                    Err(error) => Err(error),
                }
            }
            CommandKind::Constant(run) => run(&words),
            CommandKind::Local(run) => run(self, &words),
            CommandKind::Select => describe::select(self, &words),
            CommandKind::Info => Ok(info::info(&self.server, &words)),
            CommandKind::Keyspace(_) | CommandKind::Connection(_) => {
                Err(transaction::not_allowed())
            }
        };
        PreparedCall::Done(result.unwrap_or_else(|error| error))
    }

    /// Executes a command that is no unit. Also returns it, unless it was refused or queued.
    async fn run_other(
        &mut self,
        next: Fallible<Vec<Bytes>>,
        context: &RequestContext,
    ) -> (Option<&'static CommandSpec>, UnitReplies) {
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
        let (spec, result) = match command {
            Ok((spec, words)) if self.is_queued(spec) => {
                let queued = self.enqueue(spec, words, context).await;
                (None, queued.map(UnitReplies::from))
            }
            Ok((spec, words)) => (Some(spec), self.run(spec, words, context).await),
            Err(error) => (None, Err(self.transaction.spoil(error))),
        };
        (spec, result.unwrap_or_else(UnitReplies::from))
    }

    async fn run(
        &mut self,
        spec: &'static CommandSpec,
        words: Vec<Bytes>,
        context: &RequestContext,
    ) -> Fallible<UnitReplies> {
        let reply = match spec.kind {
            CommandKind::Connection(ConnectionCommand::Auth) => {
                self.auth(&words[1..], context).await?
            }
            CommandKind::Connection(ConnectionCommand::Hello) => {
                self.hello(&words, context).await?
            }
            CommandKind::Connection(ConnectionCommand::Reset) => self.reset(),
            CommandKind::Connection(ConnectionCommand::Quit) => {
                self.is_closing = true;
                OK
            }
            // These must end a transaction whatever becomes of it. Its commands check the caller.
            CommandKind::Connection(ConnectionCommand::Exec) => return self.exec(context).await,
            CommandKind::Connection(ConnectionCommand::Discard) => self.transaction.discard()?,
            CommandKind::Connection(ConnectionCommand::Multi) => self.multi()?,
            _ => return self.run_with_login(spec, words, context).await,
        };
        Ok(reply.into())
    }

    async fn run_with_login(
        &mut self,
        spec: &'static CommandSpec,
        words: Vec<Bytes>,
        context: &RequestContext,
    ) -> Fallible<UnitReplies> {
        self.check_login(context).await?;
        let held_bytes = self.held_bytes() + memory_of_words(&words);
        let reply = match spec.kind {
            CommandKind::Connection(ConnectionCommand::Watch) => {
                self.watch(&words[1..], context).await?
            }
            CommandKind::Connection(_) => self.server.script(&words, context).await?,
            CommandKind::Info => {
                if info::shows_census(&words) {
                    self.server.refresh_census().await;
                }
                info::info(&self.server, &words)
            }
            CommandKind::Keyspace(command) => {
                let listing = Listing {
                    server: &self.server,
                    database: &self.database,
                    context,
                    memory: &mut self.memory,
                    held_bytes,
                };
                listing.run(command, &words).await?
            }
            _ => match self.prepare(spec, words) {
                PreparedCall::Done(reply) => reply,
                call => return Ok(self.run_unit(WorkUnit::single(call), context).await),
            },
        };
        // Only a command that describes something has a large reply without an earlier reservation.
        if matches!(spec.kind, CommandKind::Constant(_)) {
            self.reserve(held_bytes + reply.own_bytes(), context)
                .await?;
        }
        Ok(reply.into())
    }

    /// Waits until the connection has so much memory.
    async fn reserve(&mut self, bytes: usize, context: &RequestContext) -> Fallible<()> {
        let patience = self.server.gateway.remaining(context);
        Ok(self.memory.cover(bytes, patience).await?)
    }

    async fn run_unit(&self, unit: WorkUnit, context: &RequestContext) -> UnitReplies {
        (self.server.execute(&[unit.into()], context, &self.memory)).await
    }
}
