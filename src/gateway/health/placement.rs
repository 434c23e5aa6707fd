//! The facts and findings about the places of shards: fatal zones, slow members, and moves that cannot begin.

use std::{collections::BTreeSet, time::Duration};

use super::{FindingKind, HealthFinding, facts::HealthFacts};
use crate::{
    SHARD,
    machine::{MemberHealth, MoveObstacle, ShardPlacement},
    types::{NodeId, ShardId},
};

/// What a node knows about the places.
#[derive(Clone, Debug)]
pub(super) struct PlacementFacts {
    pub placement: ShardPlacement,
    pub members: MemberHealth,
    /// The members that are slow, with their delays.
    pub slow: Vec<(NodeId, Duration)>,
}

impl HealthFacts {
    /// Returns these findings.
    pub(super) fn of_placement(&self) -> Vec<HealthFinding> {
        let Some(facts) = &self.placement else {
            return Vec::new();
        };
        let zones = self.shards.iter();
        let zones =
            zones.filter_map(|it| self.of_zone(&facts.placement, it.id, &it.membership.voters));
        let slow = facts
            .slow
            .iter()
            .map(|(id, delay)| self.of_slow(*id, *delay));
        let obstacles = facts.placement.obstacles(&facts.members).into_iter();
        let obstacles = obstacles.filter(|(shard, it)| facts.is_finding(*shard, *it));
        zones
            .chain(slow)
            .chain(obstacles.map(of_obstacle))
            .collect()
    }

    fn of_zone(
        &self,
        placement: &ShardPlacement,
        shard: ShardId,
        voters: &BTreeSet<NodeId>,
    ) -> Option<HealthFinding> {
        let (members, is_pinned) = match placement.find(shard) {
            Ok(placed) => (placement.eligible(), placed.place.is_pinned),
            Err(_) => (placement.membership().voters.clone(), false),
        };
        let zone = placement.zone(*placement.crowded(voters, &members).first()?)?;
        let id = shard.0;
        let cause =
            format!("the loss of zone {zone} stops shard {id}, which has most of its voters there");
        let remedy = if is_pinned {
            format!("run `sicli shard unpin {id}`")
        } else {
            let moved = if shard == SHARD {
                "a vote"
            } else {
                "a replica"
            };
            format!(
                "stop no node of that zone, and keep the members of the others running, until {moved} has moved"
            )
        };
        let mut finding = HealthFinding::new(FindingKind::ZoneAtRisk, cause, remedy);
        finding.shard = Some(id);
        Some(finding)
    }

    fn of_slow(&self, id: NodeId, delay: Duration) -> HealthFinding {
        let name = self.name(id);
        let ms = delay.as_millis();
        let cause = format!(
            "{name} has lately been much slower than the others, and gives up the shards that it leads; a commit there now takes {ms} ms"
        );
        let remedy =
            "check its links, its disk and its CPU: see docs/runbooks.md#sisyphushealthfinding";
        HealthFinding::new(FindingKind::MemberSlow, cause, remedy).on(id)
    }
}

impl PlacementFacts {
    /// Returns true unless another finding tells an obstacle, or it ends with the first reports of a member.
    fn is_finding(&self, shard: ShardId, obstacle: MoveObstacle) -> bool {
        match obstacle {
            MoveObstacle::MajorityDown | MoveObstacle::NoRoom(0) => false,
            MoveObstacle::NoRoom(_) => true,
            // An operator waits for this move.
            MoveObstacle::NoMember => {
                let eligible = self.placement.eligible();
                !self.placement.shard(shard).place.nodes.is_subset(&eligible)
                    && !eligible.is_subset(&self.members.active)
            }
        }
    }
}

fn of_obstacle((ShardId(id), obstacle): (ShardId, MoveObstacle)) -> HealthFinding {
    let cause = format!("shard {id} needs another replica, but {obstacle}");
    let mut finding = HealthFinding::new(FindingKind::MoveBlocked, cause, obstacle.remedy());
    finding.shard = Some(id);
    finding
}
