//! Snapshots of a machine: taking one, and continuing with one that was received.

use bytes::Bytes;

use crate::{
    Install, Machine, MachineError, Snapshot,
    kv::keyspace::PinnedKeys,
    sharding::DataShard,
    snapshot::install::ReceivedSnapshot,
    state::State,
    types::{LogPosition, Revision},
};

impl Machine {
    /// Pins the state as it is, to be sent elsewhere. Nobody waits for it: what is applied from now
    /// on has higher revisions, by which it is told apart.
    pub fn snapshot(&self) -> Snapshot {
        let pinned = PinnedKeys {
            snapshot: self.db().pin(),
            slots: self.state.role.data().and_then(DataShard::stored_slots),
        };
        let collected = self.storage.collected();
        let mut snapshot = Snapshot::new(&self.state, collected, vec![pinned], Vec::new());
        snapshot.history = self.storage.history();
        snapshot
    }

    /// Returns the revision up to which the engine holds all changes; 0 if nothing was applied.
    pub fn known_revision(&self) -> Revision {
        self.receiver.known_revision(&self.state)
    }

    /// Prepares to receive the whole state.
    pub async fn install(&self) -> Result<Install, MachineError> {
        Ok(Install::whole(self.db(), &self.state).await)
    }

    /// Prepares to receive the changes after a revision, which must be known.
    pub fn install_changes(&self, since: Revision) -> Result<Install, MachineError> {
        self.receiver.begin_changes(&self.state, since)
    }

    /// Takes the next chunk of a snapshot. One that arrived damaged changes nothing and may come again; after any
    /// other error the snapshot is of no more use.
    pub async fn add_chunk(
        &mut self,
        install: &mut Install,
        chunk: Bytes,
    ) -> Result<(), MachineError> {
        self.receiver
            .add_chunk(&mut self.storage, &self.state, install, chunk)
            .await
    }

    /// Prepares for changes from the log after a part of a snapshot has arrived.
    pub(crate) async fn leave_partial_snapshot(&mut self) -> Result<(), MachineError> {
        self.receiver
            .leave_partial(&mut self.storage, &self.state)
            .await
    }

    /// Replaces the machine's state by the snapshot, durably and in one step, and answers where the
    /// machine stands then. A snapshot of no later entry than the machine's last one is dropped.
    /// The future must not be dropped before it is done: readers wait for its end.
    pub async fn finish_install(&mut self, install: Install) -> Result<LogPosition, MachineError> {
        let ReceivedSnapshot {
            note,
            state,
            restore,
        } = self.receiver.finish(install)?;
        if state.applied.index <= self.state.applied.index {
            return Ok(self.state.applied);
        }
        let Some(restore) = restore else {
            self.db().freeze(note).await?;
            self.db().flush().await?;
            self.become_installed(state);
            return Ok(self.state.applied);
        };
        self.publisher.update(|view| view.installs += 1);
        let finished = restore.finish(note).await;
        if finished.is_ok() {
            self.become_installed(state);
        }
        self.publisher.update(|view| view.installs += 1);
        finished?;
        Ok(self.state.applied)
    }

    /// Continues with the state of a snapshot that the engine holds durably.
    pub(crate) fn become_installed(&mut self, state: State) {
        self.rules.switch_to(state.version);
        self.storage.reset(&state);
        (self.shards).replace(&state.role, state.applied.index, self.state.revision);
        if state.role.has_keys() {
            self.publisher.recent().reset(state.revision);
        }
        self.writer.forget_keys();
        self.lessor.replace(state.timed_leases());
        self.publisher.replace(&state);
        self.state = state;
        self.hide_foreign_keys();
        self.receiver.reset();
    }
}
