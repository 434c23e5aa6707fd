//! A node's part in a split of its cluster: it copies keys, reports that, and starts its replicas of the new shards.
//!
//! `machine/sharding` describes the protocol. Nothing here needs to outlast a crash. A copy is marked like a removed replica
//! (`data_dir/replicas`) until it is a complete state, so the next start discards it and begins again. A node that finds the old
//! keys gone starts empty replicas, which get snapshots from their leaders. So does one that a shard moves to (`placed_replicas`).

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use super::{Sharding, placed_replicas::SurplusReplicas};
use crate::{
    env::{
        Disk, DiskResult, rare,
        task::{select, sleep, timeout},
    },
    machine::{ShardCommand, ShardPhase, ShardSeeds, SlotMap, Snapshot, since},
    node::{
        FailureReason, RequestError,
        data_dir::{
            repair_marks::{Doubt, RepairMarks},
            replicas,
        },
        log_store::writer::WriterJob,
        shard::{SYSTEM, owner_of_file, shard_dir},
        sharding::data_replicas::{discard, failed},
    },
    raft::{Base, Membership},
    types::ShardId,
};

/// The longest round of copying after which a node counts as prepared. The last round, which clients wait for, is about as long.
const ROUND_TIME_MAX: Duration = Duration::from_millis(200);

/// The number of rounds after which it counts as prepared in any case, because the writes are as fast as the copy.
const ROUNDS_MAX: usize = 16;

/// The time for which a prepared node waits for all other voters, before a majority suffices.
const PATIENCE: Duration = Duration::from_secs(30);

/// The pause after a failure, and between two reports.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The last split, as the system group has applied it here.
pub(super) struct Split {
    /// The slots after it.
    pub map: SlotMap,
    pub stage: SplitStage,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SplitStage {
    /// The new shards do not exist yet.
    Copying,
    /// They exist, and begin with the copies.
    Founding,
    /// Each has committed an entry.
    Founded,
}

/// The progress of a node.
#[derive(Default)]
struct SplitProgress {
    /// The number of shards that it copies for.
    shards: u32,
    /// The copies, by the group whose keys they have.
    copies: BTreeMap<ShardId, ShardSeeds>,
    rounds: usize,
    /// The time at which the copies first were current, in microseconds.
    prepared_us: Option<u64>,
    /// The time at which the node's report was committed, in microseconds, and true if it was an impatient one.
    reported: Option<(u64, bool)>,
}

impl Sharding {
    /// Follows the splits of the system group, and its placement.
    pub(super) async fn keep_shards(self: Arc<Self>) {
        let mut progress = SplitProgress::default();
        let mut surplus = SurplusReplicas::default();
        loop {
            let (replaced, system) = (self.node.system.replaced(), self.system());
            let reader = &system.reader;
            let (changed, phase) = (reader.placement_changed(), reader.phase());
            let tick = Duration::from_millis(self.node.config.limits.tick_ms);
            let is_complete = Box::pin(async {
                let has_shards = progress.step(&self).await?;
                Ok(has_shards & self.announce_zone().await & surplus.remove_due(&self).await?)
            });
            let is_complete: Result<bool, RequestError> = is_complete.await;
            if let Err(error) = &is_complete {
                tracing::warn!("cannot prepare the data shards; trying again: {error}");
                // What stays is discarded by the next attempt.
                let _ = progress.abandon(&self).await;
            }
            let is_due = async {
                match (is_complete, phase) {
                    (Err(_), _) => sleep(RETRY_PAUSE).await,
                    (Ok(_), ShardPhase::Whole) => reader.leaves(phase).await,
                    (Ok(true), _) => changed.await,
                    (Ok(false), _) => _ = timeout(tick, reader.leaves(phase)).await,
                }
            };
            select! {
                biased;
                // The copies are of a state that was wrong.
                () = replaced => drop(progress.abandon(&self).await),
                () = is_due => {}
            }
        }
    }
}

impl SplitProgress {
    /// Does a round of copying, or starts the replicas that are missing. False if that has to be repeated.
    async fn step(&mut self, sharding: &Arc<Sharding>) -> Result<bool, RequestError> {
        let Some(split) = sharding.last_split() else {
            return self.abandon(sharding).await.map(|()| true);
        };
        if !sharding.remove_premature(&split).await? {
            return Ok(false);
        }
        let mut by_parent = BTreeMap::<ShardId, Vec<ShardId>>::new();
        for shard in sharding.missing_shards(&split) {
            let parent = split.map.parent(shard);
            by_parent.entry(parent).or_default().push(shard);
        }
        let is_wanted = |(parent, seeds): (_, &ShardSeeds)| {
            (by_parent.get(parent)).is_some_and(|it| seeds.opened().eq(it.iter().copied()))
        };
        if self.shards != split.map.shards() || !self.copies.iter().all(is_wanted) {
            self.abandon(sharding).await?;
            self.shards = split.map.shards();
        }
        let began_us = sharding.node.clock.now_us();
        let mut is_current = true;
        for (parent, shards) in by_parent {
            is_current &= self.serve(sharding, &split, parent, shards).await?;
        }
        if split.stage == SplitStage::Copying && is_current {
            self.report(sharding, began_us).await;
        }
        Ok(split.stage == SplitStage::Founded && is_current)
    }

