//! The free space on the disks of all members, and its consequences.
//!
//! Every member reports to the others twice a second whether the reserve of its disk is in use
//! (`node/disk_space`). A member that is silent counts as one without space, since it stores nothing. The system group, which
//! has all nodes, carries the reports. Each group draws its own conclusions from them:
//!
//! * If a quorum has space, all requests are accepted. A leader without space transfers its leadership, because
//!   clients depend on its state machine. A follower that has nearly used up its reserve stops writing to its log.
//!   It then has room to receive a snapshot, or to compact what it has.
//! * Otherwise the leader refuses puts. Deletions, compactions and membership changes continue on the reserves.
//!   The last bytes of all members are used for them.
//!
//! The leader of the system group applies the same rule to each shard that a transaction over several slots may write.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use parking_lot::Mutex;

use super::{applier::ApplierJob, group::RaftGroup};
use crate::{
    env::{rare, task::watch},
    machine::stores_values,
    node::disk_space::SpaceStatus,
    raft::Membership,
    rpc::PeerBody,
    types::NodeId,
};

/// The time between two reports, in microseconds.
const REPORT_INTERVAL_US: u64 = 500_000;

/// A member counts as silent after this time without a report, in microseconds.
const SILENCE_US: u64 = 4 * REPORT_INTERVAL_US;

/// The space on the disks of the members, as one of them knows it.
pub(crate) struct ClusterSpace {
    node: NodeId,
    /// The space on this node's disk.
    own: watch::Receiver<SpaceStatus>,
    /// The last reports of the others.
    others: SpaceReports,
    /// The time at which this process started. Members that have not reported since then are not silent at first.
    since_us: u64,
    /// The time of the next report.
    next_report_us: u64,
    /// The content of the last report.
    reported_low: bool,
    /// True while the reserve of this node's disk is nearly used up.
    is_exhausted: bool,
    /// True if a put would need the reserve of some member.
    is_short: bool,
    /// Publishes the members whose reserve is in use.
    low: watch::Sender<BTreeSet<NodeId>>,
}

/// The last reports of the other nodes, for all replicas of this one. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct SpaceReports(Arc<Mutex<BTreeMap<NodeId, SpaceReport>>>);

impl SpaceReports {
    fn get(&self, id: NodeId) -> Option<SpaceReport> {
        self.0.lock().get(&id).copied()
    }

    fn insert(&self, id: NodeId, is_low: bool, at_us: u64) {
        self.0.lock().insert(id, SpaceReport { is_low, at_us });
    }

    /// Forgets the nodes that have left the cluster.
    fn retain(&self, cluster: &Membership) {
        self.0.lock().retain(|id, _| cluster.contains(*id));
    }
}

/// A report of a member.
#[derive(Clone, Copy, Debug)]
struct SpaceReport {
    is_low: bool,
    at_us: u64,
}

impl ClusterSpace {
    /// Creates the state of a process that started at `now_us`.
    pub(super) fn new(
        node: NodeId,
        own: watch::Receiver<SpaceStatus>,
        others: SpaceReports,
        now_us: u64,
    ) -> Self {
        ClusterSpace {
            node,
            own,
            others,
            since_us: now_us,
            next_report_us: now_us,
            reported_low: false,
            is_exhausted: false,
            is_short: false,
            low: watch::Sender::new(BTreeSet::new()),
        }
    }

    /// Returns a receiver of the members whose reserve is in use.
    pub(crate) fn low_members(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.low.subscribe()
    }

    fn is_low(&self, id: NodeId) -> bool {
        match id == self.node {
            true => self.own.borrow().is_low,
            false => self.others.get(id).is_some_and(|report| report.is_low),
        }
    }

    /// Returns true if a member can store more without its reserve.
    fn has_space(&self, id: NodeId, now_us: u64) -> bool {
        let heard_us = match self.others.get(id) {
            _ if id == self.node => now_us,
            Some(report) => report.at_us,
            None => self.since_us,
        };
        !self.is_low(id) && now_us < heard_us.saturating_add(SILENCE_US)
    }

    /// Returns true if a put in a group would need the reserve of some member.
    pub(super) fn is_short_for(&self, membership: &Membership, now_us: u64) -> bool {
        // Silence alone is no reason: then no write is possible, or none needs the silent member.
        membership.electors().any(|id| self.is_low(id))
            && !membership.has_quorum(|id| self.has_space(id, now_us))
    }

    /// Evaluates the reports under the present membership.
    fn update(&mut self, membership: &Membership, now_us: u64) {
        let members = membership.members().into_iter();
        let low: BTreeSet<NodeId> = members.filter(|id| self.is_low(*id)).collect();
        self.is_short = self.is_short_for(membership, now_us);
        if *self.low.borrow() != low {
            self.low.send_replace(low);
        }
    }
}

