//! The archived log of a backup, and the moments that it makes restorable.

use bytes::Bytes;

use super::{
    names::LOG_MARK,
    tests::{hash, machine, restore_with, save, store},
    *,
};
use crate::{
    env::task::block_on,
    machine::{Command, Machine, Op, Request, Txn},
    node::AppliedEntries,
    raft::{Entry, Payload},
    rpc::StateHash,
    types::{LogPosition, Revision},
};

/// The entries in a segment, one for each second.
const ENTRIES: u64 = 10;

/// Applies puts, and archives them in a segment. The time of the entry that leads to the revision R is R seconds after `since_ms`.
pub(super) async fn write(
    machine: &mut Machine,
    store: &BackupStore,
    backup: &str,
    since_ms: u64,
) -> LogSegment {
    let after = machine.applied();
    let mut entries = Vec::new();
    for number in 0..ENTRIES {
        let (LogPosition { term, index }, revision) = (machine.applied(), machine.revision() + 1);
        let (at, log_time_ms) = (
            LogPosition {
                term: term + 1,
                index: index + 1,
            },
            revision * 1_000,
        );
        let txn = Txn {
            success: vec![Op::put(
                format!("new {}", number % 3).into(),
                revision.to_string().into(),
            )],
            ..Txn::default()
        };
        let data = Command::anonymous(Request::Txn(txn)).encode();
        machine
            .apply(at, log_time_ms, &data)
            .await
            .unwrap()
            .unwrap();
        let payload = Payload::Command { log_time_ms, data };
        entries.push(Entry { at, payload });
    }
    let last = machine.applied();
    let at = LogPosition {
        index: last.index + 1,
        ..last
    };
    machine.apply(at, 0, &Bytes::new()).await.unwrap().unwrap();
    let payload = Payload::Noop;
    entries.push(Entry { at, payload });
    let log_time_ms = machine.revision() * 1_000 + 300;
    let (index, hash) = (at.index, machine.hash());
    let applied = AppliedEntries {
        after,
        entries,
        states: vec![StateHash { index, hash }],
        log_time_ms,
    };
    let time_ms = since_ms + log_time_ms;
    let segment = LogSegment { applied, time_ms };
    let end = store.archive(backup, segment.clone()).await.unwrap();
    assert_eq!(end, at);
    segment
}

/// Restores a moment. Returns the revision and the checksum of all keys.
async fn restored(
    store: &BackupStore,
    (name, manifest): &(String, BackupManifest),
    until: RestorePoint,
) -> Result<(Revision, Option<u32>), BackupError> {
    let options = RestoreOptions {
        until: Some(until),
        revisions_ahead: 0,
        key_hash: Some(manifest.contents.key_hash),
    };
    let reader = BackupReader::stored(store, name, manifest);
    let machine = restore_with(reader, 1, options).await?;
    Ok((machine.revision(), hash(&machine, 0).await))
}

#[test]
fn every_moment_after_a_backup_can_be_restored() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        let backup = save(&source, &store).await;
        let (first, since_ms) = (source.revision(), backup.1.time_ms());
        assert_eq!(
            restored(&store, &backup, RestorePoint::Latest)
                .await
                .unwrap()
                .0,
            first
        );
        for _ in 0..3 {
            write(&mut source, &store, &backup.0, since_ms).await;
        }
        let last = source.revision();
        for revision in [first, first + 1, first + ENTRIES, last - 1, last] {
            let expected = (revision, hash(&source, revision).await);
            let found = restored(&store, &backup, RestorePoint::Revision(revision)).await;
            assert_eq!(found.unwrap(), expected);
            let time_ms = since_ms + revision * 1_000 + 299;
            let found = restored(&store, &backup, RestorePoint::Time(time_ms)).await;
            assert_eq!(found.unwrap(), expected, "at its time");
        }
        let found = restored(&store, &backup, RestorePoint::Latest)
            .await
            .unwrap();
        assert_eq!(found, (last, hash(&source, 0).await));
        for (until, expected) in [
            (
                RestorePoint::Revision(last + 1),
                "the log of the backup ends at",
            ),
            (
                RestorePoint::Revision(first - 1),
                "is later than that timestamp or revision",
            ),
            (
                RestorePoint::Time(since_ms - 1),
                "is later than that timestamp or revision",
            ),
        ] {
            let error = restored(&store, &backup, until)
                .await
                .unwrap_err()
                .to_string();
            assert!(error.contains(expected), "{error}");
        }
    });
}

