//! Durations with a unit, such as `90s` or `7d`.

use serde::{Deserialize, Deserializer, Serializer, de::Error};

/// Units, in milliseconds.
const UNITS: [(&str, u64); 5] = [
    ("ms", 1),
    ("s", 1_000),
    ("m", 60_000),
    ("h", 3_600_000),
    ("d", 86_400_000),
];

/// The units of Go's durations, in nanoseconds.
const UNITS_NS: [(&str, f64); 8] = [
    ("ns", 1.0),
    ("us", 1e3),
    ("\u{b5}s", 1e3),
    ("\u{3bc}s", 1e3),
    ("ms", 1e6),
    ("s", 1e9),
    ("m", 60e9),
    ("h", 3_600e9),
];

/// Parses a duration in Go's notation, such as `90s`, `1h30m` or `1.5h`, to nanoseconds. `None` if it is invalid or
/// negative.
#[doc(hidden)]
pub fn go_duration_ns(text: &str) -> Option<u64> {
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    let (mut rest, mut total_ns) = (text.strip_prefix('+').unwrap_or(text), 0.0);
    while !rest.is_empty() {
        let (number, tail) = rest.split_at(rest.find(|c| !is_numeric(c))?);
        let (unit, tail) = tail.split_at(tail.find(is_numeric).unwrap_or(tail.len()));
        let (_, unit_ns) = UNITS_NS.iter().find(|(name, _)| *name == unit)?;
        total_ns += (number.parse::<f64>().ok()? * unit_ns).round();
        rest = tail;
    }
    Some(total_ns as u64)
}

/// Parses a duration to milliseconds. `None` if it is none, or 0.
pub(super) fn parse(text: &str) -> Option<u64> {
    let digits = text.find(|c: char| !c.is_ascii_digit())?;
    let (number, unit) = text.split_at(digits);
    let (_, ms) = UNITS.iter().find(|(name, _)| *name == unit)?;
    let number: u64 = number.parse().ok().filter(|number| *number > 0)?;
    number.checked_mul(*ms)
}

/// Formats a duration in milliseconds, in the largest unit that represents it exactly.
pub(super) fn format(ms: u64) -> String {
    let whole = UNITS
        .iter()
        .rev()
        .find(|(_, unit)| ms.is_multiple_of(*unit));
    let (name, unit) = whole.unwrap_or(&UNITS[0]);
    format!("{}{name}", ms / unit)
}

/// Writes the milliseconds of a field as a duration with a unit.
pub(super) fn serialize<S: Serializer>(ms: &u64, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format(*ms))
}

/// Reads a field of milliseconds from a duration with a unit.
pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    let text = String::deserialize(deserializer)?;
    let invalid = || {
        D::Error::custom(format!(
            "{text:?} is not a duration such as \"6h\" or \"1d\""
        ))
    };
    parse(&text).ok_or_else(invalid)
}
