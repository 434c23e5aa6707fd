//! Tests of the gRPC API, with etcd's messages.

use sisyphus::rpc::{
    etcd::is_not_done,
    framing,
    proto::etcdserverpb::{
        AlarmRequest, CompactionRequest, Compare, DeleteRangeRequest, MemberListRequest,
        PutRequest, RangeRequest, RequestOp, StatusRequest, TxnRequest,
        cluster_client::ClusterClient,
        compare::{CompareResult, CompareTarget, TargetUnion},
        kv_client::KvClient,
        maintenance_client::MaintenanceClient,
        range_request::SortOrder,
        request_op::Request as Op,
        response_op::Response as Result,
    },
};
use tonic::{Code, Request, Status, transport::Channel};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::api::{
    call::{RawCall, connect},
    node::{SingleNode, TempDir, three_nodes},
};

pub async fn channel(address: std::net::SocketAddr) -> Channel {
    Channel::from_shared(format!("http://{address}"))
        .unwrap()
        .connect()
        .await
        .unwrap()
}

async fn client(node: &SingleNode) -> KvClient<Channel> {
    KvClient::new(channel(node.addresses.client).await)
}

fn put(key: &str, value: &str) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        prev_kv: true,
        ..PutRequest::default()
    }
}

fn prefix(key: &str, end: &str) -> RangeRequest {
    RangeRequest {
        key: key.to_owned().into(),
        range_end: end.to_owned().into(),
        ..RangeRequest::default()
    }
}

#[tokio::test]
async fn revisions_and_versions_match_etcd() {
    let node = SingleNode::start().await;
    let mut kv = client(&node).await;
    let first = kv.put(put("k", "1")).await.unwrap().into_inner();
    let header = first.header.unwrap();
    assert_eq!((header.member_id, header.revision), (1, 2));
    assert!(header.cluster_id != 0 && header.raft_term > 0);
    assert_eq!(first.prev_kv, None);
    let second = kv.put(put("k", "2")).await.unwrap().into_inner();
    assert_eq!(second.prev_kv.unwrap().value, "1");
    let found = kv.range(prefix("k", "")).await.unwrap().into_inner();
    assert_eq!(
        (found.count, found.kvs.len(), found.header.unwrap().revision),
        (1, 1, 3)
    );
    let kv_2 = &found.kvs[0];
    assert_eq!(
        (kv_2.create_revision, kv_2.mod_revision, kv_2.version),
        (2, 3, 2)
    );
    let mut past = prefix("k", "");
    past.revision = 2;
    assert_eq!(
        kv.range(past.clone()).await.unwrap().into_inner().kvs[0].value,
        "1"
    );
    let delete = DeleteRangeRequest {
        key: "k".into(),
        prev_kv: true,
        ..Default::default()
    };
    let deleted = kv.delete_range(delete).await.unwrap().into_inner();
    assert_eq!(
        (deleted.deleted, &deleted.prev_kvs[0].value[..]),
        (1, &b"2"[..])
    );
    assert_eq!(
        kv.range(prefix("k", "")).await.unwrap().into_inner().count,
        0
    );
    assert_eq!(
        kv.range(past).await.unwrap().into_inner().count,
        1,
        "old revisions remain readable"
    );
}

#[tokio::test]
async fn ranges_are_limited_sorted_and_counted() {
    let node = SingleNode::start().await;
    let mut kv = client(&node).await;
    for key in ["a", "c", "b", "d"] {
        kv.put(put(key, "v")).await.unwrap();
    }
    let mut ask = async |change: fn(&mut RangeRequest)| {
        let mut request = prefix("a", "d");
        change(&mut request);
        let found = kv.range(request).await.unwrap().into_inner();
        let keys: Vec<String> = found
            .kvs
            .iter()
            .map(|kv| String::from_utf8(kv.key.to_vec()).unwrap())
            .collect();
        (keys.join(""), found.more, found.count)
    };
    assert_eq!(ask(|_| ()).await, ("abc".to_owned(), false, 3));
    assert_eq!(ask(|r| r.limit = 2).await, ("ab".to_owned(), true, 3));
    let backwards = |r: &mut RangeRequest| (r.limit, r.sort_order) = (2, SortOrder::Descend.into());
    assert_eq!(ask(backwards).await, ("cb".to_owned(), true, 3));
    assert_eq!(
        ask(|r| r.count_only = true).await,
        (String::new(), false, 3)
    );
    assert_eq!(
        ask(|r| r.min_mod_revision = 4).await,
        ("b".to_owned(), false, 3).clone()
    );
    assert_eq!(
        ask(|r| r.range_end = "\0".into()).await,
        ("abcd".to_owned(), false, 4)
    );
    assert_eq!(
        ask(|r| r.range_end = "A".into()).await,
        (String::new(), false, 0),
        "the end precedes the start"
    );
}

