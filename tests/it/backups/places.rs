//! Directories with backups: private, tidy, and shared with a predecessor.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use super::{backup, complete, eventually, introduced, refused, restore, run, scheduled};
use crate::support::Cluster;

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

/// Runs `sicli` with a umask that withholds nothing.
fn unmasked(cluster: &Cluster, args: &[&str]) -> String {
    let sicli = cluster.sicli();
    let mut shell = Command::new("bash");
    shell.args(["-c", "umask 0; exec \"$0\" \"$@\""]);
    shell.arg(sicli.get_program()).args(sicli.get_args());
    run(shell.args(args).current_dir(cluster.dir()))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_on_empty_disks_neither_hides_nor_deletes_the_backups_of_its_predecessor() {
    let (mut cluster, place) = scheduled("backup-successor", 1, "1s");
    let written = cluster.client(0).put("k".into(), "v".into()).await.unwrap();
    eventually("a backup with the key", || {
        backup(&cluster, &["list", &place])[0]["manifest"]["contents"]["keys"] == 1
    })
    .await;
    cluster.wipe(0);
    let before = complete(&cluster, &place);
    let good = before.last().unwrap();
    cluster.restart(0);
    let mut latest = good.clone();
    for _ in 0..3 {
        eventually("a later backup", || {
            let later = complete(&cluster, &place).pop().filter(|it| *it > latest);
            later.map(|later| latest = later).is_some()
        })
        .await;
    }
    cluster.wipe(0);
    assert!(complete(&cluster, &place).starts_with(&before));
    let mut verify = cluster.sicli();
    verify.args(["backup", "verify", &place]);
    for mut unnamed in [verify, restore(&cluster, &[&place])] {
        let error = refused(&mut unnamed, 2);
        assert!(
            error.contains("2 clusters") && error.contains(good),
            "{error}"
        );
    }
    let text = run(&mut restore(&cluster, &[&place, good]));
    assert!(
        text.contains(&format!("revision {};", written.revision)),
        "{text}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forced_cluster_keeps_the_backup_with_the_writes_that_it_has_lost() {
    let mut cluster = Cluster::start("backup-forced", 3);
    introduced(&cluster).await;
    cluster.caught_up().await;
    cluster.kill(0);
    cluster.leader().await;
    let place = cluster.dir().join("backups").display().to_string();
    let mut client = cluster.client(1);
    client.put("lost".into(), "v".into()).await.unwrap();
    let good = backup(&cluster, &["save", &place])["name"].clone();
    (1..3).for_each(|at| cluster.kill(at));
    let mut force = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
    force.args(["force-new-cluster", "--discard-other-members"]);
    run(force.args(cluster.arguments(0)));
    cluster.restart(0);
    let mut client = cluster.client_of(0);
    for _ in 0..20 {
        client.put("other".into(), "v".into()).await.unwrap();
    }
    eventually("the new cluster prunes", || {
        let save = ["backup", "save", "--keep=1", &place];
        run(cluster.sicli_at(0).args(save)).contains("1 older one deleted")
    })
    .await;
    assert_eq!(good, complete(&cluster, &place)[0]);
    let error = refused(cluster.sicli().args(["backup", "verify", &place]), 2);
    assert!(error.contains("2 clusters"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_private_and_pruning_leaves_no_folders() {
    let cluster = Cluster::start("backup-private", 1);
    introduced(&cluster).await;
    let place = cluster.dir().join("backups");
    unmasked(&cluster, &["backup", "save", "absent/../backups"]);
    // As release 0.2 leaves them, and as a crash does.
    let first = fs::read_dir(&place)
        .unwrap()
        .next()
        .unwrap()
        .unwrap()
        .path();
    fs::set_permissions(first.join("part-00000"), PermissionsExt::from_mode(0o644)).unwrap();
    fs::remove_file(first.join("owner.json")).unwrap();
    fs::write(first.join("part-00001#1"), "half").unwrap();
    fs::create_dir(place.join("2020-01-01T000000.000Z")).unwrap();
    assert!(!unmasked(&cluster, &["backup", "list", "backups"]).contains("2020-01-01"));

    unmasked(
        &cluster,
        &["backup", "save", "data-1/../backups", "--keep=1"],
    );
    let folders: Vec<_> = fs::read_dir(&place).unwrap().flatten().collect();
    assert_eq!(folders.len(), 1, "{folders:?}");
    assert_eq!([mode(&place), mode(&folders[0].path())], [0o700; 2]);
    for file in fs::read_dir(folders[0].path()).unwrap().flatten() {
        assert_eq!(mode(&file.path()), 0o600, "{file:?}");
    }
    unmasked(
        &cluster,
        &["workload", "--duration=50ms", "--record", "history"],
    );
    assert_eq!(mode(&cluster.dir().join("history")), 0o600);
}
