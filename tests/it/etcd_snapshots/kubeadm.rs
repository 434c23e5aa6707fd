//! The manual's procedure for nodes that are started as `etcd`, with the flags that kubeadm gives them.

use std::{
    fs::File,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::{Child, Command},
    time::Instant,
};

use super::{etcdctl, restore};
use crate::{
    etcd::migration::run,
    support::{Cluster, PATIENCE, needs},
};

/// A static pod, killed when dropped.
struct StaticPod(Child);

impl StaticPod {
    /// Starts a node of a control plane on a directory. Its manifest lists the nodes that joined before it.
    fn start(site: &Cluster, at: usize, dir: &Path) -> StaticPod {
        let [peer, client] = [site.peer(at), site.address(at)].map(|it| format!("http://{it}"));
        let state = if at == 0 { "new" } else { "existing" };
        let log = site.dir().join(format!("node-{}.log", at + 1));
        let log = File::options().create(true).append(true).open(log).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
        command.arg0("etcd").arg("--data-dir").arg(dir);
        for (flag, value) in [
            ("name", &format!("cp{at}")[..]),
            ("listen-peer-urls", &peer),
            ("initial-advertise-peer-urls", &peer),
            ("listen-client-urls", &client),
            ("advertise-client-urls", &client),
            ("initial-cluster", &members(site, at + 1)),
            ("initial-cluster-state", state),
        ] {
            command.arg(format!("--{flag}={value}"));
        }
        command.stdout(log.try_clone().unwrap()).stderr(log);
        StaticPod(command.spawn().unwrap())
    }
}

impl Drop for StaticPod {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Returns the first nodes as `--initial-cluster`.
fn members(site: &Cluster, count: usize) -> String {
    let members = (0..count).map(|at| format!("cp{at}=http://{}", site.peer(at)));
    members.collect::<Vec<_>>().join(",")
}

/// Repeats a command of `etcdctl` until it succeeds. Returns its output.
fn insist(site: &Cluster, at: usize, command: &str) -> String {
    let began = Instant::now();
    loop {
        let output = etcdctl(site.address(at), command).output().unwrap();
        if output.status.success() {
            return String::from_utf8(output.stdout).unwrap();
        }
        assert!(began.elapsed() < PATIENCE, "{command}: {output:?}");
    }
}

#[test]
fn a_control_plane_is_restored_with_unchanged_manifests() {
    if needs::tool(&needs::ETCDCTL).is_none() {
        return;
    }
    let site = Cluster::reserve("restored-kubeadm", 3);
    let dir = |name: &str, at: usize| -> PathBuf { site.dir().join(format!("{name}-{at}")) };
    let state = |at| {
        insist(&site, at, "get state --print-value-only")
            .trim()
            .to_owned()
    };
    let pod = StaticPod::start(&site, 0, &dir("first", 0));
    insist(&site, 0, "put state saved");
    // The only directory that the pod shares with its host.
    let file = dir("first", 0).join("snapshot.db");
    run(etcdctl(site.address(0), "snapshot save").arg(&file));
    insist(&site, 0, "put state later");
    drop(pod);
    let pod = StaticPod::start(&site, 0, &dir("first", 0));
    assert_eq!(state(0), "later");
    drop(pod);

    for at in 0..3 {
        run(restore(&file, &dir("all", at))
            .args(["--name", &format!("cp{at}")])
            .args(["--initial-cluster", &members(&site, 3)])
            .args([
                "--initial-advertise-peer-urls",
                &format!("http://{}", site.peer(at)),
            ]));
    }
    let start_all = || [0, 1, 2].map(|at| StaticPod::start(&site, at, &dir("all", at)));
    let pods = start_all();
    assert_eq!([0, 1, 2].map(state), ["saved"; 3]);
    insist(&site, 2, "put state restored");
    drop(pods);
    let [_first, _second, third] = start_all();
    assert_eq!([0, 1, 2].map(state), ["restored"; 3]);

    // Without flags, on a node whose manifest says `existing`, beside a majority that keeps running.
    drop(third);
    run(&mut restore(&file, &dir("alone", 2)));
    for _ in 0..2 {
        let _third = StaticPod::start(&site, 2, &dir("alone", 2));
        assert_eq!([0, 1, 2].map(state), ["restored", "restored", "saved"]);
        let listed = insist(&site, 2, "member list");
        let own = format!("cp2, http://{}", site.peer(2));
        assert!(
            listed.contains(&own) && listed.lines().count() == 1,
            "{listed}"
        );
    }
}
