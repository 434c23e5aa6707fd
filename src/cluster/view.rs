//! The knowledge of one node about its cluster: the members and the addresses at which they may be.
//!
//! Members move: they restart with new addresses, and the replicated list is updated only afterwards, by a leader that
//! they help to elect. So a node collects all URLs of a member and tries them in turn ([`ClusterView::urls`]).

use std::collections::{BTreeMap, BTreeSet};

use super::{Announcements, Member, Members};
use crate::{
    env::rare,
    types::{Endpoint, NodeId},
};

/// Maximum number of peers in no list to which a node connects.
const UNLISTED_MAX: usize = 16;

/// Everything that a node knows about its cluster: the agreed, pending and learned members, and its own
/// place among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    /// The cluster id.
    pub cluster: u64,
    /// The id of this node.
    pub node: NodeId,
    /// The id of its data directory.
    pub data_dir_id: u64,
    /// Its configured URL for the other members. The lists may still contain an older one.
    pub peer_url: Option<Endpoint>,
    /// The digest of the configured founding membership. Two nodes compare it only while neither knows a
    /// replicated list; 0 once this node does.
    pub founders_digest: u64,
    /// The members in the configuration, identified by name. If all members have moved, only the operator knows their
    /// new addresses, and has entered them there.
    pub configured: Members,
    /// The members in the applied list.
    pub agreed: Members,
    /// The members in the last list of this node's log, if that list is not applied yet.
    pub pending: Members,
    /// The members that another node reported. They count only as far as the agreed list does not know them yet:
    /// a node that replays an old log finds old lists there, and needs a connection to receive the rest.
    pub learned: Members,
    /// The URLs that connected peers have announced.
    pub announced: Announcements,
    /// The members that permanently reject this node, with their reasons.
    pub rejections: BTreeMap<NodeId, String>,
}

impl ClusterView {
    /// Creates the view of a node that knows no members.
    pub fn new(cluster: u64, node: NodeId, data_dir_id: u64) -> ClusterView {
        ClusterView {
            cluster,
            node,
            data_dir_id,
            peer_url: None,
            founders_digest: 0,
            configured: Members::default(),
            agreed: Members::default(),
            pending: Members::default(),
            learned: Members::default(),
            announced: Announcements::default(),
            rejections: BTreeMap::new(),
        }
    }

    /// The URLs of the other members and of accepted peers. Those without a URL are left out.
    pub fn peers(&self) -> BTreeMap<NodeId, Vec<Endpoint>> {
        let mut ids: BTreeSet<NodeId> = self.all().map(|member| member.id).collect();
        ids.extend(
            self.announced
                .peers(rare::bound("the unlisted peers", UNLISTED_MAX, 4), |id| {
                    self.is_unlisted(id)
                }),
        );
        ids.remove(&self.node);
        let peers = ids.into_iter().map(|id| (id, self.urls(id)));
        peers.filter(|(_, urls)| !urls.is_empty()).collect()
    }

    /// Returns the URLs of a peer in the order in which they are tried: those that it has announced, and those in the
    /// lists. The configured one may be years old, so it is tried only until the peer has announced another.
    pub fn urls(&self, id: NodeId) -> Vec<Endpoint> {
        let mut urls: Vec<Endpoint> = self.announced.urls(id).cloned().collect();
        let configured = match (urls.is_empty(), self.member(id)) {
            (true, Some(member)) => self.configured.named(&member.name),
            _ => None,
        };
        let lists = [self.pending.get(id), self.agreed.get(id), self.learned(id)];
        let listed = lists.into_iter().flatten();
        let listed = listed.filter(|member| !self.announced.is_withdrawn(member));
        for member in listed.chain(configured) {
            if let Some(url) = &member.peer
                && !urls.contains(url)
            {
                urls.push(url.clone());
            }
        }
        urls
    }

