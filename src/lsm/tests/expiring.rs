//! The expiring keyspace: index records, one for each version number, beside ordinary keys.

use std::{
    ops::Bound,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use proptest::{collection::vec, prelude::*};
use sisyphus_fixtures::{ScriptedDisk, ScriptedResult};

use super::model::{Listed, Model, all_of, metadata, noise, number, seen_all};
use crate::{
    env::{Disk, MemDisk, task::block_on},
    lsm::{compaction::ExpiringKeyspace, manifest, *},
};

/// The prefix of index records. Ordinary keys sort on both sides of it.
const INDEX: u8 = b'm';

fn options() -> Options {
    Options {
        expiring_prefix: Some(INDEX),
        ..Options::test_min()
    }
}

async fn open(disk: &MemDisk) -> Result<Db, LsmError> {
    Db::open(Arc::new(disk.clone()), "db", options()).await
}

fn index_key(seq: Seq) -> Vec<u8> {
    [&[INDEX], &seq.to_be_bytes()[..]].concat()
}

/// The index record of a version number. It cannot be compressed.
fn index_record(seq: Seq) -> Listed {
    (index_key(seq), seq, Some(noise(seq, 40)))
}

fn is_index(entry: &Listed) -> bool {
    entry.0.first() == Some(&INDEX)
}

/// Writes an index record together with some ordinary keys.
fn write(db: &Db, model: &mut Model, seq: Seq, keys: &[u8]) {
    let mut batch = Batch::new();
    let (key, _, value) = index_record(seq);
    batch.put(&key, seq, &value.expect("a value"));
    for key in keys {
        let side = if key % 2 == 0 { "a" } else { "z" };
        let (key, value) = (format!("{side}{key}"), noise(seq + 1000, 30));
        batch.put(key.as_bytes(), seq, &value);
        model.write(key.as_bytes(), seq, Some(&value));
    }
    db.write(&batch);
}

/// Checks that ordinary keys agree with the model, and that all index records from the GC watermark on
/// are there. Returns the number of expired records that are left.
async fn check(db: &Db, model: &Model, gc_watermark: Seq, last: Seq) -> usize {
    let seen = seen_all(db, SEQ_MAX).await.expect("a range");
    let (index, ordinary): (Vec<_>, Vec<_>) = seen.into_iter().partition(is_index);
    assert_eq!(ordinary, model.seen(SEQ_MAX));
    let is_kept = |entry: &&Listed| entry.1 >= gc_watermark;
    let kept: Vec<_> = index.iter().filter(is_kept).cloned().collect();
    let expected: Vec<_> = (gc_watermark.max(1)..=last).map(index_record).collect();
    assert_eq!(kept, expected);
    index.len() - kept.len()
}

/// Checks that every table lies wholly inside or wholly outside the expiring keyspace. Returns the
/// number of those inside whose records have all expired.
async fn expired_tables(disk: &MemDisk, gc_watermark: Seq) -> usize {
    let (catalog, _) = manifest::read(disk, "db/manifest")
        .await
        .expect("a manifest");
    let expiring = ExpiringKeyspace::of(&options());
    let tables = catalog.tables.values().map(|(_, table)| table);
    let expired = tables.filter(|table| {
        let range = (&table.properties.smallest[..], &table.properties.end[..]);
        let is_outside = range.1 <= &[INDEX][..] || range.0 >= &[INDEX + 1][..];
        assert!(expiring.holds(&table.properties) || is_outside, "{range:?}");
        expiring.has_table_expired(table, gc_watermark)
    });
    expired.count()
}

/// A step of the property test.
#[derive(Clone, Debug)]
enum Step {
    /// Writes ordinary keys and an index record, as the next version number.
    Write(Vec<u8>),
    Freeze,
    /// Waits for flushes and compactions.
    Settle,
    /// Raises the GC watermark to a percentage of the present number.
    Raise(u64),
    /// A crash of the process: memtables are lost.
    Reopen,
    /// Replaces the contents by those of a snapshot.
    Restore,
    /// Continues with a checkpoint.
    Checkpoint,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        20 => vec(0_u8..40, 0..6).prop_map(Step::Write),
        4 => Just(Step::Freeze),
        2 => Just(Step::Settle),
        3 => (0_u64..=100).prop_map(Step::Raise),
        1 => Just(Step::Reopen),
        1 => Just(Step::Restore),
        1 => Just(Step::Checkpoint),
    ]
}

/// A database, and what it should contain.
struct Run {
    disk: MemDisk,
    db: Db,
    model: Model,
    /// The model at each number.
    history: Vec<Model>,
    gc_watermark: Seq,
}

impl Run {
    fn seq(&self) -> Seq {
        self.history.len() as Seq - 1
    }

