//! Tests with real processes on small file systems. They need Linux, and the permission to mount one.

#![expect(
    clippy::disallowed_methods,
    reason = "the tests mount and fill file systems"
)]

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use crate::support::{Cluster, PATIENCE, needs};
use bytes::Bytes;
use rustix::process::geteuid;
use sisyphus::{
    client::ClientError,
    env::Clock,
    rng::Rng,
    rpc::proto::etcdserverpb::{
        AlarmRequest, CompactionRequest, DeleteRangeRequest, alarm_request::AlarmAction,
        kv_client::KvClient, maintenance_client::MaintenanceClient,
    },
};
use tonic::Code;

/// The size of a file system in bytes.
const DISK_BYTES: u64 = 24 << 20;

/// The size of a value in bytes.
const VALUE_BYTES: usize = 16 << 10;

/// A small file system, unmounted when dropped.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts a file system at `path`. `None` if the test is skipped, because that is impossible.
    pub fn mount(path: &Path) -> Option<SmallDisk> {
        if !needs::linux("tmpfs") {
            return None;
        }
        // An earlier run may have been killed.
        unmount(path);
        fs::create_dir_all(path).unwrap();
        let user = geteuid().as_raw();
        let options = format!("size={DISK_BYTES},mode=0700,uid={user}");
        let mut command = privileged("mount");
        command.args(["-t", "tmpfs", "-o", &options, "tmpfs"]);
        let mounted = command.arg(path).output();
        match mounted.is_ok_and(|output| output.status.success()) {
            true => Some(SmallDisk(path.to_owned())),
            false => {
                let remedy = "run the test as root, with the capability SYS_ADMIN in a container; in CI, sudo without a password is enough";
                needs::missing("this user may not mount a file system", remedy);
                None
            }
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        unmount(&self.0);
    }
}

/// Returns a command that needs the rights of root. In CI alone, another user gets them from sudo.
fn privileged(program: &str) -> Command {
    if geteuid().is_root() || !needs::is_ci() {
        return Command::new(program);
    }
    let mut sudo = Command::new("sudo");
    sudo.args(["--non-interactive", program]);
    sudo
}

fn unmount(path: &Path) {
    let _ = privileged("umount").arg("--lazy").arg(path).output();
}

fn key(number: usize) -> Bytes {
    format!("fill/{number:05}").into()
}

/// Returns a value that can hardly be compressed.
fn value(number: usize) -> Bytes {
    let mut rng = Rng::new(number as u64);
    let words = (0..VALUE_BYTES / 16).map(|_| format!("{:016x}", rng.next_u64()));
    words.collect::<String>().into()
}

/// Writes numbered keys until one is refused. Returns their number.
async fn fill(cluster: &Cluster) -> usize {
    let mut client = cluster.client(0);
    let mut number = 0;
    loop {
        match client.put(key(number), value(number)).await {
            Ok(_) => number += 1,
            // It was in progress while leadership moved to a node with more space. The next attempt is refused.
            Err(ClientError::Unknown { .. }) => {}
            Err(ClientError::Refused { reason, .. }) => {
                assert_eq!(reason, "etcdserver: mvcc: database space exceeded");
                return number;
            }
            Err(error) => panic!("after {number} writes: {error}"),
        }
    }
}

/// Returns the members with an alarm, as a node reports them.
async fn alarms(cluster: &Cluster, at: usize) -> Vec<u64> {
    alarm(cluster, at, AlarmAction::Get, 0).await
}

/// Makes a request about the alarm of a member, where 0 stands for all. Returns the members that the response contains.
async fn alarm(cluster: &Cluster, at: usize, action: AlarmAction, member_id: u64) -> Vec<u64> {
    let url = format!("http://{}", cluster.endpoints()[at]);
    let mut maintenance = MaintenanceClient::connect(url).await.unwrap();
    let request = AlarmRequest {
        action: action.into(),
        member_id,
        ..AlarmRequest::default()
    };
    let response = maintenance.alarm(request).await.unwrap().into_inner();
    response
        .alarms
        .iter()
        .map(|alarm| alarm.member_id)
        .collect()
}

/// Deletes all keys of [`fill`] and compacts their history. Repeats both if the leader changes meanwhile.
async fn delete_all(cluster: &Cluster) {
    let url = format!("http://{}", cluster.endpoints()[1]);
    let kv = KvClient::connect(url).await.unwrap();
    wait_until("the keys are not deleted", async || {
        let deletion = DeleteRangeRequest {
            key: "fill/".into(),
            range_end: "fill0".into(),
            ..DeleteRangeRequest::default()
        };
        let Ok(deleted) = kv.clone().delete_range(deletion).await else {
            return false;
        };
        let compaction = CompactionRequest {
            revision: deleted.into_inner().header.unwrap().revision,
            physical: false,
        };
        match kv.clone().compact(compaction).await {
            Ok(_) => true,
            // An earlier attempt took effect.
            Err(status) => status.code() == Code::OutOfRange,
        }
    })
    .await;
}

