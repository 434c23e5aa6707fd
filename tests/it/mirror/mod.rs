//! Mirrors of real processes: of the `etcd` on the PATH, and of another cluster.

#![expect(
    clippy::disallowed_methods,
    reason = "the tests write files and start tasks"
)]

mod following;
mod refusals;
mod standby;
mod switch;

use std::process::Command;

use serde_json::Value;
use sisyphus::rpc::proto::etcdserverpb::{PutRequest, kv_client::KvClient};
use tonic::{
    Status,
    transport::{Channel, Endpoint},
};

use crate::{
    api::client::send,
    etcd::{migration::run, process::Etcd},
    safety::eventually,
    support::{Cluster, needs},
};

/// Starts an etcd, and waits until it takes writes. `None` if the test is skipped.
async fn start_etcd(name: &str) -> Option<Etcd> {
    needs::tool(&needs::ETCDCTL)?;
    let etcd = Etcd::start(&format!("mirror-{name}-etcd"))?;
    write(&etcd.address, "first").await;
    Some(etcd)
}

/// Starts a mirror of so many nodes, with further flags, and waits until all vote.
async fn start_mirror(name: &str, source: &str, size: usize, flags: &[&str]) -> Cluster {
    let own = ["--cluster", "mirror", "--mirror-from", source];
    let mut mirror = Cluster::start_with(&format!("mirror-{name}"), 1, &[&own, flags].concat());
    for at in 0..size {
        if at > 0 {
            mirror.reserve_node();
            mirror.restart(at);
        }
        let follows = async || status_of(&mirror, at)["state"] == "following";
        eventually("a node of the mirror follows", follows).await;
    }
    if size > 1 {
        let all_vote = async || {
            let members = mirror.client(0).members().await.unwrap().members;
            members.iter().filter(|it| !it.is_learner).count() == size
        };
        eventually("all nodes vote", all_vote).await;
    }
    mirror
}

/// Returns the state of the mirror as a node shows it; null if it shows none.
fn status_of(mirror: &Cluster, at: usize) -> Value {
    let mut sicli = mirror.sicli_at(at);
    let output = sicli
        .args(["--output", "json", "mirror", "status"])
        .output();
    let status: Value = serde_json::from_slice(&output.unwrap().stdout).unwrap_or_default();
    status["members"][0]["mirror"].clone()
}

/// Runs `sicli` with these words. Returns its exit code, and all that it prints.
fn sicli(cluster: &Cluster, words: &str) -> (i32, String) {
    let output = cluster.sicli().args(words.split(' ')).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

/// Asserts that `sicli` exits with this code, and prints this text.
#[track_caller]
fn expect(cluster: &Cluster, words: &str, code: i32, part: &str) {
    let (found, text) = sicli(cluster, words);
    assert!(
        found == code && text.contains(part),
        "{words}: {found}: {text}"
    );
}

/// Runs `etcdctl` with these words, and returns what it prints. Panics if it fails.
fn etcdctl(address: &str, words: &str) -> String {
    let mut etcdctl = Command::new("etcdctl");
    etcdctl
        .env("ETCDCTL_API", "3")
        .args(["--endpoints", address]);
    run(etcdctl.args(words.split(' ')))
}

/// Returns the body of a page, whatever its status.
async fn page(address: &str, path: &str) -> String {
    let response = send(address.parse().unwrap(), &format!("GET {path}"), &[], b"").await;
    response.text().to_owned()
}

fn channel(address: &str) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}"));
    endpoint.unwrap().connect_lazy()
}

/// Tries to put a key, as a client of etcd does. Returns the revision.
async fn try_write(address: &str, key: &str) -> Result<i64, Status> {
    let put = PutRequest {
        key: key.to_owned().into(),
        value: "value".into(),
        ..PutRequest::default()
    };
    let written = KvClient::new(channel(address)).put(put).await?;
    Ok(written.into_inner().header.unwrap().revision)
}

/// Does the same until it succeeds.
async fn write(address: &str, key: &str) -> i64 {
    let mut revision = None;
    eventually(&format!("{address} takes a write"), async || {
        revision = try_write(address, key).await.ok();
        revision.is_some()
    })
    .await;
    revision.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_on_the_samples_of_a_promoted_mirror_and_its_fenced_source() {
    let mut mirror = Cluster::start_on_sample("promoted-mirror");
    mirror.kill(0);
    mirror.launch.arguments = vec!["--cluster=mirror".to_owned()];
    mirror.restart(0);
    mirror.leader().await;
    expect(&mirror, "get followed", 0, "sample");
    expect(&mirror, "mirror status", 0, "promoted");
    let source = Cluster::start_on_sample("fenced-source");
    source.leader().await;
    expect(&source, "get followed", 2, "fenced");
    let health = page(source.address(0), "/health").await;
    assert!(health.contains("ALARM CORRUPT"));
}