    async fn apply(&mut self, step: &Step) {
        let seq = self.seq();
        match step {
            Step::Write(keys) => {
                write(&self.db, &mut self.model, seq + 1, keys);
                self.history.push(self.model.clone());
                if self.db.wants_freeze() {
                    let frozen = self.db.freeze(metadata(seq + 1)).await;
                    frozen.expect("a freeze");
                }
            }
            Step::Freeze => self.db.freeze(metadata(seq)).await.expect("a freeze"),
            Step::Settle => self.settle().await,
            Step::Raise(percent) => {
                self.gc_watermark = self.gc_watermark.max(seq * percent / 100);
                self.db.set_gc_watermark(self.gc_watermark);
            }
            Step::Reopen => self.reopen().await,
            Step::Restore => self.restore().await,
            Step::Checkpoint => self.checkpoint().await,
        }
    }

    async fn settle(&mut self) {
        self.db.settle().await.expect("compactions");
        assert_eq!(expired_tables(&self.disk, self.gc_watermark).await, 0);
    }

    async fn reopen(&mut self) {
        self.disk = self.disk.restart_keeping_unsynced();
        self.db = open(&self.disk).await.expect("a database");
        let durable = number(&self.db.metadata()) as usize;
        self.history.truncate(durable + 1);
        self.model = self.history[durable].clone();
        // Numbers above the durable one are written again, and must not expire before that.
        self.gc_watermark = self.gc_watermark.min(durable as Seq + 1);
        self.db.set_gc_watermark(self.gc_watermark);
    }

    async fn restore(&mut self) {
        let snapshot = self.db.pin();
        let mut restore = self.db.restore().await;
        let mut entries = snapshot.entries();
        while let Some((key, seq, value)) = entries.next().await.expect("a version") {
            let added = restore.add(&key, seq, value.as_deref()).await;
            added.expect("a version in order");
        }
        let finished = restore.finish(metadata(self.seq())).await;
        finished.expect("a restore");
    }

    async fn checkpoint(&mut self) {
        let frozen = self.db.freeze(metadata(self.seq())).await;
        frozen.expect("a freeze");
        self.db.checkpoint("copy").await.expect("a checkpoint");
        let copy = MemDisk::new();
        for name in self.disk.list("copy").await.expect("a listing") {
            copy.create_dir("db").await.expect("a directory");
            let file = copy.create(&format!("db/{name}")).await.expect("a file");
            let contents = self.disk.contents(&format!("copy/{name}"));
            file.append(&contents).await.expect("an append");
        }
        self.disk = copy;
        self.db = open(&self.disk).await.expect("a database");
        self.db.set_gc_watermark(self.gc_watermark);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]
    #[test]
    fn any_sequence_keeps_all_records_from_the_gc_watermark_on(steps in vec(step(), 1..80)) {
        block_on(async {
            let disk = MemDisk::new();
            let mut run = Run {
                db: open(&disk).await.expect("a database"),
                disk,
                model: Model::default(),
                history: vec![Model::default()],
                gc_watermark: 0,
            };
            for step in &steps {
                run.apply(step).await;
                check(&run.db, &run.model, run.gc_watermark, run.seq()).await;
            }
            // Once everything is flushed and has expired, nothing is left.
            let last = run.seq();
            run.db.set_gc_watermark(last + 1);
            run.db.freeze(metadata(last)).await.expect("a freeze");
            run.db.settle().await.expect("compactions");
            assert_eq!(check(&run.db, &run.model, last + 1, last).await, 0);
        });
    }
}

/// The steps of the crash test.
const STEPS: u64 = 40;

/// Writes and raises the watermark five steps behind. `reached` is the last step that was begun.
async fn work(disk: &MemDisk, last: u64, reached: &AtomicU64) -> Result<(), LsmError> {
    let db = open(disk).await?;
    for step in number(&db.metadata()) + 1..=last {
        reached.store(step, Ordering::Relaxed);
        db.set_gc_watermark(step.saturating_sub(5));
        write(&db, &mut Model::default(), step, &keys_of(step));
        if step.is_multiple_of(2) {
            db.freeze(metadata(step)).await?;
        }
        if step.is_multiple_of(6) {
            db.settle().await?;
        }
    }
    db.freeze(metadata(last)).await?;
    db.settle().await
}

fn keys_of(step: u64) -> [u8; 2] {
    [(step * 7 % 12) as u8, (step * 5 % 12) as u8]
}

fn model_after(steps: u64) -> Model {
    let mut model = Model::default();
    for step in 1..=steps {
        for key in keys_of(step) {
            let side = if key % 2 == 0 { "a" } else { "z" };
            let value = noise(step + 1000, 30);
            model.write(format!("{side}{key}").as_bytes(), step, Some(&value));
        }
    }
    model
}

