//! Object stores with faults, and the variables that describe the way to them. All tests have static credentials: without
//! them, a program would ask a service of the cloud.

use std::{
    net::TcpListener,
    process::Command,
    time::{Duration, Instant},
};

use super::{eventually, mock_store::MockStore, refused, run};
use crate::support::{Cluster, free_addresses};

/// Much less than the time for which a store is waited for, and enough for a loaded machine.
const QUICKLY: Duration = Duration::from_secs(20);

/// Returns the command that lists a bucket.
fn list(endpoint: &str) -> Command {
    on_bucket(Command::new(env!("CARGO_BIN_EXE_sicli")), "list", endpoint)
}

/// Completes a command of `sicli` to one for the backups in a bucket, without the variables of this process.
fn on_bucket(mut command: Command, verb: &str, endpoint: &str) -> Command {
    command.args(["backup", verb, "s3://bucket/db"]).env_clear();
    command
        .env("AWS_ACCESS_KEY_ID", "id")
        .env("AWS_SECRET_ACCESS_KEY", "secret");
    command.env("AWS_ENDPOINT_URL", endpoint);
    command
}

fn url(store: &MockStore) -> String {
    format!("http://{}", store.address)
}

#[test]
fn line_ends_after_variables_are_ignored_and_wrong_ones_are_named() {
    let store = MockStore::start(0, None);
    let mut padded = list(&format!("{}\n", url(&store)));
    run(padded
        .env("AWS_ACCESS_KEY_ID", "id\n")
        .env("AWS_REGION", "eu-1\r\n"));
    let request = &store.requests()[0];
    assert!(
        request.contains("=id/") && request.contains("/eu-1/s3"),
        "{request}"
    );
    let error = refused(&mut list(&store.address), 2);
    assert!(error.contains("AWS_ENDPOINT_URL is not a URL"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_are_pruned_in_a_store_without_the_bulk_call() {
    let store = MockStore::start(0, None);
    let cluster = Cluster::start("backup-single-deletions", 1);
    let mut lists = Vec::new();
    for value in ["old", "new"] {
        cluster
            .client(0)
            .put("k".into(), value.into())
            .await
            .unwrap();
        run(on_bucket(cluster.sicli(), "save", &url(&store)).arg("--keep=1"));
        let json = run(list(&url(&store)).arg("--output=json"));
        let backups: Vec<serde_json::Value> = serde_json::from_str(&json).unwrap();
        assert_eq!(backups.len(), 1, "{json}");
        lists.push(backups);
    }
    assert_ne!(lists[0], lists[1]);
}

#[test]
fn an_overloaded_store_is_waited_for() {
    let store = MockStore::start(7, None);
    run(&mut list(&url(&store)));
    assert_eq!(store.requests().len(), 8);
}

#[test]
fn a_store_that_is_absent_or_silent_fails_quickly() {
    let began = Instant::now();
    let error = refused(&mut list(&format!("http://{}", free_addresses(1)[0])), 3);
    assert!(error.contains("refused"), "{error}");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut list = list(&format!("http://{}", silent.local_addr().unwrap()));
    let error = refused(list.env("AWS_TIMEOUT", "200ms"), 3);
    assert!(
        error.contains("AWS_TIMEOUT") && began.elapsed() < QUICKLY,
        "{error}"
    );
}

#[test]
fn requests_pass_the_proxy_unless_the_store_is_excepted() {
    let (store, proxy) = (MockStore::start(0, None), MockStore::start(0, None));
    let mut plain = list(&url(&store));
    run(plain.env("HTTP_PROXY", url(&proxy)));
    run(plain.env("HTTP_PROXY", format!("{}\n", url(&proxy))));
    assert_eq!((store.requests().len(), proxy.requests().len()), (0, 2));
    run(plain.env("NO_PROXY", "127.0.0.1"));
    run(plain.env("HTTP_PROXY", url(&proxy)));
    assert_eq!((store.requests().len(), proxy.requests().len()), (2, 2));
    // The mock builds no tunnel.
    let mut secure = list(&format!("https://{}", store.address));
    refused(secure.env("HTTPS_PROXY", url(&proxy)), 3);
    assert!(proxy.requests()[2].starts_with(&format!("CONNECT {}", store.address)));
}

#[test]
fn a_private_authority_is_trusted_if_a_variable_names_it() {
    let cluster = Cluster::reserve("backup-authority", 1);
    run(cluster.sicli().arg("cert").arg(cluster.dir()));
    let store = MockStore::start(0, Some(cluster.dir()));
    let list = || list(&format!("https://{}", store.address));
    let (authority, absent) = (cluster.dir().join("ca.pem"), cluster.dir().join("absent"));
    for variable in ["AWS_CA_BUNDLE", "SSL_CERT_FILE"] {
        run(list().env(variable, &authority));
    }
    let error = refused(list().env("AWS_CA_BUNDLE", &absent), 2);
    assert!(error.contains("AWS_CA_BUNDLE="), "{error}");
    // As in an image without files: the public authorities remain, and reject this certificate.
    let bare = [("SSL_CERT_FILE", &absent), ("SSL_CERT_DIR", &absent)];
    let error = refused(list().envs(bare), 3);
    assert!(
        error.contains("a CA that is not in AWS_CA_BUNDLE"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn no_variable_stops_a_server() {
    let mut cluster = Cluster::reserve("backup-variables", 1);
    let endpoint = format!("http://{}", free_addresses(1)[0]);
    let flags = ["--backup-to=s3://bucket/db", "--backup-every=1s"];
    cluster.launch.arguments = flags.map(str::to_owned).into();
    for (fault, cause) in [
        (r"AWS_ACCESS_KEY_ID=$'id\n'", "Connection refused"),
        (r"AWS_SESSION_TOKEN=$'a\nb'", "AWS_SESSION_TOKEN contains"),
        ("AWS_ENDPOINT_URL=127.0.0.1", "AWS_ENDPOINT_URL is not"),
        ("AWS_CA_BUNDLE=absent", "AWS_CA_BUNDLE=absent"),
        ("AWS_S3_EXPRESS=perhaps", "perhaps"),
    ] {
        cluster.launch.prepare = format!(
            "unset ${{!AWS_@}} {{http,https,all}}_proxy {{HTTP,HTTPS,ALL}}_PROXY
             export AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=secret AWS_ENDPOINT_URL={endpoint} {fault}"
        );
        cluster.restart(0);
        eventually(cause, || {
            cluster.assert_all_run();
            let log = cluster.log(0);
            let failures = log.lines().filter(|line| line.contains("no backup"));
            failures.filter(|line| line.contains(cause)).count() > 1
        })
        .await;
        cluster.client(0).put("k".into(), "v".into()).await.unwrap();
        cluster.signal(0, "-TERM");
        assert_eq!(cluster.ended(0).await, Some(0));
    }
}
