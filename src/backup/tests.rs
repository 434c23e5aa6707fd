//! Backups of a small store, in an object store in memory.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use object_store::{ObjectStore, memory::InMemory, path::Path};
use ring::digest::{SHA256, digest};
use sisyphus_config::{HistoryLimit, Limits};

use super::{
    cut::PartSizes,
    names::{MANIFEST, OWNER},
    *,
};
use crate::{
    cluster::{Member, Members},
    env::{Clock, Disk, MemDisk, task::block_on},
    machine::{
        ChangeEvent, GrantedLease, KeyValue, Machine, SnapshotSummary, StateImport, VERSION,
    },
    node::{self, NodeConfig, StartError},
    types::{NodeId, Revision},
};

/// The number of keys, each of which is written at a revision of its own.
const KEYS: u64 = 400;

/// So that the store has many parts.
const SIZES: PartSizes = PartSizes {
    min: 512,
    max: 8 << 10,
    bits: 10,
};

const AHEAD: u64 = 1_000_000;

fn founders() -> Members {
    Members::nameless([1, 2, 3].map(NodeId))
}

fn config(node: u64) -> NodeConfig {
    NodeConfig {
        cluster: 7,
        node: NodeId(node),
        name: format!("node-{node}"),
        data_dir_id: node,
        returns: false,
        founders: founders(),
        history: HistoryLimit::default(),
        supported_version: VERSION,
        limits: Limits::test_min(),
    }
}

/// Returns a state machine with [`KEYS`] keys, of which the first `changed` were written once more.
pub(super) async fn machine(changed: u64) -> Machine {
    machine_of(&[11, 12, 13], changed).await
}

/// Does the same for a cluster whose data directories have these ids.
pub(super) async fn machine_of(ids: &[u64], changed: u64) -> Machine {
    let members = (1..).zip(ids).map(|(node, id)| Member {
        data_dir_id: *id,
        ..Member::new(NodeId(node))
    });
    let members = Members::founding(members);
    let disk: Arc<dyn Disk> = Arc::new(MemDisk::new());
    let limits = Limits::test_min();
    let import = StateImport::begin(disk.clone(), "source", &limits, 1).await;
    let mut import = import.unwrap();
    let puts = (0..KEYS)
        .map(|key| (key, 1))
        .chain((0..changed).map(|key| (key, 2)));
    for (at, (number, version)) in puts.enumerate() {
        let (revision, key) = (at as u64 + 2, Bytes::from(format!("key-{number:04}")));
        let kv = KeyValue {
            key: key.clone(),
            create_revision: number + 2,
            mod_revision: revision,
            version,
            lease: i64::from(number == 3) * 5,
            value: digest(&SHA256, &revision.to_le_bytes())
                .as_ref()
                .repeat(3)
                .into(),
        };
        let kv = Some(kv);
        let event = ChangeEvent { revision, key, kv };
        import.add_change(event, 0).await.unwrap();
    }
    let lease = GrantedLease {
        ttl_s: 60,
        remaining_s: 0,
    };
    import.add_lease(5, lease).unwrap();
    import.finish(&members, b"digest").await.unwrap();
    Machine::open(disk, "source", &limits).await.unwrap()
}

pub(super) fn store() -> (Arc<InMemory>, BackupStore) {
    let objects = Arc::new(InMemory::new());
    let store = BackupStore::new(objects.clone(), Path::from("backups"), "memory");
    (objects, store)
}

async fn write<'a>(machine: &Machine, store: &'a BackupStore) -> UnconfirmedBackup<'a> {
    let clock = Clock::system();
    // The name of a backup is its time.
    clock.sleep(Duration::from_millis(2)).await;
    let mut writer = BackupWriter::begin_sized(store, &clock, false, SIZES)
        .await
        .unwrap();
    let mut snapshot = machine.snapshot();
    while let Some(piece) = snapshot.next_piece(1_000).await.unwrap() {
        writer.add_piece(piece).await.unwrap();
    }
    writer.finish().await.unwrap()
}

pub(super) async fn save(machine: &Machine, store: &BackupStore) -> (String, BackupManifest) {
    let backup = write(machine, store).await;
    let (hash, _) = machine.reader().hash(backup.revision()).await.unwrap();
    backup.commit(7, Some(hash)).await.unwrap()
}

async fn verify(store: &BackupStore, name: &str) -> Result<SnapshotSummary, BackupError> {
    let manifest = store.manifest(name).await?;
    BackupReader::stored(store, name, &manifest)
        .verify(|_| ())
        .await
}

/// Restores the state of a node, and opens it.
async fn restore_node(reader: BackupReader<'_>, node: u64, revisions_ahead: u64) -> Machine {
    let options = RestoreOptions {
        until: None,
        revisions_ahead,
        key_hash: None,
    };
    restore_with(reader, node, options).await.unwrap()
}

