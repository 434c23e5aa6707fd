//! The buffer in which a function builds a string.

use mlua::{Lua, LuaString};

use super::errors::out_of_memory;

/// The capacity of a buffer that is not empty, at least.
const CAPACITY_MIN: usize = 256;

/// The number of significant digits in the text of a number.
const DIGITS: i32 = 14;

/// Bytes outside the interpreter. They stay within its memory limit, also while they move to a larger allocation.
pub(super) struct OutputBuffer {
    bytes: Vec<u8>,
    capacity_max: usize,
}

/// Returns the current memory limit of an interpreter.
pub(super) fn memory_bytes_max(lua: &Lua) -> mlua::Result<usize> {
    // Only a change of the limit reveals it.
    let limit = lua.set_memory_limit(usize::MAX)?;
    lua.set_memory_limit(limit)?;
    Ok(limit)
}

impl OutputBuffer {
    /// Returns an empty buffer.
    pub fn new(lua: &Lua) -> mlua::Result<Self> {
        Ok(OutputBuffer {
            bytes: Vec::new(),
            capacity_max: memory_bytes_max(lua)? / 2,
        })
    }

    /// Appends bytes. Errors: the script is out of memory.
    pub fn push(&mut self, bytes: &[u8]) -> mlua::Result<()> {
        let length = self.bytes.len() + bytes.len();
        if length > self.bytes.capacity() {
            if length > self.capacity_max {
                return Err(out_of_memory());
            }
            let capacity = length.next_power_of_two().max(CAPACITY_MIN);
            self.bytes
                .reserve_exact(capacity.min(self.capacity_max) - self.bytes.len());
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    /// Appends a number as Lua and `cjson` show it, which is C's `%.14g`.
    pub fn push_number(&mut self, number: f64) -> mlua::Result<()> {
        if number.is_sign_negative() {
            self.push(b"-")?;
        }
        self.push(magnitude_text(number.abs()).as_bytes())
    }

    /// Copies the bytes into the interpreter.
    pub fn finish(self, lua: &Lua) -> mlua::Result<LuaString> {
        lua.create_string(self.bytes)
    }
}

fn magnitude_text(number: f64) -> String {
    if number < 10_f64.powi(DIGITS) && number.fract() == 0.0 {
        return (number as u64).to_string();
    }
    let scientific = format!("{number:.0$e}", DIGITS as usize - 1);
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return scientific.to_lowercase();
    };
    let exponent: i32 = exponent.parse().expect("an exponent is a number");
    if (-4..DIGITS).contains(&exponent) {
        let fixed = format!("{number:.0$}", (DIGITS - 1 - exponent) as usize);
        without_last_zeros(&fixed).to_owned()
    } else {
        format!("{}e{exponent:+03}", without_last_zeros(mantissa))
    }
}

fn without_last_zeros(text: &str) -> &str {
    if text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.')
    } else {
        text
    }
}
