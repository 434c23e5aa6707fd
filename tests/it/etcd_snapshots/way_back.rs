//! The way back to etcd from a cluster that has no setting for the format of its snapshots.

use std::{path::Path, process::Command};

use super::{etcdctl, restore, save, sicli, start};
use crate::{
    etcd::{migration::run, process::Etcd},
    support::{Cluster, needs},
};

/// Restores a file with etcd's tools, and returns the value of `key` in an etcd that starts from it.
async fn read_in_etcd(name: &str, file: &Path) -> Option<String> {
    let etcd = Etcd::start_on(name, |dir| drop(run(&mut restore(file, dir))))?;
    etcd.connect().await;
    Some(run(&mut etcdctl(
        &etcd.address,
        "get key --print-value-only",
    )))
}

#[tokio::test(flavor = "multi_thread")]
async fn an_imported_cluster_sends_the_format_of_etcd() {
    let Some(source) = start("way-back-source").await else {
        return;
    };
    sicli(&source, 0, "put key first");
    let mut imported = Cluster::reserve("way-back-imported", 1);
    let mut import = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
    import.args(["import", "--from"]).arg(save(&source));
    run(import.args(imported.arguments(0)));
    imported.restart(0);
    imported.leader().await;
    sicli(&imported, 0, "put key second");
    if let Some(value) = read_in_etcd("way-back-of-import", &save(&imported)).await {
        assert_eq!(value.trim(), "second");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_of_ours_is_converted_also_with_shards() {
    let Some(_) = needs::tool(&needs::ETCDCTL) else {
        return;
    };
    for shards in ["1", "3"] {
        let cluster = Cluster::start_with(&format!("way-back-{shards}"), 1, &["--shards", shards]);
        cluster.leader().await;
        if shards != "1" {
            sicli(&cluster, 0, "shard split 3 --confirm");
        }
        sicli(&cluster, 0, "put key value");
        let (ours, theirs) = (save(&cluster), cluster.dir().join("etcd.db"));
        let convert = format!(
            "backup convert {} --to {}",
            ours.display(),
            theirs.display()
        );
        sicli(&cluster, 0, &convert);
        let again = cluster
            .sicli_at(0)
            .args(convert.split(' '))
            .output()
            .unwrap();
        assert!(
            String::from_utf8_lossy(&again.stderr).contains("it exists"),
            "{again:?}"
        );
        if let Some(value) = read_in_etcd(&format!("way-back-etcd-{shards}"), &theirs).await {
            assert_eq!(value.trim(), "value");
        }
    }
}
