//! Beginning with the snapshot of a cluster that is lost.
//!
//! The log of the lost cluster may continue the snapshot up to any entry. Everything stays, except for the members: those are
//! the founders of the new cluster. The log of the lost cluster was longer than the part that is known. Its clients remember
//! revisions and log positions beyond it, and one of its nodes may still run. So the new log begins far ahead of everything
//! that the lost cluster can have reached:
//!
//! * A request that a client repeats is applied if its first attempt is lost, because its session began before.
//! * A node with the old log loses every election. The first one leaps to a term that follows from the clock (`raft/leap.rs`), which is
//!   also above those of earlier restores. Clients such as Patroni reject a term that falls.
//! * Revisions never go backwards. Those in between count as compacted, so that a client which continues a watch there is
//!   told to read its keys again. `origin` explains how the first leader chooses the revision.
//!
//! The old cluster may still run, so the two must not accept each other's tokens. The secret for them is dropped, and the
//! first login commits a new one, as after an import. So only a node that has a source of secrets draws one.
//!
//! The snapshot of a cluster with several shards is the state of its system group with all keys. Its log is applied to that state,
//! and brings the changes of the keys with it (`sharding/archive`). The keys go into the machine, or into the shards that this founder
//! is to have. The sessions of the old shards are not known as of one revision, so all count as evicted.

use std::sync::Arc;

use crate::{
    ChangeEvent, Install, Machine, MachineError, Members, MirrorSource, MirrorState,
    ShardPlacement, ShardSeeds, Snapshot, VERSION,
    config::Limits,
    env::Disk,
    kv::{
        cursor::Change,
        mvcc,
        write_batch::{ValueSource, put_change, put_place},
    },
    lsm::ValuePart,
    raft::{Base, Entry, Membership},
    sharding::{FIRST_POSITION, SeedRound, ShardRole, unpack},
    since,
    types::{LogPosition, NodeId, Revision, ShardId},
};

/// The number of log entries by which the new log is ahead, and its lowest term.
const AHEAD: u64 = 1_000_000_000;

/// The highest number that clients can represent.
const NUMBER_MAX: u64 = i64::MAX as u64;

/// An empty state machine that is receiving a snapshot. Nothing is valid before [`Self::finish`].
pub struct StateRestore {
    machine: Machine,
    install: Install,
    /// The shards that get the keys instead of the machine, which then only checks the stream.
    shards: Option<(ShardSeeds, SeedRound)>,
}

/// The state of the lost cluster.
pub struct RestoredState {
    machine: Machine,
    /// The shards that have the keys, with the checksum of all keys in the stream.
    shards: Option<(ShardSeeds, u32)>,
    /// The cluster of the snapshot, if it still runs and the new one is to follow it.
    source: Option<MirrorSource>,
}

/// The logs with which a restored cluster begins.
#[doc(hidden)]
pub struct FoundedLogs {
    /// That of the system group.
    pub base: Base,
    /// Those of this founder's data shards.
    pub shards: Vec<(ShardId, Base)>,
    /// The revision.
    pub revision: Revision,
}

impl StateRestore {
    /// Begins in an empty directory.
    pub async fn begin(
        disk: Arc<dyn Disk>,
        dir: &str,
        limits: &Limits,
    ) -> Result<StateRestore, MachineError> {
        let machine = Machine::open(disk, dir, limits).await?;
        assert_eq!(machine.applied().index, 0, "the state machine is empty");
        let install = machine.install().await?;
        Ok(StateRestore {
            machine,
            install,
            shards: None,
        })
    }

