//! Tables that are damaged while a node runs.

#![expect(
    clippy::disallowed_types,
    reason = "the test writes to the files of a node"
)]

use std::{fs, os::unix::fs::FileExt, time::Instant};

use crate::support::{Cluster, Launch, PATIENCE};

/// The number of keys; they fill many tables.
const KEYS: usize = 2_000;

fn key(number: usize) -> bytes::Bytes {
    format!("key/{number:05}").into()
}

/// Damages the middle of every table of a node. Returns their number.
fn damage_tables(cluster: &Cluster, at: usize) -> usize {
    let dir = cluster.data_dir(at).join("shard-0");
    let files = fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let tables = files.filter(|path| path.extension().is_some_and(|name| name == "table"));
    let damaged = tables.map(|path| {
        let file = fs::File::options().write(true).open(path).unwrap();
        let length = file.metadata().unwrap().len();
        file.write_all_at(&[0xff; 64], length / 3).unwrap();
    });
    damaged.count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_damaged_tables_receives_a_new_state_and_no_client_notices() {
    let settings = [
        "memtable_bytes=65536",
        "table_bytes=65536",
        "cache_bytes=0",
        "log_entries_kept=100",
    ];
    let launch = Launch {
        arguments: settings
            .iter()
            .flat_map(|setting| ["--limit", setting])
            .map(str::to_owned)
            .collect(),
        ..Launch::default()
    };
    let mut cluster = Cluster::launch("damaged_tables", 3, launch);
    cluster.leader().await;
    let mut writer = cluster.client(0);
    for number in 0..KEYS {
        writer
            .put(key(number), vec![b'x'; 100].into())
            .await
            .unwrap();
    }
    cluster.caught_up().await;
    let follower = (cluster.leader().await + 1) % 3;
    repaired(&mut cluster, follower).await;
    let leader = cluster.leader().await;
    repaired(&mut cluster, leader).await;
}

/// Returns how often a node has received a new state.
fn repairs(cluster: &Cluster, at: usize) -> usize {
    let text = "a snapshot has replaced the damaged state";
    cluster.log(at).matches(text).count()
}

/// Damages the tables of a node, and uses it until it is repaired.
async fn repaired(cluster: &mut Cluster, victim: usize) {
    let (began, before) = (Instant::now(), repairs(cluster, victim));
    assert!(damage_tables(cluster, victim) > 0);
    let mut client = cluster.client(victim);
    while repairs(cluster, victim) == before {
        assert!(began.elapsed() < PATIENCE, "the node is not repaired");
        for number in (0..KEYS).step_by(97) {
            let found = client.get(key(number), false).await.unwrap();
            assert!(found.kv.is_some(), "{number}");
            let value = vec![b'y'; 100];
            client.put(key(number), value.into()).await.unwrap();
        }
    }
    println!("node {victim} was repaired after {:?}", began.elapsed());
    cluster.caught_up().await;
    let mut own = cluster.client_of(victim);
    for number in 0..KEYS {
        let found = own.get(key(number), true).await.unwrap();
        assert!(found.kv.is_some(), "{number}");
    }
    cluster.assert_all_run();
}
