//! Scripts in Lua 5.1.
//!
//! Each run has an interpreter of its own, on a thread that no task needs, so nothing passes from one to the next. `sandbox.lua` removes
//! what could reach beyond it or escape its limits. A script runs on a workspace like any command: only its effects are replicated.
//!
//! A script that fails keeps its earlier writes, as in Redis. One that exceeds a limit has no effect. An instruction on long strings
//! is slow, so the deadline of the request is a limit too.

mod cache;
mod convert;
mod libraries;
mod patterns;

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
};

use bytes::Bytes;
use mlua::{
    Function, HookTriggers, Lua, LuaOptions, MultiValue, StdLib, Table, Value, VmState,
    chunk::ChunkMode,
};

pub(crate) use self::cache::ScriptCache;
use self::{
    cache::digest_of,
    convert::{ValueBudget, argument, to_lua},
};
use crate::{
    RespServer,
    commands::integer,
    env::Clock,
    frame::{Fallible, RespFrame, coded, error, shown},
    table::{CommandKind, CommandSpec},
    unit::run_command,
    workspace::Workspace,
};

/// The most instructions of a script, and the number of them between two checks.
const INSTRUCTIONS_MAX: u64 = 50_000_000;
const HOOK_INSTRUCTIONS: u32 = 200;

/// The number of instructions that a command or a function of a library counts as, and the number of its bytes that count as one.
const CALL_INSTRUCTIONS: u64 = 200;
const INSTRUCTION_BYTES: usize = 8;

/// The most memory of a script, and the longest source, in bytes.
const MEMORY_BYTES_MAX: usize = 64 << 20;
const SOURCE_BYTES_MAX: usize = 1 << 20;

/// A script with its arguments.
pub(crate) struct ScriptCall {
    source: Bytes,
    pub keys: Vec<Bytes>,
    arguments: Vec<Bytes>,
    /// True if it may not write.
    pub is_read_only: bool,
}

/// The instructions of a run so far. Clones share them.
#[derive(Clone)]
struct InstructionMeter {
    count: Rc<Cell<u64>>,
    clock: Clock,
    deadline_us: u64,
}

/// Returns the keys and the other arguments among the words of an EVAL.
pub(crate) fn split_keys(words: &[Bytes]) -> Fallible<(&[Bytes], &[Bytes])> {
    let count = usize::try_from(integer(&words[2])?);
    let count = count.map_err(|_| error("Number of keys can't be negative"))?;
    (words[3..].split_at_checked(count))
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
    match source.len() <= SOURCE_BYTES_MAX {
        true => Ok(()),
        false => Err(error(format_args!(
            "a script has at most {SOURCE_BYTES_MAX} bytes"
        ))),
    }
}

/// Returns an interpreter with the standard libraries that reach nothing outside it.
fn interpreter() -> mlua::Result<Lua> {
    let lua = Lua::new_with(
        StdLib::TABLE | StdLib::STRING | StdLib::MATH,
        LuaOptions::new(),
    )?;
    lua.set_memory_limit(MEMORY_BYTES_MAX)?;
    Ok(lua)
}

/// Compiles a source. Bytecode is refused, because the interpreter trusts it.
fn compile(lua: &Lua, source: &[u8]) -> mlua::Result<Function> {
    let chunk = lua.load(split_header(source).1).set_name("@user_script");
    chunk.set_mode(ChunkMode::Text).into_function()
}

/// Returns the reply to a failure of the interpreter.
fn failure(cause: &mlua::Error) -> RespFrame {
    match cause {
        mlua::Error::SyntaxError { message, .. } => error(format_args!(
            "Error compiling script (new function): {message}"
        )),
        mlua::Error::MemoryError(_) => error(format_args!(
            "the script needs more than {MEMORY_BYTES_MAX} bytes of memory, and had no effect"
        )),
        mlua::Error::CallbackError { cause, .. } => failure(cause),
        mlua::Error::RuntimeError(message) => error(message),
        other => error(other),
    }
}

impl InstructionMeter {
    /// Counts instructions. Errors: the script has had too many.
    fn charge(&self, instructions: u64) -> mlua::Result<()> {
        self.count.set(self.count.get() + instructions);
        let limit = match self.count.get() <= INSTRUCTIONS_MAX {
            true if self.clock.now_us() <= self.deadline_us => return Ok(()),
            true => "`limits.request_timeout_ms`".to_owned(),
            false => format!("{INSTRUCTIONS_MAX} instructions"),
        };
        Err(mlua::Error::runtime(format!(
            "the script exceeds {limit}, and had no effect"
        )))
    }

