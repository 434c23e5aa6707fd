//! Servers on migrated data directories.

use std::{
    collections::BTreeMap,
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use sisyphus::env::Clock;

use super::{migrate, unpack};
use crate::support::{Cluster, PATIENCE};

/// The places of the sample's members in a [`Cluster`]. Node 2 was removed.
const LEADER: usize = 0;
const UNFLUSHED: usize = 2;
const SHORTEST: usize = 3;

/// Keys with their create revision, mod revision, version and value.
type KeyStates = BTreeMap<String, (u64, u64, u64, String)>;

/// Sends an HTTP request, whose head may have further lines. Returns the whole response.
fn http(address: &str, line: &str, headers: &str, body: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let length = body.len();
    let request = format!("{line} HTTP/1.0\r\n{headers}content-length: {length}\r\n\r\n{body}");
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

/// Sends a request to etcd's JSON API.
fn call(address: &str, path: &str, request: Value) -> Value {
    let response = http(
        address,
        &format!("POST /v3/{path}"),
        "",
        &request.to_string(),
    );
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// Returns the keys in the response to a range request, whose numbers may be texts.
fn keys_in(response: &Value) -> KeyStates {
    let number = |value: &Value| value.to_string().trim_matches('"').parse().unwrap();
    let text = |value: &Value| {
        String::from_utf8(STANDARD.decode(value.as_str().unwrap_or_default()).unwrap()).unwrap()
    };
    assert!(response.get("header").is_some(), "{response}");
    let kvs = response["kvs"].as_array().into_iter().flatten();
    let state = |kv: &Value| {
        let [created, changed, version] =
            ["create_revision", "mod_revision", "version"].map(|name| number(&kv[name]));
        (
            text(&kv["key"]),
            (created, changed, version, text(&kv["value"])),
        )
    };
    kvs.map(state).collect()
}

/// Reads all keys at a revision from the node's own state; 0 stands for the latest.
fn keys_at(address: &str, revision: u64) -> KeyStates {
    let all =
        json!({"key": "AA==", "range_end": "AA==", "revision": revision, "serializable": true});
    keys_in(&call(address, "kv/range", all))
}

/// Returns the keys that the acknowledged writes of the sample lead to, for each revision.
fn history(sample: &Path) -> BTreeMap<u64, KeyStates> {
    let (mut keys, mut history) = (KeyStates::new(), BTreeMap::new());
    for line in fs::read_to_string(sample.join("changes.jsonl"))
        .unwrap()
        .lines()
    {
        let (revision, key, value): (u64, String, Option<String>) =
            serde_json::from_str(line).unwrap();
        let (created, _, version, _) = keys.remove(&key).unwrap_or((revision, 0, 0, String::new()));
        keys.extend(value.map(|value| (key, (created, revision, version + 1, value))));
        history.insert(revision, keys.clone());
    }
    history
}

/// Migrates the three members of the sample, without starting them. Returns the cluster and the sample.
fn migrated_cluster(test: &str) -> (Cluster, PathBuf) {
    let (sample, mut cluster) = (unpack("cluster", test), Cluster::reserve(test, 3));
    assert_eq!(cluster.reserve_node(), SHORTEST);
    for at in [LEADER, UNFLUSHED, SHORTEST] {
        let name = format!("node-{}", at + 1);
        let said = migrate(&sample.join(&name), &cluster.data_dir(at)).unwrap();
        assert!(said.starts_with(&format!("migrated {name}:")), "{said}");
    }
    (cluster, sample)
}

/// Checks that every running node has the acknowledged history, and that all have the same keys now. Returns those.
async fn assert_consistent(cluster: &Cluster, sample: &Path) -> KeyStates {
    let history = history(sample);
    // More entries than lie between two comparisons of the state hashes, by which a node would stop.
    let mut client = cluster.client(cluster.leader().await);
    for _ in 0..130 {
        client.put("new".into(), "v".into()).await.unwrap();
    }
    cluster.caught_up().await;
    let latest = keys_at(cluster.address(cluster.leader().await), 0);
    for at in cluster.running() {
        for (revision, expected) in history.iter().rev().step_by(23) {
            assert_eq!(
                &keys_at(cluster.address(at), *revision),
                expected,
                "{at} at {revision}"
            );
        }
        assert_eq!(keys_at(cluster.address(at), 0), latest);
        assert!(!cluster.log(at).contains("ERROR"), "{}", cluster.log(at));
    }
    latest
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_node_returns_with_its_tables_and_its_unflushed_log() {
    let sample = unpack("single", "single");
    let mut cluster = Cluster::start_on("migrated-single", 1, |dir| {
        drop(migrate(&sample.join("d"), dir).unwrap())
    });
    let expected: Value =
        serde_json::from_slice(&fs::read(sample.join("expected.json")).unwrap()).unwrap();
    assert_eq!(keys_in(&expected).len(), 99);
    for _ in 0..2 {
        cluster.leader().await;
        cluster.caught_up().await;
        let response = call(
            cluster.address(0),
            "kv/range",
            json!({"key": "aw==", "range_end": "bA=="}),
        );
        assert_eq!(keys_in(&response), keys_in(&expected));
        assert_eq!(response["header"]["revision"], "302");
        assert_eq!(
            response["header"]["cluster_id"],
            expected["header"]["cluster_id"].to_string()
        );
        assert_eq!(keys_at(cluster.address(0), 2).len(), 1);
        cluster.kill(0);
        cluster.restart(0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_returns_without_the_entry_that_only_its_late_leader_had() {
    let (mut cluster, sample) = migrated_cluster("migrated-without-tail");
    cluster.restart(UNFLUSHED);
    cluster.restart(SHORTEST);
    assert_eq!(cluster.leader().await, UNFLUSHED, "it has the longer log");
    cluster
        .client(UNFLUSHED)
        .put("new".into(), "v".into())
        .await
        .unwrap();
    cluster.restart(LEADER);
    let latest = assert_consistent(&cluster, &sample).await;
    assert!(!latest.contains_key("uncommitted") && !latest.contains_key("torn"));

    // Retries are answered from sessions that were in the tables of some members, and in the logs of others.
    for (at, client) in [(LEADER, 1), (UNFLUSHED, 2), (SHORTEST, 3)] {
        let session = format!(
            "sisyphus-client-id: {client}\r\nsisyphus-sequence: 2\r\nsisyphus-session-start: 1\r\n"
        );
        let response = http(
            cluster.address(at),
            &format!("PUT /v1/kv/session/{client}"),
            &session,
            "second",
        );
        let first_revision = latest[&format!("session/{client}")].1;
        assert!(
            response.contains(&format!("etag: \"{first_revision}\"")),
            "{response}"
        );
    }

    // The cluster version rises, so that leases work, and a further node can join.
    let began = Instant::now();
    while call(cluster.address(LEADER), "lease/grant", json!({"TTL": 600}))
        .get("ID")
        .is_none()
    {
        assert!(began.elapsed() < PATIENCE, "no lease is granted");
        Clock::system().sleep(Duration::from_millis(100)).await;
    }
    let joining = cluster.reserve_node();
    cluster.restart(joining);
    assert_consistent(&cluster, &sample).await;
    cluster.assert_all_run();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_uncommitted_entry_takes_effect_only_when_a_majority_has_it() {
    let (mut cluster, sample) = migrated_cluster("migrated-with-tail");
    cluster.restart(LEADER);
    let began = Instant::now();
    while cluster.statuses().await.is_none() {
        assert!(began.elapsed() < PATIENCE, "the node does not start");
        Clock::system().sleep(Duration::from_millis(20)).await;
    }
    let read = json!({"key": "AA==", "range_end": "AA==", "serializable": true});
    let alone = call(cluster.address(LEADER), "kv/range", read);
    assert_eq!(alone["code"], 14, "{alone}");

    // Only the old leader has the writes that were acknowledged after the end of the other node.
    cluster.restart(SHORTEST);
    assert_eq!(cluster.leader().await, LEADER);
    cluster.restart(UNFLUSHED);
    let latest = assert_consistent(&cluster, &sample).await;
    assert!(latest.contains_key("uncommitted") && !latest.contains_key("torn"));
    cluster.assert_all_run();
}