    /// Has the keys of a snapshot with shards go into so many, of which this founder gets its share. `dir_of` names their empty
    /// directories. To be called before the first piece.
    #[doc(hidden)]
    pub async fn into_shards(
        self,
        shards: u32,
        (node, founders): (NodeId, &Members),
        (disk, dir_of): (Arc<dyn Disk>, fn(ShardId) -> String),
        limits: &Limits,
    ) -> Result<StateRestore, MachineError> {
        let (machine, mut seeds) = (self.machine, ShardSeeds::new(shards));
        for (shard, placed) in ShardPlacement::founding(shards, 0, voters(founders)).shards() {
            if placed.is_served_by(node) {
                let place = (disk.clone(), &dir_of(shard)[..]);
                seeds
                    .open(shard, place, limits, machine.memory.resources())
                    .await?;
            }
        }
        let round = seeds.begin_round(true).await;
        Ok(StateRestore {
            machine,
            install: Install::audit(),
            shards: Some((seeds, round)),
        })
    }

    /// Adds the next piece of the snapshot's stream.
    pub async fn add_piece(&mut self, piece: &[u8]) -> Result<(), MachineError> {
        self.install.add_piece(piece).await?;
        match &mut self.shards {
            Some((seeds, round)) => {
                if let Some(state) = self.install.announced() {
                    seeds.use_formats(state.version);
                }
                seeds.add_piece(round, piece).await
            }
            None => Ok(()),
        }
    }

    /// Completes the snapshot.
    pub async fn finish(self) -> Result<RestoredState, MachineError> {
        let StateRestore {
            mut machine,
            install,
            shards,
        } = self;
        let shards = match shards {
            Some((seeds, round)) => {
                let (state, hash) = install.finish_audit()?;
                machine.become_installed(state);
                round.finish().await?;
                Some((seeds, hash.checksum))
            }
            None => machine.finish_install(install).await.map(|_| None)?,
        };
        machine.rules.check_version(machine.state.version)?;
        Ok(RestoredState {
            shards,
            ..RestoredState::of(machine)
        })
    }
}

fn voters(founders: &Members) -> Membership {
    Membership::of_voters(founders.iter().map(|member| member.id))
}

impl RestoredState {
    /// Returns the state of a machine that has all keys.
    pub(crate) fn of(machine: Machine) -> RestoredState {
        RestoredState {
            machine,
            shards: None,
            source: None,
        }
    }

    /// Makes the new cluster a mirror of the one that has sent the snapshot. It must be founded without a gap in its revisions.
    #[doc(hidden)]
    pub fn make_mirror(&mut self, source: MirrorSource) {
        self.source = Some(source);
    }

    /// Returns the state as a snapshot. The founder must not have shards.
    #[doc(hidden)]
    pub fn snapshot(&self) -> Snapshot {
        self.machine.snapshot()
    }

    /// The last revision.
    pub fn revision(&self) -> Revision {
        self.machine.revision().min(self.machine.last_stored)
    }

    /// Leaves out the changes after a revision, or after the present one if that is later. No entry may follow the one that reaches
    /// it.
    #[doc(hidden)]
    pub fn end_at(&mut self, revision: Revision) {
        self.machine.last_stored = revision.max(self.revision());
    }

    /// The hash of all applied entries and their outcomes.
    pub fn hash(&self) -> u64 {
        self.machine.hash()
    }

    /// Returns the checksum of all keys, read back from the disk. A founder with shards lacks some, and has that of the stream.
    pub async fn key_hash(&self) -> Result<u32, MachineError> {
        if let Some((_, hash)) = self.shards {
            return Ok(hash);
        }
        let machine = &self.machine;
        Box::pin(
            machine
                .reader()
                .hash_at(machine.db().into(), machine.revision()),
        )
        .await
    }

    /// Applies the next entry of the lost cluster's log. Panics if it does not follow the last one.
    pub async fn apply(&mut self, entry: &Entry) -> Result<(), MachineError> {
        let (at, before) = (entry.at, self.revision());
        let (entry, changes) =
            unpack(entry).map_err(|error| MachineError::Command { at, error })?;
        drop(self.machine.apply_entry(&entry).await?);
        let assigned = before + 1..=self.machine.revision();
        if !changes.is_sorted_by_key(|it| it.revision)
            || changes.iter().any(|it| !assigned.contains(&it.revision))
        {
            let what = format!("entry {at} has changes at revisions that it has not assigned");
            return Err(MachineError::BadSnapshot { chunk: 0, what });
        }
        let revisions = changes.chunk_by(|a, b| a.revision == b.revision);
        for changes in revisions.take_while(|it| it[0].revision <= self.revision()) {
            for (operation, change) in (0..).zip(changes) {
                self.write(operation, change).await?;
            }
        }
        if let Some((seeds, _)) = &self.shards {
            seeds.settle().await?;
        }
        self.machine.settle().await
    }

