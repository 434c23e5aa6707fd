//! Data directories that etcd's tools have written.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use bytes::Bytes;

use super::{ETCD_FORMAT, etcdctl, restore, save, sicli, start};
use crate::{
    etcd::{migration::run, process::Etcd},
    support::{Cluster, needs},
};

/// Starts three nodes, saves a snapshot, and changes its key afterwards. Returns the file.
async fn three_nodes(name: &str) -> Option<(Cluster, PathBuf)> {
    needs::tool(&needs::ETCDCTL)?;
    let cluster = Cluster::start_with(name, 3, &ETCD_FORMAT);
    cluster.leader().await;
    sicli(&cluster, 0, "put state saved");
    let file = save(&cluster);
    sicli(&cluster, 0, "put state later");
    Some((cluster, file))
}

/// Replaces the data of a node by a restored member of all three.
fn restore_member(cluster: &mut Cluster, at: usize, file: &Path) {
    cluster.wipe(at);
    let url = |at| format!("http://{}", cluster.peer(at));
    let members = [0, 1, 2].map(|at| format!("node-{}={}", at + 1, url(at)));
    run(restore(file, &cluster.data_dir(at))
        .args(["--name", &format!("node-{}", at + 1)])
        .args(["--initial-cluster", &members.join(",")])
        .args(["--initial-advertise-peer-urls", &url(at)]));
}

/// Reads the key of these tests at a node, as soon as that has a leader.
async fn state(cluster: &Cluster, at: usize) -> Bytes {
    let got = cluster.client_of(at).get("state".into(), false).await;
    got.unwrap().kv.unwrap().value
}

/// Returns the length and a checksum of everything below a directory.
fn contents(dir: &Path) -> BTreeMap<PathBuf, (usize, u32)> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(contents(&path));
        }
        let bytes = fs::read(&path).unwrap_or_default();
        found.insert(path, (bytes.len(), crc32c::crc32c(&bytes)));
    }
    found
}

