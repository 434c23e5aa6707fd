//! Values packed into a string, in about the space of their text. A [`Datum`] takes ten times as much.
//!
//! A value is a letter for its kind, and then a length and the text, or a count and the parts. Lengths are ASCII, six bits to a
//! character, so that a text can be borrowed from the string.

use std::borrow::Cow;

use super::datum::Datum;

/// The bit that announces a further character of a length.
const MORE: usize = 0x40;

/// Appends a value.
pub(super) fn pack(value: &Datum<'_>, out: &mut String) {
    match value {
        Datum::Nil => out.push('n'),
        Datum::Flag(flag) => out.push(if *flag { 't' } else { 'f' }),
        Datum::Number(text) => pack_text('#', text, out),
        Datum::Text(text) => pack_text('"', text, out),
        Datum::Keyword(text) => pack_text(':', text, out),
        Datum::List(elements) => {
            pack_length('[', elements.len(), out);
            elements.iter().for_each(|element| pack(element, out));
        }
        Datum::Map(entries) => {
            pack_length('{', entries.len(), out);
            for (key, value) in entries {
                pack(key, out);
                pack(value, out);
            }
        }
    }
}

/// Appends a text that may be missing.
pub(super) fn pack_name(name: Option<&str>, out: &mut String) {
    match name {
        Some(name) => pack_text('"', name, out),
        None => out.push('n'),
    }
}

fn pack_text(kind: char, text: &str, out: &mut String) {
    pack_length(kind, text.len(), out);
    out.push_str(text);
}

fn pack_length(kind: char, mut length: usize, out: &mut String) {
    out.push(kind);
    while length >= MORE {
        out.push(char::from((MORE | (length % MORE)) as u8));
        length /= MORE;
    }
    out.push(char::from(length as u8));
}

/// The rest of a string of packed values. Reading beyond its end panics.
pub(super) struct Unpacker<'a>(pub &'a str);

impl<'a> Unpacker<'a> {
    /// Takes a value.
    pub fn value(&mut self) -> Datum<'a> {
        match self.byte() {
            b'n' => Datum::Nil,
            b'#' => Datum::Number(Cow::Borrowed(self.text())),
            b'"' => Datum::Text(Cow::Borrowed(self.text())),
            b':' => Datum::Keyword(Cow::Borrowed(self.text())),
            b'[' => Datum::List((0..self.length()).map(|_| self.value()).collect()),
            b'{' => {
                let entries = (0..self.length()).map(|_| (self.value(), self.value()));
                Datum::Map(entries.collect())
            }
            flag => Datum::Flag(flag == b't'),
        }
    }

    /// Takes a text that may be missing.
    pub fn name(&mut self) -> Option<&'a str> {
        (self.byte() != b'n').then(|| self.text())
    }

    fn text(&mut self) -> &'a str {
        let length = self.length();
        let text;
        (text, self.0) = self.0.split_at(length);
        text
    }

    fn length(&mut self) -> usize {
        match usize::from(self.byte()) {
            last @ ..MORE => last,
            part => part % MORE + self.length() * MORE,
        }
    }

    fn byte(&mut self) -> u8 {
        let byte = self.0.as_bytes()[0];
        self.0 = &self.0[1..];
        byte
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_comes_back_as_it_was() {
        for length in [0, 1, 63, 64, 4_095, 4_096, 300_000] {
            let text = Datum::Text("é".repeat(length).into());
            let list = Datum::List(vec![Datum::Flag(false); length]);
            let parts = [Datum::Nil, Datum::Flag(true), Datum::Number("-1".into())];
            let value = Datum::Map(vec![
                (text, list),
                (Datum::Keyword("n".into()), Datum::List(parts.into())),
            ]);
            let mut packed = String::new();
            pack(&value, &mut packed);
            pack_name(None, &mut packed);
            pack_name(Some(""), &mut packed);
            let mut rest = Unpacker(&packed);
            assert_eq!(rest.value(), value);
            assert_eq!((rest.name(), rest.name(), rest.0), (None, Some(""), ""));
        }
    }
}
