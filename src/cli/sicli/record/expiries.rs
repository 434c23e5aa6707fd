//! Values of Redis that expire.
//!
//! Until its lifetime can be over, such a value is like any other. So its write is recorded, and the key is marked only if a client
//! uses it later than that, without another write in between.

use std::collections::BTreeMap;

use bytes::Bytes;
use sisyphus_checker::history::{Call, OpId};

/// The microseconds that a millisecond of the server has at least.
const SHORTEST_MS_US: u64 = 990;

/// The most keys whose lifetimes are followed.
const KEYS_MAX: usize = 200_000;

/// The writes with a lifetime whose values the keys may still have.
#[derive(Default)]
pub(super) struct Expiries(BTreeMap<Bytes, Vec<ExpiringWrite>>);

struct ExpiringWrite {
    op: OpId,
    /// The time from which on its value may be gone.
    earliest_us: u64,
    is_answered: bool,
    /// The latest write that began after its answer.
    successor: Option<OpId>,
}

impl Expiries {
    /// Takes note of an invocation at `now_us`. Returns false if there is no room for its lifetime, so that its key must be marked.
    pub fn begin(&mut self, op: OpId, call: &Call, lifetime_ms: Option<u64>, now_us: u64) -> bool {
        if let Call::Get { .. } = call {
            return true;
        }
        if self.0.len() == KEYS_MAX && !self.0.contains_key(call.key()) {
            return lifetime_ms.is_none();
        }
        let earlier = self.0.get_mut(call.key()).into_iter().flatten();
        for write in earlier.filter(|write| write.is_answered) {
            write.successor = Some(op);
        }
        if let Some(lifetime_ms) = lifetime_ms {
            // The server rounds its time down.
            let lifetime_us = lifetime_ms.saturating_sub(1).saturating_mul(SHORTEST_MS_US);
            let writes = self.0.entry(call.key().clone()).or_default();
            writes.push(ExpiringWrite {
                op,
                earliest_us: now_us.saturating_add(lifetime_us),
                is_answered: false,
                successor: None,
            });
        }
        true
    }

    /// Takes note of an answer at `now_us`. Returns true if the key may have expired before it.
    pub fn end(&mut self, op: OpId, key: &Bytes, has_written: bool, now_us: u64) -> bool {
        let Some(writes) = self.0.get_mut(key) else {
            return false;
        };
        writes.retain(|write| write.op != op || has_written);
        let may_have_expired = writes.iter().any(|write| write.earliest_us <= now_us);
        writes.retain(|write| write.successor != Some(op) || !has_written);
        for write in writes.iter_mut() {
            write.is_answered |= write.op == op;
        }
        if may_have_expired || writes.is_empty() {
            self.0.remove(key);
        }
        may_have_expired
    }
}

/// Splits a command that sets a key for some time into the other arguments of `SET` and that time, in milliseconds.
pub(super) fn split_lifetime(name: &str, arguments: &[Bytes]) -> Option<(Vec<Bytes>, u64)> {
    let is_option =
        |word: &Bytes| word.eq_ignore_ascii_case(b"EX") || word.eq_ignore_ascii_case(b"PX");
    let (first, last, is_in_seconds) = match name {
        "SETEX" | "PSETEX" if arguments.len() == 3 => (1, 1, name == "SETEX"),
        "SET" => {
            let at = 2 + arguments.iter().skip(2).position(is_option)?;
            (at, at + 1, arguments[at].eq_ignore_ascii_case(b"EX"))
        }
        _ => return None,
    };
    let number: u64 = str::from_utf8(arguments.get(last)?).ok()?.parse().ok()?;
    let others = [&arguments[..first], &arguments[last + 1..]].concat();
    let unit_ms = if is_in_seconds { 1_000 } else { 1 };
    Some((others, number.saturating_mul(unit_ms)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND_US: u64 = 1_000_000;

    #[test]
    fn the_lifetime_is_taken_from_each_form() {
        for (line, expected) in [
            ("SET k v EX 5", Some(("k v", 5_000))),
            ("SET k v px 5 NX", Some(("k v NX", 5))),
            ("SET ex ex NX EX 1", Some(("ex ex NX", 1_000))),
            ("SETEX k 5 v", Some(("k v", 5_000))),
            ("PSETEX k 5 v", Some(("k v", 5))),
            ("SETEX k 5 v NX", None),
            ("SET k v EX", None),
            ("SET k v EXAT 5", None),
        ] {
            let (name, rest) = line.split_once(' ').unwrap();
            let words = |text: &'static str| Vec::from_iter(text.split(' ').map(Bytes::from));
            let expected = expected.map(|(others, ms)| (words(others), ms));
            assert_eq!(split_lifetime(name, &words(rest)), expected, "{line}");
        }
    }

    #[test]
    fn only_so_many_lifetimes_are_followed() {
        let put = |number: usize| Call::Put {
            key: number.to_string().into(),
            value: Bytes::new(),
        };
        let mut expiries = Expiries::default();
        assert!((0..KEYS_MAX).all(|number| expiries.begin(0, &put(number), Some(1), 0)));
        assert!(!expiries.begin(0, &put(KEYS_MAX), Some(1), 0));
        assert!(expiries.begin(0, &put(KEYS_MAX), None, 0));
        assert!(expiries.begin(0, &put(0), Some(1), 0));
    }

    #[test]
    fn a_key_may_expire_unless_a_later_write_has_replaced_its_value() {
        let (key, value) = (Bytes::from("k"), Bytes::from("v"));
        let put = Call::Put {
            key: key.clone(),
            value,
        };
        for (is_concurrent, has_written, may_expire) in [
            (false, true, false),
            (false, false, true),
            (true, true, true),
        ] {
            let mut expiries = Expiries::default();
            expiries.begin(0, &put, Some(10_000), 0);
            if is_concurrent {
                expiries.begin(1, &put, None, 0);
            }
            assert!(!expiries.end(0, &key, true, SECOND_US));
            if !is_concurrent {
                expiries.begin(1, &put, None, SECOND_US);
            }
            assert!(!expiries.end(1, &key, has_written, 9 * SECOND_US));
            assert_eq!(expiries.end(2, &key, false, 10 * SECOND_US), may_expire);
        }
    }
}