    /// Takes the next step for the missing shards that have one parent. False if they wait for it, beyond the stage of the split.
    async fn serve(
        &mut self,
        sharding: &Arc<Sharding>,
        split: &Split,
        parent: ShardId,
        shards: Vec<ShardId>,
    ) -> Result<bool, RequestError> {
        if shards.contains(&parent) {
            // Its state comes in a snapshot, with the seed of the others if they still need one.
            let empty = Membership::default();
            return sharding.open_replica(parent, empty).await.map(|()| false);
        }
        let snapshot = match sharding
            .replica(parent)
            .filter(|it| it.board.read().applied > 0)
        {
            Some(replica) => Some(replica.snapshot().await?),
            None => None,
        };
        let is_split = |it: &&Snapshot| it.slot_map() == Some(&split.map);
        let seed = snapshot.as_ref().filter(is_split).and_then(Snapshot::seed);
        if seed.is_none() && split.stage == SplitStage::Founded {
            rare::probe("a node started empty replicas of data shards");
            self.discard_copies(sharding, parent).await?;
            for shard in shards {
                (sharding.open_replica(shard, Membership::default())).await?;
            }
            return Ok(true);
        }
        let Some(snapshot) = snapshot else {
            return Ok(false);
        };
        if !self.copies.contains_key(&parent) {
            (self.begin(sharding, &split.map, parent, shards)).await?;
        }
        self.copy(sharding, parent, snapshot).await?;
        match (split.stage, seed) {
            (SplitStage::Copying, _) => Ok(true),
            (_, None) => Ok(false),
            (_, Some(seed)) => self
                .start_replicas(sharding, parent, seed)
                .await
                .map(|()| true),
        }
    }

    /// Creates the empty copies.
    async fn begin(
        &mut self,
        sharding: &Arc<Sharding>,
        map: &SlotMap,
        parent: ShardId,
        shards: Vec<ShardId>,
    ) -> Result<(), RequestError> {
        if self.copies.is_empty() {
            sharding.check_room_to_split()?;
            sharding.copied_bytes.store(0, Ordering::Relaxed);
        }
        tracing::info!("{parent}: copying the keys for {} shards", map.shards());
        let seeds = ShardSeeds::of_map(map.clone());
        let seeds = self.copies.entry(parent).or_insert(seeds);
        let resources = &sharding.node;
        let (disk, limits) = (&resources.disk, &resources.config.limits);
        for shard in shards {
            replicas::mark(disk, shard).await.map_err(failed(shard))?;
            discard(resources, shard).await?;
            // A state without a log would stop the next start.
            resources
                .ask_writer(|done| WriterJob::Create(shard, Base::default(), done))
                .await?;
            let place = (disk.clone(), &shard_dir(shard)[..]);
            let opened = seeds.open(shard, place, limits, &resources.machines).await;
            opened.map_err(failed(shard))?;
        }
        Ok(())
    }

