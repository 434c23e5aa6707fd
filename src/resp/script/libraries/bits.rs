//! The library `bit`, which works on 32 bits with a sign.

use mlua::MultiValue;

use super::{HostFunction, LibraryCall};

/// The number whose addition rounds another one to an integer, and leaves that in the low bits of the sum: 2^52 + 2^51.
const ROUNDING_BIAS: f64 = 6_755_399_441_055_744.0;

/// The members of the library.
pub(super) const FUNCTIONS: &[HostFunction] = &[
    ("tobit", |call| call.results(operand(call, 0)?)),
    ("bnot", |call| call.results(!operand(call, 0)?)),
    ("bswap", |call| call.results(operand(call, 0)?.swap_bytes())),
    ("band", |call| fold(call, |a, b| a & b)),
    ("bor", |call| fold(call, |a, b| a | b)),
    ("bxor", |call| fold(call, |a, b| a ^ b)),
    ("lshift", |call| shift(call, |bits, by| bits << by)),
    ("rshift", |call| {
        shift(call, |bits, by| (bits as u32 >> by) as i32)
    }),
    ("arshift", |call| shift(call, |bits, by| bits >> by)),
    ("rol", |call| shift(call, i32::rotate_left)),
    ("ror", |call| shift(call, i32::rotate_right)),
    ("tohex", tohex),
];

fn operand(call: &LibraryCall, index: usize) -> mlua::Result<i32> {
    Ok((call.number(index)? + ROUNDING_BIAS).to_bits() as i32)
}

fn fold(call: &LibraryCall, combine: fn(i32, i32) -> i32) -> mlua::Result<MultiValue> {
    let mut bits = operand(call, 0)?;
    for index in 1..call.arguments.len() {
        bits = combine(bits, operand(call, index)?);
    }
    call.results(bits)
}

fn shift(call: &LibraryCall, apply: fn(i32, u32) -> i32) -> mlua::Result<MultiValue> {
    call.results(apply(operand(call, 0)?, operand(call, 1)? as u32 & 31))
}

/// Returns the last digits of a number. A negative count selects capitals.
fn tohex(call: &LibraryCall) -> mlua::Result<MultiValue> {
    let mut text = format!("{:08x}", operand(call, 0)?);
    let digits = if call.arguments.len() > 1 {
        operand(call, 1)?
    } else {
        8
    };
    if digits < 0 {
        text.make_ascii_uppercase();
    }
    call.results(&text[8 - digits.unsigned_abs().min(8) as usize..])
}
