//! Logs that have lost their end, and entries that are copied to it.

use super::*;
use crate::wal::intact_records;

const OTHER: ShardId = ShardId(2);

/// Returns a closed log of several segments with a recorded end, and the path of its last segment.
async fn recorded() -> (MemDisk, String) {
    let disk = MemDisk::new();
    let (mut store, _) = open(&disk).await;
    store.append(OTHER, &entries(1, 1..=1));
    for index in 1..=20 {
        store.append(SHARD, &entries(1, index..=index));
        store.commit().await.unwrap();
    }
    store.record_end(std::iter::empty(), true).await.unwrap();
    let last = intact_records(&disk, "raft").await.unwrap().pop().unwrap();
    (disk.restart(), format!("raft/{}", last.segment))
}

#[tokio::test]
async fn a_log_without_its_end_is_incomplete_until_it_is_healed() {
    let (pristine, last) = recorded().await;
    assert!(!open(&pristine.restart()).await.1[&SHARD].damaged);
    for length in [None, Some(32), Some(100)] {
        let disk = pristine.restart();
        match length {
            Some(length) => disk.truncate_file(&last, length),
            None => remove_from(&disk, &last).await,
        }
        let (_, logs) = open(&disk).await;
        assert!(logs[&SHARD].damaged && logs[&OTHER].damaged, "{length:?}");

        let disk = disk.restart();
        let (mut store, logs) = open(&disk).await;
        assert!(logs[&SHARD].damaged);
        let healed = Persist {
            damaged: Some(false),
            ..Persist::default()
        };
        store.append(SHARD, &healed);
        store.commit().await.unwrap();
        assert!(!open(&disk.restart()).await.1[&SHARD].damaged);
    }
}

/// Returns a log that needs none of its entries, so that an opening removes all its segments, and that has lost its last record.
async fn truncated_without_its_end() -> MemDisk {
    let (disk, _) = recorded().await;
    let (mut store, _) = open(&disk).await;
    store.compact(OTHER, base(1, 1)).await.unwrap();
    store.compact(SHARD, base(1, 20)).await.unwrap();
    store.commit().await.unwrap();
    let disk = disk.restart();
    let (mut store, _) = open(&disk).await;
    store.append(SHARD, &entries(1, 21..=21));
    store.commit().await.unwrap();
    store.record_end(std::iter::empty(), true).await.unwrap();
    let last = intact_records(&disk, "raft").await.unwrap().pop().unwrap();
    let disk = disk.restart();
    remove_from(&disk, &format!("raft/{}", last.segment)).await;
    disk
}

/// Removes a segment, and the empty one after it.
async fn remove_from(disk: &MemDisk, first: &str) {
    for name in disk.list("raft").await.unwrap() {
        let path = format!("raft/{name}");
        if name.ends_with(".wal") && *path >= *first {
            disk.remove(&path).await.unwrap();
        }
    }
    disk.sync_dir("raft").await.unwrap();
}

#[tokio::test]
async fn a_crash_at_any_step_of_an_opening_hides_no_lost_end() {
    let (whole, last) = recorded().await;
    whole.truncate_file(&last, 100);
    for pristine in [whole, truncated_without_its_end().await] {
        for steps in 0..60 {
            let disk = pristine.restart();
            disk.stop_after(disk.operations() + steps);
            drop(try_open(&disk).await);
            assert!(open(&disk.restart()).await.1[&SHARD].damaged, "{steps}");
        }
    }
}

#[tokio::test]
async fn a_salvaged_log_knows_where_it_ended_until_the_next_opening() {
    let (disk, _) = recorded().await;
    flip_entry(&disk, 1, 13).await;
    let (store, logs) = open(&disk).await;
    assert_eq!(last(&logs[&SHARD]), at(1, 12));
    assert_eq!(store.former_end(SHARD), Some(at(1, 20)));
    assert_eq!(open(&disk.restart()).await.0.former_end(SHARD), None);
}

#[tokio::test]
async fn copied_entries_keep_no_old_segment_and_no_crash_loses_one() {
    let (pristine, _) = recorded().await;
    let all = entries(1, 1..=20).entries;
    for steps in (0..40).chain([u64::MAX / 2]) {
        let disk = pristine.restart();
        let (mut store, _) = open(&disk).await;
        store.compact(OTHER, base(1, 1)).await.unwrap();
        let first = store.wal.segment();
        disk.stop_after(disk.operations() + steps);
        if store.copy_forward(SHARD, all.clone()).await.is_ok() {
            assert!(store.wal.first_segment() >= first);
        }
        for disk in [disk.restart(), disk.restart_keeping_unsynced()] {
            assert_eq!(open(&disk).await.1[&SHARD].entries, all, "{steps}");
        }
    }
}
