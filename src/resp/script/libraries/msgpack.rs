//! The library `cmsgpack`, which writes the same bytes as that of Redis.
//!
//! A value begins with a marker, which may be followed by a number in big-endian order: the value itself, or its length.
//!
//! ```text
//! 00–7f  0 to 127         c0     nil          cc–cf  unsigned, 1 to 8 bytes    dc, dd  array, length in 2, 4 bytes
//! 80–8f  map of 0 to 15   c2, c3 false, true  d0–d3  signed, 1 to 8 bytes      de, df  map, length in 2, 4 bytes
//! 90–9f  array            c4–c6  binary       d9–db  string, length in 1 to 4  e0–ff   -32 to -1
//! a0–bf  string           ca, cb float of 4, 8 bytes
//! ```
//!
//! Binary values are read as strings, although Redis refuses them: stored values may contain them.

use mlua::{MultiValue, Table, Value};

use super::{
    HostFunction, LibraryCall, buffer::OutputBuffer, call::as_number, refusal, tables::TableShape,
};

/// The most levels of tables that are packed. Deeper ones become nil, as in Redis.
const PACKED_DEPTH_MAX: usize = 16;

/// The most levels of tables that are unpacked.
const UNPACKED_DEPTH_MAX: usize = 1000;

/// The most values of one call. They must fit on the interpreter's stack.
const RESULTS_MAX: usize = 7_900;

/// The members of the library.
pub(super) const FUNCTIONS: &[HostFunction] = &[
    ("pack", pack),
    ("unpack", |call| unpack(call, 0, 0)),
    ("unpack_one", |call| unpack(call, 1, call.integer_or(1, 0)?)),
    ("unpack_limit", |call| {
        unpack(call, call.number(1)? as i64, call.integer_or(2, 0)?)
    }),
];

struct MessagePacker<'a> {
    call: &'a LibraryCall<'a>,
    output: OutputBuffer,
}

struct MessageUnpacker<'a> {
    call: &'a LibraryCall<'a>,
    rest: &'a [u8],
}

fn pack(call: &LibraryCall) -> mlua::Result<MultiValue> {
    if call.arguments.is_empty() {
        return Err(call.bad_argument(0, "MessagePack pack needs input."));
    }
    call.meter.charge_call(0)?;
    let mut packer = MessagePacker {
        call,
        output: OutputBuffer::new(call.lua)?,
    };
    for value in &call.arguments {
        packer.value(value, 0)?;
    }
    call.results(packer.output.finish(call.lua)?)
}

/// Returns the offset behind so many values from an offset on, or -1 at the end, and the values. With two zeros, returns just all values.
fn unpack(call: &LibraryCall, limit: i64, offset: i64) -> mlua::Result<MultiValue> {
    call.meter.charge_call(0)?;
    let text = call.text(0)?.as_bytes();
    let length = text.len();
    if limit < 0 || offset < 0 {
        // Redis shows the length in the place of the limit.
        return Err(refusal(format_args!(
            "Invalid request to unpack with offset of {offset} and limit of {length}."
        )));
    }
    let Some(rest) = text.get(offset as usize..) else {
        return Err(refusal(format_args!(
            "Start offset {offset} greater than input length {length}."
        )));
    };
    let is_whole = limit == 0 && offset == 0;
    let mut unpacker = MessageUnpacker { call, rest };
    let mut values = MultiValue::new();
    while !unpacker.rest.is_empty() && (is_whole || values.len() < limit as usize) {
        if values.len() == RESULTS_MAX {
            return Err(refusal(
                "stack overflow (too many return values at once; use unpack_one or unpack_limit instead.)",
            ));
        }
        values.push_back(unpacker.value(0)?);
    }
    if !is_whole {
        values.push_front(Value::Integer(match unpacker.rest.len() {
            0 => -1,
            left => (length - left) as i64,
        }));
    }
    Ok(values)
}

