//! Errors, stuck drives, damage and wrong acknowledgements: each occurs on request, and only then.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use sisyphus::env::Disk;

use super::{
    tests::{contents, drive, run, synced_file},
    *,
};
use crate::plan::Corruption;

const ALWAYS: u32 = 1_000_000;

async fn removed_and_forgotten(drive: &Drive, bytes: &[u8]) -> Arc<dyn Disk> {
    let disk = drive.boot();
    synced_file(&disk, bytes).await;
    disk.remove("f").await.unwrap();
    disk.sync_dir("").await.unwrap();
    drive.boot()
}

#[test]
fn a_new_file_may_show_the_contents_of_a_removed_one() {
    run(async {
        let (mut shows, mut shows_in_place) = (0, 0);
        for seed in 0..400 {
            let drive = drive(seed);
            let old: Vec<u8> = (1..=4).flat_map(|sector| [sector; SECTOR_BYTES]).collect();
            let disk = removed_and_forgotten(&drive, &old).await;
            let file = disk.create("f").await.unwrap();
            disk.sync_dir("").await.unwrap();
            file.append(&[9; 2 * SECTOR_BYTES]).await.unwrap();
            drive.lose_power();
            let found = contents(&drive.boot(), "f").await.unwrap();
            let sectors = found.chunks(SECTOR_BYTES).enumerate();
            for (at, sector) in sectors.filter(|(_, sector)| sector.len() == SECTOR_BYTES) {
                let is_old = (1..=4).contains(&sector[0]) && sector.iter().all(|b| *b == sector[0]);
                shows += u32::from(is_old);
                shows_in_place += u32::from(is_old && usize::from(sector[0]) == at + 1);
            }
        }
        assert!(
            shows > 10 && shows_in_place * 2 > shows,
            "{shows_in_place} of {shows}"
        );
    });
}

#[test]
fn a_second_sync_writes_the_pages_that_a_failed_one_kept_dirty() {
    run(async {
        for seed in 0..40 {
            let drive = drive(seed);
            let disk = drive.boot();
            let file = synced_file(&disk, &[b'a'; 4 * SECTOR_BYTES]).await;
            drive.set_faults(DiskFaults {
                failed_sync_ppm: ALWAYS,
                keeps_dirty: true,
                ..DiskFaults::default()
            });
            file.write_at(0, &[b'b'; 4 * SECTOR_BYTES]).await.unwrap();
            assert!(file.sync().await.is_err());
            drive.set_faults(DiskFaults::default());
            file.sync().await.unwrap();
            drive.lose_power();
            let kept = contents(&drive.boot(), "f").await.unwrap();
            assert_eq!(kept, [b'b'; 4 * SECTOR_BYTES]);
        }
    });
}

#[test]
fn a_failed_write_may_have_written_a_prefix() {
    run(async {
        let mut lengths = BTreeSet::new();
        for seed in 0..40 {
            let drive = drive(seed);
            let disk = drive.boot();
            let file = synced_file(&disk, b"").await;
            drive.set_faults(DiskFaults {
                failed_write_ppm: ALWAYS,
                ..DiskFaults::default()
            });
            assert!(file.append(b"abcdef").await.is_err());
            assert!(disk.create("g").await.is_err() && disk.remove("f").await.is_err());
            let found = contents(&disk, "f").await.unwrap();
            assert!(b"abcdef".starts_with(&found));
            lengths.insert(found.len());
        }
        assert_eq!(lengths, (0..=6).collect());
    });
}

#[test]
fn a_failed_read_is_an_error_and_a_failed_directory_sync_can_be_repeated() {
    run(async {
        let drive = drive(1);
        let disk = drive.boot();
        let file = synced_file(&disk, b"abc").await;
        drive.set_faults(DiskFaults {
            failed_read_ppm: ALWAYS,
            failed_sync_ppm: ALWAYS,
            ..DiskFaults::default()
        });
        let error = file.read_at(0, 3).await.unwrap_err();
        assert_eq!((error.op, error.path.as_str()), ("read", "f"));
        disk.rename("f", "g").await.unwrap();
        assert!(disk.sync_dir("").await.is_err());
        drive.set_faults(DiskFaults::default());
        disk.sync_dir("").await.unwrap();
        drive.lose_power();
        assert_eq!(contents(&drive.boot(), "g").await.unwrap(), b"abc");
    });
}

