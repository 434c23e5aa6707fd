//! The expected contents of the store.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use sisyphus::{rng::Rng, store::WriteBatch};

use crate::{
    draw::{Stream, draw},
    trace::excerpts,
};

/// Draws the contents of batches.
const BATCH: Stream = Stream::new("engine batch");

/// The number of keys per writer, beside the key with the number of its last batch.
const KEYS: u64 = 16;

/// The maximum number of writes per batch.
const WRITES_MAX: u64 = 5;

/// The longest value, in bytes.
const VALUE_BYTES_MAX: u64 = 300;

/// Keys with their values.
pub(super) type KeyValues = BTreeMap<Vec<u8>, Vec<u8>>;

/// The batches of all writers.
pub(super) struct Expected {
    seed: u64,
    /// True if acknowledged batches survive a power loss.
    pub is_durable: bool,
    writers: Mutex<Vec<WriterHistory>>,
}

/// The batches of one writer.
#[derive(Clone, Default)]
struct WriterHistory {
    /// For each batch, from number 1 on, the opening of the store in which it began. The contents of a batch depend on it:
    /// if a lost batch is written again, the old version is recognised if it reappears.
    openings: Vec<u64>,
    /// The last acknowledged batch.
    acknowledged: u64,
    /// The last batch that was synced on request, or found when the store was last opened.
    durable: u64,
}

/// One write of a batch.
enum BatchWrite {
    Put(Vec<u8>, Vec<u8>),
    Delete(Vec<u8>),
    /// Deletes from the first key (inclusive) to the second (exclusive).
    DeleteRange(Vec<u8>, Vec<u8>),
}

impl Expected {
    /// Creates the expected contents of an empty store.
    pub fn new(seed: u64, writers: u64, is_durable: bool) -> Expected {
        let writers = vec![WriterHistory::default(); writers as usize];
        Expected {
            seed,
            is_durable,
            writers: Mutex::new(writers),
        }
    }

    /// The number of writers.
    pub fn writers(&self) -> u64 {
        self.writers.lock().len() as u64
    }

    /// Begins the next batch of a writer. Returns its number and its contents.
    pub fn begin(&self, writer: u64, opening: u64) -> (u64, WriteBatch) {
        let mut writers = self.writers.lock();
        let openings = &mut writers[writer as usize].openings;
        openings.push(opening);
        let number = openings.len() as u64;
        let mut batch = WriteBatch::new();
        for write in writes(self.seed, writer, number, opening) {
            match write {
                BatchWrite::Put(key, value) => batch.put(&key, &value),
                BatchWrite::Delete(key) => batch.delete(&key),
                BatchWrite::DeleteRange(start, end) => batch.delete_range(&start, &end),
            }
        }
        (number, batch)
    }

    /// Records that a batch was acknowledged.
    pub fn acknowledge(&self, writer: u64, number: u64) {
        let mut writers = self.writers.lock();
        let writer = &mut writers[writer as usize];
        writer.acknowledged = writer.acknowledged.max(number);
    }

    /// Records that a sync has followed a batch.
    pub fn synced(&self, writer: u64, number: u64) {
        self.writers.lock()[writer as usize].durable = number;
    }

    /// The last acknowledged batch of a writer.
    pub fn acknowledged(&self, writer: u64) -> u64 {
        self.writers.lock()[writer as usize].acknowledged
    }

    /// The number of acknowledged batches.
    pub fn total(&self) -> u64 {
        let writers = self.writers.lock();
        writers.iter().map(|writer| writer.acknowledged).sum()
    }

    /// Records a power loss, which loses acknowledged batches unless each write is synced.
    pub fn lost_power(&self) {
        if !self.is_durable {
            for writer in self.writers.lock().iter_mut() {
                writer.acknowledged = writer.durable;
            }
        }
    }

