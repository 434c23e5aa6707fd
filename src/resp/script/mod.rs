//! Scripts in Lua 5.1.
//!
//! Each run of a batch has an `interpreter` of its own, on a thread that no task needs. `sandbox.lua` removes
//! what could reach beyond it or escape its limits. A script runs on a workspace like any command: only its effects are replicated.
//!
//! A script that fails keeps its earlier writes, as in Redis. One that meets a permission or one of its `limits` aborts its unit, even
//! within `pcall`. An interpreter begins with little memory, and a script that lacks some runs again with a reservation.

mod cache;
mod convert;
mod interpreter;
mod libraries;
mod limits;
mod patterns;

use std::cell::RefCell;

use bytes::Bytes;
use mlua::{MultiValue, Value};

pub(crate) use self::{
    cache::ScriptCache,
    interpreter::ScriptInterpreter,
    limits::{FIRST_SCRIPT_BYTES, more_script_bytes},
};
use self::{
    cache::digest_of,
    convert::{ValueBudget, argument, to_lua},
    limits::{InstructionMeter, reserved_bytes},
};
use crate::{
    RedisDatabase, RespServer,
    commands::integer,
    env::rare,
    frame::{Fallible, OK, RespFrame, coded, error, shown, unshared_bytes},
    meter::{Shortage, UnitAbort},
    rng::Rng,
    table::{CommandKind, CommandSpec},
    workspace::Workspace,
};

/// The longest source, in bytes.
const SOURCE_BYTES_MAX: usize = 1 << 20;

/// The place of the first key among the words of an EVAL.
const FIRST_KEY: usize = 3;

/// A script with its arguments.
pub(crate) struct ScriptCall {
    source: Bytes,
    /// The words of its command, and the number of its keys.
    words: Vec<Bytes>,
    key_count: usize,
    /// The database in which it begins.
    pub database: RedisDatabase,
    /// True if it may not write.
    pub is_read_only: bool,
}

/// Returns the keys and the other arguments among the words of an EVAL.
pub(crate) fn split_keys(words: &[Bytes]) -> Fallible<(&[Bytes], &[Bytes])> {
    let count = usize::try_from(integer(&words[2])?);
    let count = count.map_err(|_| error("Number of keys can't be negative"))?;
    (words[FIRST_KEY..].split_at_checked(count))
        .ok_or_else(|| error("Number of keys can't be greater than number of args"))
}

/// Returns the first line of a source if that has flags, and the code. Line numbers stay.
fn split_header(source: &[u8]) -> (&[u8], &[u8]) {
    let header = source.iter().take_while(|byte| **byte != b'\n');
    source.split_at(if source.starts_with(b"#!") {
        header.count()
    } else {
        0
    })
}

/// Returns true if the first line of a source says that it does not write. Errors: the line is invalid.
fn has_no_writes(source: &[u8]) -> Fallible<bool> {
    let header = String::from_utf8_lossy(split_header(source).0);
    let (mut words, mut has_no_writes) = (header.split_whitespace(), false);
    let invalid =
        |what: &str, word: &str| error(format_args!("{what}: {}", shown(word.as_bytes())));
    if let Some(engine) = words.next().filter(|it| *it != "#!lua") {
        return Err(invalid("Unexpected engine in script shebang", engine));
    }
    for option in words {
        let flags = option.strip_prefix("flags=");
        for flag in flags
            .ok_or_else(|| invalid("Unknown lua shebang option", option))?
            .split(',')
        {
            match flag {
                "no-writes" => has_no_writes = true,
                "" | "allow-oom" | "allow-stale" | "no-cluster" | "allow-cross-slot-keys" => {}
                _ => return Err(invalid("Unexpected flag in script shebang", flag)),
            }
        }
    }
    Ok(has_no_writes)
}

fn check_length(source: &[u8]) -> Fallible<()> {
    let bytes_max = rare::bound("the source of a script", SOURCE_BYTES_MAX, 48);
    if source.len() > bytes_max {
        return Err(error(format_args!(
            "a script has at most {bytes_max} bytes"
        )));
    }
    Ok(())
}

/// Returns an error without the calls of the host's functions through which it has passed.
fn root_cause(error: &mlua::Error) -> &mlua::Error {
    match error {
        mlua::Error::CallbackError { cause, .. } => root_cause(cause),
        other => other,
    }
}

/// Returns the reply to a failure of the interpreter.
fn failure(cause: &mlua::Error) -> RespFrame {
    match root_cause(cause) {
        mlua::Error::SyntaxError { message, .. } => error(format_args!(
            "Error compiling script (new function): {message}"
        )),
        mlua::Error::RuntimeError(message) => error(message),
        other => error(other),
    }
}

impl ScriptCall {
    /// Prepares the words of an EVAL, or of an EVALSHA if `is_digest`.
    pub fn new(
        server: &RespServer,
        database: RedisDatabase,
        words: Vec<Bytes>,
        is_digest: bool,
        is_read_only: bool,
    ) -> Fallible<ScriptCall> {
        let key_count = split_keys(&words)?.0.len();
        let source = match is_digest {
            true => server.scripts.lock().get(&words[1]),
            false => {
                check_length(&words[1])?;
                let digest = digest_of(&words[1]);
                server.scripts.lock().add(digest, &words[1]);
                Some(words[1].clone())
            }
        };
        let source =
            source.ok_or_else(|| coded("NOSCRIPT No matching script. Please use EVAL."))?;
        Ok(ScriptCall {
            is_read_only: has_no_writes(&source)? || is_read_only,
            source,
            words,
            key_count,
            database,
        })
    }

