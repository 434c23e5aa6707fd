//! Restored clusters differ from their originals, and from each other.

use std::path::Path;

use serde_json::json;

use super::{CHEAP_HASHES, Caller, b64, eventually};
use crate::{robustness::run, support::Cluster};

fn restore(cluster: &Cluster, at: usize, place: &Path, flags: &[&str]) {
    run(cluster
        .sicli()
        .args(["backup", "restore"])
        .arg(place)
        .args(flags)
        .args(cluster.arguments(at)));
}

/// Starts a cluster of one node with a backup.
async fn restored(name: &str, place: &Path, flags: &[&str]) -> (Cluster, Caller) {
    let mut cluster = Cluster::reserve(name, 1);
    restore(&cluster, 0, place, flags);
    cluster.restart(0);
    let node = Caller::of(&cluster, 0).await;
    (cluster, node)
}

#[tokio::test(flavor = "multi_thread")]
async fn no_restore_lowers_revisions_or_shares_tokens() {
    let original = Cluster::start_with("restore-original", 1, &[CHEAP_HASHES]);
    let root = Caller::of(&original, 0)
        .await
        .ready()
        .await
        .enable_users()
        .await;
    let saved = root.put("k", "saved").await;
    let save = |cluster: &Cluster, place: &Path| {
        run(cluster
            .sicli()
            .args(["--user=root:pw", "backup", "save"])
            .arg(place));
    };
    let [first, second] = ["first", "second"].map(|name| original.dir().join(name));
    save(&original, &first);
    let mut highest = saved + 1_000_000_000;
    // The same backup twice, then one of a restored cluster twice, then the oldest one again.
    for (round, place) in [&first, &first, &second, &second, &first]
        .into_iter()
        .enumerate()
    {
        let (copy, nobody) = restored("restore-copy", place, &[]).await;
        let own = nobody.login("root").await;
        let read = own.must("kv/range", json!({ "key": b64("k") })).await;
        assert!(
            super::number(&read["header"]["revision"]) > highest,
            "round {round}"
        );
        if round == 1 {
            save(&copy, &second);
        }
        highest = own.put("k", "lost").await;
        assert!(
            highest < 100_000_000_000_000,
            "Lua's cjson rounds {highest}"
        );
        for (token, node) in [(&own, &root), (&root, &own)] {
            let foreign = node.with_header(&token.headers[0]);
            assert_eq!(
                foreign
                    .call("kv/put", json!({ "key": b64("k") }))
                    .await
                    .status,
                401
            );
        }
    }
    let (_copy, nobody) = restored("restore-copy", &first, &["--bump-revision=5"]).await;
    assert_eq!(nobody.login("root").await.put("k", "next").await, saved + 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_with_different_data_form_no_cluster() {
    let original = Cluster::start("origins-original", 1);
    let node = Caller::of(&original, 0).await.ready().await;
    let places = ["a", "b"].map(|name| original.dir().join(name));
    for (place, value) in places.iter().zip(["a", "b"]) {
        node.put("k", value).await;
        run(original.sicli().args(["backup", "save"]).arg(place));
    }
    let mut cluster = Cluster::reserve("origins", 3);
    for (at, place) in [&places[0], &places[0], &places[1]].into_iter().enumerate() {
        restore(&cluster, at, place, &[]);
    }
    (0..3).for_each(|at| cluster.restart(at));
    let read = json!({ "key": b64("k") });
    let majority = Caller::of(&cluster, 0).await.ready().await;
    assert_eq!(
        majority.must("kv/range", read.clone()).await["kvs"][0]["value"],
        b64("a")
    );
    eventually("the reason is logged", async || {
        cluster.log(2).contains("empty its data directory")
    })
    .await;
    let odd = Caller::of(&cluster, 2)
        .await
        .with_header("grpc-timeout: 500m");
    assert_eq!(odd.call("kv/range", read.clone()).await.status, 503);

    // Without any data it receives that of the others.
    cluster.wipe(2);
    cluster.restart(2);
    let late = Caller::of(&cluster, 2).await.ready().await;
    assert_eq!(
        late.must("kv/range", read).await["kvs"][0]["value"],
        b64("a")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_does_not_advise_emptying_the_restored_majority() {
    let mut cluster = Cluster::start("restore-survivor", 3);
    let node = Caller::of(&cluster, 2).await.ready().await;
    node.put("k", "saved").await;
    cluster.caught_up().await;
    let place = cluster.dir().join("backups");
    run(cluster.sicli().args(["backup", "save"]).arg(&place));
    for at in [0, 1] {
        cluster.wipe(at);
        restore(&cluster, at, &place, &[]);
    }
    cluster.kill(2);
    [0, 1, 2].into_iter().for_each(|at| cluster.restart(at));
    let says = |at, text| cluster.log(at).contains(text);
    eventually("each side has rejected the other", async || {
        says(2, "with another data directory")
            && (0..2).all(|at| says(at, "n3 may be the outdated one"))
    })
    .await;
    for log in (0..3).map(|at| cluster.log(at)) {
        let mut advice = log.lines().filter(|line| line.contains("empty its data"));
        let spares = |line: &str| line.contains("keep the data of the members that serve");
        assert!(advice.all(spares), "{log}");
    }
    let majority = Caller::of(&cluster, 0).await.ready().await;
    let read = majority.must("kv/range", json!({ "key": b64("k") })).await;
    assert_eq!(read["kvs"][0]["value"], b64("saved"));
}

/// The sample is a restored node whose log has an unsealing, tags, a selection and an alarm for corruption.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_on_the_sample_of_cluster_version_4() {
    let cluster = Cluster::start_on_sample("cluster-version-4");
    let all = json!({ "key": b64("s"), "range_end": b64("u") });
    let read = Caller::of(&cluster, 0).await.must("kv/range", all).await;
    let kvs = read["kvs"].as_array().unwrap().iter();
    let revisions: Vec<u64> = kvs.map(|kv| super::number(&kv["mod_revision"])).collect();
    assert_eq!(revisions, [2, 1_798_238_866_893_002, 1_798_238_866_893_001]);
}
