//! Values without a description of their own as text: their fields, without the syntax and the type names of Rust.

use std::{fmt::Debug, str::Chars};

/// The ends of the lines of fields that have their default values.
const DEFAULTS: [&str; 6] = [
    ": 0,", ": false,", ": None,", ": [],", ": \"\",", ": b\"\",",
];

/// Describes a value with all of its fields, such as `{key: "a", node: n2, previous: none}`.
pub fn describe_value(value: &(impl Debug + ?Sized)) -> String {
    without_syntax(&format!("{value:?}"))
}

/// Describes a message of the API on one line, without the fields that have their default values.
pub fn describe_api_message(message: &impl Debug) -> String {
    let text = format!("{message:#?}");
    let is_noise = |line: &str| {
        DEFAULTS.iter().any(|default| line.ends_with(default)) || line.starts_with("cluster_id")
    };
    let lines = text.lines().map(str::trim).filter(|line| !is_noise(line));
    without_syntax(&Vec::from_iter(lines).join(" "))
}

/// Removes the names of structs, `Some` and the prefixes of byte strings from a `Debug` text, and spells ids as everywhere else.
fn without_syntax(debug: &str) -> String {
    let mut text = String::with_capacity(debug.len());
    // The text that closes each open parenthesis.
    let mut closers = Vec::new();
    let mut chars = debug.chars();
    while let Some(char) = chars.next() {
        match char {
            '"' => {
                strip_word(&mut text, "b");
                copy_string(&mut chars, &mut text);
            }
            '(' => closers.push(open_parenthesis(&mut text)),
            '{' => {
                strip_struct_name(&mut text);
                text.push('{');
            }
            ')' | ']' | '}' => {
                text.truncate(text.trim_end_matches([',', ' ']).len());
                let closer = (char == ')').then(|| closers.pop()).flatten();
                text.extend(closer.unwrap_or(Some(char)));
            }
            ' ' if is_after_opening(debug, &chars) => {}
            _ => text.push(char),
        }
        if !chars.as_str().starts_with(char::is_alphanumeric) && strip_word(&mut text, "None") {
            text.push_str("none");
        }
    }
    text
}

/// Returns true if the space that was just taken from `rest` follows an opening bracket.
fn is_after_opening(debug: &str, rest: &Chars<'_>) -> bool {
    let before = debug.len() - rest.as_str().len() - 1;
    debug[..before].ends_with(['(', '[', '{'])
}

/// Begins a tuple after the name at the end of `text`. Returns the character that will close it.
fn open_parenthesis(text: &mut String) -> Option<char> {
    for (name, prefix) in [("Some", ""), ("NodeId", "n"), ("ShardId", "s")] {
        if strip_word(text, name) {
            text.push_str(prefix);
            return None;
        }
    }
    text.push('(');
    Some(')')
}

/// Copies a string, whose opening quote was taken, up to its closing quote.
fn copy_string(chars: &mut Chars<'_>, text: &mut String) {
    text.push('"');
    while let Some(char) = chars.next() {
        text.push(char);
        match char {
            '\\' => text.extend(chars.next()),
            '"' => return,
            _ => {}
        }
    }
}

/// Removes the last word of `text` if it is `word`. Returns true if it was.
fn strip_word(text: &mut String, word: &str) -> bool {
    let before = text.strip_suffix(word);
    let before = before.filter(|before| !before.ends_with(char::is_alphanumeric));
    let Some(length) = before.map(str::len) else {
        return false;
    };
    text.truncate(length);
    true
}

/// Removes the name and the space before the fields of a struct.
fn strip_struct_name(text: &mut String) {
    let named = text.strip_suffix(' ');
    if let Some(named) = named.filter(|named| named.ends_with(char::is_alphanumeric)) {
        text.truncate(named.trim_end_matches(char::is_alphanumeric).len());
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use sisyphus::types::{NodeId, ShardId};

    use super::*;

    #[test]
    fn a_value_has_no_type_names_and_the_usual_ids() {
        #[derive(Debug)]
        #[expect(dead_code, reason = "the fields are only printed")]
        struct Replica {
            place: Option<(NodeId, ShardId)>,
            keys: Vec<Option<Bytes>>,
        }
        let replica = Replica {
            place: Some((NodeId(2), ShardId(1))),
            keys: vec![Some(Bytes::from("Some(\" None }")), None],
        };
        assert_eq!(
            describe_value(&replica),
            r#"{place: (n2, s1), keys: ["Some(\" None }", none]}"#
        );
    }
}
