//! The keys that were written last, without their values.
//!
//! A put must know when its key was created, how often it was changed, and which lease it has. So must most comparisons.
//! For a key that was written recently the answer is here, and the storage engine is not searched.
//!
//! Every key has one place, which it takes from the key that was there before. The machine updates the places in the same
//! step as the engine. What is not here is read from the engine, so replicas may know different keys.

use bytes::Bytes;

use super::cursor::TxnOverlay;
use crate::{KeyValue, codec::checksum_append, env::rare, types::Revision};

/// The number of places. With the longest keys they take 10 MiB.
const PLACES: usize = 1 << 15;

/// Longer keys are not kept.
const KEY_BYTES_MAX: usize = 256;

/// The latest state of keys, each without its value.
pub(crate) struct LatestKeys {
    places: Vec<Option<Box<LatestKey>>>,
}

#[derive(Clone)]
struct LatestKey {
    key: Vec<u8>,
    create_revision: Revision,
    mod_revision: Revision,
    version: u64,
    lease: i64,
}

impl LatestKeys {
    pub fn new() -> Self {
        let places = match rare::buggify("keep few latest keys") {
            true => 2,
            false => PLACES,
        };
        LatestKeys::with_places(places)
    }

    fn with_places(places: usize) -> Self {
        LatestKeys {
            places: vec![None; places],
        }
    }

    /// Returns a key with an empty value, or `None` if it must be read from the engine.
    pub fn get(&self, key: &Bytes) -> Option<KeyValue> {
        let latest = self.places[self.place(key)].as_ref()?;
        (latest.key == *key).then(|| KeyValue {
            key: key.clone(),
            create_revision: latest.create_revision,
            mod_revision: latest.mod_revision,
            version: latest.version,
            lease: latest.lease,
            value: Bytes::new(),
        })
    }

    /// Updates the keys that a transaction has changed.
    pub fn update(&mut self, changes: &TxnOverlay) {
        if changes.len() > PLACES {
            return self.clear();
        }
        let key_bytes_max = rare::bound("the length of a cached key", KEY_BYTES_MAX, 2);
        for (key, change) in changes {
            let place = self.place(key);
            match &change.to {
                Some(kv) if key.len() <= key_bytes_max => self.put(place, kv),
                _ => self.remove(place, key),
            }
        }
    }

    /// Removes all keys. To be called when the engine has other contents.
    pub fn clear(&mut self) {
        self.places.fill(None);
    }

    fn put(&mut self, place: usize, kv: &KeyValue) {
        let latest = self.places[place].get_or_insert_with(|| {
            Box::new(LatestKey {
                key: Vec::new(),
                create_revision: 0,
                mod_revision: 0,
                version: 0,
                lease: 0,
            })
        });
        if latest.key != kv.key {
            latest.key.clear();
            latest.key.extend_from_slice(&kv.key);
        }
        latest.create_revision = kv.create_revision;
        latest.mod_revision = kv.mod_revision;
        latest.version = kv.version;
        latest.lease = kv.lease;
    }

    fn remove(&mut self, place: usize, key: &Bytes) {
        if self.places[place]
            .as_ref()
            .is_some_and(|latest| latest.key == *key)
        {
            self.places[place] = None;
        }
    }

    fn place(&self, key: &[u8]) -> usize {
        checksum_append(0, key) as usize % self.places.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::cursor::Change;

    fn key(name: &str, version: u64) -> KeyValue {
        KeyValue {
            key: name.to_owned().into(),
            create_revision: 3,
            mod_revision: 2 + version,
            version,
            lease: 7,
            value: Bytes::new(),
        }
    }

    fn changes(name: &str, to: Option<KeyValue>) -> TxnOverlay {
        let change = Change {
            operation: 0,
            to,
            lease_before: 0,
        };
        TxnOverlay::from([(name.to_owned().into(), change)])
    }

    #[test]
    fn a_key_takes_the_place_of_another_one() {
        let mut latest = LatestKeys::with_places(1);
        latest.update(&changes("a", Some(key("a", 1))));
        latest.update(&changes("a", Some(key("a", 2))));
        assert_eq!(latest.get(&"a".into()), Some(key("a", 2)));
        assert_eq!(latest.get(&"b".into()), None);
        latest.update(&changes("b", Some(key("b", 1))));
        assert_eq!(latest.get(&"a".into()), None);
        latest.update(&changes("a", None));
        assert_eq!(
            latest.get(&"b".into()),
            Some(key("b", 1)),
            "the other key was deleted"
        );
        latest.update(&changes("b", None));
        assert_eq!(latest.get(&"b".into()), None);
    }

    #[test]
    fn long_keys_are_not_kept() {
        let mut latest = LatestKeys::with_places(1);
        latest.update(&changes("a", Some(key("a", 1))));
        let long = "a".repeat(KEY_BYTES_MAX + 1);
        latest.update(&changes(&long, Some(key(&long, 1))));
        assert_eq!(latest.get(&long.into()), None);
        assert_eq!(latest.get(&"a".into()), Some(key("a", 1)));
        latest.clear();
        assert_eq!(latest.get(&"a".into()), None);
    }
}