/// Does the same with any options. Errors: those of the restore.
pub(super) async fn restore_with(
    reader: BackupReader<'_>,
    node: u64,
    options: RestoreOptions,
) -> Result<Machine, BackupError> {
    let disk: Arc<dyn Disk> = Arc::new(MemDisk::new());
    let restored = Box::pin(restore(reader, config(node), disk.clone(), options, |_| ())).await?;
    let owner = node::look(disk.as_ref()).await.unwrap();
    assert_eq!(owner.map(|owner| owner.node), Some(NodeId(node)));
    let machine = Machine::open(disk, "shard-0", &Limits::test_min())
        .await
        .unwrap();
    assert_eq!(machine.revision(), restored.continues_at);
    Ok(machine)
}

pub(super) async fn hash(machine: &Machine, revision: Revision) -> Option<u32> {
    let hashed = machine.reader().hash(revision).await;
    hashed.ok().map(|(hash, _)| hash)
}

#[test]
fn all_founders_restore_the_same_state() {
    block_on(async {
        let (source, (_, store)) = (machine(9).await, store());
        let (name, manifest) = save(&source, &store).await;
        let contents = &manifest.contents;
        assert_eq!((contents.keys, contents.leases), (KEYS, 1));
        assert_eq!(&verify(&store, &name).await.unwrap(), contents);
        let (last, expected) = (source.revision(), hash(&source, 0).await);
        let mut states = Vec::new();
        for node in 1..=3 {
            let reader = BackupReader::stored(&store, &name, &manifest);
            let restored = restore_node(reader, node, AHEAD).await;
            assert_eq!(restored.revision(), last + AHEAD);
            assert_eq!(hash(&restored, 0).await, expected);
            assert_eq!(hash(&restored, last).await, None, "it is compacted");
            assert!(restored.applied().index > source.applied().index + AHEAD);
            assert_eq!(restored.members(), &founders());
            states.push((restored.hash(), restored.applied()));
        }
        assert!(states.iter().all(|state| *state == states[0]), "{states:?}");

        let reader = BackupReader::stored(&store, &name, &manifest);
        let exact = restore_node(reader, 1, 0).await;
        assert_eq!(exact.revision(), last);
        for revision in [2, KEYS, last] {
            let expected = hash(&source, revision).await;
            assert!(expected.is_some() && hash(&exact, revision).await == expected);
        }
        assert_ne!(
            exact.hash(),
            states[0].0,
            "nodes notice that they were restored differently"
        );
    });
}

#[test]
fn unchanged_parts_are_taken_over_and_belong_to_each_backup() {
    block_on(async {
        let (_, store) = store();
        let (first, before) = save(&machine(0).await, &store).await;
        assert!(before.parts.len() > 20 && before.unchanged_bytes == 0);
        let (second, after) = save(&machine(5).await, &store).await;
        let new = after.stored_bytes - after.unchanged_bytes;
        assert!(
            new < after.stored_bytes / 2,
            "{new} of {}",
            after.stored_bytes
        );
        store.remove(&first).await.unwrap();
        assert_eq!(verify(&store, &second).await.unwrap(), after.contents);
    });
}

#[test]
fn damage_of_any_file_is_an_error_that_names_it() {
    block_on(async {
        let (_, store) = store();
        let (name, _) = save(&machine(0).await, &store).await;
        let files = store.files(&name).await.unwrap();
        for file in files.into_iter().filter(|file| file != OWNER) {
            let good = store.get(&name, &file).await.unwrap();
            let mut flipped = good.to_vec();
            flipped[good.len() / 2] ^= 1;
            let cut = good.slice(..good.len() - 1);
            for bad in [flipped.into(), cut, Bytes::new()] {
                store.put(&name, &file, bad).await.unwrap();
                let error = verify(&store, &name).await.unwrap_err().to_string();
                let expected = format!("memory/{name}/{file} is damaged");
                assert!(error.contains(&expected), "{error}");
            }
            store.delete(&name, &file).await.unwrap();
            let error = verify(&store, &name).await.unwrap_err().to_string();
            assert!(error.contains(&format!("memory/{name}/{file}")), "{error}");
            store.put(&name, &file, good).await.unwrap();
        }
        verify(&store, &name).await.unwrap();
    });
}

