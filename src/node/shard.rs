//! The shards of a cluster, and the handle by which a node reaches its replica of one.

use std::collections::BTreeSet;

use crate::{
    cluster::Roster,
    env::task::{Sender, watch},
    lsm::LsmError,
    machine::{MachineError, Reader, SHARDS_MAX},
    node::{
        ShardStatus,
        data_dir::shard_dir,
        replica::{inbox::Inbox, inputs::LocalRequest},
        status::StatusCell,
    },
    raft::RoleName,
    types::{NodeId, ShardId},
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

/// The connections from a node's handle to the tasks of a replica.
pub(super) struct Shard {
    pub id: ShardId,
    pub requests: Sender<LocalRequest>,
    pub peers: Inbox,
    pub board: StatusCell,
    pub reader: Reader,
    pub roster: watch::Receiver<Roster>,
    pub pending_roster: watch::Receiver<Roster>,
    pub low_on_space: watch::Receiver<BTreeSet<NodeId>>,
    pub damage: watch::Receiver<Option<String>>,
}

impl Shard {
    /// Returns the status of the replica.
    pub fn status(&self) -> ShardStatus {
        ShardStatus {
            shard: self.id,
            roster: self.roster.borrow().clone(),
            followers: match self.board.read().role {
                RoleName::Leader => self.board.followers().clone(),
                _ => Default::default(),
            },
            raft: self.board.read(),
            revision: self.reader.revision(),
            compacted: self.reader.compacted(),
            low_on_space: self.low_on_space.borrow().clone(),
            alarms: self.reader.settings().alarms.clone(),
            damage: self.damage.borrow().clone(),
            lsm: self.reader.stats(),
        }
    }
}
