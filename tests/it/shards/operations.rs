//! Members, backups and settings of a cluster with several shards.

use std::process::Command;

use super::{all_keys, await_shards, fill, key, sharded, sicli};
use crate::{robustness::run, support::Cluster};

#[tokio::test(flavor = "multi_thread")]
async fn the_shards_move_to_a_new_node_before_the_only_old_one_leaves() {
    let mut cluster = sharded("shard-members", 1).await;
    fill(&mut cluster.client(0), 500).await;
    let before = all_keys(&mut cluster.client(0), 0).await;
    let added = cluster.reserve_node();
    cluster.restart(added);
    await_shards(&cluster, 4, 2).await;
    sicli(&cluster, "cluster remove 1");
    cluster.ended(0).await;
    await_shards(&cluster, 4, 1).await;
    let mut client = cluster.client_of(added);
    assert_eq!(all_keys(&mut client, 0).await, before);
    fill(&mut client, 500).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_of_four_shards_is_restored_into_two() {
    let mut lost = sharded("shard-backup", 1).await;
    let mut client = lost.client(0);
    fill(&mut client, 500).await;
    let before = all_keys(&mut client, 0).await;
    let place = lost.dir().join("backups").display().to_string();
    sicli(&lost, &format!("backup save {place}"));
    sicli(&lost, &format!("backup verify {place}"));
    lost.kill(0);

    let mut restored = Cluster::reserve("shard-restored", 1);
    let restore = ["backup", "restore", &place];
    run(restored.sicli().args(restore).args(restored.arguments(0)));
    restored.restart(0);
    sicli(&restored, "shard split 2 --confirm");
    assert_eq!(all_keys(&mut restored.client(0), 0).await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn any_revision_is_restored_and_each_founder_writes_only_its_shards() {
    let keeper = Cluster::reserve("shard-archive", 1);
    let place = keeper.dir().join("backups").display().to_string();
    let settings = [
        "--shards",
        "4",
        "--backup-to",
        &place,
        "--backup-every",
        "1h",
    ];
    let mut lost = Cluster::start_with("shard-archived", 1, &settings);
    await_shards(&lost, 4, 1).await;
    let mut client = lost.client(0);
    fill(&mut client, 300).await;
    sicli(&lost, &format!("backup save {place}"));
    let (lease, _) = client.grant_lease(600, 0).await.unwrap();
    let mut wanted = 0;
    for number in 290..310 {
        let put = client.put_leased(key(number), "leased".into(), lease);
        wanted = put.await.unwrap().revision;
    }
    let before = all_keys(&mut client, wanted).await;
    client.revoke_lease(lease).await.unwrap();
    // A node that stops archives its last writes.
    lost.signal(0, "-TERM");
    lost.ended(0).await;

    for (founders, shards) in [(1, 1), (4, 8)] {
        let mut restored = Cluster::reserve(&format!("shard-until-{shards}"), founders);
        for at in 0..founders {
            let restore = format!("backup restore {place} --until {wanted} --shards {shards}");
            run(restored
                .sicli()
                .args(restore.split(' '))
                .args(restored.arguments(at)));
            let has = |shard: &u32| {
                restored
                    .data_dir(at)
                    .join(format!("shard-{shard}"))
                    .exists()
            };
            assert_eq!((1..=8).filter(has).count(), if shards == 1 { 0 } else { 6 });
        }
        (0..founders).for_each(|at| restored.restart(at));
        let mut client = restored.client(0);
        assert_eq!(all_keys(&mut client, 0).await, before);
        client.revoke_lease(lease).await.unwrap();
        assert_eq!(all_keys(&mut client, 0).await, before[..290]);
        let written = client.put(key(0), "new".into()).await.unwrap().revision;
        assert!(written > 1_000_000_000, "{written}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_splits_when_it_has_reached_its_size() {
    let cluster = Cluster::start_with("shard-size", 1, &["--shards", "2", "--split-at", "1MiB"]);
    let mut client = cluster.client(0);
    fill(&mut client, 100).await;
    tokio::time::sleep(std::time::Duration::from_millis(1_500)).await;
    assert_eq!(client.shards().await.unwrap().shards, 1);
    client.put(key(0), vec![7; 1 << 20].into()).await.unwrap();
    await_shards(&cluster, 2, 1).await;
}

#[test]
fn impossible_settings_are_refused_with_the_remedy() {
    let place = Cluster::reserve("shard-settings", 1);
    for (arguments, remedy) in [
        (&["--shards", "0"][..], "use 1 to 64"),
        (&["--shards", "65"], "use 1 to 64"),
        (&["--split-at", "1GiB"], "set `--shards`"),
        (&["--zone", "two\nlines"], "use one line"),
    ] {
        let mut serve = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
        let output = serve
            .arg("serve")
            .args(place.arguments(0))
            .args(arguments)
            .output();
        let error = String::from_utf8(output.unwrap().stderr).unwrap();
        assert!(error.contains(remedy), "{error}");
    }
    assert!(!place.data_dir(0).exists());
}

/// The sample has the marks of the shards' last writes in its state, and shared allocations in its log.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_on_the_sample_with_shared_allocations() {
    let cluster = Cluster::start_on_sample("shared-allocations");
    await_shards(&cluster, 4, 1).await;
    assert_eq!(all_keys(&mut cluster.client(0), 0).await.len(), 200);
    let address = cluster.address(0).parse().unwrap();
    let status = crate::api::client::send(address, "GET /v1/status", &[], b"").await;
    let status: serde_json::Value = serde_json::from_str(status.text()).unwrap();
    assert_eq!(status["status"]["shards"][1]["lag_revisions"], 0);
}

/// The sample has the states of a system group and of its shards, and all kinds of their entries in its log.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_on_the_sample_with_shards() {
    let cluster = Cluster::start_on_sample("shards");
    await_shards(&cluster, 3, 1).await;
    let kvs = all_keys(&mut cluster.client(0), 0).await;
    let keys: Vec<_> = kvs.iter().map(|kv| (&kv.key[..], kv.lease)).collect();
    assert_eq!(
        keys,
        [(&b"k/after"[..], 0), (b"k/before", 0), (b"k/leased", 7)]
    );
}
