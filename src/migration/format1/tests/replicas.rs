//! Members that are migrated one by one reach the same state, which is the one that release 0.1 had.

use std::{collections::BTreeSet, sync::Arc};

use bytes::Bytes;

use super::{limits, migrate, open_node, sample, snapshot, text};
use crate::{
    env::MemDisk,
    machine::{Command, KeyRange, Machine, Op, Outcome, Refusal, Request, Txn, carry_over},
    node::look,
    raft::{Entry, Payload, Restored},
    types::{LogPosition, NodeId, RequestId},
};

async fn member(name: &str) -> (Machine, Restored) {
    let target = MemDisk::new();
    migrate(&sample("cluster", name).await.0, &target)
        .await
        .unwrap();
    assert_eq!(look(&target.restart()).await.unwrap().unwrap().name, name);
    open_node(&target).await
}

async fn apply(machine: &mut Machine, entry: &Entry) {
    match &entry.payload {
        Payload::Command { data, .. } => {
            drop(machine.apply_carried_over(entry.at, data).await.unwrap())
        }
        Payload::Membership(new) => drop(machine.reconfigure(entry.at, new).unwrap()),
        Payload::Noop => panic!("{} is not marked", entry.at),
    }
}

/// Returns all changes in the form of `changes.jsonl`.
async fn changes(machine: &Machine) -> Vec<(u64, String, Option<String>)> {
    let (reader, mut changes, mut next) = (machine.reader(), Vec::new(), 2);
    let string = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).unwrap();
    while next <= machine.revision() {
        let page = reader
            .events(&KeyRange::all(), next, 1 << 20)
            .await
            .unwrap();
        for event in page.events {
            let value = event.kv.map(|kv| string(&kv.value));
            changes.push((event.revision, string(&event.key), value));
        }
        next = page.through + 1;
    }
    changes
}

#[tokio::test]
async fn a_converted_state_equals_the_one_reached_by_applying_the_converted_log() {
    // Node 3 has every committed entry, and has flushed none.
    let (mut replaying, whole) = member("node-3").await;
    assert_eq!((replaying.applied().index, whole.base.at.index), (0, 0));
    let mut flushed = [member("node-1").await.0, member("node-4").await.0];
    let points = BTreeSet::from_iter(flushed.iter().map(|machine| machine.applied().index));
    assert!(points.len() == 2 && !points.contains(&0), "{points:?}");
    for entry in &whole.entries {
        apply(&mut replaying, entry).await;
        for machine in flushed
            .iter_mut()
            .filter(|machine| machine.applied().index <= entry.at.index)
        {
            match machine.applied() == entry.at {
                true => assert!(
                    snapshot(machine).await == snapshot(&replaying).await,
                    "at {}",
                    entry.at
                ),
                false => apply(machine, entry).await,
            }
            assert_eq!(machine.hash(), replaying.hash(), "at {}", entry.at);
        }
    }
    let lines = text("cluster", "changes.jsonl");
    let expected: Vec<_> = lines
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    for machine in flushed.iter().chain([&replaying]) {
        assert_eq!(changes(machine).await, expected);
        assert!(snapshot(machine).await == snapshot(&replaying).await);
        assert!(machine.members().was_removed(NodeId(2)));
    }
}

#[tokio::test]
async fn logs_keep_their_lengths_and_agree_where_they_overlap() {
    let (_, whole) = member("node-3").await;
    let (_, leader) = member("node-1").await;
    let (_, short) = member("node-4").await;
    let last = |log: &Restored| log.entries.last().unwrap().at.index;
    assert!(last(&short) < last(&whole));
    // The put of `uncommitted` stays, and the torn one after it is gone.
    assert_eq!(last(&leader), last(&whole) + 1);
    assert!(
        leader
            .entries
            .last()
            .unwrap()
            .payload
            .data()
            .windows(11)
            .any(|part| part == b"uncommitted")
    );
    assert_eq!(leader.hard_state.vote, Some(NodeId(1)));
    for log in [&leader, &short] {
        assert!(log.base.at.index > 0 && log.hard_state.term == whole.hard_state.term);
        let shared = &whole.entries[log.base.at.index as usize..];
        assert!(
            log.entries
                .iter()
                .zip(shared)
                .all(|(own, other)| own == other)
        );
    }
}

/// Applies a put in a session as the next entry.
async fn put(machine: &mut Machine, client: u64, sequence: u64) -> Outcome {
    let put = Request::Txn(Txn::of(Op::put("k".into(), "v".into())));
    let command = Command {
        id: Some(RequestId { client, sequence }),
        ..Command::anonymous(put)
    };
    let index = machine.applied().index + 1;
    let (at, data) = (LogPosition { term: 1, index }, carry_over(Some(&command)));
    machine.apply_carried_over(at, &data).await.unwrap()
}

#[tokio::test]
async fn sessions_are_evicted_and_begun_as_in_release_0_1() {
    let opened = Machine::open(Arc::new(MemDisk::new()), "shard-0", &limits()).await;
    let mut machine = opened.unwrap();
    for client in 1..=4_097 {
        assert_eq!(
            put(&mut machine, client, 1).await.unwrap().revision,
            client + 1
        );
    }
    // Client 2 is the oldest of the 4,096 that are kept.
    assert_eq!(put(&mut machine, 2, 1).await.unwrap().revision, 3);
    let refused = put(&mut machine, 1, 2).await;
    assert!(
        matches!(refused, Err(Refusal::SessionExpired(_))),
        "{refused:?}"
    );
    // Release 0.1 has applied and acknowledged such a request, although it may have been a retry.
    assert_eq!(put(&mut machine, 1, 1).await.unwrap().revision, 4_099);
}
