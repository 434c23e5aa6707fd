//! Tests of the log against power failures and bit rot.

use std::{future::Future, pin::pin, sync::Arc, task::Context};

use super::*;
use crate::{
    env::{Disk, MemDisk, task::block_on},
    types::ShardId,
};

mod damage;
mod recycled;
mod salvage;
mod unsynced;

const SHARD: ShardId = ShardId(1);

/// Opens the log, and returns its payloads as text.
async fn open(disk: &MemDisk) -> Result<(Wal, Vec<String>), WalError> {
    open_sized(disk, 256).await
}

/// Does the same with segments of this size.
async fn open_sized(disk: &MemDisk, bytes: usize) -> Result<(Wal, Vec<String>), WalError> {
    let (wal, recovered) = Wal::open(Arc::new(disk.clone()), "a/log", bytes).await?;
    let records = recovered.records.into_iter();
    let text = |found: LocatedRecord| String::from_utf8_lossy(&found.record.payload).into_owned();
    Ok((wal, records.map(text).collect()))
}

/// Commits a batch of records.
async fn batch(wal: &mut Wal, payloads: &[&str]) -> Result<(), WalError> {
    for payload in payloads {
        wal.append(1, SHARD, &[payload.as_bytes()]);
    }
    wal.commit().await
}

fn path(segment: u64) -> String {
    format!("a/log/{}", SegmentId(segment))
}

/// Returns the end of a file's records, if only zeros follow them.
fn end_of(disk: &MemDisk, path: &str) -> usize {
    let bytes = disk.contents(path);
    let last = bytes.iter().rposition(|byte| *byte != 0);
    last.map_or(0, |last| last + 1).next_multiple_of(8)
}

#[test]
fn committed_records_are_recovered() {
    block_on(async {
        let disk = MemDisk::new();
        let (mut wal, found) = open(&disk).await.unwrap();
        assert!(found.is_empty());
        wal.append(1, SHARD, &[b"one"]);
        wal.append(7, ShardId(9), &[b"", b"tw", b"o"]);
        wal.commit().await.unwrap();
        wal.rotate().await.unwrap();
        batch(&mut wal, &["", "three"]).await.unwrap();
        wal.append(1, SHARD, &[b"never committed"]);
        let disk = disk.restart();
        let opened = Wal::open(Arc::new(disk.clone()), "a/log", 256).await;
        let (wal, recovered) = opened.unwrap();
        let two = &recovered.records[1];
        assert_eq!((two.segment, two.offset), (SegmentId(1), 80 + 48));
        assert_eq!((two.record.kind, two.record.shard), (7, ShardId(9)));
        assert_eq!(
            (wal.first_segment(), wal.segment()),
            (SegmentId(1), SegmentId(3))
        );
        assert_eq!(wal.bytes(), (80 + 48 + 48) + (80 + 40 + 48) + 80);
        let (_, found) = open(&disk.restart()).await.unwrap();
        assert_eq!(found, ["one", "two", "", "three"]);
    });
}

#[test]
fn removed_segments_stay_removed_and_the_log_continues() {
    block_on(async {
        let disk = MemDisk::new();
        let (mut wal, _) = open(&disk).await.unwrap();
        for payload in ["one", "two", "three"] {
            batch(&mut wal, &[payload]).await.unwrap();
            wal.rotate().await.unwrap();
        }
        wal.remove_before(SegmentId(3)).await.unwrap();
        assert_eq!(wal.first_segment(), SegmentId(3));
        let (mut wal, found) = open(&disk.restart()).await.unwrap();
        assert_eq!(found, ["three"]);
        wal.remove_before(wal.segment()).await.unwrap();
        assert_eq!(wal.bytes(), 80, "no records");
    });
}

#[test]
fn a_full_segment_should_be_rotated() {
    block_on(async {
        let (mut wal, _) = open(&MemDisk::new()).await.unwrap();
        batch(&mut wal, &["short"]).await.unwrap();
        assert!(!wal.should_rotate());
        batch(&mut wal, &[&"long".repeat(50)]).await.unwrap();
        assert!(wal.should_rotate());
        wal.rotate().await.unwrap();
        assert!(!wal.should_rotate());
    });
}

