//! Large values that compactions leave in their files.

use std::sync::Arc;

use super::model::{Model, assert_agrees, listed, metadata, noise};
use crate::{
    env::{Disk, MemDisk, task::block_on},
    lsm::*,
};

const VALUE_BYTES: u64 = 2_000;

struct LargeDb {
    disk: MemDisk,
    db: Db,
    model: Model,
    seq: Seq,
}

async fn open(disk: &MemDisk, dir: &str) -> Result<Db, LsmError> {
    let options = Options {
        table_bytes: 20_000,
        level_base_bytes: 60_000,
        compression: Vec::new(),
        ..Options::test_min()
    };
    let db = Db::open(Arc::new(disk.clone()), dir, options).await?;
    db.separate_values(20);
    Ok(db)
}

impl LargeDb {
    /// Writes so many keys in a scattered order.
    async fn filled(keys: u64) -> LargeDb {
        let disk = MemDisk::new();
        let db = open(&disk, "db").await.unwrap();
        let (model, seq) = (Model::default(), 0);
        let mut large = LargeDb {
            disk,
            db,
            model,
            seq,
        };
        large
            .write((0..keys).map(|key| key * 77 % keys), true)
            .await;
        large
    }

    /// Puts or deletes keys, ten to a table.
    async fn write(&mut self, keys: impl Iterator<Item = u64>, is_put: bool) {
        for key in keys {
            self.seq += 1;
            let (key, mut batch) = (key.to_be_bytes(), Batch::new());
            let value = is_put.then(|| noise(self.seq, VALUE_BYTES as usize));
            match &value {
                Some(value) => batch.put(&key, self.seq, value),
                None => batch.delete(&key, self.seq),
            }
            self.db.write(&batch);
            self.model.write(&key, self.seq, value.as_deref());
            if self.seq.is_multiple_of(10) {
                self.db.freeze(metadata(self.seq)).await.unwrap();
                self.db.settle().await.unwrap();
            }
        }
    }

    /// Returns the size of the table files after the removal of old versions.
    async fn collect(&self) -> u64 {
        self.db.set_gc_watermark(self.seq);
        self.db.settle().await.unwrap();
        // Files are removed after the compaction that has replaced them.
        assert_eq!(self.db.verify().await.unwrap().findings, []);
        assert_agrees(&self.db, &self.model, self.seq).await;
        let names = self.disk.list("db").await.unwrap();
        let tables = names.iter().filter(|name| name.ends_with(".table"));
        tables
            .map(|name| self.disk.contents(&format!("db/{name}")).len() as u64)
            .sum()
    }
}

#[test]
fn compactions_write_less_than_flushes_also_at_ten_times_the_size() {
    for keys in [90, 900] {
        block_on(async {
            let large = LargeDb::filled(keys).await;
            let stats = large.db.stats();
            assert!(
                stats.compactions > 0 && stats.compaction_bytes < stats.flush_bytes,
                "{stats:?}"
            );
            assert_eq!(large.collect().await, stats.bytes());
            let reopened = open(&large.disk.restart(), "db").await.unwrap();
            assert_agrees(&reopened, &large.model, large.seq).await;
        });
    }
}

#[test]
fn sparse_files_are_removed_after_their_last_reader_and_stay_in_a_checkpoint() {
    block_on(async {
        let mut large = LargeDb::filled(300).await;
        let (before, snapshot) = (
            large.model.clone(),
            large.db.snapshot(metadata(300)).await.unwrap(),
        );
        large.db.checkpoint("copy").await.unwrap();
        large.write((0..300).filter(|key| key % 5 > 0), false).await;
        assert!(large.collect().await > 300 * VALUE_BYTES);
        assert_eq!(listed(&snapshot).await.unwrap(), before.listed());
        drop(snapshot);
        let bytes = large.collect().await;
        assert!(bytes < 2 * 60 * VALUE_BYTES, "{bytes}");
        assert_agrees(&open(&large.disk, "copy").await.unwrap(), &before, 300).await;
    });
}

#[test]
fn a_nearly_full_disk_is_freed_a_few_files_at_a_time() {
    block_on(async {
        let mut large = LargeDb::filled(600).await;
        large.write((0..600).step_by(2), false).await;
        large.disk.leave_room(50 * VALUE_BYTES);
        large.db.set_reclaiming(true);
        let bytes = large.collect().await;
        assert!(bytes < 450 * VALUE_BYTES, "{bytes}");
    });
}

#[test]
fn a_damaged_or_missing_value_file_is_named() {
    block_on(async {
        const FIRST: &str = "db/000000000001.table";
        let LargeDb { disk, db, .. } = LargeDb::filled(90).await;
        disk.flip_bit(FIRST, 100);
        let error = db.get(&0_u64.to_be_bytes(), 90).await.unwrap_err();
        assert!(
            error.is_damage() && error.to_string().contains(FIRST),
            "{error}"
        );
        assert_eq!(db.verify().await.unwrap().findings[0].file, FIRST);
        let disk = disk.restart();
        disk.remove(FIRST).await.unwrap();
        let report = verify(Arc::new(disk.clone()), "db").await.unwrap();
        assert_eq!(report.findings[0].file, FIRST);
        assert!(
            matches!(open(&disk, "db").await, Err(LsmError::Missing { table, .. }) if table == FIRST)
        );
    });
}

#[test]
#[expect(clippy::disallowed_methods, reason = "reads the sample")]
fn the_sample_of_value_files_opens() {
    block_on(async {
        let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/value-files");
        let (disk, expected) = (MemDisk::new(), LargeDb::filled(30).await);
        disk.create_dir("db").await.unwrap();
        for entry in std::fs::read_dir(sample).unwrap().map(Result::unwrap) {
            let file = disk
                .create(&format!("db/{}", entry.file_name().display()))
                .await
                .unwrap();
            file.append(&std::fs::read(entry.path()).unwrap())
                .await
                .unwrap();
        }
        assert_eq!(disk.contents("db/manifest")[8], 3, "its version");
        let db = open(&disk, "db").await.unwrap();
        assert!(db.unused_value_bytes() > 0);
        assert_agrees(&db, &expected.model, expected.seq).await;
    });
}

#[test]
fn the_space_of_large_values_returns_when_small_ones_replace_them() {
    for keys in [90, 900] {
        block_on(async {
            let mut large = LargeDb::filled(keys).await;
            let mut batch = Batch::new();
            large.seq += 1;
            for key in (0..keys).map(u64::to_be_bytes) {
                batch.put(&key, large.seq, b"x");
                large.model.write(&key, large.seq, Some(b"x"));
            }
            large.db.write(&batch);
            large.db.freeze(metadata(large.seq)).await.unwrap();
            large.db.settle().await.unwrap();
            let bytes = large.collect().await;
            assert!(bytes < keys * VALUE_BYTES / 10, "{bytes}");
        });
    }
}
