//! The libraries of scripts.
//!
//! A script reaches only the globals that `sandbox.lua` and [`LIBRARIES`] list. A library is built when a script first names it, from
//! functions of the host and a chunk of Lua that is compiled once per process. The chunk alone sees the interpreter's own functions.
//!
//! Invariants:
//! * A function charges the meter before its work, or while it works. Only a function that costs no more than the slowest instruction,
//!   which is one pass over the interpreter's memory, goes without a charge of its own.
//! * The only memory outside the interpreter is the arguments of one call and one [`buffer::OutputBuffer`].
//! * The end of the instructions or of the memory cannot be caught.
//! * An instruction cannot be interrupted, so none costs more than that pass. `table_hashes.h` ensures it for the rehash of a table.

mod bits;
mod buffer;
mod call;
mod errors;
mod json_decode;
mod json_encode;
mod msgpack;
mod searches;
mod tables;

use std::sync::OnceLock;

use mlua::{Function, Lua, MultiValue, Table, Value, chunk::ChunkMode};

use self::call::LibraryCall;
pub(super) use self::errors::refusal;
use super::{InstructionMeter, cache::digest_of};
use crate::rng::Rng;

/// The number of instructions that `os.clock` counts as a second.
const SECOND_INSTRUCTIONS: f64 = 2e7;

/// A function that the host implements, with its name.
type HostFunction = (&'static str, fn(&LibraryCall) -> mlua::Result<MultiValue>);

/// A group of globals that are built together.
struct ScriptLibrary {
    /// The names of the globals.
    globals: &'static [&'static str],
    /// The functions of the host. Without a source, they are the members of the one global.
    functions: &'static [HostFunction],
    /// The chunk that defines the globals.
    source: Option<&'static str>,
}

const CHARGE: HostFunction = ("charge", charge);
const CHARGE_ARGUMENTS: HostFunction = ("charge_arguments", charge_arguments);
const CONCAT: HostFunction = ("concat", tables::concat);
const RAISE: HostFunction = ("raise", errors::raise);

const LIBRARIES: [ScriptLibrary; 9] = [
    ScriptLibrary {
        globals: &["redis", "server"],
        functions: &[CHARGE, ("sha1hex", sha1hex)],
        source: Some(include_str!("libraries/redis.lua")),
    },
    ScriptLibrary {
        globals: &[
            "pcall",
            "rawset",
            "setmetatable",
            "tonumber",
            "unpack",
            "xpcall",
        ],
        functions: &[CHARGE, RAISE],
        source: Some(include_str!("libraries/base.lua")),
    },
    ScriptLibrary {
        globals: &["math"],
        functions: &[
            CHARGE_ARGUMENTS,
            ("random", random),
            ("randomseed", randomseed),
        ],
        source: Some(include_str!("libraries/math.lua")),
    },
    ScriptLibrary {
        globals: &["string"],
        functions: &[
            CHARGE,
            CHARGE_ARGUMENTS,
            CONCAT,
            RAISE,
            ("find", searches::find),
            ("gsub", searches::gsub),
            ("match", searches::first_match),
            ("next_match", searches::next_match),
        ],
        source: Some(include_str!("libraries/string.lua")),
    },
    ScriptLibrary {
        globals: &["table"],
        functions: &[CONCAT, ("charge_shift", tables::charge_shift)],
        source: Some(include_str!("libraries/table.lua")),
    },
    ScriptLibrary {
        globals: &["bit"],
        functions: bits::FUNCTIONS,
        source: None,
    },
    ScriptLibrary {
        globals: &["cjson"],
        functions: &[
            ("decode", json_decode::decode),
            ("encode", json_encode::encode),
        ],
        source: None,
    },
    ScriptLibrary {
        globals: &["cmsgpack"],
        functions: msgpack::FUNCTIONS,
        source: None,
    },
    ScriptLibrary {
        globals: &["os"],
        functions: &[("clock", clock)],
        source: None,
    },
];

/// The functions that `sandbox.lua` receives.
const SANDBOX_FUNCTIONS: &[HostFunction] = &[
    ("describe", errors::describe),
    ("library", library),
    ("line", errors::line),
];

/// The compiled source of each library.
static BYTECODE: [OnceLock<Vec<u8>>; LIBRARIES.len()] =
    [const { OnceLock::new() }; LIBRARIES.len()];

