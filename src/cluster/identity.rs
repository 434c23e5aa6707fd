//! A cluster is identified by the data directories of its members.
//!
//! Names and member ids repeat: two clusters with the default name both have a node 1. The id of a data directory is random,
//! and every member publishes its own in the replicated list. So each stream states the directory that its sender expects at
//! the other end, and the receiver compares:
//!
//! | the sender expects | the sender is | the receiver |
//! |---|---|---|
//! | this directory | a peer | applies the other rules (`admission.rs`) |
//! | none: the member has never started | a peer, or a rival (`rivals.rs`) | does the same |
//! | none, although both have published their own | a stranger, if the receiver lacks its directory too | rejects it |
//! | the one from before `force-new-cluster` | a member of the replaced cluster | tells it so, and it stops for good |
//! | any other | a stranger, or the peer of a lost disk | rejects it, and gives way if it is alone and empty |
//!
//! A restore, an import and `force-new-cluster` draw new ids. A copy that is forced for a test is never called by the members of
//! its original, so it cannot stop them.
//!
//! A UUID of the cluster in its first log entry would tell the same. It would need a new cluster version, and would not protect
//! a cluster until its last member is upgraded.

use super::{ClusterView, Hello, PeerRejection, RejectionKind};
use crate::types::NodeId;

/// What a sender states beside its [`Hello`]. Release 0.3 states none of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatedIds {
    /// The number that its process has drawn.
    pub process: Option<u64>,
    /// The id of the data directory that its list has for the receiver.
    pub receiver_dir: Option<u64>,
    /// True if its committed list has its own directory.
    pub is_published: bool,
}

/// The evidence that something else has the place of this node. Each is a sentence for the operator.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdentityReports {
    /// Another process runs as this member.
    pub original: Option<String>,
    /// A member has been forced into a new cluster.
    pub successor: Option<String>,
    /// A caller knows this member with another data directory.
    pub predecessor: Option<String>,
}

impl ClusterView {
    /// Returns the ids of the data directory that a member has published, the newest first. The pending list counts as well,
    /// because only the member itself publishes its directory.
    ///
    /// A list from before this node was added does not count. The node passes through such lists while it reads the log, and
    /// the survivor of a forced cluster has had another directory in them.
    pub(super) fn data_dirs(&self, id: NodeId) -> impl Iterator<Item = u64> {
        let lists = [&self.pending, &self.agreed].into_iter();
        let lists = lists.filter(|it| it.get(self.node).is_some() || it.was_removed(self.node));
        let ids = lists.filter_map(move |members| Some(members.get(id)?.data_dir_id));
        ids.filter(|data_dir_id| *data_dir_id != 0)
    }

    /// Returns true if the committed list has this node's directory.
    pub(super) fn is_published(&self) -> bool {
        (self.agreed.get(self.node)).is_some_and(|own| own.data_dir_id == self.data_dir_id)
    }

    /// Returns true if a sender and this node have published their directories in different logs. In a common log, the one
    /// that came later would know the directory of the other. A sender that is not listed at all is a case for `rivals.rs`.
    pub(super) fn has_other_log(&self, hello: &Hello, stated: StatedIds) -> bool {
        let is_unknown =
            stated.receiver_dir.is_none() && self.data_dirs(hello.from).next().is_none();
        let is_listed =
            self.agreed.get(hello.from).is_some() || self.pending.get(hello.from).is_some();
        is_listed && is_unknown && stated.is_published && self.is_published()
    }

    /// Returns the data directory that a sender expects of this member, unless it is the present one.
    pub(super) fn other_dir(&self, hello: &Hello, stated: StatedIds) -> Option<u64> {
        let is_addressed = hello.cluster == self.cluster && hello.to == self.node;
        (stated.receiver_dir).filter(|expected| is_addressed && *expected != self.data_dir_id)
    }
}

impl PeerRejection {
    /// Returns the rejection of a member of the cluster that the receiver has replaced.
    pub(super) fn replaced(Hello { to, .. }: &Hello) -> PeerRejection {
        RejectionKind::Replaced.because(format!(
            "the cluster was replaced by `force-new-cluster` on {to}"
        ))
    }

    /// Returns the rejection of a sender that has started in another cluster than the receiver.
    pub(super) fn of_other_log(Hello { from, to, .. }: &Hello) -> PeerRejection {
        RejectionKind::Temporary.because(format!(
            "{from} and {to} have started in two clusters of the same name: correct the addresses of the members"
        ))
    }

    /// Returns the rejection of a sender that knows the receiver with another data directory.
    pub(super) fn stranger(Hello { from, to, .. }: &Hello) -> PeerRejection {
        RejectionKind::Temporary.because(format!(
            "{from} knows {to} with another data directory: it belongs to another cluster, or one of them has lost its \
             disk or has data from before a restore. Keep the data of the members that serve requests together"
        ))
    }
}
