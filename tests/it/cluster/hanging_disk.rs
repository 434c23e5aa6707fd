//! A real disk that hangs, through the library in `hanging_disk.c`.

#![expect(
    clippy::disallowed_methods,
    reason = "the library is controlled through real files"
)]

use std::{fs, time::Duration};

use sisyphus::env::task::{sleep, timeout};

use super::sync_spy::compile_library;
use crate::{
    api::client::{begin, send},
    support::{Cluster, PATIENCE},
};

/// Limits with which a few writes create and remove tables and segments.
const SMALL_FILES: [&str; 4] = [
    "--limit=memtable_bytes=16384",
    "--limit=segment_bytes=16384",
    "--limit=log_entries_kept=10",
    "--limit=cache_bytes=65536",
];

#[tokio::test(flavor = "multi_thread")]
async fn no_serving_thread_waits_for_the_disk() {
    let mut cluster = Cluster::reserve("hanging-disk", 1);
    let orders = cluster.dir().join("orders");
    let library = orders.join("hanging_disk.so");
    if compile_library("hanging_disk.c", &library).is_none() {
        return;
    }
    fs::create_dir(cluster.data_dir(0)).unwrap();
    let data = cluster.data_dir(0).canonicalize().unwrap();
    cluster.launch.arguments = SMALL_FILES.map(str::to_owned).into();
    cluster.launch.prepare =
        format!("export LD_PRELOAD={library:?} HANGING_DISK={orders:?} HANGING_DATA={data:?}/");
    cluster.restart(0);
    let mut client = cluster.client(cluster.leader().await);
    client.put("first".into(), "v".into()).await.unwrap();

    fs::write(orders.join("watching"), "").unwrap();
    for number in 0..200 {
        let (key, value) = (format!("key/{}", number % 50), "v".repeat(2_000));
        client.put(key.into(), value.into()).await.unwrap();
    }
    fs::write(orders.join("hanging"), "").unwrap();
    let to = cluster.address(0).parse().unwrap();
    let _waiting = begin(to, "PUT /v1/kv/waits", &[], b"v").await;
    let hangs = async {
        while !orders.join("waiting").exists() {
            sleep(Duration::from_millis(10)).await;
        }
        send(to, "GET /metrics", &[], b"").await.status
    };
    assert_eq!(timeout(PATIENCE, hangs).await.ok(), Some(200));

    fs::remove_file(orders.join("hanging")).unwrap();
    client.put("last".into(), "v".into()).await.unwrap();
    let calls = fs::read_to_string(orders.join("serving")).unwrap_or_default();
    assert_eq!(calls, "");
}
