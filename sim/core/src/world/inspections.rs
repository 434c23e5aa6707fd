//! Periodic inspections of running nodes: the resources that they use, and the files that they would have after
//! a power loss.
//!
//! An inspection of a disk takes an image of what a power loss might leave, at that very moment, and checks it
//! a little later, where no process is disturbed. Inspections are expensive, so a sample of events gets one.
//! Damaged drives are left out, because their contents are not determined.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use sisyphus::{
    gateway::SHARD,
    lsm,
    machine::Reader,
    node::{Event, Node, ShardStatus},
    raft::{Aim, Body, Membership},
    types::{NodeId, ShardId},
};

use super::WorldLink;
use crate::{
    disk::Drive,
    draw::{Stream, draw},
    oracle::{OracleResult, Resources, Violation},
    stored_state::{LOG_DIR, store_dir},
};

/// The interval between two inspections of all nodes, in milliseconds.
const INTERVAL_MS: u64 = 250;

/// The number of the images of stores; crash images count from 1.
const STORE_IMAGE: u64 = 0;

/// The events after which a disk is inspected.
const INSPECTED: Stream = Stream::new("look");

/// The number of votes, the first of a run, after which a disk is inspected in any case.
const VOTES_MAX: u64 = 3;

/// The number of logs that a snapshot has emptied, the first of a run, which are inspected in any case.
const RESETS_MAX: u64 = 3;

/// The rate of disk inspections.
struct InspectionRate {
    /// One promise of so many is compared with the disk, at most `logs_max` in a run.
    logs_one_in: u64,
    logs_max: u64,
    /// After one applied entry of so many the store's files are verified, at most `stores_max` times in a run.
    stores_one_in: u64,
    stores_max: u64,
}

/// The usual rate.
const SPARSE: InspectionRate = InspectionRate {
    logs_one_in: 200,
    logs_max: 4,
    stores_one_in: 300,
    stores_max: 3,
};

/// The rate for plans that ask for close inspection.
const DENSE: InspectionRate = InspectionRate {
    logs_one_in: 2,
    logs_max: 200,
    stores_one_in: 2,
    stores_max: 100,
};

/// A part of a node's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskPart {
    /// The log, and everything else that a start needs.
    Log,
    Store,
}

/// Selects the events after which a disk is inspected.
pub(super) struct Sampler {
    rate: InspectionRate,
    /// Candidates so far.
    events: u64,
    /// Inspected votes, emptied logs, other logs, and stores.
    votes: u64,
    resets: u64,
    logs: u64,
    stores: u64,
}

/// An image of a store that waits for its verification.
struct StoreImage {
    node: NodeId,
    shard: ShardId,
    drive: Drive,
}

impl Sampler {
    /// A sampler with the dense rate if `closely`.
    pub fn new(closely: bool) -> Self {
        Sampler {
            rate: if closely { DENSE } else { SPARSE },
            events: 0,
            votes: 0,
            resets: 0,
            logs: 0,
            stores: 0,
        }
    }

    /// Returns the part of the node's disk to inspect after this event, or `None`.
    pub fn selects(&mut self, seed: u64, event: &Event<'_>) -> Option<DiskPart> {
        let (part, one_in) = match event {
            Event::Sent { message } => match message.body {
                // Only now is the vote at the end of the log.
                Body::VoteReply { granted: true } if self.votes < VOTES_MAX => {
                    self.votes += 1;
                    return Some(DiskPart::Log);
                }
                Body::Vote { .. }
                | Body::VoteReply { granted: true }
                | Body::AppendAccepted { .. } => (DiskPart::Log, self.rate.logs_one_in),
                _ => return None,
            },
            Event::Applied { .. } => (DiskPart::Store, self.rate.stores_one_in),
            Event::Installed { .. } => (DiskPart::Store, 2),
            // From now on the log needs the state of a snapshot.
            Event::Persisted { reset: Some(_), .. } if self.resets < RESETS_MAX => {
                self.resets += 1;
                return Some(DiskPart::Log);
            }
            _ => return None,
        };
        self.events += 1;
        let (count, max) = match part {
            DiskPart::Log => (&mut self.logs, self.rate.logs_max),
            DiskPart::Store => (&mut self.stores, self.rate.stores_max),
        };
        let is_drawn = draw(seed, INSPECTED, self.events).below(one_in) == 0;
        let is_selected = is_drawn && *count < max;
        *count += u64::from(is_selected);
        is_selected.then_some(part)
    }
}

/// The inspector of a run.
pub(crate) struct Inspector {
    pub(super) world: WorldLink,
    /// Images of stores that wait for their verification.
    store_images: Mutex<Vec<StoreImage>>,
}

impl Inspector {
    pub(super) fn new(world: WorldLink) -> Arc<Self> {
        Arc::new(Inspector {
            world,
            store_images: Mutex::default(),
        })
    }

