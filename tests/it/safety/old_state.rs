//! A node never presents an old state as its data.

#![expect(clippy::disallowed_methods, reason = "a test damages a log")]

use std::fs;

use serde_json::json;

use super::{CHEAP_HASHES, Caller, b64, eventually};
use crate::support::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_restarts_alone_shows_nothing_of_its_last_flush() {
    let flags = [CHEAP_HASHES, "--limit=memtable_bytes=1000000"];
    let mut cluster = Cluster::start_with("restart-alone", 3, &flags);
    let nobody = Caller::of(&cluster, 0).await.ready().await;
    nobody.put("old", "private").await;
    // The tables have a state from before the users.
    for number in 0..5 {
        nobody
            .put(&format!("fill/{number}"), &"x".repeat(300_000))
            .await;
    }
    let root = nobody.enable_users().await;
    (0..3).for_each(|at| cluster.kill(at));
    cluster.restart(0);
    let nobody = Caller::of(&cluster, 0).await;
    let old = json!({ "key": b64("old"), "serializable": true });
    for (method, body) in [
        ("kv/range", old.clone()),
        (
            "watch",
            json!({ "create_request": { "key": b64("old"), "start_revision": 1 } }),
        ),
        ("maintenance/hashkv", json!({})),
        ("maintenance/defragment", json!({})),
        ("maintenance/alarm", json!({})),
        ("lease/timetolive", json!({ "ID": 1 })),
        ("auth/user/list", json!({})),
    ] {
        assert_eq!(nobody.call(method, body).await.status, 503, "{method}");
    }
    // With 503, etcd's client would repeat it without end.
    let snapshot = nobody.call("maintenance/snapshot", json!({})).await;
    assert!(snapshot.status == 400 && snapshot.text().contains("--survivor"));
    for target in [
        "/v1/kv/old?stale=true",
        "/v1/kv?min_revision=1",
        "/get?key=old&stale",
        "/v1/config",
    ] {
        let response = nobody.http(&format!("GET {target}")).await;
        assert_eq!(response.status, 503, "{target}");
        assert!(response.text().contains("caught up"), "{response:?}");
    }

    // Once it has caught up it serves its state, also alone.
    cluster.restart(1);
    eventually("it serves", async || {
        root.call("kv/range", old.clone()).await.status == 200
    })
    .await;
    cluster.kill(1);
    eventually("it has no leader", async || {
        root.http("GET /readyz").await.status == 503
    })
    .await;
    assert_eq!(
        root.must("kv/range", old.clone()).await["kvs"][0]["value"],
        b64("private")
    );
    assert_eq!(nobody.call("kv/range", old).await.status, 400);
    // But a backup of it could replace a better one.
    let refused = root.call("maintenance/snapshot", json!({})).await;
    assert_eq!(refused.status, 400);
    assert!(refused.text().contains("may lack writes"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_writes_a_majority_has_lost_sets_its_data_aside_and_raises_an_alarm() {
    const MARK: &str = "the disk of node 2 loses this write";
    let mut cluster = Cluster::start("lost-log-tail", 3);
    let [one, two] = [Caller::of(&cluster, 0).await, Caller::of(&cluster, 1).await];
    Caller::of(&cluster, 2)
        .await
        .ready()
        .await
        .put("key", "first")
        .await;
    // The members have published themselves, and the version has risen.
    eventually("all have started", async || {
        let list = one
            .must("cluster/member/list", json!({ "linearizable": true }))
            .await;
        list["members"]
            .as_array()
            .unwrap()
            .iter()
            .all(|member| member["started"] == true)
    })
    .await;
    one.must("lease/grant", json!({ "TTL": 600 })).await;
    // A node that does not know that version yet cannot tell the outcome of a write to a lost leader.
    cluster.caught_up().await;
    cluster.kill(0);
    two.put("key", MARK).await;
    // The log of node 3 ends in a later term than the others remember.
    for target in [2, 3].repeat(4) {
        two.call(
            "maintenance/transfer-leadership",
            json!({ "targetID": target }),
        )
        .await;
        two.put("key", "later").await;
    }
    [1, 2].into_iter().for_each(|at| cluster.kill(at));
    for file in fs::read_dir(cluster.data_dir(1).join("log")).unwrap() {
        let path = file.unwrap().path();
        // Without the record of its durable end, the node cannot notice the loss.
        if path.extension().is_some_and(|it| it != "wal") {
            fs::remove_file(path).unwrap();
            continue;
        }
        let mut bytes = fs::read(&path).unwrap();
        let head = &bytes[..bytes.len().min(1 << 20)];
        if let Some(at) = head
            .windows(MARK.len())
            .position(|found| found == MARK.as_bytes())
        {
            let end = head.len();
            bytes[at..end].fill(0);
            fs::write(path, bytes).unwrap();
        }
    }
    cluster.launch.arguments = ["--limit=priority=0", "--limit=election_ticks=24"]
        .map(String::from)
        .into();
    [0, 1].into_iter().for_each(|at| cluster.restart(at));
    let one = Caller::of(&cluster, 0).await.ready().await;
    one.put("other", "without node 3").await;
    cluster.caught_up().await;
    cluster.launch.arguments.clear();
    cluster.restart(2);

    let alarm = json!({ "memberID": "3", "alarm": "CORRUPT" });
    eventually("an alarm", async || one.alarms().await == json!([alarm])).await;
    assert!(cluster.data_dir(2).join("evidence/log").is_dir());
    let three = Caller::of(&cluster, 2).await.ready().await;
    let read = three.must("kv/range", json!({ "key": b64("other") })).await;
    assert_eq!(read["kvs"][0]["value"], b64("without node 3"));
    let key = json!({ "key": b64("key") });
    let read = three.must("kv/range", key.clone()).await;
    assert_eq!(read["kvs"], one.must("kv/range", key).await["kvs"]);
    three.put("key", "with node 3").await;
    let disarm = super::with(alarm.clone(), json!({ "action": "DEACTIVATE" }));
    assert_eq!(
        one.must("maintenance/alarm", disarm).await["alarms"],
        json!([alarm])
    );
    assert!(one.alarms().await.is_null());
}
