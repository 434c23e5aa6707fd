//! The end of an archive: a restore reaches the wanted time or fails, and a clean stop loses nothing.

use std::time::{Duration, SystemTime};

use sisyphus::env::Clock;

use super::{backup, complete, eventually, introduced, refused, restore, run, scheduled};
use crate::support::Cluster;

fn now() -> String {
    humantime::format_rfc3339_millis(SystemTime::now()).to_string()
}

/// Waits until the archive is complete up to the present. Returns that time.
async fn archived(cluster: &Cluster, place: &str) -> String {
    let time = now();
    eventually("the archive reaches the present", || {
        let listed = backup(cluster, &["list", place]);
        listed[0]["changes_until"].as_str() > Some(&time[..])
    })
    .await;
    time
}

/// Replaces the data of a single node by a backup. Returns the value of the key `k`.
async fn value_after(cluster: &mut Cluster, args: &[&str]) -> String {
    cluster.wipe(0);
    cluster.launch.arguments.clear();
    run(&mut restore(cluster, args));
    cluster.restart(0);
    cluster.leader().await;
    run(cluster.sicli().args(["get", "k"]))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_time_beyond_the_archive_is_refused_before_the_data_directory_exists() {
    let mut cluster = Cluster::start("backup-beyond", 1);
    introduced(&cluster).await;
    let place = cluster.dir().join("backups").display().to_string();
    let saved = backup(&cluster, &["save", &place]);
    cluster.client(0).put("k".into(), "v".into()).await.unwrap();
    cluster.wipe(0);
    let error = refused(&mut restore(&cluster, &[&place, "--until", &now()]), 1);
    let last = saved["manifest"]["time"].as_str().unwrap();
    assert!(
        error.contains(last) && error.contains("--until latest"),
        "{error}"
    );
    assert!(!cluster.data_dir(0).exists());
    run(&mut restore(&cluster, &[&place, "--until", last]));
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_times_and_times_during_an_outage_are_restored_with_all_writes() {
    let (mut cluster, place) = scheduled("backup-outage", 1, "30s");
    eventually("a backup", || !complete(&cluster, &place).is_empty()).await;
    cluster.client(0).put("k".into(), "1".into()).await.unwrap();
    let idle = archived(&cluster, &place).await;
    // The next segment is due in more than a second.
    cluster.client(0).put("k".into(), "2".into()).await.unwrap();
    cluster.kill(0);
    Clock::system().sleep(Duration::from_millis(200)).await;
    let outage = now();
    Clock::system().sleep(Duration::from_millis(500)).await;
    cluster.restart(0);
    archived(&cluster, &place).await;
    for (until, value) in [(outage, "2"), (idle, "1")] {
        let args = [&place[..], "--until", &until];
        assert_eq!(value_after(&mut cluster, &args).await, value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_time_before_changes_of_leader_does_not_postdate_a_write() {
    let (mut cluster, place) = scheduled("backup-transfers", 3, "200s");
    let transfer = async || {
        let next = format!("node-{}", (cluster.leader().await + 1) % 3 + 1);
        run(cluster.sicli().args(["cluster", "transfer-leader", &next]));
    };
    eventually("a backup", || !complete(&cluster, &place).is_empty()).await;
    archived(&cluster, &place).await;
    // No leader marks the archive in the next ten seconds.
    transfer().await;
    let written = cluster.client(0).put("k".into(), "v".into()).await.unwrap();
    Clock::system().sleep(Duration::from_secs(2)).await;
    let idle = now();
    Clock::system().sleep(Duration::from_secs(1)).await;
    transfer().await;
    transfer().await;
    archived(&cluster, &place).await;
    (0..3).for_each(|at| cluster.wipe(at));
    let text = run(&mut restore(&cluster, &[&place, "--until", &idle]));
    let revision = format!("revision {};", written.revision);
    assert!(text.contains(&revision), "{text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clean_stop_archives_the_last_writes_also_on_a_follower() {
    let (mut cluster, place) = scheduled("backup-stop", 3, "6h");
    eventually("a backup", || !complete(&cluster, &place).is_empty()).await;
    let leader = cluster.leader().await;
    let written = cluster.client(0).put("k".into(), "v".into()).await.unwrap();
    cluster.caught_up().await;
    let last = (leader + 1) % 3;
    (0..3)
        .filter(|at| *at != last)
        .for_each(|at| cluster.kill(at));
    cluster.signal(last, "-TERM");
    assert_eq!(cluster.ended(last).await, Some(0));
    cluster.wipe(0);
    let text = run(&mut restore(&cluster, &[&place, "--until", "latest"]));
    assert!(
        text.contains(&format!("revision {};", written.revision)),
        "{text}"
    );
}
