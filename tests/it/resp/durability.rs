//! Values and deadlines through failures, splits, backups and exports.

use std::{
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use super::{
    client::{Redis, eventually},
    connect, sicli, start,
};
use crate::{
    etcd::{migration::run, process::Etcd},
    etcd_snapshots::{etcdctl, restore, save},
    support::{Cluster, needs},
};

/// Writes a key without a deadline, and one that lasts for an hour.
fn write_session(redis: &mut Redis) {
    redis.expect("SET|lasting|1", "+OK");
    redis.expect("SET|session|2|EX|3600", "+OK");
}

#[track_caller]
fn assert_session(redis: &mut Redis) {
    assert_eq!(redis.succeed("MGET|lasting|session"), "*\t$1\t$2\t;");
    assert_eq!(redis.number("TTL|lasting"), -1);
    let seconds = redis.number("TTL|session");
    assert!((3_000..=3_600).contains(&seconds), "{seconds}");
}

/// Waits until an etcd client, which causes no deletion, finds a key absent.
fn await_absence(cluster: &Cluster, key: &str) {
    let get = || {
        cluster
            .sicli()
            .args(["get", "--prefix", ""])
            .output()
            .unwrap()
    };
    let is_absent = |it: &std::process::Output| !String::from_utf8_lossy(&it.stdout).contains(key);
    eventually(|| Some(get()).filter(|it| it.status.success() && is_absent(it)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_and_a_counter_outlive_the_leader() {
    let (mut cluster, _) = start("resp-failover", 3, &[]);
    let leader = cluster.leader().await;
    let (mut redis, began) = (connect(&cluster, (leader + 1) % 3), Instant::now());
    redis.expect("SET|lock|mine|NX|PX|4000", "+OK");
    let (mut done, mut unknown) = (0, 0);
    while done < 200 {
        if done == 100 && cluster.running().len() == 3 {
            cluster.kill(leader);
        }
        match redis.call("INCR|hits") {
            reply if reply.starts_with(':') => done += 1,
            reply if reply.starts_with("-UNKNOWN") => unknown += 1,
            reply => assert!(reply.starts_with("-TRYAGAIN"), "{reply}"),
        }
    }
    assert!((done..=done + unknown).contains(&redis.number("GET|hits")));
    await_absence(&cluster, "lock");
    assert!(began.elapsed() >= Duration::from_secs(4));
}

#[test]
fn without_a_majority_commands_fail_and_the_connection_stays() {
    let (mut cluster, mut redis) = start("resp-minority", 3, &["--limit=request_timeout_ms=1500"]);
    redis.succeed("SET|a|1");
    [1, 2].into_iter().for_each(|at| cluster.kill(at));
    let reply = redis.call("SET|a|2");
    assert!(
        reply.starts_with("-UNKNOWN") || reply.starts_with("-TRYAGAIN"),
        "{reply}"
    );
    redis.expect("GET|a", "-TRYAGAIN");
    cluster.restart(1);
    let value = redis.succeed("GET|a");
    assert!(value == "$1" || value == "$2" && reply.starts_with("-UNKNOWN"));
}

#[test]
fn a_write_without_a_majority_ends_at_the_timeout_of_redis_commands() {
    // With the timeout of other requests, no reply would come within the patience of the client.
    let arguments = ["--limit=request_timeout_ms=10m", "--resp-timeout-ms=1s"];
    let (mut cluster, mut redis) = start("resp-timeout", 3, &arguments);
    redis.succeed("SET|a|1");
    [1, 2].into_iter().for_each(|at| cluster.kill(at));
    // The first reply does not wait for the later commands, which take longer than that patience together.
    redis.send(&["INCR|a", "PING"].repeat(100));
    let reply = redis.reply();
    assert!(
        reply.starts_with("-UNKNOWN") || reply.starts_with("-TRYAGAIN"),
        "{reply}"
    );
}

#[test]
fn deadlines_survive_a_restart_a_split_and_a_backup() {
    let (mut cluster, mut redis) = start("resp-deadlines", 1, &[]);
    write_session(&mut redis);
    redis.expect("SET|brief|1|PX|1500", "+OK");
    cluster.kill(0);
    cluster.restart(0);
    let mut redis = connect(&cluster, 0);
    assert_session(&mut redis);
    sicli(&cluster, "shard split 3 --confirm");
    assert_session(&mut redis);
    await_absence(&cluster, "brief");

    let place = cluster.dir().join("backups").display().to_string();
    redis.expect("SET|later|1|PX|3000", "+OK");
    sicli(&cluster, &format!("backup save {place}"));
    let mut restored = Cluster::reserve("resp-restored", 1).serving_redis();
    let restore = ["backup", "restore", &place];
    run(restored.sicli().args(restore).args(restored.arguments(0)));
    restored.restart(0);
    assert_session(&mut connect(&restored, 0));
    await_absence(&restored, "later");
}

/// Asserts that a node gives the session no more time than it has left by the clock of the test, except for `lost`.
#[track_caller]
fn assert_no_time_gained(cluster: &Cluster, at: usize, written: Instant, lost: Duration) {
    let mut redis = Redis::connect(cluster.redis_address(at));
    let (left_ms, passed) = eventually(|| {
        let passed = written.elapsed();
        let left_ms: u64 = redis.call("PTTL|session").strip_prefix(':')?.parse().ok()?;
        Some((left_ms, passed))
    });
    let most = Duration::from_secs(3_600) - passed + lost;
    assert!(Duration::from_millis(left_ms) <= most, "{left_ms} {most:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_gives_a_key_no_more_time_than_the_cluster_was_down() {
    /// The time since the last stamp, and that of a commit on a busy machine.
    const SLACK: Duration = Duration::from_millis(1_500);
    let (mut cluster, mut redis) = start("resp-ttl", 3, &["--limit=election_ticks=40"]);
    write_session(&mut redis);
    let written = Instant::now();
    let follower = (cluster.leader().await + 1) % 3;
    tokio::time::sleep(2 * SLACK).await;
    cluster.kill(follower);
    cluster.restart(follower);
    assert_no_time_gained(&cluster, follower, written, SLACK);

    let stopped = Instant::now();
    (0..3).for_each(|at| cluster.kill(at));
    (0..3).for_each(|at| cluster.restart(at));
    connect(&cluster, 0).succeed("SET|lasting|1");
    let lost = stopped.elapsed() + SLACK;
    (0..3).for_each(|at| assert_no_time_gained(&cluster, at, written, lost));
}

/// Saves a snapshot of a server, and starts a node on what each of two commands makes of it.
fn assert_session_is_restored(name: &str, address: &str) {
    let import = (env!("CARGO_BIN_EXE_sisyphus"), ["import", "--from"]);
    let restore = (env!("CARGO_BIN_EXE_sicli"), ["backup", "restore"]);
    for (program, words) in [import, restore] {
        let mut restored = Cluster::reserve(&format!("{name}-{}", words[0]), 1).serving_redis();
        let file = restored.dir().join("snapshot.db");
        run(etcdctl(address, "snapshot save").arg(&file));
        run(Command::new(program)
            .args(words)
            .arg(file)
            .args(restored.arguments(0)));
        restored.restart(0);
        assert_session(&mut connect(&restored, 0));
    }
}

#[test]
fn a_snapshot_in_etcds_format_keeps_deadlines_also_through_an_etcd() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    let (cluster, mut redis) = start("resp-snapshot", 1, &["--snapshot-format", "etcd"]);
    write_session(&mut redis);
    assert_session_is_restored("resp-snapshot", cluster.address(0));

    let file = save(&cluster);
    let prepare = |dir: &Path| drop(run(&mut restore(&file, dir)));
    let Some(etcd) = Etcd::start_on("resp-snapshot-etcd", prepare) else {
        return;
    };
    eventually(|| {
        etcdctl(&etcd.address, "get session")
            .output()
            .ok()
            .filter(|it| it.status.success())
    });
    assert_session_is_restored("resp-snapshot-back", &etcd.address);
}

#[test]
fn an_export_turns_a_deadline_into_a_lease_and_an_import_turns_it_back() {
    let (Some(etcd), Some(etcdctl)) = (Etcd::start("resp-etcd"), needs::tool(&needs::ETCDCTL))
    else {
        return;
    };
    let (cluster, mut redis) = start("resp-export", 1, &[]);
    write_session(&mut redis);
    sicli(&cluster, &format!("export --to {}", etcd.address));
    let ask = |words: &[&str]| {
        run(Command::new(etcdctl)
            .args(["--endpoints", &etcd.address])
            .args(words))
    };
    let leases = ask(&["lease", "list"]);
    let lease = ask(&[
        "lease",
        "timetolive",
        "--keys",
        leases.lines().last().unwrap(),
    ]);
    assert!(
        lease.contains("TTL(3") && lease.contains("[session]"),
        "{lease}"
    );
    assert_session_is_restored("resp-exported", &etcd.address);
}

/// Starts a node on the directory in an archive of `tests/data`.
fn start_on_sample(name: &str) -> (Cluster, Redis) {
    let sample = format!("{}/tests/data/{name}.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let mut cluster = Cluster::reserve(&format!("resp-sample-{name}"), 1).serving_redis();
    let unpack = "tar -xzf \"$0\" && mv data \"$1\"";
    let mut shell = Command::new("sh");
    shell.args(["-c", unpack, &sample]).arg(cluster.data_dir(0));
    run(shell.current_dir(cluster.dir()));
    cluster.restart(0);
    let redis = connect(&cluster, 0);
    (cluster, redis)
}

/// The sample has metadata of format 7, and sequences and the entry that enables deadlines in its log.
#[test]
fn a_node_starts_on_the_sample_with_deadlines() {
    let (_cluster, mut redis) = start_on_sample("deadlines");
    assert_session(&mut redis);
    assert_eq!(redis.number("GET|hits"), 3);
    assert!((500..=600).contains(&redis.number("TTL|hits")));
}

/// The sample has a table of version 5, and sequences that keep a value in its log.
#[test]
fn a_node_starts_on_the_sample_with_repeated_values() {
    let (cluster, mut redis) = start_on_sample("repeated-values");
    assert!((500..=600).contains(&redis.number("TTL|session")));
    for revision in 2..=11 {
        let value = sicli(&cluster, &format!("get session --revision {revision}"));
        assert_eq!(value.trim(), "0123456789".repeat(500));
    }
}

#[track_caller]
fn assert_small(cluster: &Cluster) {
    // It fails if a file is removed meanwhile, but still prints the sum.
    let du = Command::new("du")
        .arg("-sm")
        .arg(cluster.data_dir(0))
        .output();
    let used = String::from_utf8(du.unwrap().stdout).unwrap();
    let mebibytes: u64 = used.split_whitespace().next().unwrap().parse().unwrap();
    assert!(mebibytes < 20, "2,500 versions have 48 MiB: {used}");
}

#[test]
fn renewals_do_not_store_a_value_again() {
    let (mut cluster, mut redis) = start("resp-renewals", 1, &["--limit=memtable_bytes=1MiB"]);
    let mut rng = sisyphus::rng::Rng::new(1);
    let value = String::from_iter((0..20_000).map(|_| char::from(rng.between(48, 90) as u8)));
    redis.expect(&format!("SET|session|{value}"), "+OK");
    for is_split in [false, true] {
        if is_split {
            sicli(&cluster, "shard split 2 --confirm");
        }
        for _ in 0..50 {
            redis.send(&["EXPIRE|session|3600"; 50]);
            (0..50).for_each(|_| assert_eq!(redis.reply(), ":1"));
        }
        assert_small(&cluster);
        let place = cluster.dir().join("backups").display().to_string();
        sicli(&cluster, &format!("backup save {place}"));
        let restored = Cluster::reserve("resp-renewals-restored", 1);
        let restore = ["backup", "restore", &place];
        run(restored.sicli().args(restore).args(restored.arguments(0)));
        assert_small(&restored);
    }
    cluster.kill(0);
    cluster.restart(0);
    assert_eq!(
        connect(&cluster, 0).succeed("GET|session"),
        format!("${value}")
    );
}
