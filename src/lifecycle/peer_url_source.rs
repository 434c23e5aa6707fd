//! The choice between the configured peer URL of a node and the listed one.

use crate::cluster::{Member, Members};

/// The source of the peer URL that a node publishes.
#[derive(Clone, Copy, Debug)]
pub(super) enum PeerUrlSource {
    /// The node has moved if the list has another one.
    Configuration,
    /// The configured address counts only if the list has none.
    List,
}

impl PeerUrlSource {
    /// Returns the entry that `members` should have for the node that is configured as `own`.
    pub fn entry(self, own: &Member, members: &Members) -> Member {
        let listed = members.get(own.id).and_then(|listed| listed.peer.clone());
        let peer = match (self, listed, &own.peer) {
            // The scheme tells the others whether this node has certificates.
            (PeerUrlSource::List, Some(listed), Some(configured)) => {
                Some(listed.with_scheme(configured.scheme))
            }
            _ => own.peer.clone(),
        };
        Member {
            peer,
            ..own.clone()
        }
    }
}