#[tokio::test]
async fn a_transaction_executes_one_of_its_two_branches() {
    let node = SingleNode::start().await;
    let mut kv = client(&node).await;
    kv.put(put("k", "1")).await.unwrap();
    let compare = Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Value.into(),
        key: "k".into(),
        target_union: Some(TargetUnion::Value("1".into())),
        ..Compare::default()
    };
    let op = |request| RequestOp {
        request: Some(request),
    };
    let request = TxnRequest {
        compare: vec![compare],
        success: vec![
            op(Op::RequestPut(put("k", "2"))),
            op(Op::RequestRange(prefix("k", ""))),
        ],
        failure: vec![op(Op::RequestRange(prefix("k", "")))],
    };
    let done = kv.txn(request.clone()).await.unwrap().into_inner();
    assert!(done.succeeded);
    let [
        Some(Result::ResponsePut(put)),
        Some(Result::ResponseRange(range)),
    ] = [0, 1].map(|at| done.responses[at].response.clone())
    else {
        panic!("{done:?}");
    };
    assert_eq!(put.prev_kv.unwrap().value, "1");
    assert_eq!(
        range.kvs[0].value, "2",
        "a read in a transaction sees its writes"
    );
    let again = kv.txn(request).await.unwrap().into_inner();
    assert!(!again.succeeded && again.responses.len() == 1);
}

#[tokio::test]
async fn errors_have_etcds_codes_and_messages() {
    let node = SingleNode::start().await;
    let mut kv = client(&node).await;
    kv.put(put("k", "v")).await.unwrap();
    let mut future = prefix("k", "");
    future.revision = 99;
    let twice = TxnRequest {
        success: vec![
            RequestOp {
                request: Some(Op::RequestPut(put("k", "2")))
            };
            2
        ],
        ..TxnRequest::default()
    };
    let large = PutRequest {
        key: "k".into(),
        value: vec![0; (64 << 10) + 1].into(),
        ..put("", "")
    };
    let cases = [
        (
            kv.put(put("", "v")).await.map(drop),
            Code::InvalidArgument,
            "key is not provided",
        ),
        (
            kv.range(future).await.map(drop),
            Code::OutOfRange,
            "is a future revision",
        ),
        (
            kv.txn(twice).await.map(drop),
            Code::InvalidArgument,
            "duplicate key given",
        ),
        (
            kv.put(large).await.map(drop),
            Code::InvalidArgument,
            "etcdserver: request is too large",
        ),
        (
            kv.compact(CompactionRequest::default()).await.map(drop),
            Code::OutOfRange,
            "has been compacted",
        ),
    ];
    for (answer, code, words) in cases {
        let status = answer.unwrap_err();
        assert_eq!(status.code(), code, "{status:?}");
        assert!(status.message().contains(words), "{status:?}");
        assert!(is_not_done(&status), "{status:?}");
    }
}

#[tokio::test]
async fn revisions_before_a_compaction_are_not_readable() {
    let node = SingleNode::start().await;
    let mut kv = client(&node).await;
    for value in ["1", "2", "3"] {
        kv.put(put("k", value)).await.unwrap();
    }
    let compact = |revision| CompactionRequest {
        revision,
        ..CompactionRequest::default()
    };
    kv.compact(compact(3)).await.unwrap();
    let read = |revision| RangeRequest {
        revision,
        ..prefix("k", "")
    };
    let found = kv.range(read(3)).await.unwrap().into_inner();
    assert_eq!(
        found.kvs[0].value, "2",
        "the compacted revision is readable"
    );
    let status = kv.range(read(2)).await.unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange, "{status:?}");
    assert!(
        status.message().contains("has been compacted"),
        "{status:?}"
    );
    let status = kv.compact(compact(99)).await.unwrap_err();
    assert!(status.message().contains("future revision"), "{status:?}");
}

#[tokio::test]
async fn an_unsupported_service_is_reported_by_name() {
    let node = SingleNode::start().await;
    let mut grpc = tonic::client::Grpc::new(channel(node.addresses.client).await);
    grpc.ready().await.unwrap();
    let codec = tonic_prost::ProstCodec::<StatusRequest, StatusRequest>::default();
    let path = "/etcdserverpb.Future/Call".parse().unwrap();
    let status = grpc
        .unary(Request::new(StatusRequest {}), path, codec)
        .await
        .unwrap_err();
    assert_eq!(status.code(), Code::Unimplemented);
    assert!(
        status.message().contains("Future/Call is not supported"),
        "{status:?}"
    );
}

#[tokio::test]
async fn a_write_with_an_identity_is_applied_once() {
    let node = SingleNode::start().await;
    let mut kv = client(&node).await;
    let identified = |sequence: &str| {
        let mut request = Request::new(put("k", "v"));
        request
            .metadata_mut()
            .insert("sisyphus-client-id", "7".parse().unwrap());
        request
            .metadata_mut()
            .insert("sisyphus-sequence", sequence.parse().unwrap());
        request
            .metadata_mut()
            .insert("sisyphus-session-start", "1".parse().unwrap());
        request
    };
    let revision = |response: tonic::Response<sisyphus::rpc::proto::etcdserverpb::PutResponse>| {
        response.into_inner().header.unwrap().revision
    };
    let first = revision(kv.put(identified("1")).await.unwrap());
    assert_eq!(revision(kv.put(identified("1")).await.unwrap()), first);
    assert_eq!(revision(kv.put(identified("2")).await.unwrap()), first + 1);
    let stale = kv.put(identified("1")).await.unwrap_err();
    assert!(!is_not_done(&stale), "{stale:?}");
    assert_eq!(
        kv.put(identified("x")).await.unwrap_err().code(),
        Code::InvalidArgument
    );
}

