//! The ids of shards, and their directories.

use crate::{
    lsm::LsmError,
    machine::{MachineError, SHARDS_MAX},
    types::ShardId,
};

/// The shard of the system group. Every node has a replica of it, and is a member of the cluster for as long as it does.
pub(super) const SYSTEM: ShardId = ShardId(0);

/// Returns the ids that data shards can have.
pub(super) fn data_shards() -> impl Iterator<Item = ShardId> {
    (1..=SHARDS_MAX).map(ShardId)
}

/// Returns the data shard whose damaged file an error names; `None` if it names none.
pub(super) fn owner_of_file(error: &MachineError) -> Option<ShardId> {
    let MachineError::Storage(LsmError::Corrupt { file, .. }) = error else {
        return None;
    };
    let (dir, _) = file.split_once('/')?;
    data_shards().find(|shard| shard_dir(*shard) == dir)
}

/// The beginning of the name of a state machine's directory. The shard follows.
pub(super) const SHARD_DIR_PREFIX: &str = "shard-";

/// Returns the directory of a shard's state machine.
pub(super) fn shard_dir(shard: ShardId) -> String {
    format!("{SHARD_DIR_PREFIX}{}", shard.0)
}
