//! Five nodes with four shards lose machines. What does not need those keeps working, and no data is lost.

use serde_json::{Value, json};
use sisyphus::{
    env::Clock,
    machine::{owner_of, slot_of},
    rpc::proto::shards::ShardMap,
};
use tokio::io::AsyncReadExt;

use super::{Caller, b64, below, eventually, sicli, soon};
use crate::{robustness::run, support::Cluster};

const SHARDS: u32 = 4;

/// Starts the cluster with further arguments, and waits until each shard has three replicas.
pub(super) async fn placed(name: &str, arguments: &[&str]) -> (Cluster, ShardMap) {
    let cluster = Cluster::start_with(name, 5, &[&["--shards=4"], arguments].concat());
    let map = await_map(&cluster, 0, |_| true).await;
    (cluster, map)
}

/// Returns the map of a node once no replica moves, and this holds for the voters of each shard.
async fn await_map(cluster: &Cluster, at: usize, holds: impl Fn(&[u64]) -> bool) -> ShardMap {
    let mut map = ShardMap::default();
    eventually("the shards are placed", async || {
        map = cluster.client_of(at).shards().await.unwrap_or_default();
        let mut shards = map.groups.iter().skip(1);
        map.shards == SHARDS
            && shards.all(|it| it.voters.len() == 3 && it.moving_to.is_empty() && holds(&it.voters))
    })
    .await;
    map
}

fn key_in(shard: u32) -> String {
    let mut keys = (0..).map(|number| format!("data/{number}"));
    let key = keys.find(|key| owner_of(slot_of(key.as_bytes()), SHARDS).0 == shard);
    key.unwrap()
}

/// Returns a shard, and two nodes that are the majority of that shard alone.
pub(super) fn shard_lost_alone(map: &ShardMap) -> (u32, [u64; 2]) {
    let lost_with = |pair: [u64; 2]| {
        let shards = map.groups[1..].iter();
        let lost = shards.filter(|it| pair.iter().all(|id| it.voters.contains(id)));
        Vec::from_iter(lost.map(|it| it.id))
    };
    let mut pairs = (1..=5).flat_map(|one| (1..one).map(move |other| [one, other]));
    let pair = pairs.find(|pair| lost_with(*pair).len() == 1).unwrap();
    (lost_with(pair)[0], pair)
}

