//! The properties of every deployment: one cluster, one leader per term, one state per index, and one disk per member.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Weak,
};

use bytes::Bytes;
use sisyphus::{
    cluster::Roster,
    gateway::SHARD,
    node::{Event, Observer},
    types::{Index, NodeId, Revision, ShardId, Term},
};

use super::{ServingNode, Site};
use crate::{
    deployment::groups::GroupLedger,
    draw::mix,
    oracle::{OracleResult, Violation},
};

/// The member that a process claims to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::deployment) struct ClaimedMember {
    pub cluster: u64,
    pub node: NodeId,
    pub data_dir_id: u64,
}

/// The past of the cluster.
#[derive(Debug, Default)]
pub(in crate::deployment) struct SiteLedger {
    /// The cluster of the first leader.
    cluster: Option<u64>,
    leaders: BTreeMap<Term, ClaimedMember>,
    /// The hash of the state after each entry.
    states: BTreeMap<Index, u64>,
    /// The data directory with which each member of each cluster first served.
    data_dirs: BTreeMap<(u64, NodeId), u64>,
    /// The newest applied membership.
    pub(super) roster: Roster,
    /// The acknowledged writes, in their order.
    pub(super) writes: Vec<(Bytes, Revision)>,
    /// The term, the last applied entry and the last entry that each member found at its first start.
    pub found: BTreeMap<NodeId, (Term, Index, Index)>,
    /// The past of the data shards.
    groups: GroupLedger,
    /// True once a majority has lost its data.
    pub is_majority_lost: bool,
    /// The nodes that an operator has started as a second cluster. They count for nothing here, and get no writes.
    pub rivals: BTreeSet<NodeId>,
    /// True once states were falsified, so that they may differ.
    pub is_falsified: bool,
    /// The last entry that each member has applied, and the hash after it.
    latest: BTreeMap<NodeId, (Index, u64)>,
}

/// The observer of one process.
pub(super) struct MemberObserver {
    pub site: Weak<Site>,
    pub member: ClaimedMember,
}

impl SiteLedger {
    /// Records that a node serves. Returns false if the member has served from another data directory before.
    pub(super) fn enrol(&mut self, member: ClaimedMember) -> bool {
        let first = self.data_dirs.entry((member.cluster, member.node));
        *first.or_insert(member.data_dir_id) == member.data_dir_id
    }

    /// Takes the membership of a node, if it is newer.
    pub(super) fn learn(&mut self, node: &ServingNode) {
        let roster = node.roster.borrow();
        let is_newer =
            roster.since.index > self.roster.since.index || self.roster.members.is_empty();
        let is_own = !self.rivals.contains(&node.member.node);
        if is_newer && is_own && self.cluster == Some(node.member.cluster) {
            self.roster = roster.clone();
        }
    }

    /// Checks the election of a member.
    fn elected(&mut self, member: ClaimedMember, term: Term) -> OracleResult {
        let ClaimedMember { cluster, node, .. } = member;
        let has_its_disk = self.enrol(member);
        if *self.cluster.get_or_insert(cluster) != cluster || !has_its_disk || self.is_majority_lost
        {
            let what = format!("{node} leads a second cluster, {cluster:x}, in term {term}");
            return Err(Violation::new("BOOT", what));
        }
        match *self.leaders.entry(term).or_insert(member) {
            first if first == member => Ok(()),
            first => Err(Violation::new(
                "ELS",
                format!("{} and {node} lead term {term}", first.node),
            )),
        }
    }

    /// Checks the state of a member after an entry.
    fn applied(&mut self, node: NodeId, index: Index, hash: u64) -> OracleResult {
        self.latest.insert(node, (index, hash));
        match *self.states.entry(index).or_insert(hash) == hash || self.is_falsified {
            true => Ok(()),
            false => {
                let what = format!("after entry {index}, {node} has another state than the others");
                Err(Violation::new("SMS", what))
            }
        }
    }

    /// Returns true if all members have applied the same entries, and have the same state.
    pub fn replicas_agree(&self) -> bool {
        BTreeSet::from_iter(self.latest.values()).len() == 1
    }

    /// Checks an acknowledged write, which began after all earlier ones had ended.
    pub(super) fn acknowledged(&mut self, key: Bytes, revision: Revision) -> OracleResult {
        if let Some((earlier, last)) = self.writes.last().filter(|(_, last)| *last >= revision) {
            let what = format!("{key:?} gets revision {revision}, but {earlier:?} had {last}");
            return Err(Violation::new("DUR", what));
        }
        self.writes.push((key, revision));
        Ok(())
    }
}

impl Observer for MemberObserver {
    fn event(&self, node: NodeId, shard: ShardId, event: Event<'_>) {
        let Some(site) = self.site.upgrade() else {
            return;
        };
        if let Event::Applied { hash, .. } = event {
            site.mix_in(mix(node.0 ^ mix(site.now_ms())) ^ hash);
        }
        if site.ledger.lock().rivals.contains(&node) {
            return;
        }
        match event {
            _ if shard != SHARD => {
                site.report(site.ledger.lock().groups.observe(node, shard, event))
            }
            Event::Restored {
                hard_state,
                base,
                entries,
                applied,
                ..
            } => {
                let last = entries.last().map_or(base, |entry| entry.at);
                let found = (hard_state.term, applied.index, last.index);
                site.ledger.lock().found.entry(node).or_insert(found);
            }
            Event::Leader { term } => {
                site.note(format_args!("{node} leads term {term}"));
                site.report(site.ledger.lock().elected(self.member, term));
            }
            Event::Applied { at, hash, .. } => {
                site.report(site.ledger.lock().applied(node, at.index, hash));
            }
            _ => {}
        }
    }
}