#[test]
fn whenever_the_disk_stops_all_records_from_the_gc_watermark_on_are_there() {
    block_on(async {
        let disk = MemDisk::new();
        let done = work(&disk, STEPS, &AtomicU64::new(0)).await;
        done.expect("a disk that works");
        let total = disk.operations();
        assert!(total > 200, "{total} operations");
        for operations in 0..total {
            let disk = MemDisk::new();
            disk.stop_after(operations);
            let reached = AtomicU64::new(0);
            let _ = work(&disk, STEPS, &reached).await;
            let gc_watermark = reached.into_inner().saturating_sub(5);
            for disk in [disk.restart(), disk.restart_keeping_unsynced()] {
                let db = open(&disk).await.expect("a database after a crash");
                let found = number(&db.metadata());
                let model = model_after(found);
                check(&db, &model, gc_watermark.min(found + 1), found).await;
                assert_eq!(db.verify().await.expect("a report").findings, []);
                drop(db);
                let last = (found + 8).min(STEPS);
                let continued = work(&disk, last, &AtomicU64::new(0)).await;
                continued.expect("more work");
                let db = open(&disk).await.expect("a database");
                check(&db, &model_after(last), last.saturating_sub(5), last).await;
            }
        }
    });
}

/// The bytes of all tables.
fn table_bytes(db: &Db) -> u64 {
    db.stats().level_bytes.iter().sum()
}

#[test]
fn disk_use_levels_off_and_index_records_are_never_rewritten() {
    block_on(async {
        let disk = MemDisk::new();
        let db = open(&disk).await.expect("a database");
        let mut most = [0; 4];
        for seq in 1..=2000 {
            write(&db, &mut Model::default(), seq, &[]);
            db.set_gc_watermark(seq.saturating_sub(100));
            if db.wants_freeze() {
                db.freeze(metadata(seq)).await.expect("a freeze");
                db.settle().await.expect("compactions");
            }
            let quarter = (seq as usize - 1) / 500;
            most[quarter] = most[quarter].max(table_bytes(&db));
        }
        let stats = db.stats();
        assert!(most[3] <= most[1] + most[1] / 10, "{most:?}");
        assert!(most[3] < 20 << 10, "{most:?}");
        assert!(stats.expired_tables > 20, "{stats:?}");
        assert_eq!((stats.compactions, stats.moves, stats.tables[0]), (0, 0, 0));
        // A rising watermark is enough: nothing has to be written.
        db.freeze(metadata(2000)).await.expect("a freeze");
        db.flush().await.expect("a flush");
        db.set_gc_watermark(2001);
        db.settle().await.expect("compactions");
        assert_eq!(db.stats().tables.iter().sum::<u64>(), 0);
    });
}

#[test]
fn overwritten_keys_level_off_beside_index_records() {
    block_on(async {
        let disk = MemDisk::new();
        let db = open(&disk).await.expect("a database");
        let (mut model, mut most) = (Model::default(), [0; 4]);
        for seq in 1..=2000 {
            write(&db, &mut model, seq, &keys_of(seq));
            db.set_gc_watermark(seq.saturating_sub(100));
            if db.wants_freeze() {
                db.freeze(metadata(seq)).await.expect("a freeze");
                db.settle().await.expect("compactions");
            }
            let quarter = (seq as usize - 1) / 500;
            most[quarter] = most[quarter].max(table_bytes(&db));
        }
        assert!(most[3] <= most[1] + most[1] / 5, "{most:?}");
        check(&db, &model, 1900, 2000).await;
    });
}

#[test]
fn scans_of_other_keys_open_no_tables_of_index_records() {
    block_on(async {
        let disk = MemDisk::new();
        let db = open(&disk).await.expect("a database");
        let mut model = Model::default();
        for seq in 1..=200 {
            write(&db, &mut model, seq, &keys_of(seq));
            if seq.is_multiple_of(20) {
                db.freeze(metadata(seq)).await.expect("a freeze");
            }
        }
        db.settle().await.expect("compactions");
        drop(db);
        let (catalog, _) = manifest::read(&disk, "db/manifest")
            .await
            .expect("a manifest");
        let expiring = ExpiringKeyspace::of(&options());
        let tables = catalog.tables.values().map(|(_, table)| table);
        let index: Vec<String> = tables
            .filter(|table| expiring.holds(&table.properties))
            .map(|table| names::path("db", &names::table(table.id)))
            .collect();
        assert!(!index.is_empty());
        let judge = move |op: &str, path: &str| {
            let is_index = index.iter().any(|table| table == path);
            assert!(op != "open" || !is_index, "{path} was opened");
            ScriptedResult::Go
        };
        let db = Db::open(ScriptedDisk::new(disk, judge), "db", options()).await;
        let db = db.expect("a database");
        for (start, end) in [("a", "b"), ("z", "zz")] {
            let bounds = (
                Bound::Included(start.as_bytes()),
                Bound::Excluded(end.as_bytes()),
            );
            let seen = all_of(db.range(bounds, SEQ_MAX)).await.expect("a range");
            let back = all_of(db.range(bounds, SEQ_MAX).reversed()).await;
            assert_eq!(seen.len(), back.expect("a range").len());
            assert!(!seen.is_empty());
        }
    });
}