    /// Returns the names of the keys that it declares.
    pub fn keys(&self) -> &[Bytes] {
        &self.words[FIRST_KEY..][..self.key_count]
    }

    /// Runs the script, and returns its reply.
    pub fn run(&self, keys: &mut Workspace) -> Fallible {
        let bytes = reserved_bytes(keys.loaded.script_bytes);
        keys.reserve(bytes)?;
        keys.database = self.database.clone();
        let result = self.interpret(keys);
        keys.release(bytes);
        result.map_err(|cause| match root_cause(&cause) {
            mlua::Error::SyntaxError { .. } => failure(&cause),
            mlua::Error::MemoryError(_) => {
                (keys.meter).abort(UnitAbort::Lacks(Shortage::ScriptMemory))
            }
            _ => keys.meter.refuse(failure(&cause)),
        })
    }

    fn interpret(&self, keys: &mut Workspace) -> mlua::Result<RespFrame> {
        let memory_bytes = keys.loaded.script_bytes;
        let mut interpreter = match keys.interpreter.take() {
            Some(interpreter) => interpreter,
            None => ScriptInterpreter::new(memory_bytes, keys.meter.clone())?,
        };
        let script = interpreter.begin(&self.source)?;
        interpreter.set_words("KEYS", self.keys())?;
        interpreter.set_words("ARGV", &self.words[FIRST_KEY + self.key_count..])?;
        let rng = Rng::new(keys.rng.next_u64());
        let keys = RefCell::new(keys);
        let meter = &interpreter.meter;
        let (is_ok, result) = interpreter.lua.scope(|scope| {
            let command = scope.create_function(|lua, values: MultiValue| {
                let reply = self.command(&mut keys.borrow_mut(), &values);
                // An abort must not reach the script as the error of a command.
                meter.charge_call(0)?;
                to_lua(lua, reply.unwrap_or_else(|error| error), meter)
            })?;
            interpreter.call(script, command, rng)
        })?;
        if !is_ok {
            return self.thrown(&result);
        }
        let reply = ValueBudget::new(memory_bytes).reply(&result)?;
        keys.into_inner().interpreter = Some(interpreter).filter(ScriptInterpreter::is_reusable);
        Ok(reply)
    }

    /// Executes `redis.call`. One string may be many of its arguments, so their copies are reserved first.
    fn command(&self, keys: &mut Workspace, values: &MultiValue) -> Fallible {
        let strings = values.iter().filter_map(Value::as_string);
        let bytes = strings.map(|text| text.as_bytes().len()).sum();
        keys.meter.charge(values.len() as u64)?;
        keys.meter.charge_bytes(bytes)?;
        keys.reserve(bytes)?;
        let Some(words) = values.iter().map(argument).collect::<Option<Vec<_>>>() else {
            keys.release(bytes);
            return Err(error("Command arguments must be strings or integers"));
        };
        let reply = self.execute(keys, &words);
        // The words that the command has written stay.
        keys.release(bytes.min(words.iter().map(unshared_bytes).sum()));
        reply
    }

    fn execute(&self, keys: &mut Workspace, words: &[Bytes]) -> Fallible {
        let Some(name) = words.first() else {
            return Err(error("Please specify at least one argument for this call"));
        };
        if CommandSpec::named(name).is_none() {
            return Err(error("Unknown command called from script"));
        }
        let spec = CommandSpec::of(words);
        let spec = spec.map_err(|_| error("Wrong number of args calling command from script"))?;
        match spec.kind {
            _ if self.is_read_only && spec.writes() => Err(error(
                "Write commands are not allowed from read-only scripts.",
            )),
            CommandKind::Read(run) | CommandKind::Write(run) | CommandKind::Overwrite(run) => {
                run(keys, words)
            }
            CommandKind::Constant(run) => run(words),
            // The connection keeps its database, as in Redis.
            CommandKind::Select => {
                keys.database = keys.loaded.default_database.select(&words[1])?;
                Ok(OK)
            }
            // Redis would execute it, so the script does not expect the error.
            CommandKind::Keyspace(_) => Err(keys.refuse(format_args!(
                "'{}' is not allowed from script, which had no effect",
                spec.name
            ))),
            _ => Err(error("This command is not allowed from script")),
        }
    }

    /// Returns the reply to an error that the script has not caught.
    fn thrown(&self, value: &Value) -> mlua::Result<RespFrame> {
        let text = match value {
            Value::Table(table) => argument(&table.raw_get("err")?),
            Value::String(text) if text.as_bytes() == b"not enough memory" => {
                return Err(mlua::Error::MemoryError(String::new()));
            }
            Value::Error(cause) => match failure(cause) {
                RespFrame::Error(text) => Some(text),
                _ => None,
            },
            other => argument(other).map(|text| [b"ERR ", &text[..]].concat().into()),
        };
        let text = text.unwrap_or_else(|| Bytes::from_static(b"ERR unknown error"));
        let place = format!(" script: {}", digest_of(&self.source));
        Ok(RespFrame::Error([&text, place.as_bytes()].concat().into()))
    }
}
