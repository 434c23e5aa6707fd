//! The proof that the last batch is durable.

use super::*;

const OTHER: ShardId = ShardId(2);

const FILE: &str = "raft/0000000000000001.wal";

/// Returns a log of two shards whose last batch has a proof, and the bytes of that batch.
async fn proven() -> (MemDisk, std::ops::Range<usize>) {
    let disk = MemDisk::new();
    let opened = LogStore::open(Arc::new(disk.clone()), "raft", 64 << 10).await;
    let (mut store, _) = opened.unwrap();
    store.append(OTHER, &entries(1, 1..=1));
    store.append(SHARD, &entries(1, 1..=2));
    store.commit().await.unwrap();
    store.prove().await.unwrap();
    let start = store.bytes() as usize;
    store.append(SHARD, &entries(1, 3..=3));
    store.commit().await.unwrap();
    let end = store.bytes() as usize;
    store.prove().await.unwrap();
    (disk.restart(), start..end)
}

#[tokio::test]
async fn damage_of_the_last_batch_is_noticed_even_if_its_whole_block_is_lost() {
    let (pristine, batch) = proven().await;
    let block = batch.start - batch.start % 4_096;
    let bytes = batch.map(|offset| offset..offset + 1);
    for damaged in bytes.chain(std::iter::once(block..block + 4_096)) {
        let disk = pristine.restart();
        damaged.clone().for_each(|at| disk.flip_bit(FILE, at));
        let (_, logs) = open(&disk).await;
        assert!(logs[&SHARD].damaged, "{damaged:?}");
        assert_eq!(logs[&OTHER].entries, [entry(1, 1)], "{damaged:?}");
    }
}

#[tokio::test]
async fn a_torn_or_damaged_proof_loses_nothing() {
    let (pristine, batch) = proven().await;
    let expected = open(&pristine.restart()).await.1;
    assert_eq!(last(&expected[&SHARD]), at(1, 3));
    for offset in (batch.end..batch.end + 4_400).step_by(24) {
        let torn = pristine.restart();
        let damaged = pristine.restart();
        torn.truncate_file(FILE, offset);
        damaged.flip_bit(FILE, offset);
        assert_eq!(open(&torn).await.1, expected, "{offset}");
        assert_eq!(open(&damaged).await.1, expected, "{offset}");
    }
}

#[tokio::test]
async fn a_batch_takes_one_sync_and_its_proof_one_more() {
    let disk = MemDisk::new();
    let opened = LogStore::open(Arc::new(disk.clone()), "raft", 1 << 20).await;
    let (mut store, _) = opened.unwrap();
    let before = disk.syncs();
    store.prove().await.unwrap();
    assert_eq!(disk.syncs(), before, "an opening is a proof");
    store.append(SHARD, &entries(1, 1..=3));
    store.commit().await.unwrap();
    assert_eq!(disk.syncs(), before + 1);
    for _ in 0..3 {
        store.prove().await.unwrap();
    }
    assert_eq!(disk.syncs(), before + 2);
}
