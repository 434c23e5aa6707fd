//! The values of a history as numbers, which are cheap to compare and to store.

use std::cell::OnceCell;

use rustc_hash::FxHashMap;

use crate::input::Datum;

/// The number of a value. Two values are equal exactly if their numbers are.
pub(super) type ValueNumber = u32;

/// The mark of an unused place among the small integers.
const UNUSED: ValueNumber = ValueNumber::MAX;

/// The greatest number of values that the text of a list has.
const LISTED_MAX: usize = 8;

/// The numbers of all values of a history, from 0.
#[derive(Default)]
pub(super) struct ValueTable {
    /// The numbers of integers by their value. Most histories count upwards, so this spares a lookup at a random address.
    small: Vec<ValueNumber>,
    /// The numbers of the other values by their canonical text: of single ones, and of lists and maps.
    texts: [FxHashMap<Box<str>, ValueNumber>; 2],
    count: ValueNumber,
    names: OnceCell<Vec<String>>,
}

impl ValueTable {
    /// Returns the number of a value. Errors: it is `nil`.
    pub fn number(&mut self, value: &Datum<'_>) -> Result<ValueNumber, String> {
        if *value == Datum::Nil {
            return Err("expected a value, not nil".to_owned());
        }
        let text = value.canonical();
        if let Some(number) = self.find_text(&text, value.is_composed()) {
            return Ok(number);
        }
        // The list is at most a few times longer than the number of values.
        match index(&text).filter(|at| *at < 8 * self.count as usize + 4_096) {
            Some(at) => {
                self.small.resize(self.small.len().max(at + 1), UNUSED);
                self.small[at] = self.count;
            }
            None => {
                self.texts[usize::from(value.is_composed())].insert(text.into(), self.count);
            }
        }
        self.count += 1;
        Ok(self.count - 1)
    }

    /// Returns the number of a value that has one.
    pub fn find(&self, value: &Datum<'_>) -> Option<ValueNumber> {
        self.find_text(&value.canonical(), value.is_composed())
    }

    fn find_text(&self, text: &str, is_composed: bool) -> Option<ValueNumber> {
        let small = index(text).and_then(|at| self.small.get(at));
        let small = small.filter(|number| **number != UNUSED);
        let texts = &self.texts[usize::from(is_composed)];
        small.or_else(|| texts.get(text)).copied()
    }

    /// Returns the numbers of a list's elements; `nil` has none. Errors: the value is no list.
    pub fn numbers(&mut self, list: &Datum<'_>) -> Result<Vec<ValueNumber>, String> {
        let elements = match list {
            Datum::Nil => &[][..],
            Datum::List(elements) => elements,
            other => {
                return Err(format!(
                    "expected a list of elements, not {}",
                    other.brief()
                ));
            }
        };
        let mut numbers = Vec::with_capacity(elements.len());
        for element in elements {
            numbers.push(self.number(element)?);
        }
        Ok(numbers)
    }

    /// Returns a value as text. No value may be added afterwards.
    pub fn name(&self, number: ValueNumber) -> &str {
        let names = self.names.get_or_init(|| {
            let mut names = vec![String::new(); self.count as usize];
            for (value, number) in self.small.iter().enumerate() {
                if *number != UNUSED {
                    names[*number as usize] = value.to_string();
                }
            }
            for (text, number) in self.texts.iter().flatten() {
                names[*number as usize] = Datum::Keyword(text[..].into()).brief();
            }
            names
        });
        &names[number as usize]
    }

    /// Returns a list of values as text, without the middle of a long one.
    pub fn list<'a, I>(&self, numbers: I) -> String
    where
        I: ExactSizeIterator<Item = &'a ValueNumber> + Clone,
    {
        let length = numbers.len();
        let text = |numbers: &mut dyn Iterator<Item = &ValueNumber>| {
            let names: Vec<&str> = numbers.map(|number| self.name(*number)).collect();
            names.join(" ")
        };
        match length {
            ..=LISTED_MAX => format!("[{}]", text(&mut numbers.clone())),
            _ => format!(
                "[{} … {}] ({length} elements)",
                text(&mut numbers.clone().take(LISTED_MAX / 2)),
                text(&mut numbers.skip(length - LISTED_MAX / 2))
            ),
        }
    }
}

/// Returns the integer of which `text` is the usual spelling.
fn index(text: &str) -> Option<usize> {
    let is_usual = matches!(text.as_bytes(), [b'0'] | [b'1'..=b'9', ..]);
    text.parse().ok().filter(|_| is_usual)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_integer_keeps_its_number_when_it_becomes_small() {
        let mut values = ValueTable::default();
        let mut number = |text: String| values.number(&Datum::Text(text.into())).unwrap();
        let early = number("5000".to_owned());
        let all: Vec<_> = (0..6_000).map(|value| number(value.to_string())).collect();
        assert_eq!(all[5_000], early);
        for other in ["+5", "05", ""] {
            assert!(!all.contains(&number(other.to_owned())), "{other}");
        }
        assert_eq!(values.name(early), "5000");
        assert_eq!(
            values.list(all.iter()),
            "[0 1 2 3 … 5996 5997 5998 5999] (6000 elements)"
        );
    }
}
