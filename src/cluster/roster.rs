//! The membership as of one log entry.

use serde::Serialize;

use super::Members;
use crate::{
    raft::{Aim, Membership},
    types::{LogPosition, NodeId},
};

/// The membership as of one log entry: voters and learners with their names and addresses. It describes both
/// the membership that is applied and the one that is pending in a node's log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Roster {
    /// The last entry that changed the membership, or the last entry in the snapshot that contained it.
    /// The default position stands for the founding membership.
    pub since: LogPosition,
    /// Voters and learners. With shards, the voters include the full members that do not vote in shard 0 for now.
    pub membership: Membership,
    /// Names, addresses and state of the members.
    pub members: Members,
}

impl Roster {
    /// Returns true if a member was added as a voter, and is still catching up.
    #[doc(hidden)]
    pub fn awaits_promotion(&self, id: NodeId) -> bool {
        self.membership.learners.get(&id) == Some(&Aim::Vote)
    }
}
