//! `sicli record`: a proxy between clients and a server, whose history `sicli check` judges.

use std::process::{Child, Command, Stdio};

use crate::support::{Cluster, free_addresses, signal};

fn sicli(endpoint: &str, arguments: &[&str]) -> Option<i32> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_sicli"));
    command
        .args(["--endpoints", endpoint, "--timeout", "1s"])
        .args(arguments);
    command.output().unwrap().status.code()
}

fn stop(mut proxy: Child) {
    signal(proxy.id(), "-INT");
    assert!(proxy.wait().unwrap().success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_proxy_records_the_operations_of_its_clients() {
    let cluster = Cluster::start("record", 1);
    cluster.leader().await;
    let file = cluster.dir().join("history.jsonl").display().to_string();
    let address = free_addresses(1).remove(0);
    let proxy = Command::new(env!("CARGO_BIN_EXE_sicli"))
        .args([
            "record",
            "--listen",
            &address,
            "--to",
            cluster.address(0),
            &file,
        ])
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    let mut attempts = 0..50;
    while sicli(&address, &["put", "k", "v"]) != Some(0) {
        assert!(attempts.next().is_some(), "the proxy does not answer");
    }
    assert_eq!(sicli(&address, &["get", "k"]), Some(0));
    assert_eq!(sicli(&address, &["delete", "k"]), Some(0));
    assert_eq!(sicli(&address, &["get", "k"]), Some(1));
    stop(proxy);
    let history = std::fs::read_to_string(&file).unwrap();
    assert_eq!(history.matches("\"kind\":\"ok\"").count(), 4, "{history}");
    assert_eq!(sicli(&address, &["check", &file]), Some(0));
}
