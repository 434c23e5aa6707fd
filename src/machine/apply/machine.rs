//! The state machine proper: applies entries to the store.

use std::sync::Arc;

use bytes::Bytes;

use super::rules::VersionRules;
use crate::{
    Command, MachineError, Members, Outcome, Reader, Refusal, Reply,
    auth::Authoriser,
    codec::DecodeError,
    command::{is_carried_over, version_of_command},
    encode_outcome,
    kv::{txn::Stop, write_batch::KeyWriter},
    lease::leases::Lessor,
    lsm::Db,
    mirror::MirrorCommand,
    raft::{Entry, Membership, NewMembership, Payload},
    read::publisher::ViewPublisher,
    sharding::{EntryOutcome, LocalShards, ShardCommand},
    snapshot::install::SnapshotReceiver,
    state::State,
    storage::{engine::MachineStorage, resources::MemoryShare},
    types::{LogPosition, RequestId, Revision},
};

/// Applies the log of one shard. There is one for a shard, and it has one owner; any number of
/// [`Reader`]s read what it has applied.
pub struct Machine {
    /// The storage engine and its flushes.
    pub(crate) storage: MachineStorage,
    /// The replicated state that is not in keys.
    pub(crate) state: State,
    /// The rules of the cluster version.
    pub(crate) rules: VersionRules,
    /// The state and the events that readers see.
    pub(crate) publisher: ViewPublisher,
    /// The writer of keys.
    pub(crate) writer: KeyWriter,
    /// The progress of a snapshot that is being received.
    pub(super) receiver: SnapshotReceiver,
    /// The changes of leases.
    pub(crate) lessor: Lessor,
    /// This machine's share of the memory of its node.
    pub(crate) memory: MemoryShare,
    /// The data shards on this node, if this is the machine of the system group.
    pub(crate) shards: Arc<LocalShards>,
    /// The last revision whose changes are stored. Only a restore sets one, which may lie within an entry.
    pub(crate) last_stored: Revision,
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.publisher.recent().close();
    }
}

impl Machine {
    /// The last entry that was applied.
    pub fn applied(&self) -> LogPosition {
        self.state.applied
    }

    /// Makes the machine behave like software that supports no later cluster version than this one.
    pub fn set_supported(&mut self, version: u32) {
        self.rules.set_supported(version);
    }

    /// Returns the cluster version.
    pub fn version(&self) -> u32 {
        self.state.version
    }

    /// Returns the log time of the last entry, in milliseconds since the cluster was founded.
    pub fn log_time_ms(&self) -> u64 {
        self.state.log_time_ms
    }

    /// The revision of the last transaction that changed something.
    pub fn revision(&self) -> Revision {
        self.state.revision
    }

    /// Returns the hash of all applied entries and their outcomes. Replicas at the same position have
    /// the same hash, or one of them is broken.
    pub fn hash(&self) -> u64 {
        self.state.hash
    }

    /// Returns the shard's voters and learners as of the last entry.
    pub fn membership(&self) -> &Membership {
        &self.state.membership
    }

    /// Returns the members' names and addresses.
    pub fn members(&self) -> &Members {
        &self.state.members
    }

    /// Sets the founding members, unless the machine has members already. To be called before the first
    /// entry is applied.
    pub fn found(&mut self, membership: &Membership, members: &Members) {
        if self.state.membership.is_empty() {
            self.state.membership = membership.clone();
        }
        if self.state.members.is_empty() {
            self.state.members = members.clone();
        }
    }

    /// Has the first list in the log determine the founders, because those of [`Self::found`] may be later members. To be
    /// called only while no list and no membership was applied.
    #[doc(hidden)]
    pub fn doubt_founders(&mut self) {
        self.state.are_founders_assumed = true;
    }

    /// Returns a reader of this machine's data. It works while entries are applied.
    pub fn reader(&self) -> Reader {
        let turns = self.memory.resources().turns.clone();
        self.publisher.reader(
            self.db().clone(),
            *self.rules.bounds(),
            turns,
            self.shards.clone(),
        )
    }

    /// Applies an entry of the log, whatever its payload.
    #[doc(hidden)]
    pub async fn apply_entry(&mut self, entry: &Entry) -> Result<EntryOutcome, MachineError> {
        let at = entry.at;
        self.writer.entry_bytes += entry.payload.data().len();
        let outcome = match &entry.payload {
            Payload::Command { log_time_ms, data } if ShardCommand::is_one(data) => {
                return self.apply_shard_command(at, *log_time_ms, data).await;
            }
            Payload::Command { log_time_ms, data } if MirrorCommand::is_one(data) => {
                Box::pin(self.apply_mirror_command(at, *log_time_ms, data)).await
            }
            Payload::Command { data, .. } if is_carried_over(data) => {
                self.apply_carried_over(at, data).await
            }
            Payload::Command { log_time_ms, data } => {
                if let Some(reason) = self.state.mirror.bars(data).or_else(|| self.declines(data)) {
                    self.begin_entry(*log_time_ms);
                    self.state.advance(at, *log_time_ms, data, &[]);
                    return Ok(Err(reason));
                }
                self.apply(at, *log_time_ms, data).await
            }
            Payload::Noop => self.apply(at, 0, &Bytes::new()).await,
            Payload::Membership(new) => self.reconfigure(at, new).map(Ok),
        };
        outcome.map(Ok)
    }

