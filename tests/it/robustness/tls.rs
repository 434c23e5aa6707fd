//! Clusters with certificates.

use std::path::Path;

use crate::{
    robustness::{run, wait_until, write_through_all},
    support::{Cluster, Launch},
};

/// Creates certificates in `dir` and returns the arguments of a server that uses them for peers.
pub fn certificates(cluster: &Cluster, dir: &Path) -> Vec<String> {
    run(cluster.sicli().arg("cert").arg(dir));
    let file = |name: &str| dir.join(name).display().to_string();
    [
        ("--peer-cert-file", "server.pem"),
        ("--peer-key-file", "server-key.pem"),
        ("--peer-trusted-ca-file", "ca.pem"),
    ]
    .into_iter()
    .flat_map(|(flag, name)| [flag.to_owned(), file(name)])
    .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_introduces_tls_between_peers_and_for_clients() {
    let mut cluster = Cluster::start("rolling-tls", 3);
    cluster.leader().await;
    // All nodes have the list of members.
    write_through_all(&cluster, 5).await;
    cluster.caught_up().await;
    let dir = cluster.dir().join("certs");
    let mut arguments = certificates(&cluster, &dir);
    let file = |name: &str| dir.join(name).display().to_string();
    arguments.extend([
        "--cert-file".to_owned(),
        file("server.pem"),
        "--key-file".to_owned(),
        file("server-key.pem"),
        "--allow-plain".to_owned(),
    ]);
    cluster.launch = Launch {
        arguments,
        ..Launch::default()
    };
    for at in 0..3 {
        cluster.kill(at);
        write_through_all(&cluster, 5).await;
        cluster.restart(at);
        cluster.leader().await;
        cluster.caught_up().await;
        write_through_all(&cluster, 5).await;
    }
    // Clients with and without TLS are served.
    let members = || {
        let arguments = ["--cacert", &file("ca.pem"), "cluster", "members"];
        run(cluster.sicli().args(arguments))
    };
    wait_until("all members publish encrypted URLs", || {
        members().matches("https://").count() == 6
    })
    .await;
    run(cluster.sicli().args(["put", "plain", "works"]));
    // A node without a certificate is now rejected.
    cluster.kill(0);
    cluster.launch = Launch::default();
    cluster.restart(0);
    let others: Vec<usize> = vec![1, 2];
    let mut client = cluster.client(others[0]);
    client.put("still".into(), "works".into()).await.unwrap();
    wait_until("the others reject it", || {
        cluster.log(0).contains("connects without TLS")
    })
    .await;
    cluster.assert_all_run();
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_need_a_certificate_of_a_trusted_authority() {
    let mut cluster = Cluster::start("client-certificates", 1);
    cluster.leader().await;
    let dir = cluster.dir().join("certs");
    certificates(&cluster, &dir);
    let file = |name: &str| dir.join(name).display().to_string();
    let arguments = [
        ("--cert-file", "server.pem"),
        ("--key-file", "server-key.pem"),
        ("--trusted-ca-file", "ca.pem"),
    ];
    let arguments = arguments
        .iter()
        .flat_map(|(flag, name)| [(*flag).to_owned(), file(name)]);
    cluster.launch.arguments = arguments.collect();
    cluster.kill(0);
    cluster.restart(0);
    let (ca, cert, key) = (file("ca.pem"), file("client.pem"), file("client-key.pem"));
    let identity = ["--cacert", &ca, "--cert", &cert, "--key", &key];
    run(cluster
        .sicli()
        .args(identity)
        .args(["--timeout", "30s", "put", "a", "b"]));
    let refused = |arguments: &[&str], reason: &str| {
        let mut sicli = cluster.sicli();
        let output = sicli
            .args(arguments)
            .args(["--timeout", "1s", "get", "a"])
            .output()
            .unwrap();
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(
            output.status.code() == Some(3) && error.contains(reason),
            "{error}"
        );
    };
    refused(&[], "");
    refused(&["--cacert", &ca], "");
    let other = cluster.dir().join("other");
    run(cluster.sicli().arg("cert").arg(&other));
    let stranger = other.join("ca.pem").display().to_string();
    refused(&["--cacert", &stranger], "not in the file of --cacert");
    let mut export = cluster.sicli();
    export
        .args(identity)
        .args(["--timeout", "2s", "export", "--to", cluster.address(0)]);
    let output = export.args(["--to-cacert", &stranger]).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("not in the file of --to-cacert"), "{error}");
}
