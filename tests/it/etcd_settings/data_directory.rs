//! A data directory that is given to etcd, or treated by etcd's runbooks.

use std::fs;

use super::{
    Place, Site,
    members::{add, initial_cluster, listed},
    wait_for,
};
use crate::{
    etcd::migration::run,
    etcd_snapshots::restore,
    support::{Cluster, needs},
};

/// Returns the line that starts a member of its own cluster.
fn alone(place: &Place) -> String {
    format!(
        "etcd {} {}",
        place.flags("http"),
        initial_cluster("http", &[place])
    )
}

/// These are the steps of "Back to etcd" in docs/migration.md.
#[test]
fn etcd_refuses_the_directory_and_continues_from_a_snapshot() {
    let site = Site::new("way-back");
    let Some(real) = needs::tool(&needs::ETCDCTL).and_then(|_| site.with_real_etcd()) else {
        return;
    };
    let a = Place::new("a");
    let ours = site.start(&alone(&a));
    site.insist(&a.client, "put key value");
    site.insist(&a.client, "snapshot save snapshot.db");
    ours.stop();
    let (code, log) = real.start(&alone(&a)).end();
    assert!(code != Some(0) && log.contains("member/snap"), "{log}");
    let ours = site.start(&alone(&a));
    assert_eq!(site.insist(&a.client, "get key"), "key\nvalue\n");
    ours.stop();

    fs::rename(site.0.join("a.etcd"), site.0.join("a.sisyphus")).unwrap();
    let mut restore = restore(&site.0.join("snapshot.db"), &site.0.join("a.etcd"));
    let peer_url = format!("--initial-advertise-peer-urls=http://{}", a.peer);
    run(restore.args(["--name=a", &initial_cluster("http", &[&a]), &peer_url]));
    let _etcd = real.start(&alone(&a));
    assert_eq!(site.insist(&a.client, "get key --rev=2"), "key\nvalue\n");
}

#[test]
fn a_restored_member_folder_replaces_the_data_which_stays_usable() {
    if needs::tool(&needs::ETCDCTL).is_none() {
        return;
    }
    let site = Site::new("replaced-folder");
    let a = Place::new("a");
    let dir = site.0.join("a.etcd");
    for round in 1..=2 {
        let process = site.start(&alone(&a));
        site.insist(&a.client, "put key saved");
        site.insist(&a.client, "snapshot save snapshot.db");
        site.insist(&a.client, &format!("put key lost-{round}"));
        process.stop();
        let restored = site.0.join(format!("restored-{round}"));
        run(&mut restore(&site.0.join("snapshot.db"), &restored));
        fs::rename(dir.join("member"), dir.join(format!("member.{round}"))).unwrap();
        fs::rename(restored.join("member"), dir.join("member")).unwrap();
        let process = site.start(&alone(&a));
        process.logged(&format!("its former data is in a.etcd/reset-{round}"));
        assert_eq!(site.insist(&a.client, "get key"), "key\nsaved\n");
        process.stop();
    }
    let _undone = site.start(&format!("{} --data-dir=a.etcd/reset-1", alone(&a)));
    assert_eq!(site.insist(&a.client, "get key"), "key\nlost-1\n");
}

#[test]
fn a_member_without_its_folder_is_replaced_as_in_etcd() {
    if needs::tool(&needs::ETCDCTL).is_none() {
        return;
    }
    let site = Site::new("removed-folder");
    let [a, b, c] = ["a", "b", "c"].map(Place::new);
    let members = initial_cluster("http", &[&a, &b, &c]);
    let line = |place: &Place| format!("etcd {} {members}", place.flags("http"));
    let [_first, _second, third] = [&a, &b, &c].map(|place| site.start(&line(place)));
    site.insist(&a.client, "put key value");
    let record = site.0.join("c.etcd/MARKED");
    wait_for("the marker", || {
        fs::metadata(&record).map_err(|it| it.to_string())
    });
    drop(third);
    fs::remove_dir_all(site.0.join("c.etcd/member")).unwrap();
    site.assert_refused(&line(&c), "has already been bootstrapped");
    site.insist(&a.client, "member remove 3");
    let id = add(&site, &a.client, &format!("http://{}", c.peer), "");
    let _third = site.start(&format!("{} --initial-cluster-state=existing", line(&c)));
    listed(&site, &a.client, &format!("{id}, started, c"));
    assert_eq!(site.insist(&c.client, "get key"), "key\nvalue\n");
    assert!(site.0.join("c.etcd/reset-1/IDENTITY").exists());
}

#[test]
fn a_missing_folder_that_may_be_a_mistake_is_refused() {
    if needs::tool(&needs::ETCDCTL).is_none() {
        return;
    }
    let site = Site::new("missing-folder");
    let a = Place::new("a");
    let dir = site.0.join("a.etcd");
    let process = site.start(&alone(&a));
    site.insist(&a.client, "put key value");
    process.stop();
    fs::remove_dir_all(dir.join("member")).unwrap();
    std::os::unix::fs::symlink("../unmounted", dir.join("member")).unwrap();
    site.assert_refused(&alone(&a), "a link `member` that leads to no files");

    fs::remove_file(dir.join("member")).unwrap();
    let force = &format!(
        "sisyphus force-new-cluster --node=1 --member=1={},{} --data-dir=a.etcd --discard-other-members",
        a.peer, a.client
    );
    let (code, log) = site.start(force).end();
    assert!(
        code == Some(1) && log.contains("delete the file MARKED"),
        "{log}"
    );
    fs::remove_file(dir.join("MARKED")).unwrap();
    assert_eq!(site.start(force).end().0, Some(0));
    let _process = site.start(&alone(&a));
    assert_eq!(site.insist(&a.client, "get key"), "key\nvalue\n");
}

#[test]
fn the_directory_of_another_listed_member_is_refused() {
    let site = Site::new("wrong-volume");
    let [a, b] = ["a", "b"].map(Place::new);
    let members = initial_cluster("http", &[&a, &b]);
    let line = |place: &Place| format!("etcd {} {members} --data-dir=volume", place.flags("http"));
    site.start(&line(&b)).logged("serving");
    let (code, log) = site.start(&line(&a)).end();
    assert!(
        code != Some(0) && log.contains("belongs to node 2"),
        "{log}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sample_of_a_marked_directory_keeps_its_data() {
    let cluster = Cluster::start_on_sample("marked");
    let got = cluster.client(0).get("key".into(), false).await.unwrap();
    assert_eq!(got.kv.unwrap().value, "value");
    assert!(!cluster.data_dir(0).join("reset-1").exists());
}