impl MessagePacker<'_> {
    /// Appends a value that lies within so many tables. One of another type becomes nil.
    fn value(&mut self, value: &Value, depth: usize) -> mlua::Result<()> {
        self.call.charge_value(0)?;
        match (value, as_number(value)) {
            (_, Some(number)) => self.number(number),
            (Value::Boolean(flag), _) => self.output.push(&[0xc2 + u8::from(*flag)]),
            (Value::String(text), _) => self.string(&text.as_bytes()),
            (Value::Table(table), _) if depth < PACKED_DEPTH_MAX => self.table(table, depth + 1),
            _ => self.output.push(&[0xc0]),
        }
    }

    /// Appends a marker and the last bytes of a number.
    fn header(&mut self, marker: u8, number: u64, bytes: usize) -> mlua::Result<()> {
        self.output.push(&[marker])?;
        self.output.push(&number.to_be_bytes()[8 - bytes..])
    }

    fn number(&mut self, number: f64) -> mlua::Result<()> {
        if number.fract() == 0.0 && (i64::MIN as f64..i64::MAX as f64).contains(&number) {
            self.integer(number as i64)
        } else if f64::from(number as f32) == number {
            self.header(0xca, (number as f32).to_bits().into(), 4)
        } else {
            self.header(0xcb, number.to_bits(), 8)
        }
    }

    fn integer(&mut self, number: i64) -> mlua::Result<()> {
        let (marker, bytes) = match number {
            ..-0x8000_0000 => (0xd3, 8),
            -0x8000_0000..-0x8000 => (0xd2, 4),
            -0x8000..-0x80 => (0xd1, 2),
            -0x80..-32 => (0xd0, 1),
            -32..0x80 => (number as u8, 0),
            0x80..0x100 => (0xcc, 1),
            0x100..0x1_0000 => (0xcd, 2),
            0x1_0000..0x1_0000_0000 => (0xce, 4),
            0x1_0000_0000.. => (0xcf, 8),
        };
        self.header(marker, number as u64, bytes)
    }

    fn string(&mut self, text: &[u8]) -> mlua::Result<()> {
        self.call.charge_copy(text.len())?;
        let (marker, bytes) = match text.len() {
            length @ ..32 => (0xa0 + length as u8, 0),
            32..0x100 => (0xd9, 1),
            0x100..0x1_0000 => (0xda, 2),
            _ => (0xdb, 4),
        };
        self.header(marker, text.len() as u64, bytes)?;
        self.output.push(text)
    }

    /// Appends a table as an array if its keys are 1, 2, …, and as a map otherwise.
    fn table(&mut self, table: &Table, depth: usize) -> mlua::Result<()> {
        let TableShape { count, highest } = TableShape::of(self.call, table)?;
        let is_array = highest == Some(count);
        let (short, long) = if is_array { (0x90, 0xdc) } else { (0x80, 0xde) };
        let (marker, bytes) = match count {
            ..16 => (short + count as u8, 0),
            16..0x1_0000 => (long, 2),
            _ => (long + 1, 4),
        };
        self.header(marker, count as u64, bytes)?;
        if is_array {
            return (1..=count).try_for_each(|index| self.value(&table.raw_get(index)?, depth));
        }
        table.for_each(|key, value| {
            self.value(&key, depth)?;
            self.value(&value, depth)
        })
    }
}

impl<'a> MessageUnpacker<'a> {
    /// Reads a value that lies within so many tables.
    fn value(&mut self, depth: usize) -> mlua::Result<Value> {
        self.call.charge_value(0)?;
        let (length, is_map) = match self.take(1)?[0] {
            marker @ 0x80..=0x9f => (u64::from(marker & 15), marker < 0x90),
            marker @ 0xdc..=0xdf => (self.unsigned(2 << (marker & 1))?, marker >= 0xde),
            marker => return self.scalar(marker),
        };
        if depth == UNPACKED_DEPTH_MAX {
            return Err(refusal(format_args!(
                "Input has more than {UNPACKED_DEPTH_MAX} levels."
            )));
        }
        // The length is not trusted: the table grows with the values that are present.
        let table = self.call.lua.create_table()?;
        for index in 1..=length {
            let key = if is_map {
                self.value(depth + 1)?
            } else {
                Value::Integer(index as i64)
            };
            let value = self.value(depth + 1)?;
            match key {
                Value::Nil => return Err(refusal("table index is nil")),
                Value::Number(number) if number.is_nan() => {
                    return Err(refusal("table index is NaN"));
                }
                key => table.raw_set(key, value)?,
            }
        }
        Ok(Value::Table(table))
    }

    /// Reads a value that is no table. It stays out of the frames of the recursion, which must be small.
    #[inline(never)]
    fn scalar(&mut self, marker: u8) -> mlua::Result<Value> {
        Ok(match marker {
            0x00..=0x7f | 0xe0..=0xff => Value::Integer((marker as i8).into()),
            0xa0..=0xbf => self.string((marker & 31).into())?,
            0xc0 => Value::Nil,
            0xc2 | 0xc3 => Value::Boolean(marker == 0xc3),
            0xc4..=0xc6 | 0xd9..=0xdb => {
                let first = if marker < 0xd9 { 0xc4 } else { 0xd9 };
                let length = self.unsigned(1 << (marker - first))?;
                self.string(length)?
            }
            0xca => Value::Number(f32::from_bits(self.unsigned(4)? as u32).into()),
            0xcb => Value::Number(f64::from_bits(self.unsigned(8)?)),
            // The highest of 64 bits is a sign, as in Redis.
            0xcc..=0xcf => Value::Integer(self.unsigned(1 << (marker - 0xcc))? as i64),
            0xd0..=0xd3 => {
                let bytes = 1 << (marker - 0xd0);
                let unused_bits = 64 - 8 * bytes;
                Value::Integer((self.unsigned(bytes)? << unused_bits) as i64 >> unused_bits)
            }
            _ => return Err(refusal("Bad data format in input.")),
        })
    }

    fn string(&mut self, length: u64) -> mlua::Result<Value> {
        let text = self.take(length as usize)?;
        self.call.charge_copy(text.len())?;
        self.call.lua.create_string(text).map(Value::String)
    }

    fn unsigned(&mut self, bytes: usize) -> mlua::Result<u64> {
        let bytes = self.take(bytes)?.iter();
        Ok(bytes.fold(0, |number, byte| number << 8 | u64::from(*byte)))
    }

    fn take(&mut self, length: usize) -> mlua::Result<&'a [u8]> {
        let taken = self.rest.split_off(..length);
        taken.ok_or_else(|| refusal("Missing bytes in input."))
    }
}
