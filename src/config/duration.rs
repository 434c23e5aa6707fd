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

/// Parses a duration, such as `90s`, `1h30m` or `1.5h`, to nanoseconds. `None` if it is invalid or negative.
#[doc(hidden)]
pub fn go_duration_ns(text: &str) -> Option<u64> {
    let duration = sisyphus_input::duration(text).ok()?;
    Some(duration.as_nanos().try_into().unwrap_or(u64::MAX))
}

/// Parses a duration, and rounds it up to milliseconds. `None` if it is none, or 0.
pub(super) fn parse(text: &str) -> Option<u64> {
    let ns = sisyphus_input::duration(text).ok()?.as_nanos();
    ns.div_ceil(1_000_000).try_into().ok().filter(|ms| *ms > 0)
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
