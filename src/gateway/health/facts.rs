//! What a node knows about the health of its cluster.

use std::{collections::BTreeSet, time::Duration};

use futures_util::future::join_all;

use super::{
    HealthReport, MirrorReport, ProcessFacts, placement::PlacementFacts, trends::TrendFacts,
};
use crate::{
    Gateway, SHARD,
    node::{ShardStatus, SpaceStatus},
    raft::Membership,
    types::{NodeId, ShardId},
};

/// The least time without a message after which a member is silent. It has four reports about space.
const SILENCE_MIN: Duration = Duration::from_secs(2);

/// Everything from which a report follows.
#[derive(Clone, Debug)]
pub(super) struct HealthFacts {
    pub node: NodeId,
    /// The time of the machine in seconds since 1970.
    pub now_s: u64,
    /// The time since the node started.
    pub uptime: Duration,
    /// The time after which a member without a message is silent.
    pub silence: Duration,
    /// The time after which a shard without a leader is in no mere election.
    pub absence: Duration,
    pub failure: Option<String>,
    pub disk: SpaceStatus,
    /// The size of the files of all replicas, in bytes.
    pub store_bytes: u64,
    pub members: Vec<MemberFacts>,
    pub shards: Vec<ShardFacts>,
    /// `None` if the cluster has one shard.
    pub placement: Option<PlacementFacts>,
    /// The members with each alarm; 0 stands for none in particular.
    pub corrupt: BTreeSet<NodeId>,
    pub full: BTreeSet<NodeId>,
    /// Those of `full` whose alarm an operator has raised.
    pub full_by_hand: BTreeSet<NodeId>,
    /// `None` if the cluster has never been a mirror.
    pub mirror: Option<MirrorReport>,
    pub is_fenced: bool,
    pub trends: TrendFacts,
    pub process: ProcessFacts,
}

#[derive(Clone, Debug)]
pub(super) struct MemberFacts {
    pub id: NodeId,
    pub name: String,
    /// Its address for peers; `None` if a member that replaces it has taken that.
    pub peer: Option<String>,
    pub has_started: bool,
    /// The time since its last message; `None` if this process has had none.
    pub heard: Option<Duration>,
}

#[derive(Clone, Debug)]
pub(super) struct ShardFacts {
    pub id: ShardId,
    pub membership: Membership,
    pub leader: LeaderKnowledge,
    pub is_disputed: bool,
    /// The time for which all writes to it through this node have failed.
    pub failing: Duration,
    /// This node's replica, if that votes or is of shard 0.
    pub own: Option<ShardStatus>,
}

/// What a node knows about the leader of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeaderKnowledge {
    Present,
    /// It has had none for at least this time.
    Missing(Duration),
    /// The shard is on other nodes, which were not asked.
    Unasked,
    /// They were asked, and no leader has answered.
    Unanswered,
}

#[doc(hidden)]
impl Gateway {
    /// Returns the health of the cluster. For a shard on other nodes it waits for the leader as long as an election may take.
    pub async fn health(&self, process: ProcessFacts) -> HealthReport {
        let known = self.health_facts(process);
        let unasked = (known.shards.iter()).filter(|it| it.leader == LeaderKnowledge::Unasked);
        let searches = unasked.map(async |shard| {
            // Without a majority there is no election to wait for.
            let patience = match known.quorum(shard).spare {
                ..0 => self.election_timeout(),
                _ => known.absence,
            };
            (
                shard.id,
                self.host.sharding().finds_leader(shard.id, patience).await,
            )
        });
        let searches = join_all(searches).await;
        if searches.is_empty() {
            return known.judge();
        }
        let mut facts = self.health_facts(known.process);
        for shard in &mut facts.shards {
            let search = searches.iter().find(|(id, _)| *id == shard.id);
            shard.leader = match (shard.leader, search) {
                (LeaderKnowledge::Unasked, Some((_, true))) => LeaderKnowledge::Present,
                (LeaderKnowledge::Unasked, Some(_)) => LeaderKnowledge::Unanswered,
                (known, _) => known,
            };
        }
        facts.judge()
    }

    /// Does the same at once, without asking other nodes.
    pub fn known_health(&self, process: ProcessFacts) -> HealthReport {
        self.health_facts(process).judge()
    }

    fn health_facts(&self, process: ProcessFacts) -> HealthFacts {
        let status = self.status_of_quorums();
        let members = self.members();
        let members = members.iter().map(|member| MemberFacts {
            id: member.id,
            name: member.name.clone(),
            peer: member.peer.as_ref().map(ToString::to_string),
            has_started: member.started,
            heard: self.host.heard_from(member.id),
        });
        let uptime = Duration::from_micros(self.clock.now_us() - self.started_us);
        let is_heard = |id| {
            self.host
                .heard_from(id)
                .is_some_and(|time| time < SILENCE_MIN)
        };
        let trends = self.trends.lock().observe(&status.shards, is_heard, uptime);
        let system = status.shards.first();
        HealthFacts {
            node: status.node,
            now_s: self.wall_ms() / 1_000,
            uptime,
            silence: self.absence().max(SILENCE_MIN),
            absence: self.absence(),
            store_bytes: status.shards.iter().map(|it| it.lsm.bytes()).sum(),
            members: members.collect(),
            shards: self.shard_facts(&status.shards),
            placement: self.placement().map(|placement| PlacementFacts {
                placement,
                members: self.host.member_health(),
                slow: self.host.slow_members(),
            }),
            failure: status.failure,
            disk: status.disk,
            corrupt: self.corruption_alarms(),
            full: system.map(ShardStatus::space_alarms).unwrap_or_default(),
            full_by_hand: system.map(|it| it.alarms.clone()).unwrap_or_default(),
            mirror: MirrorReport::of(self.mirror()),
            is_fenced: self.mirror().state().is_fenced(),
            trends,
            process,
        }
    }

    /// Returns the facts about all shards, of which this node has these replicas.
    fn shard_facts(&self, replicas: &[ShardStatus]) -> Vec<ShardFacts> {
        let replica = |id| replicas.iter().find(|it| it.shard == id);
        let facts = |id, membership: &Membership, own: Option<&ShardStatus>| ShardFacts {
            id,
            membership: membership.clone(),
            leader: match own.map(|_| self.host.leaderless_for(id)) {
                Some(Some(time)) => LeaderKnowledge::Missing(time),
                Some(None) => LeaderKnowledge::Present,
                None => LeaderKnowledge::Unasked,
            },
            is_disputed: self.host.is_disputed(id),
            failing: (self.failures).duration(
                id,
                own.map(|it| it.raft).unwrap_or_default(),
                self.clock.now_us(),
            ),
            own: own.cloned(),
        };
        let system = replica(SHARD).map(|it| facts(SHARD, &it.roster.membership, Some(it)));
        let placement = self.placement();
        let placed = placement.iter().flat_map(|it| it.shards());
        let data = placed.map(|(id, placed)| {
            let own = replica(id).filter(|_| placed.is_served_by(self.host.id()));
            facts(id, &placed.report.membership, own)
        });
        system.into_iter().chain(data).collect()
    }
}
