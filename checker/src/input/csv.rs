//! Events as CSV. The header names the fields, in any order; commas, semicolons or tabs separate the cells.
//!
//! ```text
//! process,type,f,value
//! 3,invoke,cas,"[1, 4]"
//! ```
//!
//! An empty cell is a missing field, or `nil` where that is a value. A list or map is written as JSON or EDN. A cell has
//! no type, so keys and values that are spelt differently are different: `1.10` is not `1.1`.

use std::borrow::Cow;

use csv_core::{ReadFieldResult, Reader, ReaderBuilder, Terminator};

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
    let mut rows = Rows::new(text, separator);
    let mut names = Vec::new();
    let mut fields = Fields::default();
    while rows.skip_blank_lines() {
        let at = text.len() - rows.rest.len();
        let error = |problem| SyntaxError {
            at,
            problem,
            is_incomplete: false,
        };
        let cells = rows.read().map_err(error)?;
        if cells.iter().all(|cell| cell.is_empty()) {
            continue;
        }
        if names.is_empty() {
            names = cells.iter().map(|cell| column(cell)).collect();
            continue;
        }
        if cells.len() < names.len() && rows.rest.is_empty() && !text.ends_with('\n') {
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
        fields.clear(at);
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
    let is_data = matches!(column, "key" | "value" | "expected" | "new" | "range_end");
    match Datum::of_whole(text) {
        _ if text.is_empty() => Datum::Nil,
        Some(Datum::Keyword(_)) if !is_name => Datum::Text(cell),
        Some(value) if is_data => as_spelt(value).into_owned(),
        // Digits with a leading zero are a string.
        Some(Datum::Number(_))
            if text.len() > 1 && text.starts_with('0') && !text.starts_with("0.") =>
        {
            Datum::Text(cell)
        }
        Some(value) => value.into_owned(),
        None => Datum::Text(cell),
    }
}

/// Returns a value in which each number that is not in its shortest form is a string.
fn as_spelt(value: Datum<'_>) -> Datum<'_> {
    let is_shortest = matches!(&value, Datum::Number(text) if *text == value.canonical());
    match value {
        Datum::Number(text) if !is_shortest => Datum::Text(text),
        Datum::List(elements) => Datum::List(elements.into_iter().map(as_spelt).collect()),
        Datum::Map(entries) => {
            let entry = |(key, value)| (as_spelt(key), as_spelt(value));
            Datum::Map(entries.into_iter().map(entry).collect())
        }
        other => other,
    }
}

/// The rows of a text. Spaces around a cell do not belong to it.
struct Rows<'a> {
    parser: Reader,
    /// The text that has not been read.
    rest: &'a str,
    /// Receives the content of a cell, which is never longer than the text.
    content: Vec<u8>,
}

impl<'a> Rows<'a> {
    fn new(text: &'a str, separator: char) -> Rows<'a> {
        let parser = ReaderBuilder::new()
            .delimiter(separator as u8)
            .terminator(Terminator::Any(b'\n'))
            .build();
        Rows {
            parser,
            rest: text,
            content: vec![0; text.len()],
        }
    }

    /// Moves to the next row, so that errors name its line. Returns false if there is none.
    fn skip_blank_lines(&mut self) -> bool {
        self.rest = self.rest.trim_start_matches([' ', '\n']);
        !self.rest.is_empty()
    }

    /// Reads the cells of a row.
    fn read(&mut self) -> Result<Vec<Cow<'a, str>>, String> {
        let mut cells = Vec::new();
        loop {
            // After a space, the parser would take a quote for text.
            let input = self.rest.trim_start_matches(' ');
            let (result, taken, length) =
                self.parser.read_field(input.as_bytes(), &mut self.content);
            self.rest = &input[taken..];
            let written = match result {
                // It ends with the separator or the line feed, unless the text has ended.
                ReadFieldResult::Field { .. } => &input[..taken.saturating_sub(1)],
                _ => &input[..taken],
            };
            cells.push(if written.starts_with('"') {
                Cow::Owned(quoted(written, &self.content[..length])?)
            } else {
                Cow::Borrowed(written.trim())
            });
            if result != (ReadFieldResult::Field { record_end: false }) {
                return Ok(cells);
            }
        }
    }
}

/// Returns the text of a quoted cell, given how it is written and the content that the parser has found.
///
/// The parser accepts any quotes, and one that is never closed would swallow the remaining events. So quoting the text
/// again must give what was written.
fn quoted(written: &str, content: &[u8]) -> Result<String, String> {
    let cell = written.trim_end();
    let spaces = written.len() - cell.len();
    let text = String::from_utf8_lossy(&content[..content.len() - spaces]);
    match cell[1..].strip_prefix(&text.replace('"', "\"\"")) {
        Some("\"") => Ok(text.into_owned()),
        Some("") => Err("a quote is never closed".to_owned()),
        _ => Err(
            "a cell continues after its closing quote; write a quote within it twice".to_owned(),
        ),
    }
}
