//! Damaged sources, and targets that fail.

use std::{collections::BTreeSet, sync::Arc};

use super::{migrate, open_node, sample, snapshot, store_contents, text};
use crate::{
    MigrateError,
    env::{Disk, MemDisk},
    format1::{manifest::OldCatalog, table::OldTable},
    node::{StartError, look},
    store::{Store, StoreOptions},
};

/// The archives and directories of a node and of a store.
const SAMPLES: [(&str, &str); 2] = [("cluster", "node-4"), ("store", "embedded/db")];

/// The number of places at which a migration is interrupted, apart from its first and last operations.
const INTERRUPTIONS: u64 = 12;

/// Returns everything that a migrated directory contains.
async fn contents(archive: &str, disk: &MemDisk) -> String {
    if archive == "store" {
        return store_contents(disk).await;
    }
    let (machine, log) = open_node(disk).await;
    let owner = look(&disk.restart()).await.unwrap();
    format!("{owner:?} {log:?} {:?}", snapshot(&machine).await)
}

/// Returns the contents after an undisturbed migration, and the number of its operations.
async fn undisturbed(archive: &str, source: &MemDisk) -> (String, u64) {
    let target = MemDisk::new();
    migrate(source, &target).await.unwrap();
    (contents(archive, &target).await, target.operations())
}

#[tokio::test]
async fn a_store_keeps_its_contents_with_every_compression() {
    let (source, paths) = sample("store", "embedded/db").await;
    let mut compressions = BTreeSet::new();
    for listed in OldCatalog::read(&source, "tables")
        .await
        .unwrap()
        .tables
        .values()
    {
        let table = OldTable::open(&source, "tables", listed).await.unwrap();
        let bytes = source.contents(&table.path);
        compressions.extend(table.data.iter().map(|place| bytes[place.end as usize - 5]));
    }
    assert_eq!(compressions, BTreeSet::from([0, 1, 2]), "{paths:?}");
    assert_eq!(
        undisturbed("store", &source).await.0,
        text("store", "store.txt")
    );
}

#[tokio::test]
async fn a_flipped_bit_is_reported_in_its_file_or_has_no_effect() {
    for (archive, dir) in SAMPLES {
        let (source, paths) = sample(archive, dir).await;
        let (expected, _) = undisturbed(archive, &source).await;
        let mut reported = BTreeSet::new();
        // The tables resemble each other.
        let tables = paths.iter().filter(|path| path.ends_with(".table")).take(2);
        for path in paths
            .iter()
            .filter(|path| !path.ends_with(".table"))
            .chain(tables)
        {
            let length = source.contents(path).len();
            for offset in [8, 40, length / 3, length - 9]
                .into_iter()
                .filter(|offset| *offset < length)
            {
                let (damaged, target) = (source.restart(), MemDisk::new());
                damaged.flip_bit(path, offset);
                match migrate(&damaged, &target).await {
                    Ok(_) => assert!(
                        contents(archive, &target).await == expected,
                        "{path} at {offset}"
                    ),
                    Err(MigrateError::Damaged { file, .. }) => {
                        assert_eq!(&file, path, "at {offset}");
                        reported.insert(file.rsplit(['.', '/']).next().unwrap().to_owned());
                    }
                    Err(error) => panic!("{path} at {offset}: {error}"),
                }
            }
        }
        assert!(
            ["manifest", "table", "wal"]
                .iter()
                .all(|kind| reported.contains(*kind)),
            "{reported:?}"
        );
    }
}

#[tokio::test]
async fn a_missing_or_shortened_file_is_reported() {
    for (archive, dir) in SAMPLES {
        let (source, paths) = sample(archive, dir).await;
        for ending in [".table", "manifest", ".wal"] {
            let path = paths.iter().find(|path| path.ends_with(ending)).unwrap();
            let (missing, short) = (source.restart(), source.restart());
            missing.remove(path).await.unwrap();
            short.truncate_file(path, 20);
            for damaged in [missing, short] {
                let result = migrate(&damaged, &MemDisk::new()).await;
                assert!(
                    matches!(result, Err(MigrateError::Damaged { .. })),
                    "{path}: {result:?}"
                );
            }
        }
    }
}

/// Checks that the directory of an unfinished migration is refused with the remedy.
async fn assert_refused(archive: &str, disk: &MemDisk) {
    if archive == "store" {
        let opened = Store::open(Arc::new(disk.clone()), "", StoreOptions::default()).await;
        let error = opened.err().expect("the store is refused").to_string();
        assert!(error.contains("repeat `sisyphus migrate`"), "{error}");
    } else {
        let owner = look(disk).await;
        assert!(
            matches!(owner, Err(StartError::UnfinishedImport)),
            "{owner:?}"
        );
    }
}

#[tokio::test]
async fn after_a_crash_the_target_is_empty_refused_or_complete_and_a_repetition_completes_it() {
    for (archive, dir) in SAMPLES {
        let (source, _) = sample(archive, dir).await;
        let (expected, operations) = undisturbed(archive, &source).await;
        let between = (1..=INTERRUPTIONS).map(|step| operations * step / (INTERRUPTIONS + 1));
        for allowed in (0..3).chain(between).chain(operations - 6..operations) {
            let target = MemDisk::new();
            target.stop_after(allowed);
            let is_done = migrate(&source, &target).await.is_ok();
            // A power failure and the end of the process, in turn.
            let target = match allowed % 2 {
                0 => target.restart(),
                _ => target.restart_keeping_unsynced(),
            };
            // The end of the process may have left the removal of the mark unsynced.
            target.sync_dir("").await.unwrap();
            let names = target.list("").await.unwrap();
            let is_marked = names.contains(&"MIGRATING".to_owned());
            if is_marked {
                assert_refused(archive, &target).await;
            }
            if is_marked || names.is_empty() {
                assert!(!is_done, "{archive} after {allowed}");
                migrate(&source, &target).await.unwrap();
            }
            assert!(
                contents(archive, &target).await == expected,
                "{archive} after {allowed}"
            );
        }
    }
}

#[tokio::test]
async fn a_disk_that_fills_ends_the_migration_with_an_error() {
    for (archive, dir) in SAMPLES {
        let (source, _) = sample(archive, dir).await;
        let (_, operations) = undisturbed(archive, &source).await;
        for allowed in [operations / 4, operations / 2] {
            let target = MemDisk::new();
            target.fill_after(allowed);
            let result = migrate(&source, &target).await;
            assert!(
                matches!(result, Err(MigrateError::Write(_))),
                "{archive} after {allowed}: {result:?}"
            );
            target.make_room();
            assert_refused(archive, &target).await;
        }
    }
}