    /// Returns the number of instructions that are left.
    fn remaining(&self) -> u64 {
        INSTRUCTIONS_MAX.saturating_sub(self.count.get())
    }

    /// Counts a call that handles so many bytes.
    fn charge_call(&self, bytes: usize) -> mlua::Result<()> {
        self.charge(CALL_INSTRUCTIONS + (bytes / INSTRUCTION_BYTES) as u64)
    }
}

impl ScriptCall {
    /// Prepares the words of an EVAL, or of an EVALSHA if `is_digest`.
    pub fn new(
        server: &RespServer,
        words: &[Bytes],
        is_digest: bool,
        is_read_only: bool,
    ) -> Fallible<ScriptCall> {
        let (keys, arguments) = split_keys(words)?;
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
            keys: keys.to_vec(),
            arguments: arguments.to_vec(),
        })
    }

    /// Runs the script, and returns its reply.
    pub fn run(&self, keys: &mut Workspace) -> RespFrame {
        let meter = InstructionMeter {
            count: Rc::default(),
            clock: keys.loaded.clock.clone(),
            deadline_us: keys.loaded.deadline_us,
        };
        let mark = keys.mark();
        let result = self.interpret(keys, &meter);
        keys.instructions += meter.count.get() + CALL_INSTRUCTIONS;
        meter.charge(0).and(result).unwrap_or_else(|cause| {
            keys.roll_back(mark);
            failure(&cause)
        })
    }

    fn interpret(&self, keys: &mut Workspace, meter: &InstructionMeter) -> mlua::Result<RespFrame> {
        let lua = interpreter()?;
        let script = compile(&lua, &self.source)?;
        for (name, words) in [("KEYS", &self.keys), ("ARGV", &self.arguments)] {
            let words = words.iter().map(mlua::LuaString::wrap);
            lua.globals()
                .raw_set(name, lua.create_sequence_from(words)?)?;
        }
        let (counter, triggers) = (meter.clone(), HookTriggers::new());
        lua.set_hook(
            triggers.every_nth_instruction(HOOK_INSTRUCTIONS),
            move |_, _| (counter.charge(HOOK_INSTRUCTIONS.into())).map(|()| VmState::Continue),
        )?;
        let (seed, keys) = (keys.rng.next_u64(), RefCell::new(keys));
        let (is_ok, result): (bool, Value) = lua.scope(|scope| {
            let command = scope.create_function(|lua, values: MultiValue| {
                let reply = self.command(&mut keys.borrow_mut(), &values, meter)?;
                to_lua(lua, reply.unwrap_or_else(|error| error), meter)
            })?;
            let host: Table = libraries::host_functions(&lua, meter, seed)?;
            let sandbox = lua.load(include_str!("sandbox.lua")).set_name("=sandbox");
            sandbox.call((script, command, host))
        })?;
        match is_ok {
            true => ValueBudget::default().reply(&result),
            false => self.thrown(&result),
        }
    }

    /// Executes `redis.call`. The inner error is the script's to handle.
    fn command(
        &self,
        keys: &mut Workspace,
        values: &MultiValue,
        meter: &InstructionMeter,
    ) -> mlua::Result<Fallible> {
        let mut words = Vec::with_capacity(values.len());
        for value in values {
            let Some(word) = argument(value) else {
                return Ok(Err(error("Command arguments must be strings or integers")));
            };
            meter.charge((word.len() / INSTRUCTION_BYTES) as u64)?;
            words.push(word);
        }
        meter.charge_call(0)?;
        let Some(name) = words.first() else {
            return Ok(Err(error(
                "Please specify at least one argument for this call",
            )));
        };
        Ok(
            match CommandSpec::of(&words).map(|spec| (spec, spec.kind)) {
                Err(_) if CommandSpec::named(name).is_none() => {
                    Err(error("Unknown command called from script"))
                }
                Err(_) => Err(error("Wrong number of args calling command from script")),
                Ok((spec, _)) if self.is_read_only && spec.writes() => Err(error(
                    "Write commands are not allowed from read-only scripts.",
                )),
                Ok((
                    _,
                    CommandKind::Read(run) | CommandKind::Write(run) | CommandKind::Overwrite(run),
                )) => Ok(run_command(keys, run, &words)),
                Ok((_, CommandKind::Constant(run))) => run(&words),
                Ok(_) => Err(error("This command is not allowed from script")),
            },
        )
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
