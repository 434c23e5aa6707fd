//! The start of a node: opens its data directory and its shards, then starts their tasks.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use sisyphus_env::task::boxed;

use crate::{
    env::{
        LogLimit, rare,
        task::{Receiver, Sender, Tasks, channel},
    },
    node::{
        Environment, Failure, LogStore, Node, NodeConfig, StartError, data_dir,
        disk_space::SpaceMonitor,
        host::{NodeShared, SHARDS, Shard},
        log_store::{
            reopen::LogReopener,
            writer::{Writer, WriterJob},
        },
        replica::{
            Replica,
            applier::Applier,
            inbox::inbox,
            inputs::{Inputs, StageCompletion},
            open::{COMPLETIONS, ReplicaParts, WRITER_JOBS},
            outbox::Outbox,
            sent_answers::SentAnswers,
        },
    },
    raft::Restored,
    types::ShardId,
};

/// Maximum number of requests that wait for a replica. Further callers wait until there is room, within their
/// deadlines.
const REQUESTS: usize = 1_024;

/// A node whose tasks have not started.
struct NodeBuilder<'a> {
    config: &'a NodeConfig,
    environment: &'a Environment,
    failure: Failure,
    space: SpaceMonitor,
    /// The input of the log writer.
    writer: Sender<WriterJob>,
    /// The shards that are open, as seen by callers.
    shards: BTreeMap<ShardId, Shard>,
    /// The pipelines of the open shards.
    pipelines: Vec<Pipeline>,
    /// The replicas that the log writer reports to.
    written: BTreeMap<ShardId, (Outbox, Sender<StageCompletion>)>,
}

/// The stages of a shard, each of which becomes a task.
struct Pipeline {
    replica: Replica,
    inputs: Inputs,
    applier: Applier,
    /// The applier's way to the replica.
    completions: Sender<StageCompletion>,
}

impl Node {
    /// Starts a node on its data directory, which may be empty.
    pub fn start(
        mut config: NodeConfig,
        environment: Environment,
    ) -> impl Future<Output = Result<Node, StartError>> + Send {
        boxed(async move {
            if let Some(space) = environment.disk.space().await {
                config.limits = config.limits.for_disk(space.total_bytes);
            }
            let (mut store, mut logs) = data_dir::open(&config, &environment.disk).await?;
            let (writer, jobs) = channel(WRITER_JOBS * SHARDS.len());
            let (disk, clock) = (environment.disk.clone(), environment.clock.clone());
            let reserve_bytes = config.limits.disk_reserve_bytes;
            let mut builder = NodeBuilder {
                config: &config,
                environment: &environment,
                failure: Failure::default(),
                space: SpaceMonitor::new(disk, clock, reserve_bytes).await,
                writer,
                shards: BTreeMap::new(),
                pipelines: Vec::new(),
                written: BTreeMap::new(),
            };
            for shard in SHARDS {
                let log = logs.remove(&shard).unwrap_or_default();
                builder.open_shard(shard, log, &mut store).await?;
            }
            // Opening may have changed the logs. The changes are durable before the node sends a message.
            store.commit().await?;
            Ok(builder.start_tasks(store, jobs))
        })
    }
}

impl NodeBuilder<'_> {
    /// Opens a shard, whose log the log store has restored.
    async fn open_shard(
        &mut self,
        shard: ShardId,
        log: Restored,
        store: &mut LogStore,
    ) -> Result<(), StartError> {
        let parts = ReplicaParts {
            outbox: self.outbox(shard),
            config: self.config,
            environment: self.environment,
            writer: self.writer.clone(),
            failure: self.failure.clone(),
            space: self.space.status(),
        };
        let (replica, applier) = parts.open(log, store).await?;
        let (completions, completed) = channel(COMPLETIONS);
        let (requests, requested) = channel(rare::bound("requests to a replica", REQUESTS, 1));
        let (peers, received) = inbox();
        let inputs = Inputs {
            completions: completed,
            peers: received,
            requests: requested,
        };
        let handle = Shard::new(&replica, &applier, requests, peers);
        self.shards.insert(shard, handle);
        let outbox = applier.outbox.clone();
        self.written.insert(shard, (outbox, completions.clone()));
        self.pipelines.push(Pipeline {
            replica,
            inputs,
            applier,
            completions,
        });
        Ok(())
    }

    fn outbox(&self, shard: ShardId) -> Outbox {
        Outbox {
            cluster: self.config.cluster,
            node: self.config.node,
            shard,
            transport: self.environment.transport.clone(),
            observer: self.environment.observer.clone(),
            answers: SentAnswers::default(),
        }
    }

    /// Starts the tasks of all shards and the log writer, which takes its jobs from `jobs`.
    fn start_tasks(self, store: LogStore, jobs: Receiver<WriterJob>) -> Node {
        let mut tasks = Tasks::default();
        for pipeline in self.pipelines {
            tasks.spawn(pipeline.applier.run(pipeline.completions));
            tasks.spawn(pipeline.replica.run(pipeline.inputs));
        }
        let writer = Writer {
            store,
            jobs,
            shards: self.written,
            failure: self.failure.clone(),
            reopener: LogReopener {
                disk: self.environment.disk.clone(),
                clock: self.environment.clock.clone(),
                dir: data_dir::LOG_DIR,
                segment_bytes: self.config.limits.segment_bytes,
            },
        };
        tasks.spawn(writer.run());
        let space = self.space.status();
        tasks.spawn(self.space.run());
        Node {
            inner: Arc::new(NodeShared {
                observer: self.environment.observer.clone(),
                config: self.config.clone(),
                disk: self.environment.disk.clone(),
                clock: self.environment.clock.clone(),
                warnings: LogLimit::new(self.environment.clock.clone()),
                failure: self.failure,
                space,
                shards: self.shards,
                tags: (self.environment.rng.fork("tags").next_u64(), 0.into()),
                tasks: Mutex::new(Some(tasks)),
            }),
        }
    }
}
