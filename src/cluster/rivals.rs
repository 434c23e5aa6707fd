//! The recognition of a second cluster with the same name.
//!
//! An operator who lists further members in the configuration does not grow a cluster. If the new nodes reach no old one at their
//! first start, and are a majority of the longer list, they bootstrap a cluster of their own, and wait in it for the old nodes.
//! Its leader would overwrite their logs, because a node accepts peers that it does not know yet (`admission`).
//!
//! The lists tell the two clusters apart. A member that a list lacks was added later, so its own list is newer, and cannot have
//! forgotten that the receiver has started.

use super::{ClusterView, Members};
use crate::types::NodeId;

/// The statement of a stream's sender that the receiver has never started in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotStartedClaim {
    /// True if the sender is an initial member of that cluster.
    pub is_initial: bool,
}

impl ClusterView {
    /// Returns true if the newest list has this node, and says that `other` has never started.
    pub(super) fn awaits(&self, other: NodeId) -> bool {
        let newest = self.newest();
        newest.get(self.node).is_some() && newest.get(other).is_some_and(|it| !it.started)
    }

    /// Returns true if the claim of `from` contradicts this node's log. Learned members do not count: they may be the rival's.
    pub(super) fn is_rival(&self, from: NodeId, claim: NotStartedClaim) -> bool {
        let excludes = |list: &Members| {
            let has_started = list.get(self.node).is_some_and(|own| own.started);
            has_started && list.get(from).is_none() && !list.was_removed(from)
        };
        // The cluster may never have committed a pending list, but each one has known all initial members.
        self.pending.get(from).is_none()
            && (excludes(&self.agreed) || claim.is_initial && excludes(&self.pending))
    }
}
