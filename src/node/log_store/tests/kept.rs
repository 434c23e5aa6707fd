//! The intact entries of a corrupt log, which may exist nowhere else.

use super::*;
use crate::node::log_store::{damaged_log, remnant::Remnants};

const NODE: NodeId = NodeId(1);

const KEPT: &str = "damaged/log-1";

fn voters(ids: &[u64]) -> Membership {
    Membership::of_voters(ids.iter().copied().map(NodeId))
}

/// Returns a log of nine entries with these first members. The seventh entry may change them.
async fn log_of(first: Membership, later: Option<Membership>) -> MemDisk {
    let disk = MemDisk::new();
    let (mut store, _) = open(&disk).await;
    let founding = Persist {
        reset: Some(Base {
            membership: first,
            ..Base::default()
        }),
        ..Persist::default()
    };
    store.append(SHARD, &founding);
    for index in 1..=9 {
        let mut batch = entries(1, index..=index);
        if let Some(later) = later.clone().filter(|_| index == 7) {
            batch.entries[0].payload = Payload::of_membership(later, Bytes::new());
        }
        store.append(SHARD, &batch);
        store.commit().await.unwrap();
    }
    store.prove().await.unwrap();
    disk.restart()
}

async fn start(disk: &MemDisk) -> Result<(LogStore, Logs), LogStoreError> {
    LogStore::open_for(Some(NODE), Arc::new(disk.clone()), "raft", 512).await
}

/// Returns the names and contents of the segments in a directory.
async fn files(disk: &MemDisk, dir: &str) -> Vec<(String, Vec<u8>)> {
    let mut files = Vec::new();
    for name in disk.list(dir).await.unwrap_or_default() {
        if name.ends_with(".wal") {
            let contents = disk.contents(&format!("{dir}/{name}"));
            files.push((name, contents));
        }
    }
    files
}

#[tokio::test]
async fn the_only_voter_changes_nothing() {
    let mut with_learner = voters(&[1]);
    with_learner.learners.insert(NodeId(2), Aim::Vote);
    for (first, later, is_alone) in [
        (voters(&[1]), None, true),
        (with_learner, None, true),
        (voters(&[1, 2]), Some(voters(&[1])), true),
        (voters(&[1]), Some(voters(&[1, 2, 3])), false),
        (voters(&[2]), None, false),
    ] {
        let what = format!("{first:?}, then {later:?}");
        let disk = log_of(first, later).await;
        flip_entry(&disk, 1, 3).await;
        let before = files(&disk, "raft").await;
        for _ in 0..2 {
            let refusal = start(&disk).await.err().map(|error| error.to_string());
            assert_eq!(refusal.is_some(), is_alone, "{what}: {refusal:?}");
            assert!(refusal.is_none_or(|it| it.contains(".wal") && it.contains("backup")));
        }
        let dir = if is_alone { "raft" } else { KEPT };
        assert!(files(&disk, dir).await == before, "{what}");
    }
}

#[tokio::test]
async fn a_removed_replica_that_once_was_the_only_voter_does_not_prevent_the_start() {
    let disk = log_of(voters(&[1, 2, 3]), None).await;
    let (mut store, _) = open(&disk).await;
    store.forget(ShardId(2), voters(&[1])).await.unwrap();
    store.commit().await.unwrap();
    let disk = disk.restart();
    flip_entry(&disk, 1, 3).await;
    assert!(start(&disk).await.is_ok());
}

#[tokio::test]
async fn no_crash_during_the_salvage_loses_an_intact_entry() {
    let pristine = log_of(voters(&[1, 2, 3]), None).await;
    flip_entry(&pristine, 1, 3).await;
    flip_entry(&pristine, 1, 9).await;
    for step in 0.. {
        let disk = pristine.restart();
        disk.stop_after(step / 2);
        let is_done = start(&disk).await.is_ok();
        let disk = if step % 2 == 0 {
            disk.restart()
        } else {
            disk.restart_keeping_unsynced()
        };
        let mut log = start(&disk).await.unwrap().1.remove(&SHARD).unwrap();
        let mut remnants = Remnants::default();
        remnants.read(&disk, KEPT).await.unwrap();
        let continuation = remnants.continuation(SHARD, &mut log);
        assert_eq!(continuation.lost, [3..=3, 9..=9], "{step}");
        let intact = entries(1, 4..=8).entries;
        assert_eq!(continuation.entries[1..6], intact, "{step}");
        assert!(files(&disk, "damaged/log-2").await.is_empty(), "{step}");
        if is_done {
            break;
        }
    }
}

#[tokio::test]
async fn kept_segments_are_not_reused_and_their_number_is_bounded() {
    let mut disk = log_of(voters(&[1, 2, 3]), None).await;
    flip_entry(&disk, 1, 3).await;
    let first = files(&disk, "raft").await;
    for term in 2..=4 {
        let (mut store, _) = start(&disk).await.unwrap();
        for index in 3..=9 {
            store.append(SHARD, &entries(term, index..=index));
            store.commit().await.unwrap();
            store.prove().await.unwrap();
        }
        assert!(files(&disk, KEPT).await == first, "term {term}");
        disk = disk.restart();
        flip_entry(&disk, term, 3).await;
    }
    let before = files(&disk, "raft").await;
    let error = start(&disk).await.err().unwrap().to_string();
    assert!(error.contains("damaged/log-*"), "{error}");
    assert!(files(&disk, "raft").await == before);
    let shared: Arc<dyn Disk> = Arc::new(disk.clone());
    damaged_log::remove(&shared).await.unwrap();
    assert!(start(&disk).await.is_ok());
}
