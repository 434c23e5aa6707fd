//! Mistakes of an operator. Each is answered with its cause and its remedy, and the source never changes.

use std::{
    fs::{self, Permissions},
    os::unix::fs::{PermissionsExt, symlink},
    path::Path,
};

use sisyphus::env::OsDisk;

use super::{files, migrate, unpack};
use crate::support::Cluster;

#[track_caller]
fn assert_refused(from: &Path, to: &Path, phrases: &[&str]) {
    let error = migrate(from, to).unwrap_err();
    assert!(
        phrases.iter().all(|phrase| error.contains(phrase)),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_refuses_format_1_and_names_the_command() {
    let sample = unpack("single", "unmigrated");
    let mut cluster = Cluster::reserve("unmigrated", 1);
    fs::rename(sample.join("d"), cluster.data_dir(0)).unwrap();
    let before = files(&cluster.data_dir(0));
    cluster.restart(0);
    assert_eq!(cluster.ended(0).await, Some(1));
    let log = cluster.log(0);
    assert!(
        log.contains("`sisyphus migrate --from DATA_DIR --to NEW_DIR`"),
        "{log}"
    );
    assert!(files(&cluster.data_dir(0)) == before);
}

#[test]
fn a_target_must_be_empty_and_outside_the_source() {
    let sample = unpack("single", "targets");
    let source = sample.join("d");
    symlink(&source, sample.join("link")).unwrap();
    for inside in ["d", "d/new", "link/new", "missing/../d/log/new"] {
        assert_refused(
            &source,
            &sample.join(inside),
            &["inside the source", "outside it"],
        );
    }
    let before = files(&sample);
    assert_refused(
        &source,
        &sample,
        &["not empty", "`d/`", "empty or new directory"],
    );
    assert_refused(
        &source,
        &sample.join("expected.json"),
        &["the target cannot be written"],
    );
    assert!(files(&sample) == before);

    // The root of a volume counts as empty.
    let target = sample.join("volume");
    fs::create_dir_all(target.join("lost+found")).unwrap();
    migrate(&source, &target).unwrap();
    let migrated = files(&target);
    assert_refused(&source, &target, &["not empty", "earlier migration"]);
    assert!(files(&target) == migrated);
}

#[test]
fn an_unusable_source_is_refused_before_the_target_exists() {
    let sample = unpack("single", "sources");
    let (source, target) = (sample.join("d"), sample.join("new"));
    assert_refused(
        &sample,
        &sample.with_extension("new"),
        &["neither", "`data_dir`"],
    );
    // Release 0.1 took the same lock.
    let server = OsDisk::open(&source).unwrap();
    assert_refused(&source, &target, &["in use", "d/LOCK", "stop that process"]);
    drop(server);
    migrate(&source, &sample.join("format-2")).unwrap();
    assert_refused(
        &sample.join("format-2"),
        &target,
        &["format version 2", "use it as it is"],
    );
    fs::write(source.join("FENCED"), "its hash differs").unwrap();
    assert_refused(&source, &target, &["FENCED", "--join"]);
    assert!(!target.exists());
}

#[test]
fn a_read_only_source_without_a_lock_file_is_migrated() {
    let sample = unpack("single", "read-only");
    let source = sample.join("d");
    fs::remove_file(source.join("LOCK")).unwrap();
    fs::write(source.join("RECOVERED"), "a forced cluster\n").unwrap();
    let set_mode = |mode| {
        for path in files(&source).into_keys().chain([source.clone()]) {
            fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
        }
    };
    set_mode(0o500);
    let migrated = migrate(&source, &sample.join("new"));
    set_mode(0o700);
    migrated.unwrap();
    assert_eq!(
        fs::read(sample.join("new/RECOVERED")).unwrap(),
        b"a forced cluster\n"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_table_leaves_a_target_that_only_another_migration_accepts() {
    let source = unpack("single", "damaged").join("d");
    let mut cluster = Cluster::reserve("migrated-damaged", 1);
    let (table, target) = (
        source.join("shard-0/000000000002.table"),
        cluster.data_dir(0),
    );
    let intact = fs::read(&table).unwrap();
    fs::write(&table, [&[!intact[0]], &intact[1..]].concat()).unwrap();
    assert_refused(
        &source,
        &target,
        &[
            "000000000002.table in the source is damaged at byte 0",
            "intact copy",
        ],
    );
    cluster.restart(0);
    assert_eq!(cluster.ended(0).await, Some(1));
    assert!(
        cluster.log(0).contains("did not complete"),
        "{}",
        cluster.log(0)
    );

    fs::write(&table, intact).unwrap();
    migrate(&source, &target).unwrap();
    cluster.restart(0);
    assert_eq!(cluster.leader().await, 0);
}
