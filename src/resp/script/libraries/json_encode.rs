//! `cjson.encode`, with the default settings of Redis' `cjson`.
//!
//! Strings are bytes, which need not be UTF-8. Numbers have 14 significant digits. A table whose keys are all indexes is an array, with
//! `null` in its holes. An empty table is an object.

use mlua::{MultiValue, Table, Value};

use super::{
    LibraryCall,
    buffer::OutputBuffer,
    call::{as_number, type_name},
    refusal,
    tables::TableShape,
};

/// The most levels of arrays and objects.
pub(super) const DEPTH_MAX: usize = 1000;

/// The longest array that may consist mostly of holes.
const SPARSE_LENGTH_MAX: usize = 10;

struct JsonEncoder<'a> {
    call: &'a LibraryCall<'a>,
    output: OutputBuffer,
}

/// Returns the JSON text of the one argument.
pub(super) fn encode(call: &LibraryCall) -> mlua::Result<MultiValue> {
    if call.arguments.len() != 1 {
        return Err(call.bad_argument(1, "expected 1 argument"));
    }
    call.meter.charge_call(0)?;
    let mut encoder = JsonEncoder {
        call,
        output: OutputBuffer::new(call.lua)?,
    };
    encoder.value(call.value(0), 0)?;
    call.results(encoder.output.finish(call.lua)?)
}

fn unsupported(value: &Value, cause: &str) -> mlua::Error {
    refusal(format_args!(
        "Cannot serialise {}: {cause}",
        type_name(value)
    ))
}

impl JsonEncoder<'_> {
    /// Appends a value that lies within so many tables.
    fn value(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        self.call.charge_value(0)?;
        match value {
            Value::Nil | Value::LightUserData(_) => self.output.push(b"null"),
            Value::Boolean(true) => self.output.push(b"true"),
            Value::Boolean(false) => self.output.push(b"false"),
            Value::Integer(_) | Value::Number(_) => self.number(value),
            Value::String(text) => self.string(&text.as_bytes()),
            Value::Table(_) if depth == DEPTH_MAX => Err(refusal(format_args!(
                "Cannot serialise, excessive nesting ({})",
                depth + 1
            ))),
            Value::Table(table) => {
                let shape = TableShape::of(self.call, table)?;
                match shape.highest {
                    None | Some(0) => self.object(table, depth + 1),
                    Some(length) if length > SPARSE_LENGTH_MAX.max(2 * shape.count) => {
                        Err(unsupported(value, "excessively sparse array"))
                    }
                    Some(length) => self.array(table, length, depth + 1),
                }
            }
            _ => Err(unsupported(value, "type not supported")),
        }
    }

    fn number(&mut self, value: &Value) -> mlua::Result<()> {
        match as_number(value).filter(|number| number.is_finite()) {
            Some(number) => self.output.push_number(number),
            None => Err(unsupported(value, "must not be NaN or Inf")),
        }
    }

    fn string(&mut self, mut text: &[u8]) -> mlua::Result<()> {
        self.call.charge_value(text.len())?;
        self.output.push(b"\"")?;
        let needs_escape =
            |byte: &u8| byte.is_ascii_control() || matches!(byte, b'"' | b'\\' | b'/');
        while let Some(place) = text.iter().position(needs_escape) {
            self.output.push(&text[..place])?;
            self.escape(text[place])?;
            text = &text[place + 1..];
        }
        self.output.push(text)?;
        self.output.push(b"\"")
    }

    fn escape(&mut self, byte: u8) -> mlua::Result<()> {
        let letter = match byte {
            b'"' | b'\\' | b'/' => byte,
            b'\x08' => b'b',
            b'\t' => b't',
            b'\n' => b'n',
            b'\x0c' => b'f',
            b'\r' => b'r',
            _ => {
                let digits =
                    [byte >> 4, byte & 15].map(|digit| b"0123456789abcdef"[usize::from(digit)]);
                self.output.push(b"\\u00")?;
                return self.output.push(&digits);
            }
        };
        self.output.push(&[b'\\', letter])
    }

    fn array(&mut self, table: &Table, length: usize, depth: usize) -> mlua::Result<()> {
        self.output.push(b"[")?;
        for index in 1..=length {
            if index > 1 {
                self.output.push(b",")?;
            }
            self.value(&table.raw_get(index)?, depth)?;
        }
        self.output.push(b"]")
    }

    fn object(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        self.output.push(b"{")?;
        for (index, pair) in table.pairs::<Value, Value>().enumerate() {
            let (key, value) = pair?;
            if index > 0 {
                self.output.push(b",")?;
            }
            self.key(&key)?;
            self.value(&value, depth)?;
        }
        self.output.push(b"}")
    }

    fn key(&mut self, key: &Value) -> mlua::Result<()> {
        match key {
            Value::String(text) => self.string(&text.as_bytes())?,
            Value::Integer(_) | Value::Number(_) => {
                self.output.push(b"\"")?;
                self.number(key)?;
                self.output.push(b"\"")?;
            }
            _ => return Err(unsupported(key, "table key must be a number or string")),
        }
        self.output.push(b":")
    }
}
