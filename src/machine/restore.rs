//! Beginning with the snapshot of a cluster that is lost.
//!
//! The log of the lost cluster may continue the snapshot up to any entry. Everything stays, except for the members: those are
//! the founders of the new cluster. The log of the lost cluster was longer than the part that is known. Its clients remember
//! revisions and log positions beyond it, and one of its nodes may still run. So the new log begins far ahead of everything
//! that the lost cluster can have reached:
//!
//! * A request that a client repeats is applied if its first attempt is lost, because its session began before.
//! * A node with the old log loses every election.
//! * Revisions never go backwards. Those in between count as compacted, so that a client which continues a watch there is
//!   told to read its keys again. `origin` explains how the first leader chooses the revision.
//!
//! The old cluster may still run, so the two must not accept each other's tokens. The secret for them is dropped, and the
//! first login commits a new one, as after an import. So only a node that has a source of secrets draws one.

use std::sync::Arc;

use super::{Install, Machine, MachineError, Members, since};
use crate::{
    config::Limits,
    env::Disk,
    raft::{Base, Entry, Membership},
    types::{LogPosition, Revision},
};

/// The number of terms and log entries by which the new log is ahead.
const AHEAD: u64 = 1_000_000_000;

/// The highest number that clients can represent.
const NUMBER_MAX: u64 = i64::MAX as u64;

/// An empty state machine that is receiving a snapshot. Nothing is valid before [`Self::finish`].
pub struct StateRestore {
    machine: Machine,
    install: Install,
}

/// The state of the lost cluster.
pub struct RestoredState {
    pub(super) machine: Machine,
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
        Ok(StateRestore { machine, install })
    }

    /// Adds the next piece of the snapshot's stream.
    pub async fn add_piece(&mut self, piece: &[u8]) -> Result<(), MachineError> {
        self.install.add_piece(piece).await
    }

    /// Completes the snapshot.
    pub async fn finish(self) -> Result<RestoredState, MachineError> {
        let StateRestore {
            mut machine,
            install,
        } = self;
        machine.finish_install(install).await?;
        machine.check_version(machine.state.version)?;
        Ok(RestoredState { machine })
    }
}

impl RestoredState {
    /// The last revision.
    pub fn revision(&self) -> Revision {
        self.machine.revision()
    }

    /// The hash of all applied entries and their outcomes.
    pub fn hash(&self) -> u64 {
        self.machine.hash()
    }

    /// Returns the checksum of all keys, read back from the disk.
    pub async fn key_hash(&self) -> Result<u32, MachineError> {
        let machine = &self.machine;
        Box::pin(
            machine
                .reader()
                .hash_at((&machine.db).into(), machine.revision()),
        )
        .await
    }

    /// Applies the next entry of the lost cluster's log. Panics if it does not follow the last one.
    pub async fn apply(&mut self, entry: &Entry) -> Result<(), MachineError> {
        drop(self.machine.apply_entry(entry).await?);
        self.machine.settle().await
    }

    /// Makes the state that of a new cluster of these founders, durably. Its revision is `revisions_ahead` after the last one.
    /// With 0, the old revisions stay readable. Returns the base of the log that continues it, and the revision.
    pub async fn found(
        self,
        founders: &Members,
        revisions_ahead: u64,
    ) -> Result<(Base, Revision), MachineError> {
        self.begin_cluster(founders, revisions_ahead, false).await
    }

    /// Does the same, but leaves the revision to the first leader, which chooses one above those of all earlier restores.
    pub async fn found_sealed(self, founders: &Members) -> Result<Base, MachineError> {
        Ok(self.begin_cluster(founders, 0, true).await?.0)
    }

    async fn begin_cluster(
        self,
        founders: &Members,
        revisions_ahead: u64,
        is_sealed: bool,
    ) -> Result<(Base, Revision), MachineError> {
        let mut machine = self.machine;
        let later = |number: u64, by: u64| {
            let later = number.checked_add(by).filter(|later| *later <= NUMBER_MAX);
            later.ok_or_else(|| MachineError::BadSnapshot {
                chunk: 0,
                what: format!("{number} + {by} is not a revision or log position"),
            })
        };
        let applied = machine.applied();
        let at = LogPosition {
            term: later(applied.term, AHEAD)?,
            index: later(applied.index, AHEAD)?,
        };
        let revision = later(machine.revision(), revisions_ahead)?;
        let membership = Membership::of_voters(founders.iter().map(|member| member.id));
        let state = &mut machine.state;
        state.skip_to(at, revision);
        state.membership = membership.clone();
        state.members = founders.clone();
        state.version = state.version.max(since::ORIGINS);
        state.begin_cluster(is_sealed);
        let settings = Arc::make_mut(&mut state.settings);
        settings.auth.forget_secret();
        // They belong to members that are gone.
        settings.alarms.clear();
        state.corrupt.clear();
        // A split that was being prepared.
        state.role = Default::default();
        machine.freeze().await?;
        machine.db.flush().await?;
        Ok((Base { at, membership }, revision))
    }
}
