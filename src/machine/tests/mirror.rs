//! The revisions that a mirror copies, in the forms that only etcd sends.

use super::*;
use crate::{
    env::task::block_on,
    raft::{Entry, Payload},
};

/// A put with this version, or a deletion.
type SourceChange = (String, Option<u64>);

async fn mirror() -> Bench {
    let mut bench = Bench::new(tiny()).await;
    let source = MirrorSource::new(7, SourceKind::Etcd, "etcd:2379".to_owned(), 1, 0);
    bench.machine.state.mirror = MirrorState::of(Some(source));
    bench
}

fn follow(revision: Revision, changes: impl IntoIterator<Item = SourceChange>) -> MirrorCommand {
    let mut encoder = RevisionEncoder::new(revision);
    for (key, version) in changes {
        let key = Bytes::from(key);
        let kv = version.map(|version| KeyValue {
            key: key.clone(),
            create_revision: if version == 1 { revision } else { 2 },
            mod_revision: revision,
            version,
            lease: 0,
            value: "value".into(),
        });
        encoder.add(ChangeEvent { revision, key, kv });
    }
    MirrorCommand::Follow(FollowedRevisions {
        after: revision - 1,
        through: revision,
        revisions: vec![encoder.finish()],
        ..FollowedRevisions::default()
    })
}

fn changes<const N: usize>(changes: [(&str, Option<u64>); N]) -> [SourceChange; N] {
    changes.map(|(key, version)| (key.to_owned(), version))
}

impl Bench {
    async fn control(&mut self, command: &MirrorCommand) {
        let index = self.machine.applied().index + 1;
        let entry = Entry {
            at: LogPosition { term: 1, index },
            payload: Payload::Command {
                log_time_ms: 0,
                data: command.encode(),
            },
        };
        let outcome = self.machine.apply_entry(&entry).await.expect("applied");
        assert!(outcome.is_ok(), "{command:?} is declined");
    }

    /// Returns the keys that a revision has changed, each with its new version.
    async fn changes_at(&self, revision: Revision) -> Vec<SourceChange> {
        let reader = self.machine.reader();
        let page = reader.events(&KeyRange::all(), revision, usize::MAX).await;
        let events = page.unwrap().events.into_iter();
        let change = |it: ChangeEvent| {
            (
                it.key.escape_ascii().to_string(),
                it.kv.map(|kv| kv.version),
            )
        };
        events
            .filter(|it| it.revision == revision)
            .map(change)
            .collect()
    }
}

#[test]
fn the_last_change_of_a_key_in_a_revision_counts() {
    block_on(async {
        let mut bench = mirror().await;
        bench
            .control(&follow(2, changes([("a", Some(1)), ("b", Some(1))])))
            .await;
        let twice = [
            ("a", None),
            ("a", Some(1)),
            ("b", Some(2)),
            ("b", None),
            ("c", Some(1)),
            ("c", None),
        ];
        bench.control(&follow(3, changes(twice))).await;
        assert_eq!(
            bench.changes_at(3).await,
            changes([("a", Some(1)), ("b", None)])
        );
        assert_eq!(bench.get("a", 0).await.unwrap().create_revision, 3);
        assert_eq!(bench.get("a", 2).await.unwrap().create_revision, 2);
        let (_, all) = bench.page(&Query::of(KeyRange::all())).await.unwrap();
        assert_eq!(all.count, 1);
    });
}

#[test]
fn an_entry_that_does_not_continue_the_revision_has_no_effect() {
    block_on(async {
        let mut bench = mirror().await;
        for revision in [2, 2, 4] {
            bench
                .control(&follow(revision, changes([("a", Some(1))])))
                .await;
            assert_eq!(bench.machine.revision(), 2);
        }
    });
}

#[test]
fn a_large_deletion_is_one_revision_and_travels_in_a_snapshot() {
    block_on(async {
        let mut bench = mirror().await;
        let all = |version| Vec::from_iter((0..3_000).map(|it| (format!("key/{it:04}"), version)));
        bench.control(&follow(2, all(Some(1)))).await;
        let last = [all(None), changes([("marker", Some(1))]).into()].concat();
        bench.control(&follow(3, last.clone())).await;
        bench.move_by_snapshot(4_096).await;
        assert_eq!(bench.changes_at(3).await, last);
        assert_eq!(bench.get("key/2999", 0).await, None);
        assert!(bench.get("key/2999", 2).await.is_some());
    });
}

#[test]
fn a_command_is_decoded_whole_or_not_at_all() {
    let command = follow(2, changes([("a", Some(1)), ("ab", None)]));
    let data = command.encode();
    assert_eq!(MirrorCommand::decode(data.clone()).unwrap(), command);
    for length in 0..data.len() {
        assert!(
            MirrorCommand::decode(data.slice(..length)).is_err(),
            "{length}"
        );
    }
}