#[test]
fn a_stuck_operation_returns_after_every_cause_has_ended() {
    run(async {
        let drive = drive(1);
        let disk = drive.boot();
        let file = synced_file(&disk, b"abc").await;
        let patience = Duration::from_secs(5);
        drive.stick(true);
        file.append(b"d").await.unwrap();
        assert_eq!(contents(&disk, "f").await.unwrap(), b"abcd");
        assert!(tokio::time::timeout(patience, file.sync()).await.is_err());
        drive.stick(false);
        assert!(
            tokio::time::timeout(patience, file.read_at(0, 1))
                .await
                .is_err()
        );
        let syncing = {
            let file = file.clone();
            madsim::task::spawn(async move { file.sync().await })
        };
        drive.unstick(false);
        tokio::time::sleep(patience).await;
        assert!(!syncing.is_finished());
        drive.unstick(true);
        syncing.await.unwrap().unwrap();
    });
}

/// Returns the contents of a damaged file of four sectors. Each sector contains its number, and the first two
/// were written last.
async fn damaged(how: Corruption, seed: u64) -> Vec<u8> {
    let drive = drive(seed);
    let disk = drive.boot();
    let bytes: Vec<u8> = (1..=4).flat_map(|sector| [sector; SECTOR_BYTES]).collect();
    // A gap of zeros first: then a write that gets lost leaves those.
    let file = synced_file(&disk, &[0; 4 * SECTOR_BYTES]).await;
    file.write_at(0, &bytes).await.unwrap();
    file.sync().await.unwrap();
    assert!(drive.damage(how, "nobody/", 1).is_empty());
    let files = drive.damage(how, "f", 1);
    assert!(!files.is_empty() && files.iter().all(|file| file == "f"));
    assert_eq!(drive.damaged(), BTreeSet::from(["f".to_owned()]));
    let seen = contents(&disk, "f").await.unwrap();
    drive.lose_power();
    let found = contents(&drive.boot(), "f").await.unwrap();
    assert_eq!(found, seen, "the page cache had forgotten it");
    let changed = found
        .iter()
        .zip(&bytes)
        .filter(|(now, before)| now != before);
    assert!(changed.count() > 0 && found.len() == bytes.len());
    found
}

#[test]
fn an_unreadable_sector_fails_its_reads_until_it_is_written_again() {
    run(async {
        let drive = drive(1);
        let bytes = [1; 40 * SECTOR_BYTES + 7];
        let file = synced_file(&drive.boot(), &bytes).await;
        drive.damage(Corruption::Unreadable, "f", 1);
        let error = file.read_at(0, usize::MAX).await.unwrap_err();
        assert!(error.is_bad_sector(), "{error}");
        let read = sisyphus::env::read_past_bad_sectors(file.as_ref(), 3, usize::MAX);
        let read = read.await.unwrap();
        let lost = read.iter().filter(|byte| **byte != 1).count();
        assert_eq!(read.len(), bytes.len() - 3);
        assert!((1..=10 * SECTOR_BYTES).contains(&lost), "{lost}");
        file.write_at(0, &bytes).await.unwrap();
        assert_eq!(file.read_at(0, usize::MAX).await.unwrap(), bytes[..]);
    });
}

#[test]
fn bits_flip_and_sectors_turn_to_garbage() {
    run(async {
        let mut alone = 0;
        for seed in 0..40 {
            let found = damaged(Corruption::Flip, seed).await;
            let flipped =
                |(at, byte): (usize, &u8)| (*byte ^ (at / SECTOR_BYTES + 1) as u8).count_ones();
            let flipped: u32 = found.iter().enumerate().map(flipped).sum();
            assert!((1..=40).contains(&flipped));
            let found = damaged(Corruption::Garbage, seed).await;
            let is_whole =
                |(at, sector): (usize, &[u8])| sector.iter().all(|b| *b as usize == at + 1);
            let whole = found
                .chunks(SECTOR_BYTES)
                .enumerate()
                .filter(|s| is_whole(*s))
                .count();
            assert!(whole < 4);
            alone += u32::from(whole == 3);
        }
        assert!((10..40).contains(&alone), "one sector or several: {alone}");
    });
}