    /// Returns the other members in a stored list that the configuration places elsewhere, if it does so with this node and with
    /// every member that it names.
    pub(super) fn relocated<'a>(&self, stored: &'a Members) -> Vec<&'a Member> {
        let configured = |member: &Member| self.configured.named(&member.name)?.peer.as_ref();
        let is_elsewhere =
            |member: &&Member| configured(member).is_some_and(|url| !member.listens_at(url));
        let named = stored.iter().filter(|member| configured(member).is_some());
        let (own, others): (Vec<&Member>, Vec<&Member>) =
            named.partition(|member| member.id == self.node);
        let has_moved = (own.first())
            .is_some_and(|own| is_elsewhere(own) && configured(own) == self.peer_url.as_ref());
        let have_others_moved = others.iter().all(is_elsewhere);
        match has_moved && have_others_moved {
            true => others,
            false => Vec::new(),
        }
    }

    /// Returns the most recent URL of a member, or of this node.
    pub(super) fn latest_url(&self, id: NodeId) -> Option<Endpoint> {
        match id == self.node {
            true => self.peer_url.clone(),
            false => self.urls(id).into_iter().next(),
        }
    }

    /// All listed members, in ascending order of precedence. A member may occur several times.
    pub(super) fn all(&self) -> impl Iterator<Item = &Member> {
        let is_current = |member: &&Member| !self.agreed.was_removed(member.id);
        let learned = self.learned.iter().filter(is_current);
        learned.chain(self.agreed.iter()).chain(self.pending.iter())
    }

    /// Returns a member as the list with the highest precedence describes it.
    pub(super) fn member(&self, id: NodeId) -> Option<&Member> {
        let listed = self.pending.get(id).or_else(|| self.agreed.get(id));
        listed.or_else(|| self.learned(id))
    }

    /// Returns the last list in this node's log.
    #[doc(hidden)]
    pub fn newest(&self) -> &Members {
        match self.pending.is_empty() {
            true => &self.agreed,
            false => &self.pending,
        }
    }

    fn learned(&self, id: NodeId) -> Option<&Member> {
        let member = self.learned.get(id);
        member.filter(|_| !self.agreed.was_removed(id))
    }

    /// Returns true if no list mentions the node, so that it may be a new member.
    pub(super) fn is_unlisted(&self, id: NodeId) -> bool {
        self.member(id).is_none() && !self.agreed.was_removed(id)
    }

    /// Returns true if whoever rejects this node as `id` may be a member of another cluster. One stranger of the same name at a
    /// member's address suffices to supply the learned list, and so a whole majority. That list says nothing against this node:
    /// it has not removed it, and a node whose own log has its directory has not lost its disk.
    pub(super) fn may_be_stranger(&self, id: NodeId) -> bool {
        let own_url = self.newest().get(id).and_then(|own| own.peer.as_ref());
        let is_elsewhere = |learned: &Member| !own_url.is_some_and(|url| learned.listens_at(url));
        self.is_published()
            && self.learned.get(self.node).is_some()
            && self.learned.get(id).is_some_and(is_elsewhere)
    }

    /// Returns the reasons for which a majority of the other members permanently rejects this node. A member alone does
    /// not suffice: its address may have passed to someone else, whose reason is among them. If the others have been replaced since this node has
    /// received their list, a majority in a newer learned list counts.
    ///
    /// If this node `is_sole_voter`, the others in its own list are learners. They decide nothing without it, so they alone do
    /// not suffice either.
    pub(super) fn dismissal(&self, is_sole_voter: bool) -> Option<String> {
        let is_listed = |id: &NodeId| self.newest().get(*id).is_some();
        if is_sole_voter && self.rejections.keys().all(is_listed) {
            return None;
        }
        let rejects = |member: &&Member| {
            self.rejections.contains_key(&member.id) && !self.may_be_stranger(member.id)
        };
        let is_majority = |members: &Members| {
            let others = members.iter().filter(|member| member.id != self.node);
            let others: Vec<&Member> = others.collect();
            2 * others.iter().copied().filter(rejects).count() > others.len()
        };
        let own = self.newest();
        // A list without this node is newer as well. Others may date from the time when this node joined.
        let is_newer = self.learned.is_newer_than(own) || self.learned.get(self.node).is_none();
        let is_dismissed = is_majority(own) || is_newer && is_majority(&self.learned);
        is_dismissed.then(|| {
            let reasons: BTreeSet<&str> = self.rejections.values().map(String::as_str).collect();
            Vec::from_iter(reasons).join("; ")
        })
    }
}