    /// Checks the keys of a writer that a reader found. `least` is the last batch that was acknowledged before the read
    /// began. Returns the last batch that the keys contain.
    pub fn check(&self, writer: u64, least: u64, found: &KeyValues) -> u64 {
        let openings = self.writers.lock()[writer as usize].openings.clone();
        let number = last_batch(writer, found);
        let begun = openings.len() as u64;
        assert!(
            number >= least,
            "writer {writer}: found batch {number}, but batch {least} was acknowledged"
        );
        assert!(
            number <= begun,
            "writer {writer}: found batch {number}, but only {begun} batches were written"
        );
        let expected = self.replay(writer, &openings[..number as usize]);
        if *found != expected {
            panic!(
                "writer {writer} at batch {number}: {}",
                difference(&expected, found)
            );
        }
        number
    }

    /// Checks the keys of a writer after the store was opened, and continues from the last batch that was found.
    pub fn reopen(&self, writer: u64, found: &KeyValues) {
        let least = self.acknowledged(writer);
        let number = self.check(writer, least, found);
        let mut writers = self.writers.lock();
        let writer = &mut writers[writer as usize];
        writer.openings.truncate(number as usize);
        (writer.acknowledged, writer.durable) = (number, number);
    }

    /// The contents after these batches.
    fn replay(&self, writer: u64, openings: &[u64]) -> KeyValues {
        let mut contents = KeyValues::new();
        for (number, opening) in (1..).zip(openings) {
            for write in writes(self.seed, writer, number, *opening) {
                match write {
                    BatchWrite::Put(key, value) => drop(contents.insert(key, value)),
                    BatchWrite::Delete(key) => drop(contents.remove(&key)),
                    BatchWrite::DeleteRange(start, end) => {
                        contents.retain(|key, _| *key < start || *key >= end);
                    }
                }
            }
        }
        contents
    }
}

/// The common prefix of a writer's keys.
pub(super) fn prefix(writer: u64) -> Vec<u8> {
    format!("w{writer}/").into_bytes()
}

/// The exclusive end of a writer's keys.
pub(super) fn end(writer: u64) -> Vec<u8> {
    format!("w{writer}0").into_bytes()
}

/// The key that contains the number of a writer's last batch.
fn number_key(writer: u64) -> Vec<u8> {
    format!("w{writer}/number").into_bytes()
}

fn last_batch(writer: u64, found: &KeyValues) -> u64 {
    let Some(value) = found.get(&number_key(writer)) else {
        return 0;
    };
    let text = std::str::from_utf8(value).expect("the batch number is text");
    text.parse().expect("the batch number is a number")
}

fn writes(seed: u64, writer: u64, number: u64, opening: u64) -> Vec<BatchWrite> {
    let mut rng = draw(seed, BATCH.at(writer).at(opening), number);
    let mut writes: Vec<BatchWrite> = (0..rng.between(1, WRITES_MAX))
        .map(|_| write(&mut rng, writer, number, opening))
        .collect();
    let text = number.to_string().into_bytes();
    writes.push(BatchWrite::Put(number_key(writer), text));
    writes
}

fn write(rng: &mut Rng, writer: u64, number: u64, opening: u64) -> BatchWrite {
    let place = rng.below(KEYS);
    let key = key(writer, place);
    match rng.below(10) {
        0 => {
            let end = self::key(writer, rng.between(place, KEYS));
            BatchWrite::DeleteRange(key, end)
        }
        1 | 2 => BatchWrite::Delete(key),
        _ => {
            let mut value = format!("{writer}.{number}.{opening}.").into_bytes();
            value.resize(value.len() + rng.below(VALUE_BYTES_MAX) as usize, b'.');
            BatchWrite::Put(key, value)
        }
    }
}

/// One of a writer's keys, which sort before the key with the batch number.
fn key(writer: u64, place: u64) -> Vec<u8> {
    [prefix(writer), format!("{place:02}").into_bytes()].concat()
}

fn difference(expected: &KeyValues, found: &KeyValues) -> String {
    let show = |value: Option<&Vec<u8>>| match value {
        Some(value) => format!("\"{}\"", value.escape_ascii()),
        None => "nothing".to_owned(),
    };
    let mut keys = expected.keys().chain(found.keys());
    let key = keys.find(|key| expected.get(*key) != found.get(*key));
    let key = key.expect("the contents differ");
    let [expected, found] = excerpts(&show(expected.get(key)), &show(found.get(key)));
    format!("{} should be {expected} but is {found}", key.escape_ascii())
}
