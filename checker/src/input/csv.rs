//! Events as CSV. The header names the fields, in any order; commas, semicolons or tabs separate the cells.
//!
//! ```text
//! process,type,f,value
//! 3,invoke,cas,"[1, 4]"
//! ```
//!
//! An empty cell is a missing field, or `nil` where that is a value. A list or map is written as JSON or EDN.

use std::borrow::Cow;

use super::{datum::Datum, fields::Fields, layout::BlockEnd, scanner::SyntaxError};

/// Returns the separator if a line is a header that names the process and the kind of an event.
pub(super) fn separator(line: &str) -> Option<char> {
    [',', ';', '\t'].into_iter().find(|separator| {
        let has = |name: &str| {
            line.split(*separator)
                .any(|cell| column(cell.trim().trim_matches('"')) == name)
        };
        has("process") && (has("type") || has("kind"))
    })
}

fn column(cell: &str) -> String {
    cell.trim_start_matches(':').to_ascii_lowercase()
}

/// Passes every row after the header to `each`.
pub(super) fn read<'a>(
    text: &'a str,
    separator: char,
    mut each: impl FnMut(&mut Fields<'a>) -> Result<(), String>,
) -> Result<BlockEnd, SyntaxError> {
    let (mut rest, mut names) = (text, Vec::new());
    while !rest.is_empty() {
        let at = text.len() - rest.len();
        let error = |problem| SyntaxError {
            at,
            problem,
            is_incomplete: false,
        };
        let cells = row(&mut rest, separator).map_err(error)?;
        if cells.iter().all(|cell| cell.is_empty()) {
            continue;
        }
        if names.is_empty() {
            names = cells.iter().map(|cell| column(cell)).collect();
            continue;
        }
        if cells.len() < names.len() && rest.is_empty() && !text.ends_with('\n') {
            return Ok(BlockEnd {
                is_truncated: true,
                other_lines: 0,
            });
        }
        if cells.len() != names.len() {
            let (found, expected) = (cells.len(), names.len());
            return Err(error(format!(
                "{found} cells, but the header has {expected}; quote cells that contain {separator:?}"
            )));
        }
        let mut fields = Fields {
            at,
            ..Fields::default()
        };
        for (name, cell) in names.iter().zip(cells) {
            match value(cell, name) {
                Datum::Nil if !matches!(&name[..], "value" | "expected") => {}
                value => fields
                    .set(name, value)
                    .map_err(|problem| error(format!("column `{name}`: {problem}")))?,
            }
        }
        // Only a compare-and-set with a cell `new` can expect an absent key.
        fields
            .expected
            .take_if(|expected| *expected == Datum::Nil && fields.new.is_none());
        each(&mut fields).map_err(error)?;
    }
    Ok(BlockEnd::default())
}

/// Returns the value of a cell in a column.
fn value<'a>(cell: Cow<'a, str>, column: &str) -> Datum<'a> {
    let text = &cell[..];
    let is_name = matches!(column, "process" | "type" | "kind" | "f" | "call");
    match Datum::of_whole(text) {
        _ if text.is_empty() => Datum::Nil,
        // Digits with a leading zero are a string.
        Some(Datum::Number(_))
            if text.len() > 1 && text.starts_with('0') && !text.starts_with("0.") =>
        {
            Datum::Text(cell)
        }
        Some(Datum::Keyword(_)) if !is_name => Datum::Text(cell),
        Some(value) => value.into_owned(),
        None => Datum::Text(cell),
    }
}

/// Reads the row with which `rest` begins.
fn row<'a>(rest: &mut &'a str, separator: char) -> Result<Vec<Cow<'a, str>>, String> {
    let mut cells = Vec::new();
    loop {
        let quoted = match rest.trim_start_matches(' ').strip_prefix('"') {
            Some(inner) => Some(quoted(inner, rest)?),
            None => None,
        };
        let (plain, after) = rest.split_at(rest.find([separator, '\n']).unwrap_or(rest.len()));
        let text = match quoted {
            None => Cow::Borrowed(plain.trim()),
            Some(text) if plain.trim().is_empty() => Cow::Owned(text),
            Some(_) => {
                return Err(
                    "a cell continues after its closing quote; write a quote within it twice"
                        .to_owned(),
                );
            }
        };
        cells.push(text);
        *rest = after.get(1..).unwrap_or_default();
        if !after.starts_with(separator) {
            return Ok(cells);
        }
    }
}

/// Reads a cell after its opening quote, and moves `rest` behind the closing one.
fn quoted<'a>(mut inner: &'a str, rest: &mut &'a str) -> Result<String, String> {
    let mut text = String::new();
    loop {
        let (part, after) = inner.split_once('"').ok_or("a quote is never closed")?;
        text.push_str(part);
        let Some(next) = after.strip_prefix('"') else {
            *rest = after;
            return Ok(text);
        };
        text.push('"');
        inner = next;
    }
}
