//! A node follows the placement: it announces its zone, starts the replicas that are placed on it, and removes the others.

use std::{collections::BTreeMap, time::Duration};

use super::Sharding;
use crate::{
    env::{rare, task::timeout},
    machine::{PlacedShard, PlacementChange, ShardCommand},
    node::{
        RequestError,
        data_dir::repair_marks::RepairMarks,
        shard::SYSTEM,
        sharding::{
            data_replicas::failed,
            split::{Split, SplitStage},
        },
    },
    types::ShardId,
};

/// The number of election timeouts for which a replica outlasts its membership. Other nodes may still take it for the leader, and
/// it has to refuse their writes.
const LINGER_TIMEOUTS: u32 = 4;

/// The timeout of a request to the system group.
const SYSTEM_TIMEOUT: Duration = Duration::from_secs(1);

impl Sharding {
    /// Returns the shards that this node is to have after a split, and lacks. A new one begins on the nodes of its parent.
    pub(super) fn missing_shards(&self, split: &Split) -> Vec<ShardId> {
        let system = self.system();
        let roster = system.roster.borrow();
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
        let found = self.system().reader.with_order(|order| {
            let all = order.placement().shards();
            let found = all.filter(|(shard, placed)| holds(*shard, placed));
            found.map(|(shard, _)| shard).collect()
        });
        found.unwrap_or_default()
    }

    /// Returns the replicas of this node that no shard counts on.
    fn surplus_shards(&self) -> Vec<ShardId> {
        let mut shards = self.shards_where(|shard, placed| {
            let term = self.replica(shard).map_or(0, |it| it.board.read().term);
            if !placed.has_left_behind(term) {
                return placed.is_without(self.id());
            }
            // A former replica is the last resort while the survivor is alone, unless it has to make room for a new one.
            let is_spare = placed.report.membership.voters.len() > 1;
            placed.beginning_epoch().is_none()
                && (is_spare || placed.place.nodes.contains(&self.id()))
        });
        let has_files = |shard| self.half_removed.lock().contains(&shard);
        shards.retain(|shard| self.replica(*shard).is_some() || has_files(*shard));
        shards
    }

    /// Returns the replicas of shards that a split is only about to create.
    fn premature_shards(&self, split: &Split) -> Vec<ShardId> {
        if split.stage != SplitStage::Copying {
            return Vec::new();
        }
        let is_new = |shard: &ShardId| split.map.parent(*shard) != *shard;
        let new = split.map.all().iter().filter(is_new);
        new.filter(|shard| self.replica(*shard).is_some()).collect()
    }

    /// Sets those aside as evidence. They stem from a split that the system group has lost, and would pass for this one's. False if
    /// that has to be tried again.
    pub(super) async fn remove_premature(&self, split: &Split) -> Result<bool, RequestError> {
        if self.premature_shards(split).is_empty() {
            return Ok(true);
        }
        let Some(split) = self.catch_up().await.then(|| self.last_split()).flatten() else {
            return Ok(false);
        };
        for shard in self.premature_shards(&split) {
            let reason = format!("{shard}: this replica is from a split that shard 0 has lost");
            let marks = RepairMarks::new(&self.node.disk, shard);
            marks.keep_evidence(&reason).await.map_err(failed(shard))?;
            self.remove_replica(shard).await?;
        }
        // The split may have advanced meanwhile.
        Ok(false)
    }

    /// Waits for the present state of the system group; false if that takes too long. A removal needs it, because this node may be
    /// applying old entries, after which the replica has become its own.
    async fn catch_up(&self) -> bool {
        let caught_up = timeout(SYSTEM_TIMEOUT, self.system().catch_up()).await;
        matches!(caught_up, Ok(Ok(())))
    }

    /// Tells the system group the zone, unless it knows it. False if that has to be tried again.
    pub(super) async fn announce_zone(&self) -> bool {
        let zone = self.node.options.zone.clone();
        let is_due = self.system().reader.with_order(|order| {
            let placement = order.placement();
            placement.membership().contains(self.id()) && placement.zone(self.id()) != Some(&zone)
        });
        if is_due != Some(true) {
            return true;
        }
        let command = ShardCommand::Placement(PlacementChange::Zone(self.id(), zone));
        self.commit(command, SYSTEM_TIMEOUT).await
    }
}

/// The replicas that no shard counts on, each with the time of its removal in microseconds.
#[derive(Default)]
pub(super) struct SurplusReplicas(BTreeMap<ShardId, u64>);

impl SurplusReplicas {
    /// Removes those whose time has come. False while some are left. It never waits for them, because clients may be waiting for
    /// the node's next step of a split.
    pub async fn remove_due(&mut self, sharding: &Sharding) -> Result<bool, RequestError> {
        let surplus = sharding.surplus_shards();
        self.0.retain(|shard, _| surplus.contains(shard));
        let now_us = sharding.node.clock.now_us();
        let linger_us = (sharding.election_timeout() * LINGER_TIMEOUTS).as_micros() as u64;
        for shard in surplus {
            if now_us < *self.0.entry(shard).or_insert(now_us + linger_us) {
                continue;
            }
            if !sharding.catch_up().await {
                return Ok(false);
            }
            if sharding.surplus_shards().contains(&shard) {
                rare::probe("a node removed a replica that is placed elsewhere");
                sharding.remove_replica(shard).await?;
            }
            self.0.remove(&shard);
        }
        Ok(self.0.is_empty())
    }
}
