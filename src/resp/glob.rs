//! Redis' patterns: `*`, `?`, `[a-z]`, `[^a]`, and `\` before a literal byte.

use crate::env::Pace;

/// The number of steps of a match between two pauses.
const STEPS: usize = 1_024;

/// A match in progress. Its time is at most the product of the lengths of pattern and text.
struct GlobMatch<'a> {
    pattern: &'a [u8],
    text: &'a [u8],
    /// The rest of the pattern behind the last star, and the text that the star has not taken.
    star: Option<(&'a [u8], &'a [u8])>,
}

impl<'a> GlobMatch<'a> {
    fn new(pattern: &'a [u8], text: &'a [u8]) -> Self {
        GlobMatch {
            pattern,
            text,
            star: None,
        }
    }

    /// Takes some steps. Returns the result once it is known.
    fn advance(&mut self) -> Option<bool> {
        for _ in 0..STEPS {
            match self.pattern {
                [b'*'] => return Some(true),
                [b'*', rest @ ..] => {
                    (self.pattern, self.star) = (rest, Some((rest, self.text)));
                    continue;
                }
                _ => {}
            }
            let Some((byte, later)) = self.text.split_first() else {
                return Some(self.pattern.is_empty());
            };
            (self.pattern, self.text) = match (take_byte(self.pattern, *byte), self.star) {
                (Some(rest), _) => (rest, later),
                (None, Some((rest, [_, untaken @ ..]))) => *self.star.insert((rest, untaken)),
                (None, _) => return Some(false),
            };
        }
        None
    }
}

/// Returns true if a pattern matches the whole of a short text.
pub(crate) fn is_match(pattern: &[u8], text: &[u8]) -> bool {
    let mut search = GlobMatch::new(pattern, text);
    loop {
        if let Some(is_match) = search.advance() {
            return is_match;
        }
    }
}

/// Does the same for a text of any length, and lets other tasks run meanwhile.
pub(crate) async fn is_match_paced(pattern: &[u8], text: &[u8], pace: &mut Pace) -> bool {
    let mut search = GlobMatch::new(pattern, text);
    loop {
        pace.step().await;
        if let Some(is_match) = search.advance() {
            return is_match;
        }
    }
}

/// Returns the rest of a pattern whose first element matches a byte.
fn take_byte(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let (is_match, rest) = match pattern {
        [] => return None,
        [b'?', rest @ ..] => (true, rest),
        [b'[', b'^', class @ ..] => {
            let (is_in, rest) = take_class(class, byte);
            (!is_in, rest)
        }
        [b'[', class @ ..] => take_class(class, byte),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => (*literal == byte, rest),
    };
    is_match.then_some(rest)
}

/// Returns true if a class contains a byte, and the pattern behind the class.
fn take_class(mut class: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut is_in = false;
    loop {
        let (low, high, rest) = match class {
            [] => return (is_in, class),
            [b']', rest @ ..] => return (is_in, rest),
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [a, b'-', b, rest @ ..] => (a.min(b), a.max(b), rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        is_in |= (*low..=*high).contains(&byte);
        class = rest;
    }
}

/// Returns the bytes with which every match begins.
pub(crate) fn literal_prefix(mut pattern: &[u8]) -> Vec<u8> {
    let mut prefix = Vec::new();
    loop {
        match pattern {
            [] | [b'*' | b'?' | b'[', ..] => return prefix,
            [b'\\', literal, rest @ ..] | [literal, rest @ ..] => {
                prefix.push(*literal);
                pattern = rest;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, matching, other) in [
            ("h?llo", "hallo", "hllo"),
            ("h*llo*", "heeello", "hell"),
            ("h[ae]llo", "hello", "hillo"),
            ("h[^e]llo", "hallo", "hello"),
            ("h[b-a]llo", "hbllo", "hcllo"),
            ("a\\*b", "a*b", "axb"),
            ("*a*b", "xaxab", "xaxa"),
            ("[ab", "b", "c"),
        ] {
            assert!(
                is_match(pattern.as_bytes(), matching.as_bytes()),
                "{pattern}"
            );
            assert!(!is_match(pattern.as_bytes(), other.as_bytes()), "{pattern}");
            assert!(
                matching
                    .as_bytes()
                    .starts_with(&literal_prefix(pattern.as_bytes()))
            );
        }
        assert!(!is_match("a*".repeat(50).as_bytes(), &[b'a'; 49]));
    }
}
