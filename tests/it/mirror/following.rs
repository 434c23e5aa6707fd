//! A mirror has the history, the leases and the users of an etcd.

use std::{fs, process::Command};

use sisyphus::rng::Rng;

use super::{etcdctl, expect, page, sicli, start_etcd, start_mirror, status_of, try_write, write};
use crate::{
    etcd::{
        differences::is_listed,
        generate::{AnyRequest, request},
        migration::{USERS, compare, everything, run},
        process::Etcd,
        store::Store,
    },
    safety::eventually,
    support::empty_dir,
};

#[tokio::test(flavor = "multi_thread")]
async fn requests_to_a_mirror_or_its_source_are_answered_as_by_one_etcd() {
    let Some(source) = start_etcd("random").await else {
        return;
    };
    let twin = start_etcd("random-twin").await.unwrap();
    let mut theirs = twin.connect().await;
    let mut stores = vec![source.connect().await];
    let mut rng = Rng::new(1);
    let mut step = async |theirs: &mut Store, stores: &mut Vec<Store>| {
        let request = request(&mut rng, theirs.revision);
        // A mirror learns of its source's compactions a moment later, and its watches are compared below.
        let at = match request {
            AnyRequest::Compact(_) => stores.len() - 1,
            AnyRequest::Watch(_) => return,
            // A mirror may answer these from an older state.
            _ if format!("{request:?}").contains("serializable: true") => 0,
            _ => rng.below(stores.len() as u64) as usize,
        };
        if !is_listed(&request) {
            compare(theirs, &mut stores[at], &request).await;
        }
    };
    for _ in 0..200 {
        step(&mut theirs, &mut stores).await;
    }
    let mirror = start_mirror("random", &source.address, 1, &[]).await;
    stores.push(Store::connect(mirror.address(0)).await);
    for _ in 0..600 {
        step(&mut theirs, &mut stores).await;
    }
    expect(&mirror, "mirror verify", 0, "keys are equal");
    expect(&mirror, "mirror promote --force", 0, "fenced");
    let mut promoted = stores.split_off(1);
    for request in everything(theirs.revision)
        .iter()
        .rev()
        .step_by(if Etcd::is_outdated() { 23 } else { 3 })
    {
        compare(&mut theirs, &mut promoted[0], request).await;
    }
    for _ in 0..100 {
        step(&mut theirs, &mut promoted).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_of_an_etcd_with_users_refuses_writes_and_is_promoted_with_the_latest_users() {
    let Some(etcd) = start_etcd("users").await else {
        return;
    };
    for command in USERS.into_iter().chain(["put a 1", "auth enable"]) {
        etcdctl(&etcd.address, command);
    }
    let login = empty_dir("mirror-users-login").join("login");
    fs::write(&login, "root:secret").unwrap();
    let flags = ["--mirror-user-file", login.to_str().unwrap()];
    let mirror = start_mirror("users", &etcd.address, 1, &flags).await;
    for command in [
        "user add late:comer",
        "user grant-role late reading",
        "put a 2",
    ] {
        etcdctl(&etcd.address, &format!("--user root:secret {command}"));
    }
    expect(&mirror, "--user reader:password get a", 0, "2");
    expect(&mirror, "get a", 2, "user");
    expect(&mirror, "--user root:secret put a 3", 2, &etcd.address);
    expect(
        &mirror,
        "--user root:secret user delete reader",
        2,
        "mirror",
    );
    expect(
        &mirror,
        "--user reader:password mirror promote",
        2,
        "permission",
    );
    expect(&mirror, "--user root:secret mirror promote", 0, "fenced");
    expect(&mirror, "--user late:comer get a", 0, "2");
    expect(&mirror, "--user root:secret put a 3", 0, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_stops_when_a_restored_source_overtakes_it() {
    let Some(mut etcd) = start_etcd("restored").await else {
        return;
    };
    let copy = empty_dir("mirror-restored-copy").join("data");
    etcd.restart(|data| drop(run(Command::new("cp").arg("-a").arg(data).arg(&copy))));
    write(&etcd.address, "lost").await;
    let mut mirror = start_mirror("restored", &etcd.address, 1, &[]).await;
    let last = write(mirror.address(0), "repeated").await;
    mirror.kill(0);
    etcd.restart(|data| {
        fs::remove_dir_all(data).unwrap();
        fs::rename(&copy, data).unwrap();
    });
    write(&etcd.address, "other").await;
    assert_eq!(write(&etcd.address, "repeated").await, last);
    write(&etcd.address, "later").await;
    mirror.restart(0);

    eventually("it stops", async || {
        status_of(&mirror, 0)["state"] == "stopped"
    })
    .await;
    assert_eq!(status_of(&mirror, 0)["revision"], last);
    expect(&mirror, "cluster health", 1, "restored or replaced");
    assert!(
        page(mirror.address(0), "/health")
            .await
            .contains("MIRROR STOPPED")
    );
    expect(&mirror, "mirror verify", 1, "lost is missing in the source");
    expect(&mirror, "mirror promote", 2, "--without-source");
    expect(&mirror, "get lost --stale", 0, "value");
    let refused = try_write(mirror.address(0), "refused").await.unwrap_err();
    assert!(refused.message().contains("has stopped"), "{refused}");
    write(&etcd.address, "not fenced").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_reports_a_lost_source_and_is_promoted_without_it() {
    let Some(mut etcd) = start_etcd("lost").await else {
        return;
    };
    let mirror = start_mirror("lost", &etcd.address, 1, &[]).await;
    let last = write(mirror.address(0), "kept").await;
    expect(
        &mirror,
        "mirror promote --without-source",
        2,
        "still answers",
    );
    etcd.kill();
    let is_behind = async || status_of(&mirror, 0)["lag_ms"].as_u64() >= Some(5_000);
    eventually("the lag grows", is_behind).await;
    expect(&mirror, "cluster health", 1, "behind the source");
    expect(&mirror, "--timeout 1s get kept", 3, "needs its source");
    expect(&mirror, "mirror promote", 2, "--without-source");
    expect(
        &mirror,
        "mirror promote --without-source",
        0,
        &format!("after revision {last}"),
    );
    assert!(write(mirror.address(0), "own").await > last + 1_000_000);
    expect(&mirror, "get kept", 0, "value");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mirror_serves_no_old_values_after_the_promotion_of_another() {
    let Some(etcd) = start_etcd("rivals").await else {
        return;
    };
    let promoted = start_mirror("rival-promoted", &etcd.address, 1, &[]).await;
    let left = start_mirror("rival-left", &etcd.address, 1, &[]).await;
    expect(&promoted, "mirror promote --force", 0, "fenced");
    let has_noticed = async || status_of(&left, 0)["problem"].is_string();
    eventually("the other mirror sees the fence", has_noticed).await;
    expect(&left, "--timeout 1s get first", 3, "another mirror");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_of_a_mirror_shows_the_loss_of_its_quorum() {
    let Some(etcd) = start_etcd("quorum").await else {
        return;
    };
    let mut mirror = start_mirror("quorum", &etcd.address, 3, &[]).await;
    let metrics = page(mirror.address(0), "/metrics").await;
    assert!(metrics.contains("\nsisyphus_mirror_lag_seconds "));
    assert!(metrics.contains("\nsisyphus_mirror_lag_revisions "));
    mirror.kill(1);
    mirror.kill(2);
    expect(&mirror, "mirror status", 1, "no report");
    let is_critical = async || sicli(&mirror, "mirror status").1.contains("critical");
    eventually("the status names the cause", is_critical).await;
}
