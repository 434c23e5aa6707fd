//! Denied watches, and the interval of progress notifications.

use std::{net::SocketAddr, time::Duration};

use sisyphus::{
    env::task::now,
    rpc::{
        framing,
        proto::etcdserverpb::{
            WatchCreateRequest, WatchRequest, WatchResponse, watch_request::RequestUnion,
        },
    },
};

use super::{enable_users, login, ready};
use crate::{
    api::call::{RawCall, connect},
    support::Cluster,
};

async fn open(to: SocketAddr, headers: &[(&str, &str)]) -> RawCall {
    let connection = connect(to, 1 << 20).await;
    RawCall::begin(&connection, "/etcdserverpb.Watch/Watch", headers).await
}

/// Requests a watch with progress notifications, and returns the next response.
async fn create(stream: &mut RawCall, key: &'static str, watch_id: i64) -> WatchResponse {
    let create = WatchCreateRequest {
        key: key.into(),
        watch_id,
        progress_notify: true,
        ..WatchCreateRequest::default()
    };
    let request = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    stream.send(framing::encode(&request).unwrap(), false);
    stream.next().await.unwrap()
}

#[tokio::test]
async fn a_denied_watch_does_not_have_the_id_of_another() {
    let cluster = Cluster::start_with("denied-watch", 1, &["--bcrypt-cost=4"]);
    let to = ready(&cluster, 0).await;
    enable_users(to).await;
    let mut stream = open(to, &[("token", &login(to, "joe").await)]).await;
    let allowed = create(&mut stream, "k", 0).await;
    assert_eq!((allowed.watch_id, allowed.canceled), (0, false));
    for chosen in [0, 5] {
        let denied = create(&mut stream, "other", chosen).await;
        assert_eq!(
            (denied.watch_id, denied.created, denied.canceled),
            (-1, true, true)
        );
        assert!(
            denied.cancel_reason.contains("permission denied"),
            "{denied:?}"
        );
    }
    let anonymous = create(&mut open(to, &[]).await, "k", 0).await;
    assert_eq!((anonymous.watch_id, anonymous.canceled), (-1, true));
}

#[tokio::test]
async fn progress_is_sent_at_the_configured_interval() {
    let cluster = Cluster::start_with(
        "progress-interval",
        1,
        &["--watch-progress-interval-ms=600"],
    );
    let to = ready(&cluster, 0).await;
    let began = now();
    let mut stream = open(to, &[]).await;
    assert!(create(&mut stream, "k", 3).await.created);
    for _ in 0..3 {
        let progress: WatchResponse = stream.next().await.unwrap();
        assert_eq!((progress.watch_id, progress.events.len()), (3, 0));
    }
    let expected = Duration::from_millis(1_800)..Duration::from_secs(10);
    assert!(expected.contains(&began.elapsed()), "{:?}", began.elapsed());
}
