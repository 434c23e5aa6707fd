//! Outputs that fail, and signals.

#![expect(clippy::disallowed_methods, reason = "the tests use processes")]

use std::{
    path::PathBuf,
    time::{Duration, Instant},
};

use crate::{
    robustness::write_through_all,
    support::{Cluster, Launch, needs},
};

/// Maximum time of a graceful stop without requests that are executed.
const STOP_TIME_MAX: Duration = Duration::from_secs(5);

#[tokio::test(flavor = "multi_thread")]
async fn a_full_log_output_stops_nobody() {
    if !needs::linux("/dev/full") {
        return;
    }
    let launch = Launch {
        arguments: vec!["--log".into(), "debug".into()],
        output: Some(PathBuf::from("/dev/full")),
        ..Launch::default()
    };
    let mut cluster = Cluster::launch("full-output", 3, launch);
    let leader = cluster.leader().await;
    write_through_all(&cluster, 20).await;
    // The others now have something to log.
    cluster.kill(leader);
    cluster.leader().await;
    write_through_all(&cluster, 20).await;
    cluster.assert_all_run();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_whose_reader_has_exited_stops_nobody() {
    let launch = Launch {
        arguments: vec!["--log".into(), "debug".into()],
        // The reader of the pipe exits at once.
        prepare: "exec > >(true) 2>&1".into(),
        ..Launch::default()
    };
    let mut cluster = Cluster::launch("closed-output", 1, launch);
    cluster.leader().await;
    write_through_all(&cluster, 20).await;
    cluster.assert_all_run();
}

#[tokio::test(flavor = "multi_thread")]
async fn simultaneous_signals_stop_a_node_gracefully_and_a_closed_terminal_does_not() {
    let mut cluster = Cluster::start("signals", 3);
    let leader = cluster.leader().await;
    cluster.signal(leader, "-HUP");
    write_through_all(&cluster, 5).await;
    cluster.assert_all_run();
    let began = Instant::now();
    cluster.signal(leader, "-TERM");
    cluster.signal(leader, "-TERM");
    cluster.signal(leader, "-INT");
    assert_eq!(cluster.ended(leader).await, Some(0));
    assert!(began.elapsed() < STOP_TIME_MAX, "{:?}", began.elapsed());
    let log = cluster.log(leader);
    assert!(
        log.contains("SIGHUP ignored") && !log.contains("second signal"),
        "{log}"
    );
}