fn puts(keys: &[String], value: &str) -> Value {
    let put = |key: &String| json!({ "request_put": { "key": b64(key), "value": b64(value) } });
    json!({ "success": Vec::from_iter(keys.iter().map(put)) })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_without_a_majority_stops_no_other() {
    let (mut cluster, map) = placed("shard-down", &[]).await;
    let (lost, pair) = shard_lost_alone(&map);
    let keys = Vec::from_iter((1..=SHARDS).filter(|it| *it != lost).map(key_in));
    pair.iter().for_each(|id| cluster.kill(*id as usize - 1));

    for at in cluster.running() {
        let node = Caller::of(&cluster, at).await.ready().await;
        // The lost shard has a directive then, so the merged events wait for it.
        node.must("lease/grant", json!({ "TTL": 600 })).await;
        let watcher = node.with_header("grpc-metadata-hasleader: true");
        let create = json!({ "create_request": { "key": b64(&keys[0]) } });
        let mut watch = watcher.begin("watch", create).await;
        let mut seen = Vec::new();
        let mut await_text = async |text: &str| {
            while !String::from_utf8_lossy(&seen).contains(text) {
                assert!(soon(watch.read_buf(&mut seen)).await.unwrap() > 0);
            }
        };
        await_text("created").await;
        for _ in 0..8 {
            node.must("kv/txn", puts(&keys, &"x".repeat(300_000))).await;
        }
        node.put(&keys[0], "the last value").await;
        await_text(&b64("the last value")).await;
    }
    let node = Caller::of(&cluster, cluster.running()[0]).await;
    let hasty = node.with_header("grpc-timeout: 500m");
    let refused = hasty.call("kv/range", below("data")).await;
    let message = r#""message":"etcdserver: request timed out""#;
    assert!(refused.text().contains(message), "{}", refused.text());
    let at = cluster.running()[0];
    let (_, text) = sicli(&cluster, at, "get data --prefix");
    assert!(
        text.contains(&format!("shard {lost} is unavailable")),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_split_names_the_shard_that_it_waits_for_and_can_be_cancelled() {
    let (mut cluster, map) = placed("split-waits", &[]).await;
    let (lost, pair) = shard_lost_alone(&map);
    pair.iter().for_each(|id| cluster.kill(*id as usize - 1));
    let at = cluster.running()[0];
    Caller::of(&cluster, at).await.ready().await;
    let (is_done, text) = sicli(&cluster, at, "shard split 8 --confirm");
    assert!(
        !is_done && text.contains(&format!("shard {lost} has no leader")),
        "{text}"
    );
    let (is_done, text) = sicli(&cluster, at, "shard cancel");
    assert!(is_done, "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadline_of_two_ticks_suffices_for_shards_on_other_nodes() {
    let (cluster, _) = placed("short-deadlines", &[]).await;
    let node = Caller::of(&cluster, 0).await.ready().await;
    let hasty = node.with_header("grpc-timeout: 100m");
    for key in (1..=SHARDS).map(key_in) {
        // A busy machine may miss the deadline now and then.
        eventually("a put and a get are in time", async || {
            let put = json!({ "key": b64(&key), "value": b64("in time") });
            hasty.call("kv/put", put).await;
            let read = hasty.call("kv/range", json!({ "key": b64(&key) })).await;
            read.text().contains(&b64("in time"))
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn machines_can_be_replaced_in_turn_as_soon_as_each_is_ready() {
    let slow = [
        "--limit=snapshot_bytes_per_second=1000000",
        "--limit=log_entries_kept=4",
    ];
    let (mut cluster, map) = placed("replaced-in-turn", &slow).await;
    let node = Caller::of(&cluster, 0).await.ready().await;
    for number in 0..40 {
        let value = (0..2_500_u64).map(|word| (word + number).wrapping_mul(u64::MAX / 1_000_003));
        let value: String = value.map(|word| format!("{word:016x}")).collect();
        node.put(&format!("data/{number}"), &value).await;
    }
    for id in &map.groups[1].voters {
        let at = *id as usize - 1;
        cluster.wipe(at);
        cluster.restart(at);
        Caller::of(&cluster, at).await.ready().await;
        let map = cluster.client_of(at).shards().await.unwrap();
        assert!(map.groups.iter().all(|it| !it.voters.contains(id)));
        assert!(map.groups[1].voters.contains(&map.member_id));
        let log = cluster.log(at);
        assert!(log.contains("s1: the state is verified"), "{log}");
    }
    assert_eq!(Caller::of(&cluster, 0).await.count("data").await, 40);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_replicas_of_a_dead_node_are_rebuilt() {
    let (mut cluster, _) = placed("rebuilt", &[]).await;
    let keys = Vec::from_iter((1..=SHARDS).map(key_in));
    let node = Caller::of(&cluster, 0).await.ready().await;
    node.must("kv/txn", puts(&keys, "kept")).await;
    for (time, is_valid, answer) in [
        ("", true, "after 600 s"),
        (" never", true, "never rebuilt"),
        (" 5ms", false, "at least 1s"),
        (" 1s", true, "after 1 s"),
    ] {
        let (is_done, text) = sicli(&cluster, 0, &format!("shard rebuild-after{time}"));
        assert!(is_done == is_valid && text.contains(answer), "{text}");
    }
    // Two nodes are the majority of some shard, unless it was rebuilt in between.
    for dead in [5, 4] {
        cluster.kill(dead as usize - 1);
        await_map(&cluster, 0, |voters| !voters.contains(&dead)).await;
    }
    node.must("kv/txn", puts(&keys, "again")).await;
    assert_eq!(node.count("data").await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_continues_from_its_last_replica() {
    let (mut cluster, map) = placed("shard-recovered", &[]).await;
    let (lost, pair) = shard_lost_alone(&map);
    let mut voters = map.groups[lost as usize].voters.iter();
    let at = *voters.find(|id| !pair.contains(id)).unwrap() as usize - 1;
    let node = Caller::of(&cluster, at).await.ready().await;
    let keys = Vec::from_iter((1..=SHARDS).map(key_in));
    node.must("kv/txn", puts(&keys, "kept")).await;
    assert_eq!(node.count("data").await, 4);
    let recover = format!("shard recover {lost}");
    let (is_done, text) = sicli(&cluster, at, &format!("{recover} --confirm"));
    assert!(!is_done && text.contains("needs no recovery"), "{text}");

    pair.iter().for_each(|id| cluster.kill(*id as usize - 1));
    // It takes a revision of every shard, and is no write to the lost one.
    cluster.client_of(at).grant_lease(600, 0).await.unwrap();
    eventually("the plan names the survivor", async || {
        let (is_done, text) = sicli(&cluster, at, &recover);
        assert!(!text.contains("may be lost"), "{text}");
        !is_done && text.contains(&format!("--from {} --confirm", at + 1))
    })
    .await;
    let (is_done, text) = sicli(&cluster, at, &format!("{recover} --confirm"));
    assert!(is_done && text.contains("continue at revision"), "{text}");
    assert_eq!(node.count("data").await, 4);
    node.put(&key_in(lost), "new").await;

    // The former replicas are a majority of their group, and must not serve.
    pair.iter().for_each(|id| cluster.restart(*id as usize - 1));
    await_map(&cluster, at, |_| true).await;
    for id in pair {
        let former = Caller::of(&cluster, id as usize - 1).await.ready().await;
        let read = former.must("kv/range", json!({ "key": b64(&key_in(lost)) }));
        assert_eq!(read.await["kvs"][0]["value"], b64("new"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_survivors_that_have_all_shards_yield_a_backup() {
    let (mut cluster, map) = placed("shard-survivors", &[]).await;
    let keys = Vec::from_iter((1..=SHARDS).map(key_in));
    let node = Caller::of(&cluster, 0).await.ready().await;
    node.must("kv/txn", puts(&keys, "kept")).await;
    for at in 0..5 {
        assert_eq!(Caller::of(&cluster, at).await.count("data").await, 4);
    }
    (0..5).for_each(|at| cluster.kill(at));
    let place = cluster.dir().join("backups").display().to_string();
    let survivor = |at| format!(" --survivor {}", cluster.data_dir(at).display());
    let without = (1..=5).find(|id| !map.groups[1].voters.contains(id));
    let save = format!(
        "backup save {place}{}",
        survivor(without.unwrap() as usize - 1)
    );
    let (is_done, text) = sicli(&cluster, 0, &save);
    assert!(!is_done && text.contains("shard 1 has no intact"), "{text}");
    let save = format!(
        "backup save {place}{}",
        String::from_iter((0..3).map(survivor))
    );
    let (is_done, text) = sicli(&cluster, 0, &save);
    assert!(is_done, "{text}");

    let mut restored = Cluster::reserve("shard-survivors-restored", 1);
    let restore = ["backup", "restore", &place, "--shards=2"];
    run(restored.sicli().args(restore).args(restored.arguments(0)));
    restored.restart(0);
    let node = Caller::of(&restored, 0).await.ready().await;
    assert_eq!(node.count("data").await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_keeps_its_leader_while_shard_0_has_none() {
    let (mut cluster, map) = placed("shard-0-down", &[]).await;
    let kept = &map.groups[1].voters[..2];
    for id in (1..=5).filter(|id| !kept.contains(id)) {
        cluster.kill(id as usize - 1);
    }
    let at = kept[0] as usize - 1;
    let clock = Clock::system();
    let mut elections = 0;
    let mut since_us = 0;
    eventually("no election for three seconds", async || {
        let events = sicli(&cluster, at, "events --limit=0").1;
        let count = events.matches("leads shard 1,").count();
        if count != elections {
            (elections, since_us) = (count, clock.now_us());
        }
        clock.now_us() > since_us + 3_000_000
    })
    .await;
    assert!(elections < 20, "{elections} elections");
}
