//! The errors that keep a node from starting on its data directory.

use thiserror::Error;

use crate::{
    env::DiskError,
    machine::MachineError,
    node::{
        IdentityError, LogStoreError,
        shard::{SYSTEM, shard_dir},
    },
    types::{LogPosition, ShardId},
};

/// An error that prevents a node from starting.
#[derive(Clone, Debug, Error)]
pub enum StartError {
    /// The data directory does not belong to this node.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The disk returned an error.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The Raft log cannot be read.
    #[error(transparent)]
    Log(#[from] LogStoreError),
    /// The state machine cannot be read.
    #[error("{shard}: {error}")]
    Machine {
        /// The shard.
        shard: ShardId,
        /// The error of the state machine.
        error: MachineError,
    },
    /// The node has started before, but its log is missing.
    #[error(
        "the data directory has no files in `{0}`, which contains this node's votes and acknowledged \
         entries: replace this node, or restore a backup if no majority is left without it"
    )]
    LogIsGone(&'static str),
    /// The state machine lacks entries that were removed from the log.
    #[error(
        "{shard}: the log begins after {base} but the state machine contains only the entries up to {applied}: \
         files are missing in `{dir}`, or the end of `{dir}/manifest`; replace this node",
        dir = shard_dir(*.shard)
    )]
    Gap {
        /// The shard.
        shard: ShardId,
        /// The position after which the log begins.
        base: LogPosition,
        /// The last entry in the state machine.
        applied: LogPosition,
    },
    /// A replica of the node has needed too many repairs.
    #[error(
        "{0}; this would be the third repair of the shard within a day, so memory or disk of this machine are suspect: keep \
         the data directory for analysis, and replace the node; to allow another repair, remove the files `damaged/repair-*`"
    )]
    Fenced(String),
    /// A new cluster cannot be created from a corrupt state.
    #[error(
        "{0}: the state of this node is corrupt and must not be used; select another survivor, or restore \
         a backup if there is none"
    )]
    WrongSurvivor(String),
    /// An import, a restore or a migration into the data directory was interrupted.
    #[error(
        "an import, a restore or a migration into the data directory did not complete: repeat `sisyphus import`, \
         `sicli backup restore` or `sisyphus migrate`"
    )]
    UnfinishedImport,
    /// An import or a restore needs an empty data directory.
    #[error("the data directory has data already: use an empty one")]
    NotEmpty,
    /// The data directory is empty.
    #[error("the data directory is empty: there is no node to continue with; correct `data_dir`")]
    NothingToRecover,
    /// The node cannot be the only voter.
    #[error("{shard}: node {node} cannot be the only voter: {}", why_not_alone(*.shard))]
    CannotRecover {
        /// The shard.
        shard: ShardId,
        /// The node.
        node: u64,
    },
    /// The node is not among the configured founders.
    #[error("node {0} is not among the members {1}: correct `node` or `members`")]
    NotMember(u64, String),
    /// The node was removed from the cluster permanently.
    #[error(
        "node {0} was removed from the cluster: to bring this machine back, empty its data \
         directory"
    )]
    Removed(u64),
    /// A majority of the members permanently rejects this node: it is not a member, or has lost its votes.
    #[error(
        "this node cannot continue as a member; the others report: {0}. If they serve requests without this node \
         (`sicli cluster status`), empty its data directory and start it with --join; with etcd's flags, remove and add \
         its member, and start it with --initial-cluster-state=existing. If they do not, keep the data of all nodes"
    )]
    Dismissed(String),
}

/// Returns the reason why a survivor cannot continue alone with a shard, and the remedy.
fn why_not_alone(shard: ShardId) -> &'static str {
    match shard {
        SYSTEM => {
            "it does not vote, or has lost log entries; select another survivor, or accept the loss of the damaged entries with `sisyphus force-new-cluster --skip-damaged-entries`"
        }
        _ => {
            "the shards of one node do not end at one revision; start a majority of the nodes, or save the survivors with `sicli backup save DESTINATION --survivor DATA_DIR` and restore a backup (docs/backup.md)"
        }
    }
}
