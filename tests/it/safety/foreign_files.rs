//! Data directories with the files of others, or with a link in the place of `log`.

#![expect(clippy::disallowed_methods, reason = "the tests change real files")]

use std::{
    ffi::OsStr,
    fs,
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, symlink},
    },
    path::Path,
    process::Command,
};

use super::{
    Caller, b64, copy, eventually,
    identity::{damage_log, filled, stop},
    value_at,
};
use crate::{shards::await_shards, support::needs};

/// Names that no node creates, in the root and in its folders.
const FOREIGN: [&str; 7] = [
    ".snapshot/hourly.0",
    "backup.db",
    "log/.snapshot/hourly.0",
    "log/lost+found/1",
    "log/copy.wal",
    "shard-0/.snapshot/hourly.0",
    "shard-0/notes.txt",
];

fn create(dir: &Path, name: &str) {
    let path = dir.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, "foreign").unwrap();
}

fn assert_untouched(dir: &Path) {
    for name in FOREIGN {
        assert_eq!(fs::read(dir.join(name)).unwrap(), b"foreign", "{name}");
    }
}

/// Moves the log of a stopped node to `target`, and leaves a link.
fn move_log(data_dir: &Path, target: &Path) {
    let log = data_dir.join("log");
    copy(&log, target);
    fs::remove_dir_all(&log).unwrap();
    symlink(target, log).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_shards_warns_of_foreign_names_and_serves() {
    let mut cluster = filled("foreign-names", 1, &["--shards", "2"]).await;
    await_shards(&cluster, 2, 1).await;
    stop(&mut cluster, 0).await;
    let dir = cluster.data_dir(0);
    FOREIGN.iter().for_each(|name| create(&dir, name));
    create(&dir, "shard-2/.snapshot/hourly.0");
    if needs::linux("names that are not UTF-8") {
        fs::write(dir.join(OsStr::from_bytes(b"caf\xe9")), "").unwrap();
    }
    cluster.restart(0);
    assert_eq!(value_at(&cluster, 0).await, b64("old"));
    for name in ["backup.db", "log/copy.wal", "shard-2/.snapshot/"] {
        eventually(name, async || cluster.log(0).contains(name)).await;
    }
    assert_untouched(&dir);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_cluster_is_forced_beside_foreign_names() {
    let mut cluster = filled("foreign-forced", 1, &[]).await;
    stop(&mut cluster, 0).await;
    let dir = cluster.data_dir(0);
    FOREIGN.iter().for_each(|name| create(&dir, name));
    let forced = Command::new(env!("CARGO_BIN_EXE_sisyphus"))
        .args(["force-new-cluster", "--discard-other-members"])
        .args(cluster.arguments(0))
        .output()
        .unwrap();
    assert!(forced.status.success(), "{forced:?}");
    cluster.restart(0);
    assert_eq!(value_at(&cluster, 0).await, b64("old"));
    assert_untouched(&dir);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_log_on_another_file_system_is_kept_and_restored() {
    if !needs::linux("/dev/shm") {
        return;
    }
    let mut cluster = filled("linked-log", 3, &[]).await;
    let writer = Caller::of(&cluster, 0).await;
    writer.put("doomed", "the damaged value").await;
    cluster.caught_up().await;
    (0..3).for_each(|at| cluster.signal(at, "-TERM"));
    for at in 0..3 {
        cluster.ended(at).await;
    }
    let (dir, volume) = (cluster.data_dir(2), tempfile::tempdir_in("/dev/shm"));
    let volume = volume.unwrap();
    let device = |path: &Path| fs::metadata(path).unwrap().dev();
    assert_ne!(device(&dir), device(volume.path()));
    move_log(&dir, &volume.path().join("log"));
    let (segment, bytes) = damage_log(&dir, b"the damaged value");
    FOREIGN.iter().for_each(|name| create(&dir, name));

    cluster.restart(2);
    Caller::of(&cluster, 2).await;
    let kept = dir.join("damaged/log-1").join(segment.file_name().unwrap());
    eventually("the segment is kept", async || kept.exists()).await;
    assert!(fs::read(kept).unwrap() == bytes);
    (0..2).for_each(|at| cluster.restart(at));
    assert_eq!(value_at(&cluster, 2).await, b64("old"));
    assert!(dir.join("log").is_symlink());
    assert_untouched(&dir);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_data_directory_does_not_share_a_linked_log() {
    let mut cluster = filled("shared-log", 1, &[]).await;
    stop(&mut cluster, 0).await;
    move_log(&cluster.data_dir(0), &cluster.dir().join("elsewhere"));
    let mut other = cluster.moved("shared-log-copy", &[0]);
    copy(&cluster.data_dir(0), &other.data_dir(0));
    cluster.restart(0);
    assert_eq!(value_at(&cluster, 0).await, b64("old"));
    other.restart(0);
    assert_eq!(other.ended(0).await, Some(1));
    assert!(other.log(0).contains("the target of this link"));
}
