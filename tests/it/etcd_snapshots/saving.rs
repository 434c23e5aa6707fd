//! The file of `etcdctl snapshot save`.

use std::{fs, path::Path, process::Command, time::Instant};

use sisyphus::{
    env::task::yield_now,
    rng::Rng,
    rpc::proto::etcdserverpb::{SnapshotRequest, maintenance_client::MaintenanceClient},
};

use super::{ETCD_FORMAT, etcdctl, restore, save, sicli, snapshot_tool, start};
use crate::{
    etcd::{
        generate::request,
        migration::{USERS, compare, everything, run},
        process::Etcd,
        store::Store,
    },
    full_disk::SmallDisk,
    support::{Cluster, PATIENCE, needs},
};

/// Writes values of 64 KiB that compress well, in another order than that of their keys.
async fn fill(cluster: &Cluster, numbers: std::ops::Range<u32>) {
    let mut client = cluster.client(0);
    for number in numbers {
        let key = format!("{:08x}", number.reverse_bits());
        let value = key.repeat(8 << 10);
        client.put(key.into(), value.into()).await.unwrap();
    }
}

/// Returns the revision that etcd's tool finds in a file, after it has checked all pages.
fn revision_of(file: &Path) -> i64 {
    let output = snapshot_tool("status", file).args(["-w", "json"]).output();
    let output = output.unwrap();
    assert!(output.status.success(), "{output:?}");
    let status: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    status["revision"].as_i64().unwrap()
}

/// Restores a file with `sicli` into a new node, and starts it.
async fn restored_by_sicli(name: &str, file: &Path, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::reserve(name, 1);
    cluster.launch.arguments = ETCD_FORMAT.map(str::to_owned).into();
    let mut command = Command::new(env!("CARGO_BIN_EXE_sicli"));
    command.args(["backup", "restore"]).arg(file).args(flags);
    run(command.args(cluster.arguments(0)));
    cluster.restart(0);
    cluster.leader().await;
    cluster
}

/// Returns the number of temporary files that a node has open.
fn temporary_files(cluster: &Cluster) -> usize {
    let open = fs::read_dir(format!("/proc/{}/fd", cluster.process(0))).unwrap();
    let paths = open.filter_map(|entry| fs::read_link(entry.ok()?.path()).ok());
    paths
        .filter(|path| path.to_string_lossy().contains("SCRATCH"))
        .count()
}

