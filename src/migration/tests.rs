//! The import of a small snapshot, into a disk in memory.

use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use ring::digest::{SHA256, digest};

use super::{bbolt::tests::database, records::LeaseRecord, *};
use crate::{
    cluster::Members,
    config::{HistoryLimit, Limits},
    env::{Disk, MemDisk},
    machine::{Access, KeyRange, Machine, Query, Reader, VERSION},
    node::{self, NodeConfig, StartError},
    proto::{authpb, mvccpb::KeyValue},
    types::NodeId,
};

/// A change: revision, operation, key, and value with create revision, version and lease.
type ChangeRecord = (
    i64,
    u64,
    &'static str,
    Option<(&'static str, i64, i64, i64)>,
);

/// The changes that are left after a compaction to revision 5.
const CHANGES: [ChangeRecord; 7] = [
    (3, 1, "a", Some(("1", 2, 2, 0))),
    (4, 0, "b", Some(("1", 4, 1, 7))),
    (5, 0, "c", Some(("1", 5, 1, 0))),
    (6, 0, "b", Some(("2", 4, 2, 7))),
    (7, 0, "a", None),
    (7, 1, "b", Some(("3", 4, 3, 0))),
    (8, 0, "d", Some(("1", 8, 1, 7))),
];

fn position(revision: i64, operation: u64) -> Vec<u8> {
    [&revision.to_be_bytes()[..], b"_", &operation.to_be_bytes()].concat()
}

fn record((revision, operation, key, put): ChangeRecord) -> (Vec<u8>, Vec<u8>) {
    let mut place = position(revision, operation);
    let mut kv = KeyValue {
        key: key.into(),
        ..KeyValue::default()
    };
    match put {
        Some((value, create_revision, version, lease)) => {
            kv = KeyValue {
                create_revision,
                mod_revision: revision,
                version,
                value: value.into(),
                lease,
                ..kv
            }
        }
        // The record of `--bump-revision`.
        None if key.is_empty() => {}
        None => place.push(b't'),
    }
    (place, kv.encode_to_vec())
}

/// Returns a snapshot file with these changes, compacted at revision 5.
fn snapshot(changes: &[ChangeRecord]) -> Vec<u8> {
    let lease = LeaseRecord {
        id: 7,
        ttl: 60,
        remaining_ttl: 0,
    };
    let user = authpb::User {
        name: "root".into(),
        password: "hash".into(),
        roles: vec!["root".to_owned()],
        options: None,
    };
    let role = authpb::Role {
        name: "reader".into(),
        key_permission: vec![authpb::Permission {
            perm_type: 0,
            key: "a".into(),
            range_end: "c".into(),
        }],
    };
    let compacted = position(5, 0);
    let mut file = database(&[
        (
            "auth",
            vec![
                (b"authEnabled".to_vec(), vec![1]),
                (b"authRevision".to_vec(), 5_u64.to_be_bytes().to_vec()),
            ],
        ),
        (
            "authRoles",
            vec![(b"reader".to_vec(), role.encode_to_vec())],
        ),
        ("authUsers", vec![(b"root".to_vec(), user.encode_to_vec())]),
        ("key", changes.iter().copied().map(record).collect()),
        (
            "lease",
            vec![(7_i64.to_be_bytes().to_vec(), lease.encode_to_vec())],
        ),
        ("meta", vec![(b"finishedCompactRev".to_vec(), compacted)]),
    ]);
    let checksum = digest(&SHA256, &file);
    file.extend_from_slice(checksum.as_ref());
    file
}

fn config() -> NodeConfig {
    NodeConfig {
        cluster: 1,
        node: NodeId(2),
        name: "node-2".to_owned(),
        data_dir_id: 3,
        founders: Members::nameless([1, 2, 3].map(NodeId)),
        returns: false,
        history: HistoryLimit::default(),
        supported_version: VERSION,
        limits: Limits::test_min(),
    }
}

async fn import_to(disk: &MemDisk, file: &[u8]) -> Result<ImportSummary, ImportError> {
    let source = MemDisk::new().create("db").await.unwrap();
    source.append(file).await.unwrap();
    let source = ImportSource {
        file: source,
        is_copy: false,
    };
    import(source, config(), Arc::new(disk.clone()), &|_| ()).await
}

async fn open(disk: &MemDisk) -> Machine {
    let limits = Limits::test_min();
    let machine = Machine::open(Arc::new(disk.clone()), "shard-0", &limits);
    machine.await.unwrap()
}

/// Returns the keys at a revision as text.
async fn keys(reader: &Reader, revision: u64) -> String {
    let query = Query {
        revision,
        ..Query::of(KeyRange::all())
    };
    match reader.query(&query).await {
        Ok((_, page)) => {
            let kvs = page.kvs.iter().map(|kv| {
                let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
                let numbers = (kv.create_revision, kv.mod_revision, kv.version, kv.lease);
                format!("{}={} {numbers:?}", text(&kv.key), text(&kv.value))
            });
            kvs.collect::<Vec<_>>().join(", ")
        }
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn a_bumped_revision_is_kept_and_is_no_key() {
    let later = (1_001, 0, "e", Some(("1", 1_001, 1, 0)));
    for (more, expected) in [(vec![], (3, 1_000)), (vec![later], (4, 1_001))] {
        let changes = [&CHANGES[..], &[(1_000, 0, "", None)], &more].concat();
        let summary = import_to(&MemDisk::new(), &snapshot(&changes))
            .await
            .unwrap();
        assert_eq!((summary.keys, summary.revision), expected);
    }
}

#[tokio::test]
async fn the_state_is_that_of_the_same_history() {
    let disk = MemDisk::new();
    let summary = import_to(&disk, &snapshot(&CHANGES)).await.unwrap();
    let expected = ImportSummary {
        keys: 3,
        revision: 8,
        compacted: 5,
        leases: 1,
        users: 1,
    };
    assert_eq!(summary, expected);

    let machine = open(&disk.restart()).await;
    let reader = machine.reader();
    let a_and_c = "a=1 (2, 3, 2, 0), b=1 (4, 4, 1, 7), c=1 (5, 5, 1, 0)";
    assert_eq!(keys(&reader, 5).await, a_and_c);
    assert_eq!(
        keys(&reader, 0).await,
        "b=3 (4, 7, 3, 0), c=1 (5, 5, 1, 0), d=1 (8, 8, 1, 7)"
    );
    let refused = keys(&reader, 4).await;
    assert!(refused.contains("the store holds 5 to 8"), "{refused}");

    let events = reader
        .events(&KeyRange::all(), 5, usize::MAX)
        .await
        .unwrap()
        .events;
    let events = events.iter().map(|event| {
        let key = String::from_utf8_lossy(&event.key);
        format!("{} {key} {}", event.revision, event.kv.is_some())
    });
    let events: Vec<String> = events.collect();
    assert_eq!(
        events,
        ["5 c true", "6 b true", "7 a false", "7 b true", "8 d true"]
    );
    assert_eq!(reader.lease_keys(7, Access::Read).await.unwrap(), ["d"]);

    let settings = reader.settings();
    assert!(settings.auth.is_enabled() && settings.auth.revision() == 5);
    let root = settings.auth.user("root").unwrap();
    assert_eq!(root.password.as_deref(), Some(&b"hash"[..]));
    let reading = settings.auth.permissions("reader").unwrap();
    assert_eq!(
        (&reading[0].key[..], reading[0].access),
        (&b"a"[..], Access::Read)
    );
}

#[tokio::test]
async fn founders_have_the_same_hash_only_if_they_imported_the_same_file() {
    let mut hashes = Vec::new();
    for changes in [&CHANGES[..], &CHANGES[..], &CHANGES[..6]] {
        let disk = MemDisk::new();
        import_to(&disk, &snapshot(changes)).await.unwrap();
        hashes.push(open(&disk).await.hash());
    }
    assert!(hashes[0] == hashes[1] && hashes[1] != hashes[2]);
}

#[tokio::test]
async fn an_interrupted_import_prevents_a_start_and_can_be_repeated() {
    let file = snapshot(&CHANGES);
    let mut refused = 0;
    for steps in 0.. {
        let disk = MemDisk::new();
        disk.stop_after(steps);
        let is_done = import_to(&disk, &file).await.is_ok();
        for disk in [disk.restart(), disk.restart_keeping_unsynced()] {
            match node::look(&disk).await {
                Err(StartError::UnfinishedImport) => refused += 1,
                Err(error) => panic!("after {steps} steps: {error}"),
                Ok(_) if disk.list("").await.unwrap().len() <= 1 => {}
                Ok(_) => assert_eq!(open(&disk).await.revision(), 8),
            }
            let again = import_to(&disk, &file).await;
            match again {
                Ok(summary) => assert_eq!(summary.keys, 3),
                Err(ImportError::Node(StartError::NotEmpty)) => {}
                Err(error) => panic!("after {steps} steps: {error}"),
            }
            assert_eq!(open(&disk).await.revision(), 8);
        }
        if is_done {
            break;
        }
    }
    assert!(refused > 10, "{refused}");
}

#[tokio::test]
async fn a_damaged_file_is_refused_and_nothing_is_written() {
    let good = snapshot(&CHANGES);
    for at in (0..good.len()).step_by(7) {
        let mut bad = good.clone();
        bad[at] ^= 1;
        let disk = MemDisk::new();
        let refused = import_to(&disk, &bad).await;
        assert!(matches!(refused, Err(ImportError::WrongChecksum)), "{at}");
        assert_eq!(disk.operations(), 0);
    }
    let cut = import_to(&MemDisk::new(), &good[..good.len() - 32]).await;
    assert!(matches!(cut, Err(ImportError::NoChecksum)));
}

#[tokio::test]
async fn impossible_histories_are_refused_by_name() {
    let twice = [CHANGES[0], CHANGES[4], (7, 0, "a", Some(("1", 7, 1, 0)))];
    let mut twice: Vec<ChangeRecord> = twice.to_vec();
    twice.sort_by_key(|change| record(*change).0);
    let later = [(9, 0, "a", Some(("1", 10, 1, 0)))];
    for (changes, reason) in [
        (&twice[..], "has the same revision"),
        (&later[..], "contradict each other"),
    ] {
        let refused = import_to(&MemDisk::new(), &snapshot(changes)).await;
        let refused = refused.unwrap_err().to_string();
        assert!(
            refused.contains("`key`") && refused.contains(reason),
            "{refused}"
        );
    }
}
