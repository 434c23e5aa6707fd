//! Derives rare events from the events of replicas and clients.

use std::collections::{BTreeMap, BTreeSet};

use sisyphus::{
    node::Event,
    raft::{Body, Message},
    types::{Index, NodeId, ShardId, Term},
};

use super::{Coverage, TransitionMatrix};
use crate::{
    draw::mix,
    oracle::exchange::{ClientReply, Exchange},
};

/// Observes the events of one run.
#[derive(Debug, Default)]
pub struct CoverageObserver {
    seen: BTreeSet<&'static str>,
    states: BTreeSet<u64>,
    groups: BTreeMap<ShardId, GroupObserver>,
    /// The kinds of state at each transition.
    pub matrix: TransitionMatrix,
}

/// Observes the events of one Raft group.
#[derive(Debug, Default)]
struct GroupObserver {
    /// The rare events since they were last collected.
    seen: Vec<&'static str>,
    replicas: BTreeMap<NodeId, ReplicaState>,
    /// The first candidate of each term.
    candidates: BTreeMap<Term, NodeId>,
}

/// The state of a replica.
#[derive(Clone, Copy, Debug, Default)]
struct ReplicaState {
    leads: Option<Term>,
    /// True if it has committed an entry since it became leader.
    has_committed: bool,
    /// The index of its last durable entry, and the index before its first one.
    last: Index,
    base: Index,
    commit: Index,
}

impl CoverageObserver {
    /// Records a rare event.
    pub fn saw(&mut self, name: &'static str) {
        self.seen.insert(name);
    }

    /// Takes over the events and states that another cluster of the run has reached.
    pub fn continue_from(&mut self, earlier: &CoverageObserver) {
        self.seen.extend(&earlier.seen);
        self.states.extend(&earlier.states);
    }

    /// Observes an event of a replica.
    pub fn event(&mut self, node: NodeId, shard: ShardId, event: &Event<'_>) {
        let group = self.groups.entry(shard).or_default();
        let mut replica = group.replicas.get(&node).copied().unwrap_or_default();
        let may_change = group.observe(&mut replica, node, event);
        group.replicas.insert(node, replica);
        self.seen.extend(group.seen.drain(..));
        if may_change {
            self.states.insert(group.state());
        }
    }

    /// Observes a response to a client.
    pub fn answered(&mut self, exchange: &Exchange<'_>) {
        match exchange.reply {
            ClientReply::Read { age: Some(age), .. } => {
                self.saw_if(age.entries > 0, "a stale read returned old data");
            }
            ClientReply::Write(reply) => {
                let held = reply.succeeded;
                self.saw_if(!held, "a condition of a transaction did not hold");
            }
            ClientReply::Read { .. } => {}
        }
    }

    fn saw_if(&mut self, happened: bool, name: &'static str) {
        if happened {
            self.saw(name);
        }
    }

    /// The coverage of this run, including the events that the server reported.
    pub fn coverage(&self, reported: impl Iterator<Item = &'static str>) -> Coverage {
        let seen = self.seen.iter().copied().chain(reported);
        Coverage {
            seen: seen.map(|name| (name, 1)).collect(),
            states: self.states.clone(),
            matrix: self.matrix.clone(),
        }
    }
}

impl GroupObserver {
    fn saw(&mut self, name: &'static str) {
        self.seen.push(name);
    }

