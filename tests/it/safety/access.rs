//! Access is denied by default.

#![expect(
    clippy::disallowed_methods,
    reason = "a test reads the description of the API"
)]

mod permissions;

use std::{collections::BTreeSet, time::Duration};

use prost_reflect::DescriptorPool;
use serde_json::{Value, json};
use sisyphus::{
    cluster::{AdminCommand, AdminErrorKind},
    env::task::{channel, sleep},
    machine,
    node::RequestError,
    rpc::proto::etcdserverpb::{
        LeaseKeepAliveRequest, RangeRequest, WatchCreateRequest, WatchRequest, kv_client::KvClient,
        lease_client::LeaseClient, watch_client::WatchClient, watch_request::RequestUnion,
    },
    rpc::proto::shards::{
        ListRequest, PlaceRequest, SplitRequest, place_request, shards_client::ShardsClient,
    },
};
use sisyphus_proto::generated::mirror::{
    CancelPromotionRequest, PromoteRequest, VerifyRequest, mirror_client::MirrorClient,
};
use tokio::io::AsyncReadExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, transport::Endpoint};

use self::permissions::{METHODS, Open, ROUTES};
use super::{CHEAP_HASHES, Caller, b64, eventually, soon, with};
use crate::{
    api::node::{TempDir, three_nodes},
    support::Cluster,
};

/// Returns a valid request for any method. Unknown fields are ignored.
fn request_for(path: &str) -> Value {
    let key = json!({ "key": b64("k") });
    let url = "http://127.0.0.1:1";
    let fields = json!({
        "success": [{ "request_range": key }], "create_request": key, "revision": 1, "TTL": 60,
        "peerURLs": [url], "introduction": { "name": "other", "client_url": url }, "password": "pw",
        "user": "joe", "role": "root", "perm": key, "lease": 7,
        "leader": { "name": b64("k"), "key": b64("k"), "rev": 2, "lease": 7 },
    });
    let own = match path.split('/').next() {
        Some("auth") => json!({ "name": "root" }),
        Some("cluster") => json!({ "ID": 1 }),
        _ if path == "lease/grant" => json!({}),
        _ => json!({ "name": b64("k"), "ID": 7 }),
    };
    with(with(key.clone(), fields), own)
}

/// Returns the beginning of a response, up to its first message.
async fn first_message(caller: &Caller, path: &str) -> String {
    let mut stream = caller.begin(path, request_for(path)).await;
    let mut bytes = Vec::new();
    while !bytes.windows(2).any(|end| end == b"}\n")
        && soon(stream.read_buf(&mut bytes)).await.unwrap() > 0
    {}
    String::from_utf8(bytes).unwrap()
}

async fn try_every_row(nobody: &Caller, joe: &Caller) {
    let callers = [
        (nobody, "user name is empty", 401, &[Open::All][..]),
        (joe, "permission denied", 403, &[Open::All, Open::Users]),
    ];
    for (caller, refusal, status, permitted) in callers {
        for (_, path, open) in METHODS {
            let response = first_message(caller, path).await;
            match permitted.contains(open) {
                true => assert!(response.starts_with("HTTP/1.1 200"), "{path}: {response}"),
                false => assert!(response.contains(refusal), "{path}: {response}"),
            }
        }
        for (_, line, open) in ROUTES {
            let expected = if permitted.contains(open) {
                200
            } else {
                status
            };
            assert_eq!(caller.http(line).await.status, expected, "{line}");
        }
        // They have no path in the JSON API.
        let channel = Endpoint::from_shared(format!("http://{}", caller.to))
            .unwrap()
            .connect_lazy();
        let range = RangeRequest {
            key: "k".into(),
            ..RangeRequest::default()
        };
        let refused = match KvClient::new(channel.clone())
            .range_stream(as_caller(caller, range))
            .await
        {
            Ok(stream) => stream.into_inner().message().await.unwrap_err(),
            Err(status) => status,
        };
        assert!(refused.message().contains(refusal), "{refused:?}");
        let mut refusals = super::repair_calls::refusals(channel.clone(), caller).await;
        let mut mirror = MirrorClient::new(channel.clone());
        let verify = as_caller(caller, VerifyRequest::default());
        let promote = as_caller(caller, PromoteRequest::default());
        let cancel = as_caller(caller, CancelPromotionRequest {});
        refusals.extend([
            mirror.verify(verify).await.unwrap_err(),
            mirror.promote(promote).await.unwrap_err(),
            mirror.cancel_promotion(cancel).await.unwrap_err(),
        ]);
        let mut shards = ShardsClient::new(channel);
        let listed = shards.list(as_caller(caller, ListRequest::default())).await;
        assert_eq!(listed.is_ok(), permitted.contains(&Open::Users));
        let split = as_caller(caller, SplitRequest { shards: 2 });
        let split = shards.split(split).await.unwrap_err();
        let command = Some(place_request::Command::Replicas(5));
        let placed = shards.place(as_caller(caller, PlaceRequest { command }));
        refusals.extend([split, placed.await.unwrap_err()]);
        for refused in refusals {
            assert!(refused.message().contains(refusal), "{refused:?}");
        }
    }
}

