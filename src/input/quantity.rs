//! Durations, sizes and booleans.

use std::time::Duration;

use super::InvalidInput;

/// Parses a duration with its units; `0` needs none.
pub fn duration(text: &str) -> Result<Duration, InvalidInput> {
    let text = text.trim();
    // Go also writes `+1s`, `.5s`, `1.s`, and the Greek letter for micro.
    let text = text
        .strip_prefix('+')
        .unwrap_or(text)
        .replace('\u{3bc}', "\u{b5}");
    let mut padded = String::with_capacity(text.len() + 2);
    for (at, letter) in text.char_indices() {
        let is_digit = |letter: char| letter.is_ascii_digit();
        let sides = (letter == '.').then(|| {
            (
                text[..at].ends_with(is_digit),
                text[at + 1..].starts_with(is_digit),
            )
        });
        match sides {
            Some((false, true)) => padded.push_str("0."),
            Some((true, false)) => padded.push_str(".0"),
            _ => padded.push(letter),
        }
    }
    // `5M` would be five months.
    let parsed = humantime::parse_duration(&padded)
        .ok()
        .filter(|_| !text.contains('M'));
    parsed.ok_or_else(|| {
        InvalidInput::new("expected a duration such as 500ms, 1.5s, 1m30s, 6h or 7d")
    })
}

/// Parses the lifetime of a lease: a number of seconds, or a duration of whole seconds. Returns the seconds.
pub fn seconds(text: &str) -> Result<i64, InvalidInput> {
    let whole = || {
        let duration = duration(text).ok().filter(|it| it.subsec_nanos() == 0)?;
        i64::try_from(duration.as_secs()).ok()
    };
    let seconds = text.trim().parse().ok().or_else(whole);
    (seconds.filter(|seconds| *seconds > 0))
        .ok_or_else(|| InvalidInput::new("expected 1 or more whole seconds, such as 10, 10s or 5m"))
}

/// Parses a number of bytes. `KB`, `MB` and `GB` are powers of 1000; `KiB`, `Ki`, `K` and their like are powers of 1024.
pub fn size(text: &str) -> Result<u64, InvalidInput> {
    let text = text.trim();
    let units = match text.ends_with(['b', 'B']) {
        true => parse_size::Config::new(),
        false => parse_size::Config::new().with_binary(),
    };
    let parsed = units.parse_size(text);
    parsed.map_err(|_| InvalidInput::new("expected a size such as 4096, 64MiB, 512Mi or 4GB"))
}

/// Parses a boolean, in any case.
pub fn boolean(text: &str) -> Result<bool, InvalidInput> {
    match &*text.trim().to_ascii_lowercase() {
        "true" | "t" | "1" | "yes" | "y" | "on" => Ok(true),
        "false" | "f" | "0" | "no" | "n" | "off" => Ok(false),
        _ => Err(InvalidInput::new("expected true or false")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_those_of_go_and_have_days() {
        for (text, us) in [
            ("0", 0),
            ("500us", 500),
            ("2\u{b5}s", 2),
            ("2\u{3bc}s", 2),
            ("1.5s", 1_500_000),
            (".5m", 30_000_000),
            ("1.s", 1_000_000),
            ("1m30s", 90_000_000),
            (" 5m0s ", 300_000_000),
            ("+1.1h", 3_960_000_000),
            ("1d", 86_400_000_000),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_micros(us)), "{text}");
        }
        for wrong in [
            "",
            "5",
            "s",
            ".s",
            "-1s",
            "1,5s",
            "1.2.3s",
            "1e3s",
            "5M",
            "5ß",
            "99999999999999999999d",
        ] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn only_a_unit_that_ends_in_b_without_i_is_decimal() {
        for (text, bytes) in [
            ("4096", 4_096),
            ("4G", 4 << 30),
            ("4GiB", 4 << 30),
            ("512Mi", 512 << 20),
            ("1.5 KiB", 1_536),
            ("4GB", 4_000_000_000),
            ("64mb", 64_000_000),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for wrong in ["", "G", "-1", "4X", "1,5G", "1s", "99999999999T"] {
            assert!(size(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn booleans_have_the_forms_of_go_and_of_yaml() {
        assert_eq!(
            ["TRUE", "t", "1", "Yes", "on"].map(boolean),
            [true; 5].map(Ok)
        );
        assert_eq!(
            ["False", "F", "0", "no", "off"].map(boolean),
            [false; 5].map(Ok)
        );
        assert!(boolean("").is_err() && boolean("2").is_err());
    }

    #[test]
    fn a_lifetime_has_whole_seconds() {
        for (text, expected) in [("10", 10), ("+10", 10), ("10s", 10), ("1.5m", 90)] {
            assert_eq!(seconds(text), Ok(expected), "{text}");
        }
        for text in ["0", "0s", "-1", "1.5s", "500ms", "ten", ""] {
            assert!(seconds(text).is_err(), "{text}");
        }
    }
}
