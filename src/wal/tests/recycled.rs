//! Recycled files.

use proptest::{collection::vec, prelude::*};

use super::{
    super::{
        record::{RecordStamp, SegmentHeader, put_link, put_record},
        segment::growth,
        writer::READY_AT,
    },
    damage::{SECTOR, put},
    *,
};
use crate::env::{PAGE_BYTES, task::yield_now};

/// A segment length of several pages.
const PAGES: usize = 16 << 10;

/// Runs other tasks, so that the next segment is prepared.
async fn run_other_tasks() {
    for _ in 0..10 {
        yield_now().await;
    }
}

async fn spares(disk: &MemDisk) -> usize {
    let names = disk.list("a/log").await.unwrap();
    let spares = names.iter().filter(|name| name.ends_with(".spare"));
    spares.count()
}

/// Returns whether the file contains this text.
fn holds(disk: &MemDisk, path: &str, text: &str) -> bool {
    let bytes = disk.contents(path);
    bytes
        .windows(text.len())
        .any(|bytes| bytes == text.as_bytes())
}

#[test]
fn a_rotation_to_a_prepared_segment_needs_no_disk_operation() {
    block_on(async {
        let disk = MemDisk::new();
        let (mut wal, _) = open(&disk).await.unwrap();
        batch(&mut wal, &[&"x".repeat(256 / READY_AT as usize)])
            .await
            .unwrap();
        run_other_tasks().await;
        let before = disk.operations();
        wal.rotate().await.unwrap();
        assert_eq!(disk.operations(), before);
        batch(&mut wal, &["one"]).await.unwrap();
        assert_eq!(disk.operations() - before, 2, "a write and a sync");
        // Two rotations in a row count as one.
        wal.rotate().await.unwrap();
        wal.rotate().await.unwrap();
        assert_eq!(wal.segment(), SegmentId(3));
        let (_, found) = open(&disk.restart()).await.unwrap();
        assert_eq!(found[1..], ["one"]);
    });
}

#[test]
fn a_removed_segment_is_recycled_and_its_old_records_are_ignored() {
    block_on(async {
        let disk = MemDisk::new();
        let (mut wal, _) = open_sized(&disk, PAGES).await.unwrap();
        for life in 0..6 {
            // The segment extends over several pages; its first one is filled with zeros.
            let text = format!("life {life} {}", "x".repeat(3_000));
            batch(&mut wal, &[&text, &text, &text]).await.unwrap();
            wal.remove_before(wal.segment()).await.unwrap();
            assert_eq!(spares(&disk).await, usize::from(life > 0));
            wal.rotate().await.unwrap();
        }
        wal.append(1, SHARD, &[b"short"]);
        wal.commit().await.unwrap();
        assert!(holds(&disk, &path(7), "life"), "the file is an old one");
        let (_, found) = open(&disk.restart()).await.unwrap();
        assert_eq!((found.len(), found[3].as_str()), (4, "short"));
        assert!(found[..3].iter().all(|text| text.starts_with("life 5")));
    });
}

#[test]
fn few_files_are_kept_for_reuse_and_none_exceeds_a_segment() {
    block_on(async {
        let disk = MemDisk::new();
        let (mut wal, _) = open(&disk).await.unwrap();
        for _ in 0..10 {
            batch(&mut wal, &[&"long".repeat(9_000)]).await.unwrap();
            wal.rotate().await.unwrap();
        }
        wal.remove_before(wal.segment()).await.unwrap();
        assert_eq!(spares(&disk).await, 2);
        batch(&mut wal, &["x"]).await.unwrap();
        wal.rotate().await.unwrap();
        assert_eq!(spares(&disk).await, 1);
        assert!(disk.contents(&path(wal.segment().0)).len() <= 256);
        let (_, found) = open(&disk.restart()).await.unwrap();
        assert_eq!(
            (found.as_slice(), spares(&disk.restart()).await),
            (&["x".to_owned()][..], 1)
        );
    });
}

#[test]
fn a_file_is_preallocated_only_for_small_batches_that_are_synced() {
    block_on(async {
        let disk = MemDisk::new();
        let opened = Wal::open(Arc::new(disk.clone()), "a/log", 1 << 20).await;
        let (mut wal, _) = opened.unwrap();
        let step = growth(1 << 20) as usize;
        assert_eq!(disk.contents(&path(1)).len(), step);
        batch(&mut wal, &[&"x".repeat(step)]).await.unwrap();
        assert_eq!(disk.contents(&path(1)).len(), step + PAGE_BYTES as usize);
        batch(&mut wal, &[&"x".repeat(4_000)]).await.unwrap();
        assert_eq!(disk.contents(&path(1)).len(), 2 * step);
        wal.append(1, SHARD, &["x".repeat(step).as_bytes()]);
        wal.write().await.unwrap();
        assert_eq!(disk.contents(&path(1)).len() as u64, wal.bytes());
        // Recovery releases the preallocated space of the last segment.
        let (_, found) = open(&disk.restart()).await.unwrap();
        assert_eq!(found.len(), 2);
    });
}

