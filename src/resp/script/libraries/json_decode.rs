//! `cjson.decode`, with the default settings and the messages of Redis' `cjson`.
//!
//! It accepts more than JSON: any bytes in strings, and the numbers of C's `strtod`. A zero byte ends the text.

use mlua::{LuaString, MultiValue, Table, Value};

use super::{LibraryCall, buffer::OutputBuffer, json_encode::DEPTH_MAX, refusal};

enum JsonToken {
    /// A bracket, a colon, a comma, or zero for the end.
    Mark(u8),
    /// A string, a number, a boolean or null.
    Scalar(Value),
    /// Bytes that are no token, with their description.
    Invalid(&'static str),
}

struct JsonDecoder<'a> {
    call: &'a LibraryCall<'a>,
    text: &'a [u8],
    /// The offset of the next byte.
    next: usize,
    /// The offset of the last token, or of the fault within it.
    token_start: usize,
}

/// Returns the value of the JSON text in the one argument.
pub(super) fn decode(call: &LibraryCall) -> mlua::Result<MultiValue> {
    if call.arguments.len() != 1 {
        return Err(call.bad_argument(1, "expected 1 argument"));
    }
    let text = call.text(0)?.as_bytes();
    call.meter.charge_call(text.len())?;
    if matches!(*text, [0, _, ..] | [_, 0, ..]) {
        return Err(refusal("JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut decoder = JsonDecoder {
        call,
        text: &text,
        next: 0,
        token_start: 0,
    };
    let first = decoder.token()?;
    let value = decoder.value(first, 0)?;
    match decoder.token()? {
        JsonToken::Mark(0) => call.results(value),
        other => Err(decoder.unexpected("the end", &other)),
    }
}

fn starts_with_word(text: &[u8], word: &str) -> bool {
    let start = text.get(..word.len());
    start.is_some_and(|start| start.eq_ignore_ascii_case(word.as_bytes()))
}

fn count_while(text: &[u8], is_wanted: fn(&u8) -> bool) -> usize {
    text.iter().take_while(|byte| is_wanted(byte)).count()
}

fn sign_length(text: &[u8]) -> usize {
    usize::from(matches!(text, [b'+' | b'-', ..]))
}

/// Returns the length of the digits at the start of a text, with their point and their exponent; 0 without digits.
fn digits_length(text: &[u8], is_digit: fn(&u8) -> bool, exponent_letter: &str) -> usize {
    let mut length = count_while(text, is_digit);
    if text.get(length) == Some(&b'.') {
        length += 1 + count_while(&text[length + 1..], is_digit);
    }
    if matches!(text[..length], [] | [b'.']) {
        return 0;
    }
    if !starts_with_word(&text[length..], exponent_letter) {
        return length;
    }
    let exponent = length + 1 + sign_length(&text[length + 1..]);
    match count_while(&text[exponent..], u8::is_ascii_digit) {
        0 => length,
        digits => exponent + digits,
    }
}

/// Returns the code of a `\uXXXX` at the start of a text.
fn code_unit(text: &[u8]) -> Option<u32> {
    let mut digits = text.strip_prefix(b"\\u")?.get(..4)?.iter();
    digits.try_fold(0, |code, digit| {
        Some(code * 16 + char::from(*digit).to_digit(16)?)
    })
}

/// Returns the character of a `\uXXXX` or of a surrogate pair at the start of a text, and the length of its escape.
fn unicode_escape(text: &[u8]) -> Option<(char, usize)> {
    match code_unit(text)? {
        high @ 0xD800..0xDC00 => {
            let low = code_unit(&text[6..]).filter(|low| (0xDC00..0xE000).contains(low))?;
            Some((
                char::from_u32(0x10000 + ((high - 0xD800) << 10) + (low - 0xDC00))?,
                12,
            ))
        }
        code => Some((char::from_u32(code)?, 6)),
    }
}

/// Returns the character of the escape at the start of a text, and the length of the escape. Errors: its description.
fn escape(text: &[u8]) -> Result<(char, usize), &'static str> {
    let character = match text.get(1) {
        Some(byte @ (b'"' | b'\\' | b'/')) => char::from(*byte),
        Some(b'b') => '\x08',
        Some(b't') => '\t',
        Some(b'n') => '\n',
        Some(b'f') => '\x0c',
        Some(b'r') => '\r',
        Some(b'u') => return unicode_escape(text).ok_or("invalid unicode escape code"),
        _ => return Err("invalid escape code"),
    };
    Ok((character, 2))
}

impl<'a> JsonDecoder<'a> {
    /// Reads the value that begins with a token, and lies within so many tables.
    fn value(&mut self, first: JsonToken, depth: usize) -> mlua::Result<Value> {
        self.call.charge_value(0)?;
        match first {
            JsonToken::Scalar(value) => Ok(value),
            JsonToken::Mark(b'[' | b'{') if depth == DEPTH_MAX => Err(refusal(format_args!(
                "Found too many nested data structures ({}) at character {}",
                depth + 1,
                self.next
            ))),
            JsonToken::Mark(b'[') => self.table(b']', depth + 1).map(Value::Table),
            JsonToken::Mark(b'{') => self.table(b'}', depth + 1).map(Value::Table),
            other => Err(self.unexpected("value", &other)),
        }
    }

    /// Reads the members of an array or an object, up to its closing bracket.
    fn table(&mut self, close: u8, depth: usize) -> mlua::Result<Table> {
        let table = self.call.lua.create_table()?;
        let mut token = self.token()?;
        if matches!(token, JsonToken::Mark(mark) if mark == close) {
            return Ok(table);
        }
        let mut count = 0;
        loop {
            count += 1;
            let mut key = Value::Integer(count);
            if close == b'}' {
                key = Value::String(self.key(token)?);
                token = self.token()?;
            }
            table.raw_set(key, self.value(token, depth)?)?;
            match self.token()? {
                JsonToken::Mark(b',') => token = self.token()?,
                JsonToken::Mark(mark) if mark == close => return Ok(table),
                other if close == b'}' => {
                    return Err(self.unexpected("comma or object end", &other));
                }
                other => return Err(self.unexpected("comma or array end", &other)),
            }
        }
    }

    /// Returns the key that a token is, and reads its colon.
    fn key(&mut self, token: JsonToken) -> mlua::Result<LuaString> {
        let JsonToken::Scalar(Value::String(key)) = token else {
            return Err(self.unexpected("object key string", &token));
        };
        match self.token()? {
            JsonToken::Mark(b':') => Ok(key),
            other => Err(self.unexpected("colon", &other)),
        }
    }

    fn rest(&self) -> &'a [u8] {
        &self.text[self.next..]
    }

    /// Reads a token. It stays out of the frames of the recursion, which must be small.
    #[inline(never)]
    fn token(&mut self) -> mlua::Result<JsonToken> {
        self.next += count_while(self.rest(), |byte| {
            matches!(byte, b' ' | b'\t' | b'\n' | b'\r')
        });
        self.token_start = self.next;
        let (token, length) = match self.rest() {
            [] | [0, ..] => (JsonToken::Mark(0), 0),
            [mark @ (b'[' | b']' | b'{' | b'}' | b':' | b','), ..] => (JsonToken::Mark(*mark), 1),
            [b'"', ..] => return self.string(),
            [b'+' | b'-' | b'0'..=b'9', ..] => return self.number(),
            rest if rest.starts_with(b"true") => (JsonToken::Scalar(Value::Boolean(true)), 4),
            rest if rest.starts_with(b"false") => (JsonToken::Scalar(Value::Boolean(false)), 5),
            rest if rest.starts_with(b"null") => (JsonToken::Scalar(Value::NULL), 4),
            rest if starts_with_word(rest, "inf") || starts_with_word(rest, "nan") => {
                return self.number();
            }
            _ => (JsonToken::Invalid("invalid token"), 0),
        };
        self.next += length;
        Ok(token)
    }

    fn number(&mut self) -> mlua::Result<JsonToken> {
        let is_negative = self.rest().starts_with(b"-");
        self.next += sign_length(self.rest());
        let Some((magnitude, length)) = self.magnitude()? else {
            return Ok(JsonToken::Invalid("invalid number"));
        };
        self.next += length;
        Ok(JsonToken::Scalar(Value::Number(if is_negative {
            -magnitude
        } else {
            magnitude
        })))
    }

    /// Returns the next number without a sign, and the length of its text.
    fn magnitude(&self) -> mlua::Result<Option<(f64, usize)>> {
        let rest = self.rest();
        if let Some(word) = ["infinity", "inf"]
            .iter()
            .find(|word| starts_with_word(rest, word))
        {
            return Ok(Some((f64::INFINITY, word.len())));
        }
        if starts_with_word(rest, "nan") {
            let payload = rest[3..].strip_prefix(b"(").and_then(|payload| {
                let length = count_while(payload, |byte| {
                    byte.is_ascii_alphanumeric() || *byte == b'_'
                });
                (payload.get(length) == Some(&b')')).then_some(length + 2)
            });
            return Ok(Some((f64::NAN, 3 + payload.unwrap_or(0))));
        }
        if starts_with_word(rest, "0x")
            && let digits @ 1.. = digits_length(&rest[2..], u8::is_ascii_hexdigit, "p")
        {
            let text = Value::String(self.call.lua.create_string(&rest[..2 + digits])?);
            return Ok(self
                .call
                .lua
                .coerce_number(text)?
                .map(|number| (number, 2 + digits)));
        }
        let length = digits_length(rest, u8::is_ascii_digit, "e");
        let number = str::from_utf8(&rest[..length])
            .ok()
            .and_then(|text| text.parse().ok());
        Ok(number.map(|number| (number, length)))
    }

    fn string(&mut self) -> mlua::Result<JsonToken> {
        self.next += 1;
        let lua = self.call.lua;
        let mut plain = self.plain_bytes();
        // A string without escapes needs no buffer.
        if self.rest().starts_with(b"\"") {
            self.next += 1;
            return Ok(JsonToken::Scalar(Value::String(lua.create_string(plain)?)));
        }
        let mut output = OutputBuffer::new(lua)?;
        let fault = loop {
            output.push(plain)?;
            match self.rest().first() {
                Some(b'"') => {
                    self.next += 1;
                    return Ok(JsonToken::Scalar(Value::String(output.finish(lua)?)));
                }
                Some(b'\\') => match escape(self.rest()) {
                    Ok((character, length)) => {
                        output.push(character.encode_utf8(&mut [0; 4]).as_bytes())?;
                        self.next += length;
                    }
                    Err(fault) => break fault,
                },
                _ => break "unexpected end of string",
            }
            plain = self.plain_bytes();
        };
        self.token_start = self.next;
        Ok(JsonToken::Invalid(fault))
    }

    /// Reads the bytes of a string up to its end or its next escape.
    fn plain_bytes(&mut self) -> &'a [u8] {
        let rest = self.rest();
        let length = count_while(rest, |byte| !matches!(byte, b'"' | b'\\' | 0));
        self.next += length;
        &rest[..length]
    }

    fn unexpected(&self, expected: &str, token: &JsonToken) -> mlua::Error {
        let found = match token {
            JsonToken::Mark(b'[') => "T_ARR_BEGIN",
            JsonToken::Mark(b']') => "T_ARR_END",
            JsonToken::Mark(b'{') => "T_OBJ_BEGIN",
            JsonToken::Mark(b'}') => "T_OBJ_END",
            JsonToken::Mark(b':') => "T_COLON",
            JsonToken::Mark(b',') => "T_COMMA",
            JsonToken::Mark(_) => "T_END",
            JsonToken::Scalar(Value::String(_)) => "T_STRING",
            JsonToken::Scalar(Value::Number(_)) => "T_NUMBER",
            JsonToken::Scalar(Value::Boolean(_)) => "T_BOOLEAN",
            JsonToken::Scalar(_) => "T_NULL",
            JsonToken::Invalid(fault) => fault,
        };
        refusal(format_args!(
            "Expected {expected} but found {found} at character {}",
            self.token_start + 1
        ))
    }
}