    /// Writes the change of a data shard, unless this founder lacks the key.
    async fn write(&self, operation: u32, event: &ChangeEvent) -> Result<(), MachineError> {
        let ChangeEvent { revision, key, kv } = event;
        let db = match &self.shards {
            Some((seeds, _)) => seeds.engine_of(key),
            None => Some(self.machine.db()),
        };
        if let Some(db) = db {
            let before = mvcc::read(db.into(), key, revision - 1, ValuePart::Head).await?;
            let change = Change {
                operation,
                to: kv.clone(),
                lease_before: before.map_or(0, |kv| kv.lease),
            };
            put_change(db, key, &change, *revision, ValueSource::Transient);
            put_place(db, key, &change, *revision);
        }
        Ok(())
    }

    /// Makes the state that of a new cluster of these founders, durably. Its revision is `revisions_ahead` after the last one.
    /// With 0, the old revisions stay readable. Returns the base of the log that continues it, and the revision.
    pub async fn found(
        self,
        founders: &Members,
        revisions_ahead: u64,
    ) -> Result<(Base, Revision), MachineError> {
        let logs = self.found_with(founders, Some(revisions_ahead)).await?;
        Ok((logs.base, logs.revision))
    }

    /// Does the same, also for a founder with shards. Without a number it leaves the revision to the first leader, which chooses
    /// one above those of all earlier restores.
    #[doc(hidden)]
    pub async fn found_with(
        self,
        founders: &Members,
        revisions_ahead: Option<u64>,
    ) -> Result<FoundedLogs, MachineError> {
        let (restored, mut machine) = (self.revision(), self.machine);
        let later = |number: u64, by: u64| {
            let later = number.checked_add(by).filter(|later| *later <= NUMBER_MAX);
            later.ok_or_else(|| MachineError::BadSnapshot {
                chunk: 0,
                what: format!("{number} + {by} is not a revision or log position"),
            })
        };
        let applied = machine.applied();
        let at = LogPosition {
            // Not ahead of the clock, to which the first election leaps.
            term: later(applied.term.max(AHEAD), 1)?,
            index: later(applied.index, AHEAD)?,
        };
        let revision = later(restored, revisions_ahead.unwrap_or(0))?;
        let membership = voters(founders);
        let state = &mut machine.state;
        if !state.role.has_keys() {
            state.sessions.evict_all(applied.index);
        }
        state.revision = restored;
        state.skip_to(at, revision);
        state.membership = membership.clone();
        state.members = founders.clone();
        state.version = state.version.max(since::ORIGINS);
        let settings = Arc::make_mut(&mut state.settings);
        settings.auth.forget_secret();
        // They belong to members that are gone.
        settings.alarms.clear();
        state.corrupt.clear();
        if self.source.is_some() {
            // The source applies further requests of these sessions.
            state.sessions.evict_all(at.index);
            state.version = VERSION;
        }
        state.mirror = MirrorState::of(self.source);
        // Also a split that was being prepared.
        state.role = ShardRole::default();
        let mut shards = Vec::new();
        if let Some((seeds, _)) = self.shards {
            let placement = ShardPlacement::founding(seeds.shards(), revision, membership.clone());
            let members = |shard| placement.shard(shard).report.membership.clone();
            shards = seeds.finish_as(state, FIRST_POSITION, members).await?;
            seeds.close().await;
            state.role = ShardRole::founding(placement, revision, state.version);
            state.take_role();
        }
        state.begin_cluster(revisions_ahead.is_none());
        machine.storage.freeze(&machine.state).await?;
        machine.db().flush().await?;
        Ok(FoundedLogs {
            base: Base { at, membership },
            shards,
            revision,
        })
    }
}
