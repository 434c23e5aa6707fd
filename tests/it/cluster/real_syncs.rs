//! Tests of the syncs of the real disk: success is reported only after a sync that covers the data has succeeded.

#![expect(clippy::disallowed_methods, reason = "a deadline needs the real time")]

use std::{process::Command, time::Instant};

use sisyphus::env::{Disk, DiskResult, File, OsDisk};
use tokio::io::AsyncReadExt;

use super::sync_spy::SyncSpy;
use crate::{
    api::client::begin,
    support::{Cluster, PATIENCE, TempDir, introduced},
};

/// The end of the message of a sync that the spy has failed.
const EIO: &str = "(os error 5)";

/// Starts a cluster with a spy on each node. Its segments are small, so that a few writes need new ones. `None` if the test
/// is skipped.
fn spied_cluster(name: &str, size: usize) -> Option<(Cluster, Vec<SyncSpy>)> {
    let mut cluster = Cluster::reserve(name, size);
    cluster.launch.arguments = vec!["--limit=segment_bytes=4096".to_owned()];
    let mut spies = Vec::new();
    for at in 0..size {
        let spy = SyncSpy::build(cluster.dir().join(format!("spy-{at}")))?;
        cluster.launch.prepare = spy.exports();
        cluster.restart(at);
        spies.push(spy);
    }
    Some((cluster, spies))
}

