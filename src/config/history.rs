//! Retention of old revisions.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

use super::duration;

/// The old revisions to keep: `"1h"`, `10000` (revisions) or `"forever"`. The leader compacts older ones
/// automatically.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryLimit {
    /// Keep revisions up to this age.
    Duration {
        /// The age in milliseconds of log time.
        ms: u64,
    },
    /// Keep at least this number of latest revisions.
    Revisions(u64),
    /// Never compact automatically. The store grows with every write unless clients compact it.
    Forever,
}

const FORMS: &str =
    "a duration such as \"1h\" or \"7d\", a number of revisions such as 10000, or \"forever\"";

impl Default for HistoryLimit {
    fn default() -> Self {
        HistoryLimit::Duration { ms: 3_600_000 }
    }
}

impl HistoryLimit {
    /// Parses a duration with a unit, a number of revisions, or `forever`. `None` if it is none of them, or 0.
    pub fn parse(text: &str) -> Option<HistoryLimit> {
        if text == "forever" {
            return Some(HistoryLimit::Forever);
        }
        if let Ok(number) = text.parse() {
            return (number > 0).then_some(HistoryLimit::Revisions(number));
        }
        let ms = duration::parse(text)?;
        Some(HistoryLimit::Duration { ms })
    }
}

impl fmt::Display for HistoryLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            HistoryLimit::Forever => f.write_str("forever"),
            HistoryLimit::Revisions(count) => write!(f, "{count}"),
            HistoryLimit::Duration { ms } => f.write_str(&duration::format(*ms)),
        }
    }
}

impl Serialize for HistoryLimit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            HistoryLimit::Revisions(count) => serializer.serialize_u64(*count),
            other => serializer.collect_str(other),
        }
    }
}

impl<'de> Deserialize<'de> for HistoryLimit {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Form {
            Number(u64),
            Text(String),
        }
        let text = match Form::deserialize(deserializer) {
            Ok(Form::Number(number)) => number.to_string(),
            Ok(Form::Text(text)) => text,
            Err(_) => return Err(D::Error::custom(format!("`history` must be {FORMS}"))),
        };
        HistoryLimit::parse(&text)
            .ok_or_else(|| D::Error::custom(format!("`history` is {text:?}, expected {FORMS}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_read_and_written_back() {
        let hour = HistoryLimit::Duration { ms: 3_600_000 };
        for (text, history) in [
            ("1h", hour),
            ("90s", HistoryLimit::Duration { ms: 90_000 }),
            ("1500ms", HistoryLimit::Duration { ms: 1_500 }),
            ("7d", HistoryLimit::Duration { ms: 7 * 86_400_000 }),
            ("10000", HistoryLimit::Revisions(10_000)),
            ("forever", HistoryLimit::Forever),
        ] {
            assert_eq!(HistoryLimit::parse(text), Some(history), "{text}");
            assert_eq!(history.to_string(), text);
        }
        assert_eq!(
            HistoryLimit::parse("60m0s")
                .map(|h| h.to_string())
                .as_deref(),
            Some("1h")
        );
        for bad in ["", "0", "0s", "h", "-1", "99999999999999999999d"] {
            assert_eq!(HistoryLimit::parse(bad), None, "{bad}");
        }
    }
}
