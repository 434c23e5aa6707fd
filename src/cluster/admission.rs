//! The rules by which a node accepts peers.
//!
//! A node accepts a peer that no list mentions yet if the peer follows a committed list and says where it is
//! reachable. A server must process entries and vote requests of servers that are not in its latest
//! configuration (thesis §4.2.1): otherwise a majority that it belongs to might never elect a leader. A founder
//! that another founder does not list is an error in the configuration, and is rejected.
//!
//! A permanent rejection states a finding, and advises nothing. The node that rejects may be the outdated one: after a
//! restore, a survivor of the old cluster takes the restored majority for members that have lost their disks.

use self::RejectionKind::{Dismissed, Temporary};
use super::ClusterView;
use crate::types::{Endpoint, NodeId};

/// The first message of a stream: identifies the sender and the intended receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The sender's cluster.
    pub cluster: u64,
    /// The sender.
    pub from: NodeId,
    /// The intended receiver.
    pub to: NodeId,
    /// See [`ClusterView::founders_digest`].
    pub founders_digest: u64,
    /// The id of the sender's data directory.
    pub data_dir_id: u64,
    /// The sender's URL for the other members, if it knows one.
    pub peer: Option<Endpoint>,
}

/// A rejected peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerRejected {
    /// The reason; identifies both sides.
    pub reason: String,
    /// True if the peer will never be accepted again: it was removed, or has lost its disk.
    pub is_permanent: bool,
}

/// The refusal of a stream. Released functions return it as a [`PeerRejected`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerRejection {
    /// The consequence for the sender.
    pub kind: RejectionKind,
    /// The explanation for an operator; identifies both sides.
    pub reason: String,
}

/// The consequence of a rejection. The numbers are its codes between peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionKind {
    /// The sender tries again.
    Temporary = 0,
    /// It was removed, or has lost its disk. It stops when a majority says so.
    Dismissed = 1,
    /// Another process runs as the same member. The sender exits.
    SecondProcess = 2,
    /// `force-new-cluster` has replaced its cluster. It stops for good.
    Replaced = 3,
}

impl RejectionKind {
    /// Returns a rejection of this kind.
    pub fn because(self, reason: String) -> PeerRejection {
        PeerRejection { kind: self, reason }
    }
}

impl From<PeerRejection> for PeerRejected {
    fn from(PeerRejection { kind, reason }: PeerRejection) -> Self {
        let is_permanent = kind != RejectionKind::Temporary;
        PeerRejected {
            reason,
            is_permanent,
        }
    }
}

impl ClusterView {
    /// Returns the first message of a stream to `to`.
    pub fn hello(&self, to: NodeId) -> Hello {
        Hello {
            cluster: self.cluster,
            from: self.node,
            to,
            founders_digest: self.founders_digest,
            data_dir_id: self.data_dir_id,
            peer: self.peer_url.clone(),
        }
    }

    /// Checks the first message of a stream and returns the sender's id.
    pub(super) fn check(&self, hello: &Hello) -> Result<NodeId, PeerRejection> {
        let from = hello.from;
        // Formatted only for a rejection: a simulated network calls this for every frame.
        let receiver = || format!("node {} of cluster {:x}", self.node.0, self.cluster);
        let sender = || format!("node {} of cluster {:x}", from.0, hello.cluster);
        if hello.cluster != self.cluster {
            return Err(Temporary.because(format!(
                "this is {}, but {} connects: correct `cluster` or the addresses. With etcd's settings, a \
                 new member needs --initial-cluster-state=existing and a data directory that it has not used",
                receiver(),
                sender()
            )));
        }
        if hello.to != self.node {
            return Err(Temporary.because(format!(
                "this is {}, but {} connects to node {}: unless that is being replaced, correct the addresses in `members`",
                receiver(),
                sender(),
                hello.to.0
            )));
        }
        // A configured list may omit a member by mistake; a replicated one does not.
        if self.founders_digest == 0 && self.agreed.was_removed(from) {
            return Err(Dismissed.because(format!("{} was removed from the cluster", sender())));
        }
        if self.data_dirs(from).any(|id| id != hello.data_dir_id) {
            return Err(Dismissed.because(format!(
                "{} has lost its disk, and with it its votes and acknowledged entries; or either it or {} has \
                 data from before a restore",
                sender(),
                self.node
            )));
        }
        let follows_committed_list = hello.founders_digest == 0 && hello.peer.is_some();
        let is_peer =
            self.member(from).is_some() || self.is_unlisted(from) && follows_committed_list;
        if from == self.node || !is_peer {
            return Err(Temporary.because(format!(
                "{} is not a peer of {}: add it with `sicli cluster add`, or correct `members`",
                sender(),
                receiver()
            )));
        }
        let is_comparable = hello.founders_digest != 0 && self.founders_digest != 0;
        // A restarted node has not applied its log before there is a leader, and its configuration may have been edited.
        let is_introduced = self.pending.get(from).is_some_and(|member| member.started);
        if is_comparable && !is_introduced && hello.founders_digest != self.founders_digest {
            return Err(Temporary.because(format!(
                "{} and {} have different initial members: make `members` the same",
                sender(),
                receiver()
            )));
        }
        Ok(from)
    }
}
