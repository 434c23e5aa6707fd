//! A node follows the placement: it announces its zone, starts the replicas that are placed on it, and removes the others.

use std::time::Duration;

use crate::{
    env::{
        rare,
        task::{sleep, timeout},
    },
    machine::{PlacedShard, PlacementChange, ShardCommand},
    node::{
        Node, RequestError, Status, WriteResult,
        shard::SYSTEM,
        split::{Split, SplitStage},
    },
    raft::Aim,
    types::ShardId,
};

/// The number of election timeouts for which a replica outlasts its membership. Other nodes may still take it for the leader, and
/// it has to refuse their writes.
const LINGER_TIMEOUTS: u32 = 4;

/// The timeout of a request to the system group.
const SYSTEM_TIMEOUT: Duration = Duration::from_secs(1);

#[doc(hidden)]
impl Node {
    /// Replaces the zone in the [options](super::NodeOptions), for programs of release 0.3. To be called right after the start.
    pub fn set_zone(&self, zone: &str) {
        zone.clone_into(&mut self.inner.zone.lock());
    }

    /// Returns the status, in which the standbys of the system group are the learners that they are for its quorum.
    pub fn status_of_quorums(&self) -> Status {
        let mut status = self.status();
        let standbys =
            (self.inner.system.reader).with_order(|order| order.placement().standbys().clone());
        if let Some(system) = status.shards.first_mut() {
            let membership = &mut system.roster.membership;
            for id in standbys.unwrap_or_default() {
                if membership.voters.remove(&id) {
                    membership.learners.insert(id, Aim::STANDBY);
                }
            }
        }
        status
    }
}

impl Node {
    /// Returns the shards that this node is to have after a split, and lacks. A new one begins on the nodes of its parent.
    pub(super) fn missing_shards(&self, split: &Split) -> Vec<ShardId> {
        let roster = self.inner.system.roster.borrow();
        let is_learner = roster.membership.learners.contains_key(&self.id());
        drop(roster);
        let placed = self.shards_where(|_, it| it.nodes().contains(&self.id()));
        let is_due = |shard: &ShardId| match (split.stage, split.map.parent(*shard)) {
            (SplitStage::Copying, SYSTEM) => !is_learner,
            (SplitStage::Copying, parent) => placed.contains(&parent),
            _ => placed.contains(shard),
        };
        let due = split.map.all().iter().filter(is_due);
        due.filter(|shard| self.replica(*shard).is_none()).collect()
    }

    fn shards_where(&self, holds: impl Fn(ShardId, &PlacedShard) -> bool) -> Vec<ShardId> {
        let found = self.inner.system.reader.with_order(|order| {
            let all = order.placement().shards();
            let found = all.filter(|(shard, placed)| holds(*shard, placed));
            found.map(|(shard, _)| shard).collect()
        });
        found.unwrap_or_default()
    }

    /// Returns the replicas of this node that no shard counts on.
    fn surplus_shards(&self) -> Vec<ShardId> {
        let mut shards = self.shards_where(|shard, placed| {
            if !placed.has_left_behind(self.term(shard)) {
                return placed.is_without(self.id());
            }
            // A former replica is the last resort while the survivor is alone, unless it has to make room for a new one.
            let is_spare = placed.report.membership.voters.len() > 1;
            placed.beginning_epoch().is_none()
                && (is_spare || placed.place.nodes.contains(&self.id()))
        });
        let has_files = |shard| self.inner.half_removed.lock().contains(&shard);
        shards.retain(|shard| self.replica(*shard).is_some() || has_files(*shard));
        shards
    }

    /// Tells the system group the zone, unless it knows it. False if that has to be tried again.
    pub(super) async fn announce_zone(&self) -> bool {
        let zone = self.inner.zone.lock().clone();
        let is_due = self.inner.system.reader.with_order(|order| {
            let placement = order.placement();
            placement.membership().contains(self.id()) && placement.zone(self.id()) != Some(&zone)
        });
        if is_due != Some(true) {
            return true;
        }
        let command = ShardCommand::Placement(PlacementChange::Zone(self.id(), zone));
        let written = timeout(
            SYSTEM_TIMEOUT,
            self.write(SYSTEM, command.encode(), u64::MAX),
        );
        matches!(written.await, Ok(Ok(WriteResult::Done { .. })))
    }

    /// Removes the replicas that no shard counts on. False if that has to be tried again.
    pub(super) async fn remove_surplus(&self) -> Result<bool, RequestError> {
        let surplus = self.surplus_shards();
        if surplus.is_empty() {
            return Ok(true);
        }
        sleep(self.election_timeout() * LINGER_TIMEOUTS).await;
        for shard in surplus {
            // This node may be applying old entries, after which the shard has returned to it.
            let Ok(Ok(_)) = timeout(SYSTEM_TIMEOUT, self.fresh(SYSTEM)).await else {
                return Ok(false);
            };
            if self.surplus_shards().contains(&shard) {
                rare::probe("a node removed a replica that is placed elsewhere");
                self.remove_replica(shard).await?;
            }
        }
        Ok(true)
    }
}
