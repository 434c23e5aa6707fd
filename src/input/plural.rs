//! Counts in messages.

/// Returns a number with its noun, which is in the plural unless the number is 1: `1 key`, `2 keys`, `0 older ones`.
pub fn count_of(number: impl ToString, noun: &str) -> String {
    let number = number.to_string();
    let ending = if number == "1" { "" } else { "s" };
    format!("{number} {noun}{ending}")
}