pub(super) fn as_caller<T>(caller: &Caller, message: T) -> Request<T> {
    let mut request = Request::new(message);
    for (_, token) in caller
        .headers
        .iter()
        .filter_map(|header| header.split_once(": "))
    {
        request
            .metadata_mut()
            .insert("token", token.parse().unwrap());
    }
    request
}

#[test]
fn every_method_and_route_is_tried() {
    let pool = DescriptorPool::decode(sisyphus_proto::JSON_DESCRIPTORS).unwrap();
    let services = pool.services().filter(|service| service.name() != "Peer");
    let methods = services.flat_map(|service| service.methods().collect::<Vec<_>>());
    let methods: BTreeSet<String> = methods.map(|method| method.name().to_owned()).collect();
    let tried = METHODS.iter().map(|(name, ..)| *name).chain([
        "RangeStream",
        "CancelPromotion",
        "KeepReplica",
        "List",
        "Place",
        "Promote",
        "RebuildAfter",
        "Reconcile",
        "RecoverShard",
        "Split",
        "SystemVoters",
        "Verify",
    ]);
    assert_eq!(methods, tried.map(String::from).collect());
    // `tests/tidy` checks that the description has all routes.
    let text = std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/openapi.json")).unwrap();
    let description: Value = serde_json::from_slice(&text).unwrap();
    let routes = description["paths"]
        .as_object()
        .unwrap()
        .keys()
        .map(String::as_str);
    let routes: BTreeSet<&str> = routes.filter(|path| !path.starts_with("/v3/")).collect();
    assert_eq!(routes, ROUTES.iter().map(|(route, ..)| *route).collect());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_row_is_enforced_also_right_after_a_restart() {
    let mut cluster = Cluster::start_with("access-table", 1, &[CHEAP_HASHES]);
    let nobody = Caller::of(&cluster, 0).await.ready().await;
    let root = nobody.enable_users().await;
    root.must("lease/grant", json!({ "ID": 7, "TTL": 600 }))
        .await;
    let revision = root
        .must("kv/put", json!({ "key": b64("k"), "lease": 7 }))
        .await["header"]["revision"]
        .clone();
    let joe = nobody.login("joe").await;
    try_every_row(&nobody, &joe).await;
    cluster.kill(0);
    // The first requests arrive before the node has elected itself.
    cluster
        .launch
        .arguments
        .push("--limit=election_ticks=20".to_owned());
    cluster.restart(0);
    try_every_row(&Caller::of(&cluster, 0).await, &joe).await;
    for method in ["HEAD", "OPTIONS", "TRACE"] {
        for target in ["/delete?key=k", "/put?key=k&val=1"] {
            assert_eq!(root.http(&format!("{method} {target}")).await.status, 405);
        }
    }
    let read = root.must("kv/range", json!({ "key": b64("k") })).await;
    assert_eq!(read["header"]["revision"], revision, "nothing has changed");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_checks_the_caller_of_an_administrative_command() {
    let dir = TempDir::new();
    let servers = three_nodes(&dir).await;
    let to = servers[0].addresses().client;
    Caller {
        to,
        headers: Vec::new(),
    }
    .enable_users()
    .await;
    for server in &servers {
        let gateway = server.gateway();
        let context = gateway.context(Duration::from_secs(30));
        gateway.latest_settings(&context).await.unwrap();
        let command = AdminCommand::Add {
            name: format!("added by {}", server.node()),
            peer: format!("http://127.0.0.1:{}", server.node().0)
                .parse()
                .unwrap(),
            learner: true,
        };
        let refused = gateway.admin(&command, &context).await;
        assert!(
            matches!(&refused, Err(RequestError::Admin(error)) if error.kind == AdminErrorKind::Denied),
            "{refused:?}"
        );
        assert!(!command.is_fulfilled(&gateway.status().shards[0].roster));
        let context = context.for_caller(machine::Caller::Cluster);
        gateway
            .admin(&AdminCommand::Lead(Some(server.node())), &context)
            .await
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_login_takes_the_place_that_an_administrator_has_prepared() {
    let mut cluster = Cluster::start_with("prepared-place", 1, &[CHEAP_HASHES]);
    let root = Caller::of(&cluster, 0)
        .await
        .ready()
        .await
        .enable_users()
        .await;
    let at = cluster.reserve_node();
    let url = format!("http://{}", cluster.peer(at));
    root.must("cluster/member/add", json!({ "peerURLs": [url] }))
        .await;
    let audited = format!("began to add member \"\" at {url} user=\"root\"");
    eventually(&audited, async || cluster.log(0).contains(&audited)).await;
    cluster.restart(at);
    eventually("it has introduced itself", async || {
        root.must("cluster/member/list", json!({})).await["members"][1]["name"] == "node-2"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_login_does_not_take_a_place_at_another_address() {
    let mut cluster = Cluster::start_with("prepared-elsewhere", 1, &[CHEAP_HASHES]);
    let nobody = Caller::of(&cluster, 0).await.ready().await;
    let root = nobody.enable_users().await;
    let at = cluster.reserve_node();
    let place = json!({ "name": "node-2", "peerURLs": ["http://127.0.0.1:1"] });
    root.must("cluster/member/add", place).await;
    cluster.restart(at);
    eventually("it is told the remedy", async || {
        cluster.log(at).contains("--join-user-file")
    })
    .await;
    let list = root.must("cluster/member/list", json!({})).await;
    assert_eq!(list["members"][1]["peerURLs"][0], "http://127.0.0.1:1");
}

#[tokio::test(flavor = "multi_thread")]
async fn no_field_sets_the_empty_password_by_mistake() {
    let cluster = Cluster::start_with("hashed-password", 1, &[CHEAP_HASHES]);
    let nobody = Caller::of(&cluster, 0).await.ready().await;
    let root = nobody.enable_users().await;
    let logs_in = async |name: &str, password: &str| {
        let login = json!({ "name": name, "password": password });
        nobody.call("auth/authenticate", login).await.status == 200
    };
    let hash = b64(&bcrypt::hash("second", 4).unwrap());
    for (method, name) in [("auth/user/add", "app"), ("auth/user/changepw", "joe")] {
        for wrong in [
            json!({ "hashedPassword": b64("no hash") }),
            json!({ "hashedPassword": hash, "password": "other" }),
        ] {
            assert_eq!(
                root.call(method, with(wrong, json!({ "name": name })))
                    .await
                    .status,
                400
            );
        }
        root.must(method, json!({ "name": name, "hashedPassword": hash }))
            .await;
        assert!(logs_in(name, "second").await && !logs_in(name, "").await);
    }
    root.must(
        "auth/user/changepw",
        json!({ "name": "joe", "pasword": "third" }),
    )
    .await;
    assert!(!logs_in("joe", "").await);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_token_starts_nothing_on_an_open_stream() {
    let cluster = Cluster::start_with("expired-token", 1, &[CHEAP_HASHES, "--auth-token-ttl=2"]);
    let root = Caller::of(&cluster, 0)
        .await
        .ready()
        .await
        .enable_users()
        .await;
    root.must("lease/grant", json!({ "ID": 7, "TTL": 600 }))
        .await;
    let channel_to = || {
        Endpoint::from_shared(format!("http://{}", root.to))
            .unwrap()
            .connect_lazy()
    };
    let create = WatchCreateRequest {
        key: "k".into(),
        ..WatchCreateRequest::default()
    };
    let create = WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    };
    let ((creations, created), (renewals, renewed)) = (channel(1), channel(1));
    let watches = WatchClient::new(channel_to())
        .watch(as_caller(&root, ReceiverStream::new(created)))
        .await;
    let leases = LeaseClient::new(channel_to())
        .lease_keep_alive(as_caller(&root, ReceiverStream::new(renewed)))
        .await;
    let (mut watches, mut leases) = (watches.unwrap().into_inner(), leases.unwrap().into_inner());
    let mut ask = async || {
        creations.send(create.clone()).await.unwrap();
        renewals
            .send(LeaseKeepAliveRequest { id: 7 })
            .await
            .unwrap();
        let watch = soon(watches.message()).await.unwrap().unwrap();
        (
            watch.cancel_reason,
            soon(leases.message())
                .await
                .err()
                .map(|status| status.code()),
        )
    };
    assert_eq!(ask().await, (String::new(), None));
    // Asking whether it has expired would renew it.
    sleep(Duration::from_millis(2_100)).await;
    let (reason, code) = ask().await;
    assert!(reason.contains("invalid auth token"), "{reason}");
    assert_eq!(code, Some(Code::Unauthenticated));
}