    /// Takes an image of a part of a node's disk.
    pub(super) fn take_image(&self, node: NodeId, shard: ShardId, part: DiskPart) {
        let world = &self.world.get();
        match part {
            DiskPart::Log => self.take_crash_images(node),
            DiskPart::Store if world.is_sound(node) => {
                let drive = world.drive(node).image(STORE_IMAGE);
                self.store_images
                    .lock()
                    .push(StoreImage { node, shard, drive });
            }
            DiskPart::Store => {}
        }
    }

    /// Inspects all nodes until the run ends. Runs on a machine that never fails.
    pub(super) async fn inspect_periodically(self: Arc<Self>) {
        let world = &self.world.get();
        loop {
            tokio::time::sleep(Duration::from_millis(INTERVAL_MS)).await;
            if world.has_failed() || world.is_beyond() {
                return;
            }
            if let Err(violation) = self.inspect().await {
                world.report(violation);
            }
        }
    }

    /// Checks the resources and the settings of all nodes and the take-over of a split, and verifies the images of stores taken since the last inspection.
    pub(crate) async fn inspect(&self) -> OracleResult {
        let world = &self.world.get();
        for node in world.node_ids() {
            let Some(server) = world.server(node) else {
                continue;
            };
            for replica in &server.status().shards {
                let used = self.resources(&server, replica);
                world.ask_oracles(|oracles| oracles.check_resources(node, &used))?;
            }
            self.check_successor(&server)?;
            if let Ok(reader) = server.stale(SHARD) {
                world.ask_oracles(|oracles| oracles.check_settings(node, &reader))?;
            }
        }
        world.check_take_over()?;
        let images = std::mem::take(&mut *self.store_images.lock());
        for StoreImage { node, shard, drive } in images {
            self.verify_files(node, shard, &drive, "if it lost power now")
                .await?;
        }
        Ok(())
    }

    /// Checks that a node which replaces a member does not hold all its replicas while a shard still counts on that member.
    fn check_successor(&self, server: &Node) -> OracleResult {
        let world = &self.world.get();
        let node = server.id();
        let aim = |members: &Membership| members.learners.get(&node).copied();
        let known = (server.stale(SHARD).ok())
            .and_then(|system| system.with_order(|order| aim(order.placement().membership()))?);
        let Some(Aim::Replace(old)) = known else {
            return Ok(());
        };
        let is_replacing = world.group(SHARD, |group| aim(&group.membership)) == known;
        let is_ready = is_replacing && server.lacks_replicas(&[], Duration::MAX).is_none();
        let has_old = |shard: &ShardId| world.group(*shard, |it| it.membership.is_voter(old));
        match world.data_shards().into_iter().find(has_old) {
            Some(shard) if is_ready => {
                let what =
                    format!("{node} is ready, but {old}, which it replaces, votes in {shard}");
                Err(Violation::new("SHRD", what))
            }
            _ => Ok(()),
        }
    }

    fn resources(&self, server: &Node, replica: &ShardStatus) -> Resources {
        let world = &self.world.get();
        let node = server.id();
        let shard = replica.shard;
        let drive = world.drive(node);
        let reader = server.stale(shard).ok();
        // The unused part of a value file is that of a replaced table, whose removal is pending.
        let unused = reader.as_ref().map_or(0, Reader::unused_value_bytes);
        let groups = (0..=world.plan.shards).map(|number| world.plan.group(number));
        let others = groups.filter(|other| *other != shard);
        let other_files = others.map(|other| drive.usage(&store_dir(other)).files);
        Resources {
            entries: (replica.raft.last.index + 1).saturating_sub(replica.raft.first),
            log: drive.usage(LOG_DIR),
            memtables: replica.lsm.memtable_bytes,
            tables: replica.lsm.num_sstables,
            replaced_tables: reader.as_ref().map_or(0, Reader::peak_tables),
            table_bytes: replica.lsm.level_bytes.iter().sum::<u64>() - unused,
            versions: replica.lsm.table_entries + replica.lsm.table_range_tombstones,
            store: drive.usage(&store_dir(shard)),
            open_files: drive.open_files().saturating_sub(other_files.sum()),
        }
    }

    /// Stops `node`, and verifies the files of its stores.
    pub(crate) async fn stop_and_verify(&self, node: NodeId) -> OracleResult {
        let world = &self.world.get();
        let shards = world.shards_on(node);
        world.stop(node);
        for shard in shards {
            self.verify_files(node, shard, world.drive(node), "in the end")
                .await?;
        }
        Ok(())
    }

    async fn verify_files(
        &self,
        node: NodeId,
        shard: ShardId,
        drive: &Drive,
        when: &str,
    ) -> OracleResult {
        let world = &self.world.get();
        let report = lsm::verify(drive.boot(), &store_dir(shard)).await;
        let report = report.map_err(|error| unreadable(node, &error))?;
        world.ask_oracles(|oracles| oracles.check_files(node, when, &report))
    }
}

/// The violation of a store that cannot be read.
pub(crate) fn unreadable(node: NodeId, error: &dyn std::fmt::Display) -> Violation {
    Violation::new(
        "AUD",
        format!("the store of {node} cannot be read: {error}"),
    )
}
