//! Conversions between replies and the values of Lua, by Redis' rules for RESP2.

use bytes::Bytes;
use mlua::{Lua, Table, Value};

use super::InstructionMeter;
use crate::{frame::RespFrame, parser::WORD_BYTES};

/// The most levels of tables in a value, and its size in bytes.
const DEPTH_MAX: usize = 100;
const BYTES_MAX: usize = 16 << 20;

/// The size of a value that is being converted. A table may contain itself, or another one many times.
pub(super) struct ValueBudget {
    bytes: usize,
    depth: usize,
    /// The memory that the script has for it, in bytes.
    memory_bytes: usize,
}

/// Returns a string or a number as the word of a command.
pub(super) fn argument(value: &Value) -> Option<Bytes> {
    match value {
        Value::String(text) => Some(Bytes::copy_from_slice(&text.as_bytes())),
        Value::Integer(number) => Some(number.to_string().into()),
        Value::Number(number) => Some(number.to_string().into()),
        _ => None,
    }
}

/// Converts the reply to a command.
pub(super) fn to_lua(lua: &Lua, reply: RespFrame, meter: &InstructionMeter) -> mlua::Result<Value> {
    let string = |bytes: Bytes| {
        meter.charge_call(bytes.len())?;
        lua.create_string(bytes)
    };
    Ok(match reply {
        RespFrame::Status(text) => Value::Table(lua.create_table_from([("ok", string(text)?)])?),
        RespFrame::Error(text) => Value::Table(lua.create_table_from([("err", string(text)?)])?),
        RespFrame::Integer(number) => Value::Number(number as f64),
        RespFrame::Bulk(bytes) => Value::String(string(bytes)?),
        RespFrame::Null | RespFrame::NullArray => Value::Boolean(false),
        RespFrame::Array(items) | RespFrame::Map(items) => {
            meter.charge(items.len() as u64)?;
            let table = lua.create_table_with_capacity(items.len(), 0)?;
            for item in items {
                table.raw_push(to_lua(lua, item, meter)?)?;
            }
            Value::Table(table)
        }
    })
}

impl ValueBudget {
    /// Begins the conversion of a value that may take so much memory.
    pub fn new(memory_bytes: usize) -> ValueBudget {
        ValueBudget {
            bytes: 0,
            depth: 0,
            memory_bytes,
        }
    }

    /// Converts one value, which may contain others. Errors: the whole is too deep or too large.
    fn within<T>(
        &mut self,
        value: &Value,
        convert: impl FnOnce(&mut Self) -> mlua::Result<T>,
    ) -> mlua::Result<T> {
        self.bytes += WORD_BYTES + value.as_string().map_or(0, |text| text.as_bytes().len());
        if self.depth >= DEPTH_MAX || self.bytes > BYTES_MAX {
            return Err(mlua::Error::runtime(format!(
                "reached lua stack limit: a value has at most {DEPTH_MAX} levels and {BYTES_MAX} bytes"
            )));
        }
        if self.bytes > self.memory_bytes {
            return Err(mlua::Error::MemoryError(String::new()));
        }
        self.depth += 1;
        let converted = convert(self);
        self.depth -= 1;
        converted
    }

    /// Converts the result of a script.
    pub fn reply(&mut self, value: &Value) -> mlua::Result<RespFrame> {
        self.within(value, |budget| {
            Ok(match value {
                Value::String(_) => argument(value).into(),
                Value::Integer(number) => RespFrame::Integer(*number),
                Value::Number(number) => RespFrame::Integer(*number as i64),
                Value::Boolean(true) => RespFrame::Integer(1),
                Value::Table(table) => budget.table(table)?,
                _ => RespFrame::Null,
            })
        })
    }

    fn table(&mut self, table: &Table) -> mlua::Result<RespFrame> {
        let error: fn(Bytes) -> RespFrame = RespFrame::Error;
        for (field, kind) in [("err", error), ("ok", RespFrame::Status)] {
            if let text @ Value::String(_) = table.raw_get(field)? {
                return self.within(&text, |_| Ok(kind(argument(&text).unwrap_or_default())));
            }
        }
        if let Some(number) = argument(&table.raw_get("double")?) {
            return Ok(RespFrame::Bulk(number));
        }
        for (field, is_map) in [("map", true), ("set", false)] {
            if let Value::Table(members) = table.raw_get(field)? {
                let mut items = Vec::new();
                for pair in members.pairs() {
                    let (key, value): (Value, Value) = pair?;
                    items.push(self.reply(&key)?);
                    items.extend(is_map.then(|| self.reply(&value)).transpose()?);
                }
                return Ok(if is_map {
                    RespFrame::Map(items)
                } else {
                    RespFrame::Array(items)
                });
            }
        }
        let items = table.sequence_values().map(|item| self.reply(&item?));
        items.collect::<mlua::Result<_>>().map(RespFrame::Array)
    }
}
