//! The facts that take several observations. Each report is one, and the server makes two a second.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use crate::{
    node::ShardStatus,
    raft::RoleName,
    types::{Index, NodeId, ShardId, Term},
};

/// The time for which an election is remembered.
pub(super) const ELECTIONS_WINDOW: Duration = Duration::from_secs(5 * 60);

/// The most elections that are remembered.
const ELECTIONS_KEPT: u64 = 1_000;

/// The earlier observations of a node's replicas. Times are those since its start.
#[derive(Debug, Default)]
pub(crate) struct Trends {
    /// The term in which this node leads the system group.
    leadership: LastingState<Term>,
    /// The even number of voters of the system group.
    even_voters: LastingState<usize>,
    /// The last applied entry of each shard that this node leads, while later ones wait.
    applied: BTreeMap<ShardId, LastingState<Index>>,
    /// The last entry that each follower has confirmed, while it lacks later ones.
    unconfirmed: BTreeMap<(ShardId, NodeId), LastingState<Index>>,
    /// The number of leaders of the system group that were observed.
    leaders: u64,
    /// The times of its latest elections.
    elections: VecDeque<Duration>,
}

/// The result of an observation.
#[derive(Clone, Debug, Default)]
pub(super) struct TrendFacts {
    /// The time for which this node has led the system group; `None` if it does not.
    pub leading: Option<Duration>,
    /// The time for which the system group has had its even number of voters.
    pub even_voters: Option<Duration>,
    /// The time for which each shard that this node leads has had entries, and has applied none.
    pub stuck: BTreeMap<ShardId, Duration>,
    /// The time for which each follower has lacked entries, and has confirmed none.
    pub unconfirmed: BTreeMap<(ShardId, NodeId), Duration>,
    /// The number of elections of the system group within [`ELECTIONS_WINDOW`].
    pub elections: usize,
}

/// A state with the time of its first observation.
#[derive(Debug, Default)]
struct LastingState<T>(Option<(T, Duration)>);

impl<T: PartialEq> LastingState<T> {
    /// Returns the time for which all observations have had this state.
    fn observe(&mut self, state: Option<T>, now: Duration) -> Option<Duration> {
        if self.0.as_ref().map(|(known, _)| known) != state.as_ref() {
            self.0 = state.map(|state| (state, now));
        }
        (self.0.as_ref()).map(|(_, since)| now.saturating_sub(*since))
    }
}

impl Trends {
    /// Observes the replicas, of which the first is that of the system group. `is_heard` tells which members run.
    pub(super) fn observe(
        &mut self,
        replicas: &[ShardStatus],
        is_heard: impl Fn(NodeId) -> bool,
        now: Duration,
    ) -> TrendFacts {
        let Some(system) = replicas.first() else {
            return TrendFacts::default();
        };
        let leads = |replica: &ShardStatus| replica.raft.role == RoleName::Leader;
        let stuck = replicas.iter().filter_map(|replica| {
            let raft = &replica.raft;
            let waits = leads(replica) && raft.applied < raft.last.index;
            let applied = self.applied.entry(replica.shard).or_default();
            let time = applied.observe(waits.then_some(raft.applied), now)?;
            Some((replica.shard, time))
        });
        let stuck = stuck.collect();
        let term = leads(system).then_some(system.raft.term);
        let voters = Some(system.roster.membership.voters.len());
        TrendFacts {
            stuck,
            unconfirmed: self.observe_followers(replicas, is_heard, now),
            leading: self.leadership.observe(term, now),
            even_voters: (self.even_voters).observe(voters.filter(|it| it.is_multiple_of(2)), now),
            elections: self.count_elections(system.raft.leader_changes, now),
        }
    }

    /// Returns the time for which each follower has run and been behind, without progress.
    fn observe_followers(
        &mut self,
        replicas: &[ShardStatus],
        is_heard: impl Fn(NodeId) -> bool,
        now: Duration,
    ) -> BTreeMap<(ShardId, NodeId), Duration> {
        let mut earlier = std::mem::take(&mut self.unconfirmed);
        let mut times = BTreeMap::new();
        for replica in replicas {
            for (member, follower) in &replica.followers {
                let key = (replica.shard, *member);
                let mut state = earlier.remove(&key).unwrap_or_default();
                let time = state.observe(follower.behind_at().filter(|_| is_heard(*member)), now);
                times.extend(time.map(|time| (key, time)));
                self.unconfirmed.insert(key, state);
            }
        }
        times
    }

    /// Returns the number of recent elections, given that of all `leaders` so far. The first one may have been elected long ago.
    pub(super) fn count_elections(&mut self, leaders: u64, now: Duration) -> usize {
        let new = leaders.saturating_sub(self.leaders.max(1));
        self.leaders = self.leaders.max(leaders);
        self.elections.retain(|at| *at + ELECTIONS_WINDOW > now);
        let room = ELECTIONS_KEPT - self.elections.len() as u64;
        self.elections.extend((0..new.min(room)).map(|_| now));
        self.elections.len()
    }
}
