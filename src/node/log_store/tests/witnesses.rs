//! The records from which the vote of a shard is recovered if a log is corrupt, and the refusal to start without
//! one.

use super::*;
use crate::wal::Recovered;

const OTHER: ShardId = ShardId(2);

/// A record and its place in the log.
struct WrittenRecord {
    file: String,
    offset: usize,
    shard: ShardId,
    change: LogRecord,
}

impl WrittenRecord {
    fn hard_state(&self) -> Option<HardState> {
        match &self.change {
            LogRecord::Head(head) => Some(head.hard_state),
            LogRecord::HardState(hard_state) => Some(*hard_state),
            _ => None,
        }
    }

    fn says(&self, hard_state: HardState) -> bool {
        self.shard == SHARD && self.hard_state() == Some(hard_state)
    }

    fn is_entry(&self, index: Index) -> bool {
        matches!(&self.change, LogRecord::Entry(entry) if entry.at.index == index)
    }

    /// Corrupts the record on a disk with a copy of its log.
    fn destroy(&self, disk: &MemDisk) {
        disk.flip_bit(&self.file, self.offset + 16);
    }
}

/// Returns a term with a vote; 0 is no vote.
fn voted(term: Term, node: u64) -> HardState {
    let vote = Some(NodeId(node)).filter(|node| node.0 != 0);
    HardState { term, vote }
}

fn vote(hard_state: HardState) -> Persist {
    Persist {
        hard_state: Some(hard_state),
        ..Persist::default()
    }
}

/// Writes a log in which each batch was committed separately.
async fn log_of(batches: &[(ShardId, Persist)]) -> MemDisk {
    let disk = MemDisk::new();
    // A single segment has room for everything; the beginning of a second one would repeat the votes.
    let opened = LogStore::open(Arc::new(disk.clone()), "raft", 64 << 10).await;
    let (mut store, _) = opened.unwrap();
    for (shard, batch) in batches {
        store.append(*shard, batch);
        store.commit().await.unwrap();
    }
    disk.restart()
}

/// Returns all records in the order of the log. The disk has one more, empty segment after it, as if the process
/// had stopped while it opened the log.
async fn records(disk: &MemDisk) -> Vec<WrittenRecord> {
    let opened = Wal::open(Arc::new(disk.clone()), "raft", 512).await;
    let Recovered { records } = opened.unwrap().1;
    let written = records.into_iter().map(|placed| WrittenRecord {
        file: format!("raft/{}", placed.segment),
        offset: placed.offset as usize,
        shard: placed.record.shard,
        change: LogRecord::decode(&placed.record).unwrap(),
    });
    written.collect()
}

/// Checks that the log cannot be opened because a vote may be lost, and that a second attempt has the same
/// result.
async fn refuses(disk: &MemDisk, what: &str) {
    for _ in 0..2 {
        let error = match try_open(disk).await {
            Ok((_, found)) => panic!("{what}: came back as {found:?}"),
            Err(error) => error.to_string(),
        };
        let named = error.contains("term and vote may be lost") && error.contains("--join");
        assert!(named, "{what}: {error}");
    }
}

/// Corrupts every subset of the three records of a vote, and the entry `also`. The vote must be recovered if a
/// durable record is left after the last corrupt place. (The third record is in the last batch and does not
/// count as durable.) Otherwise opening must fail, even if a record is left before the corruption.
async fn known_or_refused(pristine: &MemDisk, newer: HardState, also: Option<Index>) {
    let written = records(&pristine.restart()).await;
    let copies: Vec<&WrittenRecord> = written.iter().filter(|one| one.says(newer)).collect();
    assert!(copies.len() == 3, "the vote, the vote again, and the batch");
    let besides = written
        .iter()
        .filter(|one| also.is_some_and(|i| one.is_entry(i)));
    let besides: Vec<&WrittenRecord> = besides.collect();
    assert_eq!(besides.len(), also.iter().count());
    for lost in (0..1_usize << copies.len()).rev() {
        let disk = pristine.restart();
        let gone = copies.iter().enumerate();
        let gone = gone.filter(|(rank, _)| lost >> rank & 1 == 1);
        gone.for_each(|(_, copy)| copy.destroy(&disk));
        besides.iter().for_each(|one| one.destroy(&disk));
        let what = format!("{newer:?} without {lost:03b} and entry {also:?}");
        if lost & 0b110 == 0b110 {
            refuses(&disk, &what).await;
        } else {
            let (_, found) = open(&disk).await;
            assert_eq!(found[&SHARD].hard_state, newer, "{what}");
        }
    }
}