#[test]
fn a_later_backup_takes_over_the_log_behind_it() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        let (earlier, manifest) = save(&source, &store).await;
        let since_ms = manifest.time_ms();
        write(&mut source, &store, &earlier, since_ms).await;
        let later = save(&source, &store).await;
        let at = later.1.contents.at;
        let overlapping = write(&mut source, &store, &earlier, since_ms).await;
        write(&mut source, &store, &earlier, since_ms).await;
        let end = store
            .continue_log(&later.0, at, Some(&earlier))
            .await
            .unwrap();
        assert_eq!(end, source.applied());
        assert_eq!(store.continue_log(&later.0, at, None).await.unwrap(), end);
        // Another leader has archived a part of it.
        let mut part = overlapping;
        part.applied.entries.truncate(4);
        part.applied.states.clear();
        store.archive(&later.0, part).await.unwrap();
        store.remove(&earlier).await.unwrap();
        write(&mut source, &store, &later.0, since_ms).await;
        let found = restored(&store, &later, RestorePoint::Latest)
            .await
            .unwrap();
        assert_eq!(found, (source.revision(), hash(&source, 0).await));
    });
}

#[test]
fn a_wrong_or_missing_segment_is_an_error() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        let backup = save(&source, &store).await;
        let mut segments = Vec::new();
        for _ in 0..3 {
            segments.push(write(&mut source, &store, &backup.0, 0).await);
        }
        let file = segments[1].name().to_string();
        let good = store.get(&backup.0, &file).await.unwrap();
        store.delete(&backup.0, &file).await.unwrap();
        let error = restored(&store, &backup, RestorePoint::Latest)
            .await
            .unwrap_err();
        assert!(
            error.to_string().contains("the log before it is missing"),
            "{error}"
        );
        let mut other_history = segments[1].clone();
        other_history.applied.after.term += 1;
        let mut other_state = segments[1].clone();
        other_state.applied.states[0].hash ^= 1;
        for (bad, expected) in [
            (other_history.encode().into(), "does not continue the log"),
            (other_state.encode().into(), "led to another state"),
            (good.slice(1..), "cannot be decompressed"),
        ] {
            store.put(&backup.0, &file, bad).await.unwrap();
            let error = restored(&store, &backup, RestorePoint::Latest)
                .await
                .unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
        store.put(&backup.0, &file, good).await.unwrap();
        restored(&store, &backup, RestorePoint::Latest)
            .await
            .unwrap();
    });
}

async fn mark(store: &BackupStore, backup: &str, at: LogPosition, time_ms: u64) {
    let mark = LogMark {
        at,
        time_ms,
        ..LogMark::default()
    };
    store.advance_mark(backup, mark).await.unwrap();
}

#[test]
fn a_time_is_restored_only_with_a_proof_that_no_write_is_missing() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        let backup = save(&source, &store).await;
        let since_ms = backup.1.time_ms();
        let ends_at = async |last_ms: u64| {
            restored(&store, &backup, RestorePoint::Time(last_ms))
                .await
                .unwrap();
            let beyond = restored(&store, &backup, RestorePoint::Time(last_ms + 1)).await;
            let error = beyond.unwrap_err().to_string();
            let remedy = format!("`--until {}`, the last time", time_text(last_ms));
            assert!(
                error.contains(&remedy) && error.contains("--until latest"),
                "{error}"
            );
        };
        ends_at(since_ms).await;
        // Release 0.2 writes no mark.
        let segment = write(&mut source, &store, &backup.0, since_ms).await;
        ends_at(segment.time_ms).await;
        // With a mark that lags, the last entry counts.
        mark(&store, &backup.0, backup.1.contents.at, since_ms).await;
        ends_at(since_ms + source.revision() * 1_000 - 1).await;
        let idle_ms = segment.time_ms + 60_000;
        mark(&store, &backup.0, source.applied(), idle_ms).await;
        mark(&store, &backup.0, backup.1.contents.at, since_ms).await;
        ends_at(idle_ms).await;
        assert_eq!(store.log_time_ms(&backup.0).await.unwrap(), Some(idle_ms));
    });
}

