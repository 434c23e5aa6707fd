//! Moving from etcd to a cluster of three nodes, and back.

use std::process::Command;

use bytes::Bytes;
use sisyphus::{
    rng::Rng,
    rpc::proto::{
        etcdserverpb::{LeaseTimeToLiveRequest, RangeRequest, WatchCreateRequest},
        mvccpb::KeyValue,
    },
};

use crate::{
    etcd::{
        generate::{AnyRequest, request},
        process::Etcd,
        store::Store,
    },
    support::{Cluster, needs},
};

/// The number of random requests before the move, and after it.
const STEPS: [u64; 2] = [600, 300];

/// The highest id of a lease that random requests create.
const LEASES: i64 = 5;

/// A key that stands for the first one, and for the end of a range without one.
const ALL: Bytes = Bytes::from_static(&[0]);

/// Commands that create users.
pub const USERS: [&str; 6] = [
    "user add root:secret",
    "user grant-role root root",
    "user add reader:password",
    "role add reading",
    "role grant-permission reading read a b",
    "user grant-role reader reading",
];

/// Runs a command and returns its output. Panics if it fails.
pub fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8_lossy(&text).into_owned();
    assert!(output.status.success(), "{command:?}: {text}");
    text
}

/// Returns requests that read everything: all keys and all events from each revision on, and the leases.
pub fn everything(revision: i64) -> Vec<AnyRequest> {
    let ranges = (1..=revision + 1).map(|revision| {
        AnyRequest::Range(RangeRequest {
            key: ALL,
            range_end: ALL,
            revision,
            ..RangeRequest::default()
        })
    });
    let watches = (1..=revision).map(|start_revision| {
        AnyRequest::Watch(WatchCreateRequest {
            key: ALL,
            range_end: ALL,
            start_revision,
            prev_kv: true,
            ..WatchCreateRequest::default()
        })
    });
    let leases =
        (1..=LEASES).map(|id| AnyRequest::TimeToLive(LeaseTimeToLiveRequest { id, keys: true }));
    ranges
        .chain(watches)
        .chain(leases)
        .chain([AnyRequest::Leases])
        .collect()
}

/// Panics if the two stores answer a request differently.
pub async fn compare(theirs: &mut Store, ours: &mut Store, request: &AnyRequest) {
    let expected = theirs.answer(request).await;
    let answer = ours.answer(request).await;
    assert_eq!(answer, expected, "{request:?}");
}

/// Returns all keys with their values and leases, without revisions.
async fn contents(store: &mut Store) -> Vec<KeyValue> {
    let mut kvs = store.all().await;
    for kv in &mut kvs {
        (kv.create_revision, kv.mod_revision, kv.version) = (0, 0, 0);
    }
    kvs
}

/// Returns the ids of all leases.
fn leases(address: &str) -> Vec<String> {
    let list = ["--endpoints", address, "lease", "list"];
    let text = run(Command::new(env!("CARGO_BIN_EXE_sicli")).args(list));
    let mut ids: Vec<String> = text.lines().map(str::to_owned).collect();
    ids.sort();
    ids
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_continues_with_the_data_of_an_etcd_and_returns_it() {
    let Some(etcd) = needs::tool(&needs::ETCDCTL).and_then(|_| Etcd::start("etcd-moved")) else {
        return;
    };
    let mut theirs = etcd.connect().await;
    let mut rng = Rng::new(1);
    for _ in 0..STEPS[0] {
        let request = request(&mut rng, theirs.revision);
        theirs.answer(&request).await;
    }

    let mut cluster = Cluster::reserve("etcd-moved-ours", 3);
    let snapshot = cluster.dir().join("snapshot.db");
    let save = format!("snapshot save {}", snapshot.display());
    for command in USERS.into_iter().chain([&save[..]]) {
        let mut etcdctl = Command::new("etcdctl");
        etcdctl.env("ETCDCTL_API", "3");
        etcdctl.args(["--endpoints", &etcd.address]);
        run(etcdctl.args(command.split(' ')));
    }
    for at in 0..3 {
        let mut import = Command::new(env!("CARGO_BIN_EXE_sisyphus"));
        import.arg("import").arg("--from").arg(&snapshot);
        let text = run(import.args(cluster.arguments(at)));
        assert!(
            text.contains(&format!("to {} in", theirs.revision)),
            "{text}"
        );
    }
    (0..3).for_each(|at| cluster.restart(at));
    cluster.leader().await;

    // Each node has read the file itself.
    for at in 0..3 {
        let mut ours = Store::connect(cluster.address(at)).await;
        for request in everything(theirs.revision).iter().skip(at).step_by(3) {
            compare(&mut theirs, &mut ours, request).await;
        }
    }
    let mut ours = Store::connect(cluster.address(0)).await;
    for _ in 0..STEPS[1] {
        let request = request(&mut rng, theirs.revision);
        compare(&mut theirs, &mut ours, &request).await;
    }
    cluster.caught_up().await;
    cluster.assert_all_run();

    let other = Etcd::start("etcd-returned").expect("it was installed a moment ago");
    let mut returned = Store::connect(&other.address).await;
    run(cluster.sicli().args(["export", "--to", &other.address]));
    assert_eq!(contents(&mut returned).await, contents(&mut ours).await);
    assert_eq!(leases(&other.address), leases(cluster.address(0)));
    let again = cluster
        .sicli()
        .args(["export", "--to", &other.address])
        .output();
    assert_eq!(again.unwrap().status.code(), Some(1), "it is not empty");
    run(cluster
        .sicli()
        .args(["export", "--overwrite", "--to", &other.address]));

    run(cluster.sicli().args(["auth", "enable"]));
    run(cluster
        .sicli()
        .args(["--user", "root:secret", "put", "a", "x"]));
    run(cluster
        .sicli()
        .args(["--user", "reader:password", "get", "a"]));
    for (user, command) in [("reader:password", "delete"), ("reader:secret", "get")] {
        let refused = cluster
            .sicli()
            .args(["--user", user, command, "a"])
            .output();
        assert!(!refused.unwrap().status.success(), "{user} {command}");
    }
}
