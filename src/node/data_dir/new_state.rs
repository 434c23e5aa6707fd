//! The data directory of a founder that receives a state before its first start.
//!
//! The state machine stands at some position of the log, and the log begins after it, as if a snapshot of that entry had
//! been installed. A mark in the data directory exists until everything is durable. No node starts on a marked
//! directory, and the next attempt begins again.

use std::sync::Arc;

use super::{
    identity::{self, Claim, IdentityError},
    names, owner,
    replicas::with_directory,
};
use crate::{
    cluster::Members,
    config::Limits,
    env::Disk,
    machine::MachineError,
    node::{
        LOG_DIR, LogStore, NodeConfig, StartError,
        files::{create_mark, remove_files},
        shard::{SYSTEM, shard_dir},
    },
    raft::{Base, HardState, Persist},
    types::{NodeId, ShardId},
};

/// The file that marks an unfinished state.
pub(super) const MARK: &str = "IMPORTING";

/// The file that marks an unfinished migration from release 0.1 (`migration/format1/target`).
pub(super) const MIGRATION_MARK: &str = "MIGRATING";

/// The shard that receives the data.
const SHARD: ShardId = SYSTEM;

/// An empty data directory that belongs to a founder.
pub(super) struct NewDataDir {
    pub disk: Arc<dyn Disk>,
    config: NodeConfig,
}

/// Returns the error of a node that cannot use its data directory. The marks are foreign files for nodes.
pub(super) fn explain(error: IdentityError) -> StartError {
    match error {
        IdentityError::Foreign(name) if name == MARK || name == MIGRATION_MARK => {
            StartError::UnfinishedImport
        }
        other => other.into(),
    }
}

impl NewDataDir {
    /// Claims and marks the data directory. Errors: the node is not a founder, or has already started on the directory.
    pub async fn begin(
        mut config: NodeConfig,
        disk: Arc<dyn Disk>,
    ) -> Result<NewDataDir, StartError> {
        if config.founders.get(config.node).is_none() {
            let ids: Vec<u64> = config.founders.iter().map(|member| member.id.0).collect();
            return Err(StartError::NotMember(config.node.0, format!("{ids:?}")));
        }
        if let Some(space) = disk.space().await {
            config.limits = config.limits.for_disk(space.total_bytes);
        }
        let known = [names(), vec![MARK.to_owned()]].concat();
        if identity::claim(disk.as_ref(), owner(&config), &known).await? == Claim::Standing {
            return Err(StartError::NotEmpty);
        }
        let disk = super::own_files(disk);
        create_mark(&disk, MARK, "the first state is being written").await?;
        // Those of an earlier attempt, or of a first start that did not complete and has promised nothing.
        for dir in [LOG_DIR, &shard_dir(SHARD)] {
            remove_files(&disk, dir).await?;
        }
        for shard in Vec::from_iter(with_directory(&disk.list("").await?)) {
            remove_files(&disk, &shard_dir(shard)).await?;
        }
        Ok(NewDataDir { disk, config })
    }

    /// The directory of the state machine.
    pub fn state_dir(&self) -> String {
        shard_dir(SHARD)
    }

    /// The node's limits, for a disk of this size.
    pub fn limits(&self) -> &Limits {
        &self.config.limits
    }

    /// The founder.
    pub fn node(&self) -> NodeId {
        self.config.node
    }

    /// The members of the new cluster.
    pub fn founders(&self) -> &Members {
        &self.config.founders
    }

    /// Writes the log, which begins after the durable state, and lets the node start.
    pub async fn complete(self, base: Base) -> Result<(), StartError> {
        self.complete_with(base, Vec::new()).await
    }

    /// Does the same with the logs of data shards.
    pub async fn complete_with(
        self,
        base: Base,
        shards: Vec<(ShardId, Base)>,
    ) -> Result<(), StartError> {
        let NewDataDir { disk, config } = self;
        let segment_bytes = config.limits.segment_bytes;
        let (mut store, _) = LogStore::open(disk.clone(), LOG_DIR, segment_bytes).await?;
        for (shard, base) in [(SHARD, base)].into_iter().chain(shards) {
            let persist = Persist {
                hard_state: Some(HardState {
                    term: base.at.term,
                    vote: None,
                }),
                reset: Some(base),
                ..Persist::default()
            };
            store.append(shard, &persist);
        }
        store.commit().await?;
        // Before the confirmation: without a mark and without a confirmed owner, the attempt can still be repeated.
        disk.remove(MARK).await?;
        disk.sync_dir("").await?;
        identity::confirm(disk.as_ref()).await?;
        Ok(())
    }
}

/// Returns the error of the state machine.
pub(super) fn failed(error: MachineError) -> StartError {
    StartError::Machine {
        shard: SHARD,
        error,
    }
}
