//! The parser for JSON and EDN. One parser serves both, because they differ in a few characters only.
//!
//! | | JSON | EDN |
//! |---|---|---|
//! | between elements | `,` | white space, `,` |
//! | between key and value | `:` | white space |
//! | lists | `[1, 2]` | `[1 2]` `(1 2)` `#{1 2}` |
//! | names | `"process"` | `:process` |
//! | comments | | `; …` `#_ value` |
//! | tagged values | | `#inst "2020"`, read as the value |

use std::borrow::Cow;

use super::datum::Datum;

/// The greatest depth of nested values.
const DEPTH_MAX: u32 = 64;

/// A notation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Notation {
    Json,
    Edn,
}

/// An error at a position of the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SyntaxError {
    /// The index of the byte.
    pub at: usize,
    /// The problem there.
    pub problem: String,
    /// The input ends within a value.
    pub is_incomplete: bool,
}

/// A position in a text of values.
#[derive(Clone, Debug)]
pub(super) struct Scanner<'a> {
    text: &'a str,
    pub at: usize,
    notation: Notation,
    depth: u32,
}

impl<'a> Scanner<'a> {
    pub fn new(text: &'a str, notation: Notation) -> Scanner<'a> {
        Scanner {
            text,
            at: 0,
            notation,
            depth: 0,
        }
    }

    pub fn error(&self, at: usize, problem: impl Into<String>) -> SyntaxError {
        SyntaxError {
            at,
            problem: problem.into(),
            is_incomplete: false,
        }
    }

    fn incomplete(&self) -> SyntaxError {
        SyntaxError {
            at: self.text.len(),
            problem: "the input ends within a value".to_owned(),
            is_incomplete: true,
        }
    }

    /// Returns the next byte, or `None` at the end.
    pub fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    /// Skips white space and comments.
    #[inline]
    pub fn skip_space(&mut self) -> Result<(), SyntaxError> {
        match self.peek() {
            // Most values begin at once, and nothing above the comma is a space, except for comments.
            Some(byte) if byte == b'"' || (byte > b',' && byte != b';') => Ok(()),
            _ => self.skip_all_space(),
        }
    }

    fn skip_all_space(&mut self) -> Result<(), SyntaxError> {
        while let Some(byte) = self.peek() {
            match byte {
                b' ' | b'\t' | b'\n' | b'\r' => self.at += 1,
                b',' if self.notation == Notation::Edn => self.at += 1,
                b';' if self.notation == Notation::Edn => {
                    let rest = &self.text[self.at..];
                    self.at += rest.find('\n').unwrap_or(rest.len());
                }
                b'#' if self.notation == Notation::Edn
                    && self.text[self.at..].starts_with("#_") =>
                {
                    self.at += 2;
                    self.nested(Scanner::datum)?;
                }
                _ => break,
            }
        }
        Ok(())
    }

    /// Skips the type before an EDN value.
    pub fn skip_tag(&mut self) {
        let rest = &self.text.as_bytes()[self.at..];
        self.at += rest
            .iter()
            .copied()
            .position(is_delimiter)
            .unwrap_or(rest.len());
    }

    /// Runs a parser one level deeper.
    fn nested<T>(
        &mut self,
        parse: impl FnOnce(&mut Self) -> Result<T, SyntaxError>,
    ) -> Result<T, SyntaxError> {
        if self.depth == DEPTH_MAX {
            return Err(self.error(self.at, "more than 64 values lie within each other"));
        }
        self.depth += 1;
        let parsed = parse(self);
        self.depth -= 1;
        parsed
    }

    /// Reads a value.
    pub fn datum(&mut self) -> Result<Datum<'a>, SyntaxError> {
        self.skip_space()?;
        let byte = self.peek().ok_or_else(|| self.incomplete())?;
        match byte {
            b'"' => Ok(Datum::Text(self.string()?)),
            b'[' => self.list(b']'),
            b'{' => self.map(),
            b'(' if self.notation == Notation::Edn => self.list(b')'),
            b'#' if self.notation == Notation::Edn => self.dispatch(),
            _ => self.token(),
        }
    }