    async fn copy(
        &mut self,
        sharding: &Arc<Sharding>,
        parent: ShardId,
        snapshot: Snapshot,
    ) -> Result<(), RequestError> {
        let seeds = self.copies.get_mut(&parent).expect("the copies were begun");
        let count = |bytes| _ = (sharding.copied_bytes).fetch_add(bytes as u64, Ordering::Relaxed);
        let Err(error) = seeds.copy(snapshot, count).await else {
            return Ok(());
        };
        if error.is_damaged_file() && owner_of_file(&error).unwrap_or(SYSTEM) == parent {
            sharding.node.findings.report_damage(parent, &error);
        }
        Err(failed(parent)(error))
    }

    /// Tells the system group that the copies are current, if the round that began at this time says so.
    async fn report(&mut self, sharding: &Arc<Sharding>, began_us: u64) {
        let now_us = sharding.node.clock.now_us();
        let since = |us: u64| Duration::from_micros(now_us - us);
        let patience = match sharding.is_replacing_a_voter() {
            true => Duration::ZERO,
            false => rare::interval("the wait for all copies", PATIENCE, ROUND_TIME_MAX),
        };
        self.rounds += 1;
        let is_slow = since(began_us) > ROUND_TIME_MAX
            && self.rounds < rare::bound("rounds of a copy", ROUNDS_MAX, 1);
        if self.prepared_us.is_none() && is_slow {
            return;
        }
        let is_impatient = since(*self.prepared_us.get_or_insert(now_us)) > patience;
        let is_due = match self.reported {
            None => is_impatient || !sharding.awaits_version(),
            Some((_, false)) if is_impatient => true,
            // Again, since the replicas may have changed, or the split may have been cancelled and begun anew.
            Some((at_us, _)) => since(at_us) >= RETRY_PAUSE,
        };
        // A node that has reported its copies may have died since.
        if !is_due || !sharding.has_leaders_of_parents().await {
            return;
        }
        let command = ShardCommand::Prepared {
            shards: self.shards,
            node: sharding.id(),
            is_impatient,
        };
        if sharding.commit(command, RETRY_PAUSE).await {
            self.reported = Some((now_us, is_impatient));
        }
    }

    /// Makes the copies of a parent complete states, and starts their replicas.
    async fn start_replicas(
        &mut self,
        sharding: &Arc<Sharding>,
        parent: ShardId,
        seed: bytes::Bytes,
    ) -> Result<(), RequestError> {
        let base = self.copies[&parent].finish(seed).await;
        let base = base.map_err(failed(parent))?;
        for shard in self.close_copies(parent).await {
            let adopted = adopt_copy(&sharding.node.disk, parent, shard).await;
            let started = match adopted {
                Ok(()) => sharding.run_replica(shard, base.clone()).await,
                Err(error) => Err(FailureReason::of(error)),
            };
            if let Err(reason) = started {
                // Only a start of the node can tell what has become of the files.
                sharding.node.failure.restart(reason.clone().after(shard));
                return Err(failed(shard)(reason));
            }
        }
        Ok(())
    }

    /// Closes the copies of a parent, and returns their shards.
    async fn close_copies(&mut self, parent: ShardId) -> Vec<ShardId> {
        let Some(seeds) = self.copies.remove(&parent) else {
            return Vec::new();
        };
        let shards = seeds.opened().collect();
        seeds.close().await;
        shards
    }

    async fn discard_copies(
        &mut self,
        sharding: &Arc<Sharding>,
        parent: ShardId,
    ) -> Result<(), RequestError> {
        for shard in self.close_copies(parent).await {
            discard(&sharding.node, shard).await?;
        }
        Ok(())
    }

