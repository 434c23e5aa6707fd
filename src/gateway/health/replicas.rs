//! The findings about a node's own replicas, and about their followers.

use std::time::Duration;

use super::{
    FindingKind, HealthFinding,
    facts::{HealthFacts, ShardFacts},
    rules::FREE_SPACE,
};
use crate::{
    env::rare,
    node::{FollowerStatus, ShardStatus},
    types::{NodeId, ShardId},
};

/// The number of entries by which a member may be behind its leader, and a state machine behind its log.
const LAG_ENTRIES_MAX: u64 = 5_000;

fn lag_entries_max() -> u64 {
    rare::bound("the lag of a finding", LAG_ENTRIES_MAX as usize, 16) as u64
}

/// The time in which a voter that runs and lacks entries must have confirmed one.
const CONFIRMATION_PATIENCE: Duration = Duration::from_secs(5);

/// The remedy for a replica that is far behind.
const CATCH_UP: &str = "if it does not catch up, see docs/runbooks.md#sisyphuslag";

impl HealthFacts {
    /// Returns the findings about this node's replica of a shard, and about its followers.
    pub(super) fn of_replica(&self, shard: &ShardFacts) -> Vec<HealthFinding> {
        let Some(own) = &shard.own else {
            return Vec::new();
        };
        let id = shard.id.0;
        let replica = format!("the replica of shard {id} on {}", self.name(self.node));
        let state = self.state_of(own, &replica);
        let mut found = Vec::from_iter(state.map(|it| it.on(self.node)));
        if shard.is_disputed {
            let cause = format!("the replicas of shard {id} differ, and no majority agrees");
            let remedy = format!(
                "start the missing members, or choose the data with `sicli cluster keep-replica MEMBER --shard {id}`"
            );
            found.push(HealthFinding::new(FindingKind::Disputed, cause, remedy));
        }
        let voters = (own.followers.iter()).filter(|(id, _)| shard.membership.is_voter(**id));
        found.extend(voters.filter_map(|(member, it)| self.of_follower(shard.id, *member, it)));
        found.iter_mut().for_each(|it| it.shard = Some(id));
        found
    }

    /// Returns the finding about a voter that is far behind this leader, or that is heard and does not advance.
    fn of_follower(
        &self,
        shard: ShardId,
        member: NodeId,
        follower: &FollowerStatus,
    ) -> Option<HealthFinding> {
        let (name, id) = (self.name(member), shard.0);
        let unconfirmed = self.trends.unconfirmed.get(&(shard, member));
        let cause = match follower.known_lag() {
            Some(lag) if lag > lag_entries_max() => {
                format!("{name} is {lag} entries behind in shard {id}")
            }
            _ if unconfirmed.is_some_and(|time| *time > CONFIRMATION_PATIENCE) => {
                format!(
                    "{name} is behind in shard {id}: it has stored no entry of its leader lately"
                )
            }
            _ => return None,
        };
        Some(HealthFinding::new(FindingKind::Lag, cause, CATCH_UP).on(member))
    }

    /// Returns the gravest finding about the state of a `replica`.
    fn state_of(&self, own: &ShardStatus, replica: &str) -> Option<HealthFinding> {
        let raft = &own.raft;
        let waiting = "start all other nodes, and keep them running until that is complete";
        // A leader remembers a conflict for its whole term. The follower counts as unreachable only until it is repaired.
        let is_repaired =
            !own.followers.is_empty() && own.followers.values().all(|it| it.is_reachable);
        Some(if raft.conflict.is_some() && !is_repaired {
            let cause = format!(
                "{replica} and another one disagree on a committed entry: a disk has lost data"
            );
            HealthFinding::new(
                FindingKind::LogConflict,
                cause,
                "follow docs/runbooks.md#sisyphusdatadamaged",
            )
        } else if let Some(damage) = &own.damage {
            HealthFinding::new(
                FindingKind::Repair,
                format!("{replica} is being replaced: {damage}"),
                waiting,
            )
        } else if raft.recovering {
            let cause =
                format!("{replica} has lost log entries, and waits for a leader to restore them");
            HealthFinding::new(FindingKind::Repair, cause, waiting)
        } else if raft.is_stalled {
            let cause =
                format!("{replica} applies no entries: its disk is full, or does not respond");
            let remedy = match self.full.contains(&self.node) {
                true => FREE_SPACE.to_owned(),
                false => self.check_disk(),
            };
            HealthFinding::new(FindingKind::Stalled, cause, remedy)
        } else if raft.commit > raft.applied + lag_entries_max() {
            let cause = format!(
                "{replica} has {} entries to apply",
                raft.commit - raft.applied
            );
            HealthFinding::new(FindingKind::Lag, cause, CATCH_UP)
        } else {
            return None;
        })
    }
}
