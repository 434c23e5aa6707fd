//! Places that a cluster shares with other clusters and other programs.

use bytes::Bytes;

use super::{
    names::MANIFEST,
    tests::{machine, machine_of, save, store},
    tests_of_log::write,
    *,
};
use crate::{
    env::{Clock, task::block_on},
    machine::Machine,
    types::NodeId,
};

/// Returns the names of the backups that are offered if none is named.
async fn offered(store: &BackupStore, until: Option<RestorePoint>) -> Result<Vec<String>, String> {
    let catalog = BackupCatalog::read(store).await.unwrap();
    match catalog.choose(store, until).await {
        Ok(DefaultBackup::One(backup)) => Ok(vec![backup.name.clone()]),
        Ok(DefaultBackup::Several(all)) => Ok(all.iter().map(|(_, it)| it.name.clone()).collect()),
        Err(error) => Err(error.to_string()),
    }
}

async fn save_as_survivor(machine: &Machine, store: &BackupStore) -> String {
    let writer = BackupWriter::begin(store, &Clock::system(), true).await;
    let mut writer = writer.unwrap().of_survivor(NodeId(2));
    let mut snapshot = machine.snapshot();
    while let Some(piece) = snapshot.next_piece(100_000).await.unwrap() {
        writer.add_piece(piece).await.unwrap();
    }
    let backup = writer.finish().await.unwrap();
    backup.commit(7, None).await.unwrap().0
}

#[test]
fn a_cluster_deletes_its_own_backups_across_replaced_members_and_no_others() {
    block_on(async {
        let (_, store) = store();
        let mut names = Vec::new();
        for ids in [&[7, 8][..], &[0], &[1, 2], &[2, 3], &[3, 4]] {
            names.push(save(&machine_of(ids, 0).await, &store).await.0);
        }
        assert_eq!(store.prune(&names[1], 1).await.unwrap(), 0, "it has no ids");
        assert_eq!(store.prune(&names[4], 1).await.unwrap(), 2);
        names.drain(2..4);
        assert_eq!(store.names().await.unwrap(), names);
        names.remove(1);
        assert_eq!(offered(&store, None).await, Ok(names));
    });
}

#[test]
fn a_later_backup_without_ids_is_offered() {
    block_on(async {
        let (_, store) = store();
        let mut names = Vec::new();
        for ids in [&[7][..], &[0]] {
            names.push(save(&machine_of(ids, 0).await, &store).await.0);
        }
        assert_eq!(offered(&store, None).await, Ok(names));
    });
}

#[test]
fn a_backup_with_later_data_is_the_latest_and_outlives_later_times() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        write(&mut source, &store, "elsewhere", 0).await;
        let (ahead, _) = save(&source, &store).await;
        let (behind, _) = save(&machine(0).await, &store).await;
        assert_eq!(store.prune(&behind, 1).await.unwrap(), 0);
        assert_eq!(offered(&store, None).await, Ok(vec![ahead]));
    });
}

#[test]
fn a_backup_that_fails_its_verification_displaces_no_other() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        let (good, _) = save(&source, &store).await;
        write(&mut source, &store, "elsewhere", 0).await;
        let (damaged, manifest) = save(&source, &store).await;
        let cut = Bytes::from_static(b"x");
        store.put(&damaged, "part-00000", cut).await.unwrap();
        let verified = store.verify_or_remove(&damaged, &manifest, |_| ()).await;
        assert!(matches!(verified, Err(BackupError::Damaged { .. })));
        assert_eq!(offered(&store, None).await, Ok(vec![good]));
    });
}