#[test]
fn a_batch_that_does_not_fit_with_its_zeros_is_written_without_them() {
    block_on(async {
        let disk = MemDisk::new();
        let (mut wal, _) = open(&disk).await.unwrap();
        let full = disk.contents(&path(1)).len();
        disk.leave_room(200);
        batch(&mut wal, &[&"x".repeat(full - 200)]).await.unwrap();
        let fits = "y".repeat(100);
        batch(&mut wal, &[&fits]).await.unwrap();
        assert_eq!(disk.contents(&path(1)).len() as u64, wal.bytes());
        wal.append(1, SHARD, &[b"at once"]);
        wal.write_now().unwrap().unwrap();
        let error = batch(&mut wal, &[&"z".repeat(200)]).await.unwrap_err();
        assert!(error.to_string().contains("full"), "{error}");
        let (_, found) = open(&disk.restart_keeping_unsynced()).await.unwrap();
        assert_eq!(found[1..], [fits, "at once".to_owned()]);
    });
}

#[test]
fn a_segment_is_created_once_a_full_disk_has_space_again() {
    block_on(async {
        let disk = MemDisk::new();
        let (mut wal, _) = open(&disk).await.unwrap();
        batch(&mut wal, &["one"]).await.unwrap();
        disk.fill_after(0);
        run_other_tasks().await;
        disk.make_room();
        wal.rotate().await.unwrap();
        batch(&mut wal, &["two"]).await.unwrap();
        let (_, found) = open(&disk.restart()).await.unwrap();
        assert_eq!(found, ["one", "two"]);
        // With space for a header alone, the segment consists of a header.
        let (mut wal, _) = open(&disk).await.unwrap();
        disk.leave_room(100);
        wal.rotate().await.unwrap();
        assert_eq!(disk.contents(&path(wal.segment().0)).len(), 32);
    });
}

/// Writes, rotates and removes until each file has been recycled several times. `acknowledged` is the number
/// of acknowledged records, `appended` contains all of them.
async fn recycle_repeatedly(
    disk: &MemDisk,
    sync: bool,
    acknowledged: &mut usize,
    appended: &mut Vec<String>,
) -> Result<(), WalError> {
    for opening in 0..2 {
        let (mut wal, _) = open_sized(disk, PAGES).await?;
        for round in 0..5 {
            let payloads = [0, 1].map(|i| format!("{opening}.{round}.{i} {}", "x".repeat(2_999)));
            for payload in &payloads {
                wal.append(1, SHARD, &[payload.as_bytes()]);
            }
            appended.extend(payloads);
            if sync || round == 2 {
                wal.commit().await?;
                *acknowledged = appended.len();
            } else {
                wal.write().await?;
            }
            if round % 2 == 1 {
                run_other_tasks().await;
            }
            wal.rotate().await?;
            if let Some(first) = wal.segment().0.checked_sub(2).filter(|first| *first > 0) {
                wal.remove_before(SegmentId(first)).await?;
            }
        }
    }
    Ok(())
}

#[test]
fn a_crash_after_any_operation_on_recycled_files_loses_nothing() {
    block_on(async {
        for sync in [true, false] {
            for operations in 0.. {
                let disk = MemDisk::new();
                disk.stop_after(operations);
                let (mut acknowledged, mut appended) = (0, Vec::new());
                let result =
                    recycle_repeatedly(&disk, sync, &mut acknowledged, &mut appended).await;
                for disk in [disk.restart(), disk.restart_keeping_unsynced()] {
                    let context = format!("sync {sync}, after {operations} operations");
                    let (_, found) = open(&disk).await.expect(&context);
                    check_found(&found, acknowledged, &appended, &context);
                    assert_eq!(open(&disk.restart()).await.unwrap().1, found, "{context}");
                }
                if result.is_ok() {
                    assert!(operations > 50, "the workload is long enough");
                    break;
                }
            }
        }
    });
}

/// Segments may be missing at the front, unsynced records at the end.
fn check_found(found: &[String], acknowledged: usize, appended: &[String], context: &str) {
    let first = appended.iter().position(|one| Some(one) == found.first());
    let first = first.unwrap_or(acknowledged);
    let end = first + found.len();
    assert_eq!(found, &appended[first..end], "{context}");
    assert!(end >= acknowledged, "{context}");
}

/// Returns a segment with two records and old content after them: records of other segments of the same
/// epoch, and of the same segment in an older epoch, at every distance.
fn segment_with_old_content(sequence: u64, epoch: u64, shift: usize, records: usize) -> Vec<u8> {
    let header = SegmentHeader {
        sequence: SegmentId(sequence),
        epoch,
    };
    let stamp = |out: &Vec<u8>| RecordStamp {
        epoch,
        position: SegmentId(sequence).position((out.len() - shift) as u64),
        // An old record claims that everything was durable.
        batch: u64::MAX,
    };
    let mut out = vec![0xee; shift];
    out.extend_from_slice(&header.encode());
    let at = stamp(&out);
    put_link(&mut out, at, 0);
    for number in 0..records {
        let at = stamp(&out);
        put_record(
            &mut out,
            at,
            1,
            SHARD,
            &[format!("stale {number}").as_bytes()],
        );
    }
    out
}