/// Returns the error of a call with a short deadline, which only the server enforces. tonic's client would race with it.
async fn refusal_at_deadline(
    to: std::net::SocketAddr,
    method: &str,
    request: impl prost::Message,
    headers: &[(&str, &str)],
) -> Status {
    let headers = [headers, &[("grpc-timeout", "400m")]].concat();
    let path = format!("/etcdserverpb.KV/{method}");
    let mut call = RawCall::begin(&connect(to, 1 << 20).await, &path, &headers).await;
    call.send(framing::encode(&request).unwrap(), true);
    call.next::<()>().await.unwrap_err()
}

#[tokio::test]
async fn without_a_quorum_requests_end_at_their_deadline_and_stale_reads_work() {
    let dir = TempDir::new();
    let mut servers = three_nodes(&dir).await;
    let mut kv = KvClient::new(channel(servers[0].addresses().client).await);
    kv.put(put("k", "v")).await.unwrap();
    // Ensures that this node has applied the write.
    kv.range(prefix("k", "")).await.unwrap();
    for server in servers.drain(1..) {
        server.stop().await;
    }
    let to = servers[0].addresses().client;
    let status = refusal_at_deadline(to, "Range", prefix("k", ""), &[]).await;
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    // A write that a lost leader may have received has an unknown outcome.
    let mut maintenance = MaintenanceClient::new(channel(to).await);
    let mut leader = async || maintenance.status(StatusRequest {}).await.unwrap();
    while leader().await.into_inner().leader != 0 {}
    let status = refusal_at_deadline(to, "Put", put("k", "w"), &[]).await;
    assert!(is_not_done(&status), "{status:?}");
    let mut stale = prefix("k", "");
    stale.serializable = true;
    assert_eq!(
        kv.range(stale).await.unwrap().into_inner().kvs[0].value,
        "v"
    );
    let mut seen = Request::new(prefix("k", ""));
    let metadata = seen.metadata_mut();
    metadata.insert("sisyphus-min-revision", 2.into());
    let seen = kv.range(seen).await.unwrap();
    assert!(seen.metadata().contains_key("sisyphus-behind-entries"));
    assert_eq!(seen.into_inner().kvs[0].value, "v");
    let unseen = [("sisyphus-min-revision", "9000")];
    let status = refusal_at_deadline(to, "Range", prefix("k", ""), &unseen).await;
    assert!(is_not_done(&status), "{status:?}");
    let mut wrong = Request::new(prefix("k", ""));
    let metadata = wrong.metadata_mut();
    metadata.insert("sisyphus-min-revision", "soon".parse().unwrap());
    let status = kv.range(wrong).await.unwrap_err();
    assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
}

#[tokio::test]
async fn members_status_and_health_are_reported() {
    let dir = TempDir::new();
    let servers = three_nodes(&dir).await;
    let channel = channel(servers[1].addresses().client).await;
    KvClient::new(channel.clone())
        .put(put("k", "v"))
        .await
        .unwrap();
    let mut cluster = ClusterClient::new(channel.clone());
    let members = cluster.member_list(MemberListRequest::default());
    let members = members.await.unwrap().into_inner().members;
    assert_eq!(
        members.iter().map(|member| member.id).collect::<Vec<_>>(),
        [1, 2, 3]
    );
    assert_eq!(
        members[2].client_urls,
        [format!("http://{}", servers[2].addresses().client)]
    );
    let mut maintenance = MaintenanceClient::new(channel.clone());
    let status = maintenance
        .status(StatusRequest {})
        .await
        .unwrap()
        .into_inner();
    assert!(
        (1..=3).contains(&status.leader) && status.errors.is_empty(),
        "{status:?}"
    );
    assert!(
        status.version.starts_with("3."),
        "clients derive features from it"
    );
    assert_eq!(status.server_version, env!("CARGO_PKG_VERSION"));
    let alarms = maintenance
        .alarm(AlarmRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(alarms.alarms, []);
    let mut health = HealthClient::new(channel);
    let mut serving = async || {
        let check = HealthCheckRequest {
            service: "etcdserverpb.KV".to_owned(),
        };
        health
            .check(check)
            .await
            .is_ok_and(|answer| answer.into_inner().status == 1)
    };
    // The health service polls the node's state.
    tokio::time::timeout(crate::api::node::TIMEOUT, async {
        while !serving().await {}
    })
    .await
    .unwrap();
}