/// Writes while each majority in turn has slow syncs. Panics unless a majority has synced a write when it is acknowledged.
async fn assert_majority_syncs_first(name: &str, size: usize) {
    let Some((cluster, spies)) = spied_cluster(name, size) else {
        return;
    };
    let majority = size / 2 + 1;
    let mut client = cluster.client(cluster.leader().await);
    for round in 0..12 {
        for (at, spy) in spies.iter().enumerate() {
            spy.set_slow((at + round) % size < majority);
        }
        let value = format!("write {round};").repeat(200);
        client
            .put("key".into(), value.clone().into())
            .await
            .unwrap();
        let has_synced =
            |at: &usize| spies[*at].is_durable(&cluster.data_dir(*at).join("log"), &value);
        let synced = Vec::from_iter((0..size).filter(has_synced));
        assert!(
            synced.len() >= majority,
            "write {round} is acknowledged, but synced only at {synced:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_acknowledges_a_write_only_after_its_sync() {
    assert_majority_syncs_first("real-sync-one", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_acknowledge_a_write_only_after_the_syncs_of_two() {
    assert_majority_syncs_first("real-sync-three", 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_whose_sync_fails_is_never_acknowledged() {
    let Some((mut cluster, spies)) = spied_cluster("real-sync-fails", 1) else {
        return;
    };
    spies[0].fail_syncs_of("doomed");
    let mut client = cluster.client(0);
    client.put("key".into(), "sound".into()).await.unwrap();

    // A client would retry until its deadline.
    let to = cluster.address(0).parse().unwrap();
    let mut stream = begin(to, "PUT /v1/kv/key", &[], b"doomed").await;
    let mut response = String::new();
    // The node may reset the connection when it exits.
    let _ = stream.read_to_string(&mut response).await;
    assert!(!response.starts_with("HTTP/1.1 200"), "{response}");
    assert_eq!(cluster.ended(0).await, Some(1));
    assert!(cluster.log(0).contains(EIO));
}

/// Runs a program whose syncs of `text` fail. Panics unless it fails for that reason.
fn assert_fails_with_sync_of(text: &str, spy: &SyncSpy, program: &mut Command) {
    spy.fail_syncs_of(text);
    let output = program.envs(spy.variables()).output().unwrap();
    let is_reported = String::from_utf8_lossy(&output.stderr).contains(EIO);
    assert!(
        !output.status.success() && is_reported,
        "{text}: {output:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_fails_with_the_sync_of_a_file_or_folder() {
    let dir = TempDir::new();
    let Some(spy) = SyncSpy::build(dir.path().join("spy")) else {
        return;
    };
    let cluster = Cluster::start("real-sync-backup", 1);
    introduced(&cluster).await;
    // The name of a new folder, the name of a file, and a word in that file.
    for (place, text) in [
        ("new-folder", "new-folder"),
        ("second", "manifest.json"),
        ("third", "stored_bytes"),
    ] {
        let mut sicli = cluster.sicli();
        sicli.args(["backup", "save"]).arg(dir.path().join(place));
        assert_fails_with_sync_of(text, &spy, &mut sicli);
    }
}

#[test]
fn a_context_is_not_saved_if_its_sync_fails() {
    let dir = TempDir::new();
    let Some(spy) = SyncSpy::build(dir.path().join("spy")) else {
        return;
    };
    let file = dir.path().join("sicli.toml");
    let mut sicli = Command::new(env!("CARGO_BIN_EXE_sicli"));
    sicli.env_clear().env("SICLI_CONFIG", &file);
    sicli.args(["config", "set", "--server-url", "doomed:2379"]);
    assert_fails_with_sync_of("doomed", &spy, &mut sicli);
    assert!(!file.exists());
}

/// A way in which the real disk makes data durable.
#[derive(Clone, Copy, Debug)]
enum SyncCall {
    Sync,
    WriteSynced,
    WriteSyncedNow,
    SyncDir,
}

impl SyncCall {
    /// Creates a file with `text` as its name and its content, and syncs the one or the other.
    async fn run(self, disk: &OsDisk, text: &str) -> DiskResult<()> {
        let file = disk.create(text).await.unwrap();
        match self {
            SyncCall::Sync => {
                file.append(text.as_bytes()).await.unwrap();
                file.sync().await
            }
            SyncCall::WriteSynced => file.write_synced(0, &mut text.into()).await,
            SyncCall::WriteSyncedNow => write_synced_now(&*file, text).await,
            SyncCall::SyncDir => disk.sync_dir("").await,
        }
    }
}

/// Writes and syncs on this thread, which a file permits only after a fast sync.
async fn write_synced_now(file: &dyn File, text: &str) -> DiskResult<()> {
    let began = Instant::now();
    loop {
        file.sync().await.unwrap();
        if let Some(result) = file.write_synced_now(0, text.as_bytes()) {
            return result;
        }
        assert!(began.elapsed() < PATIENCE, "no sync is fast");
    }
}

/// Runs the calling test again, in a process with a spy. Panics if it fails there.
fn run_again_with_spy() {
    let dir = TempDir::new();
    let Some(spy) = SyncSpy::build(dir.path().join("spy")) else {
        return;
    };
    // The test harness names each thread after its test.
    let thread = std::thread::current();
    let mut program = Command::new(std::env::current_exe().unwrap());
    program.args(["--exact", thread.name().unwrap()]);
    let output = program.envs(spy.variables()).output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(
        report.contains("ok. 1 passed"),
        "{report}{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_sync_of_the_disk_covers_its_data_and_reports_a_failure() {
    let Some(spy) = SyncSpy::of_this_process() else {
        return run_again_with_spy();
    };
    // The syncs of a file system in memory are fast even if the disk is busy.
    let dir = tempfile::tempdir_in("/dev/shm").expect("Linux has a tmpfs there");
    let disk = OsDisk::open(dir.path()).unwrap();
    for call in [
        SyncCall::Sync,
        SyncCall::WriteSynced,
        SyncCall::WriteSyncedNow,
        SyncCall::SyncDir,
    ] {
        let sound = format!("sound-{call:?}");
        let doomed = format!("doomed-{call:?}");
        spy.fail_syncs_of(&doomed);
        call.run(&disk, &sound).await.unwrap();
        let path = match call {
            SyncCall::SyncDir => dir.path().to_owned(),
            _ => dir.path().join(&sound),
        };
        assert!(
            spy.synced(&path).contains(&sound),
            "{call:?} has not synced"
        );
        let result = call.run(&disk, &doomed).await;
        let is_reported = result.is_err_and(|error| error.reason.contains(EIO));
        assert!(is_reported, "{call:?} has not reported its failure");
    }
}
