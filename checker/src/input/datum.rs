//! Values of JSON and EDN, the notation of Clojure.

use std::{borrow::Cow, fmt};

/// The greatest number of parts of a list or map, and of characters of a text, that are shown in brief.
const PARTS_MAX: usize = 12;
const CHARACTERS_MAX: usize = 120;

/// A value. Texts are parts of the input unless they contain escapes.
#[derive(Clone, Debug, PartialEq)]
pub enum Datum<'a> {
    /// `null` or `nil`.
    Nil,
    /// `true` or `false`.
    Flag(bool),
    /// A number as it was written.
    Number(Cow<'a, str>),
    /// A string.
    Text(Cow<'a, str>),
    /// A keyword without its colon, or a symbol.
    Keyword(Cow<'a, str>),
    /// A list or vector, or a set with its elements in a canonical order.
    List(Vec<Datum<'a>>),
    /// A map, in the order of the input.
    Map(Vec<(Datum<'a>, Datum<'a>)>),
}

impl<'a> Datum<'a> {
    /// Returns a non-negative integer.
    pub fn number(&self) -> Option<u64> {
        match self {
            // Clojure may write `1N`, and a spreadsheet `1.0`.
            Datum::Number(digits) => {
                (digits.parse().ok()).or_else(|| self.canonical().parse().ok())
            }
            _ => None,
        }
    }

    /// Returns the elements of a list.
    pub fn list(&self) -> Option<&[Datum<'a>]> {
        match self {
            Datum::List(elements) => Some(elements),
            _ => None,
        }
    }

    /// Copies the parts of the input.
    pub fn into_owned(self) -> Datum<'static> {
        let owned = |text: Cow<'_, str>| Cow::Owned(text.into_owned());
        match self {
            Datum::Nil => Datum::Nil,
            Datum::Flag(flag) => Datum::Flag(flag),
            Datum::Number(text) => Datum::Number(owned(text)),
            Datum::Text(text) => Datum::Text(owned(text)),
            Datum::Keyword(text) => Datum::Keyword(owned(text)),
            Datum::List(elements) => {
                Datum::List(elements.into_iter().map(Datum::into_owned).collect())
            }
            Datum::Map(entries) => {
                let entries = entries.into_iter();
                let entries = entries.map(|(key, value)| (key.into_owned(), value.into_owned()));
                Datum::Map(entries.collect())
            }
        }
    }

    /// Returns the value as text: numbers as they were written, and composed values in a
    /// uniform notation.
    pub fn into_text(self) -> Cow<'a, str> {
        match self {
            Datum::Text(text) | Datum::Number(text) | Datum::Keyword(text) => text,
            other => Cow::Owned(other.to_string()),
        }
    }
}

impl Datum<'_> {
    /// Returns the value as text, without the middle of what is long.
    pub(crate) fn brief(&self) -> String {
        fn ends<T>(parts: &[T], text: impl Fn(&T) -> String, separator: &str) -> String {
            let join = |parts: &[T]| parts.iter().map(&text).collect::<Vec<_>>().join(separator);
            match parts.len().saturating_sub(PARTS_MAX) {
                0 | 1 => join(parts),
                more => {
                    let (first, last) = (&parts[..PARTS_MAX / 2], &parts[PARTS_MAX / 2 + more..]);
                    format!("{} … {more} more … {}", join(first), join(last))
                }
            }
        }
        match self {
            Datum::List(elements) => format!("[{}]", ends(elements, Datum::brief, " ")),
            Datum::Map(entries) => {
                let entry = |(key, value): &(Datum<'_>, Datum<'_>)| {
                    format!("{} {}", key.brief(), value.brief())
                };
                format!("{{{}}}", ends(entries, entry, ", "))
            }
            single => {
                let text = single.to_string();
                let first = text.char_indices().nth(CHARACTERS_MAX / 2);
                match first.zip(text.char_indices().nth_back(CHARACTERS_MAX / 2)) {
                    Some(((first, _), (last, _))) if first < last => {
                        format!("{}…{}", &text[..first], &text[last..])
                    }
                    _ => text,
                }
            }
        }
    }
}

impl fmt::Display for Datum<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Datum::Nil => write!(f, "nil"),
            Datum::Flag(flag) => write!(f, "{flag}"),
            Datum::Number(text) | Datum::Keyword(text) => write!(f, "{text}"),
            Datum::Text(text) => write!(f, "{text:?}"),
            Datum::List(elements) => {
                write!(f, "[")?;
                for (at, element) in elements.iter().enumerate() {
                    let space = if at == 0 { "" } else { " " };
                    write!(f, "{space}{element}")?;
                }
                write!(f, "]")
            }
            Datum::Map(entries) => {
                write!(f, "{{")?;
                for (at, (key, value)) in entries.iter().enumerate() {
                    let space = if at == 0 { "" } else { ", " };
                    write!(f, "{space}{key} {value}")?;
                }
                write!(f, "}}")
            }
        }
    }
}
