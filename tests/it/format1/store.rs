//! The directory of an embedded store.

use std::{fs, ops::Bound, path::Path, sync::Arc};

use sisyphus::{
    env::OsDisk,
    migration::{self, MigrateError, Migrated},
    store::{Store, StoreError, StoreOptions},
};

use super::{files, migrate, unpack};

async fn open(root: &Path) -> Result<Store, StoreError> {
    let disk = Arc::new(OsDisk::open(root).unwrap());
    Store::open(disk, "db", StoreOptions::default()).await
}

/// Returns the contents in the form of `store.txt`.
async fn contents(store: &Store) -> String {
    let (mut all, mut lines) = (
        store.range((Bound::Unbounded, Bound::Unbounded)),
        String::new(),
    );
    while let Some((key, found)) = all.next().await.unwrap() {
        lines += &format!("{} {}\n", key.escape_ascii(), found.value.escape_ascii());
    }
    lines
}

#[tokio::test]
async fn a_store_is_refused_with_the_remedy_and_opens_after_the_migration() {
    let sample = unpack("store", "store-function");
    let (old, new) = (sample.join("embedded"), sample.join("new"));
    let before = files(&old);
    let error = open(&old).await.err().expect("format 1").to_string();
    assert!(
        error.contains("`sisyphus migrate --from DIR --to NEW_DIR`"),
        "{error}"
    );

    let migrated = migration::migrate(&old.join("db"), &new.join("db")).await;
    assert!(
        matches!(
            migrated,
            Ok(Migrated::Store {
                tables: 3..,
                log_records: 1..
            })
        ),
        "{migrated:?}"
    );
    assert!(files(&old) == before);
    let store = open(&new).await.unwrap();
    let expected = fs::read_to_string(sample.join("store.txt")).unwrap();
    assert_eq!(contents(&store).await, expected);

    // New writes are numbered after the old ones, and so hide them.
    let (first, _) = expected.split_once(' ').unwrap();
    store.delete(first.as_bytes()).await.unwrap();
    store.flush().await.unwrap();
    store.settle().await.unwrap();
    assert_eq!(contents(&store).await, expected.split_once('\n').unwrap().1);
}

#[tokio::test]
async fn the_command_migrates_a_store_unless_its_disk_is_open() {
    let sample = unpack("store", "store-command");
    let (from, to) = (sample.join("embedded/db"), sample.join("new/db"));
    // The lock is in the root of the disk, above the store.
    let disk = OsDisk::open(&sample.join("embedded")).unwrap();
    let refused = migration::migrate(&from, &to).await;
    assert!(
        matches!(refused, Err(MigrateError::InUse(_))),
        "{refused:?}"
    );
    drop(disk);

    assert!(
        migrate(&from, &to)
            .unwrap()
            .starts_with("migrated an embedded store")
    );
    let error = migrate(&to, &sample.join("again")).unwrap_err();
    assert!(error.contains("needs no migration"), "{error}");
    let store = open(&sample.join("new")).await.unwrap();
    assert_eq!(
        contents(&store).await,
        fs::read_to_string(sample.join("store.txt")).unwrap()
    );
}
