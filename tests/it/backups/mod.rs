//! Backups of real processes: saved under load, restored after the loss of everything, and taken by the servers themselves.
//!
//! The modules test places that are shared, the ends of an archive, survivors, and object stores with faults.

#![allow(
    clippy::disallowed_methods,
    reason = "the tests delete and damage files"
)]

mod archive;
mod mock_bucket;
mod mock_store;
mod object_stores;
mod places;
mod survivors;

use std::{
    fs,
    path::Path,
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use crate::support::{Cluster, PATIENCE, introduced};
use bytes::Bytes;
use serde_json::Value;
use sisyphus::{
    client::{Client, ScanRequest},
    env::{Clock, task::spawn},
    rpc::proto::mvccpb::KeyValue,
};

/// The keys that clients write under load.
const KEYS: u64 = 300;

/// Runs a command that must succeed. Returns its standard output.
fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    let (out, error) = (text(output.stdout), text(output.stderr));
    assert!(output.status.success(), "{command:?}: {out}{error}");
    out
}

/// Runs a command that must fail with this exit code. Returns its standard error.
fn refused(command: &mut Command, code: i32) -> String {
    let output = command.output().unwrap();
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(code), "{command:?}: {error}");
    error
}

/// Waits until a condition holds.
async fn eventually(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < PATIENCE, "not in time: {what}");
        Clock::system().sleep(Duration::from_millis(100)).await;
    }
}

/// Starts a cluster that takes backups at an interval. Returns it and their place.
fn scheduled(name: &str, size: usize, every: &str) -> (Cluster, String) {
    let mut cluster = Cluster::reserve(name, size);
    let place = cluster.dir().join("backups").display().to_string();
    let flags = [
        "--backup-to",
        &place,
        "--backup-every",
        every,
        "--backup-keep",
        "1",
    ];
    cluster.launch.arguments = flags.map(str::to_owned).into();
    (0..size).for_each(|at| cluster.restart(at));
    (cluster, place)
}

/// Returns the names of the complete backups at a place.
fn complete(cluster: &Cluster, place: &str) -> Vec<String> {
    let listed = backup(cluster, &["list", place]);
    let listed = listed.as_array().unwrap().iter();
    let complete = listed.filter(|backup| backup["state"] == "complete");
    complete
        .map(|it| it["name"].as_str().unwrap().to_owned())
        .collect()
}

/// Returns the command that restores a backup on the first node.
fn restore(cluster: &Cluster, args: &[&str]) -> Command {
    let mut command = cluster.sicli();
    command
        .args(["backup", "restore"])
        .args(args)
        .args(cluster.arguments(0));
    command
}

/// Runs `sicli backup` with JSON output.
fn backup(cluster: &Cluster, args: &[&str]) -> Value {
    let text = run(cluster
        .sicli()
        .args(["--output", "json", "backup"])
        .args(args));
    serde_json::from_str(&text).unwrap()
}

/// Returns all keys with their revisions, versions and leases, as of a revision; 0 stands for the latest one.
async fn contents(client: &mut Client, revision: u64) -> Vec<KeyValue> {
    let all = ScanRequest {
        start: Bytes::from_static(&[0]),
        end: Bytes::from_static(&[0]),
        revision,
        ..ScanRequest::default()
    };
    client.scan(&all).await.unwrap().kvs
}

