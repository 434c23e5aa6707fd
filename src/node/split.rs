//! A node's part in the split of its cluster: it copies its keys, reports that, and starts its replicas of the data shards.
//!
//! `machine/sharding` describes the protocol. Nothing here needs to outlast a crash. A copy is marked like a removed replica
//! (`data_dir/replicas`) until it is a complete state, so the next start discards it and begins again. A node that finds the old
//! keys gone starts empty replicas, which get snapshots from their leaders. So does one that a shard moves to (`placed_replicas`).

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use crate::{
    env::{
        Disk, DiskResult, rare,
        task::{sleep, timeout},
    },
    machine::{ShardCommand, ShardPhase, ShardSeeds, Snapshot, since},
    node::{
        Node, RequestError, WriteResult,
        data_dir::{replicas, shard_dir},
        data_replicas::{ask_writer, discard, failed, stopping},
        log_store::writer::WriterJob,
        repair::marks::{Doubt, RepairMarks},
        resources::{NodeLink, NodeResources},
        shard::SYSTEM,
    },
    raft::{Aim, Base, Membership},
    types::ShardId,
};

/// The longest round of copying after which a node counts as prepared. The last round, which clients wait for, is about as long.
const ROUND_TIME_MAX: Duration = Duration::from_millis(200);

/// The number of rounds after which it counts as prepared in any case, because the writes are as fast as the copy.
const ROUNDS_MAX: u32 = 16;

/// The time for which a prepared node waits for all other voters, before a majority suffices.
const PATIENCE: Duration = Duration::from_secs(30);

/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The progress of a node.
#[derive(Default)]
struct SplitProgress {
    /// The copies, and their shards.
    seeds: Option<(ShardSeeds, Vec<ShardId>)>,
    rounds: u32,
    /// The time at which the copies first were current, in microseconds.
    prepared_us: Option<u64>,
    /// The time at which the node's report was committed, in microseconds, and true if it was an impatient one.
    reported: Option<(u64, bool)>,
}

/// Follows the role of the system group, and then the placement.
pub(super) async fn keep_shards(link: NodeLink) {
    let mut progress = SplitProgress::default();
    while let Some(node) = link.upgrade() {
        let reader = node.inner.system.reader.clone();
        let (changed, phase) = (reader.placement_changed(), reader.phase());
        let tick = Duration::from_millis(node.inner.config.limits.tick_ms);
        let is_complete = Box::pin(async {
            progress.step(&node, phase).await?;
            Ok(node.announce_zone().await & node.remove_surplus().await?)
        });
        let is_complete: Result<bool, RequestError> = is_complete.await;
        if let Err(error) = &is_complete {
            tracing::warn!("cannot prepare the data shards; trying again: {error}");
            // What stays is discarded by the next attempt.
            let _ = progress.abandon(&node).await;
        }
        drop(node);
        match (is_complete, phase) {
            (Err(_), _) => sleep(RETRY_PAUSE).await,
            (Ok(true), ShardPhase::Sharded(_) | ShardPhase::Part) => changed.await,
            (Ok(_), ShardPhase::Whole) => reader.leaves(phase).await,
            (Ok(_), _) => _ = timeout(tick, reader.leaves(phase)).await,
        }
    }
}

impl SplitProgress {
    async fn step(&mut self, node: &Node, phase: ShardPhase) -> Result<(), RequestError> {
        let (ShardPhase::Splitting(shards) | ShardPhase::Sharded(shards)) = phase else {
            return self.abandon(node).await;
        };
        if self
            .seeds
            .as_ref()
            .is_some_and(|(seeds, _)| seeds.shards() != shards)
        {
            self.abandon(node).await?;
        }
        // After a restart, the system group applies the split again beside the replicas that it has led to.
        let missing = node.missing_shards(phase);
        if missing.is_empty() {
            return self.abandon(node).await;
        }
        let (resources, snapshot) = (node.resources()?, node.snapshot(SYSTEM).await?);
        if snapshot.has_handed_over() {
            rare::probe("a node started empty replicas of data shards");
            self.abandon(node).await?;
            for shard in missing {
                (node.open_replica(&resources, shard, Membership::default())).await?;
            }
            return Ok(());
        }
        let (seed, began_us) = (snapshot.seed(), node.inner.clock.now_us());
        if self.seeds.is_none() {
            self.begin(node, &resources, shards, missing).await?;
        }
        self.copy(node, snapshot).await?;
        match seed.filter(|_| phase == ShardPhase::Sharded(shards)) {
            Some(seed) => self.start_replicas(node, &resources, seed).await,
            None => {
                self.report(node, shards, began_us).await;
                Ok(())
            }
        }
    }

    /// Creates the empty copies.
    async fn begin(
        &mut self,
        node: &Node,
        resources: &NodeResources,
        shards: u32,
        missing: Vec<ShardId>,
    ) -> Result<(), RequestError> {
        node.check_room_to_split()?;
        tracing::info!("copying the keys into {} shards", missing.len());
        node.inner.copied_bytes.store(0, Ordering::Relaxed);
        let (seeds, _) = self
            .seeds
            .insert((ShardSeeds::new(shards), missing.clone()));
        let (disk, limits) = (&resources.environment.disk, &resources.config.limits);
        for shard in missing {
            replicas::mark(disk, shard).await.map_err(failed(shard))?;
            discard(resources, shard).await?;
            // A state without a log would stop the next start.
            ask_writer(resources, |done| {
                WriterJob::Create(shard, Base::default(), done)
            })
            .await?;
            let place = (disk.clone(), &shard_dir(shard)[..]);
            let opened = seeds.open(shard, place, limits, &resources.machines).await;
            opened.map_err(failed(shard))?;
        }
        Ok(())
    }

