//! The values of etcd's settings, in the syntax of Go.

use sisyphus_input::boolean;
use toml::Value;

use crate::{config::go_duration_ns, types::Endpoint};

/// The feature gates of etcd 3.6.
const GATES: [&str; 9] = [
    "AllAlpha",
    "AllBeta",
    "CompactHashCheck",
    "InitialCorruptCheck",
    "LeaseCheckpoint",
    "LeaseCheckpointPersist",
    "SetMemberLocalAddr",
    "StopGRPCServiceOnDefrag",
    "TxnModeWriteWithSharedBuffer",
];

/// The syntax of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ValueKind {
    /// True or false. A flag without a value is true.
    Switch,
    /// Any text.
    Text,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// An integer from 0.
    Number,
    /// An integer of any sign.
    Integer,
    /// A duration with units.
    Duration,
    /// Texts, separated by commas.
    List,
    /// URLs, separated by commas.
    Urls,
    /// Pairs of a feature gate and a boolean, separated by commas.
    Gates,
}

impl ValueKind {
    /// Parses a value. A duration becomes milliseconds. `None` if it is invalid.
    pub fn parse(self, text: &str) -> Option<Value> {
        let list = |is_valid: fn(&str) -> bool| {
            items(text)
                .all(is_valid)
                .then(|| items(text).collect::<Vec<_>>().into())
        };
        match self {
            ValueKind::Switch => boolean(text).ok().map(Value::from),
            ValueKind::Text => Some(text.into()),
            ValueKind::Choice(words) => {
                let word = words.iter().find(|word| word.eq_ignore_ascii_case(text));
                word.map(|word| (*word).into())
            }
            ValueKind::Number => integer(text).filter(|number| *number >= 0).map(Value::from),
            ValueKind::Integer => integer(text).map(Value::from),
            // In etcd a negative one has the effect of 0.
            ValueKind::Duration => match text.strip_prefix('-') {
                Some(length) => milliseconds(length).map(|_| 0.into()),
                None => milliseconds(text).map(Value::from),
            },
            ValueKind::List => list(|_| true),
            ValueKind::Urls => list(|item| url(item).is_some()),
            ValueKind::Gates => list(is_gate),
        }
    }

    /// Returns true if an empty value leaves the setting at its default. Otherwise it is invalid.
    pub fn may_be_empty(self) -> bool {
        !matches!(
            self,
            ValueKind::Switch | ValueKind::Number | ValueKind::Integer | ValueKind::Duration
        )
    }

    /// Returns the remedy for an invalid value.
    pub fn remedy(self) -> String {
        match self {
            ValueKind::Switch => "use true or false".to_owned(),
            ValueKind::Text | ValueKind::List => "use a text".to_owned(),
            ValueKind::Choice(words) => format!("use one of {}", words.join(", ")),
            ValueKind::Number => "use an integer from 0".to_owned(),
            ValueKind::Integer => "use an integer".to_owned(),
            ValueKind::Duration => "use a duration such as 500ms, 5s or 1h30m".to_owned(),
            ValueKind::Urls => "use http://HOST:PORT, https://HOST:PORT, or unix:// or unixs:// with a path of up to 103 bytes, separated by commas".to_owned(),
            ValueKind::Gates => format!("use NAME=true or NAME=false, with one of {}", GATES.join(", ")),
        }
    }
}

/// Parses a URL. Unlike our own addresses, it must have a scheme.
pub(super) fn url(text: &str) -> Option<Endpoint> {
    text.parse().ok().filter(|_| text.contains("://"))
}

/// Returns the valid URLs in a list; none if the value is absent or no list.
pub(super) fn urls_in(value: Option<&Value>) -> Vec<Endpoint> {
    let list = value.and_then(Value::as_array).into_iter().flatten();
    list.filter_map(|item| url(item.as_str()?)).collect()
}

/// Splits a list at its commas. Trims the items, and skips empty ones.
pub(super) fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|it| !it.is_empty())
}

/// Parses a duration, and rounds it up to milliseconds.
pub(super) fn milliseconds(text: &str) -> Option<i64> {
    let ns = go_duration_ns(text)?;
    ns.div_ceil(1_000_000).try_into().ok()
}

/// Parses an integer, whose prefix selects the base. One beyond 63 bits, which stands for "no limit", becomes the highest.
fn integer(text: &str) -> Option<i64> {
    let text = text.replace('_', "").to_ascii_lowercase();
    let prefixed = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8)]
        .into_iter()
        .find_map(|(prefix, base)| {
            let digits = text
                .strip_prefix(prefix)
                .filter(|digits| !digits.is_empty())?;
            Some((digits, base))
        });
    let (digits, base) = prefixed.unwrap_or((&text, 10));
    let highest = || u64::from_str_radix(digits, base).ok().map(|_| i64::MAX);
    i64::from_str_radix(digits, base).ok().or_else(highest)
}

fn is_gate(item: &str) -> bool {
    item.split_once('=')
        .is_some_and(|(name, value)| GATES.contains(&name.trim()) && boolean(value).is_ok())
}
