//! Files in the directory: own, left over, missing, or foreign.

use std::sync::Arc;

use super::model::{Model, assert_agrees, metadata};
use crate::{
    env::{Disk, MemDisk, task::block_on},
    lsm::*,
};

async fn open(disk: &MemDisk) -> Result<Db, LsmError> {
    Db::open(Arc::new(disk.clone()), "db", Options::test_min()).await
}

/// A database with one table, at rest.
async fn sample() -> (MemDisk, Model) {
    let disk = MemDisk::new();
    let db = open(&disk).await.expect("a new database");
    let (mut batch, mut model) = (Batch::new(), Model::default());
    batch.put(b"key", 1, b"value");
    model.write(b"key", 1, Some(b"value"));
    db.write(&batch);
    db.freeze(metadata(1)).await.expect("a freeze");
    db.settle().await.expect("a flush");
    (disk.restart(), model)
}

async fn refused(disk: &MemDisk) -> LsmError {
    open(disk).await.err().expect("an error")
}

#[test]
fn a_foreign_file_is_named_and_left_unchanged() {
    block_on(async {
        let (disk, _) = sample().await;
        disk.create("db/notes.txt").await.expect("a file");
        let error = refused(&disk).await;
        let text = "db/notes.txt does not belong to this database: move it out of the directory";
        assert_eq!(error.to_string(), text);
        assert!(disk.open("db/notes.txt").await.is_ok());

        let (disk, _) = sample().await;
        disk.create_dir("db/more").await.expect("a directory");
        let error = refused(&disk).await;
        assert!(
            matches!(&error, LsmError::Foreign { file } if file == "db/more/"),
            "{error}"
        );
    });
}

#[test]
fn leftovers_of_unfinished_work_are_removed() {
    block_on(async {
        let (disk, model) = sample().await;
        for name in ["db/000000000077.table", "db/manifest.new"] {
            let file = disk.create(name).await.expect("a file");
            file.append(b"half a").await.expect("an append");
        }
        let db = open(&disk).await.expect("a database");
        assert_agrees(&db, &model, 1).await;
        let names = disk.list("db").await.expect("a listing");
        assert_eq!(names, ["000000000001.table", "manifest"]);
        // The name of a leftover is not reused: its removal is not durable.
        let batch = &mut Batch::new();
        batch.put(b"more", 2, b"");
        db.write(batch);
        db.freeze(metadata(2)).await.expect("a freeze");
        db.flush().await.expect("a flush");
        let names = disk.list("db").await.expect("a listing");
        assert_eq!(names[1], "000000000078.table");
    });
}

#[test]
fn a_missing_file_is_named() {
    block_on(async {
        let (disk, _) = sample().await;
        disk.remove("db/manifest").await.expect("a removal");
        let error = refused(&disk).await.to_string();
        assert!(error.starts_with("db/manifest is corrupt"), "{error}");

        let (disk, _) = sample().await;
        disk.remove("db/000000000001.table")
            .await
            .expect("a removal");
        let error = refused(&disk).await.to_string();
        assert!(
            error.starts_with("db/000000000001.table is missing, but db/manifest lists it"),
            "{error}"
        );
    });
}

/// Returns the error of opening a database and reading a key. A table is looked at when it is first read.
async fn error_of_read(disk: &MemDisk) -> LsmError {
    match open(disk).await {
        Ok(db) => db.get(b"key", 1).await.expect_err("an error"),
        Err(error) => error,
    }
}

#[test]
fn a_damaged_version_is_damage_and_an_unknown_one_is_refused_by_name() {
    block_on(async {
        for (path, supported) in [("db/manifest", 3), ("db/000000000001.table", 5)] {
            let (disk, _) = sample().await;
            let mut bytes = disk.contents(path).to_vec();
            let (is_table, end) = (path.ends_with("table"), bytes.len());
            let (version, checksum) = if is_table {
                (end - 12, end - 16)
            } else {
                (8, 20)
            };
            for found in [1_u32, 258] {
                bytes[version..version + 4].copy_from_slice(&found.to_le_bytes());
                replace(&disk, path, &bytes).await;
                let error = error_of_read(&disk).await;
                assert!(error.is_damage(), "{error}");
            }
            let covered = match is_table {
                true => [&bytes[end - 48..checksum], &bytes[version..version + 4]].concat(),
                false => bytes[..checksum].to_vec(),
            };
            let valid = crate::codec::checksum(&covered).to_le_bytes();
            bytes[checksum..checksum + 4].copy_from_slice(&valid);
            replace(&disk, path, &bytes).await;
            let text = format!(
                "{path} has format version 258, this software reads version {supported}: use the version that wrote it"
            );
            assert_eq!(error_of_read(&disk).await.to_string(), text);
        }
    });
}