    async fn copy(&mut self, node: &Node, snapshot: Snapshot) -> Result<(), RequestError> {
        let (seeds, _) = self.seeds.as_mut().expect("the copies were begun");
        let count =
            |bytes| _ = (node.inner.copied_bytes).fetch_add(bytes as u64, Ordering::Relaxed);
        self.rounds += 1;
        let Err(error) = seeds.copy(snapshot, count).await else {
            return Ok(());
        };
        if error.is_damaged_file() && super::shard::owner_of_file(&error).is_none() {
            node.report_damage(SYSTEM, &error).await;
        }
        Err(failed(SYSTEM)(error))
    }

    /// Tells the system group that the copies are current, if the round that began at this time says so.
    async fn report(&mut self, node: &Node, shards: u32, began_us: u64) {
        let now_us = node.inner.clock.now_us();
        let since = |us: u64| Duration::from_micros(now_us - us);
        let patience = match node.is_replacing_a_voter() {
            true => Duration::ZERO,
            false => rare::interval("the wait for all copies", PATIENCE, ROUND_TIME_MAX),
        };
        let is_slow = since(began_us) > ROUND_TIME_MAX && self.rounds < ROUNDS_MAX;
        if self.prepared_us.is_none() && is_slow {
            return;
        }
        let is_impatient = since(*self.prepared_us.get_or_insert(now_us)) > patience;
        let is_due = match self.reported {
            None => is_impatient || !node.awaits_version(),
            Some((_, false)) => is_impatient,
            // Again, since the voters may have changed, or the split may have been cancelled and begun anew.
            Some((at_us, true)) => since(at_us) >= RETRY_PAUSE,
        };
        if !is_due {
            return;
        }
        let command = ShardCommand::Prepared {
            shards,
            node: node.id(),
            is_impatient,
        };
        let written = node.write(SYSTEM, command.encode(), u64::MAX);
        if let Ok(Ok(WriteResult::Done { .. })) = timeout(RETRY_PAUSE, written).await {
            self.reported = Some((now_us, is_impatient));
        }
    }

    /// Makes the copies complete states, and starts their replicas.
    async fn start_replicas(
        &mut self,
        node: &Node,
        resources: &NodeResources,
        seed: bytes::Bytes,
    ) -> Result<(), RequestError> {
        let (seeds, _) = self.seeds.as_ref().expect("the copies were begun");
        let base = seeds.finish(seed).await.map_err(failed(SYSTEM))?;
        let (seeds, shards) = self.seeds.take().expect("the copies were begun");
        seeds.close().await;
        for shard in shards {
            let adopted = adopt_copy(&resources.environment.disk, shard).await;
            let started = match adopted.map_err(failed(shard)) {
                Ok(()) => node.run_replica(resources, shard, base.clone()).await,
                Err(error) => Err(error),
            };
            if let Err(error) = started {
                // Only a start of the node can tell what has become of the files.
                resources.failure.restart(error.to_string());
                return Err(error);
            }
        }
        Ok(())
    }

    /// Removes the copies.
    async fn abandon(&mut self, node: &Node) -> Result<(), RequestError> {
        let Some((seeds, shards)) = std::mem::take(self).seeds else {
            return Ok(());
        };
        seeds.close().await;
        for shard in shards {
            discard(&*node.resources()?, shard).await?;
        }
        Ok(())
    }
}

/// Makes a complete copy a replica, durably. It is unverified if the state of the system group is.
async fn adopt_copy(disk: &Arc<dyn Disk>, shard: ShardId) -> DiskResult<()> {
    let marks = |shard| RepairMarks::new(disk, shard);
    if marks(SYSTEM).has(Doubt::Unverified).await? {
        marks(shard).set(Doubt::Unverified, true).await?;
    }
    replicas::unmark(disk, shard).await
}

#[doc(hidden)]
impl Node {
    /// Returns the size of what the present or last split has copied on this node, in bytes.
    pub fn copied_bytes(&self) -> u64 {
        self.inner.copied_bytes.load(Ordering::Relaxed)
    }

    /// Errors: this node's disk has no room for a second copy of its keys.
    pub fn check_room_to_split(&self) -> Result<(), RequestError> {
        let stats = self.inner.system.reader.stats();
        let needed = stats.level_bytes.iter().sum::<u64>() + stats.memtable_bytes;
        let space = *self.inner.space.borrow();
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
}

impl Node {
    /// Returns true if a learner is to take the place of a voter. That voter is lost, and its successor waits for the split.
    fn is_replacing_a_voter(&self) -> bool {
        let roster = self.inner.system.roster.borrow();
        let mut aims = roster.membership.learners.values();
        aims.any(|aim| matches!(aim, Aim::Replace(_)))
    }

    /// Returns true if the cluster version is about to rise. The version of a split decides the defaults of the shards, and a new
    /// cluster reaches the newest one only when its members have heard each other.
    fn awaits_version(&self) -> bool {
        let reported = self.inner.findings.versions.lock().values().copied().min();
        let common = reported.unwrap_or(u32::MAX).min(self.supported_version());
        (self.cluster_version(SYSTEM) + 1..=common).contains(&since::REBUILDS)
            && !rare::buggify("split before the version rises")
    }

    pub(super) fn resources(&self) -> Result<Arc<NodeResources>, RequestError> {
        let tasks = self.inner.tasks.lock();
        Ok(tasks.as_ref().ok_or_else(stopping)?.resources.clone())
    }
}