/// Pairs of a first and a second vote: in a newer term, and in the same one, where the term does not reveal the
/// difference.
fn changes() -> [[HardState; 2]; 3] {
    let pairs = [[(1, 1), (5, 2)], [(1, 1), (2, 0)], [(1, 0), (1, 2)]];
    pairs.map(|pair| pair.map(|(term, node)| voted(term, node)))
}

/// Corrupts all records of the vote and no others. Opening must fail.
async fn refuses_without(newer: HardState, written: &[WrittenRecord], disk: &MemDisk) {
    let copies = written.iter().filter(|one| one.says(newer));
    copies.for_each(|copy| copy.destroy(disk));
    refuses(disk, &format!("without {newer:?}")).await;
}

#[tokio::test]
async fn an_older_vote_never_stands_in_for_one_of_which_every_record_is_damaged() {
    for [older, newer] in changes() {
        let batches = [
            vote(older),
            entries(1, 1..=1),
            vote(newer),
            entries(1, 2..=3),
        ];
        let pristine = log_of(&batches.map(|batch| (SHARD, batch))).await;
        known_or_refused(&pristine, newer, None).await;
    }
}

#[tokio::test]
async fn a_vote_between_two_damaged_places_is_no_witness() {
    for [older, newer] in changes() {
        // The second entry's batch repeats the older vote. Because the first entry is corrupt, that vote is
        // after one corrupt place and before another.
        let first = Persist {
            hard_state: Some(older),
            ..entries(1, 1..=1)
        };
        let batches = [first, entries(1, 2..=2), vote(newer), entries(1, 3..=3)];
        let pristine = log_of(&batches.map(|batch| (SHARD, batch))).await;
        known_or_refused(&pristine, newer, Some(1)).await;
    }
}

#[tokio::test]
async fn another_shard_is_no_witness() {
    for [older, newer] in changes() {
        let pristine = log_of(&[
            (SHARD, vote(older)),
            (SHARD, vote(newer)),
            (OTHER, vote(newer)),
            (OTHER, vote(voted(7, 3))),
        ])
        .await;
        let written = records(&pristine.restart()).await;
        refuses_without(newer, &written, &pristine).await;
    }
}

#[tokio::test]
async fn a_segment_that_holds_nothing_is_no_witness() {
    for [older, newer] in changes() {
        let pristine = log_of(&[older, newer].map(|one| (SHARD, vote(one)))).await;
        // Stops after the link of the new segment, which proves that the votes had been durable.
        let written = records(&pristine).await;
        refuses_without(newer, &written, &pristine).await;
    }
}

#[tokio::test]
async fn no_block_holds_both_records_of_a_vote() {
    for [older, newer] in changes() {
        let disk = log_of(&[older, newer].map(|one| (SHARD, vote(one)))).await;
        let written = records(&disk.restart()).await;
        let copies: Vec<&WrittenRecord> = written.iter().filter(|one| one.says(newer)).collect();
        let [first, again] = copies[..] else {
            panic!("{} records", copies.len());
        };
        assert_eq!(first.file, again.file);
        // They are not in the same disk block.
        assert!(again.offset > first.offset + 64 + 4_096);
    }
}
