//! The writers and readers of the store.

use std::{ops::Bound, sync::Arc, time::Duration};

use sisyphus::{
    lsm::{LsmError, Range},
    rng::Rng,
    store::Store,
};

use super::expected::{Expected, KeyValues, end, prefix};
use crate::trace::describe_difference;

/// The longest pause of a reader, in milliseconds.
const PAUSE_MS_MAX: u64 = 20;

/// Writes batches until one fails. With `sync_every`, it asks for a sync after so many, if the store makes none by itself.
pub(super) async fn write(
    store: Store,
    expected: Arc<Expected>,
    writer: u64,
    opening: u64,
    sync_every: Option<u64>,
) {
    loop {
        let (number, batch) = expected.begin(writer, opening);
        if store.write(&batch).await.is_err() {
            return;
        }
        expected.acknowledge(writer, number);
        if !expected.is_durable && sync_every.is_some_and(|batches| number % batches == 0) {
            if store.sync().await.is_err() {
                return;
            }
            expected.synced(writer, number);
        }
        // A write without a sync does not yield to other tasks.
        tokio::task::yield_now().await;
    }
}

/// Reads all keys of random writers repeatedly, in several ways, and checks them.
pub(super) async fn read(store: Store, expected: Arc<Expected>, mut rng: Rng) {
    loop {
        tokio::time::sleep(Duration::from_millis(rng.below(PAUSE_MS_MAX))).await;
        let writer = rng.below(expected.writers());
        let least = expected.acknowledged(writer);
        let found = match rng.below(3) {
            0 => backwards(range(writer, |bounds| store.range(bounds))).await,
            1 => forwards(range(writer, |bounds| store.range(bounds))).await,
            _ => from_snapshot(&store, writer, &mut rng).await,
        };
        // A failing disk may fail a read, but must not return wrong data.
        if let Ok(found) = found {
            expected.check(writer, least, &found);
        }
    }
}

/// Reads a snapshot after some time, as a range and then key by key. Both must show the same.
async fn from_snapshot(store: &Store, writer: u64, rng: &mut Rng) -> Result<KeyValues, LsmError> {
    let snapshot = store.snapshot();
    tokio::time::sleep(Duration::from_millis(rng.below(PAUSE_MS_MAX))).await;
    let found = forwards(range(writer, |bounds| snapshot.range(bounds))).await?;
    tokio::time::sleep(Duration::from_millis(rng.below(PAUSE_MS_MAX))).await;
    for (key, value) in &found {
        // An error of the store says nothing about the key.
        if let Ok(found) = snapshot.get(key).await {
            let [found, before] = [found.as_deref(), Some(&value[..])]
                .map(|value| value.map(String::from_utf8_lossy));
            assert!(
                found == before,
                "a snapshot has changed: {}",
                describe_difference(&found, &before)
            );
        }
    }
    Ok(found)
}

/// Reads all current keys of a writer.
pub(super) async fn read_all(store: &Store, writer: u64) -> Result<KeyValues, LsmError> {
    forwards(range(writer, |bounds| store.range(bounds))).await
}

fn range(writer: u64, open: impl FnOnce((Bound<&[u8]>, Bound<&[u8]>)) -> Range) -> Range {
    let (from, to) = (prefix(writer), end(writer));
    open((Bound::Included(&from), Bound::Excluded(&to)))
}

/// Reads a range from its end, and checks the order of the keys.
async fn backwards(range: Range) -> Result<KeyValues, LsmError> {
    let mut range = range.reversed();
    let mut contents = KeyValues::new();
    while let Some((key, found)) = range.next().await? {
        let first = contents.first_key_value();
        assert!(first.is_none_or(|(first, _)| *first > key), "keys descend");
        contents.insert(key.to_vec(), found.value.to_vec());
    }
    Ok(contents)
}

async fn forwards(mut range: Range) -> Result<KeyValues, LsmError> {
    let mut contents = KeyValues::new();
    while let Some((key, found)) = range.next().await? {
        contents.insert(key.to_vec(), found.value.to_vec());
    }
    Ok(contents)
}
