//! Members, backups and settings of a cluster with several shards.

use std::process::Command;

use super::{all_keys, assert_refused, await_shards, fill, sharded, sicli};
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
    let survivor = format!(
        "backup save {place} --survivor {}",
        lost.data_dir(0).display()
    );
    assert_refused(&lost, &survivor, "restore a backup");

    let mut restored = Cluster::reserve("shard-restored", 1);
    let restore = ["backup", "restore", &place];
    run(restored.sicli().args(restore).args(restored.arguments(0)));
    restored.restart(0);
    sicli(&restored, "shard split 2 --confirm");
    assert_eq!(all_keys(&mut restored.client(0), 0).await, before);
}

#[test]
fn impossible_settings_are_refused_with_the_remedy() {
    let place = Cluster::reserve("shard-settings", 1);
    let backups = place.dir().join("backups").display().to_string();
    for (arguments, remedy) in [
        (&["--shards", "0"][..], "use 1 to 64"),
        (&["--shards", "65"], "use 1 to 64"),
        (
            &["--shards", "2", "--backup-to", &backups],
            "--backup-archive-log=false",
        ),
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

/// The sample has the states of a system group and of its shards, and all kinds of their entries but `Leave` in its log.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_on_the_sample_with_shards() {
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/shards.tar.gz");
    let cluster = Cluster::start_on("shard-sample", 1, |dir| {
        let rename = "tar -xzf \"$0\" && mv data \"$1\"";
        let mut shell = Command::new("sh");
        run(shell
            .args(["-c", rename, sample])
            .arg(dir)
            .current_dir(dir.parent().unwrap()));
    });
    await_shards(&cluster, 3, 1).await;
    let kvs = all_keys(&mut cluster.client(0), 0).await;
    let keys: Vec<_> = kvs.iter().map(|kv| (&kv.key[..], kv.lease)).collect();
    assert_eq!(
        keys,
        [(&b"k/after"[..], 0), (b"k/before", 0), (b"k/leased", 7)]
    );
}
