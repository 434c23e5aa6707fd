//! Single responses that are large beside `--memory`.

use prost::Message;
use sisyphus::{
    env::task::spawn,
    rpc::{
        framing,
        proto::etcdserverpb::{range_request::SortOrder, watch_request::RequestUnion, *},
    },
};
use tonic::{Code, Status};

use crate::{
    api::call::{RawCall, connect},
    support::Cluster,
};

const BUDGET_MIB: u64 = 192;
const VALUE_BYTES: usize = 1 << 20;

/// The keys below `a`, which fit into an eighth of the budget. As many below `b` make the whole store too large.
const KEYS: usize = 20;

async fn filled(name: &str) -> Cluster {
    let cluster = Cluster::start_with(name, 1, &["--memory", &format!("{BUDGET_MIB}MiB")]);
    cluster.leader().await;
    let mut client = cluster.client(0);
    for (folder, key) in (0..KEYS).flat_map(|key| [("a", key), ("b", key)]) {
        let (key, value) = (format!("{folder}{key}"), vec![7; VALUE_BYTES]);
        client.put(key.into(), value.into()).await.unwrap();
    }
    cluster
}

async fn begin(address: &str, method: &str, request: impl Message, is_last: bool) -> RawCall {
    let connection = connect(address.parse().unwrap(), 1 << 20).await;
    let path = format!("/etcdserverpb.{method}");
    let mut call = RawCall::begin(&connection, &path, &[("grpc-timeout", "30S")]).await;
    call.send(framing::encode(&request).unwrap(), is_last);
    call
}

async fn list(address: String, end: &'static str, order: SortOrder) -> Result<usize, Status> {
    let request = RangeRequest {
        key: "a".into(),
        range_end: end.into(),
        sort_order: order.into(),
        ..RangeRequest::default()
    };
    let mut call = begin(&address, "KV/Range", request, true).await;
    Ok(call.next::<RangeResponse>().await?.kvs.len())
}

async fn watch(address: &str, end: &'static str, fragment: bool) -> RawCall {
    let create = WatchCreateRequest {
        key: "a".into(),
        range_end: end.into(),
        prev_kv: true,
        fragment,
        ..WatchCreateRequest::default()
    };
    let request_union = Some(RequestUnion::CreateRequest(create));
    let mut call = begin(
        address,
        "Watch/Watch",
        WatchRequest { request_union },
        false,
    )
    .await;
    assert!(call.next::<WatchResponse>().await.unwrap().created);
    call
}

/// Returns the number of events of the next revision. Errors: the reason why the watch has ended.
async fn events(mut call: RawCall) -> Result<usize, String> {
    let mut events = 0;
    loop {
        let response: WatchResponse = call.next().await.unwrap();
        events += response.events.len();
        match response {
            WatchResponse { canceled: true, .. } => return Err(response.cancel_reason),
            WatchResponse { fragment: true, .. } => {}
            _ => return Ok(events),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn large_lists_take_turns_and_one_beyond_the_budget_is_refused() {
    let cluster = filled("budget-lists").await;
    let address = || cluster.address(0).to_owned();
    let orders = [SortOrder::None, SortOrder::Descend];
    let lists = (orders.repeat(8).into_iter()).map(|order| spawn(list(address(), "b", order)));
    for list in lists.collect::<Vec<_>>() {
        assert_eq!(list.await.unwrap().unwrap(), KEYS);
    }
    for order in orders {
        let error = list(address(), "c", order).await.unwrap_err();
        assert_eq!(error.code(), Code::ResourceExhausted);
        assert!(error.message().contains("raise `--memory`"), "{error}");
    }
    cluster.assert_peak_below(0, BUDGET_MIB);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_that_is_not_read_loses_its_turn() {
    let cluster = filled("budget-unread").await;
    let request = RangeRequest {
        key: "a".into(),
        range_end: "b".into(),
        ..RangeRequest::default()
    };
    let mut unread = begin(cluster.address(0), "KV/Range", request, true).await;
    unread.accepted().await.unwrap();
    let listed = list(cluster.address(0).to_owned(), "b", SortOrder::None);
    assert_eq!(listed.await.unwrap(), KEYS);
    assert!(cluster.log(0).contains("does not read its response"));
}

#[tokio::test(flavor = "multi_thread")]
async fn large_revisions_take_turns_and_one_beyond_the_budget_ends_its_watch() {
    let cluster = filled("budget-events").await;
    let address = cluster.address(0);
    let too_large = spawn(events(watch(address, "c", false).await));
    let in_fragments = spawn(events(watch(address, "c", true).await));
    let mut fitting = Vec::new();
    for _ in 0..12 {
        fitting.push(spawn(events(watch(address, "b", false).await)));
    }
    let request = DeleteRangeRequest {
        key: "a".into(),
        range_end: "c".into(),
        ..DeleteRangeRequest::default()
    };
    let mut deletion = begin(address, "KV/DeleteRange", request, true).await;
    deletion.next::<DeleteRangeResponse>().await.unwrap();
    for watcher in fitting {
        assert_eq!(watcher.await.unwrap(), Ok(KEYS));
    }
    assert_eq!(in_fragments.await.unwrap(), Ok(2 * KEYS));
    let reason = too_large.await.unwrap().unwrap_err();
    assert!(reason.contains("watch with `fragment`"), "{reason}");
    cluster.assert_peak_below(0, BUDGET_MIB);
}
