//! Sources and commands that a mirror refuses, without changing anything.

use std::fs;

use super::{etcdctl, expect, start_etcd, start_mirror, status_of, write};
use crate::{
    etcd::migration::USERS,
    safety::eventually,
    support::{Cluster, free_addresses},
};

/// Asserts that a new node does not start with these flags, gives this reason, and writes no data.
async fn assert_refused(flags: &[&str], reason: &str) {
    let mut mirror = Cluster::reserve("mirror-refused", 1);
    let own = mirror.address(0).to_owned();
    mirror.launch.arguments = flags.iter().map(|it| it.replace("OWN", &own)).collect();
    mirror.restart(0);
    assert_eq!(mirror.ended(0).await, Some(2), "{flags:?}");
    assert!(mirror.log(0).contains(reason), "{}", mirror.log(0));
    let files = fs::read_dir(mirror.data_dir(0)).into_iter().flatten();
    let names = Vec::from_iter(files.map(|it| it.unwrap().file_name()));
    assert!(names.iter().all(|it| it == "LOCK"), "{flags:?}: {names:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_refuses_a_source_that_it_cannot_follow() {
    let nobody = free_addresses(1).remove(0);
    assert_refused(&["--mirror-from", &nobody], "cannot be imported").await;
    assert_refused(&["--mirror-from", "OWN"], "is this node itself").await;
    assert_refused(&["--mirror-from", "a b"], "invalid address").await;
    assert_refused(&["--mirror-from", &nobody, "--shards", "2"], "one shard").await;
    let encrypted = format!("https://{nobody}");
    assert_refused(&["--mirror-from", &encrypted], "--mirror-cacert").await;
    let half = ["--mirror-from", &nobody, "--mirror-cert", "client.pem"];
    assert_refused(&half, "--mirror-key").await;
    let Some(etcd) = start_etcd("refused").await else {
        return;
    };
    for command in USERS.into_iter().chain(["auth enable"]) {
        etcdctl(&etcd.address, command);
    }
    assert_refused(&["--mirror-from", &etcd.address], "--mirror-user-file").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_follows_no_other_cluster_than_its_source() {
    let Some(etcd) = start_etcd("own").await else {
        return;
    };
    let other = start_etcd("other").await.unwrap();
    let mut mirror = start_mirror("other", &etcd.address, 1, &[]).await;
    let arguments = mirror.launch.arguments.clone();
    mirror.kill(0);
    *mirror.launch.arguments.last_mut().unwrap() = other.address.clone();
    write(&other.address, "foreign").await;
    mirror.restart(0);
    let problem = || status_of(&mirror, 0)["problem"].to_string();
    eventually("it names the mistake", async || {
        problem().contains("correct --mirror-from")
    })
    .await;
    expect(&mirror, "mirror promote --force", 2, "cannot be fenced");
    write(&other.address, "not fenced").await;

    mirror.kill(0);
    mirror.launch.arguments = arguments;
    mirror.restart(0);
    write(mirror.address(0), "passed").await;
    expect(&mirror, "get foreign", 1, "");
    expect(&mirror, "shard split 2 --confirm", 2, "one shard");
    expect(&mirror, "mirror promote --cancel", 0, "no promotion");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_of_a_mirror_refuse_another_cluster() {
    let cluster = Cluster::start("mirror-none", 1);
    cluster.leader().await;
    for command in [
        "status",
        "verify",
        "promote",
        "promote --without-source",
        "promote --cancel",
    ] {
        expect(&cluster, &format!("mirror {command}"), 2, "is no mirror");
    }
}
