//! What the events of its replicas have shown of a Raft group. Faults find their targets and their budget by it.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::once,
};

use sisyphus::{
    cluster::Members,
    machine::Machine,
    node::Event,
    raft::Membership,
    types::{Index, NodeId, Term},
};

/// The beginning of a group, up to its first leader.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupFounding {
    /// The number of its first voters.
    pub voters: usize,
    /// The times at which replicas started, and that at which one became the first leader, in microseconds.
    pub started_us: BTreeMap<NodeId, u64>,
    pub led_us: Option<u64>,
}

impl GroupFounding {
    /// Records an event of the replica on `node`.
    pub fn observe(&mut self, now_us: u64, node: NodeId, event: &Event<'_>) {
        match *event {
            _ if self.led_us.is_some() => {}
            Event::Restored { .. } => _ = self.started_us.insert(node, now_us),
            Event::Members { membership } => self.voters = self.voters.max(membership.voters.len()),
            Event::Leader { .. } => self.led_us = Some(now_us),
            _ => {}
        }
    }
}

/// The known state of a group.
#[derive(Debug, Default)]
pub(crate) struct GroupRecord {
    pub founding: GroupFounding,
    /// The leader of the highest term.
    leader: Option<(Term, NodeId)>,
    /// The last leader before that on another node.
    pub former_leader: Option<NodeId>,
    /// The highest index that any replica has committed.
    pub committed: Index,
    /// The highest index that any replica has executed, and the members after it.
    pub executed: Index,
    pub membership: Membership,
    pub members: Members,
    /// The memberships that some replica has logged, and none has executed, with their indices.
    logged: Vec<(Index, Membership)>,
    /// The last entry that has changed the members.
    pub members_since: Index,
    /// The last entry that each replica has applied, and the hash of its state then.
    pub states: BTreeMap<NodeId, (Index, u64)>,
    /// The nodes that have started a replica, and have not begun to remove it. Each has the last entry of the state that it
    /// has started with, or has installed.
    pub holders: BTreeMap<NodeId, Index>,
    /// The last entry in the present state of each replica.
    present: BTreeMap<NodeId, Index>,
    /// The nodes that have installed a snapshot since a state was falsified, and the last entry that each had applied before.
    pub copies: BTreeMap<NodeId, Index>,
    /// The nodes that know themselves as the only voter.
    sole_voters: BTreeSet<NodeId>,
    /// A node that has elected itself as that, although the group had grown so far that the others can elect a leader.
    pub usurper: Option<NodeId>,
    /// An entry after which every state has the value that is to be falsified.
    pub value_written: Index,
}

impl GroupRecord {
    /// Records an event of the replica on `node`.
    pub fn observe(&mut self, node: NodeId, event: &Event<'_>) {
        if matches!(event, Event::Installed { .. }) {
            let last = self.present.get(&node).copied().unwrap_or(0);
            self.copies.entry(node).or_insert(last);
        }
        match *event {
            Event::Restored { applied: at, .. } | Event::Installed { at, .. } => {
                self.holders.insert(node, at.index);
                self.present.insert(node, at.index);
            }
            Event::Applied { at, hash, .. } => {
                self.states.insert(node, (at.index, hash));
                self.present.insert(node, at.index);
            }
            Event::Persisted { entries, .. } => {
                let new = entries
                    .iter()
                    .filter(|entry| entry.at.index > self.executed);
                (self.logged).extend(
                    new.filter_map(|it| Some((it.at.index, it.payload.membership()?.clone()))),
                );
            }
            Event::Committed { index } => self.committed = self.committed.max(index),
            Event::Members { membership } if membership.electors().eq([node]) => {
                self.sole_voters.insert(node);
            }
            Event::Members { .. } => {
                self.sole_voters.remove(&node);
            }
            Event::Leader { term } if Some((term, node)) > self.leader => {
                // A forced cluster lists its former members until it has executed its first entry.
                let is_other = |it| it != node && self.holders.contains_key(&it);
                let has_grown = self.executed > 0 && self.membership.has_quorum(is_other);
                if self.sole_voters.contains(&node) && has_grown {
                    self.usurper = Some(node);
                }
                let before = self.leader.replace((term, node)).map(|(_, before)| before);
                self.former_leader = before.filter(|it| *it != node).or(self.former_leader);
            }
            _ => {}
        }
    }

    /// Records the state after an entry that no other replica has executed yet.
    pub fn record_execution(&mut self, after: &Machine) {
        self.executed = after.applied().index;
        self.logged.retain(|(index, _)| *index > self.executed);
        if self.membership != *after.membership() || self.members != *after.members() {
            self.membership = after.membership().clone();
            self.members = after.members().clone();
            self.members_since = self.executed;
        }
    }

    /// Returns the leader of the highest term so far.
    pub fn leader(&self) -> Option<NodeId> {
        self.leader.map(|(_, node)| node)
    }

    /// Returns the sets of which the group needs a majority each, now or once the changes in its logs are committed.
    pub fn voter_sets(&self) -> Vec<BTreeSet<NodeId>> {
        let all = once(&self.membership).chain(self.logged.iter().map(|(_, it)| it));
        let sets = all.flat_map(|it| once(&it.voters).chain(it.is_joint().then_some(&it.outgoing)));
        sets.cloned().collect()
    }
}