/// Asserts that the first node refuses its directory for a reason, and changes nothing there.
async fn assert_refused(cluster: &mut Cluster, reasons: &[&str]) {
    let before = contents(&cluster.data_dir(0));
    cluster.restart(0);
    assert_ne!(cluster.ended(0).await, Some(0));
    let log = cluster.log(0);
    let last = log.lines().last().unwrap();
    assert!(reasons.iter().all(|reason| last.contains(reason)), "{last}");
    assert_eq!(contents(&cluster.data_dir(0)), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_without_flags_is_a_cluster_of_one_beside_the_survivors() {
    let Some((mut cluster, file)) = three_nodes("restored-alone").await else {
        return;
    };
    cluster.wipe(1);
    cluster.leader().await;
    run(&mut restore(&file, &cluster.data_dir(1)));
    for expected in ["saved", "restored"] {
        cluster.restart(1);
        assert_eq!(state(&cluster, 1).await, expected);
        sicli(&cluster, 1, "put state restored");
        let members = run(&mut etcdctl(cluster.address(1), "member list"));
        let own = format!(
            "node-2, http://{}, http://{}",
            cluster.peer(1),
            cluster.address(1)
        );
        assert!(
            members.contains(&own) && members.lines().count() == 1,
            "{members}"
        );
        // Several times as long as a node takes to learn a list and to be dismissed by it.
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(4) {
            assert_eq!(state(&cluster, 0).await, "later");
            cluster.assert_all_run();
        }
        cluster.kill(1);
    }
    assert!(!cluster.data_dir(1).join("member/wal").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_that_are_restored_one_by_one_form_a_cluster() {
    let Some((mut cluster, file)) = three_nodes("restored-three").await else {
        return;
    };
    for at in 0..3 {
        restore_member(&mut cluster, at, &file);
        cluster.restart(at);
        // The majority decides what is served.
        let (majority, expected) = if at == 0 { (2, "later") } else { (at, "saved") };
        assert_eq!(state(&cluster, majority).await, expected);
        assert!(cluster.is_alive(0));
    }
    cluster.kill(cluster.leader().await);
    cluster
        .client(0)
        .put("state".into(), "restored".into())
        .await
        .unwrap();
}

/// Leaves a directory as it is before its cluster version has risen.
fn unmark(dir: &Path) {
    let _ = fs::remove_file(dir.join("MARKED"));
    let _ = fs::remove_dir_all(dir.join("member"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_adoption_continues_after_a_crash_at_each_step() {
    let Some(mut cluster) = start("restored-crash").await else {
        return;
    };
    sicli(&cluster, 0, "put state saved");
    let (file, dir) = (save(&cluster), cluster.data_dir(0));
    let other = cluster.dir().join("other");
    cluster.wipe(0);
    // Each state begins with the complete files of the node before it, and loses some of them.
    for (etcd_dir, created, removed) in [
        ("member", &["ADOPTING"][..], &[][..]),
        (
            "member",
            &["ADOPTING", "IDENTITY.new", "IMPORTING"],
            &["IDENTITY"],
        ),
        ("member", &["ADOPTING"], &[]),
        ("member.adopted", &["ADOPTING"], &[]),
        ("member.adopted", &["SCRATCH"], &[]),
    ] {
        fs::create_dir_all(&dir).unwrap();
        unmark(&dir);
        run(&mut restore(&file, &other));
        fs::rename(other.join("member"), dir.join(etcd_dir)).unwrap();
        fs::remove_dir(&other).unwrap();
        created
            .iter()
            .for_each(|name| fs::write(dir.join(name), "").unwrap());
        removed
            .iter()
            .for_each(|name| fs::remove_file(dir.join(name)).unwrap());
        // As a job in the pod leaves it.
        fs::copy(&file, dir.join("snapshot.db")).unwrap();
        cluster.restart(0);
        assert_eq!(state(&cluster, 0).await, "saved");
        cluster.kill(0);
        let mut leftovers = created.iter().chain(&["member/wal", "member.adopted"]);
        assert!(
            leftovers.all(|name| !dir.join(name).exists()),
            "{created:?}"
        );
        assert!(dir.join("snapshot.db").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_beside_the_data_of_a_node_or_an_incomplete_one_is_refused() {
    let Some(mut cluster) = start("restored-refused").await else {
        return;
    };
    let (file, dir) = (save(&cluster), cluster.data_dir(0));
    cluster.kill(0);
    let other = cluster.dir().join("other");
    run(&mut restore(&file, &other));
    unmark(&dir);
    fs::rename(other.join("member"), dir.join("member")).unwrap();
    assert_refused(&mut cluster, &["has both", "move `member` away"]).await;

    cluster.wipe(0);
    run(&mut restore(&file, &dir));
    fs::write(dir.join("member/snap/db"), [0; 8_192]).unwrap();
    assert_refused(&mut cluster, &["not a database of etcd"]).await;
    let log = dir.join("member/wal/0000000000000000-0000000000000000.wal");
    let mut bytes = fs::read(&log).unwrap();
    bytes[150] ^= 1;
    fs::write(&log, &bytes[..1_000]).unwrap();
    assert_refused(&mut cluster, &["not a complete restore"]).await;
    fs::remove_dir_all(dir.join("member/wal")).unwrap();
    assert_refused(&mut cluster, &["not a complete restore", "sisyphus import"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_directory_of_an_etcd_that_has_run_is_refused() {
    let Some(mut cluster) = start("restored-has-run").await else {
        return;
    };
    let file = save(&cluster);
    for is_restored in [false, true] {
        let mut dir = PathBuf::new();
        let etcd = Etcd::start_on("restored-has-run-theirs", |data| {
            dir = data.to_owned();
            if is_restored {
                run(&mut restore(&file, data));
            }
        });
        let Some(etcd) = etcd else {
            return;
        };
        etcd.connect().await;
        run(&mut etcdctl(&etcd.address, "put a b"));
        drop(etcd);
        cluster.wipe(0);
        fs::rename(dir, cluster.data_dir(0)).unwrap();
        assert_refused(&mut cluster, &["an etcd has run on it", "sisyphus import"]).await;
    }
}
