//! The answers that tools around etcd rely on: fields, roles of members, permissions and signs of life.

use std::{
    io::{Read, Write},
    net::TcpStream,
    process::Command,
    time::Duration,
};

use serde_json::{Value, json};
use tonic::transport::Channel;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use super::{Place, Process, Site, wait_for, wait_for_page};
use crate::support::{PATIENCE, free_addresses};

/// Starts the only member of a cluster, and waits for etcd's line in its log.
fn serve(site: &Site, place: &Place, flags: &str) -> Process {
    let process = site.start(&format!("etcd {} {flags}", place.flags("http")));
    process.logged("ready to serve client requests");
    process
}

/// Calls a method of the JSON API with a token, which may be empty. Returns the response or the error.
fn call_as(token: &str, place: &Place, path: &str, request: Value) -> Value {
    let mut stream = TcpStream::connect(&place.client).unwrap();
    let body = request.to_string();
    let login = if token.is_empty() {
        String::new()
    } else {
        format!("Authorization: {token}\r\n")
    };
    let length = body.len();
    write!(
        stream,
        "POST /v3/{path} HTTP/1.0\r\n{login}Content-Length: {length}\r\n\r\n{body}"
    )
    .unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn call(place: &Place, path: &str, request: Value) -> Value {
    call_as("", place, path, request)
}

/// Repeats a call until it has no error.
fn insist(place: &Place, path: &str, request: Value) -> Value {
    wait_for(path, || match call(place, path, request.clone()) {
        response if response["message"].is_null() => Ok(response),
        error => Err(error.to_string()),
    })
}

fn add(place: &Place, peer: &str, is_learner: bool) -> Value {
    let request = json!({ "peerURLs": [format!("http://{peer}")], "isLearner": is_learner });
    insist(place, "cluster/member/add", request)
}

fn sicli(site: &Site, place: &Place, arguments: &str) -> String {
    let arguments = format!("--endpoints {} {arguments}", place.client);
    site.run(Command::new(env!("CARGO_BIN_EXE_sicli")), &arguments)
        .unwrap()
}

#[test]
fn a_new_member_fills_every_field_that_etcd_fills() {
    let (site, a) = (Site::new("fields"), Place::new("a"));
    let _process = serve(&site, &a, "--quota-backend-bytes=3000000000");
    let status = call(&a, "maintenance/status", json!({}));
    for field in [
        "dbSize",
        "dbSizeInUse",
        "leader",
        "raftIndex",
        "raftTerm",
        "downgradeInfo",
    ] {
        assert!(!status[field].is_null(), "{field}: {status}");
    }
    assert_eq!(status["dbSizeQuota"], "3000000000");
    assert_eq!(status["storageVersion"], "3.6.0");
    for path in ["maintenance/hash", "maintenance/hashkv"] {
        assert_eq!(call(&a, path, json!({}))["hash"], 1_084_519_789);
    }
    assert!(sicli(&site, &a, "backup save backups").contains("as the cluster confirms"));
    let invalid = call(&a, "maintenance/downgrade", json!({ "version": "3.0" }));
    assert_eq!(
        invalid["message"],
        "etcdserver: invalid downgrade target version"
    );
    let refusal = call(&a, "maintenance/downgrade", json!({ "version": "3.5" }));
    assert!(
        refusal["message"]
            .as_str()
            .unwrap()
            .contains("save a snapshot"),
        "{refusal}"
    );
}

#[test]
fn a_member_that_is_added_as_a_voter_is_shown_as_one_and_costs_no_majority() {
    let (site, [a, b]) = (Site::new("roles"), ["a", "b"].map(Place::new));
    let _process = serve(&site, &a, "");
    let added = add(&a, &b.peer, false);
    assert!(added["member"]["isLearner"].is_null(), "{added}");
    let listed = call(&a, "cluster/member/list", json!({ "linearizable": true }));
    assert_eq!(listed["members"], added["members"]);
    assert!(sicli(&site, &a, "cluster members").contains("learner"));
    assert!(call(&a, "kv/put", json!({ "key": "aw==" }))["message"].is_null());
}

#[test]
fn learners_beyond_the_given_number_are_refused() {
    let (site, [a, b, c]) = (Site::new("learners"), ["a", "b", "c"].map(Place::new));
    let _process = serve(&site, &a, "--max-learners=1");
    assert_eq!(add(&a, &b.peer, true)["member"]["isLearner"], true);
    let request = json!({ "peerURLs": [format!("http://{}", c.peer)], "isLearner": true });
    let refusal = call(&a, "cluster/member/add", request);
    assert_eq!(
        refusal["message"],
        "etcdserver: too many learner members in cluster"
    );
    add(&a, &c.peer, false);
}

#[test]
fn refusals_have_the_text_of_etcd_and_no_effect() {
    let (site, [a, b]) = (Site::new("refusals"), ["a", "b"].map(Place::new));
    let _process = serve(&site, &a, "--max-learners=0");
    insist(&a, "kv/put", json!({ "key": "aw==" }));
    let learner = json!({ "peerURLs": [format!("http://{}", b.peer)], "isLearner": true });
    let former = json!({ "leader": { "name": "eA==", "key": "eC83", "rev": 2 } });
    for (path, request, expected) in [
        (
            "cluster/member/add",
            learner,
            "etcdserver: too many learner members in cluster",
        ),
        ("election/proclaim", former, "election: not leader"),
        ("lock/unlock", json!({}), "etcdserver: key is not provided"),
    ] {
        assert_eq!(call(&a, path, request)["message"], expected);
    }
    call(&a, "maintenance/alarm", json!({ "action": "ACTIVATE" }));
    assert!(call(&a, "kv/put", json!({ "key": "aw==" }))["message"].is_null());
}

#[test]
fn a_node_joins_with_a_list_of_nine_that_has_unnamed_members() {
    let (site, [a, b]) = (Site::new("unnamed"), ["a", "b"].map(Place::new));
    let _first = serve(&site, &a, "");
    let mut list = format!("a=http://{},b=http://{}", a.peer, b.peer);
    for peer in free_addresses(7) {
        add(&a, &peer, true);
        list += &format!(",=http://{peer}");
    }
    add(&a, &b.peer, false);
    let flags = format!("--initial-cluster={list} --initial-cluster-state=existing");
    let _second = serve(&site, &b, &flags);
    let listed = insist(&b, "cluster/member/list", json!({ "linearizable": true }));
    assert_eq!(listed["members"].as_array().unwrap().len(), 9);
}

#[test]
fn members_status_and_leases_need_the_permissions_that_they_need_in_etcd() {
    let (site, a) = (Site::new("logins"), Place::new("a"));
    let _process = serve(&site, &a, "--bcrypt-cost=4");
    let lease = insist(&a, "lease/grant", json!({ "TTL": 600 }))["ID"].clone();
    for command in [
        "user add root secret",
        "user grant root root",
        "user add shop secret",
        "auth enable",
    ] {
        sicli(&site, &a, command);
    }
    let [root, shop] = ["root", "shop"].map(|name| {
        let login = json!({ "name": name, "password": "secret" });
        call(&a, "auth/authenticate", login)["token"]
            .as_str()
            .unwrap()
            .to_owned()
    });
    for path in ["cluster/member/list", "maintenance/status"] {
        assert_eq!(
            call(&a, path, json!({}))["message"],
            "etcdserver: user name is empty"
        );
        assert!(call_as(&shop, &a, path, json!({}))["message"].is_null());
    }
    let leases = || call_as(&shop, &a, "lease/leases", json!({}));
    assert_eq!(leases()["leases"][0]["ID"], lease);
    call_as(
        &root,
        &a,
        "kv/put",
        json!({ "key": "aw==", "lease": lease }),
    );
    assert_eq!(leases()["message"], "etcdserver: permission denied");
    assert!(sicli(&site, &a, "cluster status").contains("leader"));
}

#[test]
fn the_counters_of_etcd_follow_the_requests() {
    let (site, a) = (Site::new("counters"), Place::new("a"));
    let _process = serve(&site, &a, "");
    for key in ["YQ==", "Yg=="] {
        call(&a, "kv/put", json!({ "key": key, "value": "eHl6" }));
    }
    call(&a, "kv/deleterange", json!({ "key": "YQ==" }));
    call(&a, "kv/range", json!({ "key": "YQ==" }));
    wait_for_page(&a.client, "/health");
    let metrics = wait_for_page(&a.client, "/metrics");
    for line in [
        "etcd_mvcc_put_total 2",
        "etcd_mvcc_delete_total 1",
        "etcd_mvcc_range_total 1",
        "etcd_debugging_mvcc_total_put_size_in_bytes 8",
        "etcd_server_health_success 1",
        "etcd_server_quota_backend_bytes 2147483648",
        r#"etcd_server_client_requests_total{type="unary",client_api_version="unknown"} 4"#,
        "etcd_server_range_duration_seconds_count 1",
        r#"etcd_server_version{server_version="3.6.13"} 1"#,
        r#"etcd_cluster_version{cluster_version="3.6"} 1"#,
        r#"etcd_server_id{server_id="1"} 1"#,
    ] {
        assert!(metrics.lines().any(|it| it == line), "{line}: {metrics}");
    }
}

#[test]
fn the_term_of_three_members_rises_over_two_restores_of_one_backup() {
    let (site, places) = (Site::new("terms"), ["a", "b", "c"].map(Place::new));
    let members = (1..)
        .zip(&places)
        .map(|(id, it)| format!("--member={id}={},{}", it.peer, it.client));
    let members = Vec::from_iter(members).join(" ");
    let mut last_term = 0;
    for round in 0..3 {
        let flags = |id| format!("--node={id} --data-dir=data-{round}-{id} {members}");
        for id in (1..=3).filter(|_| round > 0) {
            sicli(
                &site,
                &places[0],
                &format!("backup restore backups {}", flags(id)),
            );
        }
        let _processes = [1, 2, 3].map(|id| site.start(&format!("sisyphus serve {}", flags(id))));
        let term = || {
            let put = insist(&places[0], "kv/put", json!({ "key": "aw==" }));
            put["header"]["raft_term"]
                .as_str()
                .unwrap()
                .parse::<u64>()
                .unwrap()
        };
        wait_for_page(&places[0].client, "/readyz");
        assert!(term() > last_term, "{} after {last_term}", term());
        if round == 0 {
            sicli(&site, &places[0], "backup save backups");
        }
        sicli(&site, &places[0], "cluster transfer-leader");
        last_term = term();
    }
}

#[tokio::test]
async fn a_health_check_waits_for_a_leader_within_its_timeout() {
    let (site, [a, b]) = (Site::new("health"), ["a", "b"].map(Place::new));
    let list = format!("--initial-cluster=a=http://{},b=http://{}", a.peer, b.peer);
    let timing = "--heartbeat-interval=20 --election-timeout=200";
    let start =
        |place: &Place| site.start(&format!("etcd {} {list} {timing}", place.flags("http")));
    let first = start(&a);
    first.logged("clients");
    let channel = Channel::from_shared(format!("http://{}", a.client)).unwrap();
    let mut health = HealthClient::new(channel.connect_lazy());
    let mut check = async |timeout| {
        let mut request = tonic::Request::new(HealthCheckRequest::default());
        request.set_timeout(timeout);
        health.check(request).await.unwrap().into_inner().status()
    };
    assert_eq!(
        check(Duration::from_secs(4)).await,
        ServingStatus::NotServing
    );
    let second = start(&b);
    second.logged("clients");
    assert_eq!(check(PATIENCE).await, ServingStatus::Serving);
}
