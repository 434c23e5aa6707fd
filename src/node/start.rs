//! The start of a node: opens its data directory and its replicas, then starts their tasks.

use std::{
    collections::BTreeMap,
    num::NonZero,
    sync::{Arc, OnceLock},
};

use parking_lot::{Mutex, RwLock};
use sisyphus_env::task::boxed;

use crate::{
    env::{
        LogLimit,
        task::{Semaphore, Tasks, channel},
    },
    node::{
        Environment, Node, NodeConfig, StartError,
        claims::ClaimBoard,
        data_dir,
        disk_space::{SpaceMonitor, file_systems},
        host::{NodeShared, NodeTasks},
        log_store::writer::{QUEUE_JOBS, Writer},
        replica::{open::Pipeline, recovery::RecoveredShard},
        resources::NodeResources,
        shard::SYSTEM,
    },
};

/// The settings of a node that are not in [`NodeConfig`], which is a released type.
#[derive(Clone, Debug, Default)]
pub struct NodeOptions {
    /// The time between two automatic compactions in milliseconds, if it does not follow from the history.
    pub compaction_interval_ms: Option<NonZero<u64>>,
    /// The zone of the node, so that the replicas of a shard get different ones; empty if it is unknown.
    pub zone: String,
}

impl Node {
    /// Starts a node on its data directory, which may be empty.
    pub fn start(
        config: NodeConfig,
        environment: Environment,
    ) -> impl Future<Output = Result<Node, StartError>> + Send {
        Node::start_with(config, environment, NodeOptions::default())
    }

    /// Does the same, with further settings.
    #[doc(hidden)]
    pub fn start_with(
        mut config: NodeConfig,
        mut environment: Environment,
        options: NodeOptions,
    ) -> impl Future<Output = Result<Node, StartError>> + Send {
        boxed(async move {
            let spaces = file_systems(environment.disk.as_ref()).await;
            if let Some(total_bytes) = spaces.iter().map(|space| space.total_bytes).min() {
                config.limits = config.limits.for_disk(total_bytes);
            }
            let opened = data_dir::open(&config, &environment.disk, environment.clock.wall_ms());
            let (mut store, mut logs) = opened.await?;
            environment.disk = data_dir::own_files(environment.disk);
            let (log, jobs) = channel(QUEUE_JOBS);
            let (disk, clock) = (environment.disk.clone(), environment.clock.clone());
            let space = SpaceMonitor::new(disk, clock, config.limits.disk_reserve_bytes).await;
            let node = NodeResources {
                options,
                ..NodeResources::new(config, environment, log.downgrade(), space.status())
            };
            logs.entry(SYSTEM).or_default();
            let mut pipelines = Vec::new();
            for (shard, restored) in logs {
                let recovered = RecoveredShard::open(&node, shard, restored, &mut store).await?;
                pipelines.push(Pipeline::new(&node, recovered, log.clone()));
            }
            // Opening may have changed the logs. The changes are durable before the node sends a message.
            store.commit().await?;
            let writer = Writer::new(&node, store, jobs);
            Ok(start_tasks(node, pipelines, writer, space))
        })
    }
}

/// Starts the tasks of all replicas, and those of the node.
fn start_tasks(
    node: NodeResources,
    pipelines: Vec<Pipeline>,
    mut writer: Writer,
    space: SpaceMonitor,
) -> Node {
    let (mut shards, mut replicas) = (BTreeMap::new(), BTreeMap::new());
    for pipeline in pipelines {
        writer.attach(pipeline.writer_link());
        let (shard, tasks) = pipeline.start();
        replicas.insert(shard.id, tasks);
        shards.insert(shard.id, Arc::new(shard));
    }
    let mut common = Tasks::default();
    common.spawn(writer.run());
    common.spawn(space.run());
    let (environment, link) = (&node.environment, node.link.clone());
    let shared = NodeShared {
        observer: environment.observer.clone(),
        config: node.config.clone(),
        disk: environment.disk.clone(),
        clock: environment.clock.clone(),
        warnings: LogLimit::new(environment.clock.clone()),
        failure: node.failure.clone(),
        findings: node.findings.clone(),
        space: node.space.clone(),
        system: shards.remove(&SYSTEM).expect("every node has this replica"),
        data: RwLock::new(shards),
        change_turn: Semaphore::new(1),
        queries: OnceLock::new(),
        relay: Arc::downgrade(&node.relay),
        calls: Arc::downgrade(&node.calls),
        remote_writes: Arc::downgrade(&node.remote_writes),
        claims: ClaimBoard::new(BTreeMap::new()),
        zone: Mutex::new(node.options.zone.clone()),
        half_removed: Mutex::default(),
        copied_bytes: 0.into(),
        tags: (environment.rng.fork("tags").next_u64(), 0.into()),
        tasks: Mutex::new(Some(NodeTasks {
            replicas,
            common,
            resources: Arc::new(node),
        })),
    };
    let started = Node {
        inner: Arc::new(shared),
    };
    link.connect(&started);
    started
}
