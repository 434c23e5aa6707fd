//! The error of an invalid configuration.

use std::{fmt::Display, ops::RangeInclusive};

use thiserror::Error;

/// An invalid configuration.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("config field {field} = {value} {problem}; remedy: {remedy}")]
pub struct ConfigError {
    /// The field, by its path from the top of the file.
    pub field: String,
    /// Its value.
    pub value: String,
    /// The reason why the value is invalid.
    pub problem: String,
    /// The remedy.
    pub remedy: String,
}

impl ConfigError {
    /// Creates an error about `field`.
    pub fn new(field: &str, value: impl Display, problem: &str, remedy: &str) -> Self {
        ConfigError {
            field: field.to_owned(),
            value: value.to_string(),
            problem: problem.to_owned(),
            remedy: remedy.to_owned(),
        }
    }
}

/// Errors: the value of a field is outside its range. The remedy names the range, followed by the unit.
pub(super) fn check_range(
    field: &str,
    value: u64,
    range: RangeInclusive<u64>,
    unit: &str,
) -> Result<(), ConfigError> {
    if range.contains(&value) {
        return Ok(());
    }
    let remedy = format!("use {} to {} {unit}", range.start(), range.end());
    let problem = "is out of range";
    Err(ConfigError::new(field, value, problem, remedy.trim_end()))
}