/// Waits until `is_done` returns true.
async fn wait_until(what: &str, mut is_done: impl AsyncFnMut() -> bool) {
    let began = Instant::now();
    while !is_done().await {
        assert!(began.elapsed() < PATIENCE, "{what}");
        Clock::system().sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_cluster_refuses_puts_and_recovers_by_deletions() {
    let mut disks = Some(Vec::new());
    let cluster = Cluster::start_on("full_cluster", 3, |dir| {
        disks = disks.take().and_then(|mut disks| {
            disks.push(SmallDisk::mount(dir)?);
            Some(disks)
        });
    });
    if disks.is_none() {
        return;
    }
    cluster.leader().await;
    let written = fill(&cluster).await;
    println!("{written} writes of {VALUE_BYTES} bytes on disks of {DISK_BYTES} bytes");
    assert!(written * VALUE_BYTES > DISK_BYTES as usize / 4);
    assert!(alarms(&cluster, 0).await.len() >= 2);
    for at in 0..3 {
        let got = cluster.client(at).get(key(written - 1), false).await;
        assert!(got.unwrap().kv.is_some());
    }
    delete_all(&cluster).await;
    let began = Instant::now();
    wait_until("no put is accepted", async || {
        cluster
            .client(0)
            .put("after".into(), "v".into())
            .await
            .is_ok()
    })
    .await;
    println!("puts were accepted again after {:?}", began.elapsed());
    wait_until("an alarm remains", async || {
        alarms(&cluster, 2).await.is_empty()
    })
    .await;
    let again = fill(&cluster).await;
    assert!(
        again > written / 2,
        "{written} writes at first, then {again}"
    );
    assert_eq!(cluster.running().len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_serves_while_another_program_fills_the_disk_of_a_node() {
    let mut disk = None;
    let mut number = 0;
    let cluster = Cluster::start_on("full_node", 3, |dir| {
        number += 1;
        if number == 3 {
            disk = SmallDisk::mount(dir);
        }
    });
    let Some(disk) = disk else {
        return;
    };
    cluster.leader().await;
    let mut client = cluster.client(0);
    client.put("before".into(), "v".into()).await.unwrap();
    let other = disk.0.join("other");
    // The file grows until nothing is left.
    let filled = fs::write(&other, vec![1; 2 * DISK_BYTES as usize]);
    assert!(filled.is_err(), "the disk is larger than expected");
    for number in 0..400 {
        let put = client.put(key(number), value(number)).await;
        put.expect("two disks are free");
    }
    // The node reports its disk in intervals, so the alarm may follow the last put.
    wait_until("no alarm is raised", async || {
        alarms(&cluster, 0).await == [3]
    })
    .await;
    for at in 0..3 {
        // A new session, as in every call of a command-line client.
        let put = cluster.client(at).put("new".into(), "v".into()).await;
        put.expect("an alarm does not prevent sessions");
    }
    // It ends by itself when there is space, and not before.
    assert_eq!(alarm(&cluster, 0, AlarmAction::Deactivate, 3).await, [3]);
    assert_eq!(alarms(&cluster, 0).await, [3]);
    // Only this endpoint, so that no other node can serve the read.
    let full = cluster
        .sicli_at(2)
        .args(["get", "fill/00399"])
        .output()
        .unwrap();
    assert_eq!(full.stdout.len(), VALUE_BYTES, "{full:?}");

    fs::remove_file(&other).unwrap();
    cluster.caught_up().await;
    wait_until("the alarm remains", async || {
        alarms(&cluster, 0).await.is_empty()
    })
    .await;
    assert_eq!(cluster.running().len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shard_without_space_refuses_transactions_over_several_slots() {
    let mut disks = Some(Vec::new());
    let cluster = Cluster::start_on("full_shard", 5, |dir| {
        disks = disks.take().and_then(|mut disks| {
            disks.push(SmallDisk::mount(dir)?);
            Some(disks)
        });
    });
    let Some(disks) = disks else {
        return;
    };
    let mut client = cluster.client(0);
    client.split(2).await.unwrap();
    let mut voters = Vec::new();
    wait_until("the shards are not placed", async || {
        let shard = client.shards().await.unwrap().groups.into_iter().nth(1);
        voters = shard.map(|it| it.voters).unwrap_or_default();
        voters.len() == 3
    })
    .await;
    // Shard 0 keeps a majority with space.
    for disk in voters[..2].iter().map(|id| &disks[*id as usize - 1]) {
        let space = rustix::fs::statvfs(&disk.0).unwrap();
        let bytes = space.f_bavail * space.f_frsize - DISK_BYTES / 16;
        fs::write(disk.0.join("other"), vec![1; bytes as usize]).unwrap();
    }
    let leader = cluster.leader().await;
    wait_until("no alarm is raised", async || {
        alarms(&cluster, leader).await == voters[..2]
    })
    .await;
    let entries = Vec::from_iter((0..16).map(|number| (key(number), value(number))));
    let refusal = client.put_all(entries).await.unwrap_err().to_string();
    assert!(refusal.contains("space exceeded"), "{refusal}");
    delete_all(&cluster).await;
}