#[test]
fn a_later_backup_proves_a_time_only_if_the_log_reaches_it() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        let backup = save(&source, &store).await;
        let unchanged = RestorePoint::Time(save(&source, &store).await.1.time_ms() - 1);
        let found = restored(&store, &backup, unchanged).await.unwrap();
        assert_eq!(found.0, source.revision());
        write(&mut source, &store, "elsewhere", 0).await;
        let changed = RestorePoint::Time(save(&source, &store).await.1.time_ms() - 1);
        let error = restored(&store, &backup, changed).await.unwrap_err();
        assert!(matches!(error, BackupError::NotCovered { .. }), "{error}");
    });
}

#[test]
fn a_missing_last_segment_or_a_damaged_mark_is_an_error() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        let backup = save(&source, &store).await;
        write(&mut source, &store, &backup.0, 0).await;
        let before = RestorePoint::Revision(source.revision());
        let last = write(&mut source, &store, &backup.0, 0).await;
        mark(&store, &backup.0, source.applied(), u64::MAX).await;
        let file = last.name().to_string();
        store.delete(&backup.0, &file).await.unwrap();
        let later = RestorePoint::Time(backup.1.time_ms() + 1);
        for until in [RestorePoint::Latest, later] {
            let error = restored(&store, &backup, until).await.unwrap_err();
            assert!(error.to_string().contains("the end of its log"), "{error}");
        }
        restored(&store, &backup, before).await.unwrap();
        store
            .put(&backup.0, LOG_MARK, "{}\n0".into())
            .await
            .unwrap();
        let error = restored(&store, &backup, before).await.unwrap_err();
        assert!(
            error.to_string().contains("archived-until is damaged"),
            "{error}"
        );
    });
}

#[test]
fn the_log_that_an_earlier_backup_has_beyond_a_later_one_is_not_lost() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        let (earlier, _) = save(&source, &store).await;
        write(&mut source, &store, &earlier, 0).await;
        let later = save(&source, &store).await;
        write(&mut source, &store, &earlier, 0).await;
        for deleted in [1, 0] {
            let found = restored(&store, &later, RestorePoint::Latest).await;
            assert_eq!(found.unwrap().0, source.revision());
            assert_eq!(store.prune(&later.0, 1).await.unwrap(), deleted);
        }
        // The leader has not noticed the deletion.
        write(&mut source, &store, &earlier, 0).await;
        store.remove_orphaned_log(&earlier).await.unwrap();
        assert_eq!(store.names().await.unwrap(), [later.0]);
    });
}

#[test]
fn copied_segments_prove_no_later_time_than_their_entries() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        let (earlier, _) = save(&source, &store).await;
        let (later, manifest) = save(&source, &store).await;
        let segment = write(&mut source, &store, &earlier, manifest.time_ms()).await;
        let at = manifest.contents.at;
        let mark = store.resume_log(&later, at, Some(&earlier)).await.unwrap();
        assert_eq!((mark.at, mark.time_ms), (segment.last(), 0));
        // The node has stopped before it could write that mark.
        assert_eq!(store.log_time_ms(&later).await.unwrap(), None);
    });
}

#[test]
fn writes_before_an_outage_keep_their_time() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        let applied = write(&mut source, &store, "any", 0).await.applied;
        let first = applied.entries[0].clone();
        let clocks = Some(LeaderClocks {
            term: first.at.term,
            time_ms: 5_000,
            log_time_ms: first.payload.log_time_ms() - 70,
        });
        let mark = LogMark {
            clocks,
            ..LogMark::default()
        };
        let segment = mark.segment(applied, source.applied().term, 3_600_000);
        assert_eq!(segment.time_of(&first), Some(5_070));
        assert_eq!(
            (segment.last(), segment.applied.states.len()),
            (first.at, 0)
        );
    });
}
