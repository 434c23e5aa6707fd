//! The common knowledge of several oracles: the durable log of every replica, the leaders, the memberships, and
//! the committed entries. Each event is applied before the oracles check it.

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    node::Event,
    raft::{Body, Entry, Membership, Message},
    types::{Index, LogPosition, NodeId, ShardId, Term},
};

use super::durable_log::DurableLog;

/// The state of all replicas, as their events report it.
#[derive(Debug, Default)]
pub(super) struct ObservedState {
    replicas: BTreeMap<(ShardId, NodeId), ReplicaState>,
    /// The last index that the leader of each term committed, in entries of its own term.
    committed_by_term: BTreeMap<(ShardId, Term), Index>,
    /// The last committed index, according to any replica.
    committed: BTreeMap<ShardId, Index>,
    /// The logs of nodes whose drives were emptied or damaged. Entries that they acknowledged before may be counted
    /// later.
    lost: BTreeMap<(ShardId, NodeId), Vec<DurableLog>>,
    /// The replicas that may lose entries at their next start.
    damaged: BTreeSet<(ShardId, NodeId)>,
    /// The last index that was acknowledged to a client.
    acknowledged: BTreeMap<ShardId, Index>,
}

/// The state of one replica.
#[derive(Debug, Default)]
pub(super) struct ReplicaState {
    /// Its durable log.
    pub log: DurableLog,
    /// The term that it leads, until it sends or receives a message of a newer one.
    pub leads: Option<Term>,
    /// Its commit index since its start.
    pub commit: Index,
    /// The membership that it uses.
    pub membership: Membership,
    /// The previous membership, if it changed in the current step: the step may have committed entries before
    /// or after the change.
    previous: Option<Membership>,
}

impl ObservedState {
    /// Applies an event.
    pub fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) {
        let replica = self.replicas.entry((shard, node)).or_default();
        if !matches!(event, Event::Members { .. } | Event::Committed { .. }) {
            replica.previous = None;
        }
        match *event {
            Event::Restored {
                hard_state,
                base,
                entries,
                ..
            } => {
                let restored = ReplicaState {
                    log: DurableLog::restored(hard_state, base, entries),
                    ..ReplicaState::default()
                };
                let before = std::mem::replace(replica, restored);
                if self.damaged.remove(&(shard, node)) {
                    self.lost.entry((shard, node)).or_default().push(before.log);
                }
            }
            Event::Persisted {
                hard_state,
                reset,
                entries,
            } => replica.log.persisted(hard_state, reset, entries),
            Event::Installed { at, .. } => replica.log.installed(at.index),
            Event::Leader { term } => replica.leads = Some(term),
            Event::Members { membership } => {
                let previous = std::mem::replace(&mut replica.membership, membership.clone());
                replica.previous = Some(previous);
            }
            Event::Sent { message } => replica.observe_term(message),
            Event::Received { message } => {
                replica.log.append_received(message);
                // A leader may ignore a request for its vote, as it does a forged one. Otherwise its reply ends the leadership.
                if !matches!(message.body, Body::Vote { .. }) {
                    replica.observe_term(message);
                }
            }
            Event::Acknowledged { at } => {
                let last = self.acknowledged.entry(shard).or_default();
                *last = at.index.max(*last);
            }
            Event::Committed { index } => {
                replica.commit = index;
                self.commit(node, shard, index);
            }
            Event::Applied { .. } | Event::ChunkSent { .. } => {}
        }
    }

    /// Records entries that `node` has fetched, and may give to its log.
    pub fn fetched(&mut self, node: NodeId, shard: ShardId, entries: &[Entry]) {
        let replica = self.replicas.entry((shard, node)).or_default();
        replica.log.fetched(entries);
    }

    /// Records that the log of `node` may end earlier at its next start, because its drive was damaged.
    pub fn drive_damaged(&mut self, node: NodeId) {
        let replicas = self.replicas.keys().filter(|(_, one)| *one == node);
        self.damaged.extend(replicas);
    }

    /// Records the same of one replica, which is being removed.
    pub fn replica_removed(&mut self, node: NodeId, shard: ShardId) {
        self.damaged.insert((shard, node));
    }

    /// Sets the log of `node` aside, because its drive was emptied.
    pub fn drive_emptied(&mut self, node: NodeId) {
        let shards = self.replicas.keys().filter(|(_, one)| *one == node);
        let shards: Vec<ShardId> = shards.map(|(shard, _)| *shard).collect();
        for shard in shards {
            let Some(replica) = self.replicas.remove(&(shard, node)) else {
                continue;
            };
            let lost = self.lost.entry((shard, node)).or_default();
            lost.push(replica.log);
        }
    }

    fn commit(&mut self, node: NodeId, shard: ShardId, index: Index) {
        let committed = self.committed.entry(shard).or_default();
        *committed = index.max(*committed);
        if let Some(term) = self.replicas[&(shard, node)].leads {
            let last = self.committed_by_term.entry((shard, term)).or_default();
            *last = index.max(*last);
        }
    }

    /// Returns the state of a replica, or `None` before its first event.
    pub fn replica(&self, node: NodeId, shard: ShardId) -> Option<&ReplicaState> {
        self.replicas.get(&(shard, node))
    }

    /// Returns the replicas of a shard, removed ones included.
    pub fn replicas(&self, shard: ShardId) -> impl Iterator<Item = (NodeId, &ReplicaState)> {
        let range = (shard, NodeId(0))..=(shard, NodeId(u64::MAX));
        let replicas = self.replicas.range(range);
        replicas.map(|((_, node), replica)| (*node, replica))
    }

    /// Returns the last entry that a leader of an earlier term than `term` committed.
    pub fn committed_before(&self, shard: ShardId, term: Term) -> Option<LogPosition> {
        let terms = self.committed_by_term.range((shard, 0)..(shard, term));
        let positions = terms.map(|((_, term), index)| LogPosition {
            term: *term,
            index: *index,
        });
        positions.max()
    }

    /// Returns the last committed index, according to any replica.
    pub fn committed(&self, shard: ShardId) -> Index {
        self.committed.get(&shard).copied().unwrap_or(0)
    }

    /// Returns the last index that was acknowledged to a client.
    pub fn acknowledged(&self, shard: ShardId) -> Index {
        self.acknowledged.get(&shard).copied().unwrap_or(0)
    }

    /// Returns whether at least `count` of `nodes` hold the same durable entry at `index`, or have applied it
    /// durably.
    pub fn is_durable_on(
        &self,
        shard: ShardId,
        index: Index,
        nodes: &BTreeSet<NodeId>,
        count: usize,
    ) -> bool {
        let logs = nodes.iter().filter_map(|node| self.replica(*node, shard));
        let logs = logs.map(|replica| &replica.log);
        let (compacted, open): (Vec<&DurableLog>, Vec<&DurableLog>) =
            logs.partition(|log| log.is_compacted(index));
        let mut terms: BTreeMap<Term, usize> = BTreeMap::new();
        for term in open.iter().filter_map(|log| log.term(index)) {
            *terms.entry(term).or_default() += 1;
        }
        let most = terms.values().max().copied().unwrap_or(0);
        compacted.len() + most >= count
    }

    /// Returns the nodes that have or had the entry `at` on disk, or a snapshot with it.
    pub fn holders(&self, shard: ShardId, at: LogPosition) -> BTreeSet<NodeId> {
        let replicas = self.replicas(shard);
        let holders = replicas.filter(|(_, replica)| replica.log.holds(at));
        let lost = (self.lost.iter())
            .filter(|((of, _), logs)| *of == shard && logs.iter().any(|log| log.holds(at)));
        let holders = holders.map(|(node, _)| node);
        holders.chain(lost.map(|((_, node), _)| *node)).collect()
    }
}

