//! Changes of the cluster secret by rolling restarts.

use super::{assert_invalid, logged, start, wait_until, write_through_all};
use crate::support::Cluster;

/// The steps that introduce a secret and then replace it. Read backwards, they remove one.
const STEPS: [&str; 7] = [
    "",
    "--accept-cluster-secret-file old --accept-peers-without-secret",
    "--cluster-secret-file old --accept-peers-without-secret=true",
    "--cluster-secret-file old --accept-peers-without-secret=false",
    "--cluster-secret-file old --accept-cluster-secret-file new",
    "--cluster-secret-file new --accept-cluster-secret-file old",
    "--cluster-secret-file new",
];

fn with_secrets(name: &str, size: usize) -> Cluster {
    let cluster = Cluster::reserve(name, size);
    for name in ["old", "new"] {
        std::fs::write(
            cluster.dir().join(name),
            format!("the {name} secret of the test\n"),
        )
        .unwrap();
    }
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn members_in_neighbouring_steps_form_a_quorum() {
    // Every write needs both members.
    let mut cluster = with_secrets("secret-steps", 2);
    (0..2).for_each(|at| start(&mut cluster, at, STEPS[0]));
    for step in STEPS[1..].iter().chain(STEPS.iter().rev().skip(1)) {
        for at in 0..2 {
            start(&mut cluster, at, step);
            write_through_all(&cluster).await;
        }
    }
    for at in 0..2 {
        assert!(!cluster.log(at).contains("does not know the secret"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_believes_members_in_a_neighbouring_step() {
    let pairs = STEPS
        .windows(2)
        .flat_map(|pair| [(pair[0], pair[1]), (pair[1], pair[0])]);
    let mut cluster = with_secrets("secret-rejections", 3);
    (0..3).for_each(|at| start(&mut cluster, at, ""));
    write_through_all(&cluster).await;
    cluster.caught_up().await;
    cluster.kill(2);
    wait_until("the member is removed", || {
        let output = cluster
            .sicli()
            .args(["cluster", "remove", "node-3"])
            .output()
            .unwrap();
        output.status.success() || String::from_utf8_lossy(&output.stderr).contains("not found")
    })
    .await;
    cluster.caught_up().await;
    for (remaining, removed) in pairs {
        (0..2).for_each(|at| start(&mut cluster, at, remaining));
        write_through_all(&cluster).await;
        start(&mut cluster, 2, removed);
        assert_eq!(
            cluster.ended(2).await,
            Some(1),
            "{remaining:?} and {removed:?}"
        );
    }
    assert!(cluster.log(2).contains("removed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_skipped_step_is_refused_with_the_steps() {
    for (number, (strict, other)) in [(3, 1), (4, 0), (2, 6), (6, 4)].into_iter().enumerate() {
        let mut cluster = with_secrets(&format!("secret-skipped-{number}"), 2);
        start(&mut cluster, 0, STEPS[strict]);
        start(&mut cluster, 1, STEPS[other]);
        for at in 0..2 {
            logged(&cluster, at, "n2 does not know the secret").await;
            logged(
                &cluster,
                at,
                "--accept-peers-without-secret stands for no OLD",
            )
            .await;
        }
    }
    let mut cluster = with_secrets("secret-invalid", 1);
    assert_invalid(
        &mut cluster,
        "--accept-cluster-secret-file new",
        "refuse each other",
    )
    .await;
    let missing = "--cluster-secret-file old --accept-cluster-secret-file missing";
    assert_invalid(&mut cluster, missing, "security.accept_cluster_secret_file").await;
}
