//! Real processes with Redis clients.

#![allow(
    clippy::disallowed_methods,
    reason = "the tests use processes and sockets"
)]

pub mod client;
mod databases;
mod differential;
mod durability;
mod limits;
mod listings;
mod refusals;
mod scripts;
mod users;

use self::{
    client::Redis,
    listings::{fill, scan_page},
};
use crate::{etcd::migration::run, support::Cluster};

/// Starts nodes that serve Redis clients, and connects to the first one when it takes commands.
fn start(name: &str, size: usize, arguments: &[&str]) -> (Cluster, Redis) {
    let mut cluster = Cluster::reserve(name, size).serving_redis();
    cluster.launch.arguments = arguments.iter().map(ToString::to_string).collect();
    (0..size).for_each(|at| cluster.restart(at));
    let redis = connect(&cluster, 0);
    (cluster, redis)
}

/// Connects to a node when it takes commands.
fn connect(cluster: &Cluster, at: usize) -> Redis {
    let mut redis = Redis::connect(cluster.redis_address(at));
    redis.succeed("DBSIZE");
    redis
}

/// Runs `sicli`, and returns what it has printed. It must succeed.
fn sicli(cluster: &Cluster, arguments: &str) -> String {
    run(cluster.sicli().args(arguments.split(' ')))
}

/// Requires logins, of `root` with the password `secret`, or of `shop` with `password`, who may use the keys that begin with `shop:`.
fn add_shop(cluster: &Cluster) {
    for command in [
        "user add root secret",
        "user grant root root",
        "user add shop password",
        "role add shop",
        "role grant shop readwrite shop: shop;",
        "user grant shop shop",
        "auth enable",
    ] {
        sicli(cluster, command);
    }
}

/// Connects to the first node with a name and a password.
fn log_in(cluster: &Cluster, login: &str) -> Redis {
    let mut redis = Redis::connect(cluster.redis_address(0));
    redis.succeed(&format!("AUTH|{login}"));
    redis
}

#[test]
fn a_string_is_the_etcd_key_and_each_command_has_a_revision() {
    let (cluster, mut redis) = start("resp-keys", 1, &[]);
    sicli(&cluster, "put hits 40");
    redis.send(&["INCR|hits", "INCR|hits", "GET|hits"]);
    let replies = [(); 3].map(|()| redis.reply());
    assert_eq!(replies, [":41", ":42", "$42"]);
    assert_eq!(sicli(&cluster, "get hits --revision 3").trim(), "41");
    redis.expect("SET|hits|1|EX|100", "+OK");
    sicli(&cluster, "put hits 2");
    redis.expect("TTL|hits", ":-1");
}

#[test]
fn flushing_needs_its_setting() {
    let (_cluster, mut redis) = start("resp-no-flush", 1, &[]);
    redis.expect("SET|/registry/pods/a|1", "+OK");
    for command in ["FLUSHDB", "FLUSHALL|ASYNC"] {
        assert!(redis.call(command).contains("--resp-allow-flush"));
    }
    redis.expect("DBSIZE", ":1");
}

#[test]
fn a_scan_returns_every_key_of_all_shards_once() {
    let (cluster, mut redis) = start("resp-scan", 1, &["--resp-allow-flush"]);
    let keys = fill(&mut redis, 2_500);
    sicli(&cluster, "shard split 4 --confirm");
    let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
    loop {
        let page;
        (cursor, page) = scan_page(&mut redis, &cursor, "MATCH|k*|COUNT|300");
        found.extend(page);
        if cursor == "0" {
            break;
        }
    }
    assert_eq!(found, keys);
    redis.expect("FLUSHDB", "+OK");
    redis.expect("DBSIZE", ":0");
}

#[test]
fn histories_are_linearizable_while_nodes_fail() {
    for shards in ["1", "4"] {
        let place = Cluster::reserve(&format!("resp-chaos-{shards}"), 1);
        let chaos = format!("test chaos --resp --duration=5s --clients=4 --shards={shards}");
        let mut command = place.sicli();
        command.arg("--output=json").args(chaos.split(' '));
        let output = run(command.arg(place.dir().join("chaos")));
        assert!(output.contains(r#""verdict":"linearizable""#), "{output}");
    }
}