    /// Reads an EDN value that begins with `#`: a set, a pattern, a map with a namespace, or a tagged value.
    fn dispatch(&mut self) -> Result<Datum<'a>, SyntaxError> {
        let rest = &self.text[self.at + 1..];
        if rest.starts_with('{') {
            self.at += 1;
            let mut set = self.list(b'}')?;
            if let Datum::List(elements) = &mut set
                && !elements.is_sorted_by_key(Datum::rank)
            {
                elements.sort_by_cached_key(Datum::rank);
            }
            return Ok(set);
        }
        // `##Inf`, `##NaN` and `#'name` are complete values.
        if rest.starts_with(['#', '\'']) {
            return self.token();
        }
        if rest.starts_with('"') {
            self.at += 1;
            return self.pattern();
        }
        let name = rest.bytes().position(is_delimiter).unwrap_or(rest.len());
        if name == 0 {
            return Err(self.error(self.at, "`#` begins no value"));
        }
        self.at += 1 + name;
        self.nested(Scanner::datum)
    }

    /// Reads a regular expression, whose escapes stay as they are.
    fn pattern(&mut self) -> Result<Datum<'a>, SyntaxError> {
        let start = self.at + 1;
        let mut is_escaped = false;
        let length = self.text[start..].bytes().position(|byte| {
            let is_end = byte == b'"' && !is_escaped;
            is_escaped = byte == b'\\' && !is_escaped;
            is_end
        });
        let end = start + length.ok_or_else(|| self.incomplete())?;
        self.at = end + 1;
        Ok(Datum::Text(Cow::Borrowed(&self.text[start..end])))
    }

    fn list(&mut self, close: u8) -> Result<Datum<'a>, SyntaxError> {
        self.nested(|scanner| {
            scanner.at += 1;
            let mut elements = Vec::new();
            while scanner.has_element(elements.is_empty(), close)? {
                elements.push(scanner.datum()?);
            }
            Ok(Datum::List(elements))
        })
    }

    fn map(&mut self) -> Result<Datum<'a>, SyntaxError> {
        self.nested(|scanner| {
            scanner.at += 1;
            let mut entries = Vec::new();
            while scanner.has_element(entries.is_empty(), b'}')? {
                let key = scanner.datum()?;
                scanner.colon()?;
                entries.push((key, scanner.datum()?));
            }
            Ok(Datum::Map(entries))
        })
    }

    /// Moves to the next element of a list or map. Returns `false` after its end.
    pub fn has_element(&mut self, is_first: bool, close: u8) -> Result<bool, SyntaxError> {
        self.skip_space()?;
        match self.peek() {
            None => Err(self.incomplete()),
            Some(byte) if byte == close => {
                self.at += 1;
                Ok(false)
            }
            Some(b',') if self.notation == Notation::Json && !is_first => {
                self.at += 1;
                Ok(true)
            }
            Some(_) if self.notation == Notation::Json && !is_first => {
                Err(self.error(self.at, "expected a comma"))
            }
            Some(_) => Ok(true),
        }
    }

    /// Reads the name of a map's entry, as far as the value.
    pub fn name(&mut self) -> Result<Cow<'a, str>, SyntaxError> {
        self.skip_space()?;
        let at = self.at;
        if self.peek() == Some(b'"') {
            let name = self.string()?;
            self.colon()?;
            return Ok(name);
        }
        let name = match self.datum()? {
            Datum::Text(name) | Datum::Keyword(name) => name,
            other => return Err(self.error(at, format!("`{other}` is no name of a field"))),
        };
        self.colon()?;
        Ok(name)
    }

    #[inline]
    fn colon(&mut self) -> Result<(), SyntaxError> {
        if self.notation == Notation::Edn {
            return Ok(());
        }
        self.skip_space()?;
        match self.peek() {
            Some(b':') => {
                self.at += 1;
                Ok(())
            }
            Some(_) => Err(self.error(self.at, "expected a colon")),
            None => Err(self.incomplete()),
        }
    }

    fn string(&mut self) -> Result<Cow<'a, str>, SyntaxError> {
        let start = self.at + 1;
        let bytes = self.text.as_bytes();
        let end = bytes[start..]
            .iter()
            .position(|byte| matches!(byte, b'"' | b'\\' | b'\n'));
        let end = start + end.ok_or_else(|| self.incomplete())?;
        if bytes[end] == b'"' {
            self.at = end + 1;
            return Ok(Cow::Borrowed(&self.text[start..end]));
        }
        let mut text = self.text[start..end].to_owned();
        self.at = end;
        loop {
            let rest = &self.text[self.at..];
            let plain = rest
                .find(['"', '\\', '\n'])
                .ok_or_else(|| self.incomplete())?;
            text.push_str(&rest[..plain]);
            self.at += plain + 1;
            if rest.as_bytes()[plain] == b'"' {
                return Ok(Cow::Owned(text));
            }
            match rest.as_bytes()[plain] {
                b'\\' => text.push(self.escape()?),
                _ if self.text[self.at..]
                    .lines()
                    .next()
                    .is_some_and(begins_event) =>
                {
                    return Err(self.error(
                        start - 1,
                        "the string reaches into the next event; close its quote",
                    ));
                }
                _ => text.push('\n'),
            }
        }
    }

    /// Reads an escape after its backslash.
    fn escape(&mut self) -> Result<char, SyntaxError> {
        let byte = self.peek().ok_or_else(|| self.incomplete())?;
        let escaped = match byte {
            b'"' | b'\\' | b'/' => byte as char,
            b'n' => '\n',
            b't' => '\t',
            b'r' => '\r',
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'u' => {
                self.at += 1;
                return self.unicode();
            }
            // The position stays in front of the letter, which may take several bytes.
            _ => return Err(self.error(self.at, "unknown escape")),
        };
        self.at += 1;
        Ok(escaped)
    }

    fn unicode(&mut self) -> Result<char, SyntaxError> {
        let start = self.at;
        let high = self.four_digits()?;
        let is_pair = (0xd800..0xdc00).contains(&high) && self.text[self.at..].starts_with("\\u");
        let code = match is_pair {
            true => {
                self.at += 2;
                match self.four_digits()? {
                    low @ 0xdc00..0xe000 => 0x1_0000 + ((high - 0xd800) << 10) + (low - 0xdc00),
                    _ => high,
                }
            }
            false => high,
        };
        char::from_u32(code).ok_or_else(|| self.error(start, "half of a character"))
    }

    fn four_digits(&mut self) -> Result<u32, SyntaxError> {
        let digits = self.text.as_bytes().get(self.at..self.at + 4);
        let digits = digits.ok_or_else(|| self.incomplete())?;
        let value = digits.iter().try_fold(0, |value, digit| {
            Some(value * 16 + (*digit as char).to_digit(16)?)
        });
        let value = value.ok_or_else(|| self.error(self.at, "expected four hexadecimal digits"))?;
        self.at += 4;
        Ok(value)
    }

    /// Reads a number, a keyword, or a name such as `true`.
    fn token(&mut self) -> Result<Datum<'a>, SyntaxError> {
        let start = self.at;
        let bytes = self.text.as_bytes();
        let length = bytes[start..].iter().copied().position(is_delimiter);
        let end = length.map_or(bytes.len(), |length| start + length);
        let token = &self.text[start..end];
        self.at = end;
        let first = token.as_bytes().first().copied().unwrap_or(b' ');
        let is_number = first.is_ascii_digit()
            || (matches!(first, b'-' | b'+')
                && token[1..].starts_with(|c: char| c.is_ascii_digit()));
        match (self.notation, token) {
            _ if is_number && self.is_number(token) => Ok(Datum::Number(Cow::Borrowed(token))),
            (_, "true") => Ok(Datum::Flag(true)),
            (_, "false") => Ok(Datum::Flag(false)),
            (Notation::Json, "null") | (Notation::Edn, "nil") => Ok(Datum::Nil),
            // The line may end within a name.
            (Notation::Json, _) if end == bytes.len() && is_start_of_name(token) => {
                Err(self.incomplete())
            }
            (Notation::Edn, _) if !is_number && !token.is_empty() && token != ":" => {
                let name = token.strip_prefix(':').unwrap_or(token);
                Ok(Datum::Keyword(Cow::Borrowed(name)))
            }
            _ => {
                let wrong = self.text[start..].chars().next().unwrap_or(' ');
                let shown = if token.is_empty() {
                    wrong.to_string()
                } else {
                    token.chars().take(20).collect()
                };
                Err(self.error(start, format!("`{shown}` is no value")))
            }
        }
    }
}

