//! The checks of `/livez` and `/readyz`.

use serde_json::json;

use super::{await_status, get, must, ready};
use crate::support::{Cluster, free_addresses};

#[tokio::test]
async fn both_ports_answer_as_etcd_does() {
    let metrics = free_addresses(1).remove(0);
    let cluster = Cluster::start_with("named-checks", 1, &["--listen-metrics", &metrics]);
    let all = "[+]data_corruption ok\n[+]linearizable_read ok\n[+]serializable_read ok\n[+]non_learner ok\nok\n";
    for to in [ready(&cluster, 0).await, metrics.parse().unwrap()] {
        for (target, text) in [
            ("/livez?verbose", "[+]serializable_read ok\nok\n"),
            ("/livez/serializable_read", "ok\n"),
            ("/readyz?verbose", all),
            ("/readyz/linearizable_read", "ok\n"),
            (
                "/readyz/data_corruption?verbose=1",
                "[+]data_corruption ok\nok\n",
            ),
            (
                "/readyz?exclude=data_corruption&exclude=other&exclude=non_learner&verbose",
                "[+]linearizable_read ok\n[+]serializable_read ok\nok\n",
            ),
        ] {
            let response = get(to, target).await;
            assert_eq!((response.status, response.text()), (200, text), "{target}");
        }
        assert_eq!(get(to, "/livez/linearizable_read").await.status, 404);
    }
}

#[tokio::test]
async fn without_a_quorum_only_the_linearizable_read_fails() {
    let mut cluster = Cluster::start("checks-without-quorum", 2);
    let to = ready(&cluster, 0).await;
    cluster.kill(1);
    await_status(to, "/readyz/linearizable_read", 503).await;
    let verbose = get(to, "/readyz?verbose").await;
    assert_eq!(verbose.status, 503);
    for line in ["[-]linearizable_read failed: ", "[+]serializable_read ok\n"] {
        assert!(verbose.text().contains(line), "{}", verbose.text());
    }
    assert!(get(to, "/readyz").await.json()["error"].is_string());
    for target in [
        "/livez",
        "/readyz/serializable_read",
        "/readyz?exclude=linearizable_read",
        "/health?exclude=NOSPACE&serializable=true",
    ] {
        assert_eq!(get(to, target).await.status, 200, "{target}");
    }
}

#[tokio::test]
async fn an_alarm_fails_health_unless_it_is_among_the_exclusions() {
    let cluster = Cluster::start("checks-with-alarms", 1);
    let to = ready(&cluster, 0).await;
    let raise = json!({ "action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE" });
    must(to, "maintenance/alarm", &[], raise).await;
    await_status(to, "/health", 503).await;
    for target in ["/readyz", "/health?exclude=NOSPACE&exclude=CORRUPT"] {
        assert_eq!(get(to, target).await.status, 200, "{target}");
    }
}

#[tokio::test]
async fn a_learner_is_ready_but_fails_its_own_check() {
    let mut cluster = Cluster::start("checks-of-a-learner", 1);
    let first = ready(&cluster, 0).await;
    let at = cluster.reserve_node();
    let peer = format!("http://{}", cluster.peer(at));
    let learner = json!({ "peerURLs": [peer], "isLearner": true });
    must(first, "cluster/member/add", &[], learner).await;
    cluster.restart(at);
    let to = ready(&cluster, at).await;
    let check = get(to, "/readyz/non_learner").await;
    let text = "[-]non_learner failed: not supported for learner\n";
    assert_eq!((check.status, check.text()), (503, text));
}