async fn replace(disk: &MemDisk, path: &str, bytes: &[u8]) {
    let file = disk.open(path).await.expect("a file");
    let written = file.write_at(0, bytes).await;
    written.expect("a write");
}

#[test]
fn a_new_database_is_empty_and_survives_a_loss_of_power() {
    block_on(async {
        let disk = MemDisk::new();
        let deep = |disk: &MemDisk| {
            let disk = Arc::new(disk.clone());
            async { Db::open(disk, "a/b/c", Options::test_min()).await }
        };
        let db = deep(&disk).await.expect("a new database");
        assert!(db.metadata().is_empty());
        assert_agrees(&db, &Model::default(), 9).await;
        let mut batch = Batch::new();
        batch.put(b"key", 1, b"value");
        db.write(&batch);
        db.freeze(metadata(1)).await.expect("a freeze");
        db.flush().await.expect("a flush");
        let db = deep(&disk.restart()).await.expect("a database");
        assert_eq!(db.metadata(), metadata(1));
    });
}

#[test]
fn replaced_tables_stay_until_the_edit_is_durable() {
    block_on(async {
        for operations in 0.. {
            let disk = MemDisk::new();
            let db = open(&disk).await.expect("a new database");
            let mut done = Ok(());
            for seq in 1..=3 {
                if seq == 3 {
                    disk.stop_after(disk.operations() + operations);
                }
                let mut batch = Batch::new();
                batch.put(b"key", seq, b"value");
                db.write(&batch);
                db.freeze(metadata(seq)).await.expect("a freeze");
                done = db.settle().await;
            }
            drop(db);
            // The process crashes, the next one reads data that is not durable and stops somewhere,
            // and then power fails.
            for operations in 0..8 {
                let disk = disk.restart_keeping_unsynced();
                disk.stop_after(disk.operations() + operations);
                let _ = open(&disk).await;
                let db = open(&disk.restart()).await.expect("a database");
                let found = db.get(b"key", SEQ_MAX).await.expect("a table");
                assert!(found.is_some_and(|found| found.seq >= 2));
            }
            if done.is_ok() {
                assert!(operations > 10, "{operations}");
                return;
            }
        }
    });
}

#[test]
fn a_manifest_that_is_ahead_of_its_tables_is_rewound_only_with_consent() {
    block_on(async {
        for is_absent in [true, false] {
            let (disk, model) = sample().await;
            let db = open(&disk).await.expect("a database");
            let mut batch = Batch::new();
            batch.put(b"later", 2, b"value");
            db.write(&batch);
            db.freeze(metadata(2)).await.expect("a freeze");
            db.settle().await.expect("a flush");
            let disk = disk.restart();
            let rewound = async |consents: bool| {
                let can_continue = |found: &bytes::Bytes| consents && *found == metadata(1);
                let rewound = rewind(Arc::new(disk.clone()), "db", can_continue).await;
                rewound.expect("the disk works")
            };
            assert!(!rewound(true).await, "all tables are there");

            let newest = "db/000000000002.table";
            match is_absent {
                true => disk.remove(newest).await.expect("a removal"),
                false => disk.truncate_file(newest, 10),
            }
            let manifest = disk.contents("db/manifest");
            assert!(!rewound(false).await);
            assert_eq!(disk.contents("db/manifest"), manifest);
            assert!(rewound(true).await);
            let db = open(&disk.restart()).await.expect("a database");
            assert_eq!(db.metadata(), metadata(1));
            assert_agrees(&db, &model, 2).await;
        }
    });
}

#[test]
fn a_manifest_without_a_complete_catalog_is_rewound_to_an_empty_one() {
    block_on(async {
        let (disk, _) = sample().await;
        // An opening rewrites the manifest.
        open(&disk).await.expect("a database");
        let disk = disk.restart();
        disk.remove("db/000000000001.table").await.expect("a table");
        let rewound = rewind(Arc::new(disk.clone()), "db", bytes::Bytes::is_empty).await;
        assert!(rewound.expect("the disk works"));
        let db = open(&disk).await.expect("a database");
        assert_agrees(&db, &Model::default(), 1).await;
    });
}
