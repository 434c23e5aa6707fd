//! The start of a node: opens its data directory and its replicas, then starts their tasks.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use sisyphus_env::{GroupKind, movable, task::boxed};

use super::upkeep;
use crate::{
    env::{
        LogLimit,
        task::{Tasks, channel, watch},
    },
    node::{
        Environment, Node, NodeConfig, NodeOptions, Sharding, StartError, data_dir,
        disk_space::{SpaceMonitor, file_systems},
        host::{NodeShared, claims::ClaimBoard},
        log_store::{
            reopen::LogReopener,
            writer::{QUEUE_JOBS, Writer},
        },
        replica::{open::Pipeline, recovery::RecoveredShard, resources::NodeResources},
        shard::SYSTEM,
        sharding::TurnTransport,
    },
};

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
            let node = NodeResources::new(
                config,
                options,
                &environment,
                log.downgrade(),
                space.status(),
            );
            let node = Arc::new(node);
            let transport = Arc::new(TurnTransport::new(environment.transport));
            let restored = logs.remove(&SYSTEM).unwrap_or_default();
            let recovered = RecoveredShard::open(&node, SYSTEM, restored, &mut store).await?;
            let mut data = Vec::new();
            for (shard, restored) in logs {
                data.push(RecoveredShard::open(&node, shard, restored, &mut store).await?);
            }
            // Opening may have changed the logs. The changes are durable before a replica exists.
            store.commit().await?;
            let system = Pipeline::new(&node, recovered, log.clone(), transport.clone());
            let sharding = Sharding::new(node.clone(), transport);
            let assemble = |recovered| sharding.assemble(recovered, log.clone());
            let data = Vec::from_iter(data.into_iter().filter_map(assemble));
            let limits = &node.config.limits;
            let reopener = LogReopener {
                disk: node.disk.clone(),
                clock: node.clock.clone(),
                segment_bytes: limits.segment_bytes,
            };
            let mut writer = Writer::new(store, reopener, jobs, limits, node.failure.clone());
            writer.attach(system.writer_link());
            for pipeline in data {
                writer.attach(pipeline.writer_link());
                sharding.start(pipeline);
            }
            let (marked, is_marked) = watch::channel(false);
            let mut common = Tasks::default();
            common.spawn(movable(GroupKind::LogWriter, writer.run()));
            common.spawn(space.run());
            common.spawn(upkeep::run(node.clone(), sharding.clone(), marked));
            sharding.start(system);
            let inner = Arc::new(NodeShared {
                sharding,
                warnings: LogLimit::new(node.clock.clone()),
                claims: ClaimBoard::new(BTreeMap::new()),
                tags: (node.rng.fork("tags").next_u64(), 0.into()),
                is_marked,
                tasks: Mutex::new(Some(common)),
                node,
            });
            Ok(Node { inner })
        })
    }
}
