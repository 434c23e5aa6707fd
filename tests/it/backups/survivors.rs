//! Backups of the data directory of a node whose cluster has lost its majority.

use std::{
    collections::BTreeMap,
    fs,
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
};

use super::{backup, contents, eventually, introduced, refused, restore, run};
use crate::support::Cluster;

/// Returns all files below a directory with their contents.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()) {
        match path.is_dir() {
            true => all.extend(files(&path)),
            false => drop(all.insert(path.clone(), fs::read(path).unwrap())),
        }
    }
    all
}

#[tokio::test(flavor = "multi_thread")]
async fn a_survivor_is_saved_with_its_log_and_a_label_and_stays_unchanged() {
    let mut cluster = Cluster::start("backup-survivor", 3);
    introduced(&cluster).await;
    let place = cluster.dir().join("backups").display().to_string();
    backup(&cluster, &["save", &place]);
    let mut client = cluster.client(0);
    for key in ["a", "b", "c"] {
        client.put(key.into(), "v".into()).await.unwrap();
    }
    let expected = contents(&mut client, 0).await;
    cluster.caught_up().await;
    (0..3).for_each(|at| cluster.kill(at));

    let dir = cluster.data_dir(1);
    let (before, name) = (files(&dir), dir.display().to_string());
    let stopped = backup(&cluster, &["save", &place, "--survivor", &name]);
    assert!(files(&dir) == before, "the data directory has changed");
    let manifest = &stopped["manifest"];
    assert_eq!(
        (&manifest["survivor"], &manifest["confirmed"]),
        (&2.into(), &false.into())
    );
    cluster.restart(1);
    eventually("the node runs", || {
        TcpStream::connect(cluster.address(1)).is_ok()
    })
    .await;
    let running = backup(&cluster, &["save", &place, "--survivor", &name]);
    assert_eq!(running["manifest"]["contents"], manifest["contents"]);
    assert_eq!(
        backup(&cluster, &["list", &place])
            .as_array()
            .unwrap()
            .len(),
        3
    );
    for (command, label) in [
        ("list", "survivor: node 2"),
        ("verify", "lone survivor, node 2"),
    ] {
        let text = run(cluster.sicli().args(["backup", command, &place]));
        assert!(text.contains(label), "{text}");
    }

    (0..3).for_each(|at| cluster.wipe(at));
    for at in 0..3 {
        let restore = ["backup", "restore", &place];
        let text = run(cluster.sicli().args(restore).args(cluster.arguments(at)));
        assert!(text.contains("lone survivor, node 2"), "{text}");
    }
    (0..3).for_each(|at| cluster.restart(at));
    assert_eq!(contents(&mut cluster.client(0), 0).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_survivors_are_refused() {
    let mut cluster = Cluster::start("backup-wrong-survivor", 1);
    cluster.client(0).put("k".into(), "v".into()).await.unwrap();
    cluster.kill(0);
    let (dir, place) = (cluster.data_dir(0), cluster.dir().join("backups"));
    let fails = |place: &Path, dir: &Path, more: &[&str], cause: &str| {
        let mut save = cluster.sicli();
        save.args(["backup", "save"]).arg(place).args(more);
        let error = refused(save.arg("--survivor").arg(dir), 2);
        assert!(error.contains(cause) && !place.exists(), "{error}");
    };
    fails(&place, &dir, &["--keep=1"], "cannot be used with");
    fails(&place, &dir.join("absent"), &[], "no such directory");
    fails(&dir.join("backups"), &dir, &[], "outside of it");
    fs::write(dir.join("FENCED"), "its state differs").unwrap();
    fails(&place, &dir, &[], "its state differs");
    fs::remove_file(dir.join("FENCED")).unwrap();
    fs::remove_dir_all(dir.join("log")).unwrap();
    fails(&place, &dir, &[], "log");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_format_of_a_survivors_backup_is_restored() {
    // The data directory of release 0.2.0 in `tests/data`, saved with `--survivor`. The file may never change.
    let mut cluster = Cluster::reserve("backup-survivor-format", 1);
    let archive = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/data/survivor-backup.tar.gz"
    );
    run(Command::new("tar")
        .args(["-xzf", archive, "-C"])
        .arg(cluster.dir()));
    let place = cluster.dir().join("backup").display().to_string();
    let text = run(&mut restore(&cluster, &[&place]));
    assert!(text.contains("lone survivor, node 10."), "{text}");
    cluster.restart(0);
    cluster.leader().await;
    assert_eq!(run(cluster.sicli().args(["get", "k"])), "last");
}