    /// Returns true if the abstract state may have changed.
    fn observe(&mut self, replica: &mut ReplicaState, node: NodeId, event: &Event<'_>) -> bool {
        match *event {
            Event::Restored {
                base,
                entries,
                applied,
                ..
            } => {
                *replica = ReplicaState {
                    base: base.index,
                    last: entries.last().map_or(base.index, |entry| entry.at.index),
                    commit: applied.index,
                    ..ReplicaState::default()
                };
                self.saw_if(base.index > 0, "a node restarted with a truncated log");
            }
            Event::Leader { term } => {
                let others = self.replicas.iter().filter(|(other, _)| **other != node);
                let two = others.into_iter().any(|(_, other)| other.leads.is_some());
                self.saw_if(two, "two nodes were leader at the same time");
                replica.leads = Some(term);
                replica.has_committed = false;
            }
            Event::Persisted { reset, entries, .. } => {
                if let Some(base) = reset {
                    self.saw("a log was reset by a snapshot");
                    (replica.base, replica.last) = (base.index, base.index);
                }
                if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
                    let cuts = first.at.index <= replica.last;
                    self.saw_if(cuts, "a follower truncated its log");
                    replica.last = last.at.index;
                }
                return false;
            }
            Event::Installed { at, .. } => {
                self.saw("a snapshot was installed");
                let is_longer = replica.last > at.index;
                self.saw_if(
                    is_longer,
                    "a snapshot was installed below the end of the log",
                );
            }
            Event::Members { membership } => {
                self.saw_if(membership.is_joint(), "a joint configuration was active");
            }
            Event::Committed { index } => {
                replica.commit = index;
                replica.has_committed = true;
            }
            Event::Sent { message } => {
                self.deposed(replica, message);
                self.sent(message);
                return false;
            }
            Event::Received { message } => {
                let asks = matches!(message.body, Body::ReadIndex { .. });
                let waits = asks && replica.leads.is_some() && !replica.has_committed;
                self.saw_if(waits, "a read waited for the first commit of its term");
                self.deposed(replica, message);
                return false;
            }
            Event::Applied { .. } | Event::Acknowledged { .. } | Event::ChunkSent { .. } => {
                return false;
            }
        }
        true
    }

    fn deposed(&mut self, replica: &mut ReplicaState, message: &Message) {
        let is_pre_vote = matches!(
            message.body,
            Body::PreVote { .. } | Body::PreVoteReply { .. }
        );
        if !is_pre_vote && replica.leads.is_some_and(|term| term < message.term) {
            replica.leads = None;
            let loses = replica.last > replica.commit;
            self.saw_if(loses, "a leader was deposed with uncommitted entries");
        }
    }

    fn sent(&mut self, message: &Message) {
        match message.body {
            Body::AppendRejected { prev, hint } => {
                let skips = hint.index + 1 < prev;
                self.saw_if(skips, "a conflict hint skipped more than one entry");
            }
            Body::Vote { .. } => {
                let first = *self.candidates.entry(message.term).or_insert(message.from);
                self.saw_if(first != message.from, "a vote was split");
            }
            Body::VoteReply { granted: false } => self.saw("a vote was rejected"),
            Body::PreVoteReply { granted: false } => self.saw("a pre-vote was rejected"),
            Body::TimeoutNow => self.saw("a leader transferred its leadership"),
            Body::ReadIndex { .. } => self.saw("a follower requested a read index"),
            _ => {}
        }
    }

    fn saw_if(&mut self, happened: bool, name: &'static str) {
        if happened {
            self.saw(name);
        }
    }

    /// The fingerprint of the abstract state: which replicas lead, how far each is behind the most advanced one, and
    /// whether the leader's log still reaches it.
    fn state(&self) -> u64 {
        let maximum =
            |of: fn(&ReplicaState) -> Index| self.replicas.values().map(of).max().unwrap_or(0);
        let (last, commit) = (
            maximum(|replica| replica.last),
            maximum(|replica| replica.commit),
        );
        let leader = self.replicas.values().max_by_key(|replica| replica.leads);
        let base = leader.map_or(0, |leader| leader.base);
        let lag = |behind: Index| u64::from(behind.checked_ilog2().map_or(0, |log| log / 2 + 1));
        self.replicas.values().fold(0, |state, replica| {
            let class = lag(last - replica.last.min(last)) << 16
                | lag(commit - replica.commit) << 8
                | u64::from(replica.leads.is_some()) << 1
                | u64::from(replica.last < base);
            mix(state ^ class)
        })
    }
}

#[cfg(test)]
mod tests {
    use sisyphus::types::LogPosition;

    use super::*;
    use crate::oracle::testing::*;

    fn saw(observer: &CoverageObserver, name: &str) -> bool {
        observer.coverage([].into_iter()).runs(name) == 1
    }

    #[test]
    fn a_deposed_leader_and_a_truncated_log_are_detected() {
        let mut observer = CoverageObserver::default();
        observer.event(NodeId(1), ShardId(0), &Event::Leader { term: 1 });
        observer.event(
            NodeId(1),
            ShardId(0),
            &persisted(&[entry(1, 1, "a"), entry(2, 1, "b")]),
        );
        assert!(!saw(
            &observer,
            "a leader was deposed with uncommitted entries"
        ));
        let newer = message(2, 1, 2, Body::VoteReply { granted: false });
        observer.event(NodeId(1), ShardId(0), &Event::Received { message: &newer });
        assert!(saw(
            &observer,
            "a leader was deposed with uncommitted entries"
        ));
        assert!(!saw(&observer, "a follower truncated its log"));
        observer.event(NodeId(1), ShardId(0), &persisted(&[entry(2, 2, "c")]));
        assert!(saw(&observer, "a follower truncated its log"));
    }

    #[test]
    fn a_skipping_hint_and_a_split_vote_are_detected() {
        let mut observer = CoverageObserver::default();
        let last = LogPosition::default();
        let hint = LogPosition { term: 1, index: 8 };
        for (prev, skips) in [(9, false), (10, true)] {
            let rejected = message(1, 2, 1, Body::AppendRejected { prev, hint });
            observer.event(NodeId(1), ShardId(0), &sent(&rejected));
            let name = "a conflict hint skipped more than one entry";
            assert_eq!(saw(&observer, name), skips);
        }
        for (node, split) in [(1, false), (1, false), (2, true)] {
            let transfer = false;
            let vote = message(node, 3, 4, Body::Vote { last, transfer });
            observer.event(NodeId(node), ShardId(0), &sent(&vote));
            assert_eq!(saw(&observer, "a vote was split"), split);
        }
    }

    #[test]
    fn equivalent_states_count_once() {
        let mut observer = CoverageObserver::default();
        for index in [5, 6, 5, 6] {
            observer.event(NodeId(1), ShardId(0), &Event::Committed { index });
        }
        assert_eq!(observer.states.len(), 1);
        observer.event(NodeId(2), ShardId(0), &Event::Committed { index: 1 });
        assert_eq!(observer.states.len(), 2);
    }
}
