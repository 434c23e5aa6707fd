//! The interpreter of a run. Its creation costs far more than a usual script, so the scripts of a batch share it.
//!
//! No value passes from one script to the next: each gets new globals, new tables for its libraries, and a new metatable for strings.
//! Compiled chunks, functions of the host and some garbage stay, which `gcinfo` and `os.clock` can show. A batch has one caller, so
//! no interpreter serves two users.

use std::{rc::Rc, sync::OnceLock};

use bytes::Bytes;
use mlua::{
    Function, HookTriggers, Lua, LuaOptions, LuaString, StdLib, Table, Value, VmState,
    chunk::ChunkMode,
};

use super::{
    libraries,
    limits::{FIRST_SCRIPT_BYTES, InstructionMeter, hook_instructions, start_instructions},
    split_header,
};
use crate::{env::rare, meter::WorkMeter, rng::Rng};

/// The most memory of an interpreter that runs another script, in bytes. Garbage counts against that one's limit.
const REUSED_BYTES_MAX: usize = FIRST_SCRIPT_BYTES / 4;

/// The compiled `sandbox.lua`.
static SANDBOX: OnceLock<Vec<u8>> = OnceLock::new();

/// An interpreter with its limits and its sandbox.
pub(crate) struct ScriptInterpreter {
    pub(super) lua: Lua,
    pub(super) meter: InstructionMeter,
    sandbox: Function,
    /// The functions of the host for the sandbox, and the libraries that it has loaded.
    host: Table,
    loaded: Table,
    /// The last source, and its function.
    compiled: Option<(Bytes, Function)>,
}

/// Returns a state of Lua with the standard libraries that reach nothing outside it.
pub(super) fn new_lua(memory_bytes: usize) -> mlua::Result<Lua> {
    let lua = Lua::new_with(
        StdLib::TABLE | StdLib::STRING | StdLib::MATH,
        LuaOptions::new(),
    )?;
    lua.set_memory_limit(memory_bytes)?;
    Ok(lua)
}

/// Compiles a source. Bytecode is refused, because the interpreter trusts it.
pub(super) fn compile(lua: &Lua, source: &[u8]) -> mlua::Result<Function> {
    let chunk = lua.load(split_header(source).1).set_name("@user_script");
    chunk.set_mode(ChunkMode::Text).into_function()
}

impl ScriptInterpreter {
    /// Creates an interpreter with so much memory, which charges the meter of its run.
    pub(super) fn new(memory_bytes: usize, work: Rc<WorkMeter>) -> mlua::Result<Self> {
        let lua = new_lua(memory_bytes)?;
        let meter = InstructionMeter::new(work);
        let counter = meter.clone();
        let instructions = hook_instructions(memory_bytes);
        let triggers = HookTriggers::new().every_nth_instruction(instructions);
        // The hook of a thread is slower, and fails while a function has about 8,000 values on its stack.
        lua.set_global_hook(triggers, move |_, _| {
            counter
                .charge_hook(instructions)
                .map(|()| VmState::Continue)
        })?;
        Ok(ScriptInterpreter {
            sandbox: libraries::load(&lua, "=sandbox", include_str!("sandbox.lua"), &SANDBOX)?,
            host: libraries::host_functions(&lua, &meter)?,
            loaded: lua.create_table()?,
            compiled: None,
            lua,
            meter,
        })
    }

    /// Begins a script, and returns its function. It is charged for a new interpreter, even if it gets none.
    pub(super) fn begin(&mut self, source: &Bytes) -> mlua::Result<Function> {
        self.meter.count.set(0);
        self.meter.charge(start_instructions(source))?;
        let script = match self.compiled.take() {
            Some((last, script)) if last == source => script,
            _ => compile(&self.lua, source)?,
        };
        self.compiled = Some((source.clone(), script.clone()));
        Ok(script)
    }

    /// Sets KEYS or ARGV.
    pub(super) fn set_words(&self, name: &str, words: &[Bytes]) -> mlua::Result<()> {
        let sequence = self.lua.create_table_with_capacity(words.len(), 0)?;
        for word in words {
            // A new string is compared with all that have its hash.
            self.meter.charge_hook(1)?;
            sequence.raw_push(self.lua.create_string(word)?)?;
        }
        self.lua.globals().raw_set(name, sequence)
    }

    /// Calls a script in a new sandbox. Returns true and its result, or false and what it has thrown.
    pub(super) fn call(
        &self,
        script: Function,
        command: Function,
        rng: Rng,
    ) -> mlua::Result<(bool, Value)> {
        self.lua.set_app_data(rng);
        let strings = self.lua.create_table()?;
        self.lua.set_type_metatable::<LuaString>(Some(strings));
        self.sandbox
            .call((script, command, &self.host, &self.loaded))
    }

    /// Returns true if it may run another script.
    pub(super) fn is_reusable(&self) -> bool {
        let reused_bytes_max = rare::bound(
            "the memory of a reused interpreter",
            REUSED_BYTES_MAX,
            16 << 10,
        );
        self.lua.used_memory() <= reused_bytes_max
    }
}
