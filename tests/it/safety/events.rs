//! An ordinary event fails no request.

use std::time::Duration;

use serde_json::json;
use sisyphus::env::task::{select, sleep};
use tokio::io::AsyncReadExt;

use super::{Caller, b64, eventually, number, soon};
use crate::support::Cluster;

/// The header of a client that would rather ask another node than wait for a leader.
const REQUIRES_LEADER: &str = "grpc-metadata-hasleader: true";

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_pauses_fails_no_write_and_ends_no_watch() {
    // The pauses below must be longer than the longest election timeout, 300 ms.
    let limits = ["--limit=request_timeout_ms=30000;election_ticks=6"];
    let cluster = Cluster::start_with("short-stall", 3, &limits);
    let mut nodes = Vec::new();
    for at in 0..3 {
        nodes.push(
            Caller::of(&cluster, at)
                .await
                .ready()
                .await
                .with_header(REQUIRES_LEADER),
        );
        // It waits until the cluster has its version.
        nodes[at].must("lease/grant", json!({ "TTL": 600 })).await;
    }
    let watch = json!({ "create_request": { "key": b64("last") } });
    let mut watch = nodes[0].begin("watch", watch).await;
    let write = async |at: usize| {
        for count in 1.. {
            let put = json!({ "key": b64(&format!("key/{at}")), "prev_kv": true });
            let response = nodes[at].must("kv/put", put).await;
            assert_eq!(
                number(&response["prev_kv"]["version"]),
                count - 1,
                "each write counts once"
            );
        }
    };
    let pauses = async {
        for _ in 0..3 {
            let leader = cluster.leader().await;
            cluster.signal(leader, "-STOP");
            sleep(Duration::from_millis(600)).await;
            cluster.signal(leader, "-CONT");
            sleep(Duration::from_millis(200)).await;
        }
    };
    select! {
        biased;
        () = pauses => {}
        () = write(0) => {}
        () = write(1) => {}
        () = write(2) => {}
    }
    nodes[1].put("last", "the end").await;
    let mut events = Vec::new();
    while !String::from_utf8_lossy(&events).contains(&b64("the end")) {
        assert_ne!(
            soon(watch.read_buf(&mut events)).await.unwrap(),
            0,
            "the watch has ended"
        );
    }
    let leaders = || cluster.log(0).matches(" leads in term ").count();
    eventually("a second leader is logged", async || leaders() > 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_call_that_requires_a_leader_ends_without_one() {
    let mut cluster = Cluster::start("needs-leader", 3);
    let node = Caller::of(&cluster, 0)
        .await
        .ready()
        .await
        .with_header(REQUIRES_LEADER);
    let request = |lease| json!({ "key": b64("k"), "name": b64("job"), "ID": lease, "lease": lease, "TTL": 600 });
    node.must("lease/grant", request(1)).await;
    node.must("lease/grant", request(2)).await;
    node.must("lock/lock", request(1)).await;
    let mut lasting = Vec::new();
    for method in ["watch", "election/observe", "lock/lock"] {
        lasting.push(node.begin(method, request(2)).await);
    }
    eventually("the lock is awaited", async || node.count("job").await == 2).await;
    [1, 2].into_iter().for_each(|at| cluster.kill(at));
    for mut stream in lasting {
        let mut text = String::new();
        soon(stream.read_to_string(&mut text)).await.unwrap();
        assert!(text.contains("etcdserver: no leader"), "{text}");
    }
    for method in [
        "kv/put",
        "kv/compaction",
        "watch",
        "lease/keepalive",
        "lease/grant",
        "lease/timetolive",
        "lock/lock",
        "election/leader",
        "cluster/member/list",
        "auth/role/list",
        "maintenance/alarm",
    ] {
        let body = json!({ "key": b64("k"), "ID": 1, "lease": 1 });
        let response = node.call(method, body).await;
        assert_eq!(
            response.json()["message"],
            "etcdserver: no leader",
            "{method}"
        );
        assert_eq!(response.status, 503, "{method}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_of_three_founders_serve_leases_and_users() {
    let mut cluster = Cluster::reserve("two-of-three", 3);
    [0, 1].into_iter().for_each(|at| cluster.restart(at));
    let node = Caller::of(&cluster, 0).await.ready().await;
    node.must("lease/grant", json!({ "ID": 7, "TTL": 600 }))
        .await;
    node.must("auth/role/add", json!({ "name": "shop" })).await;
    cluster.restart(2);
    let late = Caller::of(&cluster, 2).await.ready().await;
    late.must("kv/put", json!({ "key": b64("k"), "lease": 7 }))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_joins_logs_no_error() {
    let mut cluster = Cluster::start("quiet-join", 1);
    let node = Caller::of(&cluster, 0).await.ready().await;
    // The first append ends before the entry with a membership, and after one whose hash is compared.
    for at in 0..200 {
        node.put(&format!("key/{at}"), &"x".repeat(8_000)).await;
    }
    let at = cluster.reserve_node();
    cluster.restart(at);
    Caller::of(&cluster, at).await.ready().await;
    assert!(!cluster.log(at).contains("ERROR"), "{}", cluster.log(at));
}
