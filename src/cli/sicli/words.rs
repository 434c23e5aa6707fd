//! The words of a line of `sicli txn` or `sicli repl`, with the quotes of etcdctl.
//!
//! Single quotes enclose any text verbatim. Double quotes have the escapes of Go, so a word may be any bytes. Elsewhere a
//! backslash is a letter.

use std::{ffi::OsString, os::unix::ffi::OsStringExt};

/// Splits a line into words. Errors: the defect, and the remedy.
pub(super) fn words(line: &str) -> Result<Vec<OsString>, String> {
    let (mut words, mut rest) = (Vec::new(), line.trim_start());
    while !rest.is_empty() {
        let (word, behind) = first_word(rest, char::is_whitespace)?;
        words.push(OsString::from_vec(word));
        rest = behind.trim_start();
    }
    Ok(words)
}

/// Returns the word at the beginning of a text, and the text behind it. One without quotes ends before a letter that `is_end`.
pub(super) fn first_word(text: &str, is_end: fn(char) -> bool) -> Result<(Vec<u8>, &str), String> {
    let unclosed = || "a quote is not closed".to_owned();
    if let Some(quoted) = text.strip_prefix('\'') {
        let (word, rest) = quoted.split_once('\'').ok_or_else(unclosed)?;
        return Ok((word.into(), rest));
    }
    let Some(mut rest) = text.strip_prefix('"') else {
        let (word, rest) = text.split_at(text.find(is_end).unwrap_or(text.len()));
        return Ok((word.into(), rest));
    };
    let mut word = Vec::new();
    loop {
        let (plain, special) = rest.split_at(rest.find(['"', '\\']).ok_or_else(unclosed)?);
        word.extend(plain.as_bytes());
        let Some(escape) = special.strip_prefix('\\') else {
            return Ok((word, &special[1..]));
        };
        rest = unescape(escape, &mut word).ok_or_else(|| {
            let letter = escape.chars().next().unwrap_or(' ');
            format!("invalid escape \\{letter}: write a backslash as \\\\, or use single quotes")
        })?;
    }
}

/// Appends the bytes of the escape with which `text` begins, after its backslash. Returns the text behind it.
fn unescape<'a>(text: &'a str, word: &mut Vec<u8>) -> Option<&'a str> {
    let number = |text: &'a str, length: usize, base: u32| {
        let (digits, rest) = text.split_at_checked(length)?;
        let is_number = digits.chars().all(|digit| digit.is_digit(base));
        Some((
            u32::from_str_radix(digits, base)
                .ok()
                .filter(|_| is_number)?,
            rest,
        ))
    };
    let (kind, behind) = text.split_at_checked(1)?;
    let (code, rest) = match kind {
        "x" => number(behind, 2, 16)?,
        "u" => number(behind, 4, 16)?,
        "U" => number(behind, 8, 16)?,
        "0" | "1" | "2" | "3" => number(text, 3, 8)?,
        _ => (
            b"\x07\x08\x0c\n\r\t\x0b\\\"'"["abfnrtv\\\"'".find(kind)?].into(),
            behind,
        ),
    };
    match kind {
        "u" | "U" => word.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).as_bytes()),
        _ => word.push(code.try_into().ok()?),
    }
    Some(rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_double_quotes_have_escapes() {
        let line = r#" put "a\nb\x41\101\xff\u00fc\"\\" 'C:\data "x"' C:\logs "" grü"ße "#;
        let expected: [&[u8]; 6] = [
            b"put",
            b"a\nbAA\xff\xc3\xbc\"\\",
            br#"C:\data "x""#,
            br"C:\logs",
            b"",
            "grü\"ße".as_bytes(),
        ];
        assert_eq!(
            words(line).unwrap(),
            expected.map(|word| OsString::from_vec(word.into()))
        );
    }

    #[test]
    fn nothing_vanishes_from_a_word() {
        for wrong in [
            r#""C:\data""#,
            r#""\x4""#,
            r#""\x+1""#,
            r#""\400""#,
            r#""\ud800""#,
            r#""\ü""#,
            r#""a\"#,
            "\"a",
            "'a",
        ] {
            assert!(words(wrong).is_err(), "{wrong}");
        }
    }
}
