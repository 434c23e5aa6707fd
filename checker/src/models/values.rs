//! The values of a history as numbers, which are cheap to compare and to store.

use rustc_hash::FxHashMap;

use crate::input::Datum;

/// The number of a value. Two values are equal exactly if their numbers are.
pub(super) type ValueNumber = u32;

/// The mark of an unused place among the small integers.
const UNUSED: ValueNumber = ValueNumber::MAX;

/// The numbers of all values of a history, from 0.
#[derive(Default)]
pub(super) struct ValueTable {
    /// The numbers of integers by their value. Most histories count upwards, so this spares a lookup at a random address.
    small: Vec<ValueNumber>,
    /// The numbers of the other values by their canonical text: of single ones, and of lists and maps.
    texts: [FxHashMap<Box<str>, ValueNumber>; 2],
    count: ValueNumber,
}

impl ValueTable {
    /// Returns the number of a value. Errors: it is `nil`.
    pub fn number(&mut self, value: &Datum<'_>) -> Result<ValueNumber, String> {
        if *value == Datum::Nil {
            return Err("expected a value, not nil".to_owned());
        }
        if let Some(number) = self.find(value) {
            return Ok(number);
        }
        let text = value.canonical();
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
        let text = value.canonical();
        let small = index(&text).and_then(|at| self.small.get(at));
        let small = small.filter(|number| **number != UNUSED);
        let texts = &self.texts[usize::from(value.is_composed())];
        small.or_else(|| texts.get(&*text)).copied()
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
    }
}
