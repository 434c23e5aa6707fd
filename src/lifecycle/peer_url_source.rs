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
        let listed = members.get(own.id);
        let peer = match (self, listed.and_then(|it| it.peer.clone()), &own.peer) {
            // The scheme tells the others whether this node has certificates.
            (PeerUrlSource::List, Some(listed), Some(configured)) => {
                Some(listed.with_scheme(configured.scheme))
            }
            _ => own.peer.clone(),
        };
        // A name that is taken would keep the rest of the entry from being published.
        let is_taken = members.named(&own.name).is_some_and(|it| it.id != own.id);
        let name = match (self, listed) {
            (PeerUrlSource::List, Some(listed)) if is_taken && listed.started => &listed.name,
            _ => &own.name,
        };
        Member {
            name: name.clone(),
            peer,
            ..own.clone()
        }
    }
}
