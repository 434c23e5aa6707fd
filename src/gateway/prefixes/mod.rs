//! The prefixes of keys that have the most data, and those that get the most requests.
//!
//! * `sizes`: the keys and bytes of each prefix, by a scan in bounded parts. It costs nothing until an administrator asks.
//! * `traffic`: a sample of the reads and writes that this node receives.
//!
//! Left out: sizes that the state machine keeps current. They would cost each write, and a number of counters without a bound.

mod sizes;
mod traffic;

use crate::env::rare;

pub(super) use self::traffic::{KeyAccess, TrafficSample};
pub use self::{
    sizes::{PrefixSize, PrefixSizes},
    traffic::PrefixTraffic,
};

/// The maximum length of a prefix in bytes.
const PREFIX_BYTES_MAX: usize = 128;

/// Returns the prefix under which a key is counted: two levels of a path such as `/registry/pods/`, or one level of a name such as
/// `session:`. It is empty for a key without a separator.
fn prefix_of(key: &[u8]) -> &[u8] {
    let prefix_bytes_max = rare::bound("the length of a prefix", PREFIX_BYTES_MAX, 1);
    let key = &key[..key.len().min(prefix_bytes_max)];
    let (separators, count): (&[u8], usize) = match key.first() {
        Some(b'/') => (b"/", 3),
        _ => (b"/:", 1),
    };
    let ends = (0..key.len()).filter(|at| separators.contains(&key[*at]));
    ends.take(count).last().map_or(&[], |at| &key[..=at])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_before_the_name_of_an_object() {
        for (key, prefix) in [
            ("/registry/pods/default/web", "/registry/pods/"),
            ("/registry/health", "/registry/"),
            ("/lock", "/"),
            ("session:7:name", "session:"),
            ("jobs/7/state", "jobs/"),
            ("counter", ""),
        ] {
            assert_eq!(prefix_of(key.as_bytes()), prefix.as_bytes(), "{key}");
        }
    }
}