    /// Removes all copies. All are closed, also after an error.
    async fn abandon(&mut self, sharding: &Arc<Sharding>) -> Result<(), RequestError> {
        let mut result = Ok(());
        while let Some(&parent) = self.copies.keys().next() {
            result = result.and(self.discard_copies(sharding, parent).await);
        }
        *self = SplitProgress::default();
        result
    }
}

/// Makes a complete copy a replica, durably. It is unverified if the state of its parent is.
async fn adopt_copy(disk: &Arc<dyn Disk>, parent: ShardId, shard: ShardId) -> DiskResult<()> {
    let marks = |shard| RepairMarks::new(disk, shard);
    if marks(parent).has(Doubt::Unverified).await? {
        marks(shard).set(Doubt::Unverified, true).await?;
    }
    replicas::unmark(disk, shard).await
}

impl Sharding {
    /// Returns the size of what the present or last split has copied on this node, in bytes.
    pub fn copied_bytes(&self) -> u64 {
        self.copied_bytes.load(Ordering::Relaxed)
    }

    /// Returns the number of shards for which the nodes are copying keys; `None` if they are not.
    pub fn splitting_into(&self) -> Option<u32> {
        let split = self.last_split()?;
        (split.stage == SplitStage::Copying).then(|| split.map.shards())
    }

    /// Errors: this node's disk has no room for a second copy of its keys.
    pub fn check_room_to_split(&self) -> Result<(), RequestError> {
        let replicas = self.replicas().into_iter();
        let needed: u64 = replicas.map(|it| it.reader.stats().bytes()).sum();
        let space = *self.node.space.borrow();
        match space
            .free_bytes
            .map(|free| free.saturating_sub(space.reserve_bytes))
        {
            Some(free) if free < needed => Err(RequestError::Invalid(format!(
                "a split needs {} MiB on the disk of node {}, and {} MiB are free: enlarge the disk, or compact the \
                 history",
                needed.div_ceil(1 << 20),
                self.id().0,
                free >> 20
            ))),
            _ => Ok(()),
        }
    }

    /// Returns the last split; `None` if there is none, or the first one was cancelled.
    pub(super) fn last_split(&self) -> Option<Split> {
        let system = &self.system().reader;
        let ordered = system.with_order(|order| match order.next_map() {
            Some(next) => (next.clone(), SplitStage::Copying),
            None if order.has_founded_shards() => (order.map().clone(), SplitStage::Founded),
            None => (order.map().clone(), SplitStage::Founding),
        });
        let (map, stage) = ordered.or_else(|| match system.phase() {
            ShardPhase::Splitting(shards) => Some((SlotMap::new(shards), SplitStage::Copying)),
            // The order may have begun just now.
            ShardPhase::Sharded(shards) => Some((SlotMap::new(shards), SplitStage::Founding)),
            _ => None,
        })?;
        Some(Split { map, stage })
    }

    /// Returns true unless a data shard lacks a leader. It could not hand its keys over, and the split could not be cancelled any more.
    async fn has_leaders_of_parents(&self) -> bool {
        let system = &self.system().reader;
        for shard in system.with_map(SlotMap::all).unwrap_or_default().iter() {
            if !self.finds_leader(shard, self.election_timeout()).await {
                return false;
            }
        }
        true
    }

    /// Returns true if a learner is to take the place of a voter. That voter is lost, and its successor waits for the split.
    fn is_replacing_a_voter(&self) -> bool {
        let system = self.system();
        let roster = system.roster.borrow();
        let mut aims = roster.membership.learners.values();
        aims.any(|aim| aim.replaces().is_some())
    }

    /// Returns true if the cluster version is about to rise. The version of a split decides the defaults of the shards, and a new
    /// cluster reaches the newest one only when its members have heard each other.
    fn awaits_version(&self) -> bool {
        let reported = self.node.findings.versions.lock().values().copied().min();
        let common = reported
            .unwrap_or(u32::MAX)
            .min(self.node.config.supported_version);
        (self.system().reader.cluster_version() + 1..=common).contains(&since::REBUILDS)
            && !rare::buggify("split before the version rises")
    }
}