#[test]
fn writes_are_lost_or_misdirected() {
    run(async {
        let mut astray = 0;
        for seed in 0..40 {
            let found = damaged(Corruption::Lost, seed).await;
            let sectors = || found.chunks(SECTOR_BYTES);
            assert_eq!(sectors().filter(|sector| sector[0] == 0).count(), 1);
            let found = damaged(Corruption::Misdirected, seed).await;
            let firsts: BTreeSet<u8> = found.iter().step_by(SECTOR_BYTES).copied().collect();
            // One sector is as before, and another one has what it should have.
            astray += u32::from(firsts.len() == 4 && firsts.contains(&0));
        }
        assert!(astray > 10, "{astray}");
    });
}

#[test]
fn a_misdirected_write_replaces_one_of_its_length() {
    run(async {
        for seed in 0..20 {
            let drive = drive(seed);
            let disk = drive.boot();
            let file = synced_file(&disk, &[1; 700]).await;
            for byte in [2, 3] {
                file.append(&[byte; 700]).await.unwrap();
            }
            file.append(&[4; 10]).await.unwrap();
            file.sync().await.unwrap();
            assert_eq!(drive.damage(Corruption::MisdirectedWrite, "f", 1), ["f"]);
            let found = contents(&disk, "f").await.unwrap();
            let writes: BTreeSet<&[u8]> = found[..2_100].chunks(700).collect();
            let is_whole = |write: &&[u8]| write.iter().all(|byte| *byte == write[0]);
            assert!(writes.len() == 2 && writes.iter().all(is_whole));
            assert_eq!(found[2_100..], [4; 10]);
        }
    });
}

#[test]
fn images_differ_and_do_not_change_the_drive() {
    run(async {
        let mut found = BTreeSet::new();
        let drive = drive(1);
        let disk = drive.boot();
        let file = synced_file(&disk, &[1; SECTOR_BYTES]).await;
        file.append(&[2; SECTOR_BYTES]).await.unwrap();
        for number in 0..40 {
            let image = contents(&drive.image(number).boot(), "f").await.unwrap();
            assert_eq!(image[..SECTOR_BYTES], [1; SECTOR_BYTES], "it was synced");
            assert_eq!(
                contents(&drive.image(number).boot(), "f").await.unwrap(),
                image
            );
            found.insert(image);
        }
        assert!(found.len() > 5);
        assert_eq!(
            contents(&disk, "f").await.unwrap()[SECTOR_BYTES..],
            [2; SECTOR_BYTES]
        );
    });
}

#[test]
fn wiping_removes_one_directory_durably() {
    run(async {
        for dir in ["log", ""] {
            let drive = drive(1);
            let disk = drive.boot();
            synced_file(&disk, b"who I am").await;
            disk.create_dir("log").await.unwrap();
            disk.create_dir("logbook").await.unwrap();
            disk.sync_dir("").await.unwrap();
            drive.stop();
            match dir {
                "" => drive.wipe(),
                dir => assert_eq!(drive.damage(Corruption::Gone, dir, 1), ["log"]),
            }
            drive.lose_power();
            let left = drive.boot().list("").await.unwrap();
            let expected: &[&str] = if dir.is_empty() {
                &[]
            } else {
                &["f", "logbook/"]
            };
            assert_eq!(left, expected);
            assert_eq!(drive.damaged().contains("log"), dir == "log");
        }
        let empty = drive(2);
        assert!(
            empty.damage(Corruption::Gone, "log", 1).is_empty(),
            "it never was there"
        );
    });
}

#[test]
fn a_file_of_the_log_is_damaged_at_most_once() {
    run(async {
        for seed in 0..20 {
            let drive = drive(seed);
            let disk = drive.boot();
            disk.create_dir("log").await.unwrap();
            let file = disk.create("log/1").await.unwrap();
            file.write_at(0, &[1; 8 * SECTOR_BYTES]).await.unwrap();
            file.sync().await.unwrap();
            disk.sync_dir("log").await.unwrap();
            disk.sync_dir("").await.unwrap();
            assert_eq!(drive.damage(Corruption::Garbage, "log/", 1), ["log/1"]);
            assert_eq!(drive.damage(Corruption::Flip, "", 2), [""; 0]);
            let found = contents(&drive.boot(), "log/1").await.unwrap();
            let sectors = found.chunks(SECTOR_BYTES);
            let changed = sectors.filter(|sector| sector.iter().any(|byte| *byte != 1));
            assert_eq!(changed.count(), 1);
        }
    });
}
