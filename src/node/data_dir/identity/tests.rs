//! Tests of claims, also of interrupted ones.

use super::*;
use crate::env::MemDisk;

const OURS: [&str; 2] = ["log/", "shard-0/"];
fn me() -> Identity {
    Identity {
        cluster: 0xc1,
        node: NodeId(1),
        name: "one".to_owned(),
        data_dir_id: 0x3a4b,
    }
}

async fn claim_as(disk: &MemDisk, identity: Identity) -> Result<Claim, IdentityError> {
    claim(disk, identity, &OURS.map(str::to_owned)).await
}

/// A start: claims the directory, creates the log, and confirms the claim.
async fn start(disk: &MemDisk) -> Result<Claim, IdentityError> {
    let claim = claim_as(disk, me()).await?;
    if claim == Claim::Fresh {
        disk.create_dir("log").await?;
        disk.sync_dir("").await?;
        confirm(disk).await?;
    }
    Ok(claim)
}

#[tokio::test]
async fn an_empty_directory_is_claimed_once_and_survives_power_loss() {
    let disk = MemDisk::new();
    assert_eq!(start(&disk).await.unwrap(), Claim::Fresh);
    let disk = disk.restart();
    assert_eq!(start(&disk).await.unwrap(), Claim::Standing);
    assert_eq!(
        look(&disk, &OURS.map(str::to_owned)).await.unwrap(),
        Some(me())
    );
    let other = Identity {
        node: NodeId(2),
        ..me()
    };
    let error = claim_as(&disk, other).await.unwrap_err().to_string();
    assert!(
        error.contains("belongs to node 1") && error.contains("`data_dir`"),
        "{error}"
    );
}

#[tokio::test]
async fn a_directory_that_was_found_empty_is_so_after_a_loss_of_power() {
    let disk = MemDisk::new();
    claim_as(&disk, me()).await.unwrap();
    disk.remove(PREPARED).await.unwrap();
    assert_eq!(disk.restart().list("").await.unwrap(), [PREPARED]);
    let ours = OURS.map(str::to_owned);
    assert_eq!(look(&disk, &ours).await.unwrap(), None);
    assert_eq!(look(&disk.restart(), &ours).await.unwrap(), None);
}

#[tokio::test]
async fn a_draft_that_shows_a_former_owner_is_ignored() {
    let disk = MemDisk::new();
    let former = Identity {
        node: NodeId(7),
        ..me()
    };
    let draft = disk.create(DRAFT).await.unwrap();
    draft.append(&encode(&former)).await.unwrap();
    let ours = OURS.map(str::to_owned);
    assert_eq!(look(&disk, &ours).await.unwrap(), None);
    assert_eq!(start(&disk).await.unwrap(), Claim::Fresh);
    assert_eq!(look(&disk, &ours).await.unwrap(), Some(me()));
    assert_eq!(disk.list("").await.unwrap(), [FILE, "log/"]);
}

#[tokio::test]
async fn a_claim_that_release_0_2_left_torn_counts_as_none() {
    let disk = MemDisk::new();
    let torn = disk.create(PREPARED).await.unwrap();
    torn.append(&encode(&me())[..20]).await.unwrap();
    let ours = OURS.map(str::to_owned);
    assert_eq!(look(&disk, &ours).await.unwrap(), None);
    assert_eq!(start(&disk).await.unwrap(), Claim::Fresh);
    assert_eq!(look(&disk, &ours).await.unwrap(), Some(me()));
}

#[tokio::test]
async fn the_mark_of_a_directory_is_the_first_that_it_was_given() {
    let disk = MemDisk::new();
    start(&disk).await.unwrap();
    let again = Identity {
        data_dir_id: 7,
        ..me()
    };
    assert_eq!(claim_as(&disk, again).await.unwrap(), Claim::Standing);
    let found = look(&disk, &OURS.map(str::to_owned)).await.unwrap();
    assert_eq!(found.unwrap().data_dir_id, me().data_dir_id);
}

#[tokio::test]
async fn a_foreign_file_is_named_and_left_alone() {
    let disk = MemDisk::new();
    disk.create("holiday.jpg").await.unwrap();
    let error = claim_as(&disk, me()).await.unwrap_err().to_string();
    assert!(error.contains("`holiday.jpg`"), "{error}");
    assert_eq!(disk.list("").await.unwrap(), ["holiday.jpg"]);
}

#[tokio::test]
async fn a_volume_of_its_own_is_as_good_as_an_empty_directory() {
    let disk = MemDisk::new();
    disk.create_dir("lost+found").await.unwrap();
    claim_as(&disk, me()).await.unwrap();
    claim_as(&disk, me()).await.unwrap();
}

#[tokio::test]
async fn data_without_a_name_is_not_adopted() {
    let disk = MemDisk::new();
    disk.create_dir("log").await.unwrap();
    assert!(
        matches!(claim_as(&disk, me()).await, Err(IdentityError::Nameless(name)) if name == "log/")
    );
}

#[tokio::test]
async fn a_crash_at_any_step_leaves_a_directory_that_can_be_claimed() {
    for steps in 0..10 {
        let disk = MemDisk::new();
        disk.stop_after(steps);
        let _ = start(&disk).await;
        for disk in [disk.restart(), disk.restart_keeping_unsynced()] {
            let known = look(&disk, &OURS.map(str::to_owned)).await.unwrap();
            assert!(
                known.is_none_or(|known| known == me()),
                "after {steps} steps"
            );
            let claim = start(&disk).await.unwrap();
            let has_log = disk.list("").await.unwrap().contains(&"log/".to_owned());
            assert!(has_log, "{claim:?} without a log after {steps} steps");
        }
    }
}

#[tokio::test]
async fn a_damaged_claim_is_called_by_its_name() {
    let disk = MemDisk::new();
    claim_as(&disk, me()).await.unwrap();
    disk.create_dir("log").await.unwrap();
    let file = disk.open(PREPARED).await.unwrap();
    file.write_at(0, b"?").await.unwrap();
    let error = claim_as(&disk, me()).await.unwrap_err().to_string();
    assert!(error.starts_with("IDENTITY.new: not the magic"), "{error}");
}

#[tokio::test]
async fn a_directory_of_the_first_format_is_refused_with_the_remedy() {
    let disk = MemDisk::new();
    start(&disk).await.unwrap();
    let file = disk.open(FILE).await.unwrap();
    file.write_at(8, &1_u32.to_le_bytes()).await.unwrap();
    let error = claim_as(&disk, me()).await.unwrap_err().to_string();
    assert!(
        error.contains("format version 1") && error.contains("`sisyphus migrate --from"),
        "{error}"
    );
}

#[test]
fn every_flipped_bit_is_noticed() {
    let good = encode(&me());
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        let decoded = decode(bad.into());
        assert!(!matches!(decoded, Ok((_, Some(_)))), "bit {bit}");
    }
}

#[tokio::test]
async fn an_owner_accepts_foreign_names_but_no_mark_of_an_unfinished_change() {
    let disk = MemDisk::new();
    start(&disk).await.unwrap();
    disk.create("holiday.jpg").await.unwrap();
    assert_eq!(claim_as(&disk, me()).await.unwrap(), Claim::Standing);
    for mark in ["IMPORTING", "MIGRATING", "ADOPTING"] {
        disk.create(mark).await.unwrap();
        let refused = claim_as(&disk, me()).await;
        assert!(matches!(refused, Err(IdentityError::Foreign(name)) if name == mark));
        disk.remove(mark).await.unwrap();
    }
}
