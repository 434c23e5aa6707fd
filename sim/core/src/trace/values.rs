//! Two values that differ, as text around their first difference.
//!
//! Descriptions of keys and values are shortened, so two different ones may read the same. A message about a wrong
//! value therefore ends with [`describe_difference`].

use std::fmt::Debug;

use super::describe_value;

/// The number of characters that are shown before and after the first difference.
const CONTEXT_CHARS: usize = 32;

/// The shortest run of equal characters that is shown by its length, such as `.{120}`.
const RUN_CHARS_MIN: usize = 8;

/// Describes the first difference between two values: the field that contains it, and both texts around it.
pub fn describe_difference<T: Debug + ?Sized>(found: &T, expected: &T) -> String {
    let mut texts = [found, expected].map(describe_value);
    if texts[0] == texts[1] {
        // Two variants with equal fields differ in their names alone.
        texts = [found, expected].map(|value| format!("{value:?}"));
    }
    let [found, expected] = texts;
    if found == expected {
        return "no visible difference".to_owned();
    }
    let pairs = found.chars().zip(expected.chars());
    let common = pairs.take_while(|(a, b)| a == b).map(|(a, _)| a);
    let place = match path(common) {
        path if path.is_empty() => path,
        path => format!(" at {path}"),
    };
    let [found, expected] = excerpts(&found, &expected);
    format!("first difference{place}: `{found}` instead of `{expected}`")
}

/// Returns the parts of two texts around their first difference. Different texts give different excerpts.
pub fn excerpts(first: &str, second: &str) -> [String; 2] {
    let texts = [first, second].map(with_counted_runs);
    let pairs = texts[0].iter().zip(&texts[1]);
    let equal = pairs.take_while(|(a, b)| a == b).count();
    let start = equal.saturating_sub(CONTEXT_CHARS);
    texts.map(|text| {
        let end = text.len().min(equal + CONTEXT_CHARS);
        let mark = |is_cut| if is_cut { "…" } else { "" };
        let shown = text[start..end].concat();
        format!("{}{shown}{}", mark(start > 0), mark(end < text.len()))
    })
}

/// Splits a text into characters and runs. Every run of dots is counted, because reports drop them as padding.
fn with_counted_runs(text: &str) -> Vec<String> {
    let chars: Vec<char> = text.chars().collect();
    let mut parts = Vec::new();
    for run in chars.chunk_by(|a, b| a == b) {
        let least = if run[0] == '.' { 2 } else { RUN_CHARS_MIN };
        match run.len() >= least && !run[0].is_ascii_digit() {
            true => parts.push(format!("{}{{{}}}", run[0], run.len())),
            false => parts.extend(run.iter().map(char::to_string)),
        }
    }
    parts
}

/// An open bracket in the text of a value.
enum Bracket {
    /// A struct or map, with the name of its current field.
    Fields(String),
    /// A list, with the index of its current element.
    List(usize),
    /// A tuple or variant.
    Tuple,
}

/// Returns the path of the field in which the beginning of a value's text ends, such as `kvs[2].value`.
fn path(mut text: impl Iterator<Item = char>) -> String {
    let (mut open, mut word, mut is_quoted) = (Vec::new(), String::new(), false);
    while let Some(char) = text.next() {
        match (char, open.last_mut()) {
            ('\\', _) => _ = text.next(),
            ('"', _) => is_quoted = !is_quoted,
            _ if is_quoted => {}
            ('{', _) => open.push(Bracket::Fields(String::new())),
            ('[', _) => open.push(Bracket::List(0)),
            ('(', _) => open.push(Bracket::Tuple),
            ('}' | ']' | ')', _) => _ = open.pop(),
            (':', Some(Bracket::Fields(name))) => name.clone_from(&word),
            (',', Some(Bracket::Fields(name))) => name.clear(),
            (',', Some(Bracket::List(index))) => *index += 1,
            _ => {}
        }
        match char.is_alphanumeric() || char == '_' {
            true => word.push(char),
            false => word.clear(),
        }
    }
    let steps = open.iter().map(|bracket| match bracket {
        Bracket::Fields(name) if !name.is_empty() => format!(".{name}"),
        Bracket::List(index) => format!("[{index}]"),
        Bracket::Fields(_) | Bracket::Tuple => String::new(),
    });
    steps.collect::<String>().trim_start_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    #[test]
    fn a_late_difference_is_shown_with_its_field() {
        let value = |end: &str| {
            let long = "a, [b".repeat(50) + end;
            vec![String::new()..String::new(), String::new()..long]
        };
        #[derive(Debug)]
        #[expect(dead_code, reason = "the field is only printed")]
        struct Listing {
            rows: Vec<Range<String>>,
        }
        let [found, expected] = ["x", "y"].map(|end| Listing { rows: value(end) });
        let text = describe_difference(&found, &expected);
        assert!(
            text.starts_with("first difference at rows[1]: `…"),
            "{text}"
        );
        assert!(text.contains("[bx") && text.contains("[by"), "{text}");
    }

    #[test]
    fn padding_of_different_lengths_is_counted() {
        let [short, long] = [100, 101].map(|dots| format!("v1{}", ".".repeat(dots)));
        assert_eq!(excerpts(&short, &long), ["v1.{100}", "v1.{101}"]);
        assert_eq!(excerpts("", "a"), ["", "a"]);
    }
}
