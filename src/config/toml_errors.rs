//! Errors of the TOML library, with the field that they are about.

use toml::{Table, Value, de::Error};

use super::ConfigError;

/// Describes an error in the syntax of a file.
pub(super) fn of_syntax(file: &str, error: &Error) -> ConfigError {
    let before = error.span().and_then(|span| file.get(..span.start));
    let number = before.map_or(1, |before| before.split('\n').count());
    let line = file.lines().nth(number - 1).unwrap_or_default();
    let (field, value) = line.split_once('=').unwrap_or((line, "(no value)"));
    let problem = format!(
        "is not valid TOML in line {number}: {}",
        error.message().trim()
    );
    ConfigError::new(
        field.trim(),
        value.trim(),
        &problem.replace('\n', ", "),
        "correct the TOML syntax",
    )
}

/// Describes an error in the conversion of a table to its type.
pub(super) fn of_fields(table: &Table, error: &Error) -> ConfigError {
    let quoted =
        |text: &str, after: &str| Some(text.split_once(after)?.1.split('`').next()?.to_owned());
    // The library reveals the path in its text only.
    let parent = quoted(&error.to_string(), "\nin `");
    let name = quoted(error.message(), "unknown field `")
        .or_else(|| quoted(error.message(), "missing field `"));
    let path = Vec::from_iter(parent.into_iter().chain(name)).join(".");
    let mut names = path.split('.');
    let top = names.next().and_then(|name| table.get(name));
    let value = names.fold(top, |value, name| value?.get(name));
    let value = match value {
        None => "(unset or in a list)".to_owned(),
        Some(Value::Table(_)) => "(a table)".to_owned(),
        Some(value) => value.to_string(),
    };
    let problem = format!("is invalid: {}", error.message().trim());
    ConfigError::new(
        &path,
        value,
        &problem,
        "see docs/settings.md for all fields",
    )
}