#[tokio::test(flavor = "multi_thread")]
async fn etcd_starts_from_a_snapshot_with_all_revisions_leases_and_users() {
    let Some(cluster) = start("snapshot-for-etcd").await else {
        return;
    };
    let (mut ours, mut rng) = (Store::connect(cluster.address(0)).await, Rng::new(2));
    for _ in 0..600 {
        ours.answer(&request(&mut rng, ours.revision)).await;
    }
    for command in USERS
        .into_iter()
        .chain(["user add card --no-password", "auth enable"])
    {
        run(&mut etcdctl(cluster.address(0), command));
    }
    let file = cluster.dir().join("snapshot.db");
    run(etcdctl(cluster.address(0), "--user root:secret snapshot save").arg(&file));
    assert_eq!(revision_of(&file), ours.revision);

    let prepare = |dir: &Path| drop(run(&mut restore(&file, dir)));
    let Some(etcd) = Etcd::start_on("snapshot-for-etcd-theirs", prepare) else {
        return;
    };
    let mut theirs = etcd.connect().await;
    for address in [&etcd.address[..], cluster.address(0)] {
        run(&mut etcdctl(address, "--user reader:password get a"));
        for denied in [
            "--user reader:password del a",
            "--user card:x get a",
            "get a",
        ] {
            let output = etcdctl(address, denied).output().unwrap();
            assert!(!output.status.success(), "{address}: {denied}");
        }
        run(&mut etcdctl(address, "--user root:secret auth disable"));
    }
    for request in everything(ours.revision) {
        compare(&mut theirs, &mut ours, &request).await;
    }
    for _ in 0..200 {
        let request = request(&mut rng, ours.revision);
        compare(&mut theirs, &mut ours, &request).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_sorted_on_disk_arrives_whole_and_etcd_can_empty_it() {
    let Some(cluster) = start("snapshot-large").await else {
        return;
    };
    assert_eq!(
        revision_of(&save(&cluster)),
        0,
        "an empty store has no record"
    );
    fill(&cluster, 0..300).await;
    let file = save(&cluster);
    assert_eq!(revision_of(&file), 301);
    let copy = restored_by_sicli("snapshot-large-copy", &file, &["--bump-revision", "0"]).await;
    let all = |address| run(&mut etcdctl(address, "get 0 --from-key -w fields"));
    let [copied, original] = [all(copy.address(0)), all(cluster.address(0))];
    let keys = |text: &str| text.split_once("\"Key\"").unwrap().1.to_owned();
    assert!(keys(&copied) == keys(&original));

    let prepare = |dir: &Path| drop(run(&mut restore(&file, dir)));
    let Some(etcd) = Etcd::start_on("snapshot-large-theirs", prepare) else {
        return;
    };
    etcd.connect().await;
    // bbolt merges all pages of the tree.
    for (command, expected) in [
        ("del 0 --from-key", "300"),
        ("compact 302 --physical", "compacted revision 302"),
        ("put a b", "OK"),
    ] {
        assert_eq!(run(&mut etcdctl(&etcd.address, command)).trim(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_quorum_a_snapshot_fails_with_the_remedy() {
    if needs::tool(&needs::ETCDCTL).is_none() {
        return;
    }
    let mut cluster = Cluster::start_with("snapshot-no-quorum", 2, &ETCD_FORMAT);
    // A node that has not caught up since its start admits no call.
    cluster.leader().await;
    sicli(&cluster, 0, "put greeting hello");
    cluster.kill(1);
    let file = cluster.dir().join("snapshot.db");
    let output = etcdctl(cluster.address(0), "snapshot save")
        .arg(&file)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(text.contains("--survivor DATA_DIR"), "{text}");
    assert!(!output.status.success() && !file.exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn sicli_saves_its_own_format_and_restores_that_of_etcd() {
    let Some(cluster) = start("snapshot-sicli").await else {
        return;
    };
    sicli(&cluster, 0, "put greeting hello");
    let place = cluster.dir().join("backups");
    let saved = run(cluster.sicli().args(["backup", "save"]).arg(place));
    assert!(saved.contains("as the cluster confirms"), "{saved}");
    let file = save(&cluster);
    let verified = run(cluster.sicli().args(["backup", "verify"]).arg(&file));
    assert!(
        verified.contains("1 versions of keys up to revision 2"),
        "{verified}"
    );

    let first = restored_by_sicli("snapshot-sicli-first", &file, &[]).await;
    let mut store = Store::connect(first.address(0)).await;
    assert_eq!(sicli(&first, 0, "get greeting"), "hello");
    // No key has the revision of this cluster. The file states it by a record such as `--bump-revision` writes.
    let bumped = save(&first);
    let revision = revision_of(&bumped);
    assert!(revision > 1_000_000_000, "revisions never go backwards");
    let second =
        restored_by_sicli("snapshot-sicli-second", &bumped, &["--bump-revision", "5"]).await;
    assert_eq!(
        Store::connect(second.address(0)).await.all().await,
        store.all().await
    );
    assert_eq!(revision_of(&save(&second)), revision + 5);

    let mut bytes = fs::read(&file).unwrap();
    bytes[5_000] ^= 1;
    for (bytes, reason) in [
        (&bytes[..], "checksum mismatch"),
        (&bytes[..8_192], "incomplete"),
    ] {
        fs::write(&file, bytes).unwrap();
        let output = cluster
            .sicli()
            .args(["backup", "verify"])
            .arg(&file)
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(1));
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(reason),
            "{output:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_of_one_moment_and_leaves_no_temporary_file() {
    if !needs::linux("/proc") {
        return;
    }
    let Some(cluster) = start("snapshot-cancelled").await else {
        return;
    };
    fill(&cluster, 0..300).await;
    let url = format!("http://{}", cluster.address(0));
    let mut maintenance = MaintenanceClient::connect(url).await.unwrap();
    let mut begin = async || {
        maintenance
            .snapshot(SnapshotRequest {})
            .await
            .unwrap()
            .into_inner()
    };
    let (mut cancelled, mut complete) = (begin().await, begin().await);
    sicli(&cluster, 0, "put later 1");
    run(&mut etcdctl(cluster.address(0), "del 0 --from-key"));
    run(&mut etcdctl(cluster.address(0), "compact 303 --physical"));
    cancelled.message().await.unwrap().unwrap();
    assert!(temporary_files(&cluster) > 0);
    assert!(
        !cluster.data_dir(0).join("SCRATCH").exists(),
        "a crash would leave it"
    );
    drop(cancelled);

    let mut bytes = Vec::new();
    while let Some(part) = complete.message().await.unwrap() {
        bytes.extend_from_slice(&part.blob);
    }
    let file = cluster.dir().join("snapshot.db");
    fs::write(&file, bytes).unwrap();
    let verified = run(cluster.sicli().args(["backup", "verify"]).arg(&file));
    assert!(
        verified.contains("300 versions of keys up to revision 301"),
        "{verified}"
    );
    let began = Instant::now();
    while temporary_files(&cluster) > 0 {
        assert!(began.elapsed() < PATIENCE, "a temporary file stays open");
        yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_without_room_to_sort_fails_the_snapshot_and_not_the_node() {
    let mut cluster = Cluster::reserve("snapshot-full-disk", 1);
    let disk = needs::tool(&needs::ETCDCTL).and_then(|_| SmallDisk::mount(&cluster.data_dir(0)));
    let Some(_disk) = disk else {
        return;
    };
    cluster.launch.arguments = ETCD_FORMAT.map(str::to_owned).into();
    cluster.restart(0);
    cluster.leader().await;
    // More than the disk has room for, unless it is compressed.
    fill(&cluster, 0..450).await;
    let file = cluster.dir().join("snapshot.db");
    let output = etcdctl(cluster.address(0), "snapshot save")
        .arg(&file)
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(
        text.contains("only the reserve of the disk is left"),
        "{text}"
    );
    assert!(!output.status.success() && !file.exists());
    sicli(&cluster, 0, "put greeting hello");
    cluster.kill(0);
}
