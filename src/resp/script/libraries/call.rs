//! A call of a function of the host: its arguments by the rules of Lua's C functions, and its charges.

use std::fmt::Display;

use mlua::{IntoLuaMulti, Lua, LuaString, MultiValue, Table, Value};

use super::{InstructionMeter, refusal};

/// The number of instructions that the call itself counts as, and that each value within it does.
const ENTRY_INSTRUCTIONS: u64 = 8;
const VALUE_INSTRUCTIONS: u64 = 4;

/// The number of bytes that are read one by one for an instruction, and that are copied as a block.
const SCANNED_BYTES: usize = 8;
const COPIED_BYTES: usize = 64;

/// A call in progress. The index of its first argument is 0.
pub(super) struct LibraryCall<'a> {
    /// The interpreter.
    pub lua: &'a Lua,
    /// The meter of the run.
    pub meter: &'a InstructionMeter,
    /// The name of the function.
    name: &'static str,
    /// The arguments.
    pub arguments: MultiValue,
}

/// Returns the name of a value's type in Lua.
pub(super) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        other => other.type_name(),
    }
}

/// Returns the value of a number; `None` for any other type.
pub(super) fn as_number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(number) => Some(*number as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

impl<'a> LibraryCall<'a> {
    /// Begins a call. Errors: the script is beyond a limit.
    pub fn new(
        lua: &'a Lua,
        meter: &'a InstructionMeter,
        name: &'static str,
        arguments: MultiValue,
    ) -> mlua::Result<Self> {
        meter.charge(ENTRY_INSTRUCTIONS + arguments.len() as u64)?;
        Ok(LibraryCall {
            lua,
            meter,
            name,
            arguments,
        })
    }

    /// Charges for one value with so many bytes.
    pub fn charge_value(&self, bytes: usize) -> mlua::Result<()> {
        self.meter
            .charge(VALUE_INSTRUCTIONS + (bytes / SCANNED_BYTES) as u64)
    }

    /// Charges for a copy of so many bytes.
    pub fn charge_copy(&self, bytes: usize) -> mlua::Result<()> {
        self.meter.charge(1 + (bytes / COPIED_BYTES) as u64)
    }

    /// Returns an argument; nil if it is missing.
    pub fn value(&self, index: usize) -> &Value {
        self.arguments.get(index).unwrap_or(&Value::Nil)
    }

    /// Returns an argument that is a string or a number as a string.
    pub fn text(&self, index: usize) -> mlua::Result<LuaString> {
        let text = self.lua.coerce_string(self.value(index).clone())?;
        text.ok_or_else(|| self.bad_type(index, "string"))
    }

    /// Returns an argument that is a number or the text of one.
    pub fn number(&self, index: usize) -> mlua::Result<f64> {
        let number = match self.value(index) {
            Value::String(text) => {
                self.charge_value(text.as_bytes().len())?;
                self.lua.coerce_number(self.value(index).clone())?
            }
            other => as_number(other),
        };
        number.ok_or_else(|| self.bad_type(index, "number"))
    }

    /// Returns a number without its fraction, or a default for nil.
    pub fn integer_or(&self, index: usize, default: i64) -> mlua::Result<i64> {
        match self.value(index) {
            Value::Nil => Ok(default),
            _ => Ok(self.number(index)? as i64),
        }
    }

    /// Returns an argument that is a table.
    pub fn table(&self, index: usize) -> mlua::Result<&Table> {
        let table = self.value(index).as_table();
        table.ok_or_else(|| self.bad_type(index, "table"))
    }

    /// Returns the error for the argument at a position, which counts from 1.
    pub fn bad_argument(&self, position: usize, cause: impl Display) -> mlua::Error {
        refusal(format_args!(
            "bad argument #{position} to '{}' ({cause})",
            self.name
        ))
    }

    fn bad_type(&self, index: usize, expected: &str) -> mlua::Error {
        let found = self.arguments.get(index).map_or("no value", type_name);
        self.bad_argument(index + 1, format_args!("{expected} expected, got {found}"))
    }

    /// Converts the results of the call.
    pub fn results(&self, results: impl IntoLuaMulti) -> mlua::Result<MultiValue> {
        self.lua.pack_multi(results)
    }
}