impl Scanner<'_> {
    /// Returns whether a token that begins like a number is one. Clojure also writes `1N`, `0x1f`, `1.5M` and `1/3`.
    fn is_number(&self, token: &str) -> bool {
        match self.notation {
            _ if token.bytes().all(|byte| byte.is_ascii_digit()) => true,
            Notation::Json => token.parse::<f64>().is_ok(),
            Notation::Edn if token.trim_start_matches('-').starts_with("0x") => {
                let digits = &token.trim_start_matches('-')[2..];
                !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
            }
            Notation::Edn => {
                let token = token.trim_end_matches(['N', 'M']);
                token.split('/').all(|part| part.parse::<f64>().is_ok())
            }
        }
    }
}

/// Returns whether a line looks like the beginning of an event.
pub(super) fn begins_event(line: &str) -> bool {
    line.trim_start().starts_with(['{', '#']) && line.contains("process")
}

fn is_start_of_name(token: &str) -> bool {
    !token.is_empty()
        && ["true", "false", "null"]
            .iter()
            .any(|name| name.starts_with(token))
}

fn is_delimiter(byte: u8) -> bool {
    matches!(
        byte,
        b' ' | b'\t' | b'\n' | b'\r' | b',' | b';' | b'"' | b'[' | b']' | b'{' | b'}' | b'(' | b')'
    )
}