#[test]
fn old_records_at_any_distance_are_ignored() {
    block_on(async {
        let fresh = segment_with_old_content(5, 7, 0, 2);
        for (sequence, epoch) in [(4, 7), (3, 7), (5, 6), (5, 3), (4, 6), (6, 6)] {
            for shift in 0..=fresh.len() {
                let mut bytes = segment_with_old_content(sequence, epoch, shift, 8);
                bytes[..fresh.len()].copy_from_slice(&fresh);
                let disk = MemDisk::new();
                put(&disk, &path(5), &bytes).await;
                let (_, found) = open(&disk).await.expect("no corruption");
                assert_eq!(found, ["stale 0", "stale 1"], "{sequence} {epoch} {shift}");
            }
        }
    });
}

proptest! {
    /// Each unsynced sector has its old or its new content.
    #[test]
    fn a_torn_write_over_old_content_loses_no_acknowledged_record(
        sync: bool,
        operations in 0..120_u64,
        fates in vec(any::<bool>(), 64),
    ) {
        block_on(async {
            let disk = MemDisk::new();
            disk.stop_after(operations);
            let (mut acknowledged, mut appended) = (0, Vec::new());
            let _ = recycle_repeatedly(&disk, sync, &mut acknowledged, &mut appended).await;
            let (live, after) = (disk.restart_keeping_unsynced(), disk.restart());
            for name in after.list("a/log").await.unwrap_or_default() {
                let path = format!("a/log/{name}");
                let (old, new) = (after.contents(&path), contents_or_none(&live, &path).await);
                let mixed = mix(&old, &new.unwrap_or_else(|| old.clone()), &fates);
                put(&after, &path, &mixed).await;
            }
            let (_, found) = open(&after).await.expect("a torn tail");
            check_found(&found, acknowledged, &appended, "torn");
            let (_, again) = open(&after.restart()).await.unwrap();
            assert_eq!(again, found);
        });
    }

    /// Applies any damage. Recovery never returns records that were not appended.
    #[test]
    fn any_damage_of_recycled_files_yields_a_prefix_or_an_error(
        operations in 60..120_u64,
        changes in vec((any::<prop::sample::Index>(), any::<prop::sample::Index>(), 1..=255_u8), 1..4),
    ) {
        block_on(async {
            let disk = MemDisk::new();
            disk.stop_after(operations);
            let mut appended = Vec::new();
            let _ = recycle_repeatedly(&disk, true, &mut 0, &mut appended).await;
            let disk = disk.restart();
            let names = disk.list("a/log").await.unwrap();
            for (file, place, change) in changes {
                let path = format!("a/log/{}", names[file.index(names.len())]);
                let mut bytes = disk.contents(&path);
                if !bytes.is_empty() {
                    let place = place.index(bytes.len().min(600));
                    bytes[place] ^= change;
                    put(&disk, &path, &bytes).await;
                }
            }
            if let Ok((_, found)) = open(&disk).await {
                check_found(&found, 0, &appended, "damaged");
            }
        });
    }
}

async fn contents_or_none(disk: &MemDisk, path: &str) -> Option<Vec<u8>> {
    disk.open(path).await.ok().map(|_| disk.contents(path))
}

/// Returns a file with each sector taken from one or the other.
fn mix(old: &[u8], new: &[u8], fates: &[bool]) -> Vec<u8> {
    let sectors = old.len().max(new.len()).div_ceil(SECTOR);
    let sector = |bytes: &[u8], number: usize| {
        let from = (number * SECTOR).min(bytes.len());
        bytes[from..(from + SECTOR).min(bytes.len())].to_vec()
    };
    let mut mixed = Vec::new();
    for number in 0..sectors {
        let is_new = fates[number % fates.len()];
        let mut bytes = sector(if is_new { new } else { old }, number);
        // A hole in a file reads as zeros.
        let whole = SECTOR.min(old.len().max(new.len()) - number * SECTOR);
        bytes.resize(whole, 0);
        mixed.extend(bytes);
    }
    mixed
}

#[test]
fn a_log_that_is_rarely_synced_neither_recycles_nor_preallocates_files() {
    block_on(async {
        let disk = MemDisk::new();
        let shared = Arc::new(disk.clone());
        let opened =
            Wal::open_from(shared, "a/log", 1 << 20, SegmentId(0), RetiredFiles::Delete).await;
        let (mut wal, _) = opened.unwrap();
        for _ in 0..5 {
            wal.append(1, SHARD, &["x".repeat(300_000).as_bytes()]);
            wal.write_now().unwrap().unwrap();
            run_other_tasks().await;
            let length = disk.contents(&path(wal.segment().0)).len();
            assert!(length < 300_200, "{length} bytes for one record");
            wal.rotate().await.unwrap();
        }
        wal.remove_before(wal.segment()).await.unwrap();
        assert_eq!(spares(&disk).await, 0);
        assert!(disk.contents(&path(wal.segment().0)).len() < 100);
    });
}
