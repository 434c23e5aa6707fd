//! Real processes with Redis clients.

#![allow(
    clippy::disallowed_methods,
    reason = "the tests use processes and sockets"
)]

mod client;
mod differential;
mod durability;
mod limits;
mod users;

use self::client::Redis;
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
    let keys = Vec::from_iter((0..2_500).map(|number| format!("k{number:04}")));
    redis.send(&Vec::from_iter(
        keys.iter().map(|key| format!("SET|{key}|1")),
    ));
    keys.iter().for_each(|_| assert_eq!(redis.reply(), "+OK"));
    sicli(&cluster, "shard split 4 --confirm");
    let (mut cursor, mut found) = ("0".to_owned(), Vec::new());
    loop {
        let reply = redis.succeed(&format!("SCAN|{cursor}|MATCH|k*|COUNT|300"));
        let words = reply.split(|it: char| !it.is_alphanumeric());
        let mut words = words.filter(|it| !it.is_empty()).map(str::to_owned);
        cursor = words.next().unwrap();
        found.extend(words);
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