/// Writes and deletes keys until it is stopped. Returns the last revision that was acknowledged.
async fn load(mut client: Client, stop: Arc<AtomicBool>) -> u64 {
    let mut last = 0;
    for number in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = Bytes::from(format!("load-{}", number * 7 % KEYS));
        last = match number % 10 {
            9 => client.delete(key).await.unwrap().revision,
            _ => {
                let value = format!("value {number}").repeat(20).into();
                client.put(key, value).await.unwrap().revision
            }
        };
    }
    last
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_continues_from_its_backup_after_the_loss_of_everything() {
    let mut cluster = Cluster::start("backup-restored", 3);
    cluster.leader().await;
    let mut client = cluster.client(0);
    let (lease, _) = client.grant_lease(600, 0).await.unwrap();
    client
        .put_leased("leased".into(), "v".into(), lease)
        .await
        .unwrap();
    run(cluster.sicli().args(["user", "add", "joe", "secret"]));
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..3)
        .map(|at| spawn(load(cluster.client(at), stop.clone())))
        .collect();
    Clock::system().sleep(Duration::from_millis(500)).await;

    let place = cluster.dir().join("backups").display().to_string();
    let saved = backup(&cluster, &["save", &place]);
    let figures = &saved["manifest"]["contents"];
    let revision = figures["revision"].as_u64().unwrap();
    assert_eq!(saved["manifest"]["confirmed"], true, "{saved}");
    assert_eq!(
        (&figures["leases"], &figures["users"]),
        (&1.into(), &1.into())
    );
    let expected = contents(&mut client, revision).await;
    stop.store(true, Ordering::Relaxed);
    let mut last = 0;
    for writer in writers {
        last = last.max(writer.await.unwrap());
    }
    assert!(last > revision, "clients have seen later revisions");

    (0..3).for_each(|at| cluster.wipe(at));
    assert_eq!(backup(&cluster, &["verify", &place])["contents"], *figures);
    for at in 0..3 {
        let restore = ["backup", "restore", "--if-needed", &place];
        let text = run(cluster.sicli().args(restore).args(cluster.arguments(at)));
        assert!(text.contains("Restore the same on node-"), "{text}");
    }
    (0..3).for_each(|at| cluster.restart(at));
    cluster.leader().await;
    for at in 0..3 {
        let mut client = cluster.client_of(at);
        assert_eq!(contents(&mut client, 0).await, expected);
        assert_eq!(client.leases().await.unwrap(), [lease]);
    }
    assert_eq!(run(cluster.sicli().args(["user", "list"])).trim(), "joe");
    let mut client = cluster.client(0);
    let next = client.put("new".into(), "v".into()).await.unwrap().revision;
    assert!(
        next > last,
        "revision {next} is new to clients that have seen {last}"
    );
    let from = last.to_string();
    let watch = cluster
        .sicli()
        .args(["watch", "--prefix", "load", "--from", &from])
        .output();
    let refused = String::from_utf8(watch.unwrap().stderr).unwrap();
    assert!(
        refused.contains("compacted"),
        "its events are lost: {refused}"
    );

    // Once the cluster knows that a member has started, it receives the present data if it loses its disk, and not the backup.
    introduced(&cluster).await;
    cluster.wipe(2);
    let restore = ["backup", "restore", "--if-needed", &place];
    let text = run(cluster.sicli().args(restore).args(cluster.arguments(2)));
    assert!(text.contains("nothing was restored"), "{text}");
    cluster.restart(2);
    let began = Instant::now();
    while cluster.statuses().await.is_none() {
        assert!(began.elapsed() < PATIENCE, "the member does not return");
        Clock::system().sleep(Duration::from_millis(50)).await;
    }
    let mut client = cluster.client_of(2);
    assert!(client.get("new".into(), false).await.unwrap().kv.is_some());
    cluster.assert_all_run();
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_and_missing_backups_are_reported_by_name() {
    let cluster = Cluster::start("backup-damaged", 1);
    cluster.leader().await;
    cluster.client(0).put("k".into(), "v".into()).await.unwrap();
    let place = cluster.dir().join("backups").display().to_string();
    let fails = |args: &[&str]| {
        let output = cluster.sicli().arg("backup").args(args).output().unwrap();
        let error = String::from_utf8(output.stderr).unwrap();
        (output.status.code(), error)
    };
    let (code, error) = fails(&["verify", &place]);
    assert!(
        code == Some(1) && error.contains("contains no complete backup"),
        "{error}"
    );
    let name = backup(&cluster, &["save", &place])["name"].clone();
    let name = name.as_str().unwrap();
    for file in ["part-00000", "manifest.json"] {
        let path = Path::new(&place).join(name).join(file);
        let good = fs::read(&path).unwrap();
        fs::write(&path, &good[..good.len() - 2]).unwrap();
        let (code, error) = fails(&["verify", &place, name]);
        assert_eq!(code, Some(1));
        assert!(
            error.contains(&format!("{name}/{file} is damaged")),
            "{error}"
        );
        fs::write(&path, good).unwrap();
    }
    backup(&cluster, &["verify", &place]);
    let (code, error) = fails(&["save", "ftp://host/path"]);
    assert!(
        code == Some(2) && error.contains("ftp is not supported"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_servers_take_backups_and_delete_old_ones() {
    let place = Path::new(env!("CARGO_TARGET_TMPDIR")).join("backup-schedule-place");
    let _ = fs::remove_dir_all(&place);
    let place = place.display().to_string();
    let schedule = [
        "--backup-to",
        &place,
        "--backup-every",
        "1s",
        "--backup-keep",
        "2",
    ];
    let mut cluster = Cluster::start_with("backup-schedule", 3, &schedule);
    cluster.leader().await;
    cluster.client(0).put("k".into(), "v".into()).await.unwrap();
    let later = async |cluster: &Cluster, than: &str| {
        let began = Instant::now();
        loop {
            let listed = backup(cluster, &["list", &place]);
            let complete = listed.as_array().unwrap().iter();
            let complete: Vec<_> = complete.filter(|b| b["state"] == "complete").collect();
            let latest = complete.last().and_then(|latest| latest["name"].as_str());
            if let Some(latest) = latest.filter(|latest| *latest > than) {
                // One more exists until it is verified, and a second one while the leader stands in.
                assert!(complete.len() <= 4, "{complete:?}");
                return latest.to_owned();
            }
            assert!(began.elapsed() < PATIENCE, "no backup after {than}");
            Clock::system().sleep(Duration::from_millis(100)).await;
        }
    };
    let mut latest = String::new();
    for _ in 0..4 {
        latest = later(&cluster, &latest).await;
    }
    // Whoever has the duty: the others take over.
    for at in 0..3 {
        cluster.kill(at);
        cluster.leader().await;
        for _ in 0..2 {
            latest = later(&cluster, &latest).await;
        }
        cluster.restart(at);
        cluster.leader().await;
    }
    backup(&cluster, &["verify", &place, &latest]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_returns_to_the_moment_before_a_mistake() {
    let place = Path::new(env!("CARGO_TARGET_TMPDIR")).join("backup-moment-place");
    let _ = fs::remove_dir_all(&place);
    let place = place.display().to_string();
    let schedule = ["--backup-to", &place, "--backup-every", "20s"];
    let mut cluster = Cluster::start_with("backup-moment", 3, &schedule);
    cluster.leader().await;
    // Waits until a complete backup has this property.
    let wait = async |cluster: &Cluster, has: &dyn Fn(&Value) -> bool| {
        let began = Instant::now();
        while !backup(cluster, &["list", &place])
            .as_array()
            .unwrap()
            .iter()
            .any(|backup| backup["state"] == "complete" && has(backup))
        {
            assert!(began.elapsed() < PATIENCE, "no such backup");
            Clock::system().sleep(Duration::from_millis(100)).await;
        }
    };
    wait(&cluster, &|_| true).await;
    let (began, stop) = (Instant::now(), Arc::new(AtomicBool::new(false)));
    let writer = spawn(load(cluster.client(1), stop.clone()));
    Clock::system().sleep(Duration::from_secs(2)).await;
    stop.store(true, Ordering::Relaxed);
    writer.await.unwrap();
    let mut client = cluster.client(0);
    for number in 0..50 {
        let key = Bytes::from(format!("precious {number}"));
        client.put(key, "v".into()).await.unwrap();
    }
    let expected = contents(&mut client, 0).await;
    let revision = client
        .put("last".into(), "v".into())
        .await
        .unwrap()
        .revision
        - 1;
    for kv in &expected {
        client.delete(kv.key.clone()).await.unwrap();
    }
    let mistake = humantime::format_rfc3339_millis(SystemTime::now()).to_string();
    let reaches = |backup: &Value| backup["changes_until"].as_str() > Some(&mistake[..]);
    wait(&cluster, &reaches).await;
    let backups = fs::read_dir(&place).unwrap();
    let files = backups.flat_map(|backup| fs::read_dir(backup.unwrap().path()).unwrap());
    let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    let segments = names.filter(|name| name.starts_with("log-")).count() as u64;
    let seconds = began.elapsed().as_secs();
    assert!(
        segments <= 2 * (seconds + 2),
        "{segments} segments in {seconds} s: one is due each second, not with each write"
    );

    (0..3).for_each(|at| cluster.wipe(at));
    let (revision, copy) = (revision.to_string(), Cluster::reserve("backup-plain", 1));
    let plain = ["backup", "restore", &place];
    let said = copy.sicli().args(plain).args(copy.arguments(0)).output();
    let said = String::from_utf8(said.unwrap().stderr).unwrap();
    assert!(said.contains("--until latest restores them too"), "{said}");
    for at in 0..3 {
        let restore = ["backup", "restore", &place, "--until", &revision];
        run(cluster.sicli().args(restore).args(cluster.arguments(at)));
    }
    (0..3).for_each(|at| cluster.restart(at));
    cluster.leader().await;
    for at in 0..3 {
        assert_eq!(contents(&mut cluster.client_of(at), 0).await, expected);
    }
    cluster.assert_all_run();
}
