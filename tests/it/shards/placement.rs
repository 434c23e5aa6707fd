//! More nodes than replicas.

use std::time::Duration;

use sisyphus::{client::Client, rpc::proto::shards::ShardMap};

use super::{all_keys, assert_refused, await_map, fill, key, replicas_of, revisions, sicli, watch};
use crate::support::{Cluster, PATIENCE};

/// Returns true if no shard moves, and the members have these numbers of replicas.
fn has_loads(map: &ShardMap, loads: &[usize]) -> bool {
    let found = map.nodes.iter().map(|node| replicas_of(map, node.id).len());
    map.groups.iter().all(|it| it.moving_to.is_empty()) && found.eq(loads.iter().copied())
}

/// Waits until the directory of a node has the files of so many data shards.
async fn await_files(cluster: &Cluster, at: usize, shards: usize) {
    let has_files = |shard: &u32| {
        let files = std::fs::read_dir(cluster.data_dir(at).join(format!("shard-{shard}")));
        files.is_ok_and(|mut files| files.next().is_some())
    };
    let removed = async {
        while (1..=64).filter(has_files).count() != shards {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(PATIENCE, removed).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_node_stores_nothing_and_serves_everything() {
    let mut cluster = Cluster::start_with("shard-drain", 4, &["--shards", "4"]);
    await_map(&cluster, 0, |map| has_loads(map, &[3; 4])).await;
    let mut call = watch(&cluster, 3, 2).await;
    fill(&mut cluster.client(3), 5_000).await;
    let before = all_keys(&mut cluster.client(0), 0).await;
    assert!(sicli(&cluster, "shard drain 4").contains("drained"));
    assert_refused(&cluster, "shard drain 1", "add a node first");
    await_files(&cluster, 3, 0).await;
    cluster.kill(0);

    let mut client = cluster.client_of(3).without_identity();
    assert_eq!(all_keys(&mut client, 0).await, before);
    let mut written = Vec::new();
    for number in 0..20 {
        written.push(
            client
                .put(key(number), "new".into())
                .await
                .unwrap()
                .revision,
        );
    }
    assert_eq!(revisions(&mut call, 5_020).await[5_000..], written);
    let mut resumed = watch(&cluster, 3, 2).await;
    assert_eq!(revisions(&mut resumed, 5_020).await[5_000..], written);
    let place = cluster.dir().join("backups");
    let mut save = cluster.sicli_at(3);
    crate::robustness::run(save.args(["backup", "save"]).arg(&place));

    cluster.restart(0);
    sicli(&cluster, "shard undrain 4");
    await_map(&cluster, 0, |map| has_loads(map, &[3; 4])).await;
    assert!(!cluster.log(3).contains("ERROR"), "{}", cluster.log(3));
    let mut others = cluster.client(0);
    assert_eq!(
        all_keys(&mut client, 0).await,
        all_keys(&mut others, 0).await
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_node_takes_its_share_while_no_request_fails() {
    let mut cluster = Cluster::start_with("shard-join", 3, &["--shards", "8"]);
    await_map(&cluster, 0, |map| has_loads(map, &[8; 3])).await;
    let mut clients = [0, 1, 2].map(|at| cluster.client_of(at).without_identity());
    let added = cluster.reserve_node();
    cluster.restart(added);
    let work = async {
        for number in 0.. {
            let client = &mut clients[number % 3];
            client.put(key(number), key(number)).await.unwrap();
            let found = client.get(key(number / 2), false).await.unwrap();
            assert_eq!(found.kv.unwrap().value, key(number / 2));
        }
    };
    let moved = async {
        await_map(&cluster, 0, |map| has_loads(map, &[6; 4])).await;
        for at in 0..4 {
            await_files(&cluster, at, 6).await;
        }
    };
    tokio::select! {
        () = work => unreachable!(),
        () = moved => {}
    }
    sicli(&cluster, "--timeout 30s cluster remove 2");
    await_map(&cluster, 0, |map| has_loads(map, &[8; 3])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_members_that_are_removed_together_both_leave() {
    let cluster = Cluster::start_with("shard-leavers", 5, &["--shards", "10"]);
    await_map(&cluster, 0, |map| has_loads(map, &[6; 5])).await;
    fill(&mut cluster.client(0), 500).await;
    let before = all_keys(&mut cluster.client(0), 0).await;
    let remove = async |id| {
        let mut client = cluster.client_of(0);
        while client
            .known_members()
            .await
            .unwrap()
            .members
            .iter()
            .any(|it| it.id == id)
        {
            // It may time out while shards move.
            let _ = client.remove_member(sisyphus::types::NodeId(id)).await;
        }
    };
    let both = async { tokio::join!(remove(4), remove(5)) };
    tokio::time::timeout(2 * PATIENCE, both).await.unwrap();
    await_map(&cluster, 0, |map| has_loads(map, &[10; 3])).await;
    assert_eq!(all_keys(&mut cluster.client_of(0), 0).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_removal_of_a_running_member_does_not_stop_that_of_a_dead_one() {
    let slow_moves = [
        "--shards",
        "4",
        "--limit",
        "snapshot_bytes_per_second=262144",
    ];
    let mut cluster = Cluster::start_with("shard-rescue", 4, &slow_moves);
    await_map(&cluster, 0, |map| has_loads(map, &[3; 4])).await;
    for at in 0..4 {
        // A replica that lingers after the split would need no snapshot.
        await_files(&cluster, at, 3).await;
    }
    let mut client = cluster.client(0);
    let mut rng = sisyphus::rng::Rng::new(1);
    for number in 0..40 {
        let value = Vec::from_iter((0..200_000).map(|_| rng.next_u64() as u8));
        client.put(key(number), value.into()).await.unwrap();
    }
    cluster.kill(3);
    let remove = |id| format!("--timeout 3s cluster remove {id}");
    assert_refused(
        &cluster,
        &remove(4),
        "is not removed yet: its replicas are still moving",
    );
    assert_refused(
        &cluster,
        &remove(2),
        "another member leaves the shards first",
    );
    // Each leader logs the first of the attempts, of which there are about a hundred.
    let log = String::from_iter((0..3).map(|at| cluster.log(at)));
    let audited = log.matches("began to remove").count();
    assert!((1..=3).contains(&audited), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_move_replicas_and_change_their_number() {
    let cluster = Cluster::start_with("shard-move", 4, &["--shards", "4", "--zone", "a"]);
    let map = await_map(&cluster, 0, |map| has_loads(map, &[3; 4])).await;
    assert!(map.nodes.iter().all(|node| node.zone == "a"), "{map:?}");
    let voters = &map.groups[1].voters;
    let (from, to) = (voters[0], (1..=4).find(|id| !voters.contains(id)).unwrap());
    let command = |from, to| format!("shard move 1 --from {from} --to {to}");
    assert_refused(&cluster, &command(to, from), "has no replica of shard 1");
    assert_refused(
        &cluster,
        &command(from, voters[1]),
        "has a replica of shard 1",
    );
    assert_refused(&cluster, "shard unpin 9", "are 1 to 4");
    assert_refused(&cluster, "shard replicas 4", "3 or 5");
    for _ in 0..2 {
        assert!(sicli(&cluster, &command(from, to)).contains("pinned"));
    }
    let map = await_map(&cluster, 0, |map| has_loads(map, &[3; 4])).await;
    assert!(
        replicas_of(&map, to).contains(&1),
        "another shard has moved"
    );
    assert!(!sicli(&cluster, "shard unpin 1").contains("pinned"));
    sicli(&cluster, "shard replicas 5");
    await_map(&cluster, 0, |map| has_loads(map, &[4; 4])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_that_cannot_go_on_ends_with_its_reason() {
    let mut cluster = Cluster::start_with("shard-blocked", 4, &["--shards", "4"]);
    await_map(&cluster, 0, |map| has_loads(map, &[3; 4])).await;
    cluster.kill(2);
    assert_refused(
        &cluster,
        "shard drain 4",
        "no member that could take it is up",
    );
    assert_refused(
        &cluster,
        "--timeout 2s shard drain 4",
        "start the members that are down",
    );
    cluster.restart(2);
    await_map(&cluster, 0, |map| has_loads(map, &[4, 4, 4, 0])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_move_outlasts_the_timeout_of_its_command() {
    let arguments = [
        "--shards",
        "2",
        "--limit",
        "snapshot_bytes_per_second=65536",
    ];
    let cluster = Cluster::start_with("shard-slow-move", 4, &arguments);
    let is_placed = |map: &ShardMap| {
        map.groups.len() == 3
            && map.groups[1..]
                .iter()
                .all(|it| it.voters.len() == 3 && it.moving_to.is_empty())
    };
    let map = await_map(&cluster, 0, is_placed).await;
    fill(&mut cluster.client(0), 30_000).await;
    let drain = format!("--timeout 2s shard drain {}", map.groups[1].voters[0]);
    assert_refused(&cluster, &drain, "is still moving to the members");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_for_a_shard_without_a_majority_names_it_and_other_keys_work() {
    let mut cluster = Cluster::start_with("shard-lost", 5, &["--shards", "5"]);
    let map = await_map(&cluster, 0, |map| has_loads(map, &[3; 5])).await;
    let lost = &map.groups[1].voters[..2];
    let has_majority = |voters: &[u64]| !lost.iter().all(|id| voters.contains(id));
    let alive = map.groups[1..].iter().find(|it| has_majority(&it.voters));
    let key_of = |slots: std::ops::Range<u32>| {
        let mut keys = (0..).map(key);
        let found = keys.find(|key| slots.contains(&sisyphus::machine::slot_of(key).into()));
        String::from_utf8(found.unwrap().to_vec()).unwrap()
    };
    let [gone, kept] =
        [&map.groups[1], alive.unwrap()].map(|it| key_of(it.first_slot..it.end_slot));
    let outsider = (1..=5).find(|id| !map.groups[1].voters.contains(id));
    let outsider = outsider.unwrap() as usize - 1;
    lost.iter().for_each(|id| cluster.kill(*id as usize - 1));
    let mut client = cluster.client_of(outsider);
    client.put(kept.into(), "v".into()).await.unwrap();
    // Every shard has to apply it before a later read.
    client.grant_lease(600, 0).await.unwrap();
    for arguments in [&["put", &gone, "v"][..], &["get", &gone]] {
        let mut sicli = cluster.sicli_at(outsider);
        let output = sicli.args(["--timeout", "2s"]).args(arguments).output();
        let error = String::from_utf8(output.unwrap().stderr).unwrap();
        assert!(error.contains("shard 1"), "{arguments:?}: {error}");
    }
    let stuck = format!("shard move 1 --from {} --to {}", lost[0], outsider + 1);
    assert_refused(&cluster, &stuck, "shard 1 has no leader");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_sends_a_key_to_the_leader_of_its_shard() {
    let cluster = Cluster::start_with("shard-routes", 3, &["--shards", "3"]);
    let is_spread =
        |map: &ShardMap| (1..=3).all(|id| map.groups[1..].iter().any(|it| it.leader == id));
    await_map(&cluster, 0, |map| map.shards == 3 && is_spread(map)).await;
    let connections = sisyphus::client::Connections::new(&cluster.endpoints()).unwrap();
    let (clock, rng) = (sisyphus::env::Clock::system(), sisyphus::env::machine_rng());
    let mut client = Client::new(connections, PATIENCE, clock, rng);
    let routed = async {
        let mut streak = 0;
        while streak < 30 {
            let slot = u32::from(sisyphus::machine::slot_of(&key(streak)));
            client.put(key(streak), "v".into()).await.unwrap();
            // The client stays with the endpoint of its last call.
            let map = client.shards().await.unwrap();
            let shard = map.groups.iter().find(|it| slot < it.end_slot).unwrap();
            streak = (streak + 1) * usize::from(shard.leader == map.member_id);
        }
    };
    tokio::time::timeout(PATIENCE, routed).await.unwrap();
}