#[test]
fn a_backup_without_its_end_is_never_used() {
    block_on(async {
        let (_, store) = store();
        let source = machine(0).await;
        drop(write(&source, &store).await);
        assert!(store.latest().await.unwrap().is_none());
        let (complete, _) = save(&source, &store).await;
        let interrupted = write(&source, &store).await;
        let wrong = interrupted.commit(7, Some(0)).await.unwrap_err();
        assert!(matches!(wrong, BackupError::Differs { .. }), "{wrong}");
        let states: Vec<bool> = store
            .list()
            .await
            .unwrap()
            .iter()
            .map(|b| b.manifest.is_ok())
            .collect();
        assert_eq!(states, [false, true, false]);
        assert_eq!(store.latest().await.unwrap().unwrap().0, complete);
        let mut writer = BackupWriter::begin(&store, &Clock::system(), true)
            .await
            .unwrap();
        let piece = source.snapshot().next_piece(1_000).await.unwrap();
        writer.add_piece(piece.unwrap()).await.unwrap();
        assert!(writer.finish().await.is_err(), "the stream has not ended");
    });
}

#[test]
fn old_and_abandoned_backups_are_deleted_after_a_later_one() {
    block_on(async {
        let (objects, store) = store();
        let source = machine(0).await;
        let abandoned = "2020-01-01T000000.000Z";
        store.put_owner(abandoned, [11].into()).await.unwrap();
        store
            .put(abandoned, "part-00000", Bytes::from_static(b"x"))
            .await
            .unwrap();
        store
            .put("notes", "of the operator", Bytes::new())
            .await
            .unwrap();
        let mut names = Vec::new();
        for _ in 0..4 {
            names.push(save(&source, &store).await.0);
        }
        drop(write(&source, &store).await);
        assert_eq!(store.prune(&names[2], 2).await.unwrap(), 2);
        let left: Vec<String> = store
            .list()
            .await
            .unwrap()
            .into_iter()
            .map(|b| b.name)
            .collect();
        assert_eq!(left[..3], names[1..]);
        assert_eq!(left.len(), 4, "the last one may be in progress");
        assert!(store.get(&names[0], MANIFEST).await.is_err());
        let listed = objects
            .list_with_delimiter(Some(&Path::from("backups")))
            .await
            .unwrap();
        assert_eq!(listed.common_prefixes.len(), 5, "other folders stay");
    });
}

#[test]
fn a_file_of_etcdctl_is_restored_or_refused() {
    block_on(async {
        let source = machine(3).await;
        let (mut snapshot, mut file) = (source.snapshot(), Vec::new());
        while let Some(chunk) = snapshot.next_chunk(5_000).await.unwrap() {
            file.extend_from_slice(&chunk);
        }
        file.resize(file.len().next_multiple_of(512), 0);
        file.extend_from_slice(digest(&SHA256, &file).as_ref());
        let disk = MemDisk::new();
        let reader = async |name: &str, content: &[u8]| {
            let file = disk.create(name).await.unwrap();
            file.append(content).await.unwrap();
            BackupReader::file(file, name.to_owned())
        };
        let restored = restore_node(reader("good", &file).await, 2, AHEAD).await;
        assert_eq!(hash(&restored, 0).await, hash(&source, 0).await);
        for at in (0..file.len()).step_by(4_999) {
            let mut bad = file.clone();
            bad[at] ^= 1;
            let name = format!("bad-{at}");
            let checked = reader(&name, &bad).await.verify(|_| ()).await;
            let error = checked.unwrap_err().to_string();
            assert!(error.contains(&format!("{name} is damaged")), "{error}");
        }
        let cut = reader("cut", &file[..file.len() / 2]).await;
        let error = cut.verify(|_| ()).await.unwrap_err().to_string();
        assert!(error.contains("cut is damaged"), "{error}");
    });
}

#[test]
fn an_interrupted_restore_prevents_a_start_and_can_be_repeated() {
    block_on(async {
        let (_, store) = store();
        let (name, manifest) = save(&machine(0).await, &store).await;
        let options = RestoreOptions {
            until: None,
            revisions_ahead: AHEAD,
            key_hash: Some(manifest.contents.key_hash),
        };
        let into = |disk: &MemDisk| {
            let reader = BackupReader::stored(&store, &name, &manifest);
            restore(reader, config(2), Arc::new(disk.clone()), options, |_| ())
        };
        let mut refused = 0;
        for steps in (0..).step_by(3) {
            let disk = MemDisk::new();
            disk.stop_after(steps);
            let is_done = into(&disk).await.is_ok();
            let disk = disk.restart();
            match node::look(&disk).await {
                Err(StartError::UnfinishedImport) => refused += 1,
                looked => drop(looked.unwrap()),
            }
            match into(&disk).await {
                Ok(_) | Err(BackupError::Node(StartError::NotEmpty)) => {}
                Err(error) => panic!("after {steps} steps: {error}"),
            }
            if is_done {
                break;
            }
        }
        assert!(refused > 5, "{refused}");
    });
}