impl ReplicaState {
    /// Ends the leadership of a replica that sends or receives a message of a newer term. Pre-votes do not
    /// count, because their term has not begun.
    fn observe_term(&mut self, message: &Message) {
        let is_pre_vote = matches!(
            message.body,
            Body::PreVote { .. } | Body::PreVoteReply { .. }
        );
        self.leads = self
            .leads
            .filter(|term| is_pre_vote || message.term <= *term);
    }

    /// Returns whether `nodes` are a quorum of the membership, or of the previous one if it changed in the
    /// current step.
    pub fn is_quorum(&self, nodes: &BTreeSet<NodeId>) -> bool {
        let memberships = [Some(&self.membership), self.previous.as_ref()];
        let mut memberships = memberships.into_iter().flatten();
        memberships.any(|membership| is_quorum(membership, nodes))
    }
}

/// Returns whether `nodes` contain a majority of each half (thesis §4.3). This does not use the product's
/// quorum arithmetic, because it checks that.
fn is_quorum(membership: &Membership, nodes: &BTreeSet<NodeId>) -> bool {
    let majority = |half: &BTreeSet<NodeId>| {
        let count = half.iter().filter(|node| nodes.contains(node)).count();
        2 * count > half.len()
    };
    let Membership {
        voters, outgoing, ..
    } = membership;
    majority(voters) && (outgoing.is_empty() || majority(outgoing))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::{
        leader_completeness::LeaderCompleteness, state_oracle::WithState, testing::*,
    };

    fn ids(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn both_halves_of_a_joint_membership_count() {
        let joint = Membership {
            voters: ids(&[1, 2, 4]),
            outgoing: ids(&[1, 2, 3]),
            ..Membership::default()
        };
        assert!(is_quorum(&joint, &ids(&[1, 2])));
        assert!(!is_quorum(&joint, &ids(&[1, 4])));
        assert!(!is_quorum(&joint, &ids(&[3, 4])));
        assert!(
            !is_quorum(&Membership::default(), &ids(&[1])),
            "nobody counts"
        );
    }

    #[test]
    fn an_entry_is_durable_if_enough_nodes_hold_the_same_one() {
        let mut known = WithState::<LeaderCompleteness>::default();
        let nodes = BTreeSet::from([NodeId(1), NodeId(2), NodeId(3)]);
        show(&mut known, 1, persisted(&[entry(1, 1, "a")])).unwrap();
        show(&mut known, 2, persisted(&[entry(1, 2, "b")])).unwrap();
        assert!(
            !known.state.is_durable_on(ShardId(0), 1, &nodes, 2),
            "they differ"
        );
        let at = LogPosition { term: 2, index: 7 };
        show(&mut known, 3, Event::Installed { at, hash: 0 }).unwrap();
        assert!(known.state.is_durable_on(ShardId(0), 1, &nodes, 2));
        assert!(!known.state.is_durable_on(ShardId(0), 1, &nodes, 3));
    }
}
