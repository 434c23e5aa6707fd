//! A node that is the only voter of several groups.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;

use crate::{
    cluster::{AdminCommand, Members},
    config::{HistoryLimit, Limits},
    env::{
        Clock, Disk, Lane, MemDisk, Transport,
        task::{block_on, sleep, timeout},
    },
    machine::{Command, KeyRange, Op, Query, Request, Txn, VERSION},
    node::{
        AdminResult, Environment, LOG_DIR, LeaseResult, LogStore, Node, NodeConfig, RequestError,
        StartError, WriteResult, files::create_mark, force_new_cluster, read_survivor,
    },
    raft::{Membership, Persist},
    rng::Rng,
    rpc::LeaseRequest,
    types::{NodeId, ShardId},
};

const NODE: NodeId = NodeId(1);
const SHARD: ShardId = ShardId(7);

struct NoPeers;

impl Transport for NoPeers {
    fn send(&self, _: NodeId, _: Lane, _: Bytes) {}
}

fn limits() -> Limits {
    Limits {
        tick_ms: 1,
        ..Limits::test_min()
    }
}

async fn start(disk: &MemDisk) -> Result<Node, StartError> {
    start_with(disk, Members::nameless([NODE])).await
}

async fn start_with(disk: &MemDisk, founders: Members) -> Result<Node, StartError> {
    let config = NodeConfig {
        cluster: 1,
        node: NODE,
        name: "n1".into(),
        data_dir_id: 1,
        founders,
        returns: false,
        history: HistoryLimit::Forever,
        supported_version: VERSION,
        limits: limits(),
    };
    let environment = Environment {
        disk: Arc::new(disk.clone()),
        transport: Arc::new(NoPeers),
        clock: Clock::system(),
        rng: Rng::new(disk.operations()),
        observer: None,
    };
    Node::start(config, environment).await
}

async fn found(node: &Node, shard: ShardId) -> Result<(), RequestError> {
    let founders = Membership::of_voters([NODE]);
    node.sharding().open_replica(shard, founders).await
}

async fn put(node: &Node, shard: ShardId, key: String) {
    let txn = Txn::of(Op::put(key.into(), vec![7; 300].into()));
    let command = Command::anonymous(Request::Txn(txn)).encode();
    let result = node.write(shard, command, u64::MAX).await;
    assert!(
        matches!(result, Ok(WriteResult::Done { outcome: Ok(_), .. })),
        "{result:?}"
    );
}

async fn count(node: &Node, shard: ShardId) -> usize {
    let reader = node.fresh(shard).await.unwrap();
    let (_, page) = reader.query(&Query::of(KeyRange::all())).await.unwrap();
    page.kvs.len()
}

/// Returns a node whose data shard has tables.
async fn with_data(disk: &MemDisk) -> Node {
    let node = start(disk).await.unwrap();
    found(&node, SHARD).await.unwrap();
    for key in 0..30 {
        put(&node, SHARD, key.to_string()).await;
    }
    node
}

fn shards(node: &Node) -> Vec<u32> {
    node.status().shards.iter().map(|it| it.shard.0).collect()
}

async fn files(disk: &MemDisk, dir: &str) -> usize {
    disk.list(dir).await.unwrap().len()
}

async fn until(mut is_reached: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !is_reached().await {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(60), waiting).await.unwrap();
}

#[tokio::test]
async fn all_shards_serve_on_one_node_and_come_back_after_a_power_loss() {
    let disk = MemDisk::new();
    let node = start(&disk).await.unwrap();
    for shard in (1..=64).map(ShardId) {
        found(&node, shard).await.unwrap();
        found(&node, shard).await.unwrap();
        put(&node, shard, shard.to_string()).await;
    }
    node.stop();
    let node = start(&disk.restart()).await.unwrap();
    assert_eq!(shards(&node), Vec::from_iter(0..=64));
    for shard in (0..=64).map(ShardId) {
        assert_eq!(count(&node, shard).await, shard.0.min(1) as usize);
    }
}

#[tokio::test]
async fn a_sole_founder_stays_listed_if_its_configuration_has_forgotten_it() {
    let disk = MemDisk::new();
    start(&disk).await.unwrap().stop();
    let node = start_with(&disk.restart(), Members::default())
        .await
        .unwrap();
    let roster = node.roster(ShardId(0)).unwrap();
    assert!(roster.borrow().members.get(NODE).is_some());
}

