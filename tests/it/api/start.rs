//! Errors at startup, and restarts.

#![expect(clippy::disallowed_methods, reason = "tests prepare directories")]

use std::time::Duration;

use sisyphus::{
    config::Config,
    gateway::Consistency,
    lsm::LsmError,
    machine::{Caller, KeyRange, MachineError, Query, QueryError},
    service::Server,
};

use crate::api::{
    client::send,
    node::{SingleNode, TIMEOUT, TempDir, config, start_beside, three_nodes},
};

async fn start_error(config: Config) -> String {
    match Server::start(config).await {
        Ok(_) => panic!("the node must not start"),
        Err(error) => error.to_string(),
    }
}

#[tokio::test]
async fn a_port_in_use_is_reported_before_any_data_is_written() {
    let node = SingleNode::start().await;
    let dir = TempDir::new();
    let mut other = config(1, 1, dir.path());
    other.listen.client = Some(node.addresses.client.to_string());
    let error = start_error(other.clone()).await;
    assert!(
        error.contains(&node.addresses.client.to_string()),
        "{error}"
    );
    assert!(
        error.contains("for clients") && error.contains("--listen-client"),
        "{error}"
    );
    assert!(!other.data_dir.exists());
}

#[tokio::test]
async fn a_directory_in_use_is_reported() {
    let node = SingleNode::start().await;
    let error = start_error(config(1, 1, node.dir.path())).await;
    assert!(
        error.contains("another process uses this directory"),
        "{error}"
    );
    assert!(
        error.contains(&node.dir.path().display().to_string()),
        "{error}"
    );
}

#[tokio::test]
async fn a_directory_of_another_node_or_cluster_is_rejected() {
    let node = SingleNode::start().await;
    stop(node.server).await;
    let mut other = config(2, 2, node.dir.path());
    other.data_dir = node.dir.path().join("1");
    let error = start_error(other).await;
    assert!(
        error.contains("node 1") && error.contains("node 2"),
        "{error}"
    );
    let mut other = config(1, 1, node.dir.path());
    let ours = format!("{:x}", other.cluster_id());
    other.cluster = "other".to_owned();
    let error = start_error(other).await;
    assert!(
        error.contains(&ours) && error.contains("`cluster`"),
        "{error}"
    );
}

#[tokio::test]
async fn a_foreign_file_is_reported_and_not_changed() {
    let dir = TempDir::new();
    let config = config(1, 1, dir.path());
    std::fs::create_dir_all(&config.data_dir).unwrap();
    let file = config.data_dir.join("holiday.jpg");
    std::fs::write(&file, "sea").unwrap();
    let error = start_error(config).await;
    assert!(
        error.contains("holiday.jpg") && error.contains("data_dir"),
        "{error}"
    );
    assert_eq!(std::fs::read(&file).unwrap(), b"sea");
}

#[tokio::test]
async fn a_node_that_cannot_start_is_not_added_to_the_cluster() {
    let node = SingleNode::start().await;
    let dir = TempDir::new();
    let mut joiner = config(1, 1, dir.path());
    joiner.members[0].name = "other".to_owned();
    joiner.cluster = "test".to_owned();
    joiner.join = vec![node.addresses.client.to_string()];
    std::fs::create_dir_all(&joiner.data_dir).unwrap();
    std::fs::write(joiner.data_dir.join("holiday.jpg"), "sea").unwrap();
    let error = start_error(joiner).await;
    assert!(error.contains("holiday.jpg"), "{error}");
    assert_eq!(node.server.gateway().members().len(), 1);
}

/// The member was removed, or the cluster was created anew from a survivor.
#[tokio::test]
async fn an_initial_member_that_the_cluster_does_not_list_joins_it() {
    let (node, dir) = (SingleNode::start().await, TempDir::new());
    let second = start_beside(&node, &dir, |_| {}).await;
    let members = node.server.gateway().members();
    assert_eq!(members.named("node-2").unwrap().id, second.node());
}

#[tokio::test]
async fn a_node_that_is_no_pod_of_its_stateful_set_does_not_start() {
    let dir = TempDir::new();
    let mut config = config(1, 1, dir.path());
    config.stateful_set = Some("db".to_owned());
    let error = start_error(config).await;
    assert!(
        error.contains("stateful_set")
            && error.contains("\"node-1\"")
            && error.contains("SISYPHUS_NAME"),
        "{error}"
    );
}

#[tokio::test]
async fn a_missing_log_is_not_treated_as_an_empty_one() {
    let node = SingleNode::start().await;
    stop(node.server).await;
    let config = config(1, 1, node.dir.path());
    for segment in std::fs::read_dir(config.data_dir.join("log")).unwrap() {
        std::fs::remove_file(segment.unwrap().path()).unwrap();
    }
    let error = start_error(config).await;
    assert!(
        error.contains("`log`") && error.contains("replace this node"),
        "{error}"
    );
}

#[tokio::test]
async fn data_survives_a_restart() {
    let node = SingleNode::start().await;
    assert_eq!(
        send(node.addresses.client, "PUT /v1/kv/k", &[], b"v")
            .await
            .status,
        200
    );
    stop(node.server).await;
    let server = Server::start(config(1, 1, node.dir.path())).await.unwrap();
    let answer = send(server.addresses().client, "GET /v1/kv/k", &[], b"").await;
    assert_eq!(answer.text(), "v");
    stop(server).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_embedded_server_starts_again_to_repair_its_state() {
    let dir = TempDir::new();
    let servers = three_nodes(&dir).await;
    let server = &servers[1];
    let address = server.addresses().client;
    assert_eq!(send(address, "PUT /v1/kv/k", &[], b"v").await.status, 200);
    let (failure, old) = (server.failure(), server.gateway());
    let damage = MachineError::Storage(LsmError::Corrupt {
        file: "shard-0/1.table".to_owned(),
        offset: 0,
        what: "a block",
    });
    old.read_error(QueryError::Machine(damage), &Caller::Cluster)
        .await;
    tokio::time::timeout(TIMEOUT, failure.wait()).await.unwrap();
    assert!(failure.is_repairable());

    let has_key = async || {
        let gateway = server.gateway();
        let query = Query::of(KeyRange::single("k".into()));
        let read = gateway
            .read(query, Consistency::Linearizable, &gateway.context(TIMEOUT))
            .await;
        read.is_ok_and(|read| read.page.kvs.len() == 1)
    };
    let repaired = async {
        while !has_key().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, repaired).await.unwrap();
    assert_eq!(server.failure().reason(), None);
    assert_eq!(send(address, "GET /v1/kv/k", &[], b"").await.text(), "v");
    assert!(
        old.status().failure.is_some(),
        "the old gateway is still borrowed"
    );
    for server in servers {
        stop(server).await;
    }
}

async fn stop(server: Server) {
    tokio::time::timeout(TIMEOUT, server.stop())
        .await
        .expect("the server stops in time");
}