/// Uses all operations of a log. `acknowledged` is the number of acknowledged records, `appended` contains
/// all of them.
async fn run_workload(
    disk: &MemDisk,
    acknowledged: &mut usize,
    appended: &mut Vec<String>,
) -> Result<(), WalError> {
    for opening in 0..3 {
        let (mut wal, _) = open(disk).await?;
        for round in 0..4 {
            let payloads = [0, 1, 2].map(|i| format!("{opening}.{round}.{i} {}", "x".repeat(90)));
            appended.extend(payloads.clone());
            batch(&mut wal, &payloads.each_ref().map(String::as_str)).await?;
            *acknowledged = appended.len();
            if wal.should_rotate() {
                wal.rotate().await?;
            }
        }
        wal.remove_before(SegmentId(wal.segment().0 - 2)).await?;
    }
    Ok(())
}

#[test]
fn a_crash_after_any_operation_loses_nothing_that_was_acknowledged() {
    block_on(async {
        for operations in 0.. {
            let disk = MemDisk::new();
            disk.stop_after(operations);
            let (mut acknowledged, mut appended) = (0, Vec::new());
            let result = run_workload(&disk, &mut acknowledged, &mut appended).await;
            for disk in [disk.restart(), disk.restart_keeping_unsynced()] {
                let (_, found) = open(&disk).await.expect("a crash is not corruption");
                // Segments may be missing at the front, unsynced records at the end.
                let first = appended.iter().position(|one| Some(one) == found.first());
                let first = first.unwrap_or(acknowledged);
                let end = first + found.len();
                assert_eq!(found, appended[first..end], "after {operations} operations");
                assert!(end >= acknowledged, "after {operations} operations");
                // Recovered records are found again, even if power fails now.
                let (_, again) = open(&disk.restart()).await.unwrap();
                assert_eq!(again, found, "after {operations} operations");
            }
            if result.is_ok() {
                assert!(operations > 50, "the workload is long enough");
                break;
            }
        }
    });
}

#[test]
fn after_a_failed_write_nothing_is_written() {
    block_on(async {
        let disk = MemDisk::new();
        let (mut wal, _) = open(&disk).await.unwrap();
        batch(&mut wal, &["kept"]).await.unwrap();
        disk.stop_after(disk.operations() + 1);
        let first = batch(&mut wal, &["lost"]).await.unwrap_err();
        let disk = disk.restart_keeping_unsynced();
        for _ in 0..2 {
            let again = batch(&mut wal, &["refused"]).await.unwrap_err();
            assert_eq!(again.to_string(), first.to_string());
        }
        wal.rotate().await.expect_err("as the commit");
        let (_, found) = open(&disk.restart()).await.unwrap();
        assert_eq!(found, ["kept"]);
    });
}

#[test]
fn after_a_dropped_commit_the_log_refuses_writes() {
    block_on(async {
        let disk = MemDisk::new();
        let (mut wal, _) = open(&disk).await.unwrap();
        disk.slow_down();
        wal.append(1, SHARD, &[b"half"]);
        let mut context = Context::from_waker(std::task::Waker::noop());
        assert!(pin!(wal.commit()).poll(&mut context).is_pending());
        let error = wal.commit().await.unwrap_err();
        assert!(error.to_string().contains("abandoned"), "{error}");
    });
}

#[test]
fn the_durable_end_counts_under_both_names_and_keeps_the_leading_one() {
    block_on(async {
        let mut disk = MemDisk::new();
        for (goes_first, is_first) in [(false, false), (true, true), (false, true)] {
            let (mut wal, _) = open(&disk).await.unwrap();
            wal.record_end(bytes::Bytes::new(), false).await.unwrap();
            if goes_first {
                wal.put_end_first();
            }
            batch(&mut wal, &["last"]).await.unwrap();
            wal.record_end(bytes::Bytes::new(), true).await.unwrap();
            wal.close().await;
            disk = disk.restart();
            let mut names = disk.list("a/log").await.unwrap();
            assert_eq!(names[0].ends_with(".end"), is_first, "{names:?}");
            names.retain(|name| !name.ends_with(".wal"));
            assert_eq!(names.len(), 1, "{names:?}");

            let (shortened, file) = (disk.restart(), path(wal.segment().0));
            shortened.truncate_file(&file, end_of(&shortened, &file) - 8);
            assert!(open(&shortened).await.err().unwrap().is_shortened());
        }
    });
}