    /// Applies the entry at `at`, which must follow the last one (panics otherwise). An entry without
    /// data changes only the position. After an error, or if the future is dropped, nothing was applied:
    /// nothing is visible before the last await. An entry with many changes may have written a part of
    /// them by then, so no other entry may take its place.
    pub async fn apply(
        &mut self,
        at: LogPosition,
        log_time_ms: u64,
        data: &Bytes,
    ) -> Result<Outcome, MachineError> {
        self.state.assert_next(at);
        self.rules.check_version(self.state.version)?;
        self.begin_entry(log_time_ms);
        if data.is_empty() {
            self.state.advance(at, log_time_ms, data, &[]);
            return Ok(Ok(self.nothing_done()));
        }
        let undecodable = |error| MachineError::Command { at, error };
        let needed = version_of_command(data).filter(|needed| self.rules.supports(*needed));
        let needed = needed.ok_or_else(|| {
            undecodable(DecodeError {
                what: "a command of an unknown kind",
                offset: 0,
            })
        })?;
        let command = Command::decode(data.clone()).map_err(undecodable)?;
        let session = [command.session_start, at.index];
        if let Some(outcome) = self.repeated_outcome(&command, session).await? {
            (self.state).advance(at, log_time_ms, data, &encode_outcome(&outcome));
            return Ok(outcome);
        }
        let (id, version) = (command.id, self.state.version);
        let outcome = match self.authoriser().authorise(&command).await {
            _ if needed > version => Err(Refusal::VersionTooLow { needed, version }),
            Ok(()) => self.execute(command.request).await?,
            Err(Stop::Refused(refusal)) => Err(refusal),
            Err(Stop::Failed(error)) => return Err(error),
        };
        self.record(at, log_time_ms, data, id, &outcome);
        Ok(outcome)
    }

    /// Applies the entry at `at`, which must follow the last one (panics otherwise): it replaces the
    /// membership. Its context is the new list of members, or empty, and then the list stays. Nodes that
    /// take no part leave the list in any case. After an error nothing was applied.
    pub fn reconfigure(
        &mut self,
        at: LogPosition,
        new: &NewMembership,
    ) -> Result<Reply, MachineError> {
        self.state.assert_next(at);
        self.rules.check_version(self.state.version)?;
        let members = match new.context.is_empty() {
            true => self.state.members.clone(),
            false => Members::decode(new.context.clone())
                .map_err(|error| MachineError::Command { at, error })?,
        };
        self.state.membership = new.membership.clone();
        self.state.are_founders_assumed = false;
        self.state.advance(at, 0, &new.context, &[]);
        self.follow_members();
        Ok(self.replace_members(members))
    }

    /// Takes the log time of the entry that is about to be applied.
    pub(crate) fn begin_entry(&self, log_time_ms: u64) {
        let now_ms = self.state.log_time_ms.max(log_time_ms);
        self.publisher.deadlines().set_now_ms(now_ms);
    }

    /// Returns the log time of that entry; `None` if keys cannot have deadlines.
    pub(crate) fn deadline_time(&self) -> Option<u64> {
        let has_deadlines = self.state.leases.has_deadlines();
        has_deadlines.then(|| self.publisher.deadlines().now_ms())
    }

    /// Returns the storage engine.
    pub(crate) fn db(&self) -> &Db {
        self.storage.db()
    }

    /// Returns the authoriser for the next entry.
    pub(crate) fn authoriser(&self) -> Authoriser<'_> {
        Authoriser::new(self.db(), &self.state)
    }

    /// Advances the state past an entry that was applied for the first time, and keeps its outcome for a
    /// retry.
    pub(crate) fn record(
        &mut self,
        at: LogPosition,
        log_time_ms: u64,
        data: &[u8],
        id: Option<RequestId>,
        outcome: &Outcome,
    ) {
        let encoded = encode_outcome(outcome);
        self.state.advance(at, log_time_ms, data, &encoded);
        let time_ms = self.state.log_time_ms;
        let revision = self.state.revision;
        self.state.revision_times.record(time_ms, revision);
        if let Some(id) = id {
            // A refusal is kept as well: the client was told that nothing was done, so the same
            // request must not be done later, when the reason may be gone.
            let sessions = &mut self.state.sessions;
            sessions.record(self.rules.bounds(), id, at.index, &encoded, revision);
        }
    }

    pub(crate) fn nothing_done(&self) -> Reply {
        Reply {
            revision: self.state.revision,
            succeeded: true,
            results: Vec::new(),
        }
    }
}