impl ClusterSpace {
    /// Returns true if this replica leads and must refuse a command for lack of space.
    pub(super) fn refuses(&mut self, group: &mut RaftGroup, command: &Bytes) -> bool {
        if self.own.borrow().is_low != self.reported_low {
            // Many puts can arrive before the next tick.
            self.tick(group);
        }
        let lacks_space = self.is_short && group.is_leader() && stores_values(command);
        if lacks_space {
            rare::probe("a put was refused because the disks were nearly full");
        }
        lacks_space
    }

    /// Returns true while this follower writes nothing to its log, to keep the rest of its reserve. Without a
    /// leader its vote may be needed.
    pub(super) fn spares_disk(&self, group: &RaftGroup) -> bool {
        let has_leader = group.raft.leader().is_some() && !group.is_leader();
        self.is_exhausted && !self.is_short && has_leader
    }

    /// Processes the report of a member.
    pub(super) fn receive(&mut self, group: &RaftGroup, from: NodeId, is_low: bool) {
        let at_us = group.now_us();
        if group.speaks_for_node() {
            self.others.insert(from, is_low, at_us);
            self.others.retain(group.raft.membership());
        }
        self.update(group.raft.membership(), at_us);
    }

    /// Reports this node's space when it is time to, and acts on a lack of it.
    pub(super) fn tick(&mut self, group: &mut RaftGroup) {
        let now_us = group.now_us();
        let SpaceStatus {
            is_low,
            is_exhausted,
            ..
        } = *self.own.borrow();
        self.is_exhausted = is_exhausted;
        if now_us < self.next_report_us && is_low == self.reported_low {
            return;
        }
        self.next_report_us = now_us + REPORT_INTERVAL_US;
        self.reported_low = is_low;
        self.update(group.raft.membership(), now_us);
        if group.speaks_for_node() {
            self.others.retain(group.raft.membership());
            group.broadcast(&PeerBody::SpaceReport(is_low));
        }
        // If the queue is full, the next report repeats this.
        group.applier.offer(ApplierJob::ReclaimSpace(is_low));
        if is_low && group.is_leader() && !group.raft.is_transferring_leadership() {
            self.yield_to_space(group, now_us);
        }
    }

    /// Transfers leadership to the most up-to-date voter that has space, if there is one.
    fn yield_to_space(&self, group: &mut RaftGroup, now_us: u64) {
        let progress = group.raft.status().progress;
        let voters = &group.raft.membership().voters;
        let is_fit = |id: &NodeId| {
            let has_reported = self.others.get(*id).is_some();
            voters.contains(id) && has_reported && self.has_space(*id, now_us)
        };
        let active = progress.iter().filter(|(_, peer)| peer.active);
        let fit = active.filter(|(id, _)| is_fit(id));
        let best = fit.max_by_key(|(_, peer)| peer.matched).map(|(id, _)| *id);
        if let Some(to) = best
            && group.raft.transfer_leadership(Some(to)).is_ok()
        {
            let shard = group.outbox.shard;
            tracing::warn!("{shard}: the disk is nearly full; transferring leadership to {to}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A time at which all members should have reported.
    const NOW_US: u64 = 10 * SILENCE_US;

    /// Returns true if puts are refused by node 1 of three. For each node: whether its reserve is in use, or
    /// `None` if it is silent.
    fn is_short(nodes: [Option<bool>; 3]) -> bool {
        let own = SpaceStatus {
            is_low: nodes[0] == Some(true),
            ..SpaceStatus::default()
        };
        let (_status, own) = watch::channel(own);
        let mut space = ClusterSpace::new(NodeId(1), own, SpaceReports::default(), 0);
        for (id, is_low) in (2..).map(NodeId).zip(&nodes[1..]) {
            let at_us = if is_low.is_some() { NOW_US } else { 0 };
            let is_low = is_low.unwrap_or(false);
            space.others.insert(id, is_low, at_us);
        }
        space.update(&Membership::of_voters((1..=3).map(NodeId)), NOW_US);
        space.is_short
    }

    #[test]
    fn puts_are_refused_if_fewer_than_a_quorum_have_space() {
        let (low, fine, silent) = (Some(true), Some(false), None);
        assert!(!is_short([fine, fine, fine]));
        assert!(!is_short([fine, fine, low]));
        assert!(!is_short([low, fine, fine]));
        assert!(is_short([low, low, fine]));
        assert!(is_short([fine, low, low]));
        assert!(is_short([fine, low, silent]), "the write would need node 2");
        assert!(!is_short([fine, silent, silent]), "no disk is the reason");
    }

    #[test]
    fn members_that_have_not_reported_yet_are_not_silent_after_a_start() {
        let (_status, own) = watch::channel(SpaceStatus::default());
        let mut space = ClusterSpace::new(NodeId(1), own, SpaceReports::default(), NOW_US);
        space.others.insert(NodeId(2), true, NOW_US);
        let membership = Membership::of_voters((1..=3).map(NodeId));
        space.update(&membership, NOW_US + REPORT_INTERVAL_US);
        assert!(!space.is_short);
        space.update(&membership, NOW_US + SILENCE_US);
        assert!(space.is_short, "node 3 does not run");
        assert_eq!(*space.low.borrow(), BTreeSet::from([NodeId(2)]));
    }
}
