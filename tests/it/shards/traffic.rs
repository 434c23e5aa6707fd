//! Work does not reach every node: the voters of shard 0, and the events that a node receives.

use sisyphus::rpc::proto::etcdserverpb::{WatchCreateRequest, WatchResponse};

use super::{await_map, fill, key, revisions, sicli, watch};
use crate::{
    api::call::{RawCall, connect},
    robustness::run,
    safety::eventually,
    support::Cluster,
};

/// Returns the sum of those samples of a node whose names and labels begin with a text.
fn metric(cluster: &Cluster, at: usize, start: &str) -> u64 {
    let text = run(cluster.sicli_at(at).arg("metrics"));
    let samples = text.lines().filter(|line| line.starts_with(start));
    let values = samples.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap());
    values.reduce(|a, b| a + b).expect(start) as u64
}

/// Returns the number of entries that the system group has committed, as a node knows it.
async fn system_entries(cluster: &Cluster, at: usize) -> u64 {
    let address = cluster.address(at).parse().unwrap();
    let page = crate::api::client::send(address, "GET /v1/status", &[], b"").await;
    let status: serde_json::Value = serde_json::from_str(page.text()).unwrap();
    status["status"]["shards"][0]["commit"].as_u64().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shards_of_a_node_share_their_allocations() {
    const WRITERS: usize = 64;
    const PUTS: usize = 20;
    let cluster = Cluster::start_with("shard-allocations", 1, &["--shards=64"]);
    super::await_shards(&cluster, 64, 1).await;
    fill(&mut cluster.client(0), 100).await;
    let before = system_entries(&cluster, 0).await;
    let writers = (0..WRITERS).map(|writer| {
        let mut client = cluster.client(0);
        async move {
            for put in 0..PUTS {
                client
                    .put(key(writer * PUTS + put), "v".into())
                    .await
                    .unwrap();
            }
        }
    });
    futures_util::future::join_all(writers).await;
    let entries = system_entries(&cluster, 0).await - before;
    assert!(entries < (WRITERS * PUTS / 3) as u64, "{entries} entries");
}

/// Starts seven nodes with two shards. Returns the voters of shard 0, and a node that votes nowhere.
async fn with_idle_node(name: &str) -> (Cluster, Vec<u64>, usize) {
    let cluster = Cluster::start_with(name, 7, &["--shards=2"]);
    let map = await_map(&cluster, 0, |map| {
        map.shards == 2 && map.groups[0].voters.len() == 5
    })
    .await;
    let idle = (2..=7)
        .find(|id| !map.groups[0].voters.contains(id))
        .unwrap();
    sicli(&cluster, &format!("shard drain {idle}"));
    let map = await_map(&cluster, 0, |map| {
        let mut shards = map.groups[1..].iter();
        shards.all(|it| it.voters.len() == 3 && it.moving_to.is_empty())
    })
    .await;
    (cluster, map.groups[0].voters.clone(), idle as usize - 1)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_is_a_full_member_that_syncs_rarely() {
    let (mut cluster, voters, idle) = with_idle_node("standby").await;
    let members = cluster.client(0).members().await.unwrap().members;
    assert!(members.len() == 7 && members.iter().all(|it| !it.is_learner));
    assert!(
        cluster
            .statuses()
            .await
            .unwrap()
            .iter()
            .all(|it| !it.is_learner)
    );

    let syncs = || metric(&cluster, idle, "etcd_disk_wal_fsync_duration_seconds_count");
    let mut client = cluster.client_of(idle);
    let before = syncs();
    for number in 0..300 {
        client.put(key(number), "v".into()).await.unwrap();
    }
    assert!(syncs() - before < 60, "{} syncs", syncs() - before);

    // Three of five voters are lost in turn. No data shard may lose two replicas.
    sicli(&cluster, "shard rebuild-after 1s");
    for dead in &voters[..3] {
        cluster.kill(*dead as usize - 1);
        await_map(&cluster, idle, |map| {
            let is_replaced = map.groups[1..].iter().all(|it| !it.voters.contains(dead));
            is_replaced && (*dead == voters[2] || !map.groups[0].voters.contains(dead))
        })
        .await;
    }
    fill(&mut cluster.client(idle), 100).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_can_lead_and_all_nodes_can_vote() {
    let (cluster, _, idle) = with_idle_node("standby-leads").await;
    sicli(&cluster, &format!("cluster transfer-leader {}", idle + 1));
    assert_eq!(cluster.leader().await, idle);
    for (count, voters) in [("all", 7), ("3", 3)] {
        sicli(&cluster, &format!("shard voters {count}"));
        await_map(&cluster, 0, |map| map.groups[0].voters.len() == voters).await;
        assert!(sicli(&cluster, "shard voters").contains(count));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_receives_only_the_events_that_it_watches() {
    const VALUE_BYTES: usize = 20_000;
    let (cluster, _, idle) = with_idle_node("watched-events").await;
    let connection = connect(cluster.address(idle).parse().unwrap(), 16 << 20).await;
    let create = WatchCreateRequest {
        key: "watched".into(),
        ..WatchCreateRequest::default()
    };
    let mut other = RawCall::watch(&connection, create).await;
    let received = || metric(&cluster, idle, "etcd_network_peer_received_bytes");
    let mut client = cluster.client_of(0);
    let mut written = Vec::new();
    // For an election timeout after the drain, a leader still sends its entries to the replica that it has removed.
    eventually("the node receives few bytes", async || {
        let before = received();
        written.clear();
        for number in 0..100 {
            let put = client.put(key(number), vec![number as u8; VALUE_BYTES].into());
            written.push(put.await.unwrap().revision);
        }
        client.put("watched".into(), "v".into()).await.unwrap();
        assert_eq!(other.next::<WatchResponse>().await.unwrap().events.len(), 1);
        received() - before < 20 * VALUE_BYTES as u64
    })
    .await;

    // A later watch still gets the events that the node has left out.
    let mut late = watch(&cluster, idle, written[0] as i64).await;
    assert_eq!(revisions(&mut late, 100).await, written);
}
