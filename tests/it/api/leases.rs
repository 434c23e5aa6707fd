//! Leases, and the locks and elections that are made of them, through any node of a cluster.

use std::time::Duration;

use sisyphus::{
    env::task::spawn,
    rpc::proto::{
        etcdserverpb::{
            LeaseGrantRequest, LeaseKeepAliveRequest, LeaseLeasesRequest, LeaseRevokeRequest,
            LeaseTimeToLiveRequest, PutRequest, RangeRequest, kv_client::KvClient,
            lease_client::LeaseClient,
        },
        v3electionpb::{
            CampaignRequest, LeaderRequest, ProclaimRequest, ResignRequest,
            election_client::ElectionClient,
        },
        v3lockpb::{LockRequest, UnlockRequest, lock_client::LockClient},
    },
};
use tonic::{Code, transport::Channel};

use crate::api::{
    grpc::channel,
    node::{TempDir, three_nodes},
};

/// The time after which a lease of a second has certainly ended.
const PATIENCE: Duration = Duration::from_secs(20);

async fn grant(leases: &mut LeaseClient<Channel>, ttl: i64) -> i64 {
    let request = LeaseGrantRequest { ttl, id: 0 };
    let granted = leases.lease_grant(request).await.unwrap().into_inner();
    assert!(granted.id != 0 && granted.ttl >= ttl);
    granted.id
}

async fn put(kv: &mut KvClient<Channel>, key: &str, lease: i64) -> Result<(), tonic::Status> {
    let request = PutRequest {
        key: key.to_owned().into(),
        lease,
        ..PutRequest::default()
    };
    kv.put(request).await.map(drop)
}

async fn exists(kv: &mut KvClient<Channel>, key: &str) -> bool {
    let request = RangeRequest {
        key: key.to_owned().into(),
        ..RangeRequest::default()
    };
    !kv.range(request).await.unwrap().into_inner().kvs.is_empty()
}

#[tokio::test]
async fn a_lease_lives_as_long_as_it_is_renewed_on_any_node() {
    let dir = TempDir::new();
    let servers = three_nodes(&dir).await;
    let channels = [0, 1, 2].map(|at| channel(servers[at].addresses().client));
    let (mut leases, mut kv) = (Vec::new(), Vec::new());
    for channel in channels {
        let channel = channel.await;
        leases.push(LeaseClient::new(channel.clone()));
        kv.push(KvClient::new(channel));
    }
    let id = grant(&mut leases[0], 1).await;
    put(&mut kv[1], "short", id).await.unwrap();
    for round in 0..8 {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let requests = tokio_stream::iter([LeaseKeepAliveRequest { id }]);
        let renewed = leases[round % 3].lease_keep_alive(requests).await.unwrap();
        let renewed = renewed.into_inner().message().await.unwrap().unwrap();
        assert!(renewed.ttl >= 1, "in round {round}");
    }
    let time = LeaseTimeToLiveRequest { id, keys: true };
    let time = leases[2].lease_time_to_live(time).await.unwrap();
    assert_eq!(time.into_inner().keys, ["short"]);

    let ended = async {
        while exists(&mut kv[2], "short").await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(PATIENCE, ended).await.unwrap();
    let requests = tokio_stream::iter([LeaseKeepAliveRequest { id }]);
    let renewed = leases[1].lease_keep_alive(requests).await.unwrap();
    let renewed = renewed.into_inner().message().await.unwrap().unwrap();
    assert_eq!(renewed.ttl, 0, "it has ended");
    let error = put(&mut kv[0], "late", id).await.unwrap_err();
    let message = "etcdserver: requested lease not found";
    assert_eq!((error.code(), error.message()), (Code::NotFound, message));

    let id = grant(&mut leases[1], 3_600).await;
    put(&mut kv[0], "long", id).await.unwrap();
    let all = leases[2].lease_leases(LeaseLeasesRequest {}).await.unwrap();
    assert_eq!(all.into_inner().leases[0].id, id);
    let revoke = LeaseRevokeRequest { id };
    leases[2].lease_revoke(revoke).await.unwrap();
    assert!(!exists(&mut kv[1], "long").await);
    let again = leases[0].lease_revoke(revoke).await.unwrap_err();
    assert_eq!(again.message(), message);
}

#[tokio::test]
async fn locks_and_offices_pass_on_when_their_holder_leaves() {
    let dir = TempDir::new();
    let servers = three_nodes(&dir).await;
    let first = channel(servers[0].addresses().client).await;
    let second = channel(servers[1].addresses().client).await;
    let mut leases = LeaseClient::new(first.clone());
    let (one, two) = (grant(&mut leases, 60).await, grant(&mut leases, 60).await);

    let lock = |lease| LockRequest {
        name: "lock".into(),
        lease,
    };
    let mut locks = LockClient::new(first.clone());
    let held = locks.lock(lock(one)).await.unwrap().into_inner();
    let mut others = LockClient::new(second.clone());
    let waiting = spawn(async move { others.lock(lock(two)).await });
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!waiting.is_finished(), "the lock is held");
    locks.unlock(UnlockRequest { key: held.key }).await.unwrap();
    let passed = tokio::time::timeout(PATIENCE, waiting).await.unwrap();
    passed.unwrap().unwrap();

    let campaign = |lease, value: &'static str| CampaignRequest {
        name: "office".into(),
        lease,
        value: value.into(),
    };
    let leader = || LeaderRequest {
        name: "office".into(),
    };
    let mut elections = ElectionClient::new(first);
    let absent = elections.leader(leader()).await.unwrap_err();
    assert_eq!(absent.message(), "election: no leader");
    let elected = elections.campaign(campaign(one, "a")).await.unwrap();
    let office = elected.into_inner().leader.unwrap();
    let mut observed = elections.observe(leader()).await.unwrap().into_inner();
    let mut next = async || {
        let response = tokio::time::timeout(PATIENCE, observed.message()).await;
        response.unwrap().unwrap().unwrap().kv.unwrap().value
    };
    assert_eq!(next().await, "a");
    let proclaim = ProclaimRequest {
        leader: Some(office.clone()),
        value: "b".into(),
    };
    elections.proclaim(proclaim).await.unwrap();
    assert_eq!(next().await, "b");
    let mut others = ElectionClient::new(second);
    let waiting = spawn(async move { others.campaign(campaign(two, "c")).await });
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!waiting.is_finished(), "there is a leader");
    let resign = ResignRequest {
        leader: Some(office),
    };
    elections.resign(resign).await.unwrap();
    waiting.await.unwrap().unwrap();
    assert_eq!(next().await, "c");
}
