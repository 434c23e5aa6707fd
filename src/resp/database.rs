//! The numbered databases, which are prefixes of the one keyspace.
//!
//! Database 0 has the prefix that the node was started with, by default none. The others lie below [`NUMBERED`], a range that listings and
//! flushes of database 0 leave out. No prefix has a brace, so a key keeps the slot of its `{tag}`.

use std::borrow::Cow;

use bytes::Bytes;

use crate::{
    commands::integer,
    config::KEY_BYTES_MAX,
    frame::{Fallible, error},
    machine::{KeyRange, RangeEnd},
};

/// The number of databases.
pub(crate) const DATABASES: u8 = 16;

/// The beginning of all keys of the databases from 1 on.
const NUMBERED: &str = "__redis_db/";

/// The longest prefix of database 0, in bytes.
const PREFIX_BYTES_MAX: usize = 256;

/// Returns true if a store can have this key, whatever the present limit for writes is.
pub(crate) fn may_be_stored(key: &[u8]) -> bool {
    (1..=KEY_BYTES_MAX).contains(&key.len())
}

/// A database.
#[derive(Clone, Debug, Default)]
pub struct RedisDatabase {
    number: u8,
    /// The beginning of its stored keys.
    prefix: Bytes,
}

/// Returns the stored keys of all databases from 1 on.
pub(crate) fn numbered_keys() -> KeyRange {
    KeyRange::with_prefix(NUMBERED.as_bytes())
}

impl RedisDatabase {
    /// Returns database 0, confined to a prefix. Errors: the reason why the prefix cannot be used.
    pub fn confined_to(prefix: &str) -> Result<RedisDatabase, String> {
        if !(1..=PREFIX_BYTES_MAX).contains(&prefix.len()) {
            return Err(format!("does not have 1 to {PREFIX_BYTES_MAX} bytes"));
        }
        if prefix.contains(['{', '}']) {
            return Err("has a brace, which would change the slots of keys".to_owned());
        }
        if prefix.starts_with(NUMBERED) || NUMBERED.starts_with(prefix) {
            return Err(format!(
                "overlaps {NUMBERED}, which has the other databases"
            ));
        }
        Ok(RedisDatabase {
            number: 0,
            prefix: Bytes::copy_from_slice(prefix.as_bytes()),
        })
    }

    /// Returns the database with a number. `self` is database 0.
    pub(crate) fn with_number(&self, number: u8) -> RedisDatabase {
        match number {
            0 => self.clone(),
            _ => RedisDatabase {
                number,
                prefix: format!("{NUMBERED}{number}/").into(),
            },
        }
    }

    /// Returns the database that a client's word names. `self` is database 0.
    pub(crate) fn select(&self, word: &[u8]) -> Fallible<RedisDatabase> {
        match u8::try_from(integer(word)?) {
            Ok(number @ ..DATABASES) => Ok(self.with_number(number)),
            _ => Err(error("DB index is out of range")),
        }
    }

    pub(crate) fn number(&self) -> u8 {
        self.number
    }

    /// Returns the number of bytes by which a stored key is longer than its name.
    pub(crate) fn prefix_bytes(&self) -> usize {
        self.prefix.len()
    }

    /// Returns true if it has the keys of etcd clients too.
    pub(crate) fn is_unconfined(&self) -> bool {
        self.prefix.is_empty()
    }

    /// Returns the stored key of a name.
    pub(crate) fn stored<'a>(&self, name: &'a Bytes) -> Cow<'a, Bytes> {
        if self.prefix.is_empty() {
            return Cow::Borrowed(name);
        }
        Cow::Owned([&self.prefix[..], name].concat().into())
    }

    /// Returns the name of one of its stored keys.
    pub(crate) fn name<'a>(&self, stored: &'a [u8]) -> &'a [u8] {
        &stored[self.prefix.len()..]
    }

    /// Returns true if its listings have a stored key.
    pub(crate) fn lists(&self, stored: &[u8]) -> bool {
        let is_hidden = self.number == 0 && stored.starts_with(NUMBERED.as_bytes());
        stored.starts_with(&self.prefix) && !is_hidden
    }

    /// Returns the stored keys that it lists, and whose names have this beginning. The ranges are ascending.
    pub(crate) fn ranges(&self, beginning: &[u8]) -> Vec<KeyRange> {
        let prefix = [&self.prefix[..], beginning].concat();
        let all = KeyRange::with_prefix(&prefix);
        if !self.lists(&prefix) {
            return Vec::new();
        }
        let hidden = numbered_keys();
        let (true, RangeEnd::Before(behind)) = (hidden.start.starts_with(&prefix), hidden.end)
        else {
            return vec![all];
        };
        let before = KeyRange {
            start: all.start,
            end: RangeEnd::Before(hidden.start),
        };
        let after = KeyRange {
            start: behind,
            end: all.end,
        };
        vec![before, after]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_have_exactly_the_listed_keys_with_a_beginning() {
        let texts = "a _ __ __redis_db __redis_db/ __redis_db/1/ __redis_db/1/a __redis_db/10/a __redis_db0 app/ app/_ app0 z";
        let texts = Vec::from_iter(texts.split(' ').map(Bytes::from));
        let confined = ["a", "app/"].map(|it| RedisDatabase::confined_to(it).unwrap());
        let others = [0, 1, 10].map(|number| RedisDatabase::default().with_number(number));
        for database in confined.iter().chain(&others) {
            for beginning in texts.iter().chain([&Bytes::new()]) {
                let ranges = database.ranges(beginning);
                for key in &texts {
                    assert_eq!(
                        ranges.iter().any(|range| range.contains(key)),
                        database.lists(key) && database.name(key).starts_with(beginning),
                        "{database:?} {beginning:?} {key:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_prefix_keeps_slots_and_the_other_databases() {
        for prefix in ["", "{app}/", "_", "__redis_db/1/", &"a".repeat(257)] {
            assert!(RedisDatabase::confined_to(prefix).is_err(), "{prefix}");
        }
    }
}