/// Returns the functions with which `sandbox.lua` makes the globals.
pub(super) fn host_functions(lua: &Lua, meter: &InstructionMeter) -> mlua::Result<Table> {
    function_table(lua, meter, SANDBOX_FUNCTIONS)
}

fn function_table(
    lua: &Lua,
    meter: &InstructionMeter,
    functions: &[HostFunction],
) -> mlua::Result<Table> {
    let table = lua.create_table_with_capacity(0, functions.len())?;
    for &(name, function) in functions {
        let meter = meter.clone();
        let metered = move |lua: &Lua, arguments| {
            let call = LibraryCall::new(lua, &meter, name, arguments)?;
            function(&call).map_err(|cause| errors::located(lua, cause))
        };
        table.raw_set(name, lua.create_function(metered)?)?;
    }
    Ok(table)
}

/// Returns the functions of the host and the chunk of the library that has a global; nothing if none has it.
fn library(call: &LibraryCall) -> mlua::Result<MultiValue> {
    let Value::String(name) = call.value(0) else {
        return call.results(());
    };
    let has_name = |library: &ScriptLibrary| library.globals.iter().any(|global| name == global);
    let Some(index) = LIBRARIES.iter().position(has_name) else {
        return call.results(());
    };
    let library = &LIBRARIES[index];
    let functions = function_table(call.lua, call.meter, library.functions)?;
    if name == "cjson" {
        functions.raw_set("null", Value::NULL)?;
    }
    let chunk = library
        .source
        .map(|source| load(call.lua, errors::LIBRARY_CHUNK, source, &BYTECODE[index]));
    call.results((functions, chunk.transpose()?))
}

/// Loads a chunk of the server. Another interpreter compiles it, so that the first run takes no more memory than later ones.
pub(super) fn load(
    lua: &Lua,
    name: &str,
    source: &str,
    bytecode: &OnceLock<Vec<u8>>,
) -> mlua::Result<Function> {
    let bytecode = bytecode.get_or_init(|| {
        let compiler = Lua::new();
        let chunk = compiler.load(source).set_name(name);
        chunk
            .into_function()
            .expect("a library compiles")
            .dump(false)
    });
    lua.load(&bytecode[..])
        .set_mode(ChunkMode::Binary)
        .into_function()
}

/// Charges a number of instructions.
fn charge(call: &LibraryCall) -> mlua::Result<MultiValue> {
    call.meter.charge((call.number(0)? as u32).into())?;
    call.results(())
}

/// Charges for one pass over each argument.
fn charge_arguments(call: &LibraryCall) -> mlua::Result<MultiValue> {
    for value in &call.arguments {
        call.charge_value(value.as_string().map_or(0, |text| text.as_bytes().len()))?;
    }
    call.results(())
}

/// Implements `os.clock`. The time of a script is the count of its instructions.
fn clock(call: &LibraryCall) -> mlua::Result<MultiValue> {
    call.results(call.meter.count.get() as f64 / SECOND_INSTRUCTIONS)
}

fn random(call: &LibraryCall) -> mlua::Result<MultiValue> {
    let rng = call.lua.app_data_mut::<Rng>();
    let unit = rng.expect("a run has a seed").unit();
    let (low, high) = match (call.value(0), call.value(1)) {
        (Value::Nil, _) => return call.results(unit),
        (_, Value::Nil) => (1.0, call.number(0)?),
        _ => (call.number(0)?, call.number(1)?),
    };
    if low > high {
        return Err(call.bad_argument(call.arguments.len(), "interval is empty"));
    }
    call.results(low + (unit * (high - low + 1.0)).floor())
}

fn randomseed(call: &LibraryCall) -> mlua::Result<MultiValue> {
    call.lua.set_app_data(Rng::new(call.number(0)?.to_bits()));
    call.results(())
}

/// Implements `redis.sha1hex`. A value that is no string or number counts as the empty string, as in Redis.
fn sha1hex(call: &LibraryCall) -> mlua::Result<MultiValue> {
    if call.arguments.len() != 1 {
        return Err(refusal("wrong number of arguments"));
    }
    let text = call.lua.coerce_string(call.value(0).clone())?;
    let bytes = text.as_ref().map(|text| text.as_bytes());
    let bytes = bytes.as_deref().unwrap_or_default();
    call.meter.charge_call(bytes.len())?;
    call.results(digest_of(bytes))
}