#[tokio::test]
async fn only_the_system_group_has_leases_and_members() {
    let node = with_data(&MemDisk::new()).await;
    let leases = node.lease(SHARD, LeaseRequest::List, u64::MAX).await;
    assert_eq!(
        leases,
        Ok(LeaseResult::Retry("shard 0 has the leases".into()))
    );
    let lead = node.admin(SHARD, &AdminCommand::Lead(None), u64::MAX).await;
    assert_eq!(
        lead,
        Ok(AdminResult::NotDone("shard 0 has the members".into()))
    );
}

#[test]
fn a_power_loss_at_any_step_of_a_removal_leaves_the_whole_replica_or_nothing() {
    let mut outcomes = Vec::new();
    for steps in 0.. {
        let is_complete = block_on(async {
            let disk = MemDisk::new();
            let node = with_data(&disk).await;
            let term = node.term(SHARD);
            disk.stop_after(disk.operations() + steps);
            let removal = timeout(
                Duration::from_millis(200),
                node.sharding().remove_replica(SHARD),
            );
            let is_complete = matches!(removal.await, Ok(Ok(())));
            node.stop();

            let disk = disk.restart();
            let node = start(&disk).await.unwrap();
            let has_stayed = shards(&node) == [0, 7];
            outcomes.push(has_stayed);
            if has_stayed {
                assert!(!is_complete);
                assert_eq!(count(&node, SHARD).await, 30);
                return false;
            }
            assert_eq!(files(&disk, "shard-7").await, 0);
            found(&node, SHARD).await.unwrap();
            until(async || node.standing(SHARD).unwrap().recovering).await;
            assert!(node.term(SHARD) >= term, "it has kept its term");
            is_complete
        });
        if is_complete {
            break;
        }
    }
    assert!(outcomes.len() > 10 && outcomes[0], "{outcomes:?}");
}

#[tokio::test]
async fn an_idle_shard_does_not_keep_the_segments_that_others_fill() {
    let disk = MemDisk::new();
    let node = start(&disk).await.unwrap();
    found(&node, SHARD).await.unwrap();
    put(&node, SHARD, "only".into()).await;
    for key in 0..1_000 {
        put(&node, ShardId(0), key.to_string()).await;
    }
    until(async || files(&disk, LOG_DIR).await <= 10).await;
    node.stop();
    assert_eq!(
        count(&start(&disk.restart()).await.unwrap(), SHARD).await,
        1
    );
}

#[tokio::test]
async fn the_mark_of_release_0_3_keeps_the_files_of_all_shards_and_serves_none() {
    let disk = MemDisk::new();
    let node = with_data(&disk).await;
    create_mark(&node.sharding().node.disk, "FENCED", "a reason")
        .await
        .unwrap();
    node.stop();
    let disk = disk.restart();
    let node = start(&disk).await.unwrap();
    assert!(files(&disk, "evidence/shard-7").await > 1);
    assert_eq!(node.stale(SHARD).unwrap().revision(), 1);
    until(async || node.standing(SHARD).unwrap().recovering).await;
}

#[tokio::test]
async fn a_node_does_not_start_if_the_log_has_lost_a_whole_shard() {
    let disk = MemDisk::new();
    with_data(&disk).await.stop();
    let disk = disk.restart();
    for name in disk.list(LOG_DIR).await.unwrap() {
        disk.remove(&format!("{LOG_DIR}/{name}")).await.unwrap();
    }
    let opened = LogStore::open(Arc::new(disk.clone()), LOG_DIR, limits().segment_bytes);
    let (mut store, _) = opened.await.unwrap();
    store.append(ShardId(0), &Persist::default());
    store.commit().await.unwrap();
    drop(store);
    let error = start(&disk).await.err().unwrap().to_string();
    assert!(
        error.contains("s7") && error.contains("replace this node"),
        "{error}"
    );
}

#[tokio::test]
async fn a_node_with_data_shards_is_no_survivor() {
    let disk = MemDisk::new();
    with_data(&disk).await.stop();
    let disk: Arc<dyn Disk> = Arc::new(disk.restart());
    let forced = force_new_cluster(disk.clone(), &limits(), &Clock::system(), true).await;
    let read = read_survivor(disk, &limits()).await;
    for error in [forced.err(), read.err()] {
        let error = error.unwrap().to_string();
        assert!(
            error.contains("s7") && error.contains("restore a backup"),
            "{error}"
        );
    }
}
