//! A mirror of another SisyphusDB, with shards, TLS and keys that expire.

use std::process::Command;

use super::{expect, sicli, start_mirror};
use crate::{etcd::migration::run, safety::eventually, support::Cluster};

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_takes_over_from_a_sharded_cluster_and_fences_it() {
    let mut source = Cluster::reserve("mirror-standby-source", 1);
    let dir = source.dir().to_owned();
    run(Command::new(env!("CARGO_BIN_EXE_sicli"))
        .arg("cert")
        .arg(&dir));
    let [ca, cert, key] =
        ["ca.pem", "server.pem", "server-key.pem"].map(|it| dir.join(it).display().to_string());
    source.launch.arguments = ["--cert-file", &cert, "--key-file", &key]
        .map(str::to_owned)
        .into();
    source.restart(0);
    let at_source =
        |words: &str, code, part| expect(&source, &format!("--cacert {ca} {words}"), code, part);
    at_source("--timeout 60s shard split 3 --confirm", 0, "");
    at_source("put imported 1", 0, "");

    let mirror = start_mirror("standby", source.address(0), 1, &["--mirror-cacert", &ca]).await;
    at_source("put brief 2 --ttl 1s", 0, "");
    at_source("put leased 3 --ttl 1h", 0, "");
    expect(&mirror, "get leased", 0, "3");
    eventually("the key ends with the source's", async || {
        sicli(&mirror, "get brief").0 == 1
    })
    .await;
    expect(&mirror, "mirror verify", 0, "all 2 keys are equal");

    expect(&mirror, "mirror promote", 0, "fenced");
    at_source("get imported", 2, "fenced");
    at_source("put imported 4", 2, "fenced");
    at_source("cluster health", 1, "fenced");
    expect(&mirror, "shard split 2 --confirm", 0, "");
    expect(&mirror, "put imported 5", 0, "");
    expect(&mirror, "get leased", 0, "3");
    expect(&mirror, "mirror promote", 0, "fenced");
}