#[test]
fn files_without_a_proof_of_their_origin_stay() {
    block_on(async {
        let (source, (_, store)) = (machine(0).await, store());
        let (old, manifest) = save(&source, &store).await;
        let (x, copy) = (Bytes::from_static(b"x"), Bytes::from(manifest.encode()));
        let files = [
            ("2020-01-01T00:00:00Z", "etcd.db", &x),
            ("2020-01-02T000000.000Z", "etcd.db", &x),
            ("2020-01-03T000000.000Z", "part-00000", &x),
            ("2020-01-04T000000.000Z", "part-00000", &x),
            ("2020-01-05T000000.000Z", MANIFEST, &x),
            (
                "2020-01-06T000000.000Z",
                MANIFEST,
                &r#"{"format":9}"#.into(),
            ),
            ("2020-01-07T000000.000Z", MANIFEST, &copy),
            (&old[..], "part-of-a-note", &x),
        ];
        for (folder, file, content) in files {
            store.put(folder, file, content.clone()).await.unwrap();
        }
        for (at, id) in [(3, 99), (4, 11), (5, 11)] {
            store.put_owner(files[at].0, [id].into()).await.unwrap();
        }
        let (new, _) = save(&source, &store).await;
        assert_eq!(store.prune(&new, 1).await.unwrap(), 1);
        for (folder, file, _) in files {
            store.get(folder, file).await.unwrap();
        }
        let listed = store.list().await.unwrap();
        let listed: Vec<&str> = listed.iter().map(|backup| &backup.name[..]).collect();
        let expected = files[2..7].iter().map(|file| file.0).chain([&new[..]]);
        assert_eq!(listed, expected.collect::<Vec<_>>());
    });
}

#[test]
fn a_damaged_latest_backup_is_not_silently_replaced_by_an_earlier_one() {
    block_on(async {
        let (source, (_, store)) = (machine(0).await, store());
        save(&source, &store).await;
        let (latest, _) = save(&source, &store).await;
        store.put(&latest, MANIFEST, Bytes::new()).await.unwrap();
        let error = offered(&store, None).await.unwrap_err();
        assert!(
            error.contains(&format!("{latest}/{MANIFEST} is damaged")),
            "{error}"
        );
    });
}

#[test]
fn the_backup_of_a_survivor_is_not_counted_or_deleted_and_hides_no_archive() {
    block_on(async {
        let (mut source, (_, store)) = (machine(0).await, store());
        let (usual, _) = save(&source, &store).await;
        let segment = write(&mut source, &store, "elsewhere", 0).await;
        let survivor = save_as_survivor(&source, &store).await;
        assert_eq!(store.prune(&survivor, 1).await.unwrap(), 0);
        let latest = Some(RestorePoint::Latest);
        assert_eq!(offered(&store, latest).await, Ok(vec![survivor.clone()]));
        store.archive(&usual, segment).await.unwrap();
        write(&mut source, &store, &usual, 0).await;
        assert_eq!(offered(&store, latest).await, Ok(vec![usual]));
        let (new, _) = save(&source, &store).await;
        assert_eq!(store.prune(&new, 2).await.unwrap(), 0);
        assert_eq!(store.prune(&new, 1).await.unwrap(), 1);
        assert_eq!(store.names().await.unwrap(), [survivor, new]);
    });
}

#[test]
fn only_the_manifest_of_a_survivor_has_a_new_format() {
    block_on(async {
        let (source, (_, store)) = (machine(0).await, store());
        let text = save(&source, &store).await.1.encode();
        assert!(text.contains("\"format\": 1") && !text.contains("survivor"));
        let survivor = save_as_survivor(&source, &store).await;
        let manifest = store.manifest(&survivor).await.unwrap();
        assert_eq!((manifest.format, manifest.survivor()), (2, Some(NodeId(2))));
    });
}

#[test]
fn writers_of_one_millisecond_get_a_folder_each() {
    block_on(async {
        let (_, store) = store();
        let mut times = std::collections::BTreeSet::new();
        for _ in 0..5 {
            let (time_ms, claim) = store.claim(1_000).await.unwrap();
            let files = store.files(&names::name_at(time_ms)).await.unwrap();
            assert_eq!(files, [claim]);
            assert!(times.insert(time_ms));
        }
        assert_eq!(times.first(), Some(&1_000));
    });
}
