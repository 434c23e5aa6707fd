//! The split of a cluster that serves, and the requests over its shards.

use std::{
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use serde_json::Value;
use sisyphus::{env::task::spawn, rpc::proto::etcdserverpb::*};

use super::{
    all_keys, assert_refused, await_map, await_shards, fill, key, revisions, sharded, sicli, watch,
};
use crate::{robustness::run, support::Cluster};

#[tokio::test(flavor = "multi_thread")]
async fn a_split_keeps_the_history_the_watches_and_every_write() {
    const KEYS: usize = 2_000;
    let mut cluster = Cluster::start("split-online", 3);
    cluster.leader().await;
    let mut client = cluster.client(0);
    fill(&mut client, KEYS).await;
    let before = all_keys(&mut client, 0).await;
    let filled = before.last().unwrap().mod_revision;
    let mut running = watch(&cluster, 1, filled + 1).await;
    let (mut writer, has_split) = (cluster.client(2), Arc::new(AtomicBool::new(false)));
    let ends = has_split.clone();
    let writes = spawn(async move {
        let (mut written, mut further) = (Vec::new(), 50);
        while further > 0 {
            further -= usize::from(ends.load(Ordering::Relaxed));
            let stored = writer.put(key(written.len() % KEYS), "new".into()).await;
            written.push(stored.unwrap().revision);
        }
        written
    });

    assert_refused(&cluster, "shard split 5", "cannot be undone");
    let table = sicli(&cluster, "shard split 5 --confirm");
    assert!(table.contains("13108-16383"), "{table}");
    let table = sicli(&cluster, "shard split 8 --confirm");
    assert!(
        table.contains("0-1638 ") && table.contains("1639-3276 "),
        "{table}"
    );
    has_split.store(true, Ordering::Relaxed);
    let written = writes.await.unwrap();
    assert_eq!(revisions(&mut running, written.len()).await, written);
    let after = all_keys(&mut client, 0).await;

    sicli(&cluster, "shard split 8 --confirm");
    assert_refused(&cluster, "shard split 5 --confirm", "restore a backup");
    assert_refused(&cluster, "shard cancel", "cannot be cancelled");
    (0..3).for_each(|at| cluster.kill(at));
    (0..3).for_each(|at| cluster.restart(at));
    await_shards(&cluster, 8, 3).await;
    let mut client = cluster.client(1);
    assert_eq!(all_keys(&mut client, filled as u64).await, before);
    assert_eq!(all_keys(&mut client, 0).await, after);
    let mut resumed = watch(&cluster, 0, filled + 1).await;
    assert_eq!(revisions(&mut resumed, written.len()).await, written);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_split_is_not_replaced_but_can_be_cancelled() {
    let mut cluster = Cluster::start("split-twice", 3);
    cluster.caught_up().await;
    // The split waits for this voter.
    cluster.kill(2);
    cluster.client_of(0).split(4).await.unwrap();
    assert_refused(
        &cluster,
        "shard split 5 --confirm",
        "into 4 shards is running",
    );
    sicli(&cluster, "shard cancel");
    cluster.restart(2);
    sicli(&cluster, "shard split 5 --confirm");
    await_shards(&cluster, 5, 3).await;

    cluster.kill(2);
    cluster.client_of(0).split(6).await.unwrap();
    assert_refused(
        &cluster,
        "shard split 7 --confirm",
        "into 6 shards is running",
    );
    sicli(&cluster, "shard cancel");
    cluster.restart(2);
    sicli(&cluster, "shard split 7 --confirm");
    await_shards(&cluster, 7, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_frees_the_space_of_the_keys_that_it_has_handed_over() {
    let cluster = sharded("split-purge", 1).await;
    fill(&mut cluster.client(0), 8_000).await;
    sicli(&cluster, "shard split 32 --confirm");
    let mut client = cluster.client(0);
    let last = client.put(key(0), "new".into()).await.unwrap().revision;
    sicli(&cluster, &format!("compact {last} --physical"));
    await_map(&cluster, 0, |map| {
        map.groups[1].bytes < 2 * map.groups[32].bytes
    })
    .await;
    assert_eq!(all_keys(&mut client, 0).await.len(), 8_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lease_that_expires_takes_its_keys_from_all_shards_at_once() {
    let cluster = sharded("shard-leases", 1).await;
    let mut client = cluster.client(0);
    let (lease, _) = client.grant_lease(3, 0).await.unwrap();
    for number in 0..20 {
        client.keep_alive(lease).await.unwrap();
        client
            .put_leased(key(number), "v".into(), lease)
            .await
            .unwrap();
    }
    let mut events = watch(&cluster, 0, 0).await;
    let deleted = events.next::<WatchResponse>().await.unwrap().events;
    assert_eq!(deleted.len(), 20);
    assert_eq!(all_keys(&mut client, 0).await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn permissions_hold_in_every_shard_and_for_the_keys_of_a_lease() {
    let cluster = sharded("shard-users", 1).await;
    cluster.client(0).grant_lease(600, 7).await.unwrap();
    for command in [
        "user add root secret",
        "user grant root root",
        "role add own",
        "role grant own readwrite own/ --prefix",
        "user add guest secret",
        "user grant guest own",
        "put foreign v --lease 7",
        "auth enable",
    ] {
        sicli(&cluster, command);
    }
    let guest = |command: &str| format!("--user guest:secret {command}");
    for number in 0..8 {
        sicli(&cluster, &guest(&format!("put own/{number} v")));
        for command in ["put other/{} v", "put own/{} v --lease 7"] {
            let command = command.replace("{}", &number.to_string());
            assert_refused(&cluster, &guest(&command), "permission denied");
        }
    }
    for command in ["lease revoke 7", "delete o --prefix", "shard cancel"] {
        assert_refused(&cluster, &guest(command), "permission denied");
    }
    assert_eq!(sicli(&cluster, "--user root:secret get foreign"), "v");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_alarm_has_ended_when_that_is_acknowledged() {
    use alarm_request::AlarmAction::{Activate, Deactivate, Get};
    let cluster = sharded("shard-alarms", 1).await;
    let url = format!("http://{}", cluster.address(0));
    let mut client = maintenance_client::MaintenanceClient::connect(url)
        .await
        .unwrap();
    for (action, alarms) in [(Activate, 1), (Deactivate, 0)].repeat(10) {
        let request = |action: alarm_request::AlarmAction| AlarmRequest {
            action: action.into(),
            member_id: 1,
            alarm: AlarmType::Nospace.into(),
        };
        client.alarm(request(action)).await.unwrap();
        let listed = client.alarm(request(Get)).await.unwrap().into_inner();
        assert_eq!(listed.alarms.len(), alarms);
    }
}

#[test]
fn transactions_on_lists_across_shards_are_linearizable_while_nodes_fail() {
    let place = Cluster::reserve("chaos-shards", 1);
    let chaos =
        "--output=json test chaos --workload=list-append --duration=8s --clients=4 --shards=4";
    let mut command: Command = place.sicli();
    let text = run(command
        .args(chaos.split(' '))
        .arg(place.dir().join("chaos")));
    let answer = text.lines().rfind(|line| line.contains("verdict"));
    let answer: Value = serde_json::from_str(answer.unwrap()).unwrap();
    assert_eq!(answer["verdict"], "linearizable", "{text}");
    let log = |node| std::fs::read_to_string(place.dir().join(format!("chaos/node-{node}.log")));
    let logs = [1, 2, 3].map(|node| log(node).unwrap()).concat();
    assert!(logs.contains("s4: "), "{logs}");
}
