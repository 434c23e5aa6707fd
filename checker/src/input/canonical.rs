//! The identity of values: equal values have the same canonical text, however they were written.
//!
//! * A number is its value: `1`, `1N`, `1.0`, `0x1` and `10e-1` are equal.
//! * A number, string, keyword or flag by itself means its text, since stores return as a string what was written as a
//!   number. Within a list or map, strings keep their quotes.
//! * The order of a map's entries and of a set's elements does not count. The order of a list does.
//! * A list or map never equals a string.

use std::borrow::Cow;

use super::{
    datum::Datum,
    scanner::{Notation, Scanner},
};

/// The greatest number of zeros that are written out in a number.
const ZEROS_MAX: i64 = 400;

impl<'a> Datum<'a> {
    /// Parses a text that is one value in JSON or EDN, and nothing else.
    pub(super) fn of_whole(text: &'a str) -> Option<Datum<'a>> {
        [Notation::Json, Notation::Edn]
            .into_iter()
            .find_map(|notation| {
                let mut scanner = Scanner::new(text, notation);
                scanner.datum().ok().filter(|_| scanner.at == text.len())
            })
    }

    /// Parses a value of the command line: a list, set or map in JSON or EDN, a number, or else a string.
    pub(crate) fn of_argument(text: &'a str) -> Datum<'a> {
        let parsed = Datum::of_whole(text)
            .filter(|value| value.is_composed() || matches!(value, Datum::Number(_)));
        parsed.unwrap_or(Datum::Text(Cow::Borrowed(text)))
    }

    /// Returns whether the value is a list or a map.
    pub(crate) fn is_composed(&self) -> bool {
        matches!(self, Datum::List(_) | Datum::Map(_))
    }

    /// Returns the canonical text. Together with [`Datum::is_composed`] it identifies the value.
    pub(crate) fn canonical(&self) -> Cow<'a, str> {
        match self {
            Datum::Text(text) | Datum::Keyword(text) => text.clone(),
            Datum::Number(text) => number(text).map_or_else(|| text.clone(), Cow::Owned),
            Datum::Nil | Datum::Flag(_) => Cow::Owned(self.to_string()),
            Datum::List(elements) => {
                let elements: Vec<_> = elements.iter().map(Datum::nested).collect();
                Cow::Owned(format!("[{}]", elements.join(" ")))
            }
            Datum::Map(entries) => {
                let entry = |(key, value): &(Datum<'_>, Datum<'_>)| {
                    format!("{} {}", key.nested(), value.nested())
                };
                let mut entries: Vec<String> = entries.iter().map(entry).collect();
                entries.sort_unstable();
                Cow::Owned(format!("{{{}}}", entries.join(", ")))
            }
        }
    }

    /// Returns the canonical text of a part of a list or map.
    pub(super) fn nested(&self) -> Cow<'a, str> {
        match self {
            Datum::Text(text) => format!("{text:?}").into(),
            Datum::Keyword(name) => format!(":{name}").into(),
            other => other.canonical(),
        }
    }

    /// Returns the place of a value in a set. Shorter ones come first, so that natural numbers ascend.
    pub(super) fn rank(&self) -> (usize, Cow<'a, str>) {
        let text = self.nested();
        (text.len(), text)
    }

    /// Returns an integer, which may be written as a string.
    pub(crate) fn integer(&self) -> Option<i64> {
        let text = self.canonical();
        text.parse().ok().or_else(|| number(&text)?.parse().ok())
    }

    /// Returns the value of a map's entry.
    pub(crate) fn field(&self, name: &str) -> Option<&Datum<'a>> {
        let Datum::Map(entries) = self else {
            return None;
        };
        let found = entries
            .iter()
            .find(|(key, _)| matches!(key, Datum::Text(key) | Datum::Keyword(key) if key == name));
        found.map(|(_, value)| value)
    }
}

/// Returns a number in plain decimal form, without rounding. `None` if its text stays as it is.
fn number(text: &str) -> Option<String> {
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if is_digits(text) && (text.len() == 1 || !text.starts_with('0')) {
        return None;
    }
    let sign = if text.starts_with('-') { "-" } else { "" };
    let text = text
        .trim_start_matches(['-', '+'])
        .trim_end_matches(['N', 'M']);
    if let Some(digits) = text.strip_prefix("0x") {
        return Some(format!("{sign}{}", u128::from_str_radix(digits, 16).ok()?));
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = Some(format!("{whole}{fraction}"));
    let all = all.filter(|all| !all.is_empty() && is_digits(all))?;
    let digits = all.trim_matches('0');
    let trailing = all.len() - all.trim_end_matches('0').len();
    let exponent =
        i64::from(exponent.parse::<i32>().ok()?) - fraction.len() as i64 + trailing as i64;
    let shift = exponent.unsigned_abs() as usize;
    Some(match exponent {
        _ if digits.is_empty() => "0".to_owned(),
        _ if exponent.abs() > ZEROS_MAX => format!("{sign}{digits}e{exponent}"),
        0.. => format!("{sign}{digits}{}", "0".repeat(shift)),
        _ => {
            let padded = format!("{digits:0>width$}", width = shift + 1);
            let (whole, fraction) = padded.split_at(padded.len() - shift);
            format!("{sign}{whole}.{fraction}")
        }
    })
}
