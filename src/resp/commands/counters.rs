//! Commands that add to numbers.

use bytes::Bytes;
use rust_decimal::Decimal;

use super::integer;
use crate::{
    frame::{Fallible, RespFrame, error},
    workspace::{StringValue, Workspace},
};

/// The most digits behind the point of a sum, and the longest text of a float, as in Redis.
const DECIMALS: u32 = 17;
const FLOAT_BYTES_MAX: usize = 5 << 10;

/// INCR and INCRBY.
pub(crate) fn incr(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    add(keys, &words[1], step(words)?)
}

/// DECR and DECRBY.
pub(crate) fn decr(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let step = step(words)?.checked_neg();
    add(
        keys,
        &words[1],
        step.ok_or_else(|| error("decrement would overflow"))?,
    )
}

fn step(words: &[Bytes]) -> Fallible<i64> {
    words.get(2).map_or(Ok(1), |step| integer(step))
}

fn add(keys: &mut Workspace, key: &Bytes, step: i64) -> Fallible {
    let mut value = number_at(keys, key)?;
    let sum = integer(&value.bytes)?.checked_add(step);
    let sum = sum.ok_or_else(|| error("increment or decrement would overflow"))?;
    value.bytes = sum.to_string().into();
    keys.put(key, value)?;
    Ok(RespFrame::Integer(sum))
}

/// Returns the value of a key, or 0.
fn number_at(keys: &mut Workspace, key: &Bytes) -> Fallible<StringValue> {
    let zero = || StringValue::lasting(Bytes::from_static(b"0"));
    Ok(keys.get(key)?.unwrap_or_else(zero))
}

/// Adds in decimal where the numbers allow it. Redis has more bits than an `f64`, so its users do not see 0.1 + 0.2 differ from 0.3.
pub(crate) fn incrbyfloat(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let mut value = number_at(keys, &words[1])?;
    let ((a, exact_a), (b, exact_b)) = (float(&value.bytes)?, float(&words[2])?);
    if !(a + b).is_finite() {
        return Err(error("increment would produce NaN or Infinity"));
    }
    let exact = exact_a.zip(exact_b).and_then(|(a, b)| a.checked_add(b));
    let sum = match exact.or_else(|| Decimal::from_f64_retain(a + b)) {
        Some(sum) => sum.round_dp(DECIMALS).normalize().to_string(),
        None => format!("{:.0}", a + b),
    };
    value.bytes = sum.into();
    keys.put(&words[1], value.clone())?;
    Ok(RespFrame::Bulk(value.bytes))
}

/// Parses a float, and also as a decimal if it is one.
fn float(text: &[u8]) -> Fallible<(f64, Option<Decimal>)> {
    let parse = || {
        let text = str::from_utf8(Some(text).filter(|it| it.len() < FLOAT_BYTES_MAX)?).ok()?;
        let number = text.parse().ok().filter(|it: &f64| !it.is_nan())?;
        let exact = match text.contains(['e', 'E']) {
            true => Decimal::from_scientific(text),
            false => Decimal::from_str_exact(text),
        };
        Some((number, exact.ok()))
    };
    parse().ok_or_else(|| error("value is not a valid float"))
}
