//! Output formatting.

use std::{
    borrow::Cow,
    io::{self, IsTerminal, Write},
    sync::LazyLock,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use super::{CommandResult, args::Format};

/// True if standard output is a terminal, which would obey the control characters in a key.
static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());

/// The control characters that lay a text out.
const LAYOUT: [char; 2] = ['\n', '\t'];

/// Standard output in the format selected by `--output`.
pub(super) struct Output {
    format: Format,
    /// Every result ends with a newline, as in a shell.
    has_lines: bool,
}

impl Output {
    pub fn new(format: Format) -> Output {
        Output {
            format,
            has_lines: false,
        }
    }

    /// Creates the output of a shell, whose results follow one another.
    pub fn of_shell(format: Format) -> Output {
        Output {
            format,
            has_lines: true,
        }
    }

    /// Writes a value: its bytes alone into a pipe or a file, a line of text to a terminal. `json` describes it.
    pub fn value(&self, bytes: &[u8], json: &Value) -> io::Result<()> {
        let is_raw = self.format == Format::Text && !self.has_lines;
        if !is_raw || *IS_TERMINAL {
            return self.answer(&as_text(bytes), json);
        }
        let mut out = io::stdout().lock();
        out.write_all(bytes)?;
        out.flush()
    }

    /// Returns true if every line is a JSON value.
    pub fn is_json(&self) -> bool {
        self.format == Format::Json
    }

    /// Writes a result as `text` or as the JSON `value`.
    pub fn answer(&self, text: &str, value: &Value) -> io::Result<()> {
        let line = match self.format {
            Format::Text => Cow::Borrowed(text),
            Format::Json => Cow::Owned(value.to_string()),
        };
        let line = if *IS_TERMINAL {
            escape_controls(&line, &LAYOUT).into()
        } else {
            line
        };
        writeln!(io::stdout().lock(), "{line}")
    }

    /// Does the same for the last result of a command that has succeeded.
    pub fn success(&self, text: &str, value: &Value) -> CommandResult {
        self.answer(text, value)?;
        Ok(0)
    }

    /// Writes a negative result. In text format there is only the message on standard error.
    pub fn negative(&self, value: &Value) -> io::Result<()> {
        match self.format {
            Format::Text => Ok(()),
            Format::Json => self.answer("", value),
        }
    }
}

/// Writes a message to standard error. It may quote keys and names.
pub(super) fn print_error(message: &str) {
    eprintln!("sicli: {}", escape_controls(message, &LAYOUT));
}

/// Formats a key, a name, or a value within a line. On a terminal it stays in that line.
pub(super) fn format_bytes(bytes: &[u8]) -> String {
    let text = as_text(bytes);
    if *IS_TERMINAL {
        return escape_controls(&text, &[]);
    }
    text
}

/// Returns bytes as text: UTF-8 verbatim, anything else escaped.
fn as_text(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.to_owned(),
        Err(_) => bytes.escape_ascii().to_string(),
    }
}

/// Escapes the characters that a terminal would obey, but for those `kept`. JSON stays valid, since it has none below the space.
fn escape_controls(text: &str, kept: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            _ if kept.contains(&letter) => escaped.push(letter),
            '\0'..' ' => escaped += &(letter as u8).escape_ascii().to_string(),
            // The last two ranges change the direction of the text.
            '\x7f'..='\u{9f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => {
                escaped += &format!("\\u{:04x}", u32::from(letter));
            }
            _ => escaped.push(letter),
        }
    }
    escaped
}

/// Formats bytes as JSON: a string if they are UTF-8, else `{"base64": …}`, as in history files.
pub(super) fn json_bytes(bytes: &[u8]) -> Value {
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => json!({ "base64": STANDARD.encode(bytes) }),
    }
}

/// Formats a table. Columns are as wide as their widest cell; numbers are right-aligned.
pub(super) fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let shown =
        |row: &Vec<String>| Vec::from_iter(row.iter().map(|it| format_bytes(it.as_bytes())));
    let rows = &Vec::from_iter(rows.iter().map(shown));
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells
            .map(|cell| cell.chars().count())
            .max()
            .unwrap_or(0)
            .max(head[column].len())
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    let head: Vec<String> = head.iter().map(|cell| (*cell).to_owned()).collect();
    let lines = std::iter::once(&head)
        .chain(rows)
        .map(|row| line(row, &widths));
    lines.collect::<Vec<_>>().join("\n")
}

fn line(row: &[String], widths: &[usize]) -> String {
    let cells = row.iter().zip(widths).map(|(cell, width)| {
        let number = !cell.is_empty() && cell.bytes().all(|byte| byte.is_ascii_digit());
        match number {
            true => format!("{cell:>width$}"),
            false => format!("{cell:<width$}"),
        }
    });
    cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_that_are_not_text_are_escaped_or_encoded() {
        assert_eq!(format_bytes("grüße".as_bytes()), "grüße");
        assert_eq!(format_bytes(b"\xff\x00a"), "\\xff\\x00a");
        assert_eq!(json_bytes(b"a"), json!("a"));
        assert_eq!(json_bytes(b"\xff"), json!({ "base64": "/w==" }));
    }

    #[test]
    fn control_characters_are_escaped() {
        let text = "ü\x1b[2J\n\u{9b}\u{202e}";
        assert_eq!(escape_controls(text, &[]), r"ü\x1b[2J\n\u009b\u202e");
        assert_eq!(escape_controls("a\tb\r\n", &LAYOUT), "a\tb\\r\n");
    }

    #[test]
    fn table_columns_are_aligned() {
        let rows = [
            vec!["a:1".to_owned(), "7".to_owned()],
            vec!["bb:10".to_owned()],
        ];
        assert_eq!(
            table(&["endpoint", "term"], &rows),
            "endpoint  term\na:1          7\nbb:10"
        );
    }
}
